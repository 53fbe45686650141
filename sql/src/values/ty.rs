//! PostgreSQL's types: their names and object ids, and how Arrow holds each.

use super::numeric;
use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt;

/// What an object id names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reg {
    Class,
    Type,
    Proc,
    Namespace,
    Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ty {
    /// A string, a NULL or a parameter whose type depends on where it stands.
    Unknown,
    Bool,
    Int2,
    Int4,
    Int8,
    /// `numeric` with a precision of at most 38, and a scale.
    Decimal(u8, u8),
    /// `numeric` whose values have scales of their own, as quotients do.
    Numeric,
    Float4,
    Float8,
    /// As text in lower case with dashes, which has the order of its bytes.
    Uuid,
    /// The catalog's `"char"`.
    Char,
    Name,
    Varchar,
    Text,
    Oid,
    Reg(Reg),
    Bytea,
    /// Days since 1970. The next three are microseconds, since midnight or since 1970.
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    /// As text in the form in which PostgreSQL prints it.
    Jsonb,
    /// A row, as the bytes of `record`.
    Record,
    /// Of one dimension.
    Array(&'static Ty),
}

/// A row of `pg_type`.
pub struct TypeRow {
    pub ty: Ty,
    pub oid: u32,
    pub array_oid: u32,
    pub name: &'static str,
    pub sql_name: &'static str,
    /// In bytes; -1 if values differ.
    pub length: i16,
    pub category: &'static str,
}

const fn row(
    ty: Ty,
    oids: (u32, u32),
    name: &'static str,
    sql_name: &'static str,
    length: i16,
    category: &'static str,
) -> TypeRow {
    TypeRow { ty, oid: oids.0, array_oid: oids.1, name, sql_name, length, category }
}

/// The first row of a type is its own. Later ones are PostgreSQL's types that are taken for it.
pub static TYPES: [TypeRow; 29] = [
    row(Ty::Text, (25, 1009), "text", "text", -1, "S"),
    row(Ty::Bool, (16, 1000), "bool", "boolean", 1, "B"),
    row(Ty::Int2, (21, 1005), "int2", "smallint", 2, "N"),
    row(Ty::Int4, (23, 1007), "int4", "integer", 4, "N"),
    row(Ty::Int8, (20, 1016), "int8", "bigint", 8, "N"),
    row(Ty::Numeric, (1700, 1231), "numeric", "numeric", -1, "N"),
    row(Ty::Float4, (700, 1021), "float4", "real", 4, "N"),
    row(Ty::Float8, (701, 1022), "float8", "double precision", 8, "N"),
    row(Ty::Char, (18, 1002), "char", "\"char\"", 1, "S"),
    row(Ty::Name, (19, 1003), "name", "name", 64, "S"),
    row(Ty::Varchar, (1043, 1015), "varchar", "character varying", -1, "S"),
    row(Ty::Oid, (26, 1028), "oid", "oid", 4, "N"),
    row(Ty::Reg(Reg::Class), (2205, 2210), "regclass", "regclass", 4, "N"),
    row(Ty::Reg(Reg::Type), (2206, 2211), "regtype", "regtype", 4, "N"),
    row(Ty::Reg(Reg::Proc), (24, 1008), "regproc", "regproc", 4, "N"),
    row(Ty::Reg(Reg::Namespace), (4089, 4090), "regnamespace", "regnamespace", 4, "N"),
    row(Ty::Reg(Reg::Role), (4096, 4097), "regrole", "regrole", 4, "N"),
    row(Ty::Bytea, (17, 1001), "bytea", "bytea", -1, "U"),
    row(Ty::Date, (1082, 1182), "date", "date", 4, "D"),
    row(Ty::Time, (1083, 1183), "time", "time without time zone", 8, "D"),
    row(Ty::Timestamp, (1114, 1115), "timestamp", "timestamp without time zone", 8, "D"),
    row(Ty::Timestamptz, (1184, 1185), "timestamptz", "timestamp with time zone", 8, "D"),
    row(Ty::Interval, (1186, 1187), "interval", "interval", 16, "T"),
    row(Ty::Jsonb, (3802, 3807), "jsonb", "jsonb", -1, "U"),
    row(Ty::Jsonb, (114, 199), "json", "json", -1, "U"),
    row(Ty::Varchar, (1042, 1014), "bpchar", "character", -1, "S"),
    row(Ty::Uuid, (2950, 2951), "uuid", "uuid", 16, "U"),
    row(Ty::Record, (2249, 2287), "record", "record", -1, "P"),
    row(Ty::Unknown, (705, 0), "unknown", "unknown", -2, "X"),
];

impl Ty {
    /// The type of an array of this. An array of arrays is refused before it gets here.
    pub fn array(self) -> Ty {
        // Each type is kept once, so that `Ty` can be `Copy`. There are fewer than a thousand.
        static INTERNED: Mutex<BTreeSet<&'static Ty>> = Mutex::new(BTreeSet::new());

        let mut interned = INTERNED.lock();
        let element = self.element().unwrap_or(self);
        let found = interned.get(&element).copied().unwrap_or_else(|| Box::leak(Box::new(element)));
        interned.insert(found);
        Ty::Array(found)
    }

    pub fn element(self) -> Option<Ty> {
        if let Ty::Array(element) = self { Some(*element) } else { None }
    }

    /// Its row of `pg_type`, or that of its elements if it is an array.
    pub fn row(self) -> &'static TypeRow {
        let listed = match self.element().unwrap_or(self) {
            Ty::Decimal(..) => Ty::Numeric,
            other => other,
        };
        TYPES.iter().find(|row| row.ty == listed).unwrap_or(&TYPES[0])
    }

    pub fn oid(self) -> u32 {
        if self.element().is_some() { self.row().array_oid } else { self.row().oid }
    }

    pub fn length(self) -> i16 {
        if self.element().is_some() { -1 } else { self.row().length }
    }

    /// PostgreSQL's `atttypmod`: precision and scale in one number, plus the 4 bytes of a value's header.
    pub fn modifier(self) -> i32 {
        match self.element().unwrap_or(self) {
            Ty::Decimal(precision, scale) => (i32::from(precision) << 16) + i32::from(scale) + 4,
            _ => -1,
        }
    }

    pub fn of_oid(oid: u32) -> Option<Ty> {
        let row = TYPES.iter().find(|row| oid != 0 && (row.oid == oid || row.array_oid == oid))?;
        Some(if row.oid == oid { row.ty } else { row.ty.array() })
    }

    /// The type with a name in lower case, such as `int8`, `bigint`, `text[]` or `numeric(12,2)`.
    pub fn named(name: &str) -> Option<Ty> {
        if let Some(element) = name.strip_suffix("[]").or(name.strip_prefix('_')) {
            return Ty::named(element.trim_end_matches("[]").trim_start_matches('_')).map(Ty::array);
        }

        if let Some((precision, scale)) =
            name.strip_prefix("numeric(").and_then(|digits| digits.strip_suffix(')')?.split_once(','))
        {
            let precision = precision.parse().ok()?;
            let scale = scale.parse().ok()?;
            return ((1..=38).contains(&precision) && scale <= precision)
                .then_some(Ty::Decimal(precision, scale));
        }

        let name = match name {
            "int" => "int4",
            "decimal" => "numeric",
            "float" => "float8",
            other => other,
        };
        TYPES.iter().find(|row| row.name == name || row.sql_name == name).map(|row| row.ty)
    }

    /// As `format_type` gives it.
    pub fn full_name(self) -> String {
        match self {
            Ty::Decimal(precision, scale) => format!("numeric({precision},{scale})"),
            Ty::Array(element) => format!("{}[]", element.full_name()),
            other => other.row().sql_name.into(),
        }
    }

    pub fn is_integer(self) -> bool {
        matches!(self, Ty::Int2 | Ty::Int4 | Ty::Int8)
    }

    pub fn is_numeric(self) -> bool {
        matches!(self, Ty::Decimal(..) | Ty::Numeric)
    }

    pub fn is_float(self) -> bool {
        matches!(self, Ty::Float4 | Ty::Float8)
    }

    pub fn is_number(self) -> bool {
        self.is_integer() || self.is_numeric() || self.is_float()
    }

    pub fn is_text(self) -> bool {
        matches!(self, Ty::Char | Ty::Name | Ty::Varchar | Ty::Text)
    }

    pub fn is_oid(self) -> bool {
        matches!(self, Ty::Oid | Ty::Reg(_))
    }

    /// The precision and scale that hold each value of an integer or a decimal type.
    pub fn digits(self) -> Option<(u8, u8)> {
        match self {
            Ty::Int2 => Some((5, 0)),
            Ty::Int4 => Some((10, 0)),
            Ty::Int8 => Some((19, 0)),
            Ty::Decimal(precision, scale) => Some((precision, scale)),
            _ => None,
        }
    }

    pub fn arrow(self) -> DataType {
        match self {
            Ty::Bool => DataType::Boolean,
            Ty::Int2 => DataType::Int16,
            Ty::Int4 => DataType::Int32,
            Ty::Int8 | Ty::Oid | Ty::Reg(_) => DataType::Int64,
            Ty::Decimal(precision, scale) => DataType::Decimal128(precision, scale as i8),
            // All values are held with one large scale, so that DataFusion can sort, join and sum them as integers.
            Ty::Numeric => DataType::Decimal256(76, numeric::SCALE as i8),
            Ty::Float4 => DataType::Float32,
            Ty::Float8 => DataType::Float64,
            Ty::Unknown | Ty::Char | Ty::Name | Ty::Varchar | Ty::Text | Ty::Jsonb | Ty::Uuid => {
                DataType::Utf8View
            }
            Ty::Bytea | Ty::Record => DataType::BinaryView,
            Ty::Date => DataType::Date32,
            Ty::Time => DataType::Time64(TimeUnit::Microsecond),
            Ty::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            // Microseconds in UTC, as in the lake's tables.
            Ty::Timestamptz => tiering::schema::timestamp(),
            // Its nanoseconds hold microseconds, for PostgreSQL's range. DataFusion only carries such values.
            Ty::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            Ty::Array(element) => DataType::new_list(element.arrow(), true),
        }
    }

    /// The type of a table's column. Structs, maps and lists inside lists are `jsonb`.
    pub fn of_arrow(data_type: &DataType) -> Ty {
        match data_type {
            DataType::Boolean => Ty::Bool,
            DataType::Int32 => Ty::Int4,
            DataType::Int64 => Ty::Int8,
            DataType::Decimal128(precision, scale) => Ty::Decimal(*precision, *scale as u8),
            DataType::Float32 => Ty::Float4,
            DataType::Float64 => Ty::Float8,
            DataType::Utf8 | DataType::Utf8View => Ty::Text,
            DataType::Binary | DataType::BinaryView => Ty::Bytea,
            DataType::Date32 => Ty::Date,
            DataType::Timestamp(_, None) => Ty::Timestamp,
            DataType::Timestamp(..) => Ty::Timestamptz,
            DataType::List(item) if item.data_type().is_nested() => Ty::Jsonb.array(),
            DataType::List(item) => Ty::of_arrow(item.data_type()).array(),
            _ => Ty::Jsonb,
        }
    }
}

impl fmt::Display for Ty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.row().sql_name, if self.element().is_some() { "[]" } else { "" })
    }
}
