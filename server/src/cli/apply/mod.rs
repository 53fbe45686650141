//! `lipno apply FILE`: makes the cluster match a file.
//!
//! `file` reads what is wanted and `present` what is there. `plan` has the difference as steps, which `step` checks and takes.
//!
//! Invariants:
//! - Nothing is changed before all steps are shown, and the brokers have checked those that they can.
//! - Only `--prune`, or `delete` in the file, removes anything.
//! - Exit code 0: the cluster matches; 1: `--dry-run` has found a difference; 2: not done, or only in part.

mod entry;
mod file;
mod plan;
mod present;
mod step;

use super::confirm::Consent;
use super::connect::BrokerFlags;
use super::lake::Answer;
use crate::admin::printable;
use crate::cli;
use clap::{Args, ValueEnum};
use plan::Plan;
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;
use step::{Step, Target};

/// Make topics, configs, users, ACLs, quotas, imports and mirrors match a file. It shows the difference first
#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// YAML or JSON; - is standard input
    file: PathBuf,
    /// Only show the difference; exit code 1 if there is one
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Also remove those of these kinds that the file lacks. A topic goes only by `delete: true` in the file
    #[arg(long, value_enum, value_name = "KIND", value_delimiter = ',')]
    prune: Vec<PrunedKind>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    flags: BrokerFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PrunedKind {
    Configs,
    Users,
    Acls,
    Quotas,
    Imports,
    Mirrors,
}

impl PrunedKind {
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

fn count(steps: &[Step]) -> String {
    format!("{} change{}", steps.len(), if steps.len() == 1 { "" } else { "s" })
}

fn as_json(plan: &Plan, is_applied: bool) -> Value {
    let changes = Vec::from_iter(plan.steps.iter().map(Step::shown));
    json!({ "changes": changes, "not_in_file": plan.extras, "notes": plan.notes, "is_applied": is_applied })
}

fn as_text(plan: &Plan) -> String {
    let steps = plan.steps.iter().map(|step| step.shown().to_string());
    let extras = plan.extras.iter().map(|extra| format!("  {extra} is not in the file, and stays"));
    let notes = plan.notes.iter().map(|note| format!("note: {note}"));

    steps.chain(extras).chain(notes).map(|line| printable(&line) + "\n").collect()
}

impl ApplyArgs {
    async fn checked_plan(&self, wanted: file::Wanted, target: &Target) -> Result<Plan, String> {
        let present = present::read(target, &wanted).await?;
        let mut plan = plan::plan(wanted, &present, &self.prune);

        for step in &plan.steps {
            match step.check(target, &plan.steps).await {
                Ok(warnings) => plan.notes.extend(warnings),
                Err(why) => plan.refusals.push(format!("{}: {why}", step.shown().subject())),
            }
        }
        if plan.refusals.is_empty() {
            return Ok(plan);
        }

        let lines = String::from_iter(plan.refusals.iter().map(|why| format!("\n  {}", printable(why))));
        Err(format!("nothing was changed, because the file cannot be applied:{lines}"))
    }

    async fn answer(&self, before: cli::Args) -> Result<Answer, String> {
        let wanted = file::read(&self.file)?;
        if let Some(kind) = self.prune.iter().find(|kind| !wanted.has_section(**kind)).map(|kind| kind.name())
        {
            let empty = if ["acls", "quotas"].contains(&kind.as_str()) { "[]" } else { "{}" };
            return Err(format!(
                "--prune {kind} would remove all of them, so the file must say so: write {kind}: {empty}"
            ));
        }

        let cluster = self.flags.connect(before.without_command()).await?;
        let access = self.flags.access(&cluster, before).await?;
        let target = Target { cluster, access, shown_notes: Default::default() };
        let plan = self.checked_plan(wanted, &target).await?;
        if plan.steps.is_empty() {
            return Ok(Answer::done(
                as_json(&plan, false),
                as_text(&plan) + "The cluster matches the file.\n",
            ));
        }
        if self.dry_run {
            let text = format!("{}{} would be made.\n", as_text(&plan), count(&plan.steps));
            return Ok(Answer { value: as_json(&plan, false), text, code: 1 });
        }

        // With --json, standard output has only the result. Its reader may have left.
        let mut out: Box<dyn Write> =
            if self.flags.json { Box::new(std::io::stderr()) } else { Box::new(std::io::stdout()) };
        drop(out.write_all(as_text(&plan).as_bytes()));
        drop(out);
        self.consent.ask(&target.cluster.http.url, &format!("make {}", count(&plan.steps)))?;

        // Any one ACL on the cluster may end the caller's right to change the next.
        let mut made = 0;
        for steps in plan.steps.chunk_by(|one, next| one.is_cluster_acl() && next.is_cluster_acl()) {
            step::take_together(steps, &target).await.map_err(|why| {
                let subject =
                    steps.first().map(|step| printable(&step.shown().subject())).unwrap_or_default();
                format!(
                    "{subject}: {why}\nIt has made {made} of {}. Run it again once the cause is gone",
                    count(&plan.steps)
                )
            })?;
            made += steps.len();
        }
        Ok(Answer::done(as_json(&plan, true), format!("{} made.\n", count(&plan.steps))))
    }

    pub async fn run(self, before: cli::Args) -> u8 {
        Answer::show(self.answer(before).await, self.flags.json)
    }
}
