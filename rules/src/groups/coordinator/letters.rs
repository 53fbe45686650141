//! What the coordinator knows of the dead letters of share groups. Part of the group coordinator.

use super::Coordinator;
use crate::groups::share::{Place, ShareGroup};
use std::collections::BTreeMap;

/// How many waiting letters each group has lost to a reset or a deletion.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DroppedLetters(pub BTreeMap<String, i64>);

impl DroppedLetters {
    pub(super) fn take_from(&mut self, name: &str, group: &mut ShareGroup) {
        if group.dropped_letters > 0 {
            *self.0.entry(name.to_string()).or_default() += std::mem::take(&mut group.dropped_letters);
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct WaitingLetters {
    pub group: String,
    pub place: Place,
}

#[derive(Debug)]
pub struct LetterReport {
    pub waiting: Vec<WaitingLetters>,
    /// Since the last report.
    pub dropped: DroppedLetters,
}

impl<T> Coordinator<T> {
    pub(super) fn letter_report(&mut self) -> LetterReport {
        let mut waiting = Vec::new();
        for (name, group) in &self.journaled {
            let states = group.share().into_iter().flat_map(ShareGroup::states);
            let with_letters = states.filter(|(_, state)| state.letters_below(i64::MAX) > 0);
            waiting
                .extend(with_letters.map(|(place, _)| WaitingLetters { group: name.clone(), place: *place }));
        }
        LetterReport { waiting, dropped: std::mem::take(&mut self.dropped_letters) }
    }
}
