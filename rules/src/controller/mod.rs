//! The controller: judges by clocks and connections which brokers are alive, and gives leaderships back to preferred leaders.
//!
//! Invariants: silence counts only while this controller watched, so a lease from its predecessor ends before a broker is fenced
//! for it; a broker is unfenced only when this very start of it is heard; every command names the epoch that was judged.
//! Elections themselves are in `raft::machine`. Ticked on the Raft leader, which must not forward these commands.

mod balance;

use balance::Balance;
use protocol::ids::{BrokerId, Uuid};
use raft::{Broker, BrokerState, Command, Image};
use std::collections::BTreeMap;

/// After such a gap between two ticks it was this process that did not listen.
const GAP_MS: i64 = 1_000;
/// A command that the image does not show after this time is given again.
const REPEAT_MS: i64 = 500;

/// The controller's times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// A broker that is silent for so long is fenced.
    pub session_timeout_ms: i64,
    /// So is one that refuses connections for so long.
    pub refused_ms: i64,
    /// How often preferred leaders return; `None`: never.
    pub balance_ms: Option<i64>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings { session_timeout_ms: 3_000, refused_ms: 200, balance_ms: Some(60_000) }
    }
}

/// What the peer port knows of a broker, in milliseconds of the monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    /// The incarnation that was heard last, and when.
    pub heard: Option<(Uuid, i64)>,
    /// There is no connection with it, and new ones are refused since then.
    pub refused_since_ms: Option<i64>,
}

/// One state of one start of a broker, from when this controller first saw it.
#[derive(Clone, Copy)]
struct Watched {
    epoch: i64,
    state: BrokerState,
    since_ms: i64,
    asked_ms: Option<i64>,
}

/// See the file's head.
pub struct Controller {
    me: (BrokerId, Uuid),
    settings: Settings,
    ticked_ms: i64,
    watched: BTreeMap<BrokerId, Watched>,
    balance: Balance,
}

impl Controller {
    /// The controller of one start of a broker, which always hears itself.
    pub fn new(me: BrokerId, incarnation: Uuid, settings: Settings) -> Controller {
        Controller {
            me: (me, incarnation),
            settings,
            ticked_ms: 0,
            watched: BTreeMap::new(),
            balance: Balance::default(),
        }
    }

    /// This node no longer leads Raft: all clocks start anew at the next tick.
    pub fn resign(&mut self) {
        self.watched.clear();
        self.balance = Balance::default();
    }

    /// The commands that are due. Call it several times a second; outcomes are read from later images.
    pub fn tick(
        &mut self,
        now_ms: i64,
        image: &Image,
        contact: impl Fn(BrokerId) -> Contact,
    ) -> Vec<Command> {
        if now_ms.saturating_sub(std::mem::replace(&mut self.ticked_ms, now_ms)) > GAP_MS {
            self.resign();
        }
        let (me, own) = (self.me.0, Contact { heard: Some((self.me.1, now_ms)), refused_since_ms: None });
        let judge = |(id, b): (BrokerId, &Broker)| {
            self.judge(now_ms, id, b, if id == me { own } else { contact(id) })
        };
        let mut commands: Vec<Command> = image.registered().filter_map(judge).collect();
        commands
            .extend(self.settings.balance_ms.and_then(|every_ms| self.balance.tick(now_ms, every_ms, image)));
        commands
    }

    fn judge(&mut self, now_ms: i64, id: BrokerId, broker: &Broker, contact: Contact) -> Option<Command> {
        let Broker { epoch, state, incarnation, .. } = *broker;
        let new = Watched { epoch, state, since_ms: now_ms, asked_ms: None };
        let w = self.watched.entry(id).or_insert(new);
        if (w.epoch, w.state) != (epoch, state) {
            *w = new;
        }
        let heard_ms = contact.heard.filter(|(who, _)| *who == incarnation).map(|(_, ms)| ms);
        // Refusals from before the last message, or from before this start was seen, say nothing about it.
        let refused_ms =
            contact.refused_since_ms.map(|ms| now_ms.saturating_sub(ms.max(heard_ms.unwrap_or(w.since_ms))));
        let silent_ms = now_ms.saturating_sub(heard_ms.unwrap_or(w.since_ms).max(w.since_ms));
        let is_dead = refused_ms.is_some_and(|ms| ms >= self.settings.refused_ms)
            || silent_ms >= self.settings.session_timeout_ms;
        let is_back = !is_dead && refused_ms.is_none() && heard_ms.is_some_and(|ms| ms >= w.since_ms);
        let command = match state {
            _ if w.asked_ms.is_some_and(|ms| now_ms.saturating_sub(ms) < REPEAT_MS) => return None,
            BrokerState::Live if is_dead => Command::FenceBroker { id, epoch },
            BrokerState::Fenced if is_back => Command::UnfenceBroker { id, epoch },
            _ => return None,
        };
        w.asked_ms = Some(now_ms);
        Some(command)
    }
}

#[cfg(test)]
mod controller_test;
