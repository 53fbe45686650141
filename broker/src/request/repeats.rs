//! Finds the partitions that a request names more than once, so that each is looked up once.
//!
//! Invariant: a topic's name is hashed once for each topic entry of the request, not once for each partition.

use protocol::{Str, Uuid};
use std::collections::HashMap;
use std::collections::hash_map::Entry;

/// The same number for all entries of a request that name one topic in one way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Topic(pub usize);

#[derive(Default)]
pub struct Seen<'a> {
    topics: HashMap<(&'a [u8], Uuid), Topic>,
    partitions: HashMap<(Topic, i32), usize>,
}

impl<'a> Seen<'a> {
    /// A version has the name or the id; the other is empty. Topics are numbered from 0 in the order in which they first come.
    pub fn topic(&mut self, name: &'a Str, id: Uuid) -> Topic {
        let next = Topic(self.topics.len());
        *self.topics.entry((name.as_bytes(), id)).or_insert(next)
    }

    /// Partitions are numbered in the same way. `Ok` if this one comes for the first time.
    pub fn partition(&mut self, topic: Topic, partition: i32) -> Result<usize, usize> {
        let next = self.partitions.len();
        match self.partitions.entry((topic, partition)) {
            Entry::Vacant(place) => Ok(*place.insert(next)),
            Entry::Occupied(first) => Err(*first.get()),
        }
    }

    pub fn is_first(&mut self, topic: Topic, partition: i32) -> bool {
        self.partition(topic, partition).is_ok()
    }
}

/// Returns the distinct partitions of these topics, and for each named partition its index in that list.
pub fn distinct<'a>(topics: impl Iterator<Item = (&'a Str, &'a [i32])>) -> (Vec<(String, i32)>, Vec<usize>) {
    let (mut seen, mut parts, mut places) = (Seen::default(), Vec::new(), Vec::new());
    for (name, partitions) in topics {
        let (topic, name) = (seen.topic(name, Uuid::ZERO), name.as_str());
        for p in partitions {
            let place = seen.partition(topic, *p).inspect(|_| parts.push((name.to_string(), *p)));
            places.push(place.unwrap_or_else(|first| first));
        }
    }
    (parts, places)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_the_same_in_every_entry_of_its_topic() {
        let (names, mut seen) = (["a", "b", "a"].map(Str::from), Seen::default());
        let [a, b, again] = names.each_ref().map(|name| seen.topic(name, Uuid::ZERO));
        let told = [(a, 7), (b, 7), (again, 8), (again, 7)].map(|(topic, p)| seen.partition(topic, p));
        assert_eq!(told, [Ok(0), Ok(1), Ok(2), Err(0)]);
    }
}
