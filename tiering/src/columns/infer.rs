//! Infers new columns for values that no column took.
//!
//! Invariants:
//! - The result is a pure function of the existing columns and the observed values, including its order.
//! - Columns are only added.
//! - A path gets a column when at least one row in `SHARE` has it.
//! - The column's type holds every value seen, or most values are numbers and a text column beside it holds them all.
//! - When a type turns out too narrow, the path gets a wider column, which takes over the name.
//! - An object whose keys are ids, or that has more than `MAP_KEYS` keys with one sort of value, is one column of JSON text.
//! - A path that gets no column is reported, so that older rows can be filled in if it gets one later.
//!
//! Called for each batch that is written.

use super::list::{COLUMNS_MAX, Column, Columns, EVERY_KEY, Kind, NewColumn, Role};
use super::names::{Names, VALUE_REST};
use super::observed::{Counts, Observed, Seen, Sort};
use super::passed::Passed;
use super::tally::Tally;
use std::collections::{BTreeMap, BTreeSet};

/// A path that fewer than one in so many rows have gets no column.
const SHARE: u64 = 100;
/// An object with more keys than this, all of one sort, is a map rather than a struct.
const MAP_KEYS: usize = 64;
/// An object with this many keys that are ids is a map. If all of its keys are ids, one is enough.
const MAP_IDS: usize = 8;
/// Keys that at least half of all rows have may exceed the column limit by this factor.
const FREQUENT_ROOM: usize = 4;
/// Rows needed before a key can be judged frequent.
const JUDGED_ROWS: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether strings that are dates or times become columns of dates and times.
    pub dates: bool,
    /// The limit on inferred columns.
    pub columns_max: usize,
}

/// The changes that a batch needs in its table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inferred {
    pub new: Vec<NewColumn>,
    /// Paths that got no column.
    pub passed: Vec<Vec<String>>,
    /// How many of `passed` got no column only because of the column limit.
    pub crowded: usize,
}

pub(super) const NUMBERS: [Sort; 3] = [Sort::Int, Sort::BigInt, Sort::Number];
const TEXTS: [Sort; 4] = [Sort::Text, Sort::Date, Sort::Time, Sort::Json];
const VALUES: [Sort; 9] = [
    Sort::Bool,
    Sort::Int,
    Sort::BigInt,
    Sort::Number,
    Sort::Text,
    Sort::Date,
    Sort::Time,
    Sort::Json,
    Sort::Code,
];

/// The type of a path's plain column, and whether it needs a text column beside it.
pub(super) fn first_kinds(c: &Counts, o: Options) -> (Kind, bool) {
    let (bools, numbers, texts, codes) =
        (c.get(Sort::Bool), c.sum(&NUMBERS), c.sum(&TEXTS), c.get(Sort::Code));
    let number = match (c.get(Sort::Number) > 0, c.get(Sort::BigInt) > 0) {
        (true, true) => None,
        (true, false) => Some(Kind::Double),
        (false, _) => Some(Kind::Long),
    };
    let all = bools + numbers + texts + codes;
    match number {
        _ if bools == all => (Kind::Boolean, false),
        Some(kind) if numbers == all => (kind, false),
        // Codes are digits too, so a numeric column of only the other values would give meaningless sums.
        Some(kind) if codes == 0 && numbers > texts + bools => (kind, true),
        _ if o.dates && c.get(Sort::Date) == all => (Kind::Date, false),
        _ if o.dates && c.get(Sort::Time) == all => (Kind::Timestamptz, false),
        _ => (Kind::String, false),
    }
}

/// The columns of one path.
#[derive(Default)]
struct Path<'a> {
    plain: Option<&'a Column>,
    text: Option<&'a Column>,
}

impl<'a> Path<'a> {
    fn add(&mut self, c: &'a Column) {
        match c.role {
            Role::Plain => self.plain = Some(c),
            Role::Text => self.text = Some(c),
            Role::Extra => {}
        }
    }
}

/// For values that did not fit `plain`: a wider type, and whether a text column is needed. `is_exact`: a double holds every
/// integer in the `long` column exactly.
fn wider(plain: &Column, has_text: bool, c: &Counts, is_exact: bool) -> (Option<Kind>, bool) {
    let others = c.sum(&TEXTS) + c.get(Sort::Bool) + c.get(Sort::Code);
    match plain.kind {
        Kind::String => (None, false),
        Kind::Long if c.get(Sort::Number) > 0 && is_exact => {
            (Some(Kind::Double), !has_text && others + c.get(Sort::BigInt) > 0)
        }
        Kind::Long | Kind::Double => (None, !has_text && c.sum(&VALUES) > 0),
        Kind::Boolean | Kind::Timestamptz | Kind::Date => {
            ((c.sum(&VALUES) > 0).then_some(Kind::String), false)
        }
    }
}

/// An id key that this many rows have is recurring.
const BACK_ROWS: u64 = 3;

/// Whether a key is made by a machine: a UUID, a hash, a long number, a date, a random id.
fn is_id(key: &str) -> bool {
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

/// A bit set of coarse value types, used to tell whether an object's values are alike.
fn class(c: &Counts) -> u8 {
    let bits = [c.get(Sort::Bool), c.sum(&NUMBERS), c.sum(&TEXTS) + c.get(Sort::Code), c.get(Sort::Object)];
    bits.iter().enumerate().fold(0, |all, (i, n)| all | u8::from(*n > 0) << i)
}

fn class_of(kind: Kind) -> u8 {
    match kind {
        Kind::Boolean => 1,
        Kind::Long | Kind::Double => 2,
        Kind::String | Kind::Timestamptz | Kind::Date => 4,
    }
}

/// Keys of an object, and the sorts of values under them.
#[derive(Default)]
struct Keys<'a> {
    names: BTreeSet<&'a str>,
    classes: u8,
}

impl Keys<'_> {
    fn is_map(&self) -> bool {
        let is_many = self.names.len() > MAP_KEYS && self.classes.count_ones() == 1;
        let ids = self.names.iter().filter(|k| is_id(k)).count();
        is_many || ids >= MAP_IDS || (ids > 0 && ids == self.names.len())
    }
}

/// Paths of objects that are maps, the outermost ones.
fn maps<'a>(have: &'a Columns, tally: &'a Tally, unfit: &'a Observed) -> BTreeSet<&'a [String]> {
    let mut keys: BTreeMap<&[String], Keys<'_>> = BTreeMap::new();
    let parents = |s: &'a Seen| (1..s.path.len()).filter_map(|at| s.path.get(..at));
    keys.extend(unfit.seen.iter().flat_map(parents).map(|parent| (parent, Keys::default())));
    for (parent, of) in &mut keys {
        let mut add = |path: &'a [String], class: u8| {
            let Some((key, rest)) = path.get(parent.len()..).and_then(<[_]>::split_first) else { return };
            of.names.insert(key);
            // A deeper path means that this key holds an object.
            of.classes |= if rest.is_empty() { class } else { 8 };
        };
        tally.below(parent).for_each(|(path, counts)| add(path, class(counts)));
        let below = |path: &[String]| path.len() > parent.len() && path.starts_with(parent);
        unfit.seen.iter().filter(|s| below(&s.path)).for_each(|s| add(&s.path, class(&s.counts)));
        let is_one = |c: &&Column| below(&c.path) && c.path.last().is_some_and(|k| k != EVERY_KEY);
        have.living().filter(is_one).for_each(|c| add(&c.path, class_of(c.kind)));
    }
    let mut out: BTreeSet<&[String]> = BTreeSet::new();
    for (path, _) in keys.iter().filter(|(_, k)| k.is_map()) {
        if !(1..path.len()).any(|n| path.get(..n).is_some_and(|p| out.contains(p))) {
            out.insert(path);
        }
    }
    out
}

/// The input of inference.
pub struct Evidence<'a> {
    pub have: &'a Columns,
    /// Values of this batch that no column took. `objects` counts the batch's rows that decoded.
    pub unfit: &'a Observed,
    pub objects: u64,
    /// The same over the batches so far, this one included.
    pub tally: &'a Tally,
    /// Paths that had values before and got no column.
    pub passed: &'a Passed,
}

impl<'a> Evidence<'a> {
    /// Whether enough rows have a path for a column of its own.
    fn is_wanted(&self, s: &Seen) -> bool {
        let (here, ever) = (s.counts.sum(&VALUES), self.tally.of(&s.path).sum(&VALUES));
        // If keys are ids, every record may have different ones, and a few hundred records would fill the table. The outermost
        // object cannot become a map, so there recurring ids are treated as ordinary keys: they may name devices.
        if s.path.iter().any(|key| is_id(key)) && !(s.path.len() == 1 && ever >= BACK_ROWS) {
            return ever * 2 >= self.tally.objects;
        }
        here * SHARE >= self.objects || ever * SHARE >= self.tally.objects
    }

    /// The new paths that fit beside `had` existing columns, the most frequent first.
    fn admitted(
        &self,
        new: impl Iterator<Item = &'a Seen>,
        had: usize,
        o: Options,
    ) -> BTreeSet<&'a [String]> {
        let ever = |s: &Seen| self.tally.of(&s.path).sum(&VALUES);
        let mut new: Vec<&Seen> = new.filter(|s| self.is_wanted(s)).collect();
        new.sort_by_key(|s| std::cmp::Reverse(s.counts.sum(&VALUES).max(ever(s))));
        let has_room = |(n, s): &(usize, &Seen)| {
            let is_frequent = ever(s) * 2 >= self.tally.objects && self.tally.objects >= JUDGED_ROWS;
            let room = if is_frequent { o.columns_max.saturating_mul(FREQUENT_ROOM) } else { o.columns_max };
            had + n < room.min(COLUMNS_MAX)
        };
        new.into_iter().enumerate().filter(has_room).map(|(_, s)| s.path.as_slice()).collect()
    }
}

/// The columns of each path.
fn paths(have: &Columns) -> BTreeMap<&[String], Path<'_>> {
    let mut paths: BTreeMap<&[String], Path<'_>> = BTreeMap::new();
    have.living().for_each(|c| paths.entry(&c.path).or_default().add(c));
    paths
}

/// Wider columns for values that the path's columns do not hold.
fn widen(
    plain: &Column,
    text: Option<&Column>,
    counts: &Counts,
    names: &mut Names,
    is_exact: bool,
) -> impl Iterator<Item = NewColumn> + use<> {
    let (kind, needs_text) = wider(plain, text.is_some(), counts, is_exact);
    let text = needs_text.then(|| beside(plain, names));
    text.into_iter().chain(kind.map(|kind| after(plain, kind, names)))
}

/// The columns to add when older values do not fit a column that was inferred from newer ones. `is_exact` as in `infer`.
pub fn widened(have: &Columns, unfit: &Observed, is_exact: impl Fn(i32) -> bool) -> Vec<NewColumn> {
    let (paths, mut out) = (paths(have), Vec::new());
    let mut names = Names::new(have.list().iter().map(|c| c.name.as_str()));
    for s in unfit.seen.iter().filter(|s| s.counts.sum(&VALUES) > 0) {
        if let Some(Path { plain: Some(plain), text }) = paths.get(s.path.as_slice()) {
            out.extend(widen(plain, *text, &s.counts, &mut names, is_exact(plain.id)));
        }
    }
    out
}

/// The columns to add for values that no column took. `is_exact`: a double holds all values of the column with this id.
pub fn infer(e: &Evidence<'_>, o: Options, is_exact: impl Fn(i32) -> bool) -> Inferred {
    let paths = paths(e.have);
    let maps = maps(e.have, e.tally, e.unfit);
    let mut names = Names::new(e.have.list().iter().map(|c| c.name.as_str()));
    let mut out = Inferred::default();
    let had = e.have.living().filter(|c| !c.path.is_empty()).count();
    for map in &maps {
        let path: Vec<String> = map.iter().cloned().chain([EVERY_KEY.to_string()]).collect();
        if !paths.contains_key(path.as_slice()) {
            let is_late = e.passed.has(&path) || e.have.living().any(|c| c.path.starts_with(map));
            let name = names.primary(map);
            out.new.push(NewColumn { name, path, is_late, ..NewColumn::default() });
        }
    }
    let is_outside =
        |s: &&Seen| !(1..s.path.len()).any(|n| s.path.get(..n).is_some_and(|p| maps.contains(p)));
    let has_plain = |s: &&Seen| paths.get(s.path.as_slice()).is_some_and(|p| p.plain.is_some());
    // A key that had a column before its object turned out to be a map keeps it, and it stays complete.
    let is_seen = |s: &&Seen| s.counts.sum(&VALUES) > 0 && (is_outside(s) || has_plain(s));
    let seen = || e.unfit.seen.iter().filter(is_seen);
    let admitted = e.admitted(seen().filter(|s| !has_plain(s)), had + out.new.len(), o);
    for s in seen() {
        match paths.get(s.path.as_slice()) {
            Some(Path { plain: Some(plain), text }) => {
                out.new.extend(widen(plain, *text, &s.counts, &mut names, is_exact(plain.id)));
            }
            found if admitted.contains(s.path.as_slice()) => {
                let named = found.and_then(|_| e.have.living().filter(|c| c.path == s.path).last());
                let is_late = e.passed.has(&s.path);
                // Include the values of older rows, as far as the tally remembers them.
                let ever = if is_late { s.counts.plus(&e.tally.of(&s.path)) } else { s.counts };
                let is_late = is_late || had_objects(&s.path, e.have, e.passed);
                out.new.extend(first(s, &ever, named, is_late, &mut names, o));
            }
            _ => {
                out.crowded += usize::from(e.is_wanted(s));
                out.passed.push(s.path.clone());
            }
        }
    }
    out
}

/// Whether older rows may have objects at this path, which a string column would also hold.
pub(super) fn had_objects(path: &[String], have: &Columns, passed: &Passed) -> bool {
    let keys = path.strip_suffix(&[EVERY_KEY.to_string()]).unwrap_or(path);
    let whole: Vec<String> = keys.iter().cloned().chain([EVERY_KEY.to_string()]).collect();
    passed.has(&whole) || have.living().any(|c| c.path.len() > keys.len() && c.path.starts_with(keys))
}

/// The first columns of a path. `named`: a column that the user named for this path under another name.
fn first(
    s: &Seen,
    ever: &Counts,
    named: Option<&Column>,
    is_late: bool,
    names: &mut Names,
    o: Options,
) -> Vec<NewColumn> {
    let (kind, has_text) = first_kinds(ever, o);
    let after = named.map(|c| c.id);
    let path = s.path.clone();
    let plain =
        NewColumn { name: names.primary(&s.path), path, kind, after, is_late, ..NewColumn::default() };
    let text = has_text.then(|| NewColumn {
        name: names.conflict(&plain.name, 2),
        kind: Kind::String,
        role: Role::Text,
        ..plain.clone()
    });
    [plain].into_iter().chain(text).collect()
}

/// A column that will take the plain one's name.
pub(super) fn after(plain: &Column, kind: Kind, names: &mut Names) -> NewColumn {
    NewColumn {
        name: names.conflict(&plain.name, 2),
        path: plain.path.clone(),
        kind,
        after: Some(plain.id),
        takes_name: true,
        ..NewColumn::default()
    }
}

/// A text column beside `plain`, which holds every value of the path.
fn beside(plain: &Column, names: &mut Names) -> NewColumn {
    NewColumn { kind: Kind::String, role: Role::Text, takes_name: false, ..after(plain, Kind::String, names) }
}

/// The columns that a table of format version 1 needs to be complete. That version put values that did not fit a path's first
/// column into further columns, so no column has them all.
pub fn overdue(have: &Columns, is_exact: impl Fn(i32) -> bool) -> Vec<NewColumn> {
    let mut names = Names::new(have.list().iter().map(|c| c.name.as_str()));
    let (paths, mut out) = (paths(have), Vec::new());
    for path in paths.values() {
        let Some(plain) = path.plain else { continue };
        let is_rest = |c: &&Column| {
            let number = c.name.strip_prefix(&plain.name).and_then(|rest| rest.strip_prefix("__"));
            c.role == Role::Extra && c.path == plain.path && number.is_some_and(|n| n.parse::<u32>().is_ok())
        };
        let rest: Vec<Kind> = have.living().filter(is_rest).map(|c| c.kind).collect();
        let (has_double, has_string) = (rest.contains(&Kind::Double), rest.contains(&Kind::String));
        let is_number = matches!(plain.kind, Kind::Long | Kind::Double);
        if !is_number && !rest.is_empty() && plain.after.is_none() {
            out.push(after(plain, Kind::String, &mut names));
        }
        let is_wide = plain.kind != Kind::Long || !has_double;
        if is_number && path.text.is_none() && (has_string || (!is_wide && !is_exact(plain.id))) {
            out.push(beside(plain, &mut names));
        }
        if is_number && !is_wide && is_exact(plain.id) {
            out.push(after(plain, Kind::Double, &mut names));
        }
    }
    out
}

/// The `value_rest` column: it holds what no other column took, in a table without raw values.
pub fn rest_column() -> NewColumn {
    NewColumn { name: VALUE_REST.to_string(), kind: Kind::String, ..NewColumn::default() }
}

#[cfg(test)]
#[path = "infer_test.rs"]
mod tests;
