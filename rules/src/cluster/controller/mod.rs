//! The controller: fences dead brokers, sets aside a slow broker or one end of a broken link, and restores preferred leaders.
//!
//! Invariants:
//! - A broker's silence counts only while this controller watched, so a lease from the previous controller ends before the broker
//!   is fenced.
//! - A broker is unfenced only when its current incarnation is heard.
//! - Every command names the epoch that was judged.
//!
//! Elections themselves are in `metadata::machine`. Ticked on the Raft leader, which must not forward these commands.

mod balance;
mod links;
mod slow;

pub use slow::Recent;

use balance::Balance;
use links::Links;
use metadata::{Broker, BrokerState, Command, Image, Latencies};
use protocol::ids::{BrokerId, Uuid};
use slow::Slow;
use std::collections::BTreeMap;
use wrong::Rule;

/// A longer gap between two ticks means that this process stalled, so it blames no broker for the silence.
const GAP_MS: i64 = 1_000;
/// A command that the image does not show after this time is given again.
const REPEAT_MS: i64 = 500;
/// A broker that lacks entries of the metadata and applies none for so long is fenced.
const STUCK_MS: i64 = 10_000;
/// A broker's report on its links is used only if the broker was heard within this time: two heartbeats.
const FRESH_MS: i64 = 1_100;

/// The controller's times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// A broker that is silent for so long is fenced.
    pub session_timeout_ms: i64,
    /// A broker that refuses connections for so long is fenced.
    pub refused_ms: i64,
    /// How often preferred leaders return; `None`: never.
    pub balance_ms: Option<i64>,
    /// A broker that is much slower than the others for so long steps aside; `None`: never.
    pub slow_ms: Option<i64>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            session_timeout_ms: 3_000,
            refused_ms: 200,
            balance_ms: Some(60_000),
            slow_ms: Some(60_000),
        }
    }
}

/// What the peer port knows of a broker, in milliseconds of the monotonic clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    /// The incarnation that was heard last, and when.
    pub heard: Option<(Uuid, i64)>,
    /// Since when the broker refuses new connections, if none is open.
    pub refused_since_ms: Option<i64>,
    /// How many metadata entries the broker has applied, if the controller has more.
    pub behind_at: Option<u64>,
    /// The brokers that it says it cannot reach.
    pub unreached: Vec<BrokerId>,
    pub latencies: Latencies,
}

/// One state of one incarnation of a broker, and when this controller first saw it.
#[derive(Clone, Copy)]
struct Watched {
    epoch: i64,
    state: BrokerState,
    since_ms: i64,
    asked_ms: Option<i64>,
}

/// The controller's state; its invariants are in the module's head.
pub struct Controller {
    me: (BrokerId, Uuid),
    settings: Settings,
    ticked_ms: i64,
    watched: BTreeMap<BrokerId, Watched>,
    /// Each broker's `Contact::behind_at`, and since when it has had that value.
    behind: BTreeMap<BrokerId, (u64, i64)>,
    balance: Balance,
    links: Links,
    slow: Slow,
}

impl Controller {
    /// The controller on one incarnation of a broker, which always hears itself.
    pub fn new(me: BrokerId, incarnation: Uuid, settings: Settings) -> Controller {
        Controller {
            me: (me, incarnation),
            settings,
            ticked_ms: 0,
            watched: BTreeMap::new(),
            behind: BTreeMap::new(),
            balance: Balance::default(),
            links: Links::default(),
            slow: Slow::default(),
        }
    }

    /// This node no longer leads Raft: all clocks start anew at the next tick.
    pub fn resign(&mut self) {
        self.watched.clear();
        self.behind.clear();
        (self.balance, self.links, self.slow) = Default::default();
    }

    /// The broker that is to step aside because it is slow. It learns that from this controller's reports.
    pub fn too_slow(&self) -> Option<BrokerId> {
        self.slow.aside()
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
        let (me, incarnation) = self.me;
        let own = || {
            let Contact { unreached, latencies, .. } = contact(me);
            Contact { heard: Some((incarnation, now_ms)), unreached, latencies, ..Contact::default() }
        };
        let (mut commands, mut steady, mut latencies) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (id, broker) in image.registered() {
            let contact = if id == me { own() } else { contact(id) };
            commands.extend(self.judge(now_ms, id, broker, &contact));
            // Others may not have noticed yet that a broker is back.
            let is_settled = |w: &Watched| now_ms - w.since_ms >= self.settings.session_timeout_ms;
            let is_heard =
                contact.heard.is_some_and(|(who, ms)| who == broker.incarnation && now_ms - ms < FRESH_MS);
            latencies.extend((broker.is_live() && is_heard).then_some((id, contact.latencies)));
            if broker.is_live() && is_heard && self.watched.get(&id).is_some_and(is_settled) {
                steady.insert(id, contact.unreached);
            }
        }
        if let Some(patience_ms) = self.settings.slow_ms {
            self.slow.tick(now_ms, patience_ms, &latencies);
        }
        let reported = steady.iter().flat_map(|(a, unreached)| unreached.iter().map(|b| (*a, *b)));
        commands.extend(self.links.tick(now_ms, me, image, reported.filter(|(_, b)| steady.contains_key(b))));
        let balance = |every_ms| self.balance.tick(now_ms, every_ms, image, self.links.aside());
        commands.extend(self.settings.balance_ms.and_then(balance));
        commands
    }

    /// For how long a broker that lacks entries is known to have applied none; `None` if it has all, or has just applied some.
    fn stuck_ms(&mut self, now_ms: i64, id: BrokerId, behind_at: Option<u64>) -> Option<i64> {
        let before = self.behind.remove(&id);
        let at = behind_at.or(wrong::is(Rule::IdleBrokerIsStuck).then_some(0))?;
        let since_ms = before.filter(|(was, _)| *was == at).map_or(now_ms, |(_, ms)| ms);
        self.behind.insert(id, (at, since_ms));
        before.is_none_or(|(was, _)| was == at).then_some(now_ms - since_ms)
    }

    fn judge(&mut self, now_ms: i64, id: BrokerId, broker: &Broker, contact: &Contact) -> Option<Command> {
        let stuck_ms =
            self.stuck_ms(now_ms, id, contact.behind_at.filter(|_| broker.state != BrokerState::Starting));
        let Broker { epoch, state, incarnation, .. } = *broker;
        let new = Watched { epoch, state, since_ms: now_ms, asked_ms: None };
        let w = self.watched.entry(id).or_insert(new);
        if (w.epoch, w.state) != (epoch, state) {
            *w = new;
        }
        let heard_ms = contact.heard.filter(|(who, _)| *who == incarnation).map(|(_, ms)| ms);
        // Refused connections from before the last message, or from before this incarnation was seen, say nothing about the
        // broker.
        let refused_ms =
            contact.refused_since_ms.map(|ms| now_ms.saturating_sub(ms.max(heard_ms.unwrap_or(w.since_ms))));
        let silent_ms = now_ms.saturating_sub(heard_ms.unwrap_or(w.since_ms).max(w.since_ms));
        let is_dead = refused_ms.is_some_and(|ms| ms >= self.settings.refused_ms)
            || silent_ms >= self.settings.session_timeout_ms
            || stuck_ms.is_some_and(|ms| ms >= STUCK_MS);
        let is_back = !is_dead
            && stuck_ms.is_none()
            && refused_ms.is_none()
            && heard_ms.is_some_and(|ms| ms >= w.since_ms);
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
