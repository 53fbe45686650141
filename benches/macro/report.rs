//! Shows results as Markdown tables, in the terminal and in the manual.
//!
//! Invariants:
//! - A table is of one commit and one machine. It names them, unless they are those of the suite `broker`, which the page names.
//! - Every figure of a broker is in its suite's table, and one in which Lipno is behind is marked. Pages omit the machine's probes.

use crate::results::{Figure, Results, median};
use crate::{bill, suites};
use std::path::Path;

/// In a page, a line `<!-- figures: SUITE -->` begins a generated part, and `END` ends it.
const BEGIN: &str = "<!-- figures: ";
const END: &str = "<!-- end -->";
const LIPNO: &str = "Lipno";

/// The README's rows about the whole job.
const WHOLE_JOB_ROWS: [&str; 2] = ["10,000 flights a second become rows", "three times kill -9"];
/// Its rows about the broker alone: suite, row, mode and metric.
const HEADLINES: &[[&str; 4]] = &[
    ["broker", "produce-1mb-p6", "relaxed", "CPU"],
    ["broker", "produce-1mb-p6", "relaxed", "p99"],
    ["broker", "produce-1mb-p1", "relaxed", "p99"],
    ["broker", "produce-1mb-p6", "durable", "CPU"],
    ["broker", "fetch-1mib", "", "CPU"],
    ["broker", "ack", "durable", "p50"],
    ["broker", "ack", "durable", "p99"],
    ["scale", "idle", "", "RSS"],
    ["scale", "start", "", "restart"],
];

/// Three significant digits.
pub fn short(v: f64) -> String {
    let digits = if v == 0.0 { 0 } else { 2 - v.abs().log10().floor() as i32 };
    let text = format!("{v:.*}", digits.clamp(0, 4) as usize);
    let Some((whole, rest)) = text.split_once('.') else { return thousands(&text) };
    format!("{}.{rest}", thousands(whole))
}

fn thousands(whole: &str) -> String {
    let mut out = String::new();
    for (i, c) in whole.chars().enumerate() {
        let left = whole.len() - i;
        if i > 0 && left.is_multiple_of(3) && c.is_ascii_digit() && !out.ends_with('-') {
            out.push(',');
        }
        out.push(c);
    }
    out
}

/// The median with its unit, and with `has_range` the lowest and highest pass.
fn cell(figure: Option<&Figure>, has_range: bool) -> String {
    let Some((f, median)) = figure.and_then(|f| Some((f, median(&f.passes)?))) else { return String::new() };
    let value = format!("{} {}", short(median), f.unit).trim().to_string();
    let ends = [f64::min, f64::max].map(|pick| short(f.passes.iter().copied().fold(median, pick)));
    if has_range && ends.first() != ends.last() { format!("{value} ({})", ends.join("-")) } else { value }
}

/// Lipno's median divided by the peer's.
fn ratio(peer: Option<&Figure>, ours: Option<&Figure>) -> Option<String> {
    let (peer, ours) = peer.zip(ours).filter(|(f, _)| !f.is_of_machine)?;
    let (theirs, value) = (median(&peer.passes)?, median(&ours.passes)?);
    let is_speed = ours.unit.ends_with("/s") || ours.unit.ends_with("/CPU-s");
    let is_behind = if is_speed { value < theirs } else { value > theirs };
    let ratio = value / theirs;
    // A latency a hundred times as long is that of an overloaded peer, and measures only its queue. So may a ratio of ratios.
    let is_latency = ["p50", "p99"].iter().any(|name| ours.metric.starts_with(name));
    if !is_behind && (ratio < 0.0005 || (is_latency && ratio < 0.01) || ours.unit == "x") {
        return None;
    }

    let text = if ratio < 0.1 { format!("{ratio:.3}") } else { format!("{ratio:.2}") };
    match (ratio.is_finite(), is_behind) {
        (true, true) => Some(format!("**{text}, behind**")),
        (true, false) => Some(text),
        (false, _) => is_behind.then(|| "**behind**".into()),
    }
}

/// One line for each metric of these figures, in their order. A short table has no ranges and no counts of passes.
pub fn table(figures: &[&Figure], is_short: bool) -> String {
    let mut peers = figures.iter().map(|f| f.system.as_str()).filter(|system| *system != LIPNO);
    let peer = peers.next().map(|first| if peers.all(|other| other == first) { first } else { "peer" });
    let line = |what: &str, metric: &str, [theirs, ours, ratio]: [&str; 3], passes: &str| {
        let cells = [Some(what), Some(metric), peer.and(Some(theirs)), Some(ours), peer.and(Some(ratio))];
        let cells: Vec<&str> = cells.into_iter().chain([(!is_short).then_some(passes)]).flatten().collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let mut out = line("what", "", [peer.unwrap_or_default(), LIPNO, "ratio"], "passes");
    out += &line("---", "---", ["---"; 3], "---");
    let mut shown: Vec<&Figure> = Vec::new();
    for f in figures {
        if shown.iter().any(|s| s.key() == f.key()) {
            continue;
        }
        let same = || figures.iter().copied().filter(|other| other.key() == f.key());
        let (theirs, ours) = (same().find(|f| f.system != LIPNO), same().find(|f| f.system == LIPNO));
        let is_continued = shown.last().is_some_and(|s| (&s.row, &s.mode) == (&f.row, &f.mode));
        let what = match (is_continued, f.mode.as_str()) {
            (true, _) => String::new(),
            (false, "") => f.what.clone(),
            (false, mode) => format!("{}, {mode}", f.what),
        };
        let ratio = ratio(theirs, ours).unwrap_or_default();
        let passes = same().map(|f| f.passes.len()).min().unwrap_or(0).to_string();
        out += &line(&what, &f.metric, [&cell(theirs, !is_short), &cell(ours, !is_short), &ratio], &passes);
        shown.push(f);
    }
    out
}

/// Says what was measured where.
fn origin(results: &Results) -> Result<String, String> {
    if results.commit.is_empty() || results.commit.ends_with("-dirty") {
        return Err("the figures are of changes that were not committed".into());
    }
    Ok(format!("Commit {}, measured on {} on {}.\n", results.commit, results.date, results.machine))
}

type ReadSuite<'a> = &'a dyn Fn(&str) -> Result<Results, String>;

fn headlines(suite: ReadSuite<'_>) -> Result<String, String> {
    let mut figures = Vec::new();
    for [name, row, mode, metric] in HEADLINES {
        let before = figures.len();
        figures.extend(suite(name)?.figures.into_iter().filter(|f| f.key() == [*row, *mode, *metric]));
        if figures.len() == before {
            return Err(format!("the suite '{name}' has no figure '{row} {mode} {metric}'"));
        }
    }
    Ok(table(&Vec::from_iter(&figures), true))
}

fn whole_job(lake: &Results) -> Result<String, String> {
    let mut figures = Vec::new();
    for row in WHOLE_JOB_ROWS {
        let of_row = Vec::from_iter(lake.figures.iter().filter(|f| f.row.starts_with(row)));
        if of_row.is_empty() {
            return Err(format!("the suite 'lake' has no row '{row}'"));
        }
        figures.extend(of_row);
    }
    Ok(table(&figures, true))
}

/// The generated part of this name: a suite's table, `whole job`, `headlines`, `bill`, or `run`, which says what was measured where.
fn part(name: &str, suite: ReadSuite<'_>) -> Result<String, String> {
    match name {
        "run" => origin(&suite("broker")?),
        "bill" => Ok(bill::table()),
        "whole job" => whole_job(&suite("lake")?),
        "headlines" => headlines(suite),
        _ => {
            let results = suite(name)?;
            let figures: Vec<&Figure> = results.figures.iter().filter(|f| !f.is_of_machine).collect();
            let own = origin(&results)?;
            let other_origin =
                if own == origin(&suite("broker")?)? { String::new() } else { format!("\n{own}") };
            Ok(table(&figures, false) + &other_origin + &results.failed_passes())
        }
    }
}

fn filled(page: &str, suite: ReadSuite<'_>) -> Result<String, String> {
    let (mut out, mut rest) = (String::new(), page);
    while let Some((before, marked)) = rest.split_once(BEGIN) {
        let (name, old) = marked.split_once(" -->").ok_or("a mark does not end")?;
        rest = old.split_once(END).ok_or_else(|| format!("the figures '{name}' have no {END}"))?.1;
        out += &format!("{before}{BEGIN}{name} -->\n\n{}\n{END}", part(name, suite)?);
    }
    Ok(out + rest)
}

/// Prints a page with its generated parts made anew.
pub fn print_page(path: &Path) -> Result<(), String> {
    let page = std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
    print!("{}", filled(&page, &|name| Results::read(&suites::file(name)))?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figure(system: &str, metric: &str, unit: &str, passes: &[f64]) -> Figure {
        let [row, what, mode, system, metric, unit] =
            ["r", "a load", "durable", system, metric, unit].map(String::from);
        Figure { row, what, mode, system, metric, unit, is_of_machine: false, passes: passes.to_vec() }
    }

    fn results(commit: &str) -> Results {
        let figures = vec![
            figure("Kafka", "p99", "ms", &[2.0]),
            figure("Kafka", "rate", "MB/s", &[100.0]),
            figure("Lipno", "p99", "ms", &[5.0, 1.0, 3.0]),
            figure("Lipno", "rate", "MB/s", &[150.0]),
        ];
        Results { commit: commit.into(), figures, ..Results::default() }
    }

    #[test]
    fn numbers_have_three_digits() {
        let shown = [0.0, 0.1234, 1.005, 12.34, 345.6, 17_400.0].map(short);
        assert_eq!(shown, ["0", "0.123", "1.00", "12.3", "346", "17,400"]);
    }

    #[test]
    fn a_page_gets_medians_and_says_where_lipno_is_behind() {
        let page = "before\n<!-- figures: a -->\nold\n<!-- end -->\nafter\n";
        let wanted = "before\n<!-- figures: a -->\n
| what |  | Kafka | Lipno | ratio | passes |
| --- | --- | --- | --- | --- | --- |
| a load, durable | p99 | 2.00 ms | 3.00 ms (1.00-5.00) | **1.50, behind** | 1 |
|  | rate | 100 MB/s | 150 MB/s | 1.50 | 1 |

<!-- end -->\nafter\n";
        assert_eq!(filled(page, &|_| Ok(results("abc"))).unwrap(), wanted);
        assert_eq!(filled(wanted, &|_| Ok(results("abc"))).unwrap(), wanted);
    }

    #[test]
    fn a_suite_of_another_commit_says_so() {
        let page = |commit| {
            let suite = |name: &str| Ok(results(if name == "broker" { "abc" } else { commit }));
            filled("<!-- figures: a -->\n<!-- end -->", &suite)
        };
        assert!(!page("abc").unwrap().contains("Commit"));
        assert!(page("abd").unwrap().contains("Commit abd"));
        assert!(page("abc-dirty").is_err());
    }

    #[test]
    fn an_overloaded_peer_gets_no_ratio() {
        let of = |metric, theirs| {
            ratio(Some(&figure("Kafka", metric, "ms", &[theirs])), Some(&figure(LIPNO, metric, "ms", &[2.0])))
        };
        assert_eq!(of("p99", 600.0), None);
        assert_eq!(of("p99", 20.0).as_deref(), Some("0.10"));
        assert_eq!(of("restart", 500.0).as_deref(), Some("0.004"));
    }
}
