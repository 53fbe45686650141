//! The role that an image gives a replica, and what a leader does about its followers.
//!
//! Invariants:
//! - Nothing carries over to the next leader epoch, even if the leader is the same: followers' ends, waiting responses and the
//!   coordinator's permissions end with the epoch.
//! - Each decision is based on a single image.

use super::isr::{Fetched, Isr};
use super::{Ack, Ends, PartitionMachine, Refuse};
use metadata::Image;
use protocol::ids::BrokerId;
use wrong::Rule;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The partition has no leader, or this broker is fenced.
    #[default]
    Idle,
    Leader,
    /// It follows this leader.
    Follower(BrokerId),
}

/// Another replica of the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    pub id: BrokerId,
    /// Its broker epoch; `None` while it is fenced.
    pub live_epoch: Option<i64>,
    pub is_in_isr: bool,
    /// It is being added, and has never been in the ISR.
    pub is_new: bool,
}

/// What an image says to one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub role: Role,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub is_in_isr: bool,
    /// It is being added, and has never been in the ISR.
    pub is_new: bool,
    pub others: Vec<Peer>,
    pub min_isr: usize,
    /// The first epoch of the last leader that was elected outside the ISR.
    pub unclean_epoch: Option<i32>,
    /// `replica.lag.time.max.ms`.
    pub lag_ms: i64,
    /// The log takes no records: its topic was deleted and it only waits for its table, or the cluster was replaced.
    pub is_closed: bool,
    pub cold: Option<Box<super::Cold>>,
    pub mirror: Option<super::Mirroring>,
}

impl View {
    /// `has_roles`: the image shows this incarnation of broker `me`, unfenced.
    pub fn of(
        image: &Image,
        p: &metadata::Partition,
        me: BrokerId,
        has_roles: bool,
        min_isr: usize,
        lag_ms: i64,
    ) -> View {
        let role = match p.led_by().filter(|_| has_roles && p.replicas.contains(&me)) {
            None => Role::Idle,
            Some(leader) if leader == me => Role::Leader,
            Some(leader) => Role::Follower(leader),
        };
        let peer = |id: &BrokerId| Peer {
            id: *id,
            live_epoch: image.live_epoch(*id),
            is_in_isr: p.isr.contains(id),
            is_new: p.adding.contains(id),
        };
        View {
            role,
            leader_epoch: p.leader_epoch.0,
            partition_epoch: p.partition_epoch,
            is_in_isr: p.isr.contains(&me),
            is_new: p.adding.contains(&me),
            others: p.replicas.iter().filter(|id| **id != me).map(peer).collect(),
            min_isr,
            unclean_epoch: p.unclean_epoch.map(|e| e.0),
            lag_ms,
            is_closed: false,
            cold: None,
            mirror: None,
        }
    }

    /// The view of a partition's only replica.
    pub fn alone(leader_epoch: i32) -> View {
        View { role: Role::Leader, leader_epoch, is_in_isr: true, min_isr: 1, ..View::default() }
    }
}

impl<A, F> PartitionMachine<A, F> {
    pub fn view(&self) -> &View {
        &self.view
    }

    /// `None` unless this replica leads and has followers.
    pub fn isr(&self) -> Option<&Isr> {
        self.isr.as_deref()
    }

    /// On the leader: true for a follower that is in the ISR, or was proposed for it.
    pub fn is_member(&self, id: BrokerId) -> bool {
        self.isr().is_some_and(|isr| isr.members().any(|m| m.by == id))
    }

    /// Whether this replica leads, and the ISR has no other member that could take over.
    pub fn leads_without_members(&self) -> bool {
        self.view.role == Role::Leader && self.view.others.iter().all(|peer| !peer.is_in_isr)
    }

    /// The log's end when the lead began.
    pub fn epoch_start(&self) -> i64 {
        self.epoch_start
    }

    /// Applies an image's view; an older view changes nothing. Returns whether the role or the leader epoch changed: `give` then
    /// gets all waiting producers.
    pub fn follow(&mut self, view: View, now_ms: i64, give: impl FnMut(A, Ack)) -> bool {
        if view.leader_epoch < self.view.leader_epoch {
            return false;
        }
        let is_new = (view.role, view.leader_epoch) != (self.view.role, self.view.leader_epoch);
        self.view = view;
        if is_new {
            self.send_away(give);
            self.verifications.take_back();
            self.set_unverified(self.unverified.is_some());
            (self.isr, self.limit, self.is_cut_off) = (None, -1, false);
            (self.epoch_start, self.epoch_ms) = (self.ends.log_end, now_ms);
        }
        match self.view.role {
            Role::Leader if self.view.others.is_empty() => {
                (self.isr, self.unverified, self.is_cut_off) = (None, None, false)
            }
            Role::Leader => self.isr.get_or_insert_default().follow(&self.view, now_ms),
            Role::Idle | Role::Follower(_) => {}
        }
        self.review(now_ms);
        is_new
    }

    /// Whether a write is admitted at all; `epoch` is -1 or the only leader epoch in which it may happen. These refusals are sent
    /// at once.
    #[inline]
    pub fn admit(&self, epoch: i32, wait_all: bool) -> Result<(), Refuse> {
        if self.view.is_closed {
            return Err(Refuse::NotLeader);
        }

        self.admit_marker(epoch, wait_all)?;
        if self.is_mirrored() { Err(Refuse::Mirrored) } else { Ok(()) }
    }

    /// Where the log of a closed topic ends for good; `None` unless this replica leads, and all of it is committed and decided.
    pub fn final_ends(&self) -> Option<Ends> {
        let is_final = self.view.is_closed && self.ends.last_stable == self.ends.log_end;
        self.admit_marker(-1, false).ok().filter(|()| is_final).map(|()| self.ends)
    }

    /// As `admit`, for the end of a transaction, which a closed topic still takes.
    #[inline]
    pub fn admit_marker(&self, epoch: i32, wait_all: bool) -> Result<(), Refuse> {
        self.check_epoch(-1)?;
        if self.is_cut_off || (epoch != -1 && epoch != self.view.leader_epoch) {
            return Err(Refuse::NotLeader);
        }
        match &self.isr {
            Some(isr) if wait_all && isr.is_short() => Err(Refuse::NotEnoughReplicas),
            Some(_) if self.unverified.is_some() => Err(Refuse::NotLeader),
            _ => Ok(()),
        }
    }

    /// A follower fetched in this epoch. Returns whether readers can see more than before.
    pub fn fetched(&mut self, fetched: Fetched, now_ms: i64) -> bool {
        if let Some(isr) = &mut self.isr {
            isr.fetched(fetched, self.ends.log_end, now_ms);
        }
        self.review(now_ms)
    }

    /// A follower made a request after `ms`, for whichever partition.
    pub fn follower_heard(&mut self, id: BrokerId, ms: i64) {
        if let Some(isr) = &mut self.isr {
            isr.heard(id, ms);
        }
    }

    /// A follower does not ask for the partition any more, or its log does not agree.
    pub fn follower_left(&mut self, id: BrokerId) {
        if let Some(isr) = &mut self.isr {
            isr.left(id);
        }
    }

    /// Judges the followers as they are now. Returns whether readers can see more than before.
    pub fn review(&mut self, now_ms: i64) -> bool {
        self.review_unverified(now_ms);
        // Whoever leads a cold partition has its start from Raft. A follower could not even report it while the high watermark
        // is lower, which it is after a restart below min ISR.
        let ends =
            Ends { log_start: if self.cold().is_some() { 0 } else { self.ends.log_start }, ..self.ends };
        if let Some(isr) = self.isr.as_mut().filter(|_| !self.is_repairing && !self.offline) {
            isr.review(&ends, self.epoch_start, self.unverified.is_none(), now_ms);
            self.limit = isr.limit();
        } else if self.view.role == Role::Leader && self.view.others.is_empty() {
            self.limit = i64::MAX;
        }
        self.advance()
    }

    /// After `review`: true if no further one is needed until the log, the image or a follower changes, or contact is lost.
    pub fn rests(&mut self) -> bool {
        let is_waiting =
            self.unverified.is_some() || self.is_cut_off || self.is_repairing || self.is_yielding;
        self.isr.as_mut().is_none_or(|isr| !is_waiting && isr.rests(&self.ends))
    }

    /// A leader is cut off once it has heard neither the controller nor all members of its ISR since `since_ms`: nothing can be
    /// committed then, and it may have a successor. `heard_ms` is when it last heard either. Returns whether the leader is newly
    /// cut off: `give` then gets all waiting producers.
    pub fn check_contact(&mut self, heard_ms: Option<i64>, since_ms: i64, give: impl FnMut(A, Ack)) -> bool {
        let is_replaceable = self.isr().is_some_and(|isr| isr.members().next().is_some())
            && !wrong::is(Rule::CutOffLeaderKeepsClients);
        let is_cut_off = is_replaceable && heard_ms.unwrap_or(i64::MIN).max(self.epoch_ms) < since_ms;
        let begins = !std::mem::replace(&mut self.is_cut_off, is_cut_off) && is_cut_off;
        if begins {
            self.send_away(give);
        }
        begins
    }

    /// A leader that is cut off takes no writes: see `check_contact`.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    fn send_away(&mut self, mut give: impl FnMut(A, Ack)) {
        self.acks.drain(..).chain(self.durable_acks.drain(..)).for_each(|w| give(w.token, Ack::Moved));
    }

    /// The followers that the ISR should have, with their broker epochs, if that is to be proposed now.
    pub fn proposal(&mut self, now_ms: i64) -> Option<Vec<(BrokerId, i64)>> {
        self.check_lead(-1).ok()?;
        self.isr.as_mut()?.due(now_ms)
    }
}
