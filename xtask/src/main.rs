//! `cargo xtask <task>`: the only task runner. One file per task; each says what it runs and what it needs.

mod bench;
mod changed;
mod check;
mod conform;
mod crash;
mod dist;
mod gate;
mod generated;
mod kept;
mod licences;
mod lint;
mod process;
mod programs;
mod release;
mod sim;
mod skips;
mod soak;
mod sql;
mod times;
mod tools;

use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask <task>
  check               everything that CI runs; changes nothing
  check --quick       format, house rules, and the unit tests of the crates that changed
  check --only STEP   the steps whose names contain STEP
  check --release     the long tests that have a fixed answer; after a stop it goes on where it was
  soak [--minutes N] [--only SUITE] [--seed S]
                      the random suites with new seeds, for an hour by default
  check --full [--seed S]
                      check, check --release and an hour of soak
  fix                 formats, regenerates
  lint                linters of Python, shell, Go and JavaScript
  gen [--check]       writes the generated messages and docs/reference, or compares them
  sim --seeds N --from S
                      the simulator over many seeds
  conform [--full] [--cold] [--only TEXT] [--clients-table] [--resume FILE] [--install]
                      real clients and tools against a broker
  screenshot          makes the README's picture of the console anew
  crash --kills N --power-cuts M [--resume FILE]
                      kill -9 and power cuts under load
  crash --history SECONDS
                      what clients see meanwhile, judged in the manner of Jepsen
  crash --cluster KILLS [--resume FILE]
                      the same with three brokers, and faults of disks and network
  bench [OPTIONS]     load on one broker; `bench --help` lists them
  compare [OPTIONS]   the same load on Apache Kafka, side by side
  figures [SUITE...]  measures what the manual publishes; all suites take about three hours
  dist [--binary FILE] [--version VERSION] [--try]
                      tar ball, Debian package and container image; --try: installs and runs them
  bench-lake [--beside | --convert | --mix | --quiet | --scale] [--full] [--out FILE]
                      how fresh the lake is, and what it costs";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (task, rest) = args.split_first().map_or(("help", &[][..]), |(t, r)| (t.as_str(), r));
    let result = match task {
        "check" => check::run(rest),
        "soak" => soak::run(rest),
        "fix" => check::fix(),
        "lint" => lint::run(),
        "gen" => generated::run(rest.first().is_some_and(|a| a == "--check")),
        "sim" => sim::run(rest),
        "conform" => conform::run(rest),
        "screenshot" => conform::screenshot(),
        "crash" => crash::run(rest),
        "bench" => bench::run(rest),
        "compare" => bench::compare(rest),
        "dist" => dist::run(rest),
        "bench-lake" => bench::lake(rest),
        "figures" => bench::figures(rest),
        "help" | "--help" | "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        other => Err(format!("unknown task '{other}'\n{USAGE}")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{e}");
            ExitCode::FAILURE
        }
    }
}
