//! Kafka beside Lipno: the same requests to both, wrong ones included, the answers compared field by field.
//!
//! `beside KAFKA LIPNO` takes the addresses of two fresh brokers and prints a table of what was compared. Ids, times, hosts and
//! texts are masked: whether there is one is compared, not which. A difference must be listed in `deviations` with the words
//! of docs/reference/deviations.md that give the reason; a listed one that does not show fails the run, as does an unlisted one.
//! With three addresses on each side, separated by commas, it compares what only a cluster shows.
//! `beside KAFKA LIPNO cold` is for a Lipno that serves every read from a table.
//! `beside KAFKA LIPNO secured CA` compares users and ACLs. Each side then has two addresses: a plain listener for a super
//! user, and SASL_SSL with a certificate of the CA in that PEM file. Started by the client suite (tests/conform).

mod accounts;
mod admin;
mod both;
mod cluster;
mod consumed;
mod deviations;
mod groups;
mod lost_responses;
mod modern;
mod probes;
mod produce;
mod quotas;
mod secured;
mod transactions;

use both::Both;
use std::collections::BTreeMap;
use std::process::ExitCode;

/// Exchanges that each API must have, and how many of them refused.
const PER_API: usize = 8;
const REFUSED_PER_API: usize = 3;

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let (Some(kafka), Some(lipno)) = (args.next(), args.next()) else {
        eprintln!(
            "usage: vs_kafka KAFKA LIPNO [AREA | cold | secured CA]   (addresses of two fresh brokers)"
        );
        return ExitCode::from(2);
    };
    let mut only = args.next();
    let more = if only.take_if(|word| word == "cold").is_some() { deviations::COLD } else { &[] };
    let mut b = Both::connect(&kafka, &lipno);
    if let (Some("secured"), Some(ca)) = (only.as_deref(), args.next()) {
        let tls = lipno_tests::secure::tls(&std::fs::read_to_string(ca).expect("the CA's file"), None);
        secured::run(&mut b, &tls);
        accounts::run(&mut b, &tls);
        return report(&b, deviations::SECURED, true);
    }
    if kafka.contains(',') {
        cluster::run(&mut b);
        return report(&b, deviations::OPEN, false);
    }
    let areas: [(&str, fn(&mut Both)); 8] = [
        ("produce", produce::run),
        ("fetch", produce::fetch),
        ("groups", groups::run),
        ("modern", modern::run),
        ("transactions", transactions::run),
        ("admin", admin::run),
        ("probes", probes::run),
        ("lost-responses", lost_responses::run),
    ];
    for (name, run) in areas {
        if only.as_ref().is_none_or(|o| o == name) {
            run(&mut b);
        }
    }
    report(&b, &[deviations::OPEN, more].concat(), only.is_none())
}

fn report(b: &Both, listed: &[deviations::Deviation], whole: bool) -> ExitCode {
    let mut bad = 0;
    let mut used: BTreeMap<usize, usize> = BTreeMap::new();
    for x in &b.done {
        let Some(difference) = &x.difference else { continue };
        match deviations::find(listed, x, difference) {
            Some(i) => *used.entry(i).or_default() += 1,
            None => {
                bad += 1;
                println!("DIFFERS  {} v{}  {}: {difference}", x.api, x.version, x.label);
            }
        }
    }
    if whole {
        let due = listed
            .iter()
            .enumerate()
            .filter(|(_, d)| d.label != deviations::AT_A_FOLLOWER && !d.label.starts_with(deviations::MOVES));
        for (i, d) in due.filter(|(i, _)| !used.contains_key(i)) {
            bad += 1;
            println!("GONE     deviation {i} ({}, {}) does not show any more: take it out", d.api, d.label);
        }
        bad += deviations::undocumented(listed);
    }
    println!("| API | versions | exchanges | of them refused |");
    println!("| --- | --- | --- | --- |");
    let mut by_api: BTreeMap<i16, Vec<&both::Exchange>> = BTreeMap::new();
    b.done.iter().for_each(|x| by_api.entry(x.key).or_default().push(x));
    let mut thin = Vec::new();
    for all in by_api.values() {
        let Some(first) = all.first() else { continue };
        let refused = all.iter().filter(|x| x.is_refused).count();
        let versions = all.iter().map(|x| x.version);
        let (low, high) = (versions.clone().min().unwrap_or(0), versions.max().unwrap_or(0));
        println!("| {} | {low}-{high} | {} | {refused} |", first.api, all.len());
        if all.len() < PER_API || refused < REFUSED_PER_API {
            thin.push(first.api);
        }
    }
    println!("{} exchanges, {} listed deviations, {bad} to look at", b.done.len(), used.len());
    if whole && !thin.is_empty() {
        println!("thin: {} (fewer than {PER_API} exchanges, or {REFUSED_PER_API} refused)", thin.join(", "));
    }
    ExitCode::from(u8::from(bad > 0))
}
