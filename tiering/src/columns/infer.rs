//! Infers new columns for values that no column took.
//!
//! Invariants:
//! - The result is a pure function of the existing columns and the observed values, including its order.
//! - Columns are only added.
//! - A path gets a column when at least one row in `SHARE` has it.
//! - The column's type holds every value seen, or most values are numbers and a text column beside it holds them all.
//! - An object that may be a map is one column of JSON text. Those of its keys that repeat get columns beside it.
//! - A path that gets no column is reported, so that older rows can be filled in if it gets one later.
//!
//! Called for each batch that is written. `revise` has the changes to existing columns, and `inner` what is in containers.

use super::decide;
pub use super::decide::Options;
use super::inner::{Inferrer, Survey};
use super::keys::{JUDGED_OBJECTS, Keys, SHARE, is_id, is_made_up};
use super::kind::{Kind, Nesting};
use super::list::{COLUMNS_MAX, Column, Columns, EVERY_KEY, NewColumn, Role};
use super::names::VALUE_REST;
use super::observed::{Counts, Observed, Seen, Sort};
use super::passed::Passed;
use super::path::{entered, is_inner, joined};
pub use super::revise::Inferred;
use super::revise::{Reviser, after, container_of};
use super::tally::Tally;
use std::collections::BTreeSet;

/// Keys that at least half of all rows have may exceed the column limit by this factor. So may the columns in containers.
const FREQUENT_ROOM: usize = 4;
/// Rows needed before a key can be judged frequent.
const JUDGED_ROWS: u64 = 20;
/// A key that this many rows have is recurring.
const BACK_ROWS: u64 = 3;
/// In an object that may be a map, a key repeats if one in so many of these objects has it.
const REPEATING_SHARE: u64 = 20;

/// A bit set of coarse value types, used to tell whether an object's values are alike.
fn class(c: &Counts) -> u8 {
    let (bools, numbers) = (c.get(Sort::Bool), c.sum(&[Sort::Int, Sort::BigInt, Sort::Number]));
    let bits = [bools, numbers, c.values() - bools - numbers, c.get(Sort::Object)];
    bits.iter().enumerate().fold(0, |all, (i, n)| all | u8::from(*n > 0) << i)
}

fn class_of(kind: Kind) -> u8 {
    match kind {
        Kind::Boolean => 1,
        kind if kind.is_number() => 2,
        _ => 4,
    }
}

/// The input of inference.
pub struct Evidence<'a> {
    /// Marked (`Format::marked`).
    pub have: &'a Columns,
    /// Values of this batch that no column took. `objects` counts the batch's rows that decoded.
    pub unfit: &'a Observed,
    pub objects: u64,
    /// The same over the batches so far, this one included.
    pub tally: &'a Tally,
    /// Paths that had values before and got no column.
    pub passed: &'a Passed,
}

type Maps<'a> = BTreeSet<&'a [String]>;

/// The map that a path is in.
fn map_of<'a>(maps: &Maps<'a>, path: &[String]) -> Option<&'a [String]> {
    (1..path.len()).find_map(|n| maps.get(path.get(..n)?).copied())
}

impl<'a> Evidence<'a> {
    /// The values outside containers.
    fn outer(&self) -> impl Iterator<Item = &'a Seen> + use<'a> {
        self.unfit.seen.iter().filter(|s| !is_inner(&s.path))
    }

    /// Paths of objects that have a column as a whole or need one, the outermost ones.
    fn maps(&self) -> Maps<'a> {
        let whole = |c: &'a Column| c.path.split_last().filter(|(k, _)| *k == EVERY_KEY && !c.is_asked);
        let mut out: Maps<'a> = self.have.outer().filter_map(whole).map(|(_, keys)| keys).collect();
        let parents = |s: &'a Seen| (1..s.path.len()).filter_map(|at| s.path.get(..at));
        let parents: Maps<'a> = self.outer().flat_map(parents).collect();
        for parent in parents {
            if !out.contains(parent) && map_of(&out, parent).is_none() && self.is_map(parent) {
                out.insert(parent);
            }
        }
        out
    }

    fn is_map(&self, parent: &[String]) -> bool {
        let objects = self.tally.of(parent).get(Sort::Object);
        let is_common = objects * SHARE >= self.tally.rows;
        let mut keys = Keys { objects: if is_common { objects } else { 0 }, ..Keys::default() };
        let below = |path: &[String]| path.len() > parent.len() && path.starts_with(parent);
        let counted = self
            .tally
            .below(parent)
            .chain(self.outer().filter(|s| below(&s.path)).map(|s| (&s.path, &s.counts)));
        let counted = counted.map(|(path, c)| (path, class(c), c.values() + c.get(Sort::Object)));
        let is_one = |c: &&Column| {
            below(&c.path) && c.role != Role::List && c.path.last().is_some_and(|k| k != EVERY_KEY)
        };
        for (path, class, count) in
            counted.chain(self.have.outer().filter(is_one).map(|c| (&c.path, class_of(c.kind), 0)))
        {
            if let Some((key, rest)) = path.get(parent.len()..).and_then(<[_]>::split_first) {
                // A deeper path means that this key holds an object.
                keys.add(key, if rest.is_empty() { class } else { 8 }, count);
            }
        }
        keys.is_map() || keys.has_many()
    }

    fn has_only_empty_objects(&self, s: &Seen) -> bool {
        let is_below = |other: &Seen| other.path.len() > s.path.len() && other.path.starts_with(&s.path);
        s.counts.get(Sort::Object) > 0
            && !had_objects(&s.path, self.have, self.passed)
            && !self.outer().any(is_below)
    }

    /// Whether a key in an object that may be a map comes again and again.
    fn repeats(&self, s: &Seen, map: &[String]) -> bool {
        let share =
            if s.path.iter().skip(map.len()).any(|key| is_made_up(key)) { 2 } else { REPEATING_SHARE };
        let often = |count: u64, objects: u64| count >= BACK_ROWS && count * share >= objects;
        let objects =
            self.outer().find(|o| o.path == map).map_or(self.objects, |o| o.counts.get(Sort::Object));
        often(s.counts.values(), objects)
            || often(self.tally.of(&s.path).values(), self.tally.of(map).get(Sort::Object))
    }

    /// Whether enough rows have a path for a column of its own.
    fn is_wanted(&self, s: &Seen) -> bool {
        let count = |c: &Counts| c.values() + c.get(Sort::Struct);
        let (here, ever) = (count(&s.counts), count(&self.tally.of(&s.path)));
        // If keys are ids, every record may have different ones, and a few hundred records would fill the table. The outermost
        // object cannot become a map, so there recurring ids are treated as ordinary keys: they may name devices.
        if s.path.iter().any(|key| is_id(key)) && !(s.path.len() == 1 && ever >= BACK_ROWS) {
            return ever * 2 >= self.tally.objects;
        }
        here * SHARE >= self.objects || ever * SHARE >= self.tally.objects
    }

    /// The new paths that fit beside `had` existing columns, the most frequent first.
    fn admitted(&self, mut new: Vec<&'a Seen>, had: usize, o: Options) -> Maps<'a> {
        let ever = |s: &Seen| self.tally.of(&s.path).values();
        new.sort_by_key(|s| std::cmp::Reverse(s.counts.values().max(ever(s))));
        let has_room = |(n, s): &(usize, &Seen)| {
            let is_frequent = ever(s) * 2 >= self.tally.objects && self.tally.objects >= JUDGED_ROWS;
            let room = if is_frequent { o.columns_max.saturating_mul(FREQUENT_ROOM) } else { o.columns_max };
            had + n < room.min(COLUMNS_MAX)
        };
        new.into_iter().enumerate().filter(has_room).map(|(_, s)| s.path.as_slice()).collect()
    }
}

/// The inference for one batch.
struct Batch<'a> {
    e: &'a Evidence<'a>,
    r: Reviser<'a>,
    inner: Inferrer,
    survey: Survey,
    maps: Maps<'a>,
}

/// The columns to add for values that no column took. `is_exact`: a double holds all values of the column with this id.
pub fn infer(e: &Evidence<'_>, o: Options, is_exact: impl Fn(i32) -> bool) -> Inferred {
    let counted = |c: &&Column| c.parent.is_none() && c.role != Role::List;
    let had = e.have.living().filter(counted).filter(|c| !c.path.is_empty()).count();
    let room = o.columns_max.saturating_mul(FREQUENT_ROOM).min(COLUMNS_MAX);
    let room = room.saturating_sub(e.have.living().filter(|c| !counted(c)).count());
    let mut b = Batch {
        e,
        r: Reviser::new(e.have, e.unfit, o, &is_exact),
        inner: Inferrer { options: o, objects: e.objects, room },
        survey: Survey::of(e.unfit),
        maps: if o.nesting == Nesting::Nested { Maps::new() } else { e.maps() },
    };
    // This comes alone, because the columns in the struct need no changes then.
    if e.unfit.seen.iter().any(|s| b.struct_to_map(s).is_some()) {
        return b.r.out;
    }
    for map in &b.maps {
        let path = joined(map, &[EVERY_KEY]);
        if !b.r.paths.contains_key(path.as_slice()) {
            let is_late = e.passed.has(&path) || e.have.outer().any(|c| c.path.starts_with(map));
            let name = b.r.names(None).primary(map);
            b.r.out.new.push(NewColumn { name, path, is_late, ..NewColumn::default() });
        }
    }
    let admitted = e.admitted(e.outer().filter(|s| b.is_wanted(s)).collect(), had + b.r.out.new.len(), o);
    for s in &e.unfit.seen {
        match b.r.plain(&s.path) {
            Some(plain) => b.existing(plain, s),
            None if entered(&s.path).is_some() && s.counts.values() == 0 => {}
            None if is_inner(&s.path) => b.field(s),
            None if admitted.contains(s.path.as_slice()) => b.first(s),
            // Any column in a map is filled for all rows, so its keys need not be remembered.
            None if map_of(&b.maps, &s.path).is_some() => {}
            None if s.counts.values() + s.counts.get(Sort::Struct) == 0 => {
                // A later text column must hold these objects, and no key in them will tell that they were there.
                if e.has_only_empty_objects(s) {
                    b.r.out.passed.push(s.path.clone());
                }
            }
            None => {
                b.r.out.crowded += usize::from(b.is_wanted(s));
                b.r.out.passed.push(s.path.clone());
            }
        }
    }
    b.r.finish()
}

impl Batch<'_> {
    /// Whether a path outside containers needs its first column.
    fn is_wanted(&self, s: &Seen) -> bool {
        let is_nested = self.inner.options.nesting == Nesting::Nested;
        let has_values = s.counts.values() + s.counts.get(Sort::Struct) > 0;
        let is_new = has_values && self.r.plain(&s.path).is_none() && (!is_nested || s.path.len() == 1);
        is_new
            && map_of(&self.maps, &s.path).is_none_or(|map| self.e.repeats(s, map))
            && (self.inner.options.takes_rare || self.e.is_wanted(s))
    }

    /// Whether most values at a path were surveyed. Arrays are also counted as text there.
    fn is_container(s: &Seen) -> bool {
        let (arrays, objects) = (s.counts.get(Sort::Array), s.counts.get(Sort::Struct));
        arrays.max(objects) * 2 > s.counts.deciding() + objects
    }

    fn container(&mut self, s: &Seen) -> Option<NewColumn> {
        self.inner.container(self.survey.at(&s.path)?)
    }

    /// Revises the plain column of a path. If it or the one beside it has arrays or objects as text, they may get a container.
    fn existing(&mut self, plain: &Column, s: &Seen) {
        let text = self.r.paths.get(s.path.as_slice()).and_then(|p| p.text).unwrap_or(plain);
        let is_surveyed = s.counts.sum(&[Sort::Array, Sort::Struct]) > 0;
        let has_list = self.e.have.outer().any(|c| c.path == s.path && c.kind.is_container());
        let new = (is_surveyed && !has_list && !plain.keeps_type && text.kind == Kind::String)
            .then(|| self.container(s))
            .flatten();
        match new {
            Some(new) if plain.parent.is_some() => return self.r.replace_once(plain, &new),
            Some(new) if self.inner.options.nesting == Nesting::Nested => {
                let heir = after(plain, new, self.r.names(None));
                return self.r.out.new.push(NewColumn { nesting: Some(Nesting::Nested), ..heir });
            }
            Some(new) => {
                let (name, path) = (self.r.names(None).list(&plain.name), s.path.clone());
                self.r.out.new.push(NewColumn { name, path, role: Role::List, after: Some(text.id), ..new });
            }
            None => {}
        }
        self.r.column(plain, &s.counts);
    }

    /// Replaces a struct by a map if `s` is the step into it and its objects keep bringing new keys.
    fn struct_to_map(&mut self, s: &Seen) -> Option<()> {
        let old = self.e.have.by_id(entered(&s.path)?).filter(|c| !c.is_asked && self.r.is_current(c))?;
        let (ever, rows, both) = (self.e.tally.of(&s.path), self.e.tally.rows, [Sort::Object, Sort::Struct]);
        let is_often = |objects: u64, share: u64| objects >= JUDGED_OBJECTS && objects * share >= rows;
        // A real struct gets a new field now and then, but its objects have the old ones, too.
        let is_ever_new = is_often(ever.sum(&both), 2) || is_often(ever.get(Sort::Struct), SHARE);
        let (members, objects) = (self.survey.at(&s.path)?, s.counts.sum(&both));
        let is_map = is_ever_new && objects > 0 && members.keys(objects).single() * 2 >= objects;
        let new = is_map.then(|| self.inner.map(members))??;
        self.r.replace_once(old, &new);
        Some(())
    }

    /// Adds a field to an existing struct. Deeper paths are part of that field's survey.
    fn field(&mut self, s: &Seen) {
        let Some(parent) = container_of(&s.path).and_then(|id| self.e.have.by_id(id)) else { return };
        let (Some((key, step)), Some(survey)) = (s.path.split_last(), self.survey.at(&s.path)) else {
            return;
        };
        let is_field = parent.kind == Kind::Struct && s.path == parent.path_of(key) && !parent.is_asked;
        let is_wanted = is_field && self.r.is_current(parent) && self.inner.is_wanted(key, survey);
        match is_wanted.then(|| self.inner.column(key, survey, false)).flatten() {
            Some(new) => {
                let name = self.r.names(Some(parent.id)).primary(&new.path);
                // The step itself is passed if the struct had more keys than were counted.
                let is_late = self.e.passed.has(&s.path) || self.e.passed.has(step);
                self.r.out.new.push(NewColumn { name, parent: Some(parent.id), is_late, ..new });
            }
            None => self.r.out.passed.push(s.path.clone()),
        }
    }

    /// Adds the first columns of a path.
    fn first(&mut self, s: &Seen) {
        let e = self.e;
        let is_late = e.passed.has(&s.path);
        // Include the values of older rows, as far as the tally remembers them.
        let mut ever = if is_late { s.counts.plus(&e.tally.of(&s.path)) } else { s.counts };
        let is_late =
            is_late || had_objects(&s.path, e.have, e.passed) || map_of(&self.maps, &s.path).is_some();
        ever.add(Sort::Json, u32::from(ever.get(Sort::Struct) > 0));
        let (t, has_text) = decide::first(&ever, self.inner.options);
        let (new, has_text) =
            if Self::is_container(s) { (self.container(s), false) } else { (Some(t.into()), has_text) };
        let Some(new) = new else { return self.r.out.passed.push(s.path.clone()) };
        // The user may have named a column for this path under another name.
        let after = e.have.outer().filter(|c| c.path == s.path).last().map(|c| c.id);
        let names = self.r.names(None);
        let plain = NewColumn { name: names.primary(&s.path), path: s.path.clone(), after, is_late, ..new };
        let text = has_text.then(|| {
            let (name, path) = (names.conflict(&plain.name, 2), s.path.clone());
            NewColumn { name, path, role: Role::Text, after, is_late, ..NewColumn::default() }
        });
        self.r.out.new.extend([plain].into_iter().chain(text));
    }
}

/// Whether older rows may have objects at this path, which a string column would also hold.
pub(super) fn had_objects(path: &[String], have: &Columns, passed: &Passed) -> bool {
    let keys = path.strip_suffix(&[EVERY_KEY.to_string()]).unwrap_or(path);
    let is_below = |c: &Column| c.path.len() > keys.len() && c.path.starts_with(keys);
    // Below a container or an object that is one column, no key was counted.
    let is_above = |c: &Column| match c.path.split_last() {
        Some((last, above)) if last == EVERY_KEY => keys.starts_with(above),
        _ => c.kind.is_container() && keys.starts_with(&c.path),
    };
    passed.has(&joined(keys, &[EVERY_KEY])) || have.outer().any(|c| is_below(c) || is_above(c))
}

/// The `value_rest` column: it holds what no other column took, in a table without raw values.
pub fn rest_column() -> NewColumn {
    NewColumn { name: VALUE_REST.to_string(), kind: Kind::String, ..NewColumn::default() }
}

#[cfg(test)]
#[path = "infer_test.rs"]
mod tests;
