//! The configs that shape a topic's rows: `lake.format`, `lake.value.format`, `lake.columns`, `lake.bad.records`.
//!
//! A `Format` is plain data, validated when it is built from a topic's configs. Used by the conversion and by `verify`.
//!
//! A *pin* is an entry of `lake.columns`, and a *path* is the keys that lead to a value. A path's `Plain` column has its name, a
//! `Text` column beside that has all values as text, and an `Extra` one has an alias. An *heir* (`takes_name`) gets the name of
//! the column in its `after` once older files are backfilled; a column that is replaced so is *retired*, and the others are
//! *living*. A column `is_open` while its backfill is pending, `is_late` if any file may lack its values, and `keeps_type` if a
//! partition spec names it. A *root* is a column that is in no struct, list or map. A column `is_key` if it comes from
//! the Kafka record's key. `sanitise` gives the column name that a path gets by default.

use super::decide::InferenceOptions;
use super::decode::json::{CsvFormat, RecordDecoder};
use super::explicit::{Pinned, TypeOverride, key_text, type_text};
use super::framing::{ConfiguredSchemas, Framing, KeyFormat, RecordSide};
use super::kind::{ColumnKind, Nesting};
use super::list::{COLUMNS_USUAL, Column, ColumnRole, Columns, EVERY_KEY, NewColumn};
use super::names::{ColumnNames, sanitise};
use super::observed::ValueSorts;
use std::collections::BTreeSet;

/// How a topic's values are encoded: `lake.value.format`.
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

/// What happens to a record that cannot be decoded: `lake.bad.records`.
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
///
/// A rebuild stores the `Debug` text, and starts over if it differs. So do not rename this struct, or any struct or field in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Format {
    /// `kafka_value` holds every value, not only those that did not decode.
    pub raw: bool,
    /// Records are decoded into typed columns.
    pub typed: bool,
    pub value: ValueFormat,
    pub bad: BadRecords,
    /// Strings that are dates or times get date or timestamp columns.
    pub dates: bool,
    /// The columns that the user named in `lake.columns`.
    pub pinned: Option<Pinned>,
    /// `lake.columns.max`: the limit on inferred columns.
    pub columns_max: usize,
    /// `lake.nesting`, or `None` for the table's default.
    pub nesting: Option<Nesting>,
    /// Only what brokers before format version 8 know may be used.
    pub is_held_back: bool,
    /// A key gets a column however few rows have it, because the keys are the columns of a database.
    pub takes_rare: bool,
    pub key: KeyFormat,
    /// The topic is compacted, so its keys are likely to mean something.
    pub is_compacted: bool,
    pub key_schema: ConfiguredSchemas,
    pub value_schema: ConfiguredSchemas,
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
            key_schema: ConfiguredSchemas::default(),
            value_schema: ConfiguredSchemas::default(),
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
        let mut format = Format { nesting: Some(Nesting::Flat), is_held_back: true, ..self.clone() };
        if let Some(pinned) = &mut format.pinned {
            pinned.columns.retain(|column| column.kind.predates_version_8() && column.reading.unit.is_none());
        }
        if let ValueFormat::Csv(csv) = &mut format.value {
            csv.quote = Default::default();
            csv.null = Default::default();
        }
        format
    }

    /// Whether it has a setting about schemas or keys, which needs brokers of format version 10.
    pub fn names_schemas(&self) -> bool {
        matches!(self.value, ValueFormat::Registry | ValueFormat::Connect)
            || !matches!(self.key, KeyFormat::Auto | KeyFormat::Bytes)
            || RecordSide::BOTH.iter().any(|side| !self.configured_schemas(*side).schemas.is_empty())
    }

    /// The schemas that the configs set for keys or values which name none.
    pub fn configured_schemas(&self, side: RecordSide) -> &ConfiguredSchemas {
        if side == RecordSide::Key { &self.key_schema } else { &self.value_schema }
    }

    /// Whether keys get columns.
    pub fn fills_keys(&self) -> bool {
        let is_asked = self.key != KeyFormat::Auto || !self.key_schema.schemas.is_empty();
        self.typed && self.key != KeyFormat::Bytes && (is_asked || self.infers())
    }

    /// How keys and values are decoded in a table with these columns, before any schema is known.
    /// `plain` has the schemas for bytes that name none. Under `Guess`, each key may be a JSON object, text or neither.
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
    pub fn bad_records_in(&self, all: &Columns) -> BadRecords {
        if self.spares_bad_records(all) { BadRecords::Raw } else { self.bad }
    }

    /// Whether schemas have given a table its first columns when it had rows already, without the user asking. Its values were
    /// never bad and always kept, so that stays.
    pub fn spares_bad_records(&self, all: &Columns) -> bool {
        let first = all.list().iter().find(|column| !column.is_key());
        self.value == ValueFormat::Auto
            && self.value_schema.schemas.is_empty()
            && first.is_some_and(|column| column.is_declared && column.had_rows)
    }

    /// What inference needs to know, for a table with these columns.
    pub fn options(&self, all: &Columns) -> InferenceOptions {
        let dialect = if let ValueFormat::Csv(csv) = &self.value { Some(csv.dialect()) } else { None };
        let nesting = self.nesting.unwrap_or_else(|| all.usual_nesting());
        InferenceOptions {
            dates: self.dates,
            columns_max: self.columns_max,
            nesting,
            dialect,
            is_held_back: self.is_held_back,
            takes_rare: self.takes_rare,
        }
    }

    /// A decoder that fills these columns; `None` without typed columns, or without a valid CSV header.
    pub fn decoder(&self, columns: &Columns) -> Option<RecordDecoder> {
        if !self.typed {
            return None;
        }

        let has_rest = columns.rest().is_some();
        let decoder = match &self.value {
            ValueFormat::Csv(format) => RecordDecoder::csv(columns, has_rest, format).ok()?,
            _ => RecordDecoder::json(columns, has_rest),
        };

        // Beside older brokers it follows their decoding rules (`inexact`). The empty framing gives it no schemas yet.
        let decoder = decoder.inexact(self.is_held_back).framed(&self.value, &Framing::default());
        // Keys without a column matter only for inference and for `value_rest`.
        Some(if self.infers() || has_rest { decoder } else { decoder.ignoring_unknown_keys() })
    }

    /// Whether values are decoded at all: a CSV header may be missing or invalid.
    fn decodes_values(&self) -> bool {
        self.decoder(&Columns::default()).is_some()
    }

    /// Whether the decoder reports every key of new rows that has no column.
    pub fn sees_all(&self) -> bool {
        self.infers() && self.decodes_values()
    }

    /// Whether columns are inferred: `lake.columns` is not set, or has a `*` for all other keys.
    pub fn infers(&self) -> bool {
        self.pinned.as_ref().is_none_or(|pinned| pinned.others)
    }

    /// The columns of `lake.columns`, as the user wrote them.
    fn written_pins(&self) -> impl Iterator<Item = &NewColumn> {
        self.pinned.iter().flat_map(|pinned| &pinned.columns)
    }

    /// The columns that the user named, resolved to the table's keys: `price` may be the column name of the key `Price`.
    fn resolved_pins(&self, all: &Columns) -> Vec<NewColumn> {
        let header = match &self.value {
            ValueFormat::Csv(csv) if self.pinned.is_some() => csv.names(),
            _ => Vec::new(),
        };

        let mut pins = Vec::new();
        for mut pin in self.written_pins().cloned() {
            if let Some(name) = self.object_name(&pin, all) {
                pin.name = name;
            }
            if let Some(column) = column_meant_by_name(&pin, all) {
                pin.path = column.path.clone();
            }
            pins.push(as_in_header(pin, &header));
        }
        pins
    }

    /// The name `m` for a pinned `m.*`, unless that name is another column's, or the table has the column as `m__`.
    fn object_name(&self, pin: &NewColumn, all: &Columns) -> Option<String> {
        let (last_key, object_path) = pin.path.split_last()?;
        if last_key != EVERY_KEY || object_path.is_empty() || pin.role != ColumnRole::Plain {
            return None;
        }

        let name = sanitise(object_path);
        let is_pinned = self.written_pins().any(|other| other.name.eq_ignore_ascii_case(&name));
        let is_in_the_way = |column: &Column| {
            if column.name.eq_ignore_ascii_case(&name) {
                column.is_retired || sanitise(&column.path) != pin.name
            } else {
                column.name == pin.name
            }
        };
        (!is_pinned && !all.roots().any(is_in_the_way)).then_some(name)
    }

    /// The table's columns, with `is_asked` set on those whose type the user named.
    pub fn marked(&self, all: &Columns) -> Columns {
        let pins = self.resolved_pins(all);
        let pinned_roots: BTreeSet<i32> =
            all.roots().filter(|root| is_pinned(&pins, all, root)).map(|root| root.id).collect();

        let mut marked = all.list().to_vec();
        for column in &mut marked {
            column.is_asked = pinned_roots.contains(&all.root(column).id);
            // Older brokers know only the earlier decoding rules, which may round or drop a value without saying so.
            column.is_inexact = self.is_held_back;
        }
        Columns::new(marked)
    }

    /// The table's columns that this format fills.
    pub fn active(&self, all: &Columns) -> Columns {
        let pins = self.resolved_pins(all);
        self.marked(all).only(|column| {
            if column.is_retired {
                false
            } else if column.path.is_empty() {
                // This is `value_rest`, which a table with raw values does not need.
                !self.raw
            } else if column.is_key() {
                self.fills_keys()
            } else {
                self.infers() || column.parent.is_some() || is_always_filled(&pins, all, column)
            }
        })
    }

    /// Ids of columns that new files do not have because of this format, although their values may have such keys.
    pub fn leaves_out(&self, all: &Columns) -> Vec<i32> {
        let pins = self.resolved_pins(all);
        let decodes_values = self.decodes_values();

        let mut left_out = Vec::new();
        for column in all.living().filter(|column| !column.path.is_empty()) {
            let is_wanted = if column.is_key() {
                self.fills_keys()
            } else {
                self.infers() || is_always_filled(&pins, all, all.root(column))
            };
            if !decodes_values || !is_wanted {
                left_out.push(column.id);
            }
        }
        left_out
    }

    /// The columns to add for those of `lake.columns` that the table does not have.
    pub fn missing(&self, all: &Columns) -> Vec<NewColumn> {
        // Compare with the names that columns will have after their backfill, so that none is added twice.
        let open: Vec<i32> = all.living().filter(|column| column.is_open).map(|column| column.id).collect();
        let settled = all.settled(&open);

        let mut names = all.taken_names(None);
        let pins = self.resolved_pins(all);
        let mut new: Vec<_> =
            pins.iter().filter_map(|pin| column_for_pin(pin, &settled, &mut names)).collect();

        if !self.is_held_back {
            watch_sorts(&mut new, self.options(all));
        }
        new
    }

    /// The columns that keep their type or unit although the user has named another.
    pub fn overruled<'a>(&self, all: &'a Columns) -> Vec<&'a Column> {
        let pins = self.resolved_pins(all);

        let mut overruled = Vec::new();
        for column in all.roots().filter(|column| column.keeps_type) {
            let is_named = pins.iter().any(|pin| pin.name.eq_ignore_ascii_case(&column.name));
            let is_as_named =
                pins.iter().any(|pin| pin.path == column.path && all.has_type_and_unit(column, pin));
            if is_named && !is_as_named {
                overruled.push(column);
            }
        }
        overruled
    }

    /// The value for `lake.columns` that keeps the named columns and gives the column `id` this type; `None` if that column's
    /// guessed unit is named by now.
    pub fn columns_config_with(&self, all: &Columns, id: i32, new_type: &str) -> Option<String> {
        let pins = self.resolved_pins(all);
        let all = self.marked(all);
        let column = all.by_id(id)?;
        if pins.iter().any(|pin| pin.path == column.path && pin.reading.unit.is_some()) {
            return None;
        }

        let changed = TypeOverride { column_id: id, type_text: new_type };
        let changed_root = all.root(column).id;
        let mut entries = Vec::new();
        for root in all.living_roots() {
            if (root.is_asked || root.id == changed_root) && !all.is_replaced(root) {
                let path = root.path.iter().map(|key| key_text(key)).collect::<Vec<_>>().join(".");
                let alias =
                    if root.role == ColumnRole::Extra { format!(" as {}", root.name) } else { String::new() };
                entries.push(format!("{path} {}{alias}", type_text(&all, root, Some(changed))));
            }
        }

        if self.infers() {
            entries.push(EVERY_KEY.to_string());
        }
        Some(entries.join(", "))
    }
}

/// The column that the user meant by writing its name in place of its key, such as `price` for the key `Price`.
fn column_meant_by_name<'a>(pin: &NewColumn, all: &'a Columns) -> Option<&'a Column> {
    let namesake = all.living_roots().find(|column| {
        column.role == ColumnRole::Plain
            && column.name == pin.name
            && sanitise(&column.path) == sanitise(&pin.path)
    })?;

    let has_exact_key = all.living().any(|column| column.path == pin.path);
    if !has_exact_key {
        return Some(namesake);
    }

    // Once that column has or will get the requested type, it stays the match even if a record has the exact key.
    let gets_pinned_type = all.living().any(|column| {
        let is_heir = column.takes_name && column.after == Some(namesake.id);
        (column.id == namesake.id || is_heir) && column.path == namesake.path && column.kind == pin.kind
    });
    gets_pinned_type.then_some(namesake)
}

/// Has named columns note the sorts (classes) of their values, from which a unit or a decimal mark is decided.
fn watch_sorts(columns: &mut [NewColumn], options: InferenceOptions) {
    let usual_mark = options.dialect.map(|dialect| dialect.default_mark());
    for column in columns {
        // `FRESH`: it has had no values yet, and the sorts of all will be noted.
        column.sorts = ValueSorts::FRESH;
        column.reading.mark = if column.kind.is_number() { usual_mark } else { None };
        watch_sorts(&mut column.children, options);
    }
}

/// Gives a named column the CSV header's spelling of its field. JSON has no header, so there the exact key may still arrive.
fn as_in_header(pin: NewColumn, header: &[String]) -> NewColumn {
    if let [key] = pin.path.as_slice()
        && header.iter().any(|field| key.trim() == field)
    {
        return pin;
    }

    let name = sanitise(&pin.path);
    match header.iter().find(|field| sanitise(std::slice::from_ref(*field)) == name) {
        Some(field) => NewColumn { path: vec![field.clone()], ..pin },
        None => pin,
    }
}

/// Whether a column is filled even without inference.
fn is_always_filled(pins: &[NewColumn], all: &Columns, column: &Column) -> bool {
    // Further columns may be waiting for it to take its name.
    let is_heir = column.is_open && column.takes_name;
    // The text column beside a named one promises all values.
    let is_text_of_pin = column.role == ColumnRole::Text && pins.iter().any(|pin| pin.path == column.path);

    is_pinned(pins, all, column) || is_heir || column.keeps_type || is_text_of_pin
}

/// Whether `lake.columns` names this column's path with this column's type.
fn is_pinned(pins: &[NewColumn], all: &Columns, column: &Column) -> bool {
    pins.iter().any(|pin| pin.path == column.path && all.has_type(column, pin))
}

/// Whether a column, or one in its unbroken line of predecessors of the same kind, is late.
fn descends_from_late(all: &Columns, column: &Column) -> bool {
    let predecessor = |heir: &&Column| all.by_id(heir.after?).filter(|before| before.kind == heir.kind);
    std::iter::successors(Some(column), predecessor).any(|column| column.is_late)
}

/// The column to add for a named one, unless the table has it. An existing column with that name but another type or key
/// hands the name over once the new one is filled for all rows. `all`: the columns as they will be when no file lacks any.
fn column_for_pin(pin: &NewColumn, all: &Columns, names: &mut ColumnNames) -> Option<NewColumn> {
    let Some(namesake) = all.living_roots().find(|column| column.name.eq_ignore_ascii_case(&pin.name)) else {
        let after = all.living().filter(|column| column.path == pin.path).last().map(|column| column.id);
        // No column is added if the name is in use, as by a retired column.
        return names.take(&pin.name).then(|| NewColumn { after, ..pin.clone() });
    };
    if namesake.keeps_type {
        return None;
    }

    let heir = NewColumn { after: Some(namesake.id), takes_name: true, ..pin.clone() };
    if namesake.path != pin.path {
        // Start with the name that the other key's column gets when the two swap names. No file has this key's values yet.
        return Some(NewColumn { name: names.primary(&namesake.path), is_late: true, ..heir });
    }

    // A text column beside it holds values that were never cast, so the column is recreated even if its type stays. The recreated
    // one differs from an inferred one by being late and newer than the text column.
    let casts = namesake.role == ColumnRole::Plain && pin.kind != ColumnKind::String;
    let text = all.living().find(|text| casts && text.role == ColumnRole::Text && text.path == pin.path);
    let has_cast_all = text.is_none_or(|text| namesake.id > text.id && descends_from_late(all, namesake));
    if has_cast_all && all.has_type_and_unit(namesake, pin) {
        return None;
    }

    Some(NewColumn {
        // `NAME__2`, or the next free number, until it takes the name.
        name: names.conflict(&pin.name, 2),
        role: namesake.role,
        is_late: text.is_some(),
        ..heir
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::parse_explicit;

    fn table(columns: &[(&str, &str, ColumnKind)]) -> Columns {
        let column = |(id, (name, path, kind)): (i32, &(&str, &str, ColumnKind))| Column {
            id,
            name: name.to_string(),
            path: vec![path.to_string()],
            kind: *kind,
            ..Column::default()
        };
        Columns::new((100..).zip(columns).map(column).collect())
    }

    /// What a table gets for `lake.columns`: names with types, those that take another's name with `>`.
    fn added(text: &str, all: &Columns) -> Vec<String> {
        let format = Format { pinned: Some(parse_explicit(text).unwrap()), ..Format::default() };
        let new = format.missing(all);
        let more = all.with(&new, 200);
        assert!(format.missing(&more).is_empty(), "they are asked for once");
        let describe =
            |c: &NewColumn| format!("{}{}:{}", if c.takes_name { ">" } else { "" }, c.name, c.kind);
        new.iter().map(describe).collect()
    }

    #[test]
    fn a_named_column_gets_its_name() {
        let have = table(&[
            ("price", "price", ColumnKind::Long),
            ("price__2", "price", ColumnKind::Double),
            ("x", "y", ColumnKind::Long),
        ]);
        assert_eq!(added("price double, *", &have), [">price__3:double"]);
        assert_eq!(added("price long", &have), [""; 0]);
        assert_eq!(added("price double as cost", &have), ["cost:double"]);
        assert_eq!(added("x long", &have), [">y:long"], "the name is that of another key");
        assert_eq!(added("new string", &have), ["new:string"]);
    }

    #[test]
    fn names_are_asked_for_as_they_will_be() {
        let have = table(&[("amount", "amount", ColumnKind::Long), ("total", "total", ColumnKind::Long)]);
        let text = "total double as amount, amount long as amount_2, *";
        assert_eq!(added(text, &have), [">amount_2:double"], "the other one will have its name by that");

        // A key that becomes wider just then.
        let price =
            |name: &str| NewColumn { name: name.into(), path: vec!["amount".into()], ..NewColumn::default() };
        let wider =
            NewColumn { kind: ColumnKind::Double, after: Some(100), takes_name: true, ..price("amount__2") };
        let have = have.with(&[wider], 150);
        let format =
            Format { pinned: Some(parse_explicit("total long as amount").unwrap()), ..Format::default() };
        let new = format.missing(&have);
        assert_eq!(new.iter().map(|c| c.after).collect::<Vec<_>>(), [Some(150)]);
        let all = have.with(&new, 151);
        let then = all.settled(&all.ready_to_settle(&[150, 151]));
        let named = then.living().find(|c| c.name == "amount").unwrap();
        assert_eq!((named.id, then.living().count()), (151, 3));
    }

    #[test]
    fn a_column_is_named_as_the_table_shows_it() {
        let mut have =
            table(&[("price", "Price", ColumnKind::Long), ("user_id", "", ColumnKind::Long)]).list().to_vec();
        have[1].path = vec!["user".into(), "id".into()];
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
        let have = table(&[("price", "Price", ColumnKind::Double), ("price_2", "price", ColumnKind::Long)]);
        assert_eq!(added("price double, *", &have), [""; 0]);
    }

    #[test]
    fn what_is_left_out_is_known() {
        let have = table(&[("a", "a", ColumnKind::Long), ("b", "b", ColumnKind::Long)]);
        let pinning =
            |text: &str| Format { pinned: Some(parse_explicit(text).unwrap()), ..Format::default() };
        assert_eq!(pinning("a long").leaves_out(&have), [101]);
        assert_eq!(pinning("a long, *").leaves_out(&have), [0; 0]);
        assert_eq!(Format::raw().leaves_out(&have), [100, 101]);
        assert_eq!(Format::default().leaves_out(&have), [0; 0]);

        let csv =
            |header: &str| ValueFormat::Csv(CsvFormat { header: header.into(), ..CsvFormat::default() });
        let without = Format { value: csv("a,a"), ..Format::default() };
        assert_eq!((without.leaves_out(&have), without.sees_all()), (vec![100, 101], false));
        assert!(
            Format { value: csv("a,b"), ..Format::default() }.sees_all() && !pinning("a long").sees_all()
        );

        // One that is to give its name on is filled although nobody names it.
        let path = vec!["b".to_string()];
        let heir =
            NewColumn { name: "b__2".into(), path, after: Some(101), takes_name: true, ..Default::default() };
        let have = have.with(&[heir], 102);
        assert_eq!(pinning("a long").leaves_out(&have), [101]);
        assert_eq!(
            pinning("a long").active(&have).list().iter().map(|c| c.id).collect::<Vec<_>>(),
            [100, 102]
        );
    }

    #[test]
    fn others_are_filled_if_they_are_wanted() {
        let have = table(&[("price", "price", ColumnKind::Double), ("name", "name", ColumnKind::String)]);
        let filled = |text: &str| {
            let format = Format { pinned: Some(parse_explicit(text).unwrap()), ..Format::default() };
            let describe = |c: &Column| (c.name.clone(), c.is_asked);
            format.active(&have).list().iter().map(describe).collect::<Vec<_>>()
        };
        assert_eq!(filled("price double"), [("price".to_string(), true)]);
        assert_eq!(filled("price double, *"), [("price".to_string(), true), ("name".to_string(), false)]);
    }
}
