//! The steps that bring one entry of an outer catalog in line with the table's record in Raft.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*. `wrong::is`
//! is false unless a test plants that bug, to check that it is found.
//!
//! An *image* is a broker's copy of the metadata in Raft, and may lag behind it.
//!
//! Invariants:
//! - The entry is read before the record, and replaced only if it is still the one that was read. So it never goes back.
//! - Any change but to a newer version of the same table needs a record that is known to be current.
//! - An entry of somebody else's table is never changed.
//!
//! After a conflict or an unknown outcome, the caller begins a new pass.

use tiering::layout::parse_metadata_file;
use wrong::Rule;

/// Who made an entry as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryOrigin {
    /// A broker of this cluster.
    Ours,
    /// It was ours, and an engine has committed through it.
    Changed,
    /// Somebody has registered a table of this lake.
    ByHand,
    /// Its table is outside of this lake.
    Other,
}

/// What an outer catalog has under a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogEntry {
    /// The URI of the metadata file that it shows; empty if it is no Iceberg table.
    pub file: String,
    pub origin: EntryOrigin,
}

/// What Raft says about a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RaftRecord {
    /// The URI of the table's current metadata file.
    File(String),
    /// No table is published under it.
    Nothing,
    /// It is not the caller's to change.
    NotInCharge,
}

/// How a pass ends without a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PassOutcome {
    InSync,
    /// Somebody else's table has the name.
    Taken,
    NotInCharge,
}

/// What the caller does next. All but the reads end the pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PassStep {
    ReadEntry,
    /// With `is_current`, from an image that has all that was committed before this step.
    ReadRecord {
        is_current: bool,
    },
    Create {
        file: String,
    },
    /// `is_foreign`: this undoes a commit that the cluster has not made. `is_conditional`: it must fail if the entry has changed.
    Update {
        file: String,
        is_foreign: bool,
        is_conditional: bool,
    },
    Delete,
    Done(PassOutcome),
}

/// What one attempt to bring an entry up to date has read so far.
#[derive(Clone, Debug, Default)]
pub struct PublishPass {
    /// `None` until the catalog was read, and `Some(None)` if it has no entry.
    entry: Option<Option<CatalogEntry>>,
    record: Option<RaftRecord>,
    /// The record is from an image that had all that was committed before it was asked for.
    is_record_current: bool,
}

/// Compares the versions in the names of two metadata files. `None` if they are not of the same table, or if a name is
/// not of the form `<version>-<uuid>.metadata.json`.
pub(super) fn compare_versions(left: &str, right: &str) -> Option<std::cmp::Ordering> {
    let (left_folder, _) = left.rsplit_once('/')?;
    let (right_folder, _) = right.rsplit_once('/')?;
    if left_folder != right_folder {
        return None;
    }
    Some(parse_metadata_file(left)?.cmp(&parse_metadata_file(right)?))
}

impl PublishPass {
    pub fn read_entry(&mut self, entry: Option<CatalogEntry>) {
        self.entry = Some(entry);
    }

    pub fn read_record(&mut self, record: RaftRecord, is_current: bool) {
        self.record = Some(record);
        self.is_record_current = is_current;
    }

    /// Decides what the caller does next.
    pub fn step(&self) -> PassStep {
        let (entry, record) = match (&self.entry, &self.record) {
            (None, None) if wrong::is(Rule::RaftReadBeforeEntry) => {
                return PassStep::ReadRecord { is_current: true };
            }
            (None, _) => return PassStep::ReadEntry,
            (Some(_), None) => return PassStep::ReadRecord { is_current: false },
            (Some(entry), Some(record)) => (entry, record),
        };

        let if_current =
            |step| if self.is_record_current { step } else { PassStep::ReadRecord { is_current: true } };
        match (entry, record) {
            (_, RaftRecord::NotInCharge) => PassStep::Done(PassOutcome::NotInCharge),
            (None, RaftRecord::Nothing) => PassStep::Done(PassOutcome::InSync),
            (None, RaftRecord::File(file)) => if_current(PassStep::Create { file: file.clone() }),
            (Some(CatalogEntry { origin: EntryOrigin::Other, .. }), _)
            | (Some(CatalogEntry { origin: EntryOrigin::ByHand, .. }), RaftRecord::Nothing) => {
                PassStep::Done(PassOutcome::Taken)
            }
            (Some(_), RaftRecord::Nothing) => if_current(PassStep::Delete),
            (Some(entry), RaftRecord::File(file))
                if entry.file == *file && entry.origin == EntryOrigin::Ours =>
            {
                PassStep::Done(PassOutcome::InSync)
            }
            (Some(entry), RaftRecord::File(file)) => {
                let order = compare_versions(&entry.file, file);
                let is_unknown_version = entry.file != *file && order.is_some_and(|order| order.is_ge());
                let update = PassStep::Update {
                    file: file.clone(),
                    is_foreign: entry.origin == EntryOrigin::Changed || is_unknown_version,
                    is_conditional: !wrong::is(Rule::NoVersionId),
                };

                // Even a stale record may move an entry forward. Any other change could undo a newer version.
                let is_older =
                    entry.origin != EntryOrigin::Changed && order.is_some_and(|order| order.is_lt());
                if is_older { update } else { if_current(update) }
            }
        }
    }
}
