//! Collects what a run has left out, so that the gate's last line counts it and CI fails for it.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// A test program says with this word, and a reason after it, that it has left something out.
const MARK: &str = "SKIPPED ";

static SKIPS: Mutex<Vec<String>> = Mutex::new(Vec::new());

pub fn note(what: &str) {
    println!("{MARK}{what}");
    SKIPS.lock().unwrap_or_else(PoisonError::into_inner).push(what.to_string());
}

/// Notes each skip that a program has printed. The mark may follow another test's output on its line.
pub fn note_from(output: &str) {
    output.lines().filter_map(|line| line.split_once(MARK)).for_each(|(_, what)| note(what));
}

pub fn all() -> BTreeSet<String> {
    SKIPS.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
}

/// It also grows when the same thing is skipped again.
pub fn count() -> usize {
    SKIPS.lock().unwrap_or_else(PoisonError::into_inner).len()
}
