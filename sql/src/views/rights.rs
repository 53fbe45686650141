//! Who may change what. A relation has the ACLs of the topic that its key names, and a schema those of `NAME.`.

use super::machine::definition::Creator;
use super::machine::edit::Edit;
use super::{Definition, ViewsState};
use crate::error::{Result, fail};
use crate::lake::broker::{Broker, Login};
use serde::Deserialize;

const PATH: &str = "/sql/v1/rights";

/// How much one user may have of what all share.
#[derive(Clone, Copy, Deserialize)]
pub struct Shares {
    pub connections: usize,
    pub objects: usize,
}

/// What somebody may do with a topic. Older brokers do not send the members with a default.
#[derive(Deserialize)]
pub struct Rights {
    #[serde(flatten)]
    pub who: Creator,
    pub operations: Vec<String>,
    /// Those for which there is a DENY.
    #[serde(default)]
    denied: Vec<String>,
    /// `None` if there is no such topic, or the asker may not describe it.
    pub topic_id: Option<String>,
    #[serde(default)]
    pub is_super_user: bool,
    /// `None` if none bind.
    pub shares: Option<Shares>,
}

impl Rights {
    /// Those of the login, or of somebody whom it may ask about.
    pub async fn of(broker: &Broker, login: &Login, other: Option<&Creator>, topic: &str) -> Result<Rights> {
        let (principal, address) =
            other.map(|who| (who.principal.as_str(), who.address.as_str())).unwrap_or_default();
        broker.get(login, PATH, &[("topic", topic), ("principal", principal), ("address", address)]).await
    }

    /// For what does not depend on a topic. It fails if the login is no longer valid.
    pub async fn of_login(broker: &Broker, login: &Login) -> Result<Rights> {
        Rights::of(broker, login, None, super::TOPIC).await
    }

    /// Applies edits of this user, as far as there is room.
    pub(super) fn edit(&self, state: &mut ViewsState, edits: &[&Edit]) -> Result<()> {
        state.edit_within(
            edits,
            &self.who.principal,
            self.shares.map(|shares| shares.objects),
            crate::clock::now_ms(),
        )
    }

    pub fn has(&self, operation: &str) -> bool {
        self.operations.iter().any(|granted| granted == operation)
    }

    pub fn require(&self, operation: &str, topic: &str) -> Result<()> {
        if !self.has(operation) {
            fail!(
                FORBIDDEN,
                "permission denied: {} lacks {operation} on the topic {topic}",
                self.who.principal
            );
        }
        Ok(())
    }
}

impl Definition {
    pub fn is_created_by(&self, principal: &str) -> bool {
        self.creator.principal == principal
    }
}

/// A right that a statement needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Need {
    pub key: String,
    pub operation: &'static str,
    /// All of these together do as well, unless a DENY forbids `operation`. So a creator can drop what it could create.
    pub instead: &'static [&'static str],
    /// The statement's tag, for the audit log.
    pub statement: String,
}

impl Need {
    /// Asks for the rights of this moment. A refusal goes to the audit log.
    pub async fn check(&self, broker: &Broker, login: &Login) -> Result<()> {
        let rights = Rights::of(broker, login, None, &self.key).await?;
        let is_denied = rights.denied.iter().any(|denied| denied == self.operation);
        if !is_denied && !self.instead.is_empty() && self.instead.iter().all(|other| rights.has(other)) {
            return Ok(());
        }

        let verdict = rights.require(self.operation, &self.key);
        if verdict.is_err() {
            // The broker answers with the same refusal.
            drop(self.tell(broker, login, true).await);
        }
        verdict
    }

    /// Records the change in the audit log. That comes before the change, so that no crash leaves one unrecorded.
    pub async fn record(&self, broker: &Broker, login: &Login) -> Result<()> {
        self.tell(broker, login, false).await
    }

    async fn tell(&self, broker: &Broker, login: &Login, is_refused: bool) -> Result<()> {
        let query = [
            ("topic", &*self.key),
            ("operation", self.operation),
            ("statement", &self.statement),
            ("refused", &is_refused.to_string()),
        ];
        broker.call(login, PATH, &query, None).await.map(drop)
    }
}
