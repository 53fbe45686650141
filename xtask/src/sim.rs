//! `xtask sim`: the simulator over many seeds, or one seed again with everything it says.

use crate::process;
use std::process::Command;

const USAGE: &str =
    "sim [--world cluster|cold|saves|single] [--seeds N] [--from S] [--seconds T] [--log] [--wrong RULE|all]";

/// Runs the cluster, or another world.
/// `--wrong all` looks how many seeds each wrong rule needs; `--wrong RULE` runs the seeds with that rule.
pub fn run(args: &[String]) -> Result<(), String> {
    let mut c = Command::new("cargo");
    // All crates, as everywhere: for some of them alone cargo would choose other features and build all again.
    c.args(["test", "--quiet", "--workspace", "--test", "sim", "--"]);
    let (mut world, mut test) = ("cluster", "seeds_hold_all_rules");
    let mut rest = args.iter();
    while let Some(a) = rest.next() {
        let mut value = || rest.next().ok_or_else(|| format!("{a} needs a value; {USAGE}"));
        match a.as_str() {
            "--world" => match value()?.as_str() {
                name @ ("cluster" | "cold" | "saves" | "single") => world = name,
                other => return Err(format!("there is no world '{other}'; {USAGE}")),
            },
            "--seeds" => drop(c.env("SIM_SEEDS", number(value()?)?)),
            "--from" => drop(c.env("SIM_FROM", number(value()?)?)),
            "--seconds" => drop(c.env("SIM_SECONDS", number(value()?)?)),
            "--log" => drop(c.env("SIM_LOG", "1")),
            "--wrong" => match value()?.as_str() {
                "all" => test = "every_wrong_rule_is_found",
                rule => drop(c.env("SIM_WRONG", rule)),
            },
            other => return Err(format!("unknown option '{other}'; {USAGE}")),
        }
    }
    process::check_chosen_tests(c.arg(format!("{world}::{test}")).args(["--exact", "--nocapture"]))
}

fn number(text: &str) -> Result<String, String> {
    text.parse::<u64>().map(|n| n.to_string()).map_err(|_| format!("'{text}' is not a number; {USAGE}"))
}
