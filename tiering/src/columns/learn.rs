//! Finds the schemas that rows name, and gets them from a registry before the rows are decoded.
//!
//! Invariants:
//! - If a registry does not answer, the rows wait. No type is guessed.
//! - A leading zero proves nothing, because a big-endian number has one too. So unless a format is set, ids count only if the
//!   topic has a subject.
//!
//! Called by `shape` and by fills.

use super::format::{Format, ValueFormat};
use super::framing::{Framing, KeyFormat, Known, Name, Records, Side};
use crate::LakeError;
use futures::future::BoxFuture;
use schemas::frame::Tag;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most names that are counted in some rows, and the most that are asked for. Bytes that only look like ids have thousands.
const COUNTED_MAX: usize = 4_096;
const ASKED_MAX: usize = 256;

/// What is known of the rows that name a schema.
#[derive(Clone, Copy, Debug, Default)]
pub struct Need {
    rows: u64,
    /// When the newest was appended, in ms since 1970.
    pub newest_ms: i64,
    /// Some of them are not JSON.
    pub has_binary: bool,
    /// One did not decode, so the registry may have another schema by now.
    pub is_doubted: bool,
}

/// Where one topic's schemas come from. After an error, rows wait.
pub trait Registry: Send + Sync {
    /// Whether the subject `<topic>-key` or `<topic>-value` exists.
    fn has_subject(&self, side: Side) -> BoxFuture<'_, Result<bool, LakeError>>;
    /// `None`: there is no such schema.
    fn schema<'a>(
        &'a self,
        name: &'a Name,
        need: Need,
    ) -> BoxFuture<'a, Result<Option<Arc<Known>>, LakeError>>;
    /// Makes sure that no broker before format version 10 will read the table.
    fn upgrade(&self) -> BoxFuture<'_, Result<(), LakeError>>;
}

/// The schemas that some rows name.
#[derive(Default)]
pub struct Needs(BTreeMap<(Side, Name), Need>);

impl Needs {
    pub fn add(&mut self, framing: &Framing, records: &Records<'_>, is_record: impl Fn(usize) -> bool) {
        for side in Side::BOTH {
            let plain = &framing.side(side).plain;
            let mut run: Option<(Name, Need)> = None;
            for row in 0..arrow_array::Array::len(records.values) {
                let Some(part) = records.part(side, row) else { continue };
                let tagged = part.framed.map(|framed| Name::Tag(framed.tag));
                let Some(name) = plain.at(part.append_us).or(tagged.as_ref()).filter(|_| is_record(row))
                else {
                    continue;
                };
                if run.as_ref().is_some_and(|(last, _)| last != name) {
                    self.count(side, run.take());
                }
                let (_, need) = run.get_or_insert_with(|| (name.clone(), Need::default()));
                (need.rows, need.newest_ms) = (need.rows + 1, need.newest_ms.max(part.append_us / 1000));
                need.has_binary =
                    need.has_binary || !part.framed.is_some_and(|framed| framed.looks_like_json());
            }
            self.count(side, run);
        }
    }

    fn count(&mut self, side: Side, run: Option<(Name, Need)>) {
        let Some((name, more)) = run else { return };
        if self.0.len() == COUNTED_MAX {
            // Real ids repeat.
            self.0.retain(|_, need| need.rows > 1);
        }
        if self.0.len() < COUNTED_MAX {
            let need = self.0.entry((side, name)).or_default();
            *need = Need {
                rows: need.rows + more.rows,
                newest_ms: need.newest_ms.max(more.newest_ms),
                has_binary: need.has_binary || more.has_binary,
                ..*need
            };
        }
    }
}

/// Asks a registry, and remembers what it did not have.
pub struct Learner {
    pub registry: Arc<dyn Registry>,
    has_subject: BTreeMap<Side, bool>,
    missing: BTreeSet<(Side, Name)>,
}

/// Whether the format looks at the schemas that this side names, and whether it says that they all do.
pub(super) fn reads(format: &Format, side: Side) -> (bool, bool) {
    match side {
        Side::Key => (
            matches!(format.key, KeyFormat::Auto | KeyFormat::Registry) && format.fills_keys(),
            format.key == KeyFormat::Registry,
        ),
        Side::Value => (
            matches!(format.value, ValueFormat::Auto | ValueFormat::Registry),
            format.value == ValueFormat::Registry,
        ),
    }
}

impl Learner {
    pub fn new(registry: Arc<dyn Registry>) -> Learner {
        Learner { registry, has_subject: BTreeMap::new(), missing: BTreeSet::new() }
    }

    /// Adds the needed schemas to `framing`. It asks again for those that it has if `renews` says so.
    pub async fn learn(
        &mut self,
        format: &Format,
        framing: &mut Framing,
        needs: Needs,
        renews: impl Fn(&Name) -> bool,
    ) -> Result<(), LakeError> {
        let mut all = Vec::from_iter(needs.0);
        all.sort_by_key(|(_, need)| std::cmp::Reverse(need.rows));
        for (n, ((side, name), need)) in all.into_iter().enumerate() {
            let is_doubted = framing.side(side).known.contains_key(&name);
            if is_doubted && !renews(&name) {
                continue;
            }
            let found = match n < ASKED_MAX
                && !self.missing.contains(&(side, name.clone()))
                && self.counts(format, side, &name).await?
            {
                true => self.registry.schema(&name, Need { is_doubted, ..need }).await?,
                false => None,
            };
            let schemas = framing.side_mut(side);
            if !found.is_some_and(|found| schemas.add(&name, &found)) && !is_doubted {
                schemas.has_unknown = true;
                self.missing
                    .extend((n < ASKED_MAX && self.missing.len() < COUNTED_MAX).then_some((side, name)));
            }
        }
        Ok(())
    }

    /// Whether a name is taken for one.
    async fn counts(&mut self, format: &Format, side: Side, name: &Name) -> Result<bool, LakeError> {
        let (is_read, is_said) = reads(format, side);
        match name {
            Name::Subject(..) => Ok(true),
            Name::Tag(Tag::Id(_) | Tag::Guid(_)) if is_read && !is_said => {
                match self.has_subject.get(&side) {
                    Some(has) => Ok(*has),
                    None => self
                        .registry
                        .has_subject(side)
                        .await
                        .inspect(|has| _ = self.has_subject.insert(side, *has)),
                }
            }
            Name::Tag(_) => Ok(is_read),
        }
    }
}
