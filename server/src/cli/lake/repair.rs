//! `lipno lake repair`: its flags, and its report in words. The exit code is 1 if `--yes` changed nothing because of gaps.

use super::{Answer, Broker, one_line};
use clap::Args;
use lake::jobs::repair::{FileCounts, RepairOutcome, RepairReport};
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

/// The most lines of one kind. `--json` has all.
const LINES_MAX: usize = 50;

#[derive(Debug, Args)]
pub struct RepairArgs {
    /// Name of the topic, which may be deleted, or of its table. With --from-folder, that of the new topic
    pub topic: String,
    /// Make a topic of this name from the table [default for a deleted topic: its own]
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    /// Give up the records that neither a file nor the log has; consumers skip their offsets
    #[arg(long)]
    accept_gaps: bool,
    /// Make the new topic from the table's files that a restore has moved to lost+found/
    #[arg(long, requires = "new_name")]
    lost_and_found: bool,
    /// Copy the topic that has the name now, also if a deleted one had it before
    #[arg(long, requires = "new_name")]
    live: bool,
    /// Make the topic from a folder of the lake that the cluster does not know, such as lipno/orders
    #[arg(long, value_name = "FOLDER", conflicts_with = "new_name")]
    from_folder: Option<String>,
    /// Do it
    #[arg(long)]
    yes: bool,
}

impl Broker {
    /// `path` is that of the topic.
    pub(super) async fn repair(&self, args: &RepairArgs, path: &str) -> Result<Answer, String> {
        // In the order in which a redirect names them, because a pass is valid for one URL.
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("accept-gaps", &args.accept_gaps.to_string())
            .extend_pairs(args.new_name.iter().map(|name| ("as", name)))
            .extend_pairs(args.from_folder.iter().map(|folder| ("from-folder", folder)))
            .extend_pairs(args.live.then_some(("live", "true")))
            .append_pair("lost-and-found", &args.lost_and_found.to_string())
            .finish();
        let method = if args.yes { Method::POST } else { Method::GET };
        let value = self.last_line(method, &format!("{path}/repair?{query}")).await?;
        if let Some(why) = value.get("error").and_then(Value::as_str) {
            return Err(why.to_string());
        }

        let report = RepairReport::deserialize(&value)
            .map_err(|e| format!("the answer ended early ({e}). Run it again"))?;
        let code = u8::from(args.yes && report.outcome == RepairOutcome::HasGaps);
        Ok(Answer { text: text(&report), value, code })
    }
}

fn list<T>(lines: &mut Vec<String>, label: &str, items: &[T], show: impl Fn(&T) -> String) {
    lines.extend(items.iter().take(LINES_MAX).map(|item| format!("{label}: {}", one_line(&show(item)))));
    if items.len() > LINES_MAX {
        lines.push(format!("{label}: {} more, which --json shows", items.len() - LINES_MAX));
    }
}

fn text(report: &RepairReport) -> String {
    let RepairReport { table, location, rows, dead_letters, .. } = report;
    let FileCounts { used, replaced, expired, uncommitted } = report.files;
    let dead = if *dead_letters > 0 { format!(" and {dead_letters} dead letters") } else { String::new() };

    let mut lines = vec![format!("table {table} at {location}")];
    list(&mut lines, "lost", &report.faults, String::clone);
    lines.push(format!("found: {rows} rows{dead} in {used} files"));
    lines.push(format!(
        "left out: {replaced} replaced, {expired} expired and {uncommitted} uncommitted files"
    ));
    list(&mut lines, "from the log", &report.from_log, ToString::to_string);
    list(&mut lines, "found again", &report.gaps_closed, ToString::to_string);
    list(&mut lines, "given up before", &report.gaps, ToString::to_string);
    list(&mut lines, "missing", &report.missing, |missing| {
        format!("up to {} records at {}", missing.offsets, missing.range)
    });
    list(&mut lines, "kept", &report.kept, |kept| format!("{}: {}", kept.file, kept.why));
    list(&mut lines, "note", &report.notes, String::clone);

    lines.push(match (report.outcome, &report.new_topic) {
        (RepairOutcome::Whole, _) => "the table needs no repair".into(),
        (RepairOutcome::Planned, None) => "nothing was changed. To repair the table, run this again with --yes".into(),
        (RepairOutcome::Planned, Some(name)) => format!("nothing was changed. To create topic {name}, run this again with --yes"),
        (RepairOutcome::HasGaps, _) => {
            "nothing was changed. Put the lost files back, or give their records up: run this again with --accept-gaps --yes".into()
        }
        (RepairOutcome::Done, None) => "the table is repaired, and no file was deleted".into(),
        (RepairOutcome::Done, Some(name)) => format!("topic {name} is created, and table {table} stays as it was"),
    });
    lines.join("\n") + "\n"
}
