//! Decides what must be done until each stored table is *home*, in the topic of its name, and no topic is loose.
//!
//! Topics cannot be renamed. So a rename only changes the catalog, which leaves the table *away*, and its rows are copied
//! afterwards. Each chore ends with one change of the catalog, so any process can go on after a crash.

use super::definition::Bookmarks;
use super::log::{Position, ViewsState};
use super::schedule::SILENCE_MS;
use crate::error::{Result, fail};
use std::collections::BTreeMap;

/// For this long, chores are left to the session that has caused them. And a table that another has replaced is not copied
/// yet, because mostly it is dropped at once.
const GRACE_MS: i64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Chore {
    /// Delete this loose topic.
    Sweep(String),
    /// Copy this table to the topic of its name.
    BringHome(String),
    /// Copy this table to a staging topic, because tables have swapped their names.
    Park(String),
    /// Somebody else is filling the topic.
    Wait,
}

impl ViewsState {
    pub fn is_away(&self, key: &str) -> bool {
        self.topic_of(key) != key
    }

    /// Whether a topic is SQL's, but has not the table of its name.
    pub fn is_between_names(&self, topic: &str, id: &str) -> bool {
        let holder =
            self.holder(topic).filter(|holder| self.is_away(holder)).and_then(|holder| self.schedule(holder));
        holder.is_some_and(|schedule| schedule.id == id)
            || self.loose.get(topic).is_some_and(|loose| loose.id.as_ref().is_none_or(|own| own == id))
    }

    /// The places in a table's topic at which others go on reading. A copy must tell where they are in it.
    pub fn bookmarks(&self, key: &str) -> Bookmarks {
        let Some(table) = self.schedule(key) else { return Bookmarks::new() };
        let mut bookmarks = Bookmarks::from([(table.id.clone(), BTreeMap::new())]);

        for Position { topic_id, offsets } in
            self.definitions.keys().filter_map(|reader| self.run(reader)?.position.as_ref())
        {
            if let Some(earlier) = table.bookmarks.get(topic_id) {
                bookmarks.insert(topic_id.clone(), earlier.clone());
            } else if let Some(own) = bookmarks.get_mut(topic_id) {
                own.extend(offsets.values().map(|offset| (*offset, *offset)));
            }
        }
        bookmarks
    }

    /// By partition, where `reader` goes on in `source`, whose topic has this id now.
    pub fn unread_from(&self, reader: &str, source: &str, topic_id: &str) -> Result<BTreeMap<i32, i64>> {
        let mut last = self.run(reader).and_then(|run| run.position.clone()).unwrap_or_default();
        if last.topic_id == topic_id {
            return Ok(last.offsets);
        }

        // Unless the source was only renamed, it was made anew, and all its rows are new.
        let copied =
            self.schedule(self.base_key(source)).and_then(|table| table.bookmarks.get(&last.topic_id));
        let Some(places) = copied else { return Ok(BTreeMap::new()) };
        for offset in last.offsets.values_mut() {
            let Some(place) = places.get(offset) else {
                fail!(
                    WRONG_STATE,
                    "{source} was renamed during a run, so it is unknown which of its rows are new"
                )
            };
            *offset = *place;
        }
        Ok(last.offsets)
    }

    pub fn is_being_filled(&self, topic: &str, now_ms: i64) -> bool {
        let seen_ms = self.attempts.get(topic).map_or(0, |attempt| attempt.seen_ms);
        self.loose
            .get(topic)
            .is_some_and(|loose| loose.claim.is_some() && now_ms < loose.since_ms.max(seen_ms) + SILENCE_MS)
    }

    /// The next step until the topic of this name has the table of this name, or does not exist.
    pub fn next_chore(&self, name: &str, now_ms: i64) -> Option<Chore> {
        let mut topic = name;
        loop {
            if self.loose.contains_key(topic) {
                return Some(if self.is_being_filled(topic, now_ms) {
                    Chore::Wait
                } else {
                    Chore::Sweep(topic.into())
                });
            }

            // A table that is in the way must go home first, and so must one that is in that one's way.
            match self.holder(topic) {
                None => return self.is_away(topic).then(|| Chore::BringHome(topic.into())),
                Some(holder) if holder == topic => return None,
                Some(holder) if holder == name => return Some(Chore::Park(name.into())),
                Some(holder) => topic = holder,
            }
        }
    }

    /// Whether the chores of this name should follow a statement at once: not if they would copy a replaced table.
    pub fn is_urgent(&self, name: &str) -> bool {
        let is_replaced = |key: &str| self.is_away(key) && self.definitions.contains_key(self.topic_of(key));
        !is_replaced(name) && !self.holder(name).is_some_and(is_replaced)
    }

    /// The names whose chores nobody seems to do.
    pub fn neglected(&self, now_ms: i64) -> Vec<String> {
        let loose = self.loose.iter().map(|(topic, loose)| (topic, loose.since_ms));
        let away = self
            .definitions
            .keys()
            .filter_map(|key| Some((key, self.schedule(key)?.away.as_ref()?.since_ms)));
        let overdue = loose
            .chain(away)
            .filter(|(_, since_ms)| now_ms >= since_ms + GRACE_MS)
            .map(|(name, _)| name.clone());
        overdue.filter(|name| self.next_chore(name, now_ms) != Some(Chore::Wait)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::edit::{Edit, Found};
    use super::super::log::LooseTopic;
    use super::super::log::tests::scheduled;
    use super::*;
    use std::collections::BTreeMap;

    const NAMES: [&str; 4] = ["a", "b", "c", "d"];

    /// The catalog, and by topic the serial of the table whose rows it has.
    #[derive(Clone)]
    struct World {
        state: ViewsState,
        topics: BTreeMap<String, String>,
    }

    impl World {
        fn copy(&mut self, key: &str, topic: &str) {
            let rows = self.topics[self.state.topic_of(key)].clone();
            assert_eq!(self.topics.insert(topic.into(), rows), None);
            self.state.loose.insert(
                topic.into(),
                LooseTopic { id: Some("id".into()), claim: Some("mine".into()), since_ms: 0 },
            );
            self.state.hand_over(topic, "mine", key, 0).unwrap();
        }

        /// False if there is no chore.
        fn step(&mut self) -> bool {
            let Some(name) = self.state.neglected(GRACE_MS).pop() else { return false };
            match self.state.next_chore(&name, GRACE_MS).unwrap() {
                Chore::Sweep(topic) => {
                    assert!(self.topics.remove(&topic).is_some() && self.state.loose.remove(&topic).is_some())
                }
                Chore::BringHome(key) => self.copy(&key, &key),
                Chore::Park(key) => self.copy(&key, &format!("staged_{}", self.topics.len())),
                Chore::Wait => panic!("nobody fills a topic"),
            }

            for (key, table) in &self.state.definitions {
                assert_eq!(self.topics[self.state.topic_of(key)], table.serial);
            }
            true
        }

        fn explore(&self, depth: usize) {
            let mut settled = self.clone();
            assert!((0..20).any(|_| !settled.step()));
            assert!(
                settled.topics.keys().eq(settled.state.definitions.keys())
                    && NAMES.iter().all(|name| !settled.state.is_away(name))
            );
            if depth == 0 {
                return;
            }

            let mut stepped = self.clone();
            if stepped.step() {
                stepped.explore(depth - 1);
            }
            for (key, table) in &self.state.definitions {
                let found = Found { key: key.clone(), serial: table.serial.clone() };
                let renames = NAMES
                    .iter()
                    .filter(|to| *to != key)
                    .map(|to| Edit::Rename { from: found.clone(), to: to.to_string() });
                for edit in renames.chain([Edit::Drop(found.clone())]) {
                    let mut next = self.clone();
                    if next.state.edit(&edit, 0).is_ok() {
                        next.explore(depth - 1);
                    }
                }
            }
        }
    }

    #[test]
    fn after_any_renames_and_drops_each_table_gets_home_with_its_own_rows() {
        let mut state = ViewsState::default();
        state.definitions.extend(["a", "b", "c"].map(|name| (name.into(), scheduled(name, None))));
        let topics = state.definitions.keys().map(|name| (name.clone(), name.clone())).collect();
        World { state, topics }.explore(5);
    }

    #[test]
    fn a_claim_holds_until_its_owner_is_silent() {
        let mut state = ViewsState::default();
        state.loose.insert("a".into(), LooseTopic { id: None, claim: Some("other".into()), since_ms: 0 });

        assert_eq!(state.next_chore("a", SILENCE_MS - 1), Some(Chore::Wait));
        assert_eq!(state.next_chore("a", SILENCE_MS), Some(Chore::Sweep("a".into())));
    }
}
