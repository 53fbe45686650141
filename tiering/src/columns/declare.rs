//! The columns that schemas need in their table, which has the union of all that its rows use.
//!
//! Invariants:
//! - The result is a pure function of the columns and the schemas, and it is empty once it was applied.
//! - Fields are matched by name. A field whose column cannot hold it gets a column that holds both types, so no change of a
//!   schema stops a table. A type that the user has named stays.
//! - What is recursive, too deep or too wide is JSON text.
//!
//! Called by `shape` for new rows, and after older rows were filled.

use super::format::Format;
use super::framing::Side;
use super::infer::had_objects;
use super::kind::{Kind, Nesting, PRECISION_MAX};
use super::list::{COLUMNS_MAX, Column, Columns, DEPTH_MAX, NewColumn, Role};
use super::names::Names;
use super::observed::{Observed, Used};
use super::passed::Passed;
use super::path::{self, ELEMENT, KEY, LEVELS_MAX, OF_KEY, VALUE};
use super::revise::{Inferred, Reviser};
use super::tree::KEY_MAX;
use schemas::types::{Type, TypeId, Types};

/// The most columns of keys, because the members of JSON keys may be data.
const KEY_COLUMNS_MAX: usize = 64;
/// The most fields that are looked at for one schema, because types that use each other twice double at each level.
const STEPS_MAX: usize = 20 * COLUMNS_MAX;

/// The kind of the column that is made for a type.
pub(super) fn kind_of(ty: &Type) -> Kind {
    match ty {
        Type::Boolean => Kind::Boolean,
        Type::Int => Kind::Int,
        Type::Long => Kind::Long,
        Type::Float => Kind::Float,
        Type::Double => Kind::Double,
        Type::Decimal(precision, scale) => Kind::Decimal(*precision, *scale),
        Type::String | Type::Json => Kind::String,
        Type::Binary => Kind::Binary,
        Type::Date => Kind::Date,
        Type::Timestamp => Kind::Timestamp,
        Type::Timestamptz => Kind::Timestamptz,
        Type::Struct(_) => Kind::Struct,
        Type::List(_) => Kind::List,
        Type::Map(_) => Kind::Map,
    }
}

/// The key under which a key or value that is no struct gets its column.
pub(super) fn lone_key(side: Side, ty: &Type) -> &'static str {
    if side == Side::Key && *ty == Type::String { "text" } else { "value" }
}

/// A kind for the values of a column and for those of another kind.
fn holding(have: Kind, more: Kind) -> Kind {
    let digits = |kind| match kind {
        Kind::Int => Some((10, 0)),
        Kind::Long => Some((19, 0)),
        Kind::Decimal(precision, scale) => Some((precision - scale, scale)),
        _ => None,
    };
    let is_plain_number = |kind| matches!(kind, Kind::Int | Kind::Long | Kind::Float | Kind::Double);
    match (have, more, digits(have).zip(digits(more))) {
        _ if have == more => have,
        (Kind::Int | Kind::Long, Kind::Int | Kind::Long, _) => Kind::Long,
        (.., Some((a, b))) => Kind::Decimal((a.0.max(b.0) + a.1.max(b.1)).min(PRECISION_MAX), a.1.max(b.1)),
        // As Avro promotes them. A number that a double cannot hold gets a reason and a text column, as in JSON.
        (Kind::Double, Kind::Decimal(..), _) => have,
        _ if is_plain_number(have) && is_plain_number(more) => Kind::Double,
        _ => Kind::String,
    }
}

/// What the table is like.
#[derive(Clone, Copy)]
pub struct Table<'a> {
    pub format: &'a Format,
    pub all: &'a Columns,
    pub passed: &'a Passed,
    pub has_rows: bool,
    /// The rows are in files already.
    pub is_filling: bool,
    /// Its values are kept as JSON, where text cannot be told from the Base64 of bytes.
    pub keeps_json: bool,
}

struct Declaring<'a> {
    r: Reviser<'a>,
    types: &'a Types,
    passed: &'a Passed,
    nesting: Nesting,
    is_late: bool,
    keeps_json: bool,
    /// The structs on the way to the current field.
    open: Vec<TypeId>,
    room: usize,
    steps: usize,
}

/// The columns to add for rows that used these schemas.
pub fn declared(t: Table<'_>, used: &[Used]) -> Inferred {
    let (mut out, mut all, nothing) = (Inferred::default(), t.all.clone(), Observed::default());
    for used in used {
        let (is_key, is_json) = (used.side == Side::Key, used.schema.is_json());
        let of_side = |c: &&Column| c.is_key() == is_key && !c.path.is_empty();
        let first = all.list().iter().find(of_side);
        // Values with a JSON Schema have had inferred columns all along.
        if !(is_key || t.format.infers()) || (is_json && first.map_or(t.has_rows, |c| !c.is_declared)) {
            continue;
        }
        let is_first = !t.all.list().iter().filter(of_side).any(|c| c.is_declared);
        let follows_latest = t.format.plain(used.side).at(i64::MAX).is_some();
        let usual =
            first.map_or(if is_json { Nesting::Lists } else { Nesting::Nested }, |_| all.usual_nesting());
        let (have, most) = (t.format.marked(&all), if is_key { KEY_COLUMNS_MAX } else { COLUMNS_MAX });
        let mut d = Declaring {
            r: Reviser::new(&have, &nothing, t.format.options(&all), &|_| true),
            types: used.schema.types(),
            passed: t.passed,
            nesting: if is_key { Nesting::Flat } else { t.format.nesting.unwrap_or(usual) },
            is_late: t.is_filling || (t.has_rows && (is_first || follows_latest)),
            keeps_json: t.keeps_json,
            open: Vec::new(),
            room: most
                .saturating_sub(all.living().filter(of_side).count())
                .min(COLUMNS_MAX.saturating_sub(all.living().count())),
            steps: 0,
        };
        d.root(used);
        let Inferred { mut new, passed, crowded, .. } = d.r.out;
        new.iter_mut().for_each(|c| c.is_declared = true);
        all = all.with(&new, all.next_id());
        out.new.extend(new);
        out.passed.extend(passed);
        out.crowded += crowded;
    }
    out
}

impl Declaring<'_> {
    fn root(&mut self, used: &Used) {
        let above = Vec::from_iter((used.side == Side::Key).then(|| OF_KEY.to_string()));
        match self.types.get(used.root) {
            Type::Struct(_) => self.fields(None, &above, used.root),
            _ if used.schema.is_json() => {}
            ty => self.field(None, path::joined(&above, &[lone_key(used.side, ty)]), used.root),
        }
    }

    /// The fields of a struct whose column is `parent`, or else whose fields are flattened below `above`.
    fn fields(&mut self, parent: Option<&Column>, above: &[String], ty: TypeId) {
        self.open.push(ty);
        for f in self.types.fields(ty).iter().filter(|f| !path::is_step(&f.name) && f.name.len() <= KEY_MAX) {
            self.steps += 1;
            if self.steps <= STEPS_MAX {
                self.field(
                    parent,
                    parent.map_or_else(|| path::joined(above, &[&f.name]), |p| p.path_of(&f.name)),
                    f.ty,
                );
            }
        }
        self.open.pop();
    }

    fn field(&mut self, parent: Option<&Column>, path: Vec<String>, ty: TypeId) {
        let (existing, wanted) = (self.r.plain(&path), self.types.get(ty));
        let is_flat = parent.is_none() && self.nesting != Nesting::Nested;
        let may_flatten = is_flat && path.len() < DEPTH_MAX && !self.open.contains(&ty);
        match existing {
            Some(c) if c.is_asked => {}
            None if may_flatten && matches!(wanted, Type::Struct(_)) => self.fields(None, &path, ty),
            Some(c) => self.merge(c, ty),
            None if self.room == 0 => {
                self.r.out.crowded += 1;
                self.r.out.passed.push(path);
            }
            None => self.add(parent, path, ty, is_flat),
        }
    }

    fn add(&mut self, parent: Option<&Column>, path: Vec<String>, ty: TypeId, is_flat: bool) {
        let (have, level) = (self.r.have, parent.map_or(0, |p| self.r.have.upwards(p).count()));
        let tree = self.fitting(
            ty,
            if is_flat && !(self.nesting == Nesting::Lists && matches!(self.types.get(ty), Type::List(_))) {
                LEVELS_MAX
            } else {
                level
            },
        );
        let is_late = self.is_late
            || self.passed.has(&path)
            || (parent.is_none() && had_objects(&path, have, self.passed));
        let (parent, nesting) = (parent.map(|p| p.id), parent.is_none().then_some(self.nesting));
        // The user may have named a column for this path under another name.
        let after = have.living().filter(|c| c.path == path).last().map(|c| c.id);
        let names = self.r.names(parent);
        let name = match path.split_first() {
            Some((first, keys)) if parent.is_none() && first == OF_KEY => names.of_key(keys),
            _ if parent.is_some() => names.primary(path.get(path.len() - 1..).unwrap_or_default()),
            _ => names.primary(&path),
        };
        let place = NewColumn { name, path, parent, nesting, after, is_late, ..NewColumn::default() };
        let NewColumn { kind, children, .. } = tree;
        if is_flat && kind == Kind::List {
            let list = NewColumn {
                name: names.list(&place.name),
                role: Role::List,
                kind,
                children,
                ..place.clone()
            };
            return self.r.out.new.extend([place, list]);
        }
        self.r.out.new.push(NewColumn { kind, children, ..place });
    }

    /// The tree of columns for a type, or JSON text if there is no room for that.
    fn fitting(&mut self, ty: TypeId, level: usize) -> NewColumn {
        let room = self.room;
        self.tree(ty, level).unwrap_or_else(|| {
            self.room = room.saturating_sub(1);
            NewColumn::default()
        })
    }

    /// Its name and path are left to the caller. `level` counts the containers around it.
    fn tree(&mut self, ty: TypeId, level: usize) -> Option<NewColumn> {
        (self.room, self.steps) =
            (self.room.checked_sub(1).filter(|_| self.steps <= STEPS_MAX)?, self.steps + 1);
        let named = |name: String, key: &str, c: NewColumn| NewColumn {
            name,
            path: vec![key.into()],
            is_declared: true,
            ..c
        };
        let children = match self.types.get(ty) {
            wanted if kind_of(wanted).is_container() && (level >= LEVELS_MAX || self.open.contains(&ty)) => {
                return Some(NewColumn::default());
            }
            Type::List(element) => vec![named(ELEMENT.into(), ELEMENT, self.tree(*element, level + 1)?)],
            Type::Map(value) => vec![
                named(KEY.into(), KEY, NewColumn::default()),
                named(VALUE.into(), VALUE, self.tree(*value, level + 1)?),
            ],
            Type::Struct(fields) if fields.iter().any(|f| path::is_step(&f.name)) => {
                return Some(NewColumn::default());
            }
            Type::Struct(fields) => {
                let mut names = Names::new(std::iter::empty());
                self.open.push(ty);
                let all = fields.iter().map(|f| {
                    Some(named(
                        names.primary(std::slice::from_ref(&f.name)),
                        &f.name,
                        self.tree(f.ty, level + 1)?,
                    ))
                });
                let all: Option<Vec<_>> = all.collect();
                self.open.pop();
                all?
            }
            _ => Vec::new(),
        };
        Some(NewColumn { kind: kind_of(self.types.get(ty)), children, ..NewColumn::default() })
    }

    /// Adds what an existing column needs to hold a type.
    fn merge(&mut self, c: &Column, ty: TypeId) {
        let (have, wanted) = (self.r.have, self.types.get(ty));
        let inner = |c: &Column, key| {
            have.children(c.id).filter(|child| child.path.last().is_some_and(|k| k == key)).last()
        };
        match (c.kind, wanted) {
            (Kind::Struct, Type::Struct(_)) => self.fields(Some(c), &[], ty),
            (Kind::List, Type::List(ty)) => inner(c, ELEMENT).into_iter().for_each(|c| self.merge(c, *ty)),
            (Kind::Map, Type::Map(ty)) => inner(c, VALUE).into_iter().for_each(|c| self.merge(c, *ty)),
            (Kind::String, Type::List(_)) => {
                let is_list = |l: &&Column| l.role == Role::List && l.path == c.path && !have.is_replaced(l);
                have.outer().filter(is_list).for_each(|list| self.merge(list, ty));
            }
            (Kind::Binary, Type::String | Type::Json) if !self.keeps_json => {}
            (own, _) => {
                let kind = holding(own, kind_of(wanted));
                // Text may well fit an inferred column, such as one of times. If it does not, inference widens that.
                let is_open = !c.is_declared && kind == Kind::String && !own.is_container();
                if kind != own && !is_open {
                    self.r.replace_once(c, &NewColumn { kind, is_declared: true, ..NewColumn::default() });
                }
            }
        }
    }
}
