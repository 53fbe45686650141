//! Tells an object that is used as a map from one whose keys are the names of fields.
//!
//! Invariant: the answer is a pure function of the keys and their counts.
//!
//! Called by `infer` and `inner`.

use std::collections::BTreeMap;

/// A path that fewer than one in so many rows have gets no column.
pub const SHARE: u64 = 100;
/// An object with more keys than this, all with one class of values, gets a column of JSON text.
const MANY_KEYS: usize = 64;
/// An object with this many keys that are ids is a map. If all of its keys are ids, one is enough.
const MAP_IDS: usize = 8;
/// Objects with new keys that are needed to see that keys do not repeat.
pub const JUDGED_OBJECTS: u64 = 8;

/// Whether a key is made by a machine: a UUID, a hash, a long number, a date, a random id.
pub fn is_id(key: &str) -> bool {
    let digits = key.bytes().filter(u8::is_ascii_digit).count();
    let is_hex = key.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');

    match key.len() {
        5.. if digits == key.len() => true,
        10 => super::time::date(key.as_bytes()).is_some(),
        16.. if is_hex && digits > 0 => true,
        12.. => looks_random(key.as_bytes()),
        _ => false,
    }
}

/// Whether a key is one token that often switches between letters and digits.
fn looks_random(key: &[u8]) -> bool {
    let is_token = key.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));

    // Switches are counted per word, so that `co2_h2o` is not an id.
    let mut words = key.split(|byte| !byte.is_ascii_alphanumeric());
    is_token && words.any(|word| letter_digit_switches(word) >= 4)
}

fn letter_digit_switches(word: &[u8]) -> usize {
    let neighbours = word.iter().zip(word.iter().skip(1));
    neighbours.filter(|(left, right)| left.is_ascii_digit() != right.is_ascii_digit()).count()
}

/// Whether a key is an id or an address, and so no name of a field.
pub fn is_made_up(key: &str) -> bool {
    let is_mail = key.split_once('@').is_some_and(|(user, host)| !user.is_empty() && host.contains('.'));
    is_id(key) || is_mail || key.parse::<std::net::IpAddr>().is_ok()
}

/// The keys of an object.
#[derive(Default)]
pub struct ObjectKeys<'a> {
    /// How often each key came.
    pub counts: BTreeMap<&'a str, u64>,
    /// A bit for each coarse type of their values.
    pub classes: u8,
    /// How many objects had keys without a column.
    pub objects: u64,
}

impl<'a> ObjectKeys<'a> {
    /// Notes a key. It may be added several times, once for each path through it, and keeps its highest count.
    pub fn add(&mut self, key: &'a str, classes: u8, count: u64) {
        let highest = self.counts.entry(key).or_default();
        *highest = count.max(*highest);
        self.classes |= classes;
    }

    /// How many keys came only once.
    pub fn seen_once(&self) -> u64 {
        self.counts.values().filter(|count| **count == 1).count() as u64
    }

    /// Whether its keys are made up, or do not repeat from object to object.
    pub fn is_map(&self) -> bool {
        let ids = self.counts.keys().filter(|key| is_made_up(key)).count();
        let seen_once = self.seen_once();
        let keeps_bringing_keys =
            self.objects.min(seen_once) >= JUDGED_OBJECTS && seen_once * 2 >= self.objects;
        keeps_bringing_keys || ids >= MAP_IDS || (ids > 0 && ids == self.counts.len())
    }

    /// Whether a map may take the place of a struct. Keys that most objects have would lose their own types in it, so beside them
    /// nearly every object must bring a new one.
    pub fn is_only_map(&self) -> bool {
        let is_field =
            |(key, count): (&&str, &u64)| *count >= 3 && count * 2 > self.objects && !is_made_up(key);
        let others = self.counts.iter().filter(|key| !is_field(*key)).count();
        self.is_map() && (others == self.counts.len() || others as u64 * 10 >= self.objects * 9)
    }

    /// Whether it has so many keys with values of one class that it may be a map.
    pub fn has_many(&self) -> bool {
        self.counts.len() > MANY_KEYS && self.classes.count_ones() == 1
    }
}
