//! `lipno restore`: its flags and what it prints. The work is in `crate::restore`.

use super::lake::Answer;
use super::{Args, SameConfigs};
use crate::restore::{self, Fate, Options, Report, SaveSummary};
use lipno_broker::open_files;
use serde_json::json;
use std::io::IsTerminal;
use tiering::crash_points;

/// The most topics that one line names.
const NAMED_MAX: usize = 20;

/// Make a broker's folder from a save in a lake, or in a copy of one; without --yes it only says what would be lost
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// The lake: a folder, or a bucket's prefix (s3://, gs:// or abfss://) [default: lake.url]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Leave this many offsets of each partition unused, for consumers that keep their offsets outside the cluster
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..=1 << 40))]
    skip_offsets: i64,
    /// Restore this save instead of the newest. Files of later saves are kept in lost+found/
    #[arg(long, value_name = "N")]
    save: Option<u64>,
    /// Only list the saves that can be restored
    #[arg(long, conflicts_with_all = ["yes", "save"])]
    list_saves: bool,
    /// Give groups their newest saved offsets, even if a pipeline then skips input whose output is lost
    #[arg(long)]
    newest_offsets: bool,
    /// Do not fill this topic's log from its table, which keeps its rows; may be repeated
    #[arg(long, value_name = "TOPIC")]
    leave_empty: Vec<String>,
    /// Make a cluster that serves consumers and SQL from the lake, but only reads it and leaves the live cluster alone
    #[arg(long, conflicts_with = "list_saves")]
    drill: bool,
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
            if self.list_saves {
                let saves = restore::list_saves(&config).await?;
                return Ok(Answer { value: json!({ "saves": saves }), text: saves_text(&saves), code: 0 });
            }

            let options = Options {
                is_confirmed: self.yes && !self.drill,
                is_drill: self.drill,
                save: self.save,
                skip_offsets: self.skip_offsets,
                takes_newest_offsets: self.newest_offsets,
                left_empty: self.leave_empty,
            };
            let report = restore::run(&config, &options, &progress).await?;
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

fn saves_text(saves: &[SaveSummary]) -> String {
    let mut text =
        format!("{:>10} {:>10} {:>7} {:>18}  cluster\n", "save", "age in s", "topics", "offsets in tables");
    for SaveSummary { save, age_ms, topics, offsets, cluster_id, .. } in saves {
        text += &format!("{save:>10} {:>10} {topics:>7} {offsets:>18}  {cluster_id}\n", age_ms / 1000);
    }
    text
}

fn origin_lines(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(original) = &report.copy_of {
        lines.push(format!("this lake is a copy of {original}, which is neither read nor changed: its tables get metadata that names only the copy"));
    }
    if report.seems_alive {
        let effect = if report.copy_of.is_some() {
            "A restore from a copy does not stop it"
        } else {
            "A restore replaces it; --drill leaves it alone"
        };
        lines.push(format!("the old cluster seems alive, because its last save is recent, and a broker still took records then. {effect}"));
    }
    if report.newer_saves > 0 {
        lines.push(format!(
            "{} newer saves are passed over; a restore keeps them and their files in lost+found/",
            report.newer_saves
        ));
    }
    lines
}

fn groups_lines(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    match report.offsets_behind_ms {
        Some(ms) => lines.push(format!(
            "groups: {}, with their offsets of {} s before the save",
            report.groups,
            ms / 1000
        )),
        None if report.groups_set_back.is_empty() => {
            lines.push("groups: none had offsets when these were last saved".into())
        }
        None => {}
    }
    if !report.groups_set_back.is_empty() {
        let each = report.groups_set_back.iter().map(|group| {
            let start = if group.begins_at_start { " (to the start)" } else { "" };
            format!("{} by {} offsets{start}", group.name, group.offsets)
        });
        lines.push(format!("groups that go back: {}", named(each.collect())));
    }
    if !report.groups_set_back.is_empty() && !report.lagging_topics.is_empty() {
        lines.push(format!(
            "they may have written records that these tables lack: {}. If they have not, add --newest-offsets",
            named(report.lagging_topics.clone())
        ));
    }
    lines
}

fn text(r: &Report) -> String {
    let mut lines = vec![format!(
        "save {} of cluster {} in {} is {} s old",
        r.save,
        r.cluster_id,
        r.lake,
        r.age_ms / 1000
    )];
    if !r.is_drill {
        lines.extend(origin_lines(r));
    }
    let kinds = [
        (Fate::Cold, "cold topics, read from their tables"),
        (Fate::Filled, "compacted topics and others that cannot be cold, filled from their tables"),
        (Fate::Saved, "topics whose records are in the save"),
        (
            Fate::Empty,
            "topics that are empty, because they have no table with their records' bytes, or by --leave-empty",
        ),
    ];
    for (fate, what) in kinds {
        let names: Vec<String> = r.topics.iter().filter(|t| t.fate == fate).map(|t| t.name.clone()).collect();
        lines.extend((!names.is_empty()).then(|| format!("{what}: {}", named(names))));
    }
    let filled_bytes: u64 = r.topics.iter().map(|topic| topic.filled_bytes).sum();
    if filled_bytes > 0 {
        lines.push(format!(
            "the filled topics have {} MB before compression",
            filled_bytes.div_ceil(1_000_000)
        ));
    }
    if !r.kept_configs.is_empty() {
        let configs = r.kept_configs.iter().cloned().collect();
        lines.push(format!(
            "defaults of the old brokers that topics keep as their own configs: {}",
            named(configs)
        ));
    }
    lines.extend(groups_lines(r));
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
        Some(_) if r.is_drill => format!("The folder is now a drill, and the lake is unchanged. Start it with lake.url={}; it only reads there.", r.lake),
        Some(id) => format!("The folder is now the only broker of cluster {id}. Start it with lake.url={}, and let others join it.", r.lake),
        None if r.copy_of.is_some() => "Nothing was changed. To restore, stop all copying into this lake, and repeat with --yes.".into(),
        None => "Nothing was changed. To restore, repeat with --yes; the old cluster then stops taking records, if it still runs.".into(),
    });
    lines.join("\n") + "\n"
}
