//! The commit in which a rebuild's files replace the table's.
//!
//! Invariant: the rebuild's own metadata is removed only after that commit has succeeded. Called by the rebuild.

use super::next::{self, Exchange, Unfit};
use super::{Job, MERGED, Rebuilt, Stop, View, cancel};
use crate::table::commit::answer::Answer;
use crate::table::commit::propose::{Ended, propose};
use crate::table::commit::{self, Stored, Write};
use crate::table::job::Progress;
use crate::table::removal::evidence;
use crate::table::{pauses, version_hint};
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{Refused, Retry};
use tiering::iceberg::manifest::DataFile;

/// The most attempts at the commit while appends wait.
const ATTEMPTS: usize = 4;

/// How one attempt at the commit ended.
enum Swapped {
    Done(Rebuilt),
    /// Some files of the table have both rebuilt rows and others.
    Short,
    /// Another commit was faster.
    Overtaken,
}

impl<P: FnMut(Progress)> Job<'_, P> {
    /// The files to remove from the table, over all partitions. `None` if some of their rows are not rebuilt yet.
    fn exchange(&self, seen: &View, ours: &BTreeSet<String>) -> Result<Option<Exchange>, Stop> {
        let (mut all, mut replaced) = (Exchange::default(), BTreeMap::<&str, usize>::new());
        for (p, known) in &seen.partitions {
            let to = self.shadow.offsets.get(p).copied().unwrap_or(0);
            let log_from = self.shadow.log_from.get(p).copied();
            let e = match next::exchange(known, to, log_from, ours) {
                Ok(e) => e,
                Err(Unfit::Short) => return Ok(None),
                Err(Unfit::Merged) => return Err(Stop::Anew(MERGED)),
            };
            for (_, f) in known.files.iter().filter(|(n, f)| n.end <= to && e.removed.contains(&f.path)) {
                *replaced.entry(&f.path).or_default() += 1;
            }
            all.removed.extend(e.removed);
            all.dead_removed.extend(e.dead_removed);
            all.kept += e.kept;
        }
        // A shared file is removed only once all of its ranges are rebuilt.
        let is_part = |(path, n): (&&str, &usize)| seen.shared.get(*path).is_some_and(|all| all != n);
        Ok((!replaced.iter().any(is_part)).then_some(all))
    }

    /// Replaces the old files with the new ones. `None` if the table has moved on and there is more to rebuild.
    pub(super) async fn swap(&mut self, is_stopped: &impl Fn() -> bool) -> Result<Option<Rebuilt>, Stop> {
        // Make appends wait, because otherwise the swap would never win on a table with constant commits.
        let turn = self.lake.turn(self.topic.id);
        let (_turn, mut pauses) = (turn.write().await, Vec::new());
        // They keep waiting between attempts, because the commit that was under way when they began to wait may still win.
        for _ in 0..ATTEMPTS {
            self.may_go_on(is_stopped)?;
            // A new one each time, because other brokers wait only a minute for each.
            pauses.push(pauses::ask_for(self.broker, self.lake, self.topic.id).await);
            match self.try_swap().await? {
                Swapped::Done(done) => return Ok(Some(done)),
                Swapped::Short => break,
                Swapped::Overtaken => {}
            }
        }
        Ok(None)
    }

    async fn try_swap(&mut self) -> Result<Swapped, Stop> {
        let seen = self.view(false).await?;
        let ours = self.files().await?;
        let paths: BTreeSet<String> = ours.iter().map(|(_, f)| f.path.clone()).collect();
        let exchange =
            self.exchange(&seen, &paths)?.filter(|_| seen.arranged.is_subset(&self.arranged.passed));
        let Some(Exchange { mut removed, dead_removed, kept }) = exchange else { return Ok(Swapped::Short) };
        removed.extend(seen.arranged.iter().cloned());
        let there: BTreeSet<&str> =
            seen.partitions.values().flat_map(|k| &k.files).map(|(_, f)| f.path.as_str()).collect();
        let dead_at = tiering::layout::dead_letters(&seen.table.location, &self.topic.id.to_string());
        let dead_at = self.store.uri(&tiering::layout::data_prefix(&dead_at));
        let gone = self.outlived(&seen, &ours).await?;
        let is_new = |f: &DataFile| !gone.contains(&f.path) && !there.contains(f.path.as_str());
        let new = ours.into_iter().filter(|(_, f)| is_new(f));
        let (dead, files): (Vec<_>, Vec<_>) = new.map(|(_, f)| f).partition(|f| f.path.starts_with(&dead_at));
        let mut done = Rebuilt {
            topic: self.topic.name.to_string(),
            table: seen.table.table.clone(),
            version: seen.table.version,
            rows: self.rows,
            files: files.len(),
            replaced: removed.len(),
            kept,
        };
        if files.is_empty() && removed.is_empty() && dead.is_empty() && dead_removed.is_empty() {
            cancel(self.broker, self.topic).await?;
            return Ok(Swapped::Done(done));
        }
        let Some(checked) = self.check_all(&seen, &removed, &files).await? else { return Ok(Swapped::Short) };
        let is_cold = checked.is_some();
        let write = Write {
            broker: self.broker.clone(),
            store: self.store.clone(),
            attempts: self.attempts.clone(),
            topic: self.topic.id,
            name: self.topic.name.clone(),
            known: None,
            ends: BTreeMap::new(),
            files,
            dead,
            removed,
            dead_removed,
            starts: BTreeMap::new(),
            shows_open: false,
            is_overwrite: true,
            checked,
        };
        let stored = match commit::write(self.lake, write).await {
            // Rows that came meanwhile were not checked, and `checked` would move the end of the last file back.
            Ok(stored) if is_cold && stored.base != seen.table.version => return Ok(Swapped::Overtaken),
            Ok(stored) => stored,
            // A merge was faster.
            Err(_) if self.record()?.version != seen.table.version => return Ok(Swapped::Overtaken),
            Err(e) => return Err(e.into()),
        };
        done.version = stored.base + 1;
        Ok(if self.take_place(stored, kept == 0).await? { Swapped::Done(done) } else { Swapped::Overtaken })
    }

    /// Proposes the version with the new files; returns false if another commit was faster.
    async fn take_place(&self, stored: Stored, read_all: bool) -> Result<bool, Stop> {
        let (beside, Stored { base, metadata, bytes, dead_letters, .. }) = (stored.beside(), stored);
        let saw_all = read_all && self.format.sees_all();
        let ends = Some(Ended { location: self.shadow.location.clone(), saw_all });
        let (topic, at) = (self.topic.id, metadata.clone());
        let answer =
            propose(self.broker, self.lake, (topic, self.term), base, at, vec![], beside, ends).await;
        let record = self.record()?;
        match answer {
            Answer::Conflict => return Ok(false),
            Answer::Refused => {
                self.may_go_on(&|| false)?;
                return Err(Refused(
                    "the commit of the new files was refused; the broker's log has the reason".into(),
                )
                .into());
            }
            Answer::Unknown if record.metadata != metadata && record.rebuild.is_some() => {
                return Err(Retry(
                    "it is unknown whether the new files were committed. Run it again to continue".into(),
                )
                .into());
            }
            Answer::Unknown | Answer::Done => {}
        }
        if record.metadata == metadata {
            version_hint::publish(self.broker, self.lake, &self.store, (topic, &record), bytes, dead_letters)
                .await;
        }
        if let Err(e) = self.remove_shadow().await {
            self.broker
                .metrics
                .lake
                .failed(&format!("cleaning up after the rebuild of table {}: {e}", record.table));
        }
        Ok(true)
    }

    /// Removes the metadata that the rebuild had for itself.
    async fn remove_shadow(&self) -> Result<(), tiering::LakeError> {
        let paths =
            self.store.list_all(&self.shadow.location).await?.into_iter().map(|file| file.path).collect();
        let evidence = evidence::recent(self.broker, self.lake).await?;

        self.store.delete_all(&evidence, paths).await?;
        self.store.remove_folders(&self.shadow.location).await?;
        self.store.forget_folders();
        Ok(())
    }
}
