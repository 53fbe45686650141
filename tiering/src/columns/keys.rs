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
    let is_hex = key.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-');
    let b = key.as_bytes();
    // Count switches between letters and digits per word, so that `co2_h2o` is not an id.
    let turns = |word: &[u8]| {
        word.windows(2).filter(|w| w.iter().filter(|b| b.is_ascii_digit()).count() == 1).count()
    };
    let turns = b.split(|b| !b.is_ascii_alphanumeric()).map(turns).max().unwrap_or(0);
    let is_whole = !b.is_empty() && b.iter().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'));
    match key.len() {
        5.. if digits == key.len() => true,
        10 => super::time::date(b).is_some(),
        16.. if is_hex && digits > 0 => true,
        12.. => is_whole && turns >= 4,
        _ => false,
    }
}

/// Whether a key is an id or an address, and so no name of a field.
pub fn is_made_up(key: &str) -> bool {
    let is_mail = key.split_once('@').is_some_and(|(user, host)| !user.is_empty() && host.contains('.'));
    is_id(key) || is_mail || key.parse::<std::net::IpAddr>().is_ok()
}

/// The keys of an object.
#[derive(Default)]
pub struct Keys<'a> {
    /// How often each came.
    pub counts: BTreeMap<&'a str, u64>,
    /// A bit for each coarse type of their values.
    pub classes: u8,
    /// How many objects had keys without a column.
    pub objects: u64,
}

impl<'a> Keys<'a> {
    /// A key may be added several times, once for each path through it.
    pub fn add(&mut self, key: &'a str, class: u8, count: u64) {
        let most = self.counts.entry(key).or_default();
        (*most, self.classes) = (count.max(*most), self.classes | class);
    }

    /// How many keys came only once.
    pub fn single(&self) -> u64 {
        self.counts.values().filter(|count| **count == 1).count() as u64
    }

    /// Whether its keys are made up, or do not repeat from object to object.
    pub fn is_map(&self) -> bool {
        let ids = self.counts.keys().filter(|key| is_made_up(key)).count();
        let single = self.single();
        let is_ever_new = self.objects.min(single) >= JUDGED_OBJECTS && single * 2 >= self.objects;
        is_ever_new || ids >= MAP_IDS || (ids > 0 && ids == self.counts.len())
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
