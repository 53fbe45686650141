//! When a save counts, and which group offsets a restore takes.
//!
//! Saves are numbered objects that are never overwritten, so they are also the fence against a cluster that was replaced.
//!
//! Invariants:
//! - A save counts only if this cluster made the one before it, and a listing afterwards shows no later one. The listing is needed
//!   because old numbers are deleted, so the write of a cluster that slept can succeed.
//! - No save has an older image than the one before it.
//! - After a save that may not count, the next one is whole.

use metadata::{Image, SaveChange, SaveHead};
use protocol::ids::{TopicId, Uuid};
use wrong::Rule;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Propose this, and answer `Proposed` once the image has it.
    Propose(SaveChange),
    /// Answer `Listed` with the numbers of all saves.
    List,
    /// Answer `Read` with the head of this save, after the image has all that was committed by then.
    Read(u64),
    /// Store the image as it is now, unless the number is taken, and answer `Stored`.
    Store { id: Uuid, number: u64, follows: Option<Uuid> },
    /// The save with this number counts.
    Done(u64),
    /// Begin again later.
    Again(&'static str),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Proposed,
    Listed(Vec<u64>),
    /// `None` if the save is torn.
    Read(Option<SaveHead>),
    Stored {
        at_ms: i64,
    },
}

#[derive(Clone, Debug, Default)]
enum State {
    #[default]
    Idle,
    Announcing,
    Looking,
    /// The numbers that may be the newest whole save, ascending, and the number for the new one.
    Reading {
        left: Vec<u64>,
        number: u64,
    },
    Storing {
        number: u64,
    },
    Confirming {
        number: u64,
        at_ms: i64,
    },
    Ending {
        number: u64,
    },
}

/// The broker that saves. After any failure of an action, the caller begins again.
#[derive(Clone, Debug, Default)]
pub struct Saver {
    state: State,
    /// The id of the save in the making.
    id: Option<Uuid>,
    /// Number and id of the last save, if this broker made it and it counts.
    last: Option<(u64, Uuid)>,
    follows: Option<(u64, Uuid)>,
}

impl Saver {
    /// Begins a save. `fresh` is a random id; `is_whole` asks for a save that needs no earlier one.
    pub fn begin(&mut self, image: &Image, fresh: Uuid, is_whole: bool) -> Action {
        // The id stays while the store fails, because Raft remembers only so many, and a put may still arrive.
        let pending = image.saves.pending.as_ref().map(|p| p.id);
        let id = self.id.filter(|id| pending == Some(*id)).unwrap_or(fresh);
        self.follows = self.last.take().filter(|(_, id)| !is_whole && *id == image.saves.id);
        (self.id, self.state) = (Some(id), State::Announcing);
        Action::Propose(SaveChange::Begin { id })
    }

    pub fn on(&mut self, image: &Image, event: Event) -> Action {
        let id = self.id.unwrap_or_default();
        match (std::mem::take(&mut self.state), event) {
            (State::Announcing, Event::Proposed) => match self.follows {
                Some((number, _)) => self.store(number + 1),
                None => self.go(State::Looking, Action::List),
            },
            (State::Looking, Event::Listed(mut left)) => {
                left.sort_unstable();
                let number = left.last().copied().unwrap_or(0).max(image.saves.number) + 1;
                self.read(left, number)
            }
            (State::Reading { left, number }, Event::Read(None)) => self.read(left, number),
            (State::Reading { number, .. }, Event::Read(Some(head))) => match image.saves.knows(head.id) {
                true if head.version <= image.version => self.store(number),
                // The lake has lost the later saves, and this one is too old for Raft to remember.
                false if head.number < image.saves.number && head.at_ms < image.saves.at_ms => {
                    self.store(number)
                }
                // The same id with a later image: this broker has started from a copy of its folder.
                _ => Action::Propose(SaveChange::Replaced { by: head.cluster_id }),
            },
            (State::Storing { number }, Event::Stored { at_ms }) if wrong::is(Rule::SaveWithoutListing) => {
                self.go(State::Ending { number }, Action::Propose(SaveChange::End { id, number, at_ms }))
            }
            (State::Storing { number }, Event::Stored { at_ms }) => {
                self.go(State::Confirming { number, at_ms }, Action::List)
            }
            (State::Confirming { number, at_ms }, Event::Listed(all))
                if all.iter().max() == Some(&number) =>
            {
                self.go(State::Ending { number }, Action::Propose(SaveChange::End { id, number, at_ms }))
            }
            (State::Ending { number }, Event::Proposed) if image.saves.id == id => {
                (self.last, self.id) = (Some((number, id)), None);
                Action::Done(number)
            }
            (State::Idle, _) => Action::Again("another cluster has taken the lake over"),
            _ => Action::Again("another broker has begun a later save"),
        }
    }

    fn go(&mut self, state: State, action: Action) -> Action {
        self.state = state;
        action
    }

    fn read(&mut self, mut left: Vec<u64>, number: u64) -> Action {
        match left.pop() {
            Some(newest) => self.go(State::Reading { left, number }, Action::Read(newest)),
            None => self.store(number),
        }
    }

    fn store(&mut self, number: u64) -> Action {
        let (id, follows) = (self.id.unwrap_or_default(), self.follows.map(|(_, id)| id));
        self.go(State::Storing { number }, Action::Store { id, number, follows })
    }
}

/// Log start and high watermark of a partition.
pub type Mark = (TopicId, i32, i64, i64);

/// Whether a restore may take group offsets that were read before these marks. If the tables lack records that were there by
/// then, a pipeline would skip input whose output is lost. `has_table` tells the topics whose records go to the lake.
pub fn are_reached(saved: &Image, marks: &[Mark], has_table: impl Fn(TopicId) -> bool) -> bool {
    let is_reached = |(topic, partition, start, end): &Mark| {
        let committed = saved.lake.get(topic).and_then(|t| t.offsets.get(partition));
        !has_table(*topic) || start >= end || committed.is_some_and(|committed| committed >= end)
    };
    marks.iter().all(is_reached) || wrong::is(Rule::NewestGroupOffsets)
}
