//! A replica on an unhealthy (full or slow) disk steps aside: it gives up leadership and stays out of the ISR until the disk
//! recovers.
//!
//! Invariants:
//! - A replica steps aside only while min ISR other members are alive, so it never makes a partition refuse writes, and brokers
//!   whose disks are all unhealthy do not pass leadership around.
//! - Outside the ISR it cannot be elected, so leader balancing leaves it alone.
//!
//! `crate::disk` decides whether a disk is unhealthy.

use super::{PartitionMachine, REPEAT_MS, Role};
use protocol::ids::BrokerId;
use std::cmp::Reverse;
use wrong::Rule;

/// What a follower on an unhealthy disk does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aside {
    /// It stops fetching, and leaves the ISR.
    Rests,
    /// It copies what it can, but reports no log start, which keeps it out of the ISR.
    StaysOut,
}

impl<A, F> PartitionMachine<A, F> {
    /// On a follower with an unhealthy disk. `None`: the partition needs this replica, so it carries on as well as it can.
    pub fn step_aside(&self) -> Option<Aside> {
        let members = self.view.others.iter().filter(|p| p.is_in_isr && p.live_epoch.is_some());
        let how = if self.view.is_in_isr { Aside::Rests } else { Aside::StaysOut };
        (members.count() >= self.view.min_isr.max(1) || wrong::is(Rule::UnhealthyLeavesBelowMinIsr))
            .then_some(how)
    }

    /// On a follower that `Rests`: its leader with the leader's broker epoch, and the ISR without this replica, if that is to be
    /// proposed now. The follower proposes in the leader's name, because acknowledgements would otherwise wait until the leader
    /// finds it lagging. If two followers do so at once, the second names a stale partition epoch.
    pub fn withdraw(&mut self, now_ms: i64) -> Option<((BrokerId, i64), Vec<(BrokerId, i64)>)> {
        let is_due = self.resigned_ms.is_none_or(|ms| now_ms.saturating_sub(ms) >= REPEAT_MS);
        let Role::Follower(leader) = self.view.role else { return None };
        self.step_aside().filter(|how| *how == Aside::Rests && is_due)?;
        let epoch = self.view.others.iter().find(|p| p.id == leader)?.live_epoch?;
        self.resigned_ms = Some(now_ms);
        // Broker epochs are checked only for replicas that join the ISR.
        Some(((leader, epoch), self.view.others.iter().filter(|p| p.is_in_isr).map(|p| (p.id, -1)).collect()))
    }

    /// On a leader with an unhealthy disk: its successor, and the ISR without this replica, if that is to be proposed now.
    pub fn resign(&mut self, now_ms: i64) -> Option<(BrokerId, Vec<(BrokerId, i64)>)> {
        let is_due = self.resigned_ms.is_none_or(|ms| now_ms.saturating_sub(ms) >= REPEAT_MS);
        let isr = self.isr().filter(|_| is_due)?;
        // A member that was restored from an old copy lacks committed records, and without this replica nobody would notice. What
        // this replica is still writing cannot be sent to followers, and is not committed, because it was never reported as
        // durable.
        let inherited = if self.is_writing { self.ends.durable_end } else { self.epoch_start };
        let committed = self.ends.high_watermark.max(inherited);
        let whole = || isr.copying().filter(|f| f.end >= committed);
        if whole().count() < self.view.min_isr {
            return None;
        }
        // The follower that is furthest loses the fewest records of `acks=1`.
        let next = whole().min_by_key(|f| Reverse(f.end))?.by;
        let members = whole().map(|f| (f.by, f.broker_epoch)).collect();
        self.resigned_ms = Some(now_ms);
        Some((next, members))
    }
}
