//! What a leader knows of its followers in one leader epoch: how far each is, and who should be in the ISR.
//!
//! Invariants:
//! - The high watermark waits for the image's ISR and for every proposed member.
//! - The high watermark does not move while the image's ISR is smaller than min ISR.
//! - A proposal ends only when the image shows another partition epoch.
//! - No proposal takes the ISR below min ISR.
//!
//! Times are monotonic. Held by `PartitionMachine`.

use super::{Ends, Peer, View};
use protocol::ids::BrokerId;
use wrong::Rule;

/// A command that the image does not show after this time is sent again.
pub const REPEAT_MS: i64 = 1_000;

/// Only a follower that was heard within this time joins the ISR, because a follower behind a broken link has all records of a
/// quiet partition, and would hold up the next write.
const HEARD_MS: i64 = 2_500;

/// What a follower's fetch says of its log, which agrees with the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetched {
    pub by: BrokerId,
    pub broker_epoch: i64,
    /// Everything below it is synced there.
    pub end: i64,
    /// The log start that a restart would find there.
    pub log_start: i64,
}

/// A follower as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerState {
    pub id: BrokerId,
    /// -1 before its first fetch in this epoch.
    pub end: i64,
    /// It is in the ISR, alive, and has caught up in time.
    pub is_in_sync: bool,
}

#[derive(Debug)]
struct Follower {
    peer: Peer,
    last: Fetched,
    /// The follower still fetches the partition, so `last` is still valid.
    is_asking: bool,
    /// When it last asked for this partition or any other.
    heard_ms: i64,
    /// When it had everything that the leader had.
    caught_up_ms: i64,
    /// The time of its last fetch, and the leader's log end then.
    target: (i64, i64),
    /// When its end changed.
    moved_ms: i64,
    /// It had everything when the reviews paused, so it is caught up until the next one.
    is_credited: bool,
}

impl Follower {
    fn has_all(&self, ends: &Ends) -> bool {
        self.is_asking && self.last.end >= ends.log_end
    }
}

#[derive(Debug)]
struct Proposal {
    /// The followers of the wanted ISR, with their broker epochs.
    members: Vec<(BrokerId, i64)>,
    sent_ms: Option<i64>,
}

#[derive(Debug, Default)]
pub struct Isr {
    followers: Vec<Follower>,
    partition_epoch: i32,
    min: usize,
    lag_ms: i64,
    /// The time of the last review.
    now_ms: i64,
    proposal: Option<Proposal>,
}

impl Isr {
    /// Applies an image of the same leader epoch.
    pub(super) fn follow(&mut self, view: &View, now_ms: i64) {
        if view.partition_epoch != self.partition_epoch {
            self.proposal = None;
        }
        (self.partition_epoch, self.min, self.lag_ms) = (view.partition_epoch, view.min_isr, view.lag_ms);
        self.followers.retain(|f| view.others.iter().any(|p| p.id == f.peer.id));
        for peer in &view.others {
            match self.followers.iter_mut().find(|f| f.peer.id == peer.id) {
                Some(f) => f.peer = *peer,
                None => self.followers.push(Follower {
                    peer: *peer,
                    last: Fetched { by: peer.id, broker_epoch: -1, end: -1, log_start: -1 },
                    is_asking: false,
                    heard_ms: i64::MIN,
                    caught_up_ms: if peer.is_in_isr { now_ms } else { i64::MIN },
                    target: (i64::MIN, i64::MAX),
                    moved_ms: i64::MIN,
                    is_credited: false,
                }),
            }
        }
    }

    /// True for a replica of the partition, unless a later incarnation of its broker has fetched.
    pub fn accepts(&self, id: BrokerId, broker_epoch: i64) -> bool {
        self.followers.iter().any(|f| f.peer.id == id && f.last.broker_epoch <= broker_epoch)
    }

    pub(super) fn fetched(&mut self, fetched: Fetched, log_end: i64, now_ms: i64) {
        let Some(f) = self.followers.iter_mut().find(|f| f.peer.id == fetched.by) else { return };
        // Under steady writes no follower is ever at the end: it is enough to have what was there at its last fetch.
        if fetched.end >= f.target.1 {
            f.caught_up_ms = f.caught_up_ms.max(f.target.0);
        }
        if fetched.end != f.last.end {
            f.moved_ms = now_ms;
        }
        (f.last, f.is_asking, f.heard_ms, f.target) = (fetched, true, now_ms, (now_ms, log_end));
    }

    pub(super) fn heard(&mut self, id: BrokerId, ms: i64) {
        self.followers.iter_mut().filter(|f| f.peer.id == id).for_each(|f| f.heard_ms = f.heard_ms.max(ms));
    }

    pub(super) fn left(&mut self, id: BrokerId) {
        self.followers.iter_mut().filter(|f| f.peer.id == id).for_each(|f| f.is_asking = false);
    }

    fn is_recent(&self, ms: i64) -> bool {
        self.now_ms.saturating_sub(ms) <= self.lag_ms
    }

    fn keeps_up(&self, f: &Follower) -> bool {
        f.peer.live_epoch.is_some() && self.is_recent(f.caught_up_ms)
    }

    fn may_join(&self, f: &Follower, ends: &Ends, epoch_start: i64) -> bool {
        let is_same_start = f.is_asking && f.peer.live_epoch == Some(f.last.broker_epoch);
        // A new leader's high watermark can be lower than what the previous leader acknowledged.
        let has_epoch = f.last.end >= epoch_start && self.keeps_up(f);
        (is_same_start || wrong::is(Rule::JoinWithOldBrokerEpoch))
            && (has_epoch || wrong::is(Rule::JoinBeforeEpochStart))
            && f.last.end >= ends.high_watermark
            && self.now_ms.saturating_sub(f.heard_ms) <= HEARD_MS
            // As the sole replica with `write.caching`, the leader may have served records that it has not synced yet.
            && ends.durable_end >= ends.high_watermark
            && f.last.log_start >= ends.log_start
    }

    /// Looks at the clocks, and makes a proposal if the ISR should change and none is open.
    pub(super) fn review(&mut self, ends: &Ends, epoch_start: i64, may_shrink: bool, now_ms: i64) {
        self.now_ms = self.now_ms.max(now_ms);
        for f in &mut self.followers {
            if std::mem::take(&mut f.is_credited) || f.has_all(ends) {
                f.caught_up_ms = self.now_ms;
            }
        }
        let is_wanted = |f: &Follower| match f.peer.is_in_isr {
            true => self.keeps_up(f),
            false => self.may_join(f, ends, epoch_start),
        };
        if self.proposal.is_some() || self.followers.iter().all(|f| is_wanted(f) == f.peer.is_in_isr) {
            return;
        }
        let (mut wanted, mut late): (Vec<&Follower>, Vec<&Follower>) =
            self.followers.iter().partition(|f| is_wanted(f));
        late.retain(|f| f.peer.is_in_isr);
        late.sort_by_key(|f| (f.peer.live_epoch.is_some(), f.last.end));
        while wanted.len() + 1 < self.min
            && !wrong::is(Rule::ShrinkBelowMinIsr)
            && let Some(best) = late.pop()
        {
            wanted.push(best);
        }
        if (may_shrink && !late.is_empty()) || wanted.iter().any(|f| !f.peer.is_in_isr) {
            let members = wanted.iter().map(|f| (f.peer.id, f.last.broker_epoch)).collect();
            self.proposal = Some(Proposal { members, sent_ms: None });
        }
    }

    /// After a review: true if time alone changes nothing, so that reviews may pause until something else does.
    pub(super) fn rests(&mut self, ends: &Ends) -> bool {
        let is_settled = |f: &Follower| match f.peer.is_in_isr {
            true => f.has_all(ends) || (f.peer.live_epoch.is_none() && !f.is_asking),
            false => !f.is_asking,
        };
        let rests = self.proposal.is_none() && self.followers.iter().all(is_settled);
        self.followers.iter_mut().for_each(|f| f.is_credited = rests && f.has_all(ends));
        rests
    }

    /// The followers of the open proposal, if it is to be sent now.
    pub(super) fn due(&mut self, now_ms: i64) -> Option<Vec<(BrokerId, i64)>> {
        let p = self.proposal.as_mut()?;
        if p.sent_ms.is_some() && wrong::is(Rule::NewcomerForgotten) {
            self.proposal = None;
            return None;
        }
        if p.sent_ms.is_some_and(|ms| now_ms.saturating_sub(ms) < REPEAT_MS) {
            return None;
        }
        p.sent_ms = Some(now_ms);
        Some(p.members.clone())
    }

    /// The last fetch of each follower that could be elected: it is in the ISR, or was proposed.
    pub fn members(&self) -> impl Iterator<Item = &Fetched> {
        let is_proposed = move |id| self.proposal.iter().flat_map(|p| &p.members).any(|(m, _)| *m == id);
        self.followers.iter().filter(move |f| f.peer.is_in_isr || is_proposed(f.peer.id)).map(|f| &f.last)
    }

    /// The last fetch of each member of the ISR that keeps up and still asks for more, in the order of the assignment.
    pub(super) fn copying(&self) -> impl Iterator<Item = &Fetched> {
        self.followers.iter().filter(|f| f.peer.is_in_isr && f.is_asking && self.keeps_up(f)).map(|f| &f.last)
    }

    /// True if a member of the ISR has agreed with the leader's log, or there is none to ask.
    pub(super) fn confirms_leader(&self) -> bool {
        let ends = self.followers.iter().filter(|f| f.peer.is_in_isr).map(|f| f.last.end);
        ends.max().is_none_or(|end| end >= 0)
    }

    /// How far the followers let the high watermark go.
    pub(super) fn limit(&self) -> i64 {
        let size = 1 + self.followers.iter().filter(|f| f.peer.is_in_isr).count();
        if size < self.min && !wrong::is(Rule::HighWatermarkBelowMinIsr) {
            return -1;
        }
        self.members().map(|m| m.end).min().unwrap_or(i64::MAX)
    }

    /// True while too few replicas keep up for a write with acks=all.
    pub(super) fn is_short(&self) -> bool {
        let in_sync = 1 + self.states().filter(|f| f.is_in_sync).count();
        in_sync < self.min && !wrong::is(Rule::HighWatermarkBelowMinIsr)
    }

    pub fn states(&self) -> impl Iterator<Item = FollowerState> {
        self.followers.iter().map(|f| FollowerState {
            id: f.peer.id,
            end: f.last.end,
            is_in_sync: f.peer.is_in_isr && self.keeps_up(f),
        })
    }

    /// The lowest end of the followers that are making progress.
    pub fn slowest_copy(&self) -> Option<i64> {
        let asking = self.followers.iter().filter(|f| f.is_asking && f.peer.live_epoch.is_some());
        asking.filter(|f| self.is_recent(f.moved_ms)).map(|f| f.last.end).min()
    }
}
