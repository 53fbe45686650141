//! The configs that shape a topic's rows: `lake.format`, `lake.value.format`, `lake.columns`, `lake.bad.records`.
//!
//! A `Format` is plain data, validated when it is built from a topic's configs. Used by the conversion and by `verify`.

use super::decide::Options;
use super::decode::json::{CsvFormat, Decoder};
use super::explicit::Pinned;
use super::explicit::{key_text, type_text};
use super::framing::{Framing, KeyFormat, Plain, Side};
use super::kind::{Kind, Nesting, Reading};
use super::list::{COLUMNS_USUAL, Column, Columns, EVERY_KEY, NewColumn, Role};
use super::names::{Names, sanitise};
use super::observed::Sorts;
use std::collections::BTreeSet;

/// `lake.value.format`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ValueFormat {
    /// Values that name a schema of the topic's; and JSON objects, if most values are.
    #[default]
    Auto,
    Json,
    /// Without a header the fields have no names, so values are not decoded.
    Csv(CsvFormat),
    /// Values name their schemas, whatever the subjects are called.
    Registry,
    /// Kafka Connect's JSON with `schema` and `payload`.
    Connect,
    /// Only in a footer: the keys were decoded, but the values were not.
    Bytes,
}

/// `lake.bad.records`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BadRecords {
    /// The row keeps its raw value and gets an error instead of typed columns.
    #[default]
    Raw,
    /// The row goes to the dead-letter table instead.
    Dlq,
    /// The row is dropped and counted.
    Drop,
    /// Conversion of the partition stops until an operator intervenes.
    Suspend,
}

/// How a topic's values become columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Format {
    /// `kafka_value` holds every value, not only those that did not decode.
    pub raw: bool,
    pub typed: bool,
    pub value: ValueFormat,
    pub bad: BadRecords,
    /// Strings that are dates or times get date or timestamp columns.
    pub dates: bool,
    /// `lake.columns`.
    pub pinned: Option<Pinned>,
    /// `lake.columns.max`: the limit on inferred columns.
    pub columns_max: usize,
    /// `None`: the table's default.
    pub nesting: Option<Nesting>,
    /// See `held_back`.
    pub is_held_back: bool,
    /// A key gets a column however few rows have it, because the keys are the columns of a database.
    pub takes_rare: bool,
    pub key: KeyFormat,
    /// The topic is compacted, so its keys are likely to mean something.
    pub is_compacted: bool,
    pub key_schema: Plain,
    pub value_schema: Plain,
}

impl Default for Format {
    fn default() -> Self {
        Format {
            raw: true,
            typed: true,
            value: ValueFormat::Auto,
            bad: BadRecords::Raw,
            dates: true,
            pinned: None,
            columns_max: COLUMNS_USUAL,
            nesting: None,
            is_held_back: false,
            takes_rare: false,
            key: KeyFormat::Auto,
            is_compacted: false,
            key_schema: Plain::default(),
            value_schema: Plain::default(),
        }
    }
}

impl Format {
    /// A format without typed columns.
    pub fn raw() -> Format {
        Format { typed: false, ..Format::default() }
    }

    /// This format without what brokers before format version 8 do not know, for as long as one is in the cluster.
    pub fn held_back(&self) -> Format {
        let mut out = Format { nesting: Some(Nesting::Flat), is_held_back: true, ..self.clone() };
        if let Some(pinned) = &mut out.pinned {
            pinned.columns.retain(|c| c.kind.is_old() && c.reading.unit.is_none());
        }
        if let ValueFormat::Csv(csv) = &mut out.value {
            (csv.quote, csv.null) = Default::default();
        }
        out
    }

    /// Whether it needs brokers of format version 10.
    pub fn names_schemas(&self) -> bool {
        matches!(self.value, ValueFormat::Registry | ValueFormat::Connect)
            || !matches!(self.key, KeyFormat::Auto | KeyFormat::Bytes)
            || Side::BOTH.iter().any(|side| !self.plain(*side).schemas.is_empty())
    }

    pub fn plain(&self, side: Side) -> &Plain {
        if side == Side::Key { &self.key_schema } else { &self.value_schema }
    }

    /// Whether keys get columns.
    pub fn fills_keys(&self) -> bool {
        let is_asked = self.key != KeyFormat::Auto || !self.key_schema.schemas.is_empty();
        self.typed && self.key != KeyFormat::Bytes && (is_asked || self.infers())
    }

    /// How keys and values are decoded in a table with these columns, before any schema is known.
    pub fn framing(&self, all: &Columns, has_rows: bool) -> Framing {
        // A table that exists does not get columns for its text keys by itself, because all of its files would be written again.
        let is_guessed =
            all.living().any(Column::is_key) || (self.is_compacted && all.is_empty() && !has_rows);
        let mut framing = Framing::default();
        if self.fills_keys() {
            framing.keys.plain = self.key_schema.clone();
            framing.key_format = match self.key {
                KeyFormat::Auto if self.value == ValueFormat::Connect => KeyFormat::Connect,
                KeyFormat::Auto if is_guessed => KeyFormat::Guess,
                key => key,
            };
        }
        if matches!(self.value, ValueFormat::Auto | ValueFormat::Registry) {
            framing.values.plain = self.value_schema.clone();
        }
        framing
    }

    /// `lake.bad.records`, as it counts for a table with these columns.
    pub fn bad_in(&self, all: &Columns) -> BadRecords {
        if self.spares(all) { BadRecords::Raw } else { self.bad }
    }

    /// Whether schemas have given a table its first columns when it had rows already, without the user asking. Its values were
    /// never bad and always kept, so that stays.
    pub fn spares(&self, all: &Columns) -> bool {
        let first = all.list().iter().find(|c| !c.is_key());
        self.value == ValueFormat::Auto
            && self.value_schema.schemas.is_empty()
            && first.is_some_and(|c| c.is_declared && c.had_rows)
    }

    /// What inference needs to know, for a table with these columns.
    pub fn options(&self, all: &Columns) -> Options {
        let dialect = if let ValueFormat::Csv(csv) = &self.value { Some(csv.dialect()) } else { None };
        let nesting = self.nesting.unwrap_or_else(|| all.usual_nesting());
        Options {
            dates: self.dates,
            columns_max: self.columns_max,
            nesting,
            dialect,
            is_held_back: self.is_held_back,
            takes_rare: self.takes_rare,
        }
    }

    pub fn decoder(&self, columns: &Columns) -> Option<Decoder> {
        let rest = columns.rest().is_some();
        let decoder = match &self.value {
            _ if !self.typed => return None,
            ValueFormat::Csv(format) => Decoder::csv(columns, rest, format).ok()?,
            _ => Decoder::json(columns, rest),
        };
        let decoder = decoder.inexact(self.is_held_back).framed(&self.value, &Framing::default());
        // Keys without a column matter only for inference and for `value_rest`.
        Some(if self.infers() || rest { decoder } else { decoder.closed() })
    }

    /// Whether values are decoded at all: a CSV header may be missing or invalid.
    fn reads(&self) -> bool {
        self.decoder(&Columns::default()).is_some()
    }

    /// Whether every key of new rows is seen.
    pub fn sees_all(&self) -> bool {
        self.infers() && self.reads()
    }

    /// Whether columns are inferred.
    pub fn infers(&self) -> bool {
        self.pinned.as_ref().is_none_or(|p| p.others)
    }

    /// The columns that the user named, resolved to the table's keys: `price` may be the column name of the key `Price`.
    fn pinned(&self, all: &Columns) -> Vec<NewColumn> {
        let of = |p: &NewColumn| {
            let p =
                &NewColumn { name: self.object_name(p, all).unwrap_or_else(|| p.name.clone()), ..p.clone() };
            let is_shown = |c: &&Column| {
                c.role == Role::Plain && c.name == p.name && sanitise(&c.path) == sanitise(&p.path)
            };
            let shown = all.outer().find(is_shown);
            // Once that column has or will get the requested type, it stays the match even if a record has the exact key.
            let is_made = |s: &Column| {
                let is_it = |c: &Column| c.path == s.path && c.kind == p.kind;
                all.living().any(|c| is_it(c) && (c.id == s.id || (c.takes_name && c.after == Some(s.id))))
            };
            let has_key = all.living().any(|c| c.path == p.path);
            let shown = shown.filter(|s| !has_key || is_made(s));
            NewColumn { path: shown.map_or(&p.path, |c| &c.path).clone(), ..p.clone() }
        };
        let header = match &self.value {
            ValueFormat::Csv(csv) if self.pinned.is_some() => csv.names(),
            _ => Vec::new(),
        };
        self.pinned.iter().flat_map(|p| &p.columns).map(|p| as_in_header(of(p), &header)).collect()
    }

    /// `m` for `m.*`, unless that name is another column's, or the table has the column as `m__`.
    fn object_name(&self, p: &NewColumn, all: &Columns) -> Option<String> {
        let (_, keys) = p.path.split_last().filter(|(last, keys)| *last == EVERY_KEY && !keys.is_empty())?;
        let name = sanitise(keys);
        let is_named =
            self.pinned.iter().flat_map(|p| &p.columns).any(|c| c.name.eq_ignore_ascii_case(&name));
        let is_in_the_way = |c: &Column| match c.name.eq_ignore_ascii_case(&name) {
            true => c.is_retired || sanitise(&c.path) != p.name,
            false => c.name == p.name,
        };
        (p.role == Role::Plain && !is_named && !all.roots().any(is_in_the_way)).then_some(name)
    }

    /// The table's columns, with `is_asked` set on those whose type the user named.
    pub fn marked(&self, all: &Columns) -> Columns {
        let pinned = self.pinned(all);
        let asked: BTreeSet<i32> = all.roots().filter(|c| names(&pinned, all, c)).map(|c| c.id).collect();
        let one = |c: &Column| Column {
            is_asked: asked.contains(&all.root(c).id),
            is_inexact: self.is_held_back,
            ..c.clone()
        };
        Columns::new(all.list().iter().map(one).collect())
    }

    /// The table's columns that this format fills.
    pub fn active(&self, all: &Columns) -> Columns {
        let pinned = self.pinned(all);
        let is_wanted = |c: &Column| match c.path.is_empty() {
            true => !self.raw,
            false if c.is_key() => self.fills_keys(),
            false => self.infers() || c.parent.is_some() || is_kept(&pinned, all, c),
        };
        self.marked(all).only(|c| !c.is_retired && is_wanted(c))
    }

    /// Ids of columns that new files do not have because of this format, although their values may have such keys.
    pub fn leaves_out(&self, all: &Columns) -> Vec<i32> {
        let (pinned, reads) = (self.pinned(all), self.reads());
        let is_wanted = |c: &Column| {
            if c.is_key() { self.fills_keys() } else { self.infers() || is_kept(&pinned, all, all.root(c)) }
        };
        let is_filled = |c: &Column| reads && is_wanted(c);
        all.living().filter(|c| !c.path.is_empty() && !is_filled(c)).map(|c| c.id).collect()
    }

    /// Pinned columns that the table does not have.
    pub fn missing(&self, all: &Columns) -> Vec<NewColumn> {
        let mut names = all.names(None);
        let open: Vec<i32> = all.living().filter(|c| c.is_open).map(|c| c.id).collect();
        let then = all.settled(&open);
        let mut new: Vec<_> = self.pinned(all).iter().filter_map(|p| missing(p, &then, &mut names)).collect();
        if !self.is_held_back {
            watch(&mut new, self.options(all));
        }
        new
    }

    /// The columns that keep their type or unit although the user has named another.
    pub fn overruled<'a>(&self, all: &'a Columns) -> Vec<&'a Column> {
        let pinned = self.pinned(all);
        let is_named = |c: &Column| pinned.iter().any(|p| p.name.eq_ignore_ascii_case(&c.name));
        let is_as_named =
            |c: &Column| pinned.iter().any(|p| p.path == c.path && has_type_and_unit(all, c, p));
        all.roots().filter(|c| c.keeps_type && is_named(c) && !is_as_named(c)).collect()
    }

    /// The value for `lake.columns` that keeps the named columns and gives the column `id` this type; `None` if that column's
    /// guessed unit is named by now.
    pub fn naming(&self, all: &Columns, id: i32, other: &str) -> Option<String> {
        let (all, pinned) = (self.marked(all), self.pinned(all));
        let column = all.by_id(id)?;
        if pinned.iter().any(|p| p.path == column.path && p.reading.unit.is_some()) {
            return None;
        }
        let root = Some(all.root(column).id);
        let one = |c: &Column| {
            let path = c.path.iter().map(|key| key_text(key)).collect::<Vec<_>>().join(".");
            let name = if c.role == Role::Extra { format!(" as {}", c.name) } else { String::new() };
            format!("{path} {}{name}", type_text(&all, c, (id, other)))
        };
        let named = all.outer().filter(|c| (c.is_asked || Some(c.id) == root) && !all.is_replaced(c));
        Some(
            named.map(one).chain(self.infers().then(|| EVERY_KEY.to_string())).collect::<Vec<_>>().join(", "),
        )
    }
}

/// Has named columns note the sorts of their values, from which a unit or a decimal mark is decided.
fn watch(columns: &mut [NewColumn], o: Options) {
    for c in columns {
        let mark = o.dialect.filter(|_| c.kind.is_number()).map(|d| d.usual());
        (c.sorts, c.reading) = (Sorts::FRESH, Reading { mark, ..c.reading });
        watch(&mut c.children, o);
    }
}

/// Gives a named column the CSV header's spelling of its field. JSON has no header, so there the exact key may still arrive.
fn as_in_header(p: NewColumn, header: &[String]) -> NewColumn {
    if header.iter().any(|field| matches!(&p.path[..], [key] if key.trim() == field)) {
        return p;
    }
    let name = sanitise(&p.path);
    match header.iter().find(|field| sanitise(std::slice::from_ref(*field)) == name) {
        Some(field) => NewColumn { path: vec![field.clone()], ..p },
        None => p,
    }
}

/// Whether the column is about to take another's name. Further columns may be waiting for that.
fn is_heir(c: &Column) -> bool {
    c.is_open && c.takes_name
}

/// Whether a column is filled even without inference. The text column beside a named one is, because it promises all values.
fn is_kept(pinned: &[NewColumn], all: &Columns, c: &Column) -> bool {
    names(pinned, all, c)
        || is_heir(c)
        || c.keeps_type
        || (c.role == Role::Text && pinned.iter().any(|p| p.path == c.path))
}

fn names(pinned: &[NewColumn], all: &Columns, c: &Column) -> bool {
    pinned.iter().any(|p| p.path == c.path && all.has_type(c, p))
}

fn has_type_and_unit(all: &Columns, c: &Column, named: &NewColumn) -> bool {
    all.has_type(c, named) && (named.reading.unit.is_none() || named.reading.unit == c.reading.unit)
}

/// The column to add for the named column `p`, unless the table has it. An existing column with that name but another type or key
/// hands the name over once the new one is filled for all rows. `all`: the columns as they will be when no file lacks any.
fn missing(p: &NewColumn, all: &Columns, names: &mut Names) -> Option<NewColumn> {
    let Some(o) = all.outer().find(|c| c.name.eq_ignore_ascii_case(&p.name)) else {
        let last = all.living().filter(|c| c.path == p.path).last().map(|c| c.id);
        return names.take(&p.name).then(|| NewColumn { after: last, ..p.clone() });
    };
    // A text column beside it holds values that were never cast, so the column is recreated even if its type stays. The recreated
    // one differs from an inferred one by being late and newer than the text column.
    let converts = o.role == Role::Plain && p.kind != Kind::String;
    let is_remade = |c: &Column| {
        std::iter::successors(Some(c), |c| all.by_id(c.after?).filter(|before| before.kind == c.kind))
            .any(|c| c.is_late)
    };
    let text = all.living().find(|t| converts && t.role == Role::Text && t.path == p.path);
    let has_type = has_type_and_unit(all, o, p);
    if o.keeps_type || (o.path == p.path && has_type && text.is_none_or(|t| o.id > t.id && is_remade(o))) {
        return None;
    }
    let heir = NewColumn { after: Some(o.id), takes_name: true, ..p.clone() };
    Some(match o.path == p.path {
        true => NewColumn { name: names.conflict(&p.name, 2), role: o.role, is_late: text.is_some(), ..heir },
        // Start with the name that the other key's column gets when the two swap names. No file has this key's values yet.
        false => NewColumn { name: names.primary(&o.path), is_late: true, ..heir },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::parse_explicit;

    fn table(columns: &[(&str, &str, Kind)]) -> Columns {
        let one = |(id, (name, path, kind)): (i32, &(&str, &str, Kind))| Column {
            id,
            name: name.to_string(),
            path: vec![path.to_string()],
            kind: *kind,
            ..Column::default()
        };
        Columns::new((100..).zip(columns).map(one).collect())
    }

    /// What a table gets for `lake.columns`: names with types, those that take another's name with `>`.
    fn added(text: &str, all: &Columns) -> Vec<String> {
        let format = Format { pinned: Some(parse_explicit(text).unwrap()), ..Format::default() };
        let new = format.missing(all);
        let more = all.with(&new, 200);
        assert!(format.missing(&more).is_empty(), "they are asked for once");
        let of = |c: &NewColumn| format!("{}{}:{}", if c.takes_name { ">" } else { "" }, c.name, c.kind);
        new.iter().map(of).collect()
    }

    #[test]
    fn a_named_column_gets_its_name() {
        let have = table(&[
            ("price", "price", Kind::Long),
            ("price__2", "price", Kind::Double),
            ("x", "y", Kind::Long),
        ]);
        assert_eq!(added("price double, *", &have), [">price__3:double"]);
        assert_eq!(added("price long", &have), [""; 0]);
        assert_eq!(added("price double as cost", &have), ["cost:double"]);
        assert_eq!(added("x long", &have), [">y:long"], "the name is that of another key");
        assert_eq!(added("new string", &have), ["new:string"]);
    }

    #[test]
    fn names_are_asked_for_as_they_will_be() {
        let have = table(&[("amount", "amount", Kind::Long), ("total", "total", Kind::Long)]);
        let text = "total double as amount, amount long as amount_2, *";
        assert_eq!(added(text, &have), [">amount_2:double"], "the other one will have its name by that");
        // A key that becomes wider just then.
        let price =
            |name: &str| NewColumn { name: name.into(), path: vec!["amount".into()], ..NewColumn::default() };
        let wider =
            NewColumn { kind: Kind::Double, after: Some(100), takes_name: true, ..price("amount__2") };
        let have = have.with(&[wider], 150);
        let format =
            Format { pinned: Some(parse_explicit("total long as amount").unwrap()), ..Format::default() };
        let new = format.missing(&have);
        assert_eq!(new.iter().map(|c| c.after).collect::<Vec<_>>(), [Some(150)]);
        let all = have.with(&new, 151);
        let then = all.settled(&all.in_turn(&[150, 151]));
        let named = then.living().find(|c| c.name == "amount").unwrap();
        assert_eq!((named.id, then.living().count()), (151, 3));
    }

    #[test]
    fn a_column_is_named_as_the_table_shows_it() {
        let mut have = table(&[("price", "Price", Kind::Long), ("user_id", "", Kind::Long)]).list().to_vec();
        have.iter_mut().skip(1).for_each(|c| c.path = vec!["user".into(), "id".into()]);
        let have = Columns::new(have);
        assert_eq!(added("price double, *", &have), [">price__2:double"]);
        assert_eq!(added("user_id string", &have), [">user_id__2:string"]);
        assert_eq!(added("user_id long", &have), [""; 0]);
        // The key itself is there, too.
        let have = have.with(
            &[NewColumn { name: "price_2".into(), path: vec!["price".into()], ..Default::default() }],
            110,
        );
        assert_eq!(added("price string, *", &have), [">price_3:string"]);
        // It comes when the column has been made already.
        let have = table(&[("price", "Price", Kind::Double), ("price_2", "price", Kind::Long)]);
        assert_eq!(added("price double, *", &have), [""; 0]);
    }

    #[test]
    fn what_is_left_out_is_known() {
        let have = table(&[("a", "a", Kind::Long), ("b", "b", Kind::Long)]);
        let of = |text: &str| Format { pinned: Some(parse_explicit(text).unwrap()), ..Format::default() };
        assert_eq!(of("a long").leaves_out(&have), [101]);
        assert_eq!(of("a long, *").leaves_out(&have), [0; 0]);
        assert_eq!(Format::raw().leaves_out(&have), [100, 101]);
        assert_eq!(Format::default().leaves_out(&have), [0; 0]);
        let csv =
            |header: &str| ValueFormat::Csv(CsvFormat { header: header.into(), ..CsvFormat::default() });
        let without = Format { value: csv("a,a"), ..Format::default() };
        assert_eq!((without.leaves_out(&have), without.sees_all()), (vec![100, 101], false));
        assert!(Format { value: csv("a,b"), ..Format::default() }.sees_all() && !of("a long").sees_all());
        // One that is to give its name on is filled although nobody names it.
        let path = vec!["b".to_string()];
        let heir =
            NewColumn { name: "b__2".into(), path, after: Some(101), takes_name: true, ..Default::default() };
        let have = have.with(&[heir], 102);
        assert_eq!(of("a long").leaves_out(&have), [101]);
        assert_eq!(of("a long").active(&have).list().iter().map(|c| c.id).collect::<Vec<_>>(), [100, 102]);
    }

    #[test]
    fn others_are_filled_if_they_are_wanted() {
        let have = table(&[("price", "price", Kind::Double), ("name", "name", Kind::String)]);
        let filled = |text: &str| {
            let format = Format { pinned: Some(parse_explicit(text).unwrap()), ..Format::default() };
            let of = |c: &Column| (c.name.clone(), c.is_asked);
            format.active(&have).list().iter().map(of).collect::<Vec<_>>()
        };
        assert_eq!(filled("price double"), [("price".to_string(), true)]);
        assert_eq!(filled("price double, *"), [("price".to_string(), true), ("name".to_string(), false)]);
    }
}
