//! Decides when a topic's waiting records are converted, and by which broker.
//!
//! In a *round*, all waiting partitions are cut at once, so that they make one commit. In a cluster, the table's owner *borrows*
//! the records of the other brokers' partitions for its round, if those are all quiet. Such a broker *lends*: when its records
//! are due, it only *reminds* the owner.
//!
//! Invariants:
//! - No broker depends on another. An owner that gets no answer goes on without it, and a lender whose records do not reach the
//!   table converts them itself.
//! - Urgent records never wait.
//! - Only Raft decides whose rows count. A wrong guess here costs a conversion, and nothing else.
//!
//! Times are in milliseconds. Driven by the lake write task; one instance per topic that has waiting records.

/// An owner waits so long for the answers of the others.
pub const BORROW_MS: i64 = 2_000;
/// A lender waits so long for the owner to ask, and reminds it at this interval.
const ASKED_MS: i64 = 5_000;
const REMIND_MS: i64 = 1_000;
/// Bounds of the wait for the commit of lent records, which is a commit interval.
const LENT_MS_MIN: i64 = 5_000;
const LENT_MS_MAX: i64 = 30_000;

/// This broker's part in a topic's rounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoundRole {
    /// It converts its own partitions, and no others.
    #[default]
    Alone,
    Owner,
    Lender,
}

/// Where the partitions of a topic stand that this broker is to convert.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundView {
    /// Some have records for which no conversion is under way.
    pub is_waiting: bool,
    /// All that have new records are quiet.
    pub is_quiet: bool,
    /// Their records are few enough to send them to the owner.
    pub can_lend: bool,
    /// Somebody waits for the commit.
    pub is_urgent: bool,
    pub interval_ms: i64,
    /// The interval while `is_quiet` holds.
    pub quiet_interval_ms: i64,
    /// Changes with each commit of rows to the table.
    pub progress: i64,
    pub role: RoundRole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundStep {
    Wait,
    /// Convert all waiting records.
    Cut,
    /// Ask the other brokers for their records, and call `borrowed` when they have answered.
    Borrow,
    Remind,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Borrowing {
    #[default]
    No,
    Reminded,
    Until(i64),
    Done,
}

/// The round of one topic. The module doc has its invariants.
#[derive(Clone, Debug, Default)]
pub struct RoundMachine {
    /// Since when records have waited.
    since_ms: Option<i64>,
    /// The table's progress after the commit of the round before.
    progress: i64,
    borrowing: Borrowing,
    reminded_ms: Option<i64>,
    /// When records were first lent in this round.
    lent_ms: Option<i64>,
}

impl RoundMachine {
    /// Nothing is under way, so it can be dropped.
    pub fn is_idle(&self) -> bool {
        self.since_ms.is_none() && self.borrowing == Borrowing::No
    }

    /// Another broker's records are due.
    pub fn reminded(&mut self) {
        if self.borrowing == Borrowing::No {
            self.borrowing = Borrowing::Reminded;
        }
    }

    /// The others have answered, or failed to.
    pub fn borrowed(&mut self) {
        if let Borrowing::Until(_) = self.borrowing {
            self.borrowing = Borrowing::Done;
        }
    }

    /// The owner has got the waiting records.
    pub fn lent(&mut self, now_ms: i64) {
        self.lent_ms.get_or_insert(now_ms);
    }

    /// The lent records are in the table, so those that wait now are newer.
    pub fn committed(&mut self) {
        *self = RoundMachine { borrowing: self.borrowing, ..RoundMachine::default() };
    }

    pub fn step(&mut self, now_ms: i64, view: &RoundView) -> RoundStep {
        if view.is_waiting {
            self.since_ms.get_or_insert(now_ms);
        } else {
            self.committed();
        }
        if view.role != RoundRole::Owner {
            self.borrowing = Borrowing::No;
        }

        // That commit may still be under way when records begin to wait. A later one is of another broker's busy partitions.
        if self.since_ms.is_none_or(|since_ms| now_ms - since_ms <= view.interval_ms / 2) {
            self.progress = view.progress;
        }
        let is_table_quiet = view.is_quiet && view.progress == self.progress;

        let wait_ms = if is_table_quiet { view.quiet_interval_ms } else { view.interval_ms };
        let overdue_ms = self.since_ms.map(|since_ms| (now_ms - since_ms).saturating_sub(wait_ms));
        let overdue_ms = overdue_ms.filter(|overdue_ms| *overdue_ms >= 0);

        let step = match (view.role, overdue_ms) {
            _ if view.is_urgent && view.is_waiting => RoundStep::Cut,
            (RoundRole::Owner, _) => self.step_of_owner(now_ms, overdue_ms.is_some()),
            (_, None) => RoundStep::Wait,
            (RoundRole::Lender, Some(overdue_ms)) => self.step_of_lender(now_ms, overdue_ms, view),
            (RoundRole::Alone, Some(_)) => RoundStep::Cut,
        };
        if step == RoundStep::Cut {
            *self = RoundMachine::default();
        }
        step
    }

    fn step_of_owner(&mut self, now_ms: i64, is_due: bool) -> RoundStep {
        match self.borrowing {
            Borrowing::No if !is_due => RoundStep::Wait,
            Borrowing::No | Borrowing::Reminded => {
                self.borrowing = Borrowing::Until(now_ms + BORROW_MS);
                RoundStep::Borrow
            }
            Borrowing::Until(until_ms) if now_ms < until_ms => RoundStep::Wait,
            Borrowing::Until(_) | Borrowing::Done => RoundStep::Cut,
        }
    }

    fn step_of_lender(&mut self, now_ms: i64, overdue_ms: i64, view: &RoundView) -> RoundStep {
        let is_given_up = match self.lent_ms {
            Some(lent_ms) => now_ms - lent_ms >= view.interval_ms.clamp(LENT_MS_MIN, LENT_MS_MAX),
            None => !view.can_lend || overdue_ms >= ASKED_MS,
        };
        if is_given_up {
            return RoundStep::Cut;
        }

        // Also after a loan, because the owner may have failed, or have taken only a part.
        let last_ms = self.reminded_ms.max(self.lent_ms);
        if !view.can_lend || last_ms.is_some_and(|last_ms| now_ms - last_ms < REMIND_MS) {
            return RoundStep::Wait;
        }
        self.reminded_ms = Some(now_ms);
        RoundStep::Remind
    }
}

#[cfg(test)]
mod tests {
    use super::RoundStep::{Borrow, Cut, Remind, Wait};
    use super::*;

    fn quiet(role: RoundRole) -> RoundView {
        let interval_ms = 60_000;
        RoundView {
            is_waiting: true,
            is_quiet: true,
            can_lend: true,
            is_urgent: false,
            interval_ms,
            quiet_interval_ms: interval_ms,
            progress: 0,
            role,
        }
    }

    fn steps<const N: usize>(
        round: &mut RoundMachine,
        view: RoundView,
        times_ms: [i64; N],
    ) -> [RoundStep; N] {
        times_ms.map(|now_ms| round.step(now_ms, &view))
    }

    #[test]
    fn quiet_records_wait_longer_until_one_partition_is_not_quiet() {
        let view = RoundView { quiet_interval_ms: 900_000, ..quiet(RoundRole::Alone) };
        let round = &mut RoundMachine::default();
        assert_eq!(
            steps(round, view, [0, 899_999, 900_000, 900_001, 999_000]),
            [Wait, Wait, Cut, Wait, Wait]
        );
        assert_eq!(round.step(999_001, &RoundView { is_quiet: false, ..view }), Cut);
    }

    #[test]
    fn another_brokers_commit_ends_the_longer_wait_but_not_that_of_the_round_before() {
        let view = |progress| RoundView { quiet_interval_ms: 900_000, progress, ..quiet(RoundRole::Alone) };
        let round = &mut RoundMachine::default();
        assert_eq!(round.step(0, &view(1)), Wait);
        assert_eq!(steps(round, view(2), [1_000, 100_000]), [Wait, Wait]);
        assert_eq!(round.step(101_000, &view(3)), Cut);
    }

    #[test]
    fn an_owner_borrows_first_and_does_not_wait_long_for_an_answer() {
        let view = quiet(RoundRole::Owner);
        let round = &mut RoundMachine::default();
        assert_eq!(steps(round, view, [0, 60_000, 60_001]), [Wait, Borrow, Wait]);
        round.borrowed();
        assert_eq!(steps(round, view, [60_002, 61_000, 121_000, 123_000]), [Cut, Wait, Borrow, Cut]);

        // The late answer begins no round.
        round.borrowed();
        assert!(round.is_idle());
    }

    #[test]
    fn a_reminder_begins_a_round_also_without_own_records() {
        let view = RoundView { is_waiting: false, ..quiet(RoundRole::Owner) };
        let round = &mut RoundMachine::default();
        round.reminded();
        assert_eq!(round.step(0, &view), Borrow);
        round.reminded();
        round.borrowed();
        assert_eq!(steps(round, view, [1, 2]), [Cut, Wait]);
    }

    #[test]
    fn a_lender_converts_its_records_itself_if_the_owner_does_not() {
        let view = quiet(RoundRole::Lender);
        let never_asked = steps(&mut RoundMachine::default(), view, [0, 60_000, 60_500, 61_000, 65_000]);
        assert_eq!(never_asked, [Wait, Remind, Wait, Remind, Cut]);

        let round = &mut RoundMachine::default();
        assert_eq!(steps(round, view, [0, 60_000]), [Wait, Remind]);
        round.lent(60_100);
        assert_eq!(steps(round, view, [61_000, 70_000]), [Wait, Remind]);
        round.lent(70_100);
        assert_eq!(round.step(90_100, &view), Cut);
    }

    #[test]
    fn a_commit_of_lent_records_begins_the_wait_anew() {
        let view = quiet(RoundRole::Lender);
        let round = &mut RoundMachine::default();
        assert_eq!(round.step(0, &view), Wait);
        round.lent(50_000);
        round.committed();
        assert_eq!(steps(round, view, [51_000, 110_999, 111_000]), [Wait, Wait, Remind]);
    }

    #[test]
    fn many_or_urgent_records_are_not_left_to_the_owner() {
        let many = RoundView { can_lend: false, ..quiet(RoundRole::Lender) };
        assert_eq!(steps(&mut RoundMachine::default(), many, [0, 60_000]), [Wait, Cut]);

        for role in [RoundRole::Alone, RoundRole::Owner, RoundRole::Lender] {
            assert_eq!(RoundMachine::default().step(0, &RoundView { is_urgent: true, ..quiet(role) }), Cut);
        }
    }
}
