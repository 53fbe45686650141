//! The steps that bring one entry of an outer catalog in line with the table's record in Raft.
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
pub enum Origin {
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
pub struct Entry {
    /// The URI of the metadata file that it shows; empty if it is no Iceberg table.
    pub file: String,
    pub origin: Origin,
}

/// What Raft says about a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The URI of the table's current metadata file.
    File(String),
    /// No table is published under it.
    Nothing,
    /// It is not the caller's to change.
    NotInCharge,
}

/// How a pass ends without a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    InSync,
    /// Somebody else's table has the name.
    Taken,
    NotInCharge,
}

/// What the caller does next. All but the reads end the pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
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
    Done(Outcome),
}

#[derive(Clone, Debug, Default)]
pub struct Pass {
    /// `Some(None)`: there is no entry.
    entry: Option<Option<Entry>>,
    /// With whether it is known to be current.
    record: Option<(Record, bool)>,
}

/// Compares the versions of two metadata files. `None` if they are not of the same table.
pub(super) fn compare(a: &str, b: &str) -> Option<std::cmp::Ordering> {
    let (of_a, of_b) = (a.rsplit_once('/')?.0, b.rsplit_once('/')?.0);
    (of_a == of_b).then_some(parse_metadata_file(a)?.cmp(&parse_metadata_file(b)?))
}

impl Pass {
    pub fn read_entry(&mut self, entry: Option<Entry>) {
        self.entry = Some(entry);
    }

    pub fn read_record(&mut self, record: Record, is_current: bool) {
        self.record = Some((record, is_current));
    }

    pub fn step(&self) -> Step {
        let (entry, (record, is_current)) = match (&self.entry, &self.record) {
            (None, None) if wrong::is(Rule::RaftReadBeforeEntry) => {
                return Step::ReadRecord { is_current: true };
            }
            (None, _) => return Step::ReadEntry,
            (Some(_), None) => return Step::ReadRecord { is_current: false },
            (Some(entry), Some(record)) => (entry, record),
        };
        let if_current = |step| if *is_current { step } else { Step::ReadRecord { is_current: true } };
        match (entry, record) {
            (_, Record::NotInCharge) => Step::Done(Outcome::NotInCharge),
            (None, Record::Nothing) => Step::Done(Outcome::InSync),
            (None, Record::File(file)) => if_current(Step::Create { file: file.clone() }),
            (Some(Entry { origin: Origin::Other, .. }), _)
            | (Some(Entry { origin: Origin::ByHand, .. }), Record::Nothing) => Step::Done(Outcome::Taken),
            (Some(_), Record::Nothing) => if_current(Step::Delete),
            (Some(e), Record::File(file)) if e.file == *file && e.origin == Origin::Ours => {
                Step::Done(Outcome::InSync)
            }
            (Some(e), Record::File(file)) => {
                let order = compare(&e.file, file);
                let is_unknown = e.file != *file && order.is_some_and(|o| o.is_ge());
                let update = Step::Update {
                    file: file.clone(),
                    is_foreign: e.origin == Origin::Changed || is_unknown,
                    is_conditional: !wrong::is(Rule::NoVersionId),
                };
                let is_older = e.origin != Origin::Changed && order.is_some_and(|o| o.is_lt());
                if is_older { update } else { if_current(update) }
            }
        }
    }
}
