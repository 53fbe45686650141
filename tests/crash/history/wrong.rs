//! Runs brokers that are wrong on purpose, for `crash --wrong`. Histories must detect each of them, or they prove nothing.
//!
//! `wrong` breaks a rule in the whole process, or `storage::disk` breaks its syncs. Only debug builds can do that.

use super::{Run, fault};
use crate::progress::Progress;
use crate::wait;
use lipno_tests::history::Name;

/// Histories in which a rule must be found, and how long each is.
const HISTORIES_MAX: u64 = 6;
const SECONDS: u64 = 10;

/// What is wrong, and how the broker is told.
const RULES: &[(&str, &str, &str)] = &[
    ("syncs of segments that do nothing", "CRASH_TEST_SYNC_OFF", ".log"),
    ("acks before the records are durable", "CRASH_TEST_WRONG", "AckBeforeDurable"),
    ("readers see what is not durable", "CRASH_TEST_WRONG", "HighWatermarkFromLogEnd"),
    ("offsets of aborted transactions shown", "CRASH_TEST_WRONG", "AbortedOffsetShown"),
    ("rows of aborted transactions", "CRASH_TEST_WRONG", "AbortedRowsInLake"),
];

/// The same for three brokers, with the faults that show it.
const CLUSTER_RULES: &[(&str, &str, &str)] = &[
    ("markers for other brokers are not sent", "RemoteMarkerSkipped", "kill-leader"),
    ("followers confirm what they have not synced", "UnsyncedReplicaCounted", "power-all"),
];
const CLUSTER_KILLS: u64 = 10;

impl Run<'_> {
    /// Switches one rule after the other wrong; each must be found.
    pub fn wrong(&self) -> Result<(), String> {
        for (what, variable, value) in RULES {
            self.find(what, (variable, value), |run, seed, counts| run.one(seed, SECONDS, counts))?;
        }
        for (what, rule, faults) in CLUSTER_RULES {
            let faults = fault::named(faults)?;
            if !self.has_power_cuts && faults.iter().any(|f| f.needs_own_disks()) {
                return Err(format!("{what}: it takes power cuts to find this"));
            }
            self.find(what, ("CRASH_TEST_WRONG", rule), |run, seed, counts| {
                run.three(seed, &faults, CLUSTER_KILLS, counts)
            })?;
        }
        Ok(())
    }

    /// Prints the names under which a wrong broker was found, and when.
    fn find(
        &self,
        what: &str,
        (variable, value): (&'static str, &str),
        history: impl Fn(&Run<'_>, u64, &mut Progress) -> Result<(), String>,
    ) -> Result<(), String> {
        let run = Run { env: vec![(variable, value.to_string())], ..*self };
        for i in 0..HISTORIES_MAX {
            let mut counts = Progress::open(None)?;
            // Every fifth seed reads uncommitted records, every fifth has no sequence numbers.
            let found = history(&run, (self.seed + i) * 5, &mut counts);
            wait::check_interrupt()?;
            if let Err(e) = found {
                let is_bad = |n: &&Name| counts.get(&format!(":{} bad", n.text())) > 0;
                let names: Vec<&str> = Name::ALL.iter().filter(is_bad).map(|n| n.text()).collect();
                let problem = e.lines().nth(1).filter(|_| names.is_empty()).unwrap_or_default();
                println!(
                    "WRONG ON PURPOSE, {what}: found, in history {}: {}{problem}",
                    i + 1,
                    names.join(", ")
                );
                return Ok(());
            }
        }
        Err(format!("{what}: not found in {HISTORIES_MAX} histories"))
    }
}
