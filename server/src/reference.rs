//! The pages of docs/reference, written from the tables that the broker works with.
//!
//! Invariant: a page depends on the code alone, never on the machine or the time.
//!
//! `lipno reference` prints one page, and `cargo xtask gen` writes all of them.

use crate::cli::Args;
use crate::http;
use clap::{CommandFactory, ValueEnum};
use lipno_broker::config::broker::BROKER_DEFINITIONS;
use lipno_broker::config::definitions::Definition;
use lipno_broker::config::dynamic::{KEPT, THROTTLES, is_dynamic};
use lipno_broker::config::group::GROUP_DEFINITIONS;
use lipno_broker::config::topic::DEFINITIONS;
use lipno_broker::metrics::table::{self, Metric};
use protocol::api;
use protocol::message::APIS;
use std::fmt::Write as _;

/// Lines of running text end before this column.
const WIDTH: usize = 120;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Page {
    Configs,
    Metrics,
    Apis,
    Cli,
    Http,
}

impl Page {
    /// The page as Markdown.
    pub fn text(self) -> String {
        let text = match self {
            Page::Configs => configs(),
            Page::Metrics => metrics(),
            Page::Apis => apis(),
            Page::Cli => cli(),
            Page::Http => routes(),
        };
        format!("<!-- Written by `cargo xtask gen` from the code. -->\n{text}")
    }
}

/// Plain text as Markdown shows it; what stands between backticks stays.
fn escaped(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(i, part)| match i % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*").replace("__", "\\_\\_"),
        _ => part.to_string(),
    });
    parts.collect::<Vec<_>>().join("`")
}

/// Breaks running text into lines that begin with `indent`.
fn wrapped(text: &str, indent: &str) -> String {
    let mut out = String::new();
    let mut column = 0;
    for word in text.split(' ') {
        let length = word.chars().count();
        if column > 0 && column + 1 + length <= WIDTH {
            out.push(' ');
            column += 1 + length;
        } else {
            out.push_str(if column > 0 { "\n" } else { "" });
            out.push_str(indent);
            column = indent.len() + length;
        }
        out.push_str(word);
    }
    out.push('\n');
    out
}

// Writing to a String cannot fail, here and below.
fn config(out: &mut String, d: &Definition, is_dynamic: bool) {
    let default = match d.default {
        "" => "no default".to_string(),
        default => format!("default `{default}`"),
    };
    let mut facts = vec![d.kind.word().to_string(), default];
    facts.extend(Some(d.range()).filter(|r| !r.is_empty() && r != "true or false"));
    facts.extend(is_dynamic.then(|| "*dynamic*".into()));
    let _ = write!(out, "- **{}**: {}\n{}", d.name, facts.join("; "), wrapped(&escaped(d.doc), "  "));
}

fn sorted(definitions: &[Definition]) -> Vec<&Definition> {
    let mut all: Vec<&Definition> = definitions.iter().collect();
    all.sort_by_key(|d| d.name);
    all
}

fn configs() -> String {
    let mut out = String::from(
        "# Configs

How to set them: [Configure](../operate/configure.md). `lipno broker config --all` shows those of a running broker.

## Broker
Besides these, every [topic config](#topics) can be set for the broker, as the default of its topics.
Those and the ones marked *dynamic* can be changed while the broker runs, with `lipno broker config`.
`ssl.*`, `sasl.*` and `connections.max.reauth.ms` can be set for [one listener](../operate/security.md#listeners), too.

",
    );
    let kept: Vec<String> = KEPT.iter().map(|d| format!("`{}`", d.name)).collect();
    let kept = format!("Tools for Kafka can also set these there, without effect: {}.", kept.join(", "));
    let _ = writeln!(out, "{}", wrapped(&kept, ""));
    sorted(&BROKER_DEFINITIONS).into_iter().for_each(|d| config(&mut out, d, is_dynamic(d.name)));
    out.push_str("\nThese two can only be set while the broker runs, as `kafka-reassign-partitions --throttle` does.\n");
    THROTTLES.iter().for_each(|d| config(&mut out, d, true));
    out.push_str(
        "
## Topics
Set when a topic is created or with `lipno topic config`. The broker's default for all topics has the same name,
unless it is in this table:

| topic config | broker config |
|---|---|
",
    );
    for d in sorted(&DEFINITIONS).into_iter().filter(|d| d.name != d.broker_name) {
        let _ = writeln!(out, "| {} | {} |", d.name, d.broker_name);
    }
    out.push_str(
        "
`log.retention.minutes`, `log.retention.hours` and `log.roll.hours` are accepted, too; the finest unit that is set counts.

",
    );
    sorted(&DEFINITIONS).into_iter().for_each(|d| config(&mut out, d, false));
    out.push_str(
        "
## Groups
Set for one consumer group with `kafka-configs --entity-type groups`. The default is the broker's `group.` and the same name.

",
    );
    sorted(&GROUP_DEFINITIONS).into_iter().for_each(|d| config(&mut out, d, false));
    out
}

fn metrics() -> String {
    let mut out = String::from(
        "# Metrics

`http://<http.listeners>/metrics` serves them as Prometheus text. Which ones to alert on: [Monitor](../operate/monitor.md).
The series of a topic, partition or group end when it is deleted.

| metric | kind | labels | meaning |
|---|---|---|---|
",
    );
    let mut all: Vec<&&Metric> = table::ALL.iter().collect();
    all.sort_by_key(|m| m.name);
    for m in all {
        let labels = m.labels.join(", ");
        let _ = writeln!(out, "| `{}` | {} | {labels} | {} |", m.name, m.kind.word(), escaped(m.help));
    }
    out
}

fn span(min: i16, max: i16) -> String {
    if min == max { min.to_string() } else { format!("{min}-{max}") }
}

fn apis() -> String {
    let mut out = String::from(
        "# Kafka APIs

The requests that Lipno answers, with their versions. ApiVersions tells clients the same.

| key | API | versions |
|---|---|---|
",
    );
    let served: Vec<api::Api> = api::SERVED.iter().filter_map(|key| api::served(*key)).collect();
    for a in &served {
        let _ = writeln!(out, "| {} | {} | {} |", a.key, a.name, span(a.min, a.max));
    }
    for a in served.iter().filter(|a| a.advertised_min != a.min) {
        let text = format!(
            "{} is announced from version {}, because some clients compress only then; versions below {} are refused.",
            a.name, a.advertised_min, a.min
        );
        let _ = write!(out, "\n{}", wrapped(&text, ""));
    }
    let others: Vec<&str> = APIS.iter().filter(|a| api::served(a.key).is_none()).map(|a| a.name).collect();
    if !others.is_empty() {
        let text = format!("ApiVersions does not announce these: {}.", others.join(", "));
        let _ = write!(out, "\n## Not served\n{}", wrapped(&text, ""));
    }
    out
}

/// Options that many commands take. The page describes them once, and each command only names those that it has.
const SHARED_OPTIONS: [&str; 11] = [
    "http",
    "user",
    "password-file",
    "ca-file",
    "ca-password-file",
    "cert-file",
    "cert-password-file",
    "config",
    "data-dir",
    "join",
    "set",
];

/// The shared options that the page has described so far, each with its help text.
type DescribedOptions = std::collections::BTreeSet<(String, String)>;

/// `--help` of a command and of all below it, without the shared options that are already `described`.
fn help(out: &mut String, command: &clap::Command, described: &mut DescribedOptions) {
    let mut repeated = Vec::new();
    let mut shortened = command.clone().mut_args(|arg| {
        let long = arg.get_long().unwrap_or_default().to_string();
        let text = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let is_shared = SHARED_OPTIONS.contains(&long.as_str()) && !arg.is_hide_set();
        if is_shared && !described.insert((long.clone(), text)) {
            repeated.push(format!("`--{long}`"));
            return arg.hide(true);
        }
        if long == "help" { arg.hide(true) } else { arg }
    });

    let name = command.get_bin_name().unwrap_or("lipno");
    let text = shortened.render_help().to_string();
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    let _ = write!(out, "\n## {name}\n```text\n{}\n```\n", lines.join("\n").trim_end());
    if !repeated.is_empty() {
        let _ = writeln!(out, "Also {}.", repeated.join(", "));
    }

    for below in command.get_subcommands().filter(|c| !c.is_hide_set() && c.get_name() != "help") {
        help(out, below, described);
    }
}

fn cli() -> String {
    let mut out = String::from(
        "# Command line

What `--help` prints for each command. Options that many commands share are described once, under [`lipno`](#lipno),
[`lipno sql`](#lipno-sql) and [`lipno lake`](#lipno-lake); later commands only name them.

| exit code | `lipno` | `lipno lake` | `lipno cluster` |
|---|---|---|---|
| 0 | stopped in order | done; for `verify`: table and log are equal | healthy, or done |
| 1 | could not start, or failed; the reason is on stderr | for `verify`: table and log differ | the cluster has problems |
| 2 | wrong options | wrong options, or no answer could be had | wrong options, no answer, or not done |

The other commands exit with 0 when they are done, and otherwise with 2 and the reason on stderr. `lipno import status` exits with 1
if an import fails or has refused a file, `lipno mirror status` if a topic is failing or stopped, `lipno mirror verify` if the copy
differs, and `lipno schema check` if the schema would be refused.
",
    );
    let mut command = Args::command();
    command.build();
    help(&mut out, &command, &mut DescribedOptions::new());
    out
}

fn routes() -> String {
    let mut out = String::from(
        "# HTTP port

`http.listeners` (default 127.0.0.1:8181) serves these paths. What each needs counts once [logins or ACLs](../operate/security.md#http) are on.

| request | needs | parameters | answer |
|---|---|---|---|
",
    );
    for r in http::routes() {
        let _ = writeln!(out, "| `{} {}` | {} | {} | {} |", r.method, r.path, r.needs, r.takes, r.answers);
    }
    out.push_str(
        "
`/lake/v1` answers in JSON. An error is `{\"error\": \"<reason>\"}` with status 400 (wrong parameters), 404 (no such topic), 409
(refused) or 503 (the lake's store does not answer). An answer in lines of JSON, such as that of `verify`, can have status 200 and
`error` in its last line. `lipno lake` uses these paths.

On all paths, 403 with such a reason refuses what [web pages](../operate/configure.md#the-http-port) send. Outside of the catalog, a path
that is not listed here answers 404, and another method than the listed one 405, both without a body. 503 with `Retry-After` says that
the sender has [its share of the port](../operate/security.md#http); 431 and 400 also refuse [requests that are too large](limits.md#sizes).

## Iceberg REST catalog
`/v1` is the reading half of [Iceberg's REST catalog](https://iceberg.apache.org/rest-catalog-spec/). Every request that would change
something is refused with 403, because only the broker writes the tables.

The catalog's errors have the header `lipno-reason`, so that `lipno-sql` need not read their messages. It is `not-live` (404) if the table
exists but has no live form, `live-unavailable` (503) if the live table cannot be loaded now, and otherwise `other`.

| request | needs | answer |
|---|---|---|
",
    );
    for (method, path, answer, needs) in http::catalog_routes() {
        let _ = writeln!(out, "| `{method} {path}` | {needs} | {answer} |");
    }
    out.push_str(
        "
## The schema registry
Confluent's API, for its serializers and tools ([Schemas](../use/schemas.md)). An error is `{\"error_code\": 40401, \"message\": \"<reason>\"}`,
and the first three digits of the code are the status. After 503 it is unknown whether a change was made.

| request | needs | parameters | answer |
|---|---|---|---|
",
    );
    for r in http::registry::documented() {
        let _ = writeln!(out, "| `{} {}` | {} | {} | {} |", r.method, r.path, r.needs, r.takes, r.answers);
    }
    out.push_str(
        "
## The console's interface
`/` and the files under `/console/` are the [console](../use/console.md), and need no login. Its pages call these paths, and so may
your programs, with any login of the port. Any broker answers for the whole cluster. Bodies and answers are JSON, and errors are as under
`/lake/v1`. Times are in milliseconds since 1970, and rates per second. A list has 50 items on a `page`, which counts from 1.
[Two configs](../use/console.md#who-may-use-it) decide which of these paths answer at all.

| request | needs | parameters | answer |
|---|---|---|---|
",
    );
    for r in http::console::documented() {
        let _ = writeln!(out, "| `{} {}` | {} | {} | {} |", r.method, r.path, r.needs, r.takes, r.answers);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_wrapped_and_escaped() {
        assert_eq!(escaped("__a `<b>` <c>"), "\\_\\_a `<b>` \\<c>");
        let long = "word ".repeat(60);
        let lines = wrapped(long.trim(), "  ");
        assert!(lines.lines().all(|l| l.starts_with("  word") && l.len() <= WIDTH), "{lines}");
        assert_eq!(lines.split_whitespace().count(), 60);
    }

    #[test]
    fn each_page_has_what_its_table_has() {
        let has = |page: Page, words: &[&str]| {
            let text = page.text();
            words.iter().for_each(|w| assert!(text.contains(w), "{page:?} lacks {w}"));
        };
        has(Page::Configs, &["**num.partitions**: int; default `1`; 1 to 10000", "**retention.ms**"]);
        has(Page::Metrics, &["| `lipno_connections` | gauge |"]);
        has(Page::Apis, &["| 0 | Produce | 3-13 |"]);
        has(Page::Cli, &["## lipno lake verify", "--data-dir"]);
        has(Page::Http, &["`GET /metrics`", "`POST /lake/v1/topics/{topic}/seek`", "`GET /v1/config`"]);
    }
}
