//! Caches one connection's allowed operations on topics, so that a produce or fetch request costs one comparison.
//!
//! ```text
//!  slot:  | epoch of the rules: 30 bits | serial of the topic: 30 bits | operation: 4 bits |
//! ```
//!
//! Invariant: a slot holds the whole question, so it needs no lock and no clearing. Larger numbers are not remembered.

use metadata::Op;
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use wrong::Rule;

const SLOTS: usize = 32;
/// Above this many displaced questions, all of them are forgotten.
const DISPLACED_MAX: usize = 4096;

/// A topic's serial must stand for one name as long as the process lives.
#[derive(Debug, Default)]
pub struct Memo {
    slots: [AtomicU64; SLOTS],
    /// Questions whose slot another topic took: a consumer of many topics asks for all of them in each fetch.
    displaced: Mutex<BTreeSet<u64>>,
}

impl Memo {
    /// No operation has the code 0, so no question equals an empty slot.
    #[inline]
    fn slot(&self, epoch: u64, serial: u64, op: Op) -> Option<(&AtomicU64, u64)> {
        let epoch = if wrong::is(Rule::DecisionOutlivesEpoch) { 0 } else { epoch };
        // Different operations on one topic get different slots, and so do topics that were created one after the other.
        let slot = self.slots.get((serial as usize).wrapping_add(op as usize * 15) % SLOTS)?;
        ((epoch | serial) >> 30 == 0).then_some((slot, (epoch << 34) | (serial << 4) | op as u64))
    }

    /// True if this was allowed by the rules of `epoch`; false if it is not known.
    #[inline]
    pub fn has(&self, epoch: u64, serial: u64, op: Op) -> bool {
        self.slot(epoch, serial, op).is_some_and(|(slot, question)| {
            slot.load(Ordering::Relaxed) == question || self.is_displaced(question)
        })
    }

    #[inline(never)]
    fn is_displaced(&self, question: u64) -> bool {
        self.displaced.lock().is_ok_and(|all| all.contains(&question))
    }

    /// Remembers that the rules of `epoch` allow this, and may forget something else.
    pub fn keep(&self, epoch: u64, serial: u64, op: Op) {
        let Some((slot, question)) = self.slot(epoch, serial, op) else { return };
        let before = slot.swap(question, Ordering::Relaxed);
        let is_current = |other: u64| other >> 34 == question >> 34;
        if is_current(before)
            && let Ok(mut all) = self.displaced.lock()
        {
            if all.len() >= DISPLACED_MAX || all.first().is_some_and(|oldest| !is_current(*oldest)) {
                all.clear();
            }
            all.insert(before);
        }
    }
}
