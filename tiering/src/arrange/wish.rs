//! Reads `lake.partition.by` and `lake.sort.by`, and finds their columns in a table.
//!
//! A table has the *fixed* `kafka_*` columns, and *typed* ones that are decoded from the records. Of these, a *root* is in no
//! struct, list or map, and a *living* one has not been replaced by another. *Arranging* rewrites the files as the configs ask.

use crate::columns::{Column, ColumnKind, Columns};
use crate::iceberg::ledger::TableLayout;
use crate::iceberg::schema::id_by_name;
use crate::iceberg::spec::{PartitionField, SortKey};
use crate::iceberg::transform::Transform;
use crate::schema;

const FIELDS_MAX: usize = 4;
const KEYS_MAX: usize = 8;
const PARTITION_SYNTAX: &str =
    "must be columns, each alone or in year(c), month(c), day(c), hour(c), bucket(n, c) or truncate(n, c)";

/// One term of `lake.partition.by`, such as `day(at)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionTerm {
    pub column: String,
    pub transform: Transform,
}

/// One term of `lake.sort.by`, such as `price desc`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SortTerm {
    pub column: String,
    pub is_descending: bool,
}

/// What a topic's configs ask for. Names are those of the table's columns, in any case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LayoutConfig {
    pub partition_by: Vec<PartitionTerm>,
    pub sort_by: Vec<SortTerm>,
    /// The value of `lake.partition.max`.
    pub partitions_max: usize,
    /// The value of `lake.arrange.interval.ms`.
    pub interval_ms: i64,
}

/// The parts between the commas that are not in parentheses.
fn terms(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let is_end = move |character: char| {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        character == ',' && depth == 0
    };
    text.split(is_end).map(str::trim).filter(|term| !term.is_empty())
}

/// Reads a column's name. It needs quotes if it has spaces or punctuation.
fn parse_name(text: &str) -> Option<String> {
    let text = text.trim();
    let unquoted =
        ['"', '`', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    let needs_quotes = |character: char| character.is_whitespace() || "()[],;\"`'".contains(character);

    let name = match unquoted {
        Some(name) => name,
        None if text.contains(needs_quotes) => return None,
        None => text,
    };
    (!name.is_empty()).then(|| name.to_string())
}

fn parse_positive(text: &str) -> Option<u32> {
    let number: i32 = text.trim().parse().ok()?;
    (number > 0).then_some(number.cast_unsigned())
}

/// Reads the arguments of `bucket` or `truncate`. Spark writes the number first, and Trino writes it last.
fn parse_with_number(arguments: &str, transform: fn(u32) -> Transform) -> Option<PartitionTerm> {
    let (first, second) = arguments.split_once(',')?;
    if let Some(number) = parse_positive(first)
        && let Some(name) = parse_name(second)
    {
        return Some(PartitionTerm { column: name, transform: transform(number) });
    }
    Some(PartitionTerm { column: parse_name(first)?, transform: transform(parse_positive(second)?) })
}

/// Reads a term such as `country`, `day(at)` or `bucket(8, id)`.
fn parse_partition_term(text: &str) -> Option<PartitionTerm> {
    let Some((function, rest)) = text.split_once('(') else {
        return Some(PartitionTerm { column: parse_name(text)?, transform: Transform::Identity });
    };
    let function = function.trim().to_ascii_lowercase();
    let arguments = rest.strip_suffix(')')?;

    // Spark writes the times in the plural.
    let transform = match function.strip_suffix('s').unwrap_or(&function) {
        "identity" => Transform::Identity,
        "year" => Transform::Year,
        "month" => Transform::Month,
        "day" => Transform::Day,
        "hour" => Transform::Hour,
        "bucket" => return parse_with_number(arguments, Transform::Bucket),
        "truncate" => return parse_with_number(arguments, Transform::Truncate),
        _ => return None,
    };
    Some(PartitionTerm { column: parse_name(arguments)?, transform })
}

/// Reads a term such as `price desc`.
fn parse_sort_term(text: &str) -> Option<SortTerm> {
    match text.rsplit_once(char::is_whitespace) {
        Some((column, word)) if word.eq_ignore_ascii_case("desc") => {
            Some(SortTerm { column: parse_name(column)?, is_descending: true })
        }
        Some((column, word)) if word.eq_ignore_ascii_case("asc") => {
            Some(SortTerm { column: parse_name(column)?, is_descending: false })
        }
        _ => Some(SortTerm { column: parse_name(text)?, is_descending: false }),
    }
}

/// Refuses more than `limit` terms, and two terms that name the same column.
fn check_names(names: &[&str], limit: usize) -> Result<(), String> {
    if names.len() > limit {
        return Err(format!("must name at most {limit} columns"));
    }

    for name in names {
        let mentions = names.iter().filter(|other| other.eq_ignore_ascii_case(name)).count();
        if mentions > 1 {
            return Err(format!("must not name {name} twice"));
        }
    }
    Ok(())
}

/// Reads `lake.partition.by`. The error says what the value must be.
pub fn partition_by(text: &str) -> Result<Vec<PartitionTerm>, String> {
    let parsed: Option<Vec<_>> = terms(text).map(parse_partition_term).collect();
    let parsed = parsed.ok_or(PARTITION_SYNTAX)?;
    let names: Vec<_> = parsed.iter().map(|term| term.column.as_str()).collect();
    check_names(&names, FIELDS_MAX)?;

    // Without a table, only the fixed columns can be checked.
    for PartitionTerm { column: name, transform } in &parsed {
        let Some(SourceColumn { id, kind, .. }) = fixed_column(name) else { continue };
        if id != id_by_name(schema::TIMESTAMP) && id != id_by_name(schema::PARTITION) {
            return Err(format!(
                "must not name {name}: use typed columns, kafka_timestamp or kafka_partition"
            ));
        }
        if transform.result_kind(kind).is_none() {
            return Err(format!("must not apply {transform} to {name}, whose type is {kind}"));
        }
    }
    Ok(parsed)
}

/// Reads `lake.sort.by`. The error says what the value must be.
pub fn sort_by(text: &str) -> Result<Vec<SortTerm>, String> {
    let parsed: Option<Vec<_>> = terms(text).map(parse_sort_term).collect();
    let parsed = parsed.ok_or("must be columns, each alone or followed by asc or desc")?;
    let names: Vec<_> = parsed.iter().map(|term| term.column.as_str()).collect();
    check_names(&names, KEYS_MAX)?;
    Ok(parsed)
}

/// The column that a partition field or a sort key takes its values from.
struct SourceColumn {
    id: i32,
    /// The name as the table spells it.
    name: String,
    kind: ColumnKind,
}

/// Finds a column that every table has and can be sorted by.
fn fixed_column(name: &str) -> Option<SourceColumn> {
    let sortable = [
        (schema::TIMESTAMP, ColumnKind::Timestamptz),
        (schema::APPEND_TIME, ColumnKind::Timestamptz),
        (schema::PARTITION, ColumnKind::Int),
        (schema::OFFSET, ColumnKind::Long),
        (schema::KEY, ColumnKind::Binary),
    ];
    let (name, kind) = sortable.into_iter().find(|(fixed, _)| fixed.eq_ignore_ascii_case(name))?;
    Some(SourceColumn { id: id_by_name(name), name: name.into(), kind })
}

/// Finds the column that `config` names. No file may lack it, and no other column may be about to replace it.
fn source_column(config: &str, name: &str, columns: &Columns) -> Result<SourceColumn, String> {
    if let Some(fixed) = fixed_column(name) {
        return Ok(fixed);
    }
    let Some(column) = columns.living_roots().find(|column| column.name.eq_ignore_ascii_case(name)) else {
        return Err(explain_unknown_column(config, name, columns));
    };

    // An heir, such as a column of a wider type, takes this one's name once all files have it. `is_open` says that some files may
    // still lack the column itself.
    let is_being_replaced = columns.living().any(|heir| heir.takes_name && heir.after == Some(column.id));
    if column.is_open || is_being_replaced {
        return Err(format!("{config} names the column {name}, which some files still lack"));
    }
    Ok(SourceColumn { id: column.id, name: column.name.clone(), kind: column.kind })
}

/// Tells the user what to do about a name in `config` that no usable column has.
fn explain_unknown_column(config: &str, name: &str, columns: &Columns) -> String {
    let by_path = columns
        .living_roots()
        .find(|column| crate::columns::path::shown(&column.path).eq_ignore_ascii_case(name));
    let is_nested = columns.living().any(|column| columns.full_name(column).eq_ignore_ascii_case(name));
    // `id_by_name` knows only the fixed columns, and gives 0 for any other.
    let is_fixed = id_by_name(&name.to_ascii_lowercase()) != 0;

    if let Some(column) = by_path {
        format!("{config} names the key {name}; write the name of its column, {}", column.name)
    } else if is_nested {
        format!("{config} names {name}, which is inside another column. Set lake.nesting=flat")
    } else if is_fixed {
        format!("{config} names {name}, which can neither partition nor sort. Use a typed column")
    } else {
        format!(
            "{config} names the column {name}, which the table does not have. If few records have it, name it in lake.columns"
        )
    }
}

/// The partition field for one term of `lake.partition.by`. It has no id yet.
fn partition_field(name: &str, transform: Transform, columns: &Columns) -> Result<PartitionField, String> {
    let SourceColumn { id: source, name, kind } = source_column("lake.partition.by", name, columns)?;
    if transform.result_kind(kind).is_none() {
        // `keeps_type`: one of the table's partition specs names the column, so it cannot get another type yet.
        let when = if columns.by_id(source).is_some_and(|column| column.keeps_type) {
            "once no snapshot has files that are partitioned by it"
        } else {
            "with the next record or a rebuild"
        };
        return Err(format!(
            "lake.partition.by applies {transform} to the column {name}, whose type is {kind}. Name another type for it in \
             lake.columns, which applies {when}"
        ));
    }

    // Readers refuse a partition field with the name of another column, and no typed column begins like this.
    let name = match transform {
        Transform::Identity => name,
        _ => format!("kafka_by_{name}_{}", transform.to_string().replace('[', "_").replace(']', "")),
    };
    Ok(PartitionField { id: 0, name, source, kind, transform })
}

impl LayoutConfig {
    pub fn is_empty(&self) -> bool {
        self.partition_by.is_empty() && self.sort_by.is_empty()
    }

    /// The layout of a table with these columns. The error says why arranging must wait.
    pub fn layout(&self, columns: &Columns) -> Result<TableLayout, String> {
        let fields = self.partition_fields(columns).collect::<Result<_, _>>()?;
        Ok(TableLayout { fields, keys: self.sort_keys(columns)? })
    }

    /// The layout while `lake.partition.by` cannot be applied; `None` if the present one may stay. A spec fixes the types of
    /// its columns (`keeps_type`), and the config may be waiting for just such a column to get another type. So the spec goes if
    /// it has a column that the config does not partition by in its present type.
    pub fn interim(&self, columns: &Columns) -> Option<TableLayout> {
        let is_former_source = |column: &Column| column.keeps_type && !self.partitions_by(columns, column.id);
        if !columns.roots().any(is_former_source) || self.partition_fields(columns).all(|field| field.is_ok())
        {
            return None;
        }
        Some(TableLayout { fields: Vec::new(), keys: self.sort_keys(columns).unwrap_or_default() })
    }

    /// Whether `lake.partition.by` names the column with this id, with a transform that fits its type.
    pub fn partitions_by(&self, columns: &Columns, id: i32) -> bool {
        self.partition_fields(columns).flatten().any(|field| field.source == id)
    }

    fn partition_fields(&self, columns: &Columns) -> impl Iterator<Item = Result<PartitionField, String>> {
        self.partition_by.iter().map(|term| partition_field(&term.column, term.transform, columns))
    }

    fn sort_keys(&self, columns: &Columns) -> Result<Vec<SortKey>, String> {
        let mut keys = Vec::new();
        for term in &self.sort_by {
            let SourceColumn { id, name, kind } = source_column("lake.sort.by", &term.column, columns)?;
            if kind.is_container() {
                return Err(format!("lake.sort.by names the column {name}, but a {kind} has no order"));
            }
            keys.push(SortKey { source: id, is_descending: term.is_descending });
        }
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_goes_while_its_column_waits_for_a_type_but_not_for_a_typo_beside_it() {
        let column = Column {
            id: 100,
            name: "k".into(),
            path: vec!["k".into()],
            kind: ColumnKind::Long,
            keeps_type: true,
            ..Column::default()
        };
        let all = Columns::new(vec![column]);

        let interim = |text| {
            LayoutConfig { partition_by: partition_by(text).unwrap(), ..LayoutConfig::default() }
                .interim(&all)
        };
        assert_eq!(["day(k)", "k, typo", "k"].map(interim), [Some(TableLayout::default()), None, None]);
    }

    #[test]
    fn terms_are_read_as_engines_write_them() {
        let all = partition_by(" Days( at ), `a b`,bucket(8, id) , truncate(\"s\", 2),").unwrap();
        let expected = [
            ("at", Transform::Day),
            ("a b", Transform::Identity),
            ("id", Transform::Bucket(8)),
            ("s", Transform::Truncate(2)),
        ];
        assert_eq!(
            all,
            expected.map(|(name, transform)| PartitionTerm { column: name.to_string(), transform })
        );

        for bad in [
            "day(",
            "day()",
            "week(a)",
            "bucket(0, a)",
            "bucket(a)",
            "a b",
            "a;b",
            "a)",
            "day(a), hour(A)",
            "a,b,c,d,e",
            "day(kafka_append_time)",
            "day(kafka_partition)",
            "bucket(2147483648, a)",
        ] {
            assert!(partition_by(bad).is_err(), "{bad}");
        }
        assert_eq!(
            sort_by("a DESC, b asc,c").unwrap(),
            [
                SortTerm { column: "a".into(), is_descending: true },
                SortTerm { column: "b".into(), is_descending: false },
                SortTerm { column: "c".into(), is_descending: false }
            ]
        );
        assert!(sort_by("a down").is_err() && sort_by("day(a)").is_err() && sort_by("").unwrap().is_empty());
    }

    #[test]
    fn a_column_must_be_there_and_whole_and_of_a_fitting_type() {
        let one = |id, name: &str, kind| Column {
            id,
            name: name.into(),
            path: vec![name.into()],
            kind,
            ..Column::default()
        };
        let heir = Column {
            after: Some(102),
            takes_name: true,
            is_open: true,
            ..one(103, "n__2", ColumnKind::Double)
        };
        let all = Columns::new(vec![
            one(100, "at", ColumnKind::Date),
            one(101, "x", ColumnKind::Double),
            one(102, "n", ColumnKind::Long),
            heir,
        ]);

        let layout = |text| {
            LayoutConfig { partition_by: partition_by(text).unwrap(), ..LayoutConfig::default() }.layout(&all)
        };
        let names = layout("bucket(4, AT), kafka_partition").unwrap().fields.into_iter().map(|f| f.name);
        assert_eq!(Vec::from_iter(names), ["kafka_by_at_bucket_4", "kafka_partition"]);

        for (text, why) in [
            ("y", "does not have"),
            ("Kafka_Value", "neither partition nor sort"),
            ("x", "type is double"),
            ("hour(at)", "type is date"),
            ("n", "still lack"),
        ] {
            assert!(layout(text).unwrap_err().contains(why), "{text}");
        }
    }
}
