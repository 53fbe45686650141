//! The published figures: which rows each file of benches/results has, and how many passes they get.

use crate::broker::Flavour::{self, Durable, Relaxed};
use crate::broker::{System, project};
use crate::compare::{self, Options};
use crate::results::{Figure, Results, read_json};
use std::path::{Path, PathBuf};

/// Suite, mode, passes of each system, and rows. Latencies come first, because the disk stalls after gigabytes were deleted. A
/// row that takes Kafka minutes gets one pass.
const PARTS: &[(&str, Flavour, usize, &[&str])] = &[
    ("broker", Durable, 3, &["ack", "ack-p100", "delivery", "transactions", "written", "produce-1mb-p6"]),
    (
        "broker",
        Relaxed,
        3,
        &["ack", "delivery", "transactions", "produce-single", "produce-16kb", "produce-1mb-p1"],
    ),
    ("broker", Relaxed, 5, &["fetch-1mib", "fetch-16mib", "produce-1mb-p6"]),
    ("broker", Relaxed, 3, &["produce-sustained"]),
    ("scale", Relaxed, 3, &["start", "idle", "members-1000", "crash"]),
    ("scale", Relaxed, 1, &["connections", "partitions-10000", "topics-1000", "groups-10000", "compaction"]),
    ("cluster", Durable, 3, &["cluster-ack"]),
    (
        "cluster",
        Relaxed,
        1,
        &["cluster-failover", "cluster-restart", "cluster-moves", "cluster-cpu", "cluster-growth"],
    ),
    ("security", Relaxed, 3, &["tls-single", "tls-produce", "tls-fetch", "tls-handshakes"]),
    ("security", Relaxed, 1, &["acls"]),
    ("background", Durable, 3, &["lake-busy", "scan-beside", "delete-topic"]),
    ("background", Relaxed, 3, &["parquet"]),
];

pub fn file(suite: &str) -> PathBuf {
    project().join(format!("benches/results/{suite}.json"))
}

fn names(rows: &[&str]) -> Vec<String> {
    rows.iter().map(ToString::to_string).collect()
}

/// Measures a suite and writes its file. `measured` is a JSON list of figures that another program has just measured for it.
pub fn run(suite: &str, measured: Option<&Path>) -> Result<(), String> {
    let mut results = Results::begin()?;
    let figures: Vec<Figure> = measured.map_or(Ok(Vec::new()), read_json)?;
    figures.into_iter().for_each(|f| results.add(f));
    for (_, flavour, pairs, rows) in PARTS.iter().filter(|part| part.0 == suite) {
        let (systems, flavours) = (vec![System::Kafka, System::Lipno], vec![*flavour]);
        compare::run(
            &Options { rows: names(rows), systems, flavours, pairs: *pairs, quick: false },
            &mut results,
        )?;
    }
    if results.figures.is_empty() {
        return Err(format!("no figures for the suite '{suite}'"));
    }
    results.finish(Some(&file(suite)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_names_rows_that_exist() {
        for (.., rows) in PARTS {
            assert_eq!(compare::chosen(&names(rows)).map(|found| found.len()), Ok(rows.len()));
        }
    }
}
