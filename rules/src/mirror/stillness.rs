//! Decides when a topic may be promoted: its producers have stopped, and all of their records are here.

use std::collections::BTreeMap;
use wrong::Rule;

/// For so long the source must have taken no record.
pub const STILL_MS: i64 = 5_000;

/// One look at a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PromotionEnds {
    pub source_high_watermark: i64,
    pub source_last_stable: i64,
    /// `None` if the partition does not exist here yet.
    pub own_high_watermark: Option<i64>,
}

#[derive(Debug, Default)]
pub struct Stillness {
    /// By partition, the source's high watermark.
    seen: BTreeMap<i32, i64>,
    since_ms: i64,
    /// A partition that has grown while it was watched.
    grown: Option<i32>,
}

impl Stillness {
    /// Takes a look at all partitions of the source's topic, which began at `began_ms` and ended at `ended_ms`. The error says
    /// what the promotion waits for.
    pub fn look(
        &mut self,
        began_ms: i64,
        ended_ms: i64,
        all: &BTreeMap<i32, PromotionEnds>,
    ) -> Result<(), String> {
        let end_of = |ends: &PromotionEnds| match wrong::is(Rule::OpenTransactionOverlooked) {
            true => ends.source_last_stable,
            false => ends.source_high_watermark,
        };
        let seen = BTreeMap::from_iter(all.iter().map(|(index, ends)| (*index, end_of(ends))));
        if seen != self.seen {
            let has_grown =
                |index: &i32| self.seen.get(index).is_some_and(|end| seen.get(index) != Some(end));
            self.grown = seen.keys().copied().find(has_grown);
            self.seen = seen;
            self.since_ms = ended_ms;
        }

        let is_still = began_ms - self.since_ms >= STILL_MS || wrong::is(Rule::OldLagCounts);
        if let Some(index) = self.grown.filter(|_| !is_still) {
            return Err(format!("producers still write partition {index} at the source"));
        }
        for (index, ends) in all {
            let end = end_of(ends);
            match ends.own_high_watermark {
                _ if ends.source_last_stable < end => {
                    return Err(format!("a transaction is open in partition {index} at the source"));
                }
                Some(own) if own == end => {}
                Some(own) => {
                    return Err(format!("partition {index} ends at {own} here, and at {end} at the source"));
                }
                None => return Err(format!("partition {index} does not exist here yet")),
            }
        }
        is_still.then_some(()).ok_or_else(|| "the source must stand still for 5 seconds".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(stillness: &mut Stillness, now_ms: i64, [high, stable, own]: [i64; 3]) -> Result<(), String> {
        let ends = PromotionEnds {
            source_high_watermark: high,
            source_last_stable: stable,
            own_high_watermark: Some(own),
        };
        stillness.look(now_ms, now_ms, &[(0, ends)].into())
    }

    fn waits_for_producers_transactions_and_the_copy() -> bool {
        let mut stillness = Stillness::default();
        let early =
            [(0, [5, 5, 5]), (4_000, [6, 6, 6]), (8_000, [6, 6, 6]), (8_500, [9, 6, 6]), (20_000, [9, 6, 6])];
        let waits = early.into_iter().all(|(ms, ends)| look(&mut stillness, ms, ends).is_err());

        let later = [(21_000, [10, 10, 6]), (27_000, [10, 10, 6])];
        waits
            && later.into_iter().all(|(ms, ends)| look(&mut stillness, ms, ends).is_err())
            && look(&mut stillness, 27_100, [10, 10, 10]).is_ok()
    }

    #[test]
    fn a_promotion_waits_and_the_wrong_rules_do_not() {
        assert!(waits_for_producers_transactions_and_the_copy());
        for rule in [Rule::OldLagCounts, Rule::OpenTransactionOverlooked] {
            wrong::set(Some(rule), None);
            assert!(!waits_for_producers_transactions_and_the_copy(), "{rule:?}");
        }
    }
}
