//! Finds every anomaly of a history, and reports it with its name and evidence.
//!
//! Invariant: apart from sorting, time and memory grow in proportion to the history's length, because the only search is for
//! cycles.
//!
//! The workload calls it after each history, and `crash --judge` calls it for a history that was kept.

use super::versions::Versions;
use super::{Anomaly, History, Verdict, groups, lag, offsets, order, transactions};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    pub anomalies: Vec<Anomaly>,
    /// Acknowledged and unread values at each tenth of the time.
    pub unseen: Vec<u64>,
    /// The largest realtime-lag.
    pub lag_ms: u64,
}

impl Judgement {
    pub fn bad(&self) -> impl Iterator<Item = &Anomaly> {
        self.anomalies.iter().filter(|a| a.verdict == Verdict::Bad)
    }
}

pub fn judge(history: &History) -> Judgement {
    let mut out = Vec::new();
    let versions = Versions::of(history, &mut out);
    versions.judge_unread(history, &mut out);
    versions.judge_lake(history, &mut out);
    transactions::judge(history, &versions, &mut out);
    order::judge(history, &versions, &mut out);
    let lag_ms = lag::judge(history, &versions, &mut out);
    offsets::judge(history, &mut out);
    groups::judge(history, &mut out);
    out.sort_by(|a, b| (a.verdict, a.name, &a.ops).cmp(&(b.verdict, b.name, &b.ops)));
    Judgement { anomalies: out, unseen: versions.unseen_over_time(history), lag_ms }
}
