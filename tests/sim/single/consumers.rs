//! Members of a group of the consumer protocol (KIP-848): they take and give back partitions step by step, lose answers, fall
//! silent, leave and come back. The rule: who gets a partition gets it from nobody who is still in the group and has it.

use super::clients::Client;
use super::node::{Node, id_of};
use super::options::{DATA, MILLI, SECOND};
use super::world::{Answer, Event, Request, World};
use protocol::{ErrorCode, Uuid};
use rules::groups::consumer::{ConsumerState, HeartbeatRequest, Parts};
use rules::groups::coordinator::{self as c, Reply};
use std::collections::{BTreeMap, BTreeSet};

pub const GROUP: &str = "g-next";
const BEAT: u64 = 1;
const LIFE: u64 = 2;
const REVOKED: u64 = 3;
const TIMEOUT_US: u64 = 1_000 * MILLI;
const LEAVES: i32 = -1;
const LEAVES_FOR_NOW: i32 = -2;

type Partitions = BTreeSet<i32>;

fn parts(all: &Partitions) -> Parts {
    let topic: Uuid = id_of(0).topic.0;
    Parts::new((!all.is_empty()).then(|| (topic, all.iter().copied().collect())).into_iter())
}

/// What every member has, by its id.
#[derive(Debug, Default)]
pub struct Owners {
    /// As the broker told it last; it may not know yet.
    told: BTreeMap<String, Partitions>,
    /// What its client has.
    held: BTreeMap<String, Partitions>,
    /// The newest request received from each member. An older request that arrives after it is not believed.
    newest: BTreeMap<String, u64>,
    /// Members whose join arrived late. Until they learn of it, they hold more partitions than the broker can know.
    restarted: BTreeSet<String>,
}

impl Owners {
    pub fn holds(&mut self, member: &str, held: &Partitions) {
        self.held.insert(member.into(), held.clone());
        self.restarted.remove(member);
    }

    /// A member joins, or tells what it has: no answer that is still under way matters to it any more.
    pub fn says(&mut self, number: u64, r: &c::Request) {
        let c::Request::Consumer { request: r, .. } = r else { return };
        let newest = self.newest.entry(r.member_id.clone()).or_default();
        if number < *newest {
            if r.member_epoch == 0 {
                // A join that comes late starts the member anew, in Kafka, too: nobody can tell it from one that means it.
                self.restarted.insert(r.member_id.clone());
            }
            return;
        }
        *newest = number;
        if let Some(owned) = &r.owned {
            self.told.insert(r.member_id.clone(), owned.all().map(|(_, p)| p).collect());
        }
    }

    /// The coordinator answers a member.
    pub fn on_reply(&mut self, w: &World, node: &Node, (member, number): (&str, u64), reply: &Reply) {
        let Reply::Heartbeat(Ok(a)) = reply else { return };
        let Some(assigned) = &a.assignment else { return };
        let new: Partitions = assigned.all().map(|(_, p)| p).collect();
        w.log(|| format!("g-next: {member} is given {new:?} in epoch {}", a.member_epoch));
        let others = members_of(node);
        for other in others.iter().filter(|m| *m != member && !self.restarted.contains(*m)) {
            let of = |all: &BTreeMap<String, Partitions>| all.get(other).cloned().unwrap_or_default();
            if let Some(p) = of(&self.told).union(&of(&self.held)).find(|p| new.contains(p)) {
                w.fail(format!("{GROUP}: {member} gets partition {p}, which {other} still has"));
            }
        }
        // Who has asked again since does not hear this answer.
        if self.newest.get(member).is_none_or(|n| *n == number) {
            self.told.insert(member.into(), new);
        }
    }
}

fn members_of(node: &Node) -> Vec<String> {
    let coordinator = node.coordinator.borrow();
    let view = coordinator.consumer_view(GROUP);
    view.map(|v| v.members.into_iter().map(|m| m.id).collect()).unwrap_or_default()
}

fn of(r: HeartbeatRequest) -> Request {
    Request::Group(c::Request::Consumer { group: GROUP.into(), request: Box::new(r) })
}

pub struct Consumer {
    id: usize,
    instance: Option<String>,
    lives: u64,
    /// Not a member, and not trying.
    is_away: bool,
    epoch: i32,
    held: Partitions,
    /// What it has once it has let go of the rest.
    next: Option<Partitions>,
    /// An answer was missed: everything is said again.
    says_all: bool,
    /// What the broker was told that it has.
    said: Option<Partitions>,
    /// The member's last heartbeat in each epoch. The network may deliver a very old one again.
    words: Vec<HeartbeatRequest>,
    number: Option<u64>,
    /// Timers of an earlier life do not count.
    timers: u64,
}

impl Consumer {
    pub fn new(id: usize, is_static: bool) -> Consumer {
        Consumer {
            id,
            instance: is_static.then(|| format!("i{id}")),
            lives: 0,
            is_away: true,
            epoch: 0,
            held: Partitions::new(),
            next: None,
            says_all: true,
            said: None,
            words: Vec::new(),
            number: None,
            timers: 0,
        }
    }

    fn timer(&self, w: &World, us: u64, what: u64) {
        w.after(us, Event::Timer { client: self.id, what: self.timers << 32 | what });
    }

    fn member(&self) -> String {
        format!("c{}-{}", self.id, self.lives)
    }

    fn hold(&mut self, w: &World, held: Partitions) {
        self.held = held;
        w.model.borrow_mut().owners.holds(&self.member(), &self.held);
    }

    fn beat(&mut self, w: &World, epoch: i32) {
        let is_first = self.says_all || epoch == 0;
        if is_first {
            // Who says that it has less must not take more from an older answer. All of it comes again.
            self.next = None;
            self.said = None;
        }
        let has_news = self.said.as_ref() != Some(&self.held);
        self.said = Some(self.held.clone());
        let request = HeartbeatRequest {
            member_id: self.member(),
            member_epoch: epoch,
            instance_id: self.instance.clone(),
            client_id: format!("c{}", self.id),
            client_host: "/127.0.0.1".into(),
            rebalance_timeout_ms: is_first.then_some(w.options.rebalance_ms),
            topics: is_first.then(|| vec!["t".into()]),
            owned: has_news.then(|| parts(&self.held)),
            ..HeartbeatRequest::default()
        };
        let word = HeartbeatRequest { owned: Some(parts(&self.held)), ..request.clone() };
        match self.words.last_mut().filter(|l| l.member_epoch == epoch) {
            Some(last) => *last = word,
            None => self.words.push(word),
        }
        let number = w.send(self.id, of(request));
        self.number = Some(number);
        w.after(TIMEOUT_US, Event::Timer { client: self.id, what: u64::MAX - number });
    }

    /// Resends an old heartbeat that lacks partitions that the member holds. A broker that believes it reassigns partitions that
    /// are still in use. The heartbeat before the last is not resent: it may still be believed, because its response may have
    /// been lost.
    fn repeat_old_word(&mut self, w: &World) {
        let speaks_of_less = |r: &HeartbeatRequest| {
            let said: Partitions = r.owned.iter().flat_map(|o| o.all().map(|(_, p)| p)).collect();
            r.member_epoch > 0 && r.member_id == self.member() && !said.is_superset(&self.held)
        };
        let old = self.words.iter().rev().skip(2).filter(|r| speaks_of_less(r));
        let old: Vec<&HeartbeatRequest> = old.take(8).collect();
        let Some(last) = old.len().checked_sub(1) else { return };
        w.send_late(self.id, of(old[w.within(0, last as u64) as usize].clone()));
    }

    fn beat_again(&mut self, w: &World, us: u64) {
        self.number = None;
        self.timer(w, us, BEAT);
    }

    /// It is no member any more, and joins anew.
    fn rejoin(&mut self, w: &World) {
        self.epoch = 0;
        self.next = None;
        self.hold(w, Partitions::new());
        let us = w.within(1, 300 * MILLI);
        self.beat_again(w, us);
    }

    fn missed(&mut self, w: &World) {
        self.says_all = true;
        w.reconnect(self.id);
        let us = w.within(10 * MILLI, 200 * MILLI);
        self.beat_again(w, us);
    }

    /// Picks at random what the member does next: leave, fall silent, or start again.
    fn live(&mut self, w: &World) {
        self.timers += 1;
        let mut away = w.within(10 * MILLI, 3 * SECOND);
        match w.within(0, 3) {
            0 => {
                let epoch = if self.instance.is_some() { LEAVES_FOR_NOW } else { LEAVES };
                self.hold(w, Partitions::new());
                self.beat(w, epoch);
                self.start_anew(w);
            }
            // Hangs, with all that it has, and goes on as if nothing had been.
            1 => {
                self.says_all = true;
                away = w.within(10 * MILLI, 12 * SECOND);
            }
            _ => {
                self.hold(w, Partitions::new());
                self.start_anew(w);
            }
        }
        self.number = None;
        self.is_away = true;
        self.timer(w, away, LIFE);
    }

    fn start_anew(&mut self, w: &World) {
        self.lives += 1;
        self.epoch = 0;
        self.next = None;
        self.says_all = true;
        self.hold(w, Partitions::new());
    }
}

impl Client for Consumer {
    fn start(&mut self, w: &World) {
        let us = w.within(0, 3 * SECOND);
        self.timer(w, us, LIFE);
    }

    fn on_timer(&mut self, w: &World, what: u64) {
        if what > u64::MAX / 2 {
            if self.number == Some(u64::MAX - what) {
                self.missed(w);
            }
            return;
        }
        if what >> 32 != self.timers {
            return;
        }
        match what & 0xffff_ffff {
            BEAT if self.number.is_none() && !self.is_away => self.beat(w, self.epoch),
            REVOKED => {
                if let Some(next) = self.next.take() {
                    self.hold(w, next);
                }
                if self.number.is_none() {
                    self.beat(w, self.epoch);
                }
            }
            LIFE if self.is_away => {
                self.is_away = false;
                w.reconnect(self.id);
                self.beat(w, self.epoch);
                let life = w.within(SECOND, 25 * SECOND);
                self.timer(w, life, LIFE);
            }
            LIFE if !w.is_healing.get() => self.live(w),
            _ => {}
        }
    }

    fn on_answer(&mut self, w: &World, number: u64, answer: Answer) {
        if self.number != Some(number) {
            return;
        }
        let reply = match answer {
            Answer::Group(Reply::Heartbeat(r)) => r,
            Answer::Group(Reply::Unavailable | Reply::Code(_)) | Answer::Disconnected => {
                return self.missed(w);
            }
            answer => return w.fail(format!("consumer {} got {answer:?}", self.id)),
        };
        match reply {
            Ok(a) => {
                self.epoch = a.member_epoch;
                self.says_all = false;
                if let Some(assigned) = a.assignment {
                    let next: Partitions = assigned.all().map(|(_, p)| p).collect();
                    // What it was about to take from an older answer is void.
                    self.next = None;
                    if next != self.held {
                        self.repeat_old_word(w);
                        // What it works on is finished first.
                        self.next = Some(next);
                        let us = w.within(1, 500 * MILLI);
                        self.timer(w, us, REVOKED);
                    }
                }
                let us = w.within(50 * MILLI, 600 * MILLI);
                self.beat_again(w, us);
            }
            Err((ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH, _)) => self.rejoin(w),
            // Another instance of the same name has to go first, or its record could not be written.
            Err(_) => self.missed(w),
        }
    }

    fn unsettled(&self, w: &World) -> Option<String> {
        let node = w.node.borrow().clone();
        let view = node.and_then(|n| n.coordinator.borrow().consumer_view(GROUP));
        let is_settled = view.is_some_and(|v| {
            let me = v.members.iter().find(|m| m.id == self.member());
            v.state == ConsumerState::Stable && me.is_some_and(|m| m.epoch == self.epoch)
        });
        let all = w.model.borrow().owners.held.values().map(BTreeSet::len).sum::<usize>();
        (!is_settled || all != DATA || self.next.is_some())
            .then(|| format!("consumer {} has {:?}, epoch {}, of {all}", self.id, self.held, self.epoch))
    }
}
