//! Runs brokers that are wrong on purpose, for `crash --wrong`. Histories must detect each of them, or they prove nothing.
//!
//! `wrong` breaks a rule in the whole process, or `storage::disk` breaks its syncs. Only debug builds can do that.

use super::{Run, fault};
use crate::progress::Progress;
use crate::wait;
use lipno_tests::history::{Kind, Name, Outcome};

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
            let names = anomalies(&counts);
            if !names.is_empty() {
                println!("WRONG ON PURPOSE, {what}: found, in history {}: {}", i + 1, names.join(", "));
                return Ok(());
            }
            if let Err(e) = found {
                println!(
                    "  this failure shows no anomaly: {}",
                    e.lines().take(2).collect::<Vec<_>>().join(" ")
                );
            }
        }
        Err(format!("{what}: not found in {HISTORIES_MAX} histories"))
    }
}

/// The forbidden anomalies of one history. One that ended before its last reads has none, because whatever was not read yet
/// looks lost there, also with a correct broker.
fn anomalies(counts: &Progress) -> Vec<&'static str> {
    let is_healed = counts.get(&format!(":{} {}", Kind::Heal.name(), Outcome::Ok.name())) > 0;
    let names = Name::ALL.iter().map(|name| name.text());
    names.filter(|name| is_healed && counts.get(&format!(":{name} bad")) > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn a_broker_that_does_not_start_is_no_finding() {
        let dir = tempfile::tempdir().unwrap();
        let (program, dir) = (Path::new("false"), dir.path());
        let run = Run { program, dir, seed: 1, has_power_cuts: false, shim: None, env: Vec::new() };
        assert_eq!(run.wrong().unwrap_err(), format!("{}: not found in 6 histories", RULES[0].0));
    }

    #[test]
    fn unread_values_count_only_after_the_faults_have_ended() {
        let mut counts = Progress::open(None).unwrap();
        counts.add(":unseen bad", 18);
        assert_eq!(anomalies(&counts), [""; 0]);
        counts.add(":heal ok", 1);
        assert_eq!(anomalies(&counts), ["unseen"]);
    }
}
