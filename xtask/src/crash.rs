//! `xtask crash` runs tests/crash with one real broker or three: kill -9, power cuts, failed syncs and a full disk under load,
//! and checked histories under all of these.
//!
//! Power cuts and the full disk need root, loop devices, mkfs.ext4 and mkfs.xfs (Debian: xfsprogs). Failed syncs need a C
//! compiler. A part that cannot run is skipped by name, and fails under CI. `check` runs this command too.

use crate::process::{check_noting_skips, run as call, target};
use std::process::Command;

/// What `check` runs.
const KILLS: u64 = 10;
const POWER_CUTS: u64 = 5;

const USAGE: &str = "usage: cargo xtask crash [--kills N] [--power-cuts M] [--resume FILE] [--seed S]
      [--stop-after SECONDS] [--no-faults] [--sync-off]
   or: cargo xtask crash --history SECONDS [--resume FILE] [--seed S] [--stop-after SECONDS]
   or: cargo xtask crash --cluster KILLS [--only FAULTS] [--resume FILE] [--seed S] [--stop-after SECONDS]
   or: cargo xtask crash --changes KILLS [--only CHANGES] [--resume FILE] [--seed S] [--stop-after SECONDS]
   or: cargo xtask crash --wrong
   or: cargo xtask crash --judge FILE
  without numbers: 10 kills and 5 power cuts, as `check` does
  --resume FILE   keeps the counts, so that a long run can be done in parts
  --stop-after    ends this part after so many seconds
  --no-faults     leaves failed syncs and the full disk out
  --sync-off      only shows that power cuts find a broker whose syncs do nothing
  --history       only judges what clients see while everything goes wrong
  --cluster       the same with three brokers, until so many got kill -9; each history has every fault
  --changes       the same while a cluster grows, moves replicas, loses brokers and is upgraded, also from OLDER_LIPNO
  --only          of the cluster's faults only those whose names begin so: kill,power,stop,freeze,net,disk;
                  of the changes: reassign,rebalance,drain,decommission
  --wrong         only shows that this finds brokers that are wrong on purpose
  --judge         only judges a history that an earlier run kept";

pub fn run(args: &[String]) -> Result<(), String> {
    if args.iter().any(|a| a == "--help" || a == "-h") {
        println!("{USAGE}");
        return Ok(());
    }
    call("cargo", &["build", "--workspace", "--bin", "lipno", "--bin", "crash"])?;
    check_noting_skips(&mut harness("crash", args))
}

/// The same without the build, in a folder that no run of another kind uses.
pub fn beside_others(args: &[&str]) -> Command {
    harness(
        &format!("crash-{}", args.first().unwrap_or(&"").trim_matches('-')),
        &args.iter().map(ToString::to_string).collect::<Vec<_>>(),
    )
}

fn harness(folder: &str, args: &[String]) -> Command {
    let mut c = Command::new(target().join("debug/crash"));
    c.arg("--broker").arg(target().join("debug/lipno")).arg("--dir").arg(target().join(folder));
    c.args(harness_args(args));
    c
}

/// The harness's arguments for ours: each part is on unless something narrower was asked for.
fn harness_args(args: &[String]) -> Vec<String> {
    let given = |name: &str| args.iter().any(|a| a == name);
    let mut out: Vec<String> = args.iter().filter(|a| *a != "--no-faults").cloned().collect();
    if ["--sync-off", "--history", "--cluster", "--changes", "--wrong", "--judge"].into_iter().any(given) {
        return out;
    }
    if !given("--kills") && !given("--power-cuts") {
        out.extend(["--kills".into(), KILLS.to_string(), "--power-cuts".into(), POWER_CUTS.to_string()]);
    }
    if given("--power-cuts") || !given("--kills") {
        out.push("--sync-off".into());
    }
    if !given("--no-faults") {
        out.push("--faults".into());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(args: &[&str]) -> String {
        harness_args(&args.iter().map(ToString::to_string).collect::<Vec<_>>()).join(" ")
    }

    #[test]
    fn everything_unless_narrowed() {
        assert_eq!(of(&[]), "--kills 10 --power-cuts 5 --sync-off --faults");
        assert_eq!(of(&["--sync-off"]), "--sync-off");
        assert_eq!(of(&["--history", "60"]), "--history 60");
        assert_eq!(of(&["--cluster", "9"]), "--cluster 9");
        assert_eq!(of(&["--changes", "9"]), "--changes 9");
        assert_eq!(of(&["--kills", "3", "--no-faults"]), "--kills 3");
        assert_eq!(of(&["--power-cuts", "3"]), "--power-cuts 3 --sync-off --faults");
    }
}
