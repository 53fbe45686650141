//! `lipno restore`: its flags and what it prints. The work is in `crate::restore`.

use super::lake::Answer;
use super::{Args, SameConfigs};
use crate::restore::{self, Fate, Report};
use lipno_broker::open_files;
use serde_json::json;
use std::io::IsTerminal;
use tiering::crash_points;

/// The most topics that one line names.
const NAMED_MAX: usize = 20;

/// Make a broker's folder from the newest save in a lake; without --yes it only says what would be lost
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// The lake: s3://bucket/prefix, or a folder [default: lake.url]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Leave this many offsets of each partition unused, for consumers that keep their offsets outside the cluster
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..=1 << 40))]
    skip_offsets: i64,
    /// Do it. A cluster that still uses this lake stops taking records
    #[arg(long)]
    yes: bool,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    configs: SameConfigs,
}

impl RestoreArgs {
    pub async fn run(self, before: Args) -> u8 {
        let mut args = self.configs.after(before);
        args.set.extend(self.from.map(|url| format!("lake.url={url}")));
        let shows = std::io::stderr().is_terminal();
        let progress = |what: &str| {
            if shows {
                eprint!("\r\x1b[K{what}");
            }
        };
        let answer = async {
            std::env::var(crash_points::ORDER).map_or(Ok(()), |order| crash_points::crash_at(&order))?;
            // Raised as the broker does, because the connection limits are derived from it.
            open_files::raise_files_max();
            let config = args.config(std::env::vars_os()).map_err(|e| e.to_string())?;
            let report = restore::run(&config, self.skip_offsets, self.yes, &progress).await?;
            Ok(Answer { value: json!(report), text: text(&report), code: 0 })
        };
        let answer = answer.await;
        progress("");
        Answer::show(answer, self.json)
    }
}

fn named(names: Vec<String>) -> String {
    let more = names.len().checked_sub(NAMED_MAX + 1).map(|more| format!(" and {} more", more + 1));
    names.into_iter().take(NAMED_MAX).collect::<Vec<_>>().join(", ") + &more.unwrap_or_default()
}

fn text(r: &Report) -> String {
    let mut lines = vec![format!(
        "save {} of cluster {} in {} is {} s old",
        r.save,
        r.cluster_id,
        r.lake,
        r.age_ms / 1000
    )];
    let kinds = [
        (Fate::Cold, "cold topics, read from their tables"),
        (Fate::Filled, "compacted topics, filled from their tables"),
        (Fate::Saved, "topics whose records are in the save"),
        (
            Fate::Empty,
            "topics that are empty, because they have no table with their records' bytes, or cannot be cold",
        ),
    ];
    for (fate, what) in kinds {
        let names: Vec<String> = r.topics.iter().filter(|t| t.fate == fate).map(|t| t.name.clone()).collect();
        lines.extend((!names.is_empty()).then(|| format!("{what}: {}", named(names))));
    }
    lines.push(match r.offsets_behind_ms {
        Some(ms) => format!("groups: {}, with their offsets of {} s before the save", r.groups, ms / 1000),
        None => "groups: none had offsets when these were last saved".into(),
    });
    lines.extend(
        r.has_secrets.then(|| "users, ACLs and the cluster's default configs: as in the save".to_string()),
    );
    let lost: Vec<String> = r
        .topics
        .iter()
        .filter(|t| t.lost_offsets > 0)
        .map(|t| format!("{} of {}", t.lost_offsets, t.name))
        .collect();
    let known =
        if lost.is_empty() { String::new() } else { format!(", at least these offsets: {}", named(lost)) };
    lines
        .push(format!("lost: the state of transactions, later offsets of groups, and the records after the last saved commit{known}"));
    lines.extend(r.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.extend((r.moved_files > 0).then(|| {
        format!("{} data files beyond the tables' ends are now in {}/lost+found", r.moved_files, r.lake)
    }));
    lines.push(match &r.new_cluster_id {
        Some(id) => format!("The folder is now the only broker of cluster {id}. Start it with lake.url={}, and let others join it.", r.lake),
        None => "Nothing was changed. To restore, repeat with --yes; the old cluster then stops taking records, if it still runs.".into(),
    });
    lines.join("\n") + "\n"
}
