//! `pg_catalog` and `information_schema`, made for each statement from what its user may see. Pure.
//!
//! Invariant: a `Catalog` has only names that its user may know, so no table here needs to check rights.

mod information_schema;
mod pg_catalog;

use crate::error::{Error, Result, code};
use crate::functions::StatementEnv;
use crate::names::{self, NameScope};
use crate::values::{Reg, TYPES, Ty, Value, array_of, text};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::datasource::MemTable;
use md5::{Digest, Md5};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// The version of PostgreSQL that we claim. It is old, because drivers ask a newer server for more catalog tables, such as
/// those of partitions and identity columns.
pub const VERSION: &str = "9.6.24";
pub const DATABASE: &str = "lipno";
const PG_CATALOG: u32 = 11;
const PUBLIC: u32 = 2_200;
pub const SCHEMAS: [(u32, &str); 3] =
    [(PG_CATALOG, "pg_catalog"), (PUBLIC, "public"), (13_000, "information_schema")];
/// The one role that a user sees, which is its own.
const USER: u32 = 10;
/// PostgreSQL's ids of users' objects begin here.
const FIRST_OID: u32 = 16_384;
const PG_CLASS_OID: u32 = 1_259;
/// PostgreSQL's types without values, which tools name when they list functions.
const PSEUDO_TYPES: [(u32, &str); 4] =
    [(2_278, "void"), (2_279, "trigger"), (2_281, "internal"), (3_838, "event_trigger")];

/// The functions that read and write each type, with their ids. Drivers choose their decoders by these names.
static PROCEDURES: LazyLock<Vec<(u32, String)>> = LazyLock::new(|| {
    let mut procedures = vec![
        (750, "array_in".into()),
        (2_400, "array_recv".into()),
        (46, "textin".into()),
        (2_414, "textrecv".into()),
    ];
    let names = TYPES.iter().map(|row| row.name).chain(["array"]).flat_map(procedures_of);

    for (oid, name) in (5_000..).zip(names) {
        if procedures.iter().all(|(_, known)| *known != name) {
            procedures.push((oid, name));
        }
    }
    procedures
});

/// The names of a type's `typinput`, `typreceive`, `typoutput` and `typsend`.
fn procedures_of(type_name: &str) -> [String; 4] {
    let has_underscore = ["array", "date", "interval", "json", "numeric", "record", "time", "uuid"]
        .iter()
        .any(|start| type_name.starts_with(start));
    ["in", "recv", "out", "send"]
        .map(|job| format!("{type_name}{}{job}", if has_underscore { "_" } else { "" }))
}

#[derive(Clone, Debug)]
pub struct Attribute {
    pub name: String,
    pub ty: Ty,
    pub is_required: bool,
    pub comment: Option<String>,
}

/// A table or a view.
#[derive(Clone, Debug, Default)]
pub struct CatalogRelation {
    pub key: String,
    pub is_view: bool,
    /// A scheduled table that has not run yet.
    pub is_empty: bool,
    pub may_read: bool,
    /// Empty without the right to read, as in the broker's catalog.
    pub columns: Vec<Attribute>,
    pub comment: Option<String>,
    pub definition: Option<String>,
    /// For a materialized view, its row of the system table `lipno_schedules` after the name. Else empty.
    pub schedule: Vec<Value<'static>>,
}

impl CatalogRelation {
    fn name(&self) -> &str {
        names::name_of(&self.key)
    }

    fn schema(&self) -> &str {
        names::schema_of(&self.key)
    }

    fn is_scheduled(&self) -> bool {
        !self.schedule.is_empty()
    }

    /// Its `relkind`. Dashboards have found the scheduled tables of `public` among the plain ones, and must go on to.
    fn kind(&self) -> &'static str {
        match self.is_view {
            true => "v",
            false if self.is_scheduled() && self.schema() != names::PUBLIC => "m",
            false => "r",
        }
    }
}

pub struct CatalogSchema {
    pub name: String,
    pub comment: Option<String>,
}

/// An object id that follows from a name, because tools ask for one and use it in the next statement. It is below 2^31, so that
/// it also fits a signed integer. After a collision, the next free one is taken.
fn free_oid<T>(name: &str, taken: &BTreeMap<u32, T>) -> u32 {
    let hash = Md5::digest(name).iter().take(4).fold(0, |hash: u32, byte| hash << 8 | u32::from(*byte));
    let first = FIRST_OID + hash % 2_000_000_000;
    (first..).find(|oid| !taken.contains_key(oid)).unwrap_or(first)
}

/// A column with the relation that has it.
struct RelationColumn<'a> {
    oid: u32,
    relation: &'a CatalogRelation,
    /// Counted from 1.
    number: i32,
    attribute: &'a Attribute,
}

/// A column of a `SystemTable`.
struct ColumnSpec {
    name: &'static str,
    ty: Ty,
    /// Its value in all rows, as text.
    constant: Option<&'static str>,
}

type Row = Vec<Value<'static>>;
type MakeRows = fn(&Catalog, &StatementEnv) -> Vec<Row>;

pub struct SystemTable {
    pub name: &'static str,
    /// `name:type`, or `name:type=value`. A row gives the first ones, and the others are the same in all rows.
    columns: &'static str,
    /// `None` for what Lipno never has, such as indexes.
    pub rows: Option<MakeRows>,
}

const fn table_of(name: &'static str, columns: &'static str, rows: MakeRows) -> SystemTable {
    SystemTable { name, columns, rows: Some(rows) }
}

const fn empty(name: &'static str, columns: &'static str) -> SystemTable {
    SystemTable { name, columns, rows: None }
}

macro_rules! row {
    ($($value:expr),* $(,)?) => { vec![$($crate::values::Value::from($value)),*] };
}
pub(crate) use row;

impl SystemTable {
    /// A column without a type is text.
    fn specs(&self) -> impl Iterator<Item = ColumnSpec> {
        self.columns.split_whitespace().map(|column| {
            let (column, value) =
                column.split_once('=').map_or((column, None), |(column, value)| (column, Some(value)));
            let (name, ty) = column.split_once(':').unwrap_or((column, "text"));
            ColumnSpec { name, ty: Ty::named(ty).unwrap_or(Ty::Unknown), constant: value }
        })
    }

    pub fn columns(&self) -> impl Iterator<Item = (&'static str, Ty)> {
        self.specs().map(|spec| (spec.name, spec.ty))
    }

    /// Whether its rows need the columns of the users' tables, which take longer to list.
    pub fn needs_columns(&self) -> bool {
        ["pg_attribute", "pg_description", "columns"].contains(&self.name)
    }
}

/// As in PostgreSQL, `pg_catalog` comes before `public`.
pub fn table(schema: Option<&str>, name: &str) -> Option<&'static SystemTable> {
    let tables = match schema {
        None | Some("pg_catalog") => pg_catalog::ALL,
        Some("information_schema") => information_schema::ALL,
        _ => &[],
    };
    tables.iter().find(|table| table.name == name)
}

/// `format_type`. The modifier of a `numeric` is its precision and scale in one number, plus 4.
pub fn type_name(oid: i64, modifier: Option<i64>) -> String {
    match (u32::try_from(oid).ok().and_then(Ty::of_oid), modifier.filter(|modifier| *modifier >= 4)) {
        // An array has the `row` of its elements, so this also matches `numeric[]`.
        (Some(ty), Some(modifier)) if ty.row().ty == Ty::Numeric => {
            let precision = (modifier - 4) >> 16;
            let scale = (modifier - 4) & 0xffff;
            ty.to_string().replace("numeric", &format!("numeric({precision},{scale})"))
        }
        (Some(ty), _) => ty.to_string(),
        (None, _) => "???".into(),
    }
}

pub struct Catalog {
    /// These two are by object id.
    relations: BTreeMap<u32, CatalogRelation>,
    schemas: BTreeMap<u32, CatalogSchema>,
    oid_by_key: BTreeMap<String, u32>,
    scope: NameScope,
    pub has_columns: bool,
    providers: Mutex<BTreeMap<&'static str, Arc<MemTable>>>,
}

impl Catalog {
    /// Gives each relation an object id. `has_columns` says whether the relations were listed with their columns.
    pub fn new(
        visible: impl IntoIterator<Item = CatalogRelation>,
        own_schemas: Vec<CatalogSchema>,
        scope: NameScope,
        has_columns: bool,
    ) -> Catalog {
        let mut relations = BTreeMap::new();
        for listed in visible {
            relations.insert(free_oid(&listed.key, &relations), listed);
        }

        let mut schemas = BTreeMap::from(
            SCHEMAS.map(|(oid, name)| (oid, CatalogSchema { name: name.into(), comment: None })),
        );
        for schema in own_schemas {
            schemas.insert(free_oid(&names::key(&schema.name, ""), &schemas), schema);
        }

        let oid_by_key = relations.iter().map(|(oid, listed)| (listed.key.clone(), *oid)).collect();
        Catalog { relations, schemas, oid_by_key, scope, has_columns, providers: Mutex::default() }
    }

    pub fn schema_oid(&self, name: &str) -> Option<u32> {
        self.schemas.iter().find(|(_, schema)| schema.name == name).map(|(oid, _)| *oid)
    }

    pub fn has_schema(&self, name: &str) -> bool {
        self.schema_oid(name).is_some()
    }

    /// The relation that a name stands for in a query.
    fn resolve(&self, schema: Option<&str>, name: &str) -> Option<u32> {
        self.scope.keys(schema, name).iter().find_map(|key| self.oid_by_key.get(key).copied())
    }

    /// Whether its name alone finds it.
    pub fn is_on_path(&self, listed: &CatalogRelation) -> bool {
        self.resolve(None, listed.name()).as_ref() == self.oid_by_key.get(&listed.key)
    }

    pub fn comment(&self, oid: i64) -> Option<&str> {
        let of_schema = || self.schemas.get(&u32::try_from(oid).ok()?)?.comment.as_deref();
        self.relation(oid).map_or_else(of_schema, |listed| listed.comment.as_deref())
    }

    pub fn relation(&self, oid: i64) -> Option<&CatalogRelation> {
        self.relations.get(&u32::try_from(oid).ok()?)
    }

    /// The relations with their ids, in the order of their names.
    fn all(&self) -> impl Iterator<Item = (u32, &CatalogRelation)> {
        self.oid_by_key.values().filter_map(|oid| Some((*oid, self.relations.get(oid)?)))
    }

    fn attributes(&self) -> impl Iterator<Item = RelationColumn<'_>> {
        self.all().flat_map(|(oid, listed)| {
            (1..).zip(&listed.columns).map(move |(number, attribute)| RelationColumn {
                oid,
                relation: listed,
                number,
                attribute,
            })
        })
    }

    /// The ids and names of all objects of a kind, apart from the users' relations.
    fn named(&self, kind: Reg) -> Vec<(u32, &str)> {
        match kind {
            Reg::Class => (PG_CLASS_OID..).zip(pg_catalog::ALL.iter().map(|table| table.name)).collect(),
            Reg::Type => TYPES.iter().map(|row| (row.oid, row.sql_name)).chain(PSEUDO_TYPES).collect(),
            Reg::Proc => PROCEDURES.iter().map(|(oid, name)| (*oid, name.as_str())).collect(),
            Reg::Namespace => self.schemas.iter().map(|(oid, schema)| (*oid, schema.name.as_str())).collect(),
            Reg::Role => Vec::new(),
        }
    }

    /// An id as `regclass` or another `kind` prints it. As in PostgreSQL, 0 is `-`, and an unknown id mostly stays a number.
    pub fn name_of(&self, kind: Reg, oid: i64) -> String {
        match (kind, self.relation(oid)) {
            (Reg::Class, Some(listed)) if self.is_on_path(listed) => crate::syntax::quoted(listed.name()),
            (Reg::Class, Some(listed)) => {
                [listed.schema(), listed.name()].map(crate::syntax::quoted).join(".")
            }
            (Reg::Type, _) if oid != 0 => type_name(oid, None),
            _ if oid == 0 => "-".into(),
            _ => self
                .named(kind)
                .iter()
                .find(|(other, _)| i64::from(*other) == oid)
                .map_or(oid.to_string(), |(_, name)| name.to_string()),
        }
    }

    /// The id for a name as SQL writes it, perhaps with its schema.
    pub fn oid_of(&self, kind: Reg, written: &str) -> Result<i64> {
        let last = ["public.", "\"public\".", "pg_catalog."]
            .iter()
            .fold(written.trim(), |name, schema| name.trim_start_matches(schema));
        let name = if last.starts_with('"') {
            last.trim_matches('"').replace("\"\"", "\"")
        } else {
            last.to_lowercase()
        };

        let of_relation = || {
            let mut parts = crate::syntax::name_parts(written).unwrap_or_else(|_| vec![name.clone()]);
            let last = parts.pop().filter(|_| kind == Reg::Class)?;
            self.resolve(parts.pop().as_deref(), &last)
        };
        let of_type = Ty::named(&name).filter(|_| kind == Reg::Type).map(Ty::oid);
        let found = name
            .parse()
            .ok()
            .or(of_type)
            .or_else(|| self.named(kind).iter().find(|(_, other)| *other == name).map(|(oid, _)| *oid))
            .or_else(of_relation);

        let (code, what) =
            if kind == Reg::Class { (code::NO_TABLE, "relation") } else { (code::NO_OBJECT, "object") };
        found.map(i64::from).ok_or_else(|| Error::new(code, format!("{what} \"{name}\" does not exist")))
    }

    /// A system table's rows, which are made once for a statement.
    pub fn provider(
        &self,
        table: &'static SystemTable,
        rows: MakeRows,
        env: &StatementEnv,
    ) -> Result<Arc<dyn TableProvider>> {
        if let Some(provider) = self.providers.lock().get(table.name) {
            return Ok(provider.clone());
        }

        let mut rows = rows(self, env);
        let mut columns = Vec::new();
        for (index, ColumnSpec { ty, constant, .. }) in table.specs().enumerate() {
            let is_in_rows = rows.first().is_some_and(|first| index < first.len());
            columns.push(if is_in_rows {
                let values =
                    rows.iter_mut().map(|row| row.get_mut(index).map(std::mem::take).unwrap_or_default());
                array_of(ty, &Vec::from_iter(values))?
            } else {
                let value =
                    constant.map_or(Ok(Value::Null), |written| text::parse(written, ty, env.clock))?;
                ScalarValue::try_from_array(&array_of(ty, &[value])?, 0)?.to_array_of_size(rows.len())?
            });
        }

        let schema = Arc::new(Schema::new(Vec::from_iter(
            table.columns().map(|(name, ty)| Field::new(name, ty.arrow(), true)),
        )));
        let provider =
            Arc::new(MemTable::try_new(schema.clone(), vec![vec![RecordBatch::try_new(schema, columns)?]])?);
        self.providers.lock().insert(table.name, provider.clone());
        Ok(provider)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_column_has_a_type() {
        for table in pg_catalog::ALL.iter().chain(information_schema::ALL) {
            assert_eq!(table.columns().find(|(_, ty)| *ty == Ty::Unknown), None, "{}", table.name);
        }
    }
}
