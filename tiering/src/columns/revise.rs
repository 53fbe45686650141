//! Adds the columns that existing ones need: a wider one, one with another reading, or a text column beside it.
//!
//! Invariants:
//! - The result is a pure function of the columns and the observed values, including its order.
//! - A column that replaces another takes over its name.
//! - A list or map has one child for its values, so it is replaced as a whole if that needs another type.
//!
//! Called by `infer` for new rows, and after older rows were filled.

use super::decide::{self, Options, Type};
use super::kind::Kind;
use super::list::{Column, Columns, NewColumn, Role, SortsChange};
use super::names::{self, Names};
use super::observed::{Counts, Observed, Sort};
use super::path;
use std::collections::{BTreeMap, BTreeSet};

/// The changes that values need in their table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inferred {
    pub new: Vec<NewColumn>,
    /// Paths that got no column.
    pub passed: Vec<Vec<String>>,
    /// How many of `passed` got no column only because of the column limit.
    pub crowded: usize,
    pub sorts: Vec<SortsChange>,
    /// Ids of columns that some files lack, although their rows have values for them.
    pub left_out: Vec<i32>,
}

impl From<Type> for NewColumn {
    fn from(t: Type) -> NewColumn {
        NewColumn { kind: t.kind, reading: t.reading, sorts: t.sorts, ..NewColumn::default() }
    }
}

/// The columns of one path.
#[derive(Clone, Copy, Default)]
pub(super) struct Path<'a> {
    pub plain: Option<&'a Column>,
    pub text: Option<&'a Column>,
}

pub(super) fn paths(have: &Columns) -> BTreeMap<&[String], Path<'_>> {
    let mut paths: BTreeMap<&[String], Path<'_>> = BTreeMap::new();
    for c in have.living() {
        let path = paths.entry(&c.path).or_default();
        match c.role {
            Role::Plain => path.plain = Some(c),
            Role::Text => path.text = Some(c),
            Role::Extra | Role::List => {}
        }
    }
    paths
}

/// A column that will take this one's name.
pub(super) fn after(old: &Column, new: impl Into<NewColumn>, names: &mut Names) -> NewColumn {
    let Column { id, parent, role, nesting, .. } = *old;
    let (name, path) = (names.conflict(&old.name, 2), old.path.clone());
    NewColumn { name, path, parent, role, nesting, after: Some(id), takes_name: true, ..new.into() }
}

/// A text column beside `plain`, which holds every value of the path.
fn beside(plain: &Column, names: &mut Names) -> NewColumn {
    NewColumn { role: Role::Text, takes_name: false, ..after(plain, Type::default(), names) }
}

/// Collects the changes for one batch.
pub(super) struct Reviser<'a> {
    pub have: &'a Columns,
    pub paths: BTreeMap<&'a [String], Path<'a>>,
    pub out: Inferred,
    seen: &'a Observed,
    options: Options,
    is_exact: &'a dyn Fn(i32) -> bool,
    names: BTreeMap<Option<i32>, Names>,
    /// Columns that were looked at, or get an heir.
    done: BTreeSet<i32>,
}

impl<'a> Reviser<'a> {
    pub fn new(
        have: &'a Columns,
        seen: &'a Observed,
        options: Options,
        is_exact: &'a dyn Fn(i32) -> bool,
    ) -> Self {
        let (out, names, done) = Default::default();
        Reviser { have, paths: paths(have), out, seen, options, is_exact, names, done }
    }

    pub fn names(&mut self, parent: Option<i32>) -> &mut Names {
        self.names.entry(parent).or_insert_with(|| self.have.names(parent))
    }

    pub fn plain(&self, path: &[String]) -> Option<&'a Column> {
        self.paths.get(path)?.plain
    }

    /// Whether neither the column nor a container around it is being replaced.
    pub fn is_current(&self, c: &Column) -> bool {
        !c.is_retired && self.have.upwards(c).all(|c| !self.have.is_replaced(c))
    }

    /// Adds what a column needs for the values that it does not hold, and for those of new sorts.
    pub fn column(&mut self, c: &Column, unfit: &Counts) {
        if !self.is_current(c) || !self.done.insert(c.id) {
            return;
        }
        let mut unfit = *unfit;
        // Without columns for its keys, an object needs text.
        if c.kind.is_container() || self.options.nesting == super::Nesting::Nested {
            unfit.add(Sort::Json, u32::from(unfit.get(Sort::Object) > 0 && !self.has_keys(c)));
        }
        let taken = self.seen.taken.get(&c.id).copied().unwrap_or_default();
        let mut r = decide::revise(c, &unfit, &taken, self.options, (self.is_exact)(c.id));
        if c.keeps_type && r.heir.take().is_some() {
            r.needs_text |= c.kind != Kind::String && unfit.deciding() > 0;
        }
        // Also with an heir, which is then refused if another writer has seen further sorts.
        if r.sorts != c.sorts || (r.heir.is_some() && c.is_watched() && !self.options.is_held_back) {
            self.out.sorts.push(SortsChange { id: c.id, from: c.sorts, to: r.sorts });
        }
        let is_named = self.named(c).is_some_and(|named| named.id == c.id);
        if is_named && r.needs_text && self.paths.get(c.path.as_slice()).is_none_or(|p| p.text.is_none()) {
            let text = beside(c, self.names(c.parent));
            self.out.new.push(text);
        }
        let is_text = !is_named && r.needs_text && unfit.deciding() > 0;
        if let Some(new) = if is_text { Some(Type::default()) } else { r.heir } {
            self.replace(c, &new.into());
        }
    }

    /// The column itself, or else the nearest list or map around it that has a name.
    fn named<'c>(&self, c: &'c Column) -> Option<&'c Column>
    where
        'a: 'c,
    {
        self.have.upwards(c).find(|c| self.have.parent(c).is_none_or(|p| p.kind == Kind::Struct))
    }

    /// Gives a column an heir in place of any other change, unless it is being replaced already.
    pub fn replace_once(&mut self, c: &Column, new: &NewColumn) {
        if !c.keeps_type && self.is_current(c) && self.done.insert(c.id) {
            self.replace(c, new);
        }
    }

    fn replace(&mut self, c: &Column, new: &NewColumn) {
        let Some(named) = self.named(c) else { return };
        let copy = self.copy(named, c.id, new);
        let heir = after(named, copy, self.names(named.parent));
        self.out.new.push(heir);
    }

    fn has_keys(&self, c: &Column) -> bool {
        let is_key = |o: &Column| o.path.len() > c.path.len() && o.path.starts_with(&c.path);
        self.have.outer().any(is_key)
    }

    /// A column like `c`, in which the column `id` is `new`.
    fn copy(&self, c: &Column, id: i32, new: &NewColumn) -> NewColumn {
        let kept = || {
            let children = self.have.children(c.id).filter(|c| !c.is_retired && !self.have.is_replaced(c));
            let children = children.map(|c| self.copy(c, id, new)).collect();
            NewColumn {
                children,
                is_declared: c.is_declared,
                ..Type { kind: c.kind, reading: c.reading, sorts: c.sorts }.into()
            }
        };
        NewColumn {
            name: if c.takes_name { names::plain(&c.name).to_string() } else { c.name.clone() },
            path: c.path.clone(),
            role: c.role,
            ..if c.id == id { new.clone() } else { kept() }
        }
    }

    /// Looks at the columns that only had values of new sorts, and ends.
    pub fn finish(mut self) -> Inferred {
        let (have, seen) = (self.have, self.seen);
        seen.taken.keys().filter_map(|id| have.by_id(*id)).for_each(|c| self.column(c, &Counts::default()));
        self.out
    }
}

/// The container that a path leads into last, if it ends with a key in it or with the step itself.
pub(super) fn container_of(path: &[String]) -> Option<i32> {
    path.iter().rev().take(2).find_map(|key| path::container(key))
}

/// The changes for values that were decoded without inference: older rows in a fill, or rows of a topic whose columns are all
/// named. `have` must be marked. `is_exact`: a double holds all values of the column with this id.
pub fn widened(have: &Columns, unfit: &Observed, o: Options, is_exact: impl Fn(i32) -> bool) -> Inferred {
    let mut r = Reviser::new(have, unfit, o, &is_exact);
    for s in &unfit.seen {
        match r.plain(&s.path) {
            Some(c) => {
                r.column(c, &s.counts);
                // The field may have been added during the fill, by a writer that did not know of these values.
                let is_field = have.parent(c).is_some_and(|p| p.kind == Kind::Struct);
                r.out.left_out.extend((is_field && !c.is_late && c.after.is_none()).then_some(c.id));
            }
            None if path::entered(&s.path).is_some() && s.counts.values() == 0 => {}
            None => r.out.passed.extend(container_of(&s.path).map(|_| s.path.clone())),
        }
    }
    r.finish()
}

/// The columns that a table of format version 1 needs to be complete. That version put values that did not fit a path's first
/// column into further columns, so no column has them all.
pub fn overdue(have: &Columns, is_exact: impl Fn(i32) -> bool) -> Vec<NewColumn> {
    let mut names = have.names(None);
    let (paths, mut out) = (paths(have), Vec::new());
    for path in paths.values() {
        // Columns of later versions have no such further columns, unless the user named one so.
        let Some(plain) = path.plain.filter(|c| c.kind.is_old() && c.parent.is_none() && !c.keeps_type)
        else {
            continue;
        };
        let is_rest = |c: &&Column| {
            let number = c.name.strip_prefix(&plain.name).and_then(|rest| rest.strip_prefix("__"));
            c.role == Role::Extra && c.path == plain.path && number.is_some_and(|n| n.parse::<u32>().is_ok())
        };
        let rest: Vec<Kind> = have.living().filter(is_rest).map(|c| c.kind).collect();
        let (has_double, has_string) = (rest.contains(&Kind::Double), rest.contains(&Kind::String));
        let is_number = matches!(plain.kind, Kind::Long | Kind::Double);
        if !is_number && !rest.is_empty() && plain.after.is_none() {
            out.push(after(plain, Type::default(), &mut names));
        }
        let is_wide = plain.kind != Kind::Long || !has_double;
        if is_number && path.text.is_none() && (has_string || (!is_wide && !is_exact(plain.id))) {
            out.push(beside(plain, &mut names));
        }
        if is_number && !is_wide && is_exact(plain.id) {
            out.push(after(plain, Type { kind: Kind::Double, ..Type::default() }, &mut names));
        }
    }
    out
}
