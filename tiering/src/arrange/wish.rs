//! Reads `lake.partition.by` and `lake.sort.by`, and finds their columns in a table.

use crate::columns::{Column, Columns, Kind};
use crate::iceberg::ledger::Layout;
use crate::iceberg::schema::id_by_name;
use crate::iceberg::spec::{Field, SortKey};
use crate::iceberg::transform::Transform;
use crate::schema;

const FIELDS_MAX: usize = 4;
const KEYS_MAX: usize = 8;
const TERMS: &str =
    "must be columns, each alone or in year(c), month(c), day(c), hour(c), bucket(n, c) or truncate(n, c)";

/// What a topic's configs ask for. Names are those of the table's columns, in any case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wish {
    pub partition_by: Vec<(String, Transform)>,
    /// With true for a descending order.
    pub sort_by: Vec<(String, bool)>,
    /// `lake.partition.max` and `lake.arrange.interval.ms`.
    pub partitions_max: usize,
    pub interval_ms: i64,
}

/// The parts between the commas that are not in parentheses.
fn terms(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let is_end = move |c: char| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    };
    text.split(is_end).map(str::trim).filter(|term| !term.is_empty())
}

fn name(text: &str) -> Option<String> {
    let text = text.trim();
    let quoted = ['"', '`', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    let is_bare = !text.contains(|c: char| c.is_whitespace() || "()[],;\"`'".contains(c));
    quoted.or(is_bare.then_some(text)).filter(|name| !name.is_empty()).map(String::from)
}

fn term(text: &str) -> Option<(String, Transform)> {
    let Some((function, rest)) = text.split_once('(') else {
        return Some((name(text)?, Transform::Identity));
    };
    let (function, inner) = (function.trim().to_ascii_lowercase(), rest.strip_suffix(')')?);
    let count = |text: &str| text.trim().parse::<i32>().ok().filter(|n| *n > 0).map(i32::cast_unsigned);
    // Spark writes the number first and the times in the plural, and Trino writes the number last.
    let counted = || {
        let (a, b) = inner.split_once(',')?;
        count(a).zip(name(b)).or_else(|| count(b).zip(name(a)))
    };
    let transform = match function.strip_suffix('s').unwrap_or(&function) {
        "identity" => Transform::Identity,
        "year" => Transform::Year,
        "month" => Transform::Month,
        "day" => Transform::Day,
        "hour" => Transform::Hour,
        "bucket" => return counted().map(|(n, name)| (name, Transform::Bucket(n))),
        "truncate" => return counted().map(|(n, name)| (name, Transform::Truncate(n))),
        _ => return None,
    };
    Some((name(inner)?, transform))
}

fn checked<T>(all: Vec<(String, T)>, most: usize) -> Result<Vec<(String, T)>, String> {
    if all.len() > most {
        return Err(format!("must name at most {most} columns"));
    }
    let count = |name: &str| all.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name)).count();
    match all.iter().find(|(name, _)| count(name) > 1) {
        Some((name, _)) => Err(format!("must not name {name} twice")),
        None => Ok(all),
    }
}

/// Reads `lake.partition.by`. The error says what the value must be.
pub fn partition_by(text: &str) -> Result<Vec<(String, Transform)>, String> {
    let all = checked(terms(text).map(term).collect::<Option<_>>().ok_or(TERMS)?, FIELDS_MAX)?;
    for (name, transform) in &all {
        match own_column(name) {
            Some((id, _)) if ![schema::TIMESTAMP, schema::PARTITION].map(id_by_name).contains(&id) => {
                return Err(format!(
                    "must not name {name}: use typed columns, kafka_timestamp or kafka_partition"
                ));
            }
            Some((_, kind)) if transform.result(kind).is_none() => {
                return Err(format!("must not apply {transform} to {name}, whose type is {kind}"));
            }
            _ => {}
        }
    }
    Ok(all)
}

/// Reads `lake.sort.by`. The error says what the value must be.
pub fn sort_by(text: &str) -> Result<Vec<(String, bool)>, String> {
    let one = |term: &str| match term.rsplit_once(char::is_whitespace) {
        Some((column, word)) if word.eq_ignore_ascii_case("desc") => Some((name(column)?, true)),
        Some((column, word)) if word.eq_ignore_ascii_case("asc") => Some((name(column)?, false)),
        _ => Some((name(term)?, false)),
    };
    let all = terms(text).map(one).collect::<Option<_>>();
    checked(all.ok_or("must be columns, each alone or followed by asc or desc")?, KEYS_MAX)
}

/// A column that every table has.
fn own_column(name: &str) -> Option<(i32, Kind)> {
    let all = [
        (schema::TIMESTAMP, Kind::Timestamptz),
        (schema::APPEND_TIME, Kind::Timestamptz),
        (schema::PARTITION, Kind::Int),
        (schema::OFFSET, Kind::Long),
        (schema::KEY, Kind::Binary),
    ];
    all.into_iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(own, kind)| (id_by_name(own), kind))
}

/// The id, name and type of a column that no file lacks and no other column is about to replace.
fn column(config: &str, name: &str, all: &Columns) -> Result<(i32, String, Kind), String> {
    if let Some((id, kind)) = own_column(name) {
        return Ok((id, name.to_ascii_lowercase(), kind));
    }
    let Some(c) = all.outer().find(|c| c.name.eq_ignore_ascii_case(name)) else {
        let by_path = all.outer().find(|c| crate::columns::path::shown(&c.path).eq_ignore_ascii_case(name));
        let is_inner = all.living().any(|c| all.full_name(c).eq_ignore_ascii_case(name));
        return Err(match by_path {
            Some(c) => format!("{config} names the key {name}; write the name of its column, {}", c.name),
            None if is_inner => {
                format!("{config} names {name}, which is inside another column. Set lake.nesting=flat")
            }
            None if id_by_name(&name.to_ascii_lowercase()) != 0 => {
                format!("{config} names {name}, which can neither partition nor sort. Use a typed column")
            }
            None => format!(
                "{config} names the column {name}, which the table does not have. If few records have it, name it in lake.columns"
            ),
        });
    };
    if c.is_open || all.living().any(|heir| heir.takes_name && heir.after == Some(c.id)) {
        return Err(format!("{config} names the column {name}, which some files still lack"));
    }
    Ok((c.id, c.name.clone(), c.kind))
}

impl Wish {
    pub fn is_empty(&self) -> bool {
        self.partition_by.is_empty() && self.sort_by.is_empty()
    }

    /// The layout of a table with these columns. The error says why arranging must wait.
    pub fn layout(&self, all: &Columns) -> Result<Layout, String> {
        Ok(Layout { fields: self.fields(all).collect::<Result<_, _>>()?, keys: self.keys(all)? })
    }

    /// The layout of a table that waits for its partition columns; `None` if the present one may stay. A spec of columns that are
    /// no longer wanted as they are must go, because it fixes their types, and the new one may be waiting for another type.
    pub fn interim(&self, all: &Columns) -> Option<Layout> {
        let is_former = |c: &Column| c.keeps_type && !self.partitions_by(all, c.id);
        (all.roots().any(is_former) && self.fields(all).any(|field| field.is_err()))
            .then(|| Layout { fields: Vec::new(), keys: self.keys(all).unwrap_or_default() })
    }

    /// Whether `lake.partition.by` names the column with this id, with a transform that fits its type.
    pub fn partitions_by(&self, all: &Columns, id: i32) -> bool {
        self.fields(all).flatten().any(|field| field.source == id)
    }

    fn fields(&self, all: &Columns) -> impl Iterator<Item = Result<Field, String>> {
        self.partition_by.iter().map(|(name, transform)| {
            let (source, name, kind) = column("lake.partition.by", name, all)?;
            if transform.result(kind).is_none() {
                let when = match all.by_id(source).is_some_and(|c| c.keeps_type) {
                    true => "once no snapshot has files that are partitioned by it",
                    false => "with the next record or a rebuild",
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
            Ok(Field { id: 0, name, source, kind, transform: *transform })
        })
    }

    fn keys(&self, all: &Columns) -> Result<Vec<SortKey>, String> {
        let mut out = Vec::new();
        for (name, is_descending) in &self.sort_by {
            let (source, name, kind) = column("lake.sort.by", name, all)?;
            if kind.is_container() {
                return Err(format!("lake.sort.by names the column {name}, but a {kind} has no order"));
            }
            out.push(SortKey { source, is_descending: *is_descending });
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_goes_while_its_column_waits_for_a_type_but_not_for_a_typo_beside_it() {
        let k = Column {
            id: 100,
            name: "k".into(),
            path: vec!["k".into()],
            kind: Kind::Long,
            keeps_type: true,
            ..Column::default()
        };
        let all = Columns::new(vec![k]);
        let interim =
            |text| Wish { partition_by: partition_by(text).unwrap(), ..Wish::default() }.interim(&all);
        assert_eq!(["day(k)", "k, typo", "k"].map(interim), [Some(Layout::default()), None, None]);
    }

    #[test]
    fn terms_are_read_as_engines_write_them() {
        let all = partition_by(" Days( at ), `a b`,bucket(8, id) , truncate(\"s\", 2),").unwrap();
        let due = [
            ("at", Transform::Day),
            ("a b", Transform::Identity),
            ("id", Transform::Bucket(8)),
            ("s", Transform::Truncate(2)),
        ];
        assert_eq!(all, due.map(|(name, transform)| (name.to_string(), transform)));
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
            [("a".into(), true), ("b".into(), false), ("c".into(), false)]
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
        let heir =
            Column { after: Some(102), takes_name: true, is_open: true, ..one(103, "n__2", Kind::Double) };
        let all = Columns::new(vec![
            one(100, "at", Kind::Date),
            one(101, "x", Kind::Double),
            one(102, "n", Kind::Long),
            heir,
        ]);
        let layout =
            |text| Wish { partition_by: partition_by(text).unwrap(), ..Wish::default() }.layout(&all);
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
