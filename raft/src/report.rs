//! The status that brokers send each other with their heartbeats. None of it goes into Raft's log.
//!
//! Invariant: a report is small, so that it arrives even where large packets are lost.
//!
//! Earlier releases send no report, and ignore those that they get.

use crate::members;
use crate::node::Node;
use crate::peers::ALIVE_MS;
use crate::types::NodeId;
use metadata::Latencies;
use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};

/// Characters of a finding's example.
const EXAMPLE_MAX: usize = 80;
/// Addresses in one report.
const MOVED_MAX: usize = 4;

/// Something that is wrong on a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// A string and not an enum, because a later release may know more kinds.
    pub kind: String,
    /// The number of affected partitions, tables or disks.
    pub count: usize,
    /// Names the first of them.
    pub example: String,
}

impl Finding {
    /// `None` if there is no example.
    pub fn of(kind: &str, mut all: impl Iterator<Item = String>) -> Option<Finding> {
        let example = all.next()?.chars().take(EXAMPLE_MAX).collect();
        Some(Finding { kind: kind.into(), count: 1 + all.count(), example })
    }
}

/// A broker at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// Its wall clock, in milliseconds since 1970; `None` while it starts.
    pub wall_ms: Option<i64>,
    /// The members that it does not hear in both directions, or cannot exchange large packets with.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreached: Vec<BrokerId>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
    #[serde(rename = "pace")]
    pub latencies: Latencies,
    /// From the controller: the broker that is to step aside because it is slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_slow: Option<BrokerId>,
    /// Members that it has met at another address than the membership's. If all addresses change, two brokers may need this to
    /// find each other.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    moved: Vec<(NodeId, String)>,
}

/// What is kept of a broker's last report.
#[derive(Clone, Debug, Default)]
pub(crate) struct Kept {
    report: Report,
    /// Its wall clock less `Table::now`.
    clock_ms: Option<i64>,
}

impl Kept {
    pub fn of(report: Report, now: u64, before: Option<&Kept>) -> Kept {
        let clock_ms = report.wall_ms.map(|ms| ms.saturating_sub_unsigned(now));
        Kept { report, clock_ms: clock_ms.or(before.and_then(|kept| kept.clock_ms)) }
    }

    /// Changes the own report. The clock goes on unless `change` sets it.
    pub fn change(&mut self, now: u64, change: impl FnOnce(&mut Report)) {
        let mut report = self.at(now);
        change(&mut report);
        *self = Kept::of(report, now, None);
    }

    /// The report, with its clock advanced to `now`.
    pub fn at(&self, now: u64) -> Report {
        Report { wall_ms: self.clock_ms.map(|ms| ms.saturating_add_unsigned(now)), ..self.report.clone() }
    }
}

/// This broker's report.
pub(crate) fn own(node: &Node) -> Report {
    let mut report = node.report.lock().at(node.peers.now());
    for (disk, member) in members::present(node.members().membership()).filter(|(disk, _)| *disk != node.disk)
    {
        node.peers.with(disk, |p, now| {
            report.unreached.extend(member.broker.filter(|_| p.silent_ms(now) >= ALIVE_MS || p.loses_large));
            let met = p.hello.as_ref().filter(|h| h.address != member.addr && report.moved.len() < MOVED_MAX);
            report.moved.extend(met.map(|h| (disk, h.address.clone())));
        });
    }
    report
}

/// Keeps another broker's report.
pub(crate) fn hear(node: &Node, from: NodeId, mut report: Report) {
    for (disk, address) in report.moved.drain(..).filter(|(disk, _)| *disk != node.disk) {
        if node.member(disk).is_some() {
            node.peers.with(disk, |p, _| p.said_to_be_at = Some(address));
        }
    }
    node.peers.with(from, |p, now| p.report = Some(Kept::of(report, now, p.report.as_ref())));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_runs_on_and_outlasts_a_start() {
        let running = Kept::of(Report { wall_ms: Some(5_000), ..Report::default() }, 100, None);
        assert_eq!(running.at(400).wall_ms, Some(5_300));
        assert_eq!(Kept::of(Report::default(), 900, Some(&running)).at(1_000).wall_ms, Some(5_900));
    }

    #[test]
    fn a_finding_is_short_however_much_it_is_about() {
        let finding = Finding::of("damage", (0..1_000).map(|_| "é".repeat(249))).unwrap();
        assert_eq!((finding.count, finding.example.chars().count()), (1_000, EXAMPLE_MAX));
        assert_eq!(Finding::of("damage", std::iter::empty()), None);
    }
}
