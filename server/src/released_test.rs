//! Every config and flag of a released version goes on working.

use crate::cli::Args;
use clap::{CommandFactory, Parser};
use lipno_broker::config::BrokerConfig;
use lipno_broker::config::broker::known_keys;
use lipno_broker::config::source::Values;
use std::ffi::OsString;

fn released() -> Vec<(&'static str, &'static str)> {
    let pairs =
        include_str!("released.txt").lines().filter(|l| !l.starts_with('#') && !l.starts_with("lipno"));
    pairs.map(|l| l.split_once('=').unwrap()).collect()
}

#[test]
fn each_config_is_taken_from_all_sources() {
    let all = released();
    assert!(all.len() > 180, "{}", all.len());
    for (key, _) in &all {
        assert!(known_keys().any(|known| known == *key), "{key} is not a config any more");
    }
    // An empty default is none.
    for (key, value) in all.iter().filter(|(_, value)| !value.is_empty()) {
        let values = Values::from([(key.to_string(), value.to_string())]);
        let c = BrokerConfig::from_values(values).unwrap_or_else(|e| panic!("{key}: {e}"));
        // Those of TLS, SASL and ACLs are idle without such a listener.
        let is_heeded = c
            .remarks
            .iter()
            .all(|remark| remark.contains("no listener uses") || remark.contains("without a login"));
        assert!(c.set.contains_key(*key) && is_heeded, "{key}: {:?}", c.remarks);
        let name = format!("LIPNO_{}", key.to_uppercase().replace('.', "_"));
        let vars = [(OsString::from(name), OsString::from(value))];
        assert!(
            Args::default().config(vars.into_iter()).unwrap().set.contains_key(*key),
            "{key} as a variable"
        );
    }
}

#[test]
fn each_command_has_its_flags() {
    let lines: Vec<&str> =
        include_str!("released.txt").lines().filter_map(|l| l.strip_prefix("lipno")).collect();
    assert!(lines.len() > 20, "{}", lines.len());
    let mut program = Args::command();
    program.build();
    for line in lines {
        let mut command = &program;
        for word in line.split_whitespace() {
            match word.strip_prefix("--") {
                Some(flag) => {
                    assert!(command.get_arguments().any(|a| a.get_long() == Some(flag)), "{line}: {word}")
                }
                None => command = command.find_subcommand(word).unwrap_or_else(|| panic!("{line}: {word}")),
            }
        }
    }
}

#[test]
fn each_command_is_taken() {
    for line in [
        "lipno",
        "lipno --config c.toml --data-dir d --set node.id=1 --set num.partitions=2",
        "lipno lake status --json --http h:1",
        "lipno lake status t",
        "lipno lake verify t",
        "lipno lake offsets t --snapshot 5",
        "lipno lake snapshot t --partition 0 --offset 5",
        "lipno lake snapshot t --partition 0 --time 5",
        "lipno lake rebuild t",
        "lipno lake rebuild t --cancel",
        "lipno lake seek t --snapshot 5 --group g",
    ] {
        Args::try_parse_from(line.split(' ')).unwrap_or_else(|e| panic!("{line}: {e}"));
    }
}
