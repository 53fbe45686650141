//! The commit in which a rebuild's files replace the table's.
//!
//! That commit is the *swap*. Until then the new files are in a hidden table, `shadow`, whose `offsets` say how far each
//! partition is rebuilt, and `log_from` from where on out of the log. A *shared* file has ranges of several partitions, and an
//! *arranged* one is sorted by the user's columns. *Dead letters* are the rows of bad records, in a table of their own.
//!
//! Invariant: the rebuild's own metadata is removed only after that commit has succeeded. Called by the rebuild.

use super::next::{self, ReplacedFiles, SwapObstacle};
use super::proof::ColdCoverage;
use super::view::ArrangedFiles;
use super::{MERGED, RebuildError, RebuildJob, RebuildReport, TableView, cancel};
use crate::table::commit::answer::CommitOutcome;
use crate::table::commit::propose::{CompletedRebuild, propose};
use crate::table::commit::{self, StoredTableVersion, VersionInput};
use crate::table::job::JobProgress;
use crate::table::removal::evidence;
use crate::table::{pauses, version_hint};
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{Refused, Retry};
use tiering::iceberg::manifest::DataFile;
use tiering::rewrite::compact::NamedFile;

/// The most attempts at the commit while appends wait.
const ATTEMPTS: usize = 4;

/// How one attempt at the commit ended.
enum SwapOutcome {
    Done(RebuildReport),
    /// There was nothing to commit.
    Unchanged(RebuildReport),
    /// Some files of the table have both rebuilt rows and others.
    Short,
    /// Another commit was faster.
    Overtaken,
}

/// The files that a swap adds to the table and to its dead letters.
#[derive(Default)]
struct AddedFiles {
    files: Vec<DataFile>,
    dead: Vec<DataFile>,
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// The files to remove from the table, over all partitions. `None` if some of their rows are not rebuilt yet.
    fn replaced_files(
        &self,
        view: &TableView,
        rebuilt_files: &BTreeSet<String>,
    ) -> Result<Option<ReplacedFiles>, RebuildError> {
        let mut all = ReplacedFiles::default();
        let mut replaced_ranges = BTreeMap::<&str, usize>::new();
        for (partition, known) in &view.partitions {
            let to = self.shadow.offsets.get(partition).copied().unwrap_or(0);
            let log_from = self.shadow.log_from.get(partition).copied();
            // Picks the partition's files that end by `to`. Those that the rebuild took over unchanged count as `kept`.
            let replaced = match next::exchange(known, to, log_from, rebuilt_files) {
                Ok(replaced) => replaced,
                // A file begins before `to` and ends after it.
                Err(SwapObstacle::Short) => return Ok(None),
                // Dead letters are replaced only from `log_from` on, and a merged file now has some from both sides.
                Err(SwapObstacle::Merged) => return Err(RebuildError::StartOver(MERGED)),
            };

            for NamedFile { name, file } in &known.files {
                if name.end <= to && replaced.removed.contains(&file.path) {
                    *replaced_ranges.entry(&file.path).or_default() += 1;
                }
            }
            all.removed.extend(replaced.removed);
            all.dead_removed.extend(replaced.dead_removed);
            all.kept += replaced.kept;
        }

        // A shared file is removed only once all of its ranges are rebuilt.
        for (uri, count) in replaced_ranges {
            if view.shared.get(uri).is_some_and(|total| *total != count) {
                return Ok(None);
            }
        }
        Ok(Some(all))
    }

    /// The rebuild's files, without those that have expired and those that it took over from the table.
    async fn added_files(
        &self,
        view: &TableView,
        rebuilt_files: Vec<NamedFile>,
    ) -> Result<AddedFiles, RebuildError> {
        let table_files = view.partitions.values().flat_map(|known| &known.files);
        let listed: BTreeSet<&str> = table_files.map(|named| named.file.path.as_str()).collect();
        let dead_location = tiering::layout::dead_letters(&view.table.location, &self.topic.id.to_string());
        let dead_prefix = self.store.uri(&tiering::layout::data_prefix(&dead_location));
        let expired = self.expired_files(view, &rebuilt_files).await?;

        let mut added = AddedFiles::default();
        for NamedFile { file, .. } in rebuilt_files {
            if expired.contains(&file.path) || listed.contains(file.path.as_str()) {
                continue;
            }
            if file.path.starts_with(&dead_prefix) {
                added.dead.push(file);
            } else {
                added.files.push(file);
            }
        }
        Ok(added)
    }

    /// Replaces the old files with the new ones. `None` if the table has moved on and there is more to rebuild.
    pub(super) async fn swap(
        &mut self,
        is_stopped: &impl Fn() -> bool,
    ) -> Result<Option<RebuildReport>, RebuildError> {
        // Make appends wait, because otherwise the swap would never win on a table with constant commits.
        let turn = self.lake.commit_lock(self.topic.id);
        let own_appends_wait = turn.write().await;
        // The other brokers wait until these are dropped.
        let mut pauses = Vec::new();

        // They keep waiting between attempts, because the commit that was under way when they began to wait may still win.
        for _ in 0..ATTEMPTS {
            self.may_go_on(is_stopped)?;
            // A new one each time, because other brokers wait only a minute for each.
            pauses.push(pauses::ask_for(self.broker, self.lake, self.topic.id).await);
            match self.try_swap().await? {
                SwapOutcome::Done(report) => {
                    // Copy the version for readers without a catalog. Appends do not wait for that.
                    drop((own_appends_wait, pauses));
                    version_hint::mend(self.broker, self.lake, &self.store, self.topic.id).await;
                    return Ok(Some(report));
                }
                // Only a commit has looked for a fork, whose one sign may be the hint.
                SwapOutcome::Unchanged(report) => return Ok(Some(report)),
                SwapOutcome::Short => break,
                SwapOutcome::Overtaken => {}
            }
        }
        Ok(None)
    }

    /// Makes one attempt at the commit, against the table's newest version.
    async fn try_swap(&mut self) -> Result<SwapOutcome, RebuildError> {
        // Arranged files are left out of `view.partitions`; `view.arranged` names them.
        let view = self.view(ArrangedFiles::LeftOut).await?;
        let rebuilt_files = self.files().await?;
        let paths: BTreeSet<String> = rebuilt_files.iter().map(|named| named.file.path.clone()).collect();

        let Some(ReplacedFiles { mut removed, dead_removed, kept }) = self.replaced_files(&view, &paths)?
        else {
            return Ok(SwapOutcome::Short);
        };
        // `passed` has the arranged files that the rebuild's last pass over the table went through. A newer one may
        // have rows that are not rebuilt.
        if !view.arranged.is_subset(&self.arranged.passed) {
            return Ok(SwapOutcome::Short);
        }
        removed.extend(view.arranged.iter().cloned());
        let AddedFiles { files, dead } = self.added_files(&view, rebuilt_files).await?;

        let mut report = RebuildReport {
            topic: self.topic.name.to_string(),
            table: view.table.table.clone(),
            version: view.table.version,
            rows: self.rows,
            files: files.len(),
            replaced: removed.len(),
            kept,
        };
        if files.is_empty() && removed.is_empty() && dead.is_empty() && dead_removed.is_empty() {
            // There is nothing to commit, so only the rebuild's entry in Raft is removed.
            cancel(self.broker, self.topic).await?;
            return Ok(SwapOutcome::Unchanged(report));
        }

        // Consumers of a cold topic read from the table, so its files must leave no hole in the offsets.
        let checked = match self.cold_coverage(&view, &removed, &files).await? {
            ColdCoverage::NotCold => None,
            ColdCoverage::Complete(checked) => Some(checked),
            ColdCoverage::HasHole => return Ok(SwapOutcome::Short),
        };
        let is_cold = checked.is_some();
        let write = VersionInput {
            broker: self.broker.clone(),
            store: self.store.clone(),
            attempts: self.attempts.clone(),
            topic: self.topic.id,
            name: self.topic.name.clone(),
            ends: BTreeMap::new(),
            files,
            dead,
            removed,
            dead_removed,
            starts: BTreeMap::new(),
            // A column that some files still lack stays out of the schema, unless it is there already.
            shows_open: false,
            is_overwrite: true,
            ends_history: false,
            checked,
        };

        // Stores the next version's metadata on top of version `stored.base`, without committing it.
        let stored = match commit::write(self.lake, write).await {
            // Rows that came meanwhile were not checked, and `checked` would move the end of the last file back.
            Ok(stored) if is_cold && stored.base != view.table.version => return Ok(SwapOutcome::Overtaken),
            Ok(stored) => stored,
            // A merge was faster.
            Err(_) if self.record()?.version != view.table.version => return Ok(SwapOutcome::Overtaken),
            Err(error) => return Err(error.into()),
        };

        report.version = stored.base + 1;
        let is_committed = self.propose_swap(stored, kept).await?;
        Ok(if is_committed { SwapOutcome::Done(report) } else { SwapOutcome::Overtaken })
    }

    /// Proposes the version with the new files; returns false if another commit was faster.
    async fn propose_swap(
        &self,
        stored: StoredTableVersion,
        kept_files: usize,
    ) -> Result<bool, RebuildError> {
        // What is committed together with the version, such as that of the dead letters.
        let beside = stored.beside();
        let StoredTableVersion { base, metadata, .. } = stored;
        // Whether the rebuild has read every JSON key of every row. It has not if old files stay.
        let saw_all = kept_files == 0 && self.format.sees_all();
        let ends = Some(CompletedRebuild { location: self.shadow.location.clone(), saw_all });
        let topic = self.topic.id;
        let path = metadata.clone();
        // The commit adds no offsets (`vec![]`), and ends the rebuild.
        let answer =
            propose(self.broker, self.lake, topic, self.term, base, path, vec![], beside, ends).await;

        // The table's entry in Raft. After `Unknown`, the swap counts as done if this names the new metadata file, or
        // no longer has a rebuild.
        let record = self.record()?;
        match answer {
            CommitOutcome::Conflict => return Ok(false),
            CommitOutcome::Refused => {
                // If a new owner or format explains the refusal, report that instead.
                self.may_go_on(&|| false)?;
                return Err(Refused(
                    "the commit of the new files was refused; the broker's log has the reason".into(),
                )
                .into());
            }
            CommitOutcome::Unknown if record.metadata != metadata && record.rebuild.is_some() => {
                return Err(Retry(
                    "it is unknown whether the new files were committed. Run it again to continue".into(),
                )
                .into());
            }
            CommitOutcome::Unknown | CommitOutcome::Done => {}
        }

        if let Err(error) = self.remove_shadow().await {
            let text = format!("cleaning up after the rebuild of table {}: {error}", record.table);
            self.broker.metrics.lake.failed(&text);
        }
        Ok(true)
    }

    /// Removes the metadata that the rebuild had for itself.
    async fn remove_shadow(&self) -> Result<(), tiering::LakeError> {
        let paths =
            self.store.list_all(&self.shadow.location).await?.into_iter().map(|file| file.path).collect();
        // The store deletes only with evidence that the lake is still this cluster's.
        let evidence = evidence::recent(self.broker, self.lake).await?;

        self.store.delete_all(&evidence, paths).await?;
        self.store.remove_folders(&self.shadow.location).await?;
        // The store remembers which folders are synced, and these are gone.
        self.store.forget_folders();
        Ok(())
    }
}
