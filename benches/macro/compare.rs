//! Runs rows on one system, or on two in turn, and keeps every pass.
//!
//! Invariants:
//! - The systems take turns within each row, and who goes first alternates, so that both meet the same state of the machine.
//! - A pass that the sync probe finds spoiled is repeated. The last try counts, and the number of repeats is reported.
//! - A pass that fails is reported, and the rest goes on.

use crate::broker::{Broker, Flavour, Scratch, System};
use crate::probe::Probe;
use crate::report::short;
use crate::results::{Figure, Results};
use crate::row::{Context, Row, Run};
use crate::{admin, bad_days, changes, cluster, records, replicated, scale, security};
use std::collections::BTreeMap;

const REPEATS_MAX: u32 = 2;

pub struct Options {
    /// Names of rows, in the order in which they run; empty: all.
    pub rows: Vec<String>,
    pub systems: Vec<System>,
    pub flavours: Vec<Flavour>,
    pub pairs: usize,
    pub quick: bool,
}

pub fn chosen(names: &[String]) -> Result<Vec<&'static Row>, String> {
    let groups = [
        records::ROWS,
        scale::ROWS,
        cluster::ROWS,
        replicated::ROWS,
        changes::ROWS,
        security::ROWS,
        bad_days::ROWS,
    ];
    let all = || groups.into_iter().flatten();
    let known = || all().map(|r| r.name).collect::<Vec<_>>().join(", ");
    let find = |name: &String| {
        all().find(|r| r.name == name).ok_or_else(|| format!("no row '{name}'; there are {}", known()))
    };
    if names.is_empty() { Ok(all().collect()) } else { names.iter().map(find).collect() }
}

/// The brokers that rows share. While one is measured, the other is idle.
#[derive(Default)]
struct Shared(BTreeMap<System, Broker>);

impl Shared {
    /// Starts the broker when it is first needed, and again if it died.
    fn running(&mut self, c: &Context<'_>, is_encrypted: bool) -> Result<&Broker, String> {
        if !self.0.get_mut(&c.system).is_some_and(|b| b.is_alive() && b.recipe.is_encrypted == is_encrypted) {
            self.0.remove(&c.system);
            let recipe = c.recipe("shared")?;
            let broker = if is_encrypted { recipe.encrypted()? } else { recipe }.start()?;
            admin::create_serving(&mut broker.connect()?, "warm-up", 1)?;
            records::warm_up_jvm(c, &broker.address, "warm-up", 20)?;
            admin::delete(&mut broker.connect()?, "warm-up")?;
            self.0.insert(c.system, broker);
        }
        self.0.get(&c.system).ok_or_else(|| "no broker".into())
    }

    fn stop(&mut self) -> Result<(), String> {
        std::mem::take(&mut self.0).into_values().try_for_each(Broker::stop)
    }

    fn run(&mut self, c: &Context<'_>, row: &Row) -> Result<Vec<f64>, String> {
        let values = match row.run {
            Run::Own(pass) => self.stop().and_then(|()| pass(c))?,
            Run::Shared(pass) | Run::Encrypted(pass) => {
                let broker = Some(self.running(c, matches!(row.run, Run::Encrypted(_)))?);
                pass(&Context { broker, ..*c })?
            }
        };
        if values.len() == row.metrics.len() { Ok(values) } else { Err("a row lost a metric".into()) }
    }
}

/// One pass of one system, with its repeats.
fn pass(shared: &mut Shared, c: &Context<'_>, row: &Row) -> Result<Vec<Figure>, String> {
    let (mut repeats, mut probe) = (0, Probe::default());
    let mut values = shared.run(&Context { probe: &probe, ..*c }, row)?;
    while probe.is_spoiled() && repeats < REPEATS_MAX {
        (repeats, probe) = (repeats + 1, Probe::default());
        values = shared.run(&Context { probe: &probe, is_first_pass: false, ..*c }, row)?;
    }
    let figure = |metric: &str, unit: &str, is_of_machine, value| Figure {
        row: row.name.into(),
        what: row.title.into(),
        mode: if row.once { "" } else { c.flavour.name() }.into(),
        metric: metric.into(),
        unit: unit.into(),
        system: c.system.name().into(),
        is_of_machine,
        passes: vec![value],
    };
    let mut figures: Vec<_> =
        row.metrics.iter().zip(values).map(|(m, v)| figure(m.name, m.unit, false, v)).collect();
    figures.extend(probe.metrics().into_iter().map(|(name, ms)| figure(name, "ms", true, ms)));
    if repeats > 0 {
        figures.push(figure("repeats of a pass after a stall", "", true, repeats.into()));
    }
    Ok(figures)
}

fn keep(results: &mut Results, name: &str, pass: Result<Vec<Figure>, String>) {
    match pass {
        Ok(figures) => {
            let shown = |f: &Figure| {
                format!("{} {} {}", f.metric, f.passes.iter().copied().map(short).collect::<String>(), f.unit)
            };
            println!("{name}: {}", figures.iter().map(shown).collect::<Vec<_>>().join("; "));
            figures.into_iter().for_each(|f| results.add(f));
        }
        Err(why) => {
            println!("{name}: FAILED: {why}");
            results.failures.push(format!("{name}: {why}"));
        }
    }
}

pub fn run(o: &Options, results: &mut Results) -> Result<(), String> {
    let (rows, scratch, probe) = (chosen(&o.rows)?, &Scratch::new()?, &Probe::default());
    for (nth, flavour) in o.flavours.iter().copied().enumerate() {
        let mut shared = Shared::default();
        for row in rows.iter().filter(|row| !row.once || nth == 0) {
            let mut systems: Vec<_> =
                o.systems.iter().copied().filter(|s| *s != System::Kafka || !row.only_lipno).collect();
            for pair in 0..o.pairs {
                for system in systems.iter().copied() {
                    let c = Context {
                        system,
                        flavour,
                        scratch,
                        quick: o.quick,
                        is_first_pass: pair == 0,
                        broker: None,
                        probe,
                    };
                    let name = format!("{}, {}, {}", row.name, flavour.name(), system.name());
                    keep(results, &name, pass(&mut shared, &c, row));
                }
                systems.reverse();
            }
        }
        shared.stop()?;
    }
    Ok(())
}
