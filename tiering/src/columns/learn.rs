//! Finds the schemas that rows name, and gets them from a registry before the rows are decoded.
//!
//! A row names its schema by a *tag*: an id in a prefix or a header. A `Framing` has the schemas with which rows are decoded: the
//! `known` ones, and in `plain` the names of those that the topic's configs set instead of tags.
//!
//! Invariants:
//! - If a registry does not answer, the rows wait. No type is guessed.
//! - A leading zero proves nothing, because a big-endian number has one too. So unless a format is set, ids count only if the
//!   topic has a subject.
//!
//! Called by `shape` and by fills.

use super::format::{Format, ValueFormat};
use super::framing::{Framing, KeyFormat, KnownSchema, RecordArrays, RecordSide, SchemaName};
use crate::LakeError;
use futures::future::BoxFuture;
use schemas::frame::Tag;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most schema names that are counted in some rows. Bytes that only look like ids have thousands.
const COUNTED_MAX: usize = 4_096;
/// The most schema names that a registry is asked about for some rows.
const ASKED_MAX: usize = 256;

/// What is known of the rows that name a schema.
#[derive(Clone, Copy, Debug, Default)]
pub struct SchemaNeed {
    rows: u64,
    /// When the newest was appended, in ms since 1970.
    pub newest_ms: i64,
    /// Some of them are not JSON.
    pub has_binary: bool,
    /// One did not decode, so the registry may have another schema by now.
    pub is_doubted: bool,
}

/// Where one topic's schemas come from. After an error, rows wait.
pub trait TopicSchemaSource: Send + Sync {
    /// Whether the subject `<topic>-key` or `<topic>-value` exists.
    fn has_subject(&self, side: RecordSide) -> BoxFuture<'_, Result<bool, LakeError>>;
    /// Looks a schema up; `None` if there is no such schema.
    fn schema<'a>(
        &'a self,
        name: &'a SchemaName,
        need: SchemaNeed,
    ) -> BoxFuture<'a, Result<Option<Arc<KnownSchema>>, LakeError>>;
    /// Makes sure that no broker before format version 10 will read the table.
    fn upgrade(&self) -> BoxFuture<'_, Result<(), LakeError>>;
}

/// The schemas that some rows name.
#[derive(Default)]
pub struct SchemaNeeds(BTreeMap<(RecordSide, SchemaName), SchemaNeed>);

/// Consecutive rows that name the same schema. They are counted together, which spares a look-up for each row.
struct SchemaRun {
    name: SchemaName,
    need: SchemaNeed,
}

impl SchemaNeeds {
    /// Counts the schemas that the keys and values of these rows need, in the rows for which `is_record` is true.
    pub fn add(&mut self, framing: &Framing, records: &RecordArrays<'_>, is_record: impl Fn(usize) -> bool) {
        for side in RecordSide::BOTH {
            let configured = &framing.side(side).plain;
            let mut run: Option<SchemaRun> = None;

            for row in 0..arrow_array::Array::len(records.values) {
                let Some(part) = records.part(side, row) else { continue };
                let tagged = part.framed.map(|framed| SchemaName::Tag(framed.tag));
                // A schema that the configs set for the row's append time wins over the row's own tag.
                let Some(name) = configured.at(part.append_us).or(tagged.as_ref()) else { continue };
                if !is_record(row) {
                    continue;
                }

                if let Some(ended) = run.take_if(|run| run.name != *name) {
                    self.add_run(side, ended);
                }
                let SchemaRun { need, .. } =
                    run.get_or_insert_with(|| SchemaRun { name: name.clone(), need: SchemaNeed::default() });
                need.rows += 1;
                need.newest_ms = need.newest_ms.max(part.append_us / 1000);
                need.has_binary =
                    need.has_binary || !part.framed.is_some_and(|framed| framed.looks_like_json());
            }

            if let Some(last) = run {
                self.add_run(side, last);
            }
        }
    }

    /// Counts a run, unless too many names are counted already.
    fn add_run(&mut self, side: RecordSide, run: SchemaRun) {
        if self.0.len() == COUNTED_MAX {
            // Real ids repeat, so those of a single row make room.
            self.0.retain(|_, need| need.rows > 1);
        }

        if self.0.len() < COUNTED_MAX {
            let need = self.0.entry((side, run.name)).or_default();
            need.rows += run.need.rows;
            need.newest_ms = need.newest_ms.max(run.need.newest_ms);
            need.has_binary |= run.need.has_binary;
        }
    }
}

/// Asks a registry, and remembers what it did not have.
pub struct SchemaLearner {
    pub registry: Arc<dyn TopicSchemaSource>,
    has_subject: BTreeMap<RecordSide, bool>,
    missing: BTreeSet<(RecordSide, SchemaName)>,
}

/// What a format makes of the schema ids in keys, or of those in values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SchemaIds {
    Ignored,
    /// Records may name a schema.
    Possible,
    /// The configs say that all records name a schema.
    Expected,
}

impl SchemaIds {
    pub fn of(format: &Format, side: RecordSide) -> SchemaIds {
        match side {
            RecordSide::Key if !format.fills_keys() => SchemaIds::Ignored,
            RecordSide::Key => match format.key {
                KeyFormat::Auto => SchemaIds::Possible,
                KeyFormat::Registry => SchemaIds::Expected,
                _ => SchemaIds::Ignored,
            },
            RecordSide::Value => match format.value {
                ValueFormat::Auto => SchemaIds::Possible,
                ValueFormat::Registry => SchemaIds::Expected,
                _ => SchemaIds::Ignored,
            },
        }
    }
}

impl SchemaLearner {
    pub fn new(registry: Arc<dyn TopicSchemaSource>) -> SchemaLearner {
        SchemaLearner { registry, has_subject: BTreeMap::new(), missing: BTreeSet::new() }
    }

    /// Adds the needed schemas to `framing`. It asks again for those that it has if `renews` says so.
    /// A schema that is missing, is not asked for or finds no room in `framing` is no error: `has_unknown` notes it.
    pub async fn learn(
        &mut self,
        format: &Format,
        framing: &mut Framing,
        needs: SchemaNeeds,
        renews: impl Fn(&SchemaName) -> bool,
    ) -> Result<(), LakeError> {
        let mut by_frequency = Vec::from_iter(needs.0);
        by_frequency.sort_by_key(|(_, need)| std::cmp::Reverse(need.rows));

        for (rank, ((side, name), need)) in by_frequency.into_iter().enumerate() {
            let is_known = framing.side(side).known.contains_key(&name);
            if is_known && !renews(&name) {
                continue;
            }

            let should_ask = rank < ASKED_MAX
                && !self.missing.contains(&(side, name.clone()))
                && self.is_credible(format, side, &name).await?;
            let need = SchemaNeed { is_doubted: is_known, ..need };
            let schema = if should_ask { self.registry.schema(&name, need).await? } else { None };

            let schemas = framing.side_mut(side);
            let is_added = schema.is_some_and(|schema| schemas.add(&name, &schema));
            if !is_added && !is_known {
                schemas.has_unknown = true;
                if rank < ASKED_MAX && self.missing.len() < COUNTED_MAX {
                    self.missing.insert((side, name));
                }
            }
        }
        Ok(())
    }

    /// Whether `name` is taken for a schema's name, and not for bytes that happen to look like one.
    async fn is_credible(
        &mut self,
        format: &Format,
        side: RecordSide,
        name: &SchemaName,
    ) -> Result<bool, LakeError> {
        let ids = SchemaIds::of(format, side);
        match name {
            // A subject comes from the configs, not from a record's bytes.
            SchemaName::Subject(..) => Ok(true),
            SchemaName::Tag(Tag::Id(_) | Tag::Guid(_)) if ids == SchemaIds::Possible => {
                self.topic_has_subject(side).await
            }
            // The format has decided, or it is an id of AWS Glue, which has no subjects.
            SchemaName::Tag(_) => Ok(ids != SchemaIds::Ignored),
        }
    }

    /// Whether the registry has the topic's subject for this side. Its first answer is remembered.
    async fn topic_has_subject(&mut self, side: RecordSide) -> Result<bool, LakeError> {
        if let Some(exists) = self.has_subject.get(&side) {
            return Ok(*exists);
        }

        let exists = self.registry.has_subject(side).await?;
        self.has_subject.insert(side, exists);
        Ok(exists)
    }
}
