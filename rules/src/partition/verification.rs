//! Tracks which producers may begin a transaction in a partition (KIP-890): the questions to the coordinator, and its verdicts.
//!
//! A batch without an open transaction waits until the transaction coordinator has confirmed that the partition is part of the
//! producer's transaction. Otherwise a delayed batch could open a transaction that nobody ends.
//!
//! Invariants:
//! - A producer's marker cancels all earlier verdicts.
//! - Each epoch of a producer asks separately, so that a fenced producer and its successor do not keep displacing each other.
//! - A verdict is used once.
//! - A batch that follows a refused batch waits for it, because nothing else gives their order before the first is in the log.
//! - An entry that no producer comes back for expires.
//!
//! Held by `PartitionMachine`.

use protocol::ErrorCode;
use std::collections::BTreeMap;

/// Producers with a question or an answer at the same time; more are refused until some are done.
const ASKED_MAX: usize = 10_000;
/// A verdict that no producer came back for expires after this time.
const FORGOTTEN_MS: i64 = 60_000;
/// Making room looks at every entry, so it is not tried more often.
const SWEEP_MS: i64 = 1_000;
/// A refusal that is older than this does not apply to a batch.
const REFUSED_MS: i64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Asked,
    Allowed,
    Refused(ErrorCode),
    /// A batch was refused; the next one asks.
    Unasked,
}

#[derive(Clone, Copy, Debug)]
struct Verification {
    /// Tells an answer to an older question from one to this.
    number: u64,
    state: State,
    since_ms: i64,
    /// The lowest sequence of the batches that wanted to begin the transaction.
    lowest_sequence: i32,
}

/// What a batch without an open transaction must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verify {
    /// The coordinator has answered, or need not be asked.
    Go,
    /// Ask the coordinator, then tell `answer` with this number.
    Ask(u64),
    /// Somebody asked already: come back later.
    Wait,
}

#[derive(Debug, Default)]
pub struct Verifications {
    /// By producer id and epoch.
    asked: BTreeMap<(i64, i16), Verification>,
    last_number: u64,
    /// When old answers were last looked for to make room.
    swept_ms: i64,
    /// When there last was no room to remember a first batch that will be retried.
    forgot_ms: Option<i64>,
    /// A lower bound than `ASKED_MAX`, while the broker knows too many producers.
    pub crowded_max: Option<usize>,
}

impl Verifications {
    /// Producers and epochs that are remembered.
    pub fn count(&self) -> usize {
        self.asked.len()
    }

    fn is_full(&self) -> bool {
        self.asked.len() >= self.crowded_max.map_or(ASKED_MAX, |most| most.min(ASKED_MAX))
    }

    /// What to do with a batch of the producer that begins with `sequence`.
    pub fn begin(&mut self, producer_id: i64, epoch: i16, sequence: i32, now_ms: i64) -> Verify {
        let Some(v) = self.asked.get_mut(&(producer_id, epoch)) else {
            return self.ask(producer_id, epoch, sequence, now_ms);
        };
        v.lowest_sequence = v.lowest_sequence.min(sequence);
        let age_ms = now_ms.saturating_sub(v.since_ms);
        match v.state {
            State::Allowed => Verify::Go,
            State::Refused(_) if age_ms < REFUSED_MS => Verify::Go,
            State::Asked if age_ms < FORGOTTEN_MS => Verify::Wait,
            _ => {
                let lowest = v.lowest_sequence;
                self.ask(producer_id, epoch, lowest, now_ms)
            }
        }
    }

    fn ask(&mut self, producer_id: i64, epoch: i16, lowest_sequence: i32, now_ms: i64) -> Verify {
        if self.is_full() && now_ms.saturating_sub(self.swept_ms) >= SWEEP_MS {
            self.swept_ms = now_ms;
            self.expire(now_ms);
        }
        if self.is_full() && !self.asked.contains_key(&(producer_id, epoch)) {
            // Without the coordinator's verdict the batch is refused, and may be retried.
            return Verify::Go;
        }
        self.last_number += 1;
        let number = self.last_number;
        let v = Verification { number, state: State::Asked, since_ms: now_ms, lowest_sequence };
        self.asked.insert((producer_id, epoch), v);
        Verify::Ask(number)
    }

    /// A producer's first batch could not be written, and will be retried. False if there is no room to remember that.
    pub fn missed(&mut self, producer_id: i64, epoch: i16, sequence: i32, now_ms: i64) -> bool {
        if let Some(v) = self.asked.get_mut(&(producer_id, epoch)) {
            v.lowest_sequence = v.lowest_sequence.min(sequence);
            return true;
        }
        if self.is_full() {
            // Only a first batch sets the time, or the batches that are refused because of it would keep renewing it.
            self.forgot_ms = (sequence == 0).then_some(now_ms).or(self.forgot_ms);
            return false;
        }
        let v =
            Verification { number: 0, state: State::Unasked, since_ms: now_ms, lowest_sequence: sequence };
        self.asked.insert((producer_id, epoch), v);
        true
    }

    /// True while a producer that is not remembered here may have a first batch that comes again.
    pub fn has_forgotten(&self) -> bool {
        self.forgot_ms.is_some()
    }

    /// The coordinator's answer to the question with this number. It is dropped if the question was cancelled meanwhile.
    pub fn answer(&mut self, producer_id: i64, number: u64, result: Result<(), ErrorCode>, now_ms: i64) {
        let mut of_producer = self.asked.range_mut((producer_id, i16::MIN)..=(producer_id, i16::MAX));
        let Some((&(_, epoch), v)) = of_producer.find(|(_, v)| v.number == number) else { return };
        v.state = result.map_or_else(State::Refused, |()| State::Allowed);
        v.since_ms = now_ms;
        if result.is_ok() {
            // Older epochs are fenced now, whatever they were told.
            while let Some(older) = self.first_of(producer_id).filter(|(_, e)| *e < epoch) {
                self.asked.remove(&older);
            }
        }
    }

    /// The coordinator's verdict on the producer's next batch; without one, the retriable `NOT_ENOUGH_REPLICAS`.
    pub fn permission(&self, producer_id: i64, epoch: i16) -> Result<(), ErrorCode> {
        match self.asked.get(&(producer_id, epoch)).map(|v| v.state) {
            Some(State::Allowed) => Ok(()),
            Some(State::Refused(code)) => Err(code),
            Some(State::Asked | State::Unasked) | None => Err(ErrorCode::NOT_ENOUGH_REPLICAS),
        }
    }

    /// The lowest sequence of the batches that wanted to begin the transaction, as far as they are remembered.
    pub fn lowest_sequence(&self, producer_id: i64, epoch: i16) -> Option<i32> {
        self.asked.get(&(producer_id, epoch)).map(|v| v.lowest_sequence)
    }

    /// A batch was refused on the coordinator's verdict, so the next batch asks again.
    pub fn used(&mut self, producer_id: i64, epoch: i16) {
        if let Some(v) = self.asked.get_mut(&(producer_id, epoch)) {
            v.state = State::Unasked;
        }
    }

    /// The producer's transaction began or ended, so its verdicts are used up.
    pub fn end(&mut self, producer_id: i64) {
        while let Some(key) = self.first_of(producer_id) {
            self.asked.remove(&key);
        }
    }

    /// Cancels all verdicts in a new leader epoch, because a marker may pass that this replica does not write itself. The lowest
    /// sequences stay known.
    pub fn take_back(&mut self) {
        self.asked.values_mut().for_each(|v| (v.state, v.number) = (State::Unasked, 0));
    }

    fn first_of(&self, producer_id: i64) -> Option<(i64, i16)> {
        self.asked.range((producer_id, i16::MIN)..=(producer_id, i16::MAX)).next().map(|(k, _)| *k)
    }

    pub fn expire(&mut self, now_ms: i64) {
        self.asked.retain(|_, v| now_ms.saturating_sub(v.since_ms) < FORGOTTEN_MS);
        self.forgot_ms.take_if(|ms| now_ms.saturating_sub(*ms) >= FORGOTTEN_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_takes_a_permission_back() {
        let mut v = Verifications::default();
        assert_eq!(v.begin(1, 0, 0, 0), Verify::Ask(1));
        assert_eq!(v.begin(1, 0, 0, 5), Verify::Wait);
        v.end(1);
        v.answer(1, 1, Ok(()), 5);
        assert!(v.permission(1, 0).is_err(), "the answer speaks of a transaction that is over");
        assert_eq!(v.begin(1, 0, 0, 5), Verify::Ask(2));
        v.answer(1, 1, Ok(()), 5);
        assert!(v.permission(1, 0).is_err(), "an answer to an older question");
        v.answer(1, 2, Ok(()), 5);
        assert!(v.permission(1, 0).is_ok() && v.permission(1, 1).is_err());
        assert_eq!(v.begin(1, 0, 0, 6), Verify::Go);
        assert_eq!(v.begin(1, 1, 0, 6), Verify::Ask(3), "another epoch must ask for itself");
    }

    /// One that was fenced and its successor, both before their first batch in the partition.
    #[test]
    fn epochs_do_not_take_each_others_place() {
        let mut v = Verifications::default();
        assert_eq!((v.begin(1, 4, 0, 0), v.begin(1, 5, 0, 0)), (Verify::Ask(1), Verify::Ask(2)));
        v.answer(1, 1, Err(ErrorCode::INVALID_PRODUCER_EPOCH), 1);
        assert_eq!((v.begin(1, 4, 0, 1), v.begin(1, 5, 0, 1)), (Verify::Go, Verify::Wait));
        v.answer(1, 2, Ok(()), 2);
        assert_eq!((v.begin(1, 5, 0, 2), v.permission(1, 5)), (Verify::Go, Ok(())));
        assert!(v.permission(1, 4).is_err());
        // An answer that was late for its own epoch.
        assert_eq!((v.begin(1, 6, 0, 3), v.begin(1, 7, 0, 3)), (Verify::Ask(3), Verify::Ask(4)));
        v.answer(1, 4, Ok(()), 3);
        v.answer(1, 3, Ok(()), 3);
        assert!(v.permission(1, 6).is_err() && v.permission(1, 7).is_ok());
        v.end(1);
        assert!(v.asked.is_empty());
    }

    #[test]
    fn refusals_are_told_once_and_silence_is_forgotten() {
        let mut v = Verifications::default();
        assert_eq!(v.begin(1, 0, 7, 0), Verify::Ask(1));
        v.answer(1, 1, Err(ErrorCode::INVALID_TXN_STATE), 1);
        assert_eq!(
            (v.begin(1, 0, 7, 2), v.permission(1, 0)),
            (Verify::Go, Err(ErrorCode::INVALID_TXN_STATE))
        );
        v.used(1, 0);
        assert_eq!(v.begin(1, 0, 9, 3), Verify::Ask(2));
        assert_eq!(v.lowest_sequence(1, 0), Some(7), "what was refused first is still first");
        v.answer(1, 2, Err(ErrorCode::INVALID_TXN_STATE), 3);
        assert_eq!(v.begin(1, 0, 9, 3 + REFUSED_MS), Verify::Ask(3), "nobody came back for that refusal");
        v.end(1);
        assert_eq!(v.lowest_sequence(1, 0), None);
        assert_eq!(v.begin(1, 0, 7, 3), Verify::Ask(4));
        assert_eq!(v.begin(1, 0, 7, 3 + FORGOTTEN_MS), Verify::Ask(5), "an answer that never came");
        for id in 2..=ASKED_MAX as i64 {
            assert!(matches!(v.begin(id, 0, 0, 4), Verify::Ask(_)));
        }
        assert_eq!(
            (v.begin(0, 0, 0, 4), v.permission(0, 0)),
            (Verify::Go, Err(ErrorCode::NOT_ENOUGH_REPLICAS))
        );
        assert!(matches!(v.begin(0, 0, 0, 4 + FORGOTTEN_MS), Verify::Ask(_)));
    }

    #[test]
    fn a_refusal_counts_from_its_answer_and_the_lowest_batch_is_waited_for() {
        let mut v = Verifications::default();
        for sequence in [9, 7, 8] {
            v.missed(1, 0, sequence, 0);
        }
        assert_eq!((v.lowest_sequence(1, 0), v.begin(1, 0, 12, 0)), (Some(7), Verify::Ask(1)));
        v.answer(1, 1, Err(ErrorCode::INVALID_TXN_STATE), 700);
        assert_eq!(v.begin(1, 0, 7, 700 + REFUSED_MS - 1), Verify::Go);
        assert_eq!(v.lowest_sequence(1, 0), Some(7));
        assert_eq!(v.begin(1, 0, 7, 700 + REFUSED_MS), Verify::Ask(2));
    }
}
