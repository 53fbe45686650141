//! Stand-ins for names in a request that are too long for a topic, a group or a transactional id.
//!
//! Invariants:
//! - A handler sees a stand-in that begins like the name and is only a few bytes too long. So it is refused as the name would be,
//!   but costs no more to copy or compare than a valid name.
//! - Equal names have equal stand-ins, and different names have different ones.
//! - The response has the client's own name again, because clients look up their results by it.
//!
//! Filled by `Reader`, read by `Writer`.

use super::Str;
use std::collections::BTreeMap;

/// Bytes of a topic's name, as in Kafka.
pub const TOPIC_NAME_MAX: usize = 249;
/// Bytes of a group's id.
pub const GROUP_ID_MAX: usize = 4 * 1024;
/// Bytes of a transactional id.
pub const TRANSACTIONAL_ID_MAX: usize = 4 * 1024;

// `Writer` looks for a stand-in only among texts that are longer than a topic's name.
const _: () = assert!(TOPIC_NAME_MAX <= GROUP_ID_MAX && TOPIC_NAME_MAX <= TRANSACTIONAL_ID_MAX);

/// The long names of one request. They are copies, so they do not keep its frame alive.
#[derive(Debug, Default)]
pub struct LongNames {
    /// Keyed by the name and the limit that it exceeds, because one text can be too long for both a topic and a group.
    stand_ins: BTreeMap<(Str, usize), Str>,
    names: BTreeMap<Str, Str>,
}

impl LongNames {
    /// What stands for `name`, which has more than `max` bytes. It has more than `max` bytes, too, and at most 20 more.
    pub(super) fn stand_in(&mut self, name: &Str, max: usize) -> Str {
        if let Some(known) = self.stand_ins.get(&(name.clone(), max)) {
            return known.clone();
        }
        let head = name.get(..name.floor_char_boundary(max)).unwrap_or_default();
        let stand_in = Str::from(format!("{head}... ({})", self.names.len() + 1));
        let name = name.to_owned_str();
        self.stand_ins.insert((name.clone(), max), stand_in.clone());
        self.names.insert(stand_in.clone(), name);
        stand_in
    }

    /// The client's name if `text` is a stand-in, else `text`.
    pub(super) fn restored<'a>(&'a self, text: &'a Str) -> &'a Str {
        self.names.get(text).unwrap_or(text)
    }

    /// Bytes of the names.
    pub fn bytes(&self) -> usize {
        self.names.iter().map(|(stand_in, name)| stand_in.len() + name.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stand_in_is_short_too_long_and_its_names_own() {
        let mut all = LongNames::default();
        let names = ["a".repeat(30_000), "a".repeat(250), "\u{10000}".repeat(63)].map(Str::from);
        let stand_ins = names.each_ref().map(|name| all.stand_in(name, TOPIC_NAME_MAX));
        for (name, stand_in) in names.iter().zip(&stand_ins) {
            assert!((TOPIC_NAME_MAX + 1..=TOPIC_NAME_MAX + 20).contains(&stand_in.len()), "{stand_in}");
            assert_eq!(stand_in.as_bytes()[..245], name.as_bytes()[..245], "rights on a prefix see the same");
            assert_eq!(all.restored(stand_in), name);
            assert_eq!(all.stand_in(name, TOPIC_NAME_MAX), *stand_in);
        }
        assert!(all.stand_in(&names[0], GROUP_ID_MAX).len() > GROUP_ID_MAX);
        assert_eq!(all.restored(&"other".into()), &"other");
    }
}
