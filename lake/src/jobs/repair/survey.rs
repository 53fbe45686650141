//! Collects all that a repair goes by: what the cluster remembers of a table, and what its files have of each range of offsets.
//!
//! It changes nothing. A second survey of the same job reads only the files that the first one did not.

use super::choose::{Shape, Standing};
use super::folder::{Candidate, TableFolder};
use super::remains::Remains;
use super::{Purpose, RepairJob, stray};
use crate::table::files::bound;
use crate::table::logs::{self, Log};
use crate::table::{columns, expired, record};
use metadata::{ColdPartition, Image, LakeTable};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tiering::LakeError::{self, Damaged, Refused};
use tiering::iceberg::manifest::DataFile;
use tiering::latest::Saved;
use tiering::layout::{self, FileName};
use tiering::repair::{self, Position, RowTally};
use tiering::schema;
use tiering::write::shared::Span;

/// An ordered file, or a lot of arranged ones.
pub(super) struct Source {
    pub files: Vec<Candidate>,
    pub shape: Shape,
    pub is_dead_letters: bool,
    /// Its rows have their records' values, which those of `lake.format=typed` do not.
    pub has_values: bool,
    /// The ranges that it covers, by their starts.
    pub tallies: BTreeMap<Position, RowTally>,
}

impl Source {
    pub fn entries(&self) -> impl Iterator<Item = &DataFile> {
        self.files.iter().map(|candidate| &candidate.file.entry)
    }

    pub fn standing(&self) -> Standing {
        self.files.iter().map(|candidate| candidate.standing).min().unwrap_or(Standing::Doubtful)
    }

    pub fn day(&self) -> i32 {
        self.entries().next().map_or(0, |file| file.day)
    }

    pub fn last_epoch(&self, partition: i32) -> i32 {
        let own =
            self.tallies.range(Position { partition, offset: 0 }..Position { partition, offset: i64::MAX });
        own.rev().find(|(_, tally)| tally.rows > 0).map_or(0, |(_, tally)| tally.epoch)
    }

    pub fn has_dropped(&self) -> bool {
        self.files.iter().any(|candidate| candidate.file.has_dropped)
    }

    fn spans(&self) -> impl Iterator<Item = &Span> {
        self.files.iter().flat_map(|candidate| &candidate.file.spans)
    }
}

/// What is known of a partition without its files.
#[derive(Default)]
pub(super) struct PartitionFacts {
    /// The offsets that are committed and have not expired.
    pub wanted: Range<i64>,
    /// The offsets of which a replica has every record.
    pub in_log: Range<i64>,
    pub cold: Option<ColdPartition>,
    /// `None` if the topic is gone.
    pub leader_epoch: Option<i32>,
    pub unclean_epoch: Option<i32>,
}

impl PartitionFacts {
    /// From this offset on, the files of a cold table leave no hole.
    pub fn covered_from(&self) -> i64 {
        self.cold.as_ref().map_or(i64::MAX, |p| p.proven_from.max(p.blank_to).max(p.expired_to))
    }
}

/// A state table that lacks files.
pub(super) struct LostState {
    pub why: String,
    /// The URIs of the data files that are left.
    pub files: Vec<String>,
}

pub(super) struct Survey {
    pub purpose: Purpose,
    pub table: Arc<LakeTable>,
    pub own: TableFolder,
    pub copies: TableFolder,
    pub dead: TableFolder,
    pub lost_state: Option<LostState>,
    /// Below these offsets, rows have expired.
    pub starts: BTreeMap<i32, i64>,
    /// For `Purpose::Revive`, where consumers of the old topic begin in each partition.
    pub first_offsets: Vec<i64>,
    /// For `Purpose::Revive`, the offsets of the old topic that its table does not have yet.
    pub lag: i64,
    pub partitions: BTreeMap<i32, PartitionFacts>,
    pub sources: Vec<Source>,
    /// Where ranges begin and end.
    pub bounds: BTreeSet<Position>,
}

impl Survey {
    pub fn folders(&self) -> [&TableFolder; 3] {
        [&self.own, &self.copies, &self.dead]
    }

    /// Whether the arranged files of a day and their copies stay as they are. Those of other days become ordered files again.
    pub fn keeps_arranged(&self, day: i32) -> bool {
        // A file of dead letters may begin on an earlier day than that of its rows.
        self.purpose == Purpose::Mend
            && self.dead.lost.is_empty()
            && self.folders().iter().all(|folder| folder.is_whole_on(day))
    }

    /// Whether a source is among those files.
    pub fn stays_arranged(&self, source: &Source) -> bool {
        source.shape != Shape::Ordered
            && source.standing() == Standing::Listed
            && self.keeps_arranged(source.day())
    }

    fn find_partitions(&mut self, image: &Image, job: &RepairJob<'_>) {
        if self.purpose.has_only_files() {
            for span in self.sources.iter().flat_map(Source::spans) {
                let first = || PartitionFacts { wanted: span.base..span.end, ..PartitionFacts::default() };
                let wanted = &mut self.partitions.entry(span.partition).or_insert_with(first).wanted;
                *wanted = wanted.start.min(span.base)..wanted.end.max(span.end);
            }
            return;
        }

        for (&index, committed) in &self.table.offsets {
            let state = image.topics.get(&job.job.topic).and_then(|topic| topic.partition(index));
            let log = job.logs.iter().find(|log| log.partition() == index);
            let facts = PartitionFacts {
                wanted: *self.starts.get(&index).unwrap_or(&0)
                    ..*self.table.rows_end.get(&index).unwrap_or(committed),
                in_log: log.map_or(0..0, |log| log.unbroken_from()..log.reach().end),
                cold: image.cold.get(&job.job.topic).and_then(|cold| cold.partition(index)).cloned(),
                leader_epoch: state.map(|state| state.leader_epoch.0),
                unclean_epoch: state.and_then(|state| state.unclean_epoch).map(|epoch| epoch.0),
            };
            self.partitions.insert(index, facts);
        }
    }

    /// Wants all offsets that a stray table had, so that its lost files are reported and its expired rows stay away.
    fn want_stray(&mut self, known: stray::StrayOffsets) {
        for (partition, end) in known.ends {
            let wanted = &mut self.partitions.entry(partition).or_default().wanted;
            wanted.end = wanted.end.max(end);
        }
        for (partition, facts) in &mut self.partitions {
            facts.wanted.start = known.starts.get(partition).copied().unwrap_or(0);
        }
        self.starts = known.starts;
    }

    fn find_bounds(&self) -> BTreeSet<Position> {
        let mut bounds = BTreeSet::new();
        let mut add = |partition, offsets: &[i64]| {
            bounds.extend(offsets.iter().map(|&offset| Position { partition, offset }))
        };

        for span in self.sources.iter().flat_map(Source::spans) {
            add(span.partition, &[span.base, span.end]);
        }
        for name in self
            .folders()
            .iter()
            .flat_map(|folder| &folder.lost)
            .filter_map(|file| FileName::parse(&file.path))
        {
            add(name.partition, &[name.base, name.end]);
        }
        // A range of one offset shows whether a dead letter is a row of the table, too.
        for dead in &self.dead.candidates {
            if let Some((span, first)) =
                dead.file.spans.first().zip(bound(&dead.file.entry.lower, schema::OFFSET))
            {
                add(span.partition, &[first, first.saturating_add(1)]);
            }
        }
        for (&index, facts) in &self.partitions {
            add(
                index,
                &[
                    facts.wanted.start,
                    facts.wanted.end,
                    facts.in_log.start,
                    facts.in_log.end,
                    facts.covered_from(),
                ],
            );
            facts.cold.iter().flat_map(|cold| &cold.breaks).for_each(|&(_, offset)| add(index, &[offset]));
            self.table
                .gaps
                .get(&index)
                .into_iter()
                .flatten()
                .for_each(|&(start, end)| add(index, &[start, end]));
        }
        bounds
    }
}

impl RepairJob<'_> {
    pub(super) async fn survey(&mut self) -> Result<Survey, LakeError> {
        let image = self.job.broker.metadata.image();
        let table = image.lake.get(&self.job.topic).filter(|table| !table.dropped).cloned();
        let table = self.stray.clone().or(table).ok_or_else(|| Refused("the table was dropped".into()))?;

        let own = self.folder(&table, &table).await?;
        let copies = self.folder_beside(&table, table.log()).await?;
        let dead = self.folder_beside(&table, table.dead_letters.as_ref()).await?;
        self.find_logs().await?;

        let mut survey = Survey {
            purpose: self.purpose,
            lost_state: self.lost_state(&table).await?,
            starts: self.starts(&image, &table, &own.remains).await?,
            first_offsets: Vec::new(),
            lag: 0,
            table,
            own,
            copies,
            dead,
            partitions: BTreeMap::new(),
            sources: Vec::new(),
            bounds: BTreeSet::new(),
        };
        survey.sources = self.sources(&survey).await?;
        survey.find_partitions(&image, self);
        if self.purpose == Purpose::Revive {
            self.find_live_offsets(&image, &mut survey).await?;
        }
        if self.purpose == Purpose::Stray {
            survey.want_stray(stray::offsets(&self.job.store, &survey.table.location).await?);
        }
        survey.bounds = survey.find_bounds();
        for source in &mut survey.sources {
            source.tallies = self.tally(source, &survey.bounds).await?;
        }
        Ok(survey)
    }

    async fn folder_beside(
        &mut self,
        table: &LakeTable,
        beside: Option<&metadata::DeadLetters>,
    ) -> Result<TableFolder, LakeError> {
        match beside.filter(|_| !self.purpose.has_only_files()) {
            Some(beside) => self.folder(table, &record::as_table(beside)).await,
            None => Ok(TableFolder {
                remains: Remains { lists_all: true, ..Remains::default() },
                ..TableFolder::default()
            }),
        }
    }

    /// Fails while a partition is offline, because its records would be taken for lost.
    async fn find_logs(&mut self) -> Result<(), LakeError> {
        let topic = self.job.broker.topics.by_id(self.job.topic);
        if let Some(topic) = topic.filter(|_| self.purpose == Purpose::Mend) {
            let found: Vec<Log> = logs::all(self.job.broker, self.job.lake, &topic).await?;
            found.iter().zip(&self.logs).for_each(|(log, earlier)| log.learn_from(earlier));
            self.logs = found;
        }
        Ok(())
    }

    /// Asks the logs of a topic that is copied where its consumers begin, so that deleted records stay away, and where they end.
    async fn find_live_offsets(&self, image: &Image, survey: &mut Survey) -> Result<(), LakeError> {
        let Some(topic) = self.job.broker.topics.by_id(self.job.topic) else {
            survey.first_offsets.clone_from(&survey.table.first_offsets);
            return Ok(());
        };
        let mut logs = logs::all(self.job.broker, self.job.lake, &topic).await?;
        logs.sort_by_key(Log::partition);

        for log in logs {
            let cold = image.cold.get(&topic.id).and_then(|cold| cold.partition(log.partition()));
            let first = cold.filter(|cold| cold.is_open).map_or(log.reach().log_start, |cold| cold.first);
            let committed = survey.table.offsets.get(&log.partition()).copied().unwrap_or(0);

            survey.first_offsets.push(first);
            survey.lag += (log.reach().end - committed.max(first)).max(0);
        }
        Ok(())
    }

    async fn starts(
        &self,
        image: &Image,
        table: &LakeTable,
        remains: &Remains,
    ) -> Result<BTreeMap<i32, i64>, LakeError> {
        let mut starts = remains.metadata.as_ref().map(|metadata| metadata.starts()).unwrap_or_default();
        if remains.is_current || self.purpose.has_only_files() {
            return Ok(starts);
        }

        for (partition, noted) in expired::read(&self.job.store, &table.location).await? {
            let start = starts.entry(partition).or_default();
            *start = noted.max(*start);
        }
        for (partition, cold) in
            (0..).zip(image.cold.get(&self.job.topic).iter().flat_map(|cold| &cold.partitions))
        {
            let start = starts.entry(partition).or_default();
            // A gap raises `expired_to` as well, although the rows before it stay.
            if table.gaps_of_log(partition).all(|(_, end)| end != cold.expired_to) {
                *start = cold.expired_to.max(*start);
            }
            // The note may be of a history that a restore has taken back.
            if cold.is_open {
                *start = cold.first.min(*start);
            }
        }
        starts.retain(|_, start| *start > 0);
        Ok(starts)
    }

    async fn lost_state(&mut self, table: &LakeTable) -> Result<Option<LostState>, LakeError> {
        let Some(state) = table.latest.as_ref().filter(|_| self.purpose == Purpose::Mend) else {
            return Ok(None);
        };
        let store = &self.job.store;
        let objects = store.list_all(&state.location).await?;
        let mut remains = Remains::read(store, &record::latest_as_table(state), &objects).await?;

        if let Some(metadata) = remains.metadata.as_ref().filter(|_| remains.is_current) {
            match async { Saved::of(metadata)?.open_all(store, &state.location).await }.await {
                Err(Damaged(why)) => remains.faults.push(why),
                opened => opened?,
            }
        }
        let files = objects.iter().filter(|object| layout::is_latest_file(&object.path));
        let files = files.map(|object| store.uri(&object.path)).collect();
        Ok(remains.faults.into_iter().next().map(|why| LostState { why, files }))
    }

    /// In the order that `Offer::source` asks for.
    async fn sources(&self, survey: &Survey) -> Result<Vec<Source>, LakeError> {
        let columns = columns::of_table(&survey.table);
        let source = |files: Vec<Candidate>, shape, is_dead_letters| Source {
            has_values: files.iter().all(|candidate| candidate.file.has_values),
            files,
            shape,
            is_dead_letters,
            tallies: BTreeMap::new(),
        };

        let (mut arranged, ordered): (Vec<_>, Vec<_>) =
            survey.own.candidates.iter().partition(|c| c.file.entry.is_arranged());
        let mut sources: Vec<_> =
            ordered.into_iter().map(|c| source(vec![c.clone()], Shape::Ordered, false)).collect();
        let ordered_of = |folder: &TableFolder| {
            folder.candidates.clone().into_iter().filter(|c| !c.file.entry.is_arranged())
        };
        sources.extend(ordered_of(&survey.copies).map(|c| source(vec![c], Shape::LogCopy, false)));
        sources.extend(ordered_of(&survey.dead).map(|c| source(vec![c], Shape::Ordered, true)));

        // A lot mixes its files' rows, so those that may be of another history get lots of their own.
        let has_gaps = !survey.table.repair.gaps.is_empty();
        let is_apart = |c: &&Candidate| match c.standing {
            Standing::Listed => false,
            Standing::Unlisted => survey.own.is_whole_on(c.file.entry.day),
            Standing::Doubtful => true,
        };
        arranged.retain(|c| !is_apart(c) || has_gaps || c.standing == Standing::Doubtful);
        arranged.sort_by_key(|c| std::cmp::Reverse((c.standing, c.modified_ms)));
        let (apart, together): (Vec<_>, Vec<_>) = arranged.into_iter().partition(is_apart);
        for group in [apart, together] {
            let entries: Vec<_> = group.iter().map(|c| c.file.entry.clone()).collect();
            let by_uri: BTreeMap<_, _> = group.iter().map(|c| (&c.file.entry.path, *c)).collect();
            for lot in repair::lots(self.job.work("", &columns), &entries).await? {
                let files = lot.iter().filter_map(|file| by_uri.get(&file.path).copied().cloned()).collect();
                sources.push(source(files, Shape::Lot, false));
            }
        }

        // A fill or a rebuild adds columns with higher ids. That order holds also in a copy of the bucket, whose times are new.
        let age = |c: &Candidate| {
            (c.file.entry.value_counts.keys().next_back().copied(), c.modified_ms, c.file.entry.rows)
        };
        sources.sort_by_key(|source| source.files.iter().map(age).max());
        Ok(sources)
    }

    async fn tally(
        &mut self,
        source: &Source,
        bounds: &BTreeSet<Position>,
    ) -> Result<BTreeMap<Position, RowTally>, LakeError> {
        let within = |&Span { partition, base, end, .. }: &Span| {
            bounds.range(Position { partition, offset: base }..Position { partition, offset: end })
        };
        let starts: BTreeSet<Position> = source.spans().flat_map(within).copied().collect();
        let uris: Vec<String> = source.entries().map(|file| file.path.clone()).collect();
        if let Some(known) = self.tallied.get(&uris).filter(|known| known.keys().eq(&starts)) {
            return Ok(known.clone());
        }

        self.may_go_on()?;
        let starts = Vec::from_iter(starts);
        let files: Vec<DataFile> = source.entries().cloned().collect();
        let mut tallies = repair::tally(self.job.work("", &Default::default()), &files, &starts).await?;
        for start in starts {
            tallies.entry(start).or_default();
        }
        self.tallied.insert(uris, tallies.clone());
        Ok(tallies)
    }
}
