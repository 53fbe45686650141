//! Gives rows their typed columns: decodes them, infers missing columns, has those added, and decodes again.
//!
//! Invariants:
//! - A column is in the table's Raft record before any file has it.
//! - A file's columns are those of its first rows.
//! - With `lake.value.format=auto`, a table has no typed columns until most values of a batch are JSON objects; until then other
//!   values are not errors.
//!
//! Called by the conversion for every batch of rows.

use super::declare::{Table, declared};
use super::decode::framed::NO_SCHEMA;
use super::decode::json::{Decoded, Decoder};
use super::format::{BadRecords, Format, ValueFormat};
use super::framing::{Framing, KeyFormat, Side};
use super::infer::{Evidence, had_objects, infer, rest_column};
use super::kind::Kind;
use super::learn::{Learner, Needs, Registry};
use super::list::{Column, Columns, NewColumn, SortsChange};
use super::observed::Observed;
use super::passed::Passed;
use super::path::{is_inner, spellings};
use super::revise::{Inferred, overdue, widened};
use super::sample;
use super::tally::Tally;
use crate::LakeError;
use crate::footer::Provenance;
use crate::write::rows::{Rows, Typed};
use arrow_schema::ArrowError;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Limit on the rounds for one batch. Each level of a container may need one, and so does a change by another writer.
const TRIES: usize = 64;

/// A change to a table's columns.
#[derive(Clone, Debug, Default)]
pub struct Change {
    pub new: Vec<NewColumn>,
    /// Ids of columns that files lack from now on, although their rows may have values for them.
    pub left_out: Vec<i32>,
    pub sorts: Vec<SortsChange>,
}

impl From<Vec<NewColumn>> for Change {
    fn from(new: Vec<NewColumn>) -> Change {
        Change { new, ..Change::default() }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ShapeError {
    #[error("typed columns: {0}")]
    Arrow(#[from] ArrowError),
    #[error("adding columns to the table: {0}")]
    Columns(LakeError),
    #[error("{0}")]
    Schemas(LakeError),
    /// The columns could not be added, and a file without them would lack values for ever.
    #[error("other writers changed the table's columns during each attempt to add some")]
    Busy,
    #[error(
        "offset {0}: {1}. New rows wait (lake.bad.records=suspend): change the format or this config, or delete the record"
    )]
    Suspended(i64, String),
}

/// Where a table's columns are kept.
pub trait ColumnSource {
    /// All typed columns of the table, and the paths that got none.
    fn columns(&self) -> (Columns, Passed);
    /// Counts of the table's values that had no column, over all batches.
    fn tally(&self) -> Arc<Mutex<Tally>>;
    /// Whether rows were committed to the table.
    fn has_rows(&self) -> bool;
    /// Whether a double holds exactly every integer that the column has so far.
    fn is_exact(&self, id: i32) -> impl Future<Output = Result<bool, LakeError>>;
    /// Makes the change and adds the passed paths, if the table still has `have` columns and the sorts that the change begins
    /// with. Returns the current state, whoever changed it.
    fn add(
        &self,
        have: usize,
        change: Change,
        passed: &Passed,
    ) -> impl Future<Output = Result<(Columns, Passed), LakeError>>;
    /// Makes sure that no broker before format version 8 will read the table.
    fn upgrade(&self) -> impl Future<Output = Result<(), LakeError>>;
    /// Reports how many keys got no column because of the column limit.
    fn crowded(&self, keys: usize);
}

pub struct Shaper<S> {
    format: Arc<Format>,
    source: S,
    all: Columns,
    passed: Passed,
    /// Those that this format fills.
    active: Columns,
    decoder: Option<Decoder>,
    /// By id of a `long` column: whether a double would hold its values exactly.
    exact: BTreeMap<i32, bool>,
    /// The check for columns that a table of format version 1 lacks has run.
    is_repaired: bool,
    /// `None` while older brokers are in the cluster.
    learner: Option<Learner>,
    framing: Framing,
    /// The registry was asked again after a value had not fitted its schema.
    has_doubted: bool,
    /// Of the last rows, only the keys were decoded.
    is_unread: bool,
}

impl<S: ColumnSource> Shaper<S> {
    pub fn new(format: Arc<Format>, source: S) -> Shaper<S> {
        let ((all, passed), (active, exact)) = (source.columns(), Default::default());
        let (decoder, learner, framing, is_repaired, has_doubted, is_unread) = Default::default();
        let mut shaper = Shaper {
            format,
            source,
            all,
            passed,
            active,
            decoder,
            exact,
            is_repaired,
            learner,
            framing,
            has_doubted,
            is_unread,
        };
        shaper.decoder = shaper.activate();
        shaper
    }

    /// Also decodes keys, and what has a schema.
    pub fn with_registry(mut self, registry: Option<Arc<dyn Registry>>) -> Shaper<S> {
        if let Some(registry) = registry.filter(|_| self.decoder.is_some()) {
            (self.learner, self.framing) =
                (Some(Learner::new(registry)), self.format.framing(&self.all, self.source.has_rows()));
            self.decoder = self.activate();
        }
        self
    }

    /// Takes the schemas with which the next rows were decoded before, so that no registry is asked for them.
    pub fn recall(&mut self, then: &Framing) {
        for side in Side::BOTH
            .into_iter()
            .filter(|side| self.learner.is_some() && super::learn::reads(&self.format, *side).0)
        {
            let tagged = then
                .side(side)
                .known
                .iter()
                .filter(|(name, _)| !matches!(name, super::Name::Subject(_, None)));
            tagged.for_each(|(name, schema)| _ = self.framing.side_mut(side).add(name, schema));
        }
        (self.has_doubted, self.decoder) = (true, self.activate());
    }

    /// Gets the schemas that the rows name. With `renews` it asks again for those that it has. True if there is any news.
    async fn learn(&mut self, rows: &Rows, renews: bool) -> Result<bool, ShapeError> {
        let Some(learner) = &mut self.learner else { return Ok(false) };
        let (before, mut needs) = (self.framing.clone(), Needs::default());
        needs.add(&self.framing, &rows.records(), |row| rows.is_record(row));
        learner
            .learn(&self.format, &mut self.framing, needs, |_| renews)
            .await
            .map_err(ShapeError::Schemas)?;
        if !self.framing.is_empty() || self.format.names_schemas() {
            learner.registry.upgrade().await.map_err(ShapeError::Columns)?;
        }
        Ok(self.framing != before)
    }

    /// The rows that get no place in the table.
    pub fn set_aside(&self, typed: Option<&Typed>) -> (BadRecords, Vec<usize>) {
        let bad = self.format.bad_in(&self.all);
        // A value whose schema is missing is not dropped, because a rebuild can type it once the schema is there.
        let goes =
            |why: &str| bad == BadRecords::Dlq || (bad == BadRecords::Drop && !why.starts_with(NO_SCHEMA));
        (
            bad,
            typed
                .iter()
                .flat_map(|t| &t.problems)
                .filter(|(_, why)| goes(why))
                .map(|(row, _)| *row)
                .collect(),
        )
    }

    /// Chooses the columns that the format fills, and returns their decoder.
    fn activate(&mut self) -> Option<Decoder> {
        // The first key columns make text keys count, too.
        if self.learner.is_some()
            && self.framing.key_format == KeyFormat::Auto
            && self.all.living().any(Column::is_key)
        {
            self.framing.key_format = self.format.framing(&self.all, true).key_format;
        }
        let active = self.format.active(&self.all);
        let decoder = self.format.decoder(&active).map(|d| d.framed(&self.format.value, &self.framing));
        // Without a decoder no column would be filled.
        self.active = if decoder.is_some() { active } else { Columns::default() };
        let nesting = self.format.options(&self.all).nesting;
        decoder.map(|d| if self.format.infers() { d.inferring(nesting) } else { d })
    }

    /// What the footer of a file with rows that are shaped next must say.
    pub fn provenance(&self) -> Provenance {
        let mut made = Provenance::by(&self.format, &self.active);
        made.framing = Some(self.framing.clone()).filter(|framing| !framing.is_empty()).unwrap_or_default();
        made.format = if self.is_unread { Some(ValueFormat::Bytes) } else { made.format };
        made
    }

    /// The columns of a file for rows that are shaped next.
    pub fn columns(&self) -> &Columns {
        &self.active
    }

    pub fn format(&self) -> &Format {
        &self.format
    }

    /// Decodes the rows' values. This may change `columns`.
    pub async fn shape(&mut self, rows: &Rows) -> Result<Option<Typed>, ShapeError> {
        let had = self.all.len();
        self.leave_out().await?;
        // It has read the table's record, to which another writer may have added columns.
        if self.learn(rows, false).await? || self.all.len() != had {
            self.decoder = self.activate();
        }
        let Some(mut decoder) = self.decoder.take() else { return Ok(None) };
        let mut tries = 0;
        let decoded = loop {
            let decoded = sample::decode(&mut decoder, rows, self.format.infers())?;
            let is_doubtful = !decoded.problems.is_empty() && !self.framing.values.known.is_empty();
            if is_doubtful
                && !std::mem::replace(&mut self.has_doubted, true)
                && self.learn(rows, true).await?
            {
                decoder = self.activate().unwrap_or(decoder);
                continue;
            }
            self.is_unread = self.is_no_format_yet(&decoded);
            let wanted = if self.is_unread {
                let passed =
                    decoded.unfit.seen.iter().map(|s| s.path.clone()).filter(|p| !is_inner(p)).collect();
                Inferred { passed, ..self.declared(&decoded) }
            } else {
                if !self.format.is_held_back {
                    self.source.upgrade().await.map_err(ShapeError::Columns)?;
                }
                if tries == 0 {
                    self.source.tally().lock().add(&decoded.unfit, decoded.objects);
                }
                self.wanted(&decoded).await?
            };
            let (has_new, had) = (!wanted.new.is_empty() || !wanted.sorts.is_empty(), self.all.len());
            self.add(wanted, &decoded.unfit).await?;
            // Decode again also if another writer added columns, because those may take these values.
            if !has_new && self.all.len() == had {
                break decoded;
            }
            tries += 1;
            if tries > TRIES {
                return Err(ShapeError::Busy);
            }
            let Some(next) = self.activate() else { return Ok(None) };
            decoder = next;
        };
        self.decoder = Some(decoder);
        match self.is_unread {
            true if self.active.is_empty() => Ok(None),
            true => {
                let mut keys = Decoder::json(&self.active, false).framed(&ValueFormat::Bytes, &self.framing);
                let typed = self.typed(rows, sample::decode(&mut keys, rows, false)?)?;
                Ok(Some(Typed { keeps_values: true, ..typed }))
            }
            false => self.typed(rows, decoded).map(Some),
        }
    }

    fn declared(&self, d: &Decoded) -> Inferred {
        let (format, all, passed) = (&*self.format, &self.all, &self.passed);
        declared(
            Table {
                format,
                all,
                passed,
                has_rows: self.source.has_rows(),
                is_filling: false,
                keeps_json: false,
            },
            &d.unfit.used,
        )
    }

    /// Records the columns and paths that the format skips, so that these rows are filled in if they are wanted later.
    async fn leave_out(&mut self) -> Result<(), ShapeError> {
        let sees_all = self.format.sees_all();
        // Rows from before the topic was set to CSV have fields that were never decoded.
        let is_csv = matches!(self.format.value, ValueFormat::Csv(_));
        let has_unread = is_csv && !self.all.has_values() && self.source.has_rows();
        for _ in 0..TRIES {
            let mut left = self.format.leaves_out(&self.all);
            left.retain(|id| self.all.by_id(*id).is_some_and(|c| !(c.is_late && c.is_open)));
            let mut passed = self.passed.clone();
            if !sees_all || has_unread {
                passed.add_all();
            }
            if left.is_empty() && self.passed.covers(&passed) {
                return Ok(());
            }
            let added = self
                .source
                .add(self.all.len(), Change { left_out: left, ..Change::default() }, &passed)
                .await;
            (self.all, self.passed) = added.map_err(ShapeError::Columns)?;
        }
        Err(ShapeError::Busy)
    }

    /// With `auto`: true while the table has no typed columns and at most half of the values are objects. That is not an error.
    fn is_no_format_yet(&self, d: &Decoded) -> bool {
        // `value_rest` counts, too: a file of rows that are not shaped must have no typed column at all.
        let has_columns = self.active.has_values()
            || d.unfit.used.iter().any(|used| used.side == Side::Value && !used.schema.is_json());
        let is_named = self.format.pinned.is_some() || !self.format.value_schema.schemas.is_empty();
        let is_open = self.format.value == ValueFormat::Auto && !is_named && !has_columns;
        is_open && d.objects <= d.problems.len() as u64
    }

    async fn wanted(&mut self, d: &Decoded) -> Result<Inferred, ShapeError> {
        // Named columns are added first and alone, so that they get the user's names and nothing is inferred for their paths.
        let mut out = Inferred { new: self.named(), ..Inferred::default() };
        if out.new.is_empty() && !std::mem::replace(&mut self.is_repaired, true) {
            out.new = self.repairs().await?;
        }
        // The same goes for those of schemas.
        if out.new.is_empty() {
            out = self.declared(d);
        }
        let options = self.format.options(&self.all);
        if out.new.is_empty() {
            if !d.unfit.is_empty() {
                let (passed, crowded) = (out.passed, out.crowded);
                out = self.inferred(d).await?;
                out.passed.extend(passed);
                out.crowded += crowded;
            }
            if !self.format.raw && self.all.rest().is_none() {
                out.new.push(rest_column());
            }
        }
        let firsts = out.new.iter_mut().filter(|c| c.parent.is_none() && !c.takes_name && !c.is_declared);
        firsts.for_each(|c| c.nesting = Some(options.nesting).filter(|_| !options.is_held_back));
        Ok(out)
    }

    async fn inferred(&mut self, d: &Decoded) -> Result<Inferred, ShapeError> {
        let (have, options) = (&self.format.marked(&self.all), self.format.options(&self.all));
        if !self.format.infers() {
            let taken = Observed { taken: d.unfit.taken.clone(), ..Observed::default() };
            return Ok(widened(have, &taken, options, |_| false));
        }
        self.ask_for_exact(|c| d.unfit.seen.iter().any(|s| s.path == c.path && s.counts.may_be_fractions()))
            .await?;
        let tally = self.source.tally();
        let e = Evidence {
            have,
            unfit: &d.unfit,
            objects: d.objects,
            tally: &tally.lock(),
            passed: &self.passed,
        };
        Ok(infer(&e, options, |id| self.exact.get(&id).copied().unwrap_or(false)))
    }

    /// Named columns that the table does not have.
    fn named(&self) -> Vec<NewColumn> {
        let mut new = self.format.missing(&self.all);
        if !self.all.is_empty() || self.source.has_rows() {
            let was_seen =
                |path: &Vec<String>| self.passed.has(path) || had_objects(path, &self.all, &self.passed);
            let has_values = |path: &Vec<String>| was_seen(path) || self.all.outer().any(|c| c.path == *path);
            for c in &mut new {
                c.is_late |=
                    (c.after.is_none() && was_seen(&c.path)) || spellings(&c.path).iter().any(has_values);
            }
        }
        new
    }

    /// Columns that a table of format version 1 needs.
    async fn repairs(&mut self) -> Result<Vec<NewColumn>, ShapeError> {
        if !self.format.infers() || overdue(&self.all, |_| true).is_empty() {
            return Ok(Vec::new());
        }
        self.ask_for_exact(|_| true).await?;
        Ok(overdue(&self.all, |id| self.exact.get(&id).copied().unwrap_or(false)))
    }

    /// Looks up whether doubles would hold what columns of whole numbers have.
    async fn ask_for_exact(&mut self, is_wanted: impl Fn(&Column) -> bool) -> Result<(), ShapeError> {
        let is_one = |c: &&Column| c.kind == Kind::Long && is_wanted(c) && !self.exact.contains_key(&c.id);
        let asked: Vec<i32> = self.all.living().filter(is_one).map(|c| c.id).collect();
        for id in asked {
            let is_exact = self.source.is_exact(id).await.map_err(ShapeError::Columns)?;
            self.exact.insert(id, is_exact);
        }
        Ok(())
    }

    /// Stores new columns and passed paths in the table's record, before any file depends on them.
    async fn add(&mut self, found: Inferred, unfit: &Observed) -> Result<(), ShapeError> {
        let mut passed = self.passed.clone();
        if unfit.untracked > 0 && self.format.infers() {
            passed.add_all();
        }
        for path in &found.passed {
            passed.add(path);
            // Also add the enclosing objects, in case one of them later becomes a single column.
            for n in (1..path.len()).filter(|_| !is_inner(path)) {
                let above = path.iter().take(n).cloned().chain([super::EVERY_KEY.to_string()]);
                passed.add(&above.collect::<Vec<_>>());
            }
        }
        let mut change = Change { new: found.new, left_out: found.left_out, sorts: found.sorts };
        let mut tries = 0;
        // Other writers may add columns meanwhile. Then the caller infers again, and only the paths are sent again here.
        while !change.new.is_empty() || !change.sorts.is_empty() || !self.passed.covers(&passed) {
            let added = self.source.add(self.all.len(), std::mem::take(&mut change), &passed).await;
            (self.all, self.passed) = added.map_err(ShapeError::Columns)?;
            tries += 1;
            if tries == TRIES {
                return Err(ShapeError::Busy);
            }
        }
        // Report this only after the columns that fit were added.
        if found.crowded > 0 {
            self.source.crowded(found.crowded);
        }
        Ok(())
    }

    fn typed(&self, rows: &Rows, d: Decoded) -> Result<Typed, ShapeError> {
        if let (BadRecords::Suspend, Some((row, why))) = (self.format.bad_in(&self.all), d.problems.first()) {
            return Err(ShapeError::Suspended(rows.offset(*row).unwrap_or_default(), why.clone()));
        }
        let mut columns = d.columns;
        if let (Some((at, _)), Some(rest)) = (self.active.rest(), d.rest)
            && let Some(column) = columns.get_mut(at)
        {
            *column = rest;
        }
        let Decoded { mut problems, notes, schema_ids, by_schema, .. } = d;
        // A decoder that has no schema at all has taken these values for JSON.
        if self.framing.values.known.is_empty()
            && self.format.value == ValueFormat::Auto
            && self.all.has_declared()
        {
            for (row, why) in &mut problems {
                let framed = rows.records().part(Side::Value, *row).and_then(|part| part.framed);
                if let Some(framed) = framed.filter(|framed| !framed.looks_like_json()) {
                    *why = format!("{NO_SCHEMA}: {}", super::Name::Tag(framed.tag));
                }
            }
        }
        // In a table that began with JSON, values with a schema were bad, and so kept.
        let is_ours =
            self.all.list().iter().find(|c| !c.is_key()).is_some_and(|c| c.is_declared && !c.had_rows);
        let may_go =
            is_ours || self.format.value != ValueFormat::Auto || !self.format.value_schema.schemas.is_empty();
        let kept = by_schema
            .into_iter()
            .filter(|(_, is_exact)| !(*is_exact && may_go))
            .map(|(row, _)| row)
            .collect();
        Ok(Typed { columns, problems, notes, schema_ids, kept, keeps_values: self.format.raw })
    }
}

/// A `ColumnSource` with a single writer, for tests and benchmarks.
#[derive(Default)]
pub struct OwnColumns {
    columns: Mutex<(Columns, Passed)>,
    tally: Arc<Mutex<Tally>>,
}

impl OwnColumns {
    /// Settles all open columns, as happens once no file lacks them.
    pub fn settle(&self) {
        let mut columns = self.columns.lock();
        let open: Vec<i32> = columns.0.list().iter().filter(|c| c.is_open).map(|c| c.id).collect();
        columns.0 = columns.0.settled(&open);
    }
}

impl ColumnSource for &OwnColumns {
    fn columns(&self) -> (Columns, Passed) {
        self.columns.lock().clone()
    }

    fn tally(&self) -> Arc<Mutex<Tally>> {
        self.tally.clone()
    }

    fn has_rows(&self) -> bool {
        false
    }

    async fn is_exact(&self, _id: i32) -> Result<bool, LakeError> {
        Ok(true)
    }

    async fn add(
        &self,
        have: usize,
        change: Change,
        passed: &Passed,
    ) -> Result<(Columns, Passed), LakeError> {
        let mut columns = self.columns.lock();
        let is_current = columns.0.len() == have && (change.new.is_empty() || passed.covers(&columns.1));
        if let Some(all) = columns.0.with_sorts(&change.sorts).filter(|_| is_current) {
            let all = all.left_out(&change.left_out).with(&change.new, 100 + have as i32);
            *columns = (all, columns.1.with(passed));
        }
        Ok(columns.clone())
    }

    async fn upgrade(&self) -> Result<(), LakeError> {
        Ok(())
    }

    fn crowded(&self, _keys: usize) {}
}
