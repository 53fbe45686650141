//! Sends requests to share groups and streams groups, and raises the metadata level before the first such group.

use super::{Reply, Request};
use crate::broker::Broker;
use crate::coordinator::mismatch;
use crate::request::Head;
use crate::{log_text, topic_admin};
use metadata::{Command, GROUPS_LEVEL};
use protocol::{ErrorCode, Str};
use rules::groups::consumer::Refused;
pub use rules::groups::coordinator::journal_calls::{Answer, Call, ShareCall, ShareOffset};

/// An error code, with a message where the code does not say it all.
#[derive(Clone, Debug)]
pub struct Failure {
    pub code: ErrorCode,
    pub message: Option<Str>,
}

impl Failure {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        Failure { code, message: Some(Str::from(message.into())) }
    }

    pub fn invalid(message: &str) -> Failure {
        Failure::new(ErrorCode::INVALID_REQUEST, message)
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        Failure { code, message: None }
    }
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Failure {
        let message = Some(refused.message).filter(|message| !message.is_empty());
        Failure { code: refused.code, message: message.map(Str::from) }
    }
}

pub fn unexpected<V>(answer: Answer) -> Result<V, Failure> {
    Ok(mismatch(answer)?)
}

/// Call this before a request that may create a group. An older coordinator would skip its records, and give its name away.
pub async fn raise_level(broker: &Broker) -> Result<(), Failure> {
    let image = broker.metadata.image();
    if image.level >= GROUPS_LEVEL {
        return Ok(());
    }
    if !image.supports(GROUPS_LEVEL) {
        let message = "Share groups and streams groups need all brokers to be upgraded, and no level.max.";
        return Err(Failure::new(ErrorCode::UNSUPPORTED_VERSION, message));
    }

    let raised = topic_admin::propose(broker, Command::RaiseLevel { level: GROUPS_LEVEL }).await;
    raised.map(drop).map_err(|(_, why)| Failure::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, why))
}

pub(crate) async fn ask(broker: &Broker, request: Request, room: usize) -> Result<Answer, Failure> {
    match super::ask_within(broker, request, room).await? {
        Reply::Journaled(answer) => Ok((*answer)?),
        other => Ok(mismatch(other)?),
    }
}

fn request(group: &str, call: Call) -> Result<Request, Failure> {
    if group.len() > crate::limits::GROUP_ID_MAX {
        return Err(Failure::invalid(&format!(
            "The name of the group {} is too long.",
            log_text::logged(group)
        )));
    }
    Ok(Request::Journaled { group: group.to_string(), call: Box::new(call) })
}

/// For a request that may change the group. Its sender pays for the memory.
pub async fn change(broker: &Broker, head: &Head, group: &str, call: Call) -> Result<Answer, Failure> {
    ask(broker, request(group, call)?.by(head.who.owner()), usize::MAX).await
}

/// For a request whose answer grows with the group. Pass the result through `checked`.
pub async fn read(broker: &Broker, head: &Head, group: &str, call: Call) -> Result<Answer, Failure> {
    if group.is_empty() {
        return Err(ErrorCode::INVALID_GROUP_ID.into());
    }
    ask(broker, request(group, call)?, head.reply_room()).await
}

/// Separates the need for more room from the failures that are meant for the client.
pub fn checked<V>(
    head: &Head,
    result: Result<V, Failure>,
) -> Result<Result<V, Failure>, crate::room::NoRoom> {
    let code = result.as_ref().map(drop).map_err(|failure| failure.code);
    head.checked(code).map(|_| result)
}
