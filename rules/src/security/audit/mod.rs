//! The audit log's decisions: what an event is, which events become rows (`queue`, `share`), and where the rows go (`place`).
//!
//! Invariant: a row is never larger than `Kept::bytes` says, whatever a client puts into its texts.
//!
//! Used by the broker's `security::audit`.

pub mod place;
mod queue;
mod share;

pub use queue::{Fate, Lack, Queue};

use core::net::IpAddr;
use std::sync::Arc;

/// The topic of the audit log, and the name of its table.
pub const TOPIC: &str = "_lipno_audit";
/// Most bytes of each text of a row, as JSON writes it.
const TEXT_BYTES_MAX: usize = 1_024;
/// Most bytes of a row without its texts: the names of the columns, time, address and numbers.
const FRAME_BYTES_MAX: usize = 300;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Login,
    /// A decision on a right.
    #[default]
    Access,
    /// Something that an administrator did.
    Change,
    /// A reload of certificates.
    Reload,
    /// Events that are only counted, because there was no room for them or their sender had used up its share.
    Dropped,
}

impl Kind {
    /// As the column `kind` has it.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Login => "login",
            Kind::Access => "access",
            Kind::Change => "change",
            Kind::Reload => "reload",
            Kind::Dropped => "dropped",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    #[default]
    Allowed,
    Denied,
    /// It passed only because of the dry run.
    WouldDeny,
    Failed,
    Unknown,
}

impl Outcome {
    /// As the column `result` has it.
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Allowed => "allowed",
            Outcome::Denied => "denied",
            Outcome::WouldDeny => "would_deny",
            Outcome::Failed => "failed",
            Outcome::Unknown => "unknown",
        }
    }
}

/// How far an event is kept if its sender floods the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Beyond its sender's share, it is only counted.
    #[default]
    Usual,
    /// A connection's first read or write of a topic. It gets a row with principal and topic, or the request must be refused.
    Use,
    /// The sender may alter the cluster, and so gain any right. Its changes are not limited by a share, because it could hide one
    /// behind a flood.
    Administrator,
}

/// What happened. An empty text does not apply, and no text may hold a secret.
#[derive(Clone, Copy, Debug, Default)]
pub struct Event<'a> {
    pub kind: Kind,
    pub outcome: Outcome,
    pub weight: Weight,
    /// With its type, as in `User:alice`.
    pub principal: &'a str,
    pub address: Option<IpAddr>,
    pub listener: &'a str,
    pub api: &'a str,
    pub operation: &'a str,
    pub resource_type: &'a str,
    pub resource: &'a str,
    pub detail: &'a str,
}

/// An event that owns its texts, each cut to 1 KiB of JSON.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kept {
    kind: Kind,
    outcome: Outcome,
    weight: Weight,
    address: Option<IpAddr>,
    texts: [Box<str>; 7],
    bytes: usize,
}

/// The start of `text` that fits a row, and its length in JSON.
fn cut(text: &str) -> (Box<str>, usize) {
    let mut bytes = 0;
    for (at, c) in text.char_indices() {
        let more = match c {
            '"' | '\\' => 2,
            ..' ' => 6,
            _ => c.len_utf8(),
        };
        if bytes + more > TEXT_BYTES_MAX {
            return (format!("{}...", text.split_at(at).0).into(), bytes + 3);
        }
        bytes += more;
    }
    (text.into(), bytes)
}

impl Kept {
    pub fn of(e: &Event<'_>) -> Kept {
        let texts =
            [e.resource, e.principal, e.listener, e.api, e.operation, e.resource_type, e.detail].map(cut);
        let bytes = FRAME_BYTES_MAX + texts.iter().map(|(_, bytes)| bytes).sum::<usize>();
        let Event { kind, outcome, weight, .. } = *e;
        let address = e.address.map(|a| a.to_canonical());
        Kept { kind, outcome, weight, address, texts: texts.map(|(text, _)| text), bytes }
    }

    pub fn event(&self) -> Event<'_> {
        let Kept { kind, outcome, weight, address, .. } = *self;
        let [resource, principal, listener, api, operation, resource_type, detail] = &self.texts;
        Event {
            kind,
            outcome,
            weight,
            principal,
            address,
            listener,
            api,
            operation,
            resource_type,
            resource,
            detail,
        }
    }

    /// The most that its row takes as a line of JSON. Shares and bounds on memory count this.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// `count` equal events, of which the last was at `wall_ms`.
#[derive(Debug)]
pub struct Row {
    pub what: Arc<Kept>,
    pub wall_ms: i64,
    pub count: u64,
}

/// The `dropped` event that stands for events of `principal` that are missing; `detail` is the reason.
pub fn dropped(principal: &str, detail: &str) -> Arc<Kept> {
    let (kind, outcome) = (Kind::Dropped, Outcome::Unknown);
    Arc::new(Kept::of(&Event { kind, outcome, principal, detail, ..Event::default() }))
}

#[cfg(test)]
mod queue_test;
