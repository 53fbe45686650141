//! What a run measured, as the files in benches/results keep it.
//!
//! Invariant: a file has every pass, and the commit, machine and command that gave it.

use crate::broker::project;
use crate::{clock, report, system};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// One metric of one system.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Figure {
    pub row: String,
    /// The row's title.
    pub what: String,
    /// `relaxed`, `durable`, or empty where that makes no difference.
    #[serde(default)]
    pub mode: String,
    pub metric: String,
    /// More is better if it ends with `/s` or `/CPU-s`, and otherwise less.
    pub unit: String,
    pub system: String,
    /// It describes the machine during the pass, so systems are not compared by it.
    #[serde(default)]
    pub is_of_machine: bool,
    pub passes: Vec<f64>,
}

impl Figure {
    /// What the figures of two systems have in common.
    pub fn key(&self) -> [&str; 3] {
        [&self.row, &self.mode, &self.metric]
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Results {
    pub date: String,
    /// The last commit that changed the broker; it ends with `-dirty` if that has changed since.
    pub commit: String,
    pub machine: String,
    pub command: String,
    pub figures: Vec<Figure>,
    /// Passes that gave no figures, each with its reason.
    pub failures: Vec<String>,
}

pub fn median(values: &[f64]) -> Option<f64> {
    let mut v = values.to_vec();
    v.sort_by(f64::total_cmp);
    let upper = v.get(v.len() / 2).copied()?;
    if v.len() % 2 == 1 {
        return Some(upper);
    }
    Some((v.get((v.len() / 2).checked_sub(1)?)? + upper) / 2.0)
}

/// The output of git for the files that the broker is built from.
fn git(args: &[&str]) -> String {
    let sources = [
        "Cargo.toml",
        "Cargo.lock",
        ":(glob)*/Cargo.toml",
        ":(glob)*/src/**",
        ":!benches",
        ":!tests",
        ":!xtask",
    ];
    let out =
        std::process::Command::new("git").args(args).arg("--").args(sources).current_dir(project()).output();
    out.map(|o| String::from_utf8_lossy(&o.stdout).trim().to_string()).unwrap_or_default()
}

impl Results {
    /// No figures yet, of this commit and machine.
    pub fn begin() -> Result<Results, String> {
        let dirty =
            if git(&["status", "--porcelain", "--untracked-files=no"]).is_empty() { "" } else { "-dirty" };
        let typed: Vec<String> = std::env::args().skip(1).collect();
        Ok(Results {
            date: clock::date(),
            commit: git(&["log", "-1", "--abbrev=10", "--format=%h"]) + dirty,
            machine: system::describe(&project())?,
            command: std::env::var("LIPNO_COMMAND").unwrap_or_else(|_| format!("load {}", typed.join(" "))),
            ..Results::default()
        })
    }

    pub fn read(path: &Path) -> Result<Results, String> {
        read_json(path)
    }

    /// Adds the figure's passes to those of the same metric and system.
    pub fn add(&mut self, mut new: Figure) {
        new.passes.iter_mut().for_each(|v| *v = (*v * 1e4).round() / 1e4);
        new.passes.retain(|v| v.is_finite());
        match self.figures.iter_mut().find(|f| f.key() == new.key() && f.system == new.system) {
            Some(known) => known.passes.append(&mut new.passes),
            None => self.figures.push(new),
        }
    }

    /// The table, and below it the passes that failed.
    pub fn shown(&self) -> String {
        report::table(&self.figures.iter().collect::<Vec<_>>(), false) + &self.failed_passes()
    }

    /// A paragraph for each pass that gave no figures.
    pub fn failed_passes(&self) -> String {
        let failures = self.failures.iter().map(|why| format!("\nA pass failed: {why}\n"));
        failures.collect()
    }

    /// Prints the table and writes the file. It is an error if a pass failed.
    pub fn finish(&self, file: Option<&Path>) -> Result<(), String> {
        println!("\ncommit {} on {}\n\n{}", self.commit, self.machine, self.shown());
        if let Some(file) = file {
            let json = serde_json::to_string_pretty(self).map_err(|e| e.to_string())? + "\n";
            let written = file
                .parent()
                .map_or(Ok(()), std::fs::create_dir_all)
                .and_then(|()| std::fs::write(file, json));
            written.map_err(|e| format!("{}: {e}", file.display()))?;
        }
        if self.failures.is_empty() { Ok(()) } else { Err(format!("{} passes failed", self.failures.len())) }
    }
}

pub fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, String> {
    let text = std::fs::read(path).map_err(|e| format!("{}: {e}", path.display()))?;
    serde_json::from_slice(&text).map_err(|e| format!("{}: {e}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians() {
        assert_eq!([&[3.0, 1.0, 2.0][..], &[1.0, 2.0], &[]].map(median), [Some(2.0), Some(1.5), None]);
    }

    #[test]
    fn passes_of_one_metric_and_system_are_kept_together() {
        let mut results = Results::default();
        for (system, value) in [("Lipno", 1.0), ("Kafka", 2.0), ("Lipno", 3.0), ("Kafka", f64::NAN)] {
            results.add(Figure { system: system.into(), passes: vec![value], ..Figure::default() });
        }
        assert_eq!(
            results.figures.iter().map(|f| &f.passes[..]).collect::<Vec<_>>(),
            [&[1.0, 3.0][..], &[2.0]]
        );
    }
}
