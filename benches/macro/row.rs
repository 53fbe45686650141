//! What a row of the benchmark is, and what a pass of it has at hand.
//!
//! Invariants:
//! - A row measures one pass and says nothing about medians.
//! - Rows that share a broker leave no topic behind.
//! - Every load is bounded by bytes or time.

use crate::broker::{Broker, Flavour, Recipe, Scratch, System};
use crate::probe::{Probe, Stall};
use std::time::Duration;

pub struct Metric {
    pub name: &'static str,
    pub unit: &'static str,
}

pub const fn metric(name: &'static str, unit: &'static str) -> Metric {
    Metric { name, unit }
}

pub const MIB: f64 = 1_048_576.0;

pub fn ms(d: Duration) -> f64 {
    d.as_secs_f64() * 1e3
}

type Pass = fn(&Context<'_>) -> Result<Vec<f64>, String>;

/// How a row gets its broker.
pub enum Run {
    /// One broker serves all passes of all rows of this kind, so that Kafka's JVM stays warm.
    Shared(Pass),
    /// The same with TLS.
    Encrypted(Pass),
    /// The row starts its own on an empty folder.
    Own(Pass),
}

pub struct Row {
    pub name: &'static str,
    pub title: &'static str,
    pub metrics: &'static [Metric],
    /// Kafka has nothing like it.
    pub only_lipno: bool,
    /// Durability makes no difference.
    pub once: bool,
    pub run: Run,
}

/// Where and how much a row runs.
pub struct Context<'a> {
    pub system: System,
    pub flavour: Flavour,
    pub scratch: &'a Scratch,
    /// A tenth of the load: to see quickly, not to publish.
    pub quick: bool,
    pub is_first_pass: bool,
    pub broker: Option<&'a Broker>,
    pub probe: &'a Probe,
}

impl Context<'_> {
    pub fn shared(&self) -> Result<&Broker, String> {
        self.broker.ok_or_else(|| "this row needs a running broker".into())
    }

    pub fn recipe(&self, name: &str) -> Result<Recipe, String> {
        let name = format!("{}-{}-{name}", self.system.name(), self.flavour.name()).to_lowercase();
        Recipe::new(self.system, self.flavour, self.scratch.folder(&name)?)
    }

    pub fn pick<T>(&self, full: T, quick: T) -> T {
        if self.quick { quick } else { full }
    }

    pub fn seconds(&self, full: u64, quick: u64) -> Duration {
        Duration::from_secs(self.pick(full, quick))
    }

    /// Only Kafka compiles while it runs, and gets these seconds for it, unless its process has had this load before.
    pub fn warm_up(&self, seconds: u64) -> Duration {
        let is_cold = self.is_first_pass || self.broker.is_none();
        self.seconds(if self.system == System::Kafka && is_cold { seconds } else { 1 }, 1)
    }

    /// Runs a load whose latency is reported. If its acknowledgements wait for syncs, the probe runs beside it.
    pub fn probed<T>(&self, stall: Stall, load: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
        match self.flavour {
            Flavour::Relaxed => load(),
            Flavour::Durable => self.probe.beside(self.scratch.path(), stall, load),
        }
    }
}

pub const CPU_GB: &str = "CPU-s/GB";
