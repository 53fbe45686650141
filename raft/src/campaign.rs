//! Decides when a voter stands for election and whose pre-vote it grants. Pure: times are milliseconds of one monotonic clock.
//!
//! A voter asks for a pre-vote first, so that a voter that was cut off does not raise its term and depose a leader that the
//! others hear. Raft's safety does not depend on this module.

use crate::types::{LogId, NodeId, Vote};

/// openraft refuses votes for this long after the leader's last message, and waits as long for the answer to a vote.
pub const LEASE_MS: u64 = 300;
/// The election timeout if the leader's port refuses connections, which means that its process has ended.
const GONE_MS: u64 = LEASE_MS + 20;
/// The election timeout if the leader is only silent.
const SILENT_MS: u64 = 700;
/// The delay per rank, so that voters stand one after the other.
const RANK_MS: u64 = 60;
const ASK_AGAIN_MS: u64 = 100;
const DOUBLINGS_MAX: u32 = 4;

#[derive(Debug, Default)]
pub struct Campaign {
    /// Who was last heard to lead, and when.
    pub heard: Option<(NodeId, u64)>,
    /// The start, or when a leader or an election was last seen.
    quiet_since: u64,
    /// Elections since a leader was heard.
    elections: u32,
    asked_at: u64,
    /// The vote that this voter is requesting before it has voted for itself, with its last log entry.
    pub wanted: Option<(Vote, Option<LogId>)>,
}

impl Campaign {
    pub fn new(now: u64) -> Campaign {
        Campaign { quiet_since: now, ..Campaign::default() }
    }

    pub fn hear(&mut self, now: u64, leader: NodeId) {
        *self = Campaign { heard: Some((leader, now)), ..Campaign::new(now) };
    }

    /// This voter stood, or voted for another.
    pub fn voted(&mut self, now: u64) {
        self.quiet_since = now;
        self.elections = self.elections.saturating_add(1);
    }

    /// The pre-vote found no majority.
    pub fn discouraged(&mut self, now: u64) {
        self.asked_at = now;
    }

    /// How long a candidate waits for the others to sync their votes.
    pub fn election_ms(&self) -> u64 {
        SILENT_MS << self.elections.min(DOUBLINGS_MAX)
    }

    fn patient_until(&self, is_leader_gone: bool) -> u64 {
        let patience = match self.elections {
            0 if is_leader_gone || self.heard.is_none() => GONE_MS,
            0 => SILENT_MS,
            // An election takes three syncs. On slow disks, elections would otherwise interrupt each other for ever.
            n => GONE_MS << (n - 1).min(DOUBLINGS_MAX),
        };
        self.quiet_since + patience
    }

    /// When to ask the others. `rank` counts the voters that stand before this one.
    pub fn due(&self, is_leader_gone: bool, rank: usize) -> u64 {
        (self.patient_until(is_leader_gone) + RANK_MS * (rank as u64 + 1)).max(self.asked_at + ASK_AGAIN_MS)
    }

    /// Whether to grant a pre-vote. It ignores terms and membership: just after the growth to three voters, the third may not
    /// know that the second is a voter, and its refusal would leave the cluster without a leader.
    pub fn encourages(
        &self,
        now: u64,
        is_leader_gone: bool,
        own: Option<LogId>,
        asker: Option<LogId>,
    ) -> bool {
        now >= self.patient_until(is_leader_gone) && asker >= own
    }

    /// True if a rival must get no vote, because it will give its own to this voter. Two whose requests cross on a slow link
    /// would otherwise vote for each other and both stand back, term after term.
    pub fn outranks(&self, rival: Vote, last: Option<LogId>) -> bool {
        self.wanted.is_some_and(|(wanted, own)| rival < wanted && last <= own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::CommittedLeaderId;

    fn log(term: u64, index: u64) -> Option<LogId> {
        Some(LogId::new(CommittedLeaderId::new(term, 1), index))
    }

    fn heard_at(now: u64) -> Campaign {
        let mut c = Campaign::new(0);
        c.hear(now, 1);
        c
    }

    #[test]
    fn voters_stand_in_turn_and_sooner_if_the_leader_is_gone() {
        let mut c = heard_at(1_000);
        assert_eq!([c.due(true, 0), c.due(true, 1), c.due(false, 0)], [1_380, 1_440, 1_760]);
        c.discouraged(1_400);
        assert_eq!(c.due(true, 0), 1_500);
    }

    #[test]
    fn who_hears_a_leader_or_has_more_says_no() {
        let c = heard_at(1_000);
        assert!(!c.encourages(1_000 + LEASE_MS, true, log(1, 5), log(1, 5)));
        assert!(!c.encourages(1_699, false, log(1, 5), log(1, 5)));
        assert!(c.encourages(1_700, false, log(1, 5), log(1, 5)));
        assert!(!c.encourages(9_000, true, log(1, 5), log(1, 4)));
        assert!(!c.encourages(9_000, true, log(2, 5), log(1, 9)));
    }

    #[test]
    fn of_two_that_stand_at_once_one_gives_way() {
        let (low, high) = (Vote::new(2, 1), Vote::new(2, 3));
        let standing = |vote| Campaign { wanted: Some((vote, log(1, 5))), ..heard_at(0) };
        assert!(standing(high).outranks(low, log(1, 5)));
        assert!(!standing(low).outranks(high, log(1, 5)));
        assert!(!standing(high).outranks(low, log(1, 6)), "the rival would not vote for a shorter log");
        assert!(!standing(high).outranks(Vote::new(3, 1), log(1, 5)));
        assert!(!heard_at(0).outranks(low, log(1, 5)));
    }

    #[test]
    fn elections_without_a_winner_get_more_time() {
        let mut c = heard_at(0);
        let waits = [(); 6].map(|()| {
            c.voted(0);
            c.patient_until(true)
        });
        assert_eq!(waits, [320, 640, 1_280, 2_560, 5_120, 5_120]);
        c.hear(0, 2);
        assert_eq!(c.patient_until(true), 320);
    }
}
