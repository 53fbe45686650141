//! Manifests and manifest lists of format version 2: the Avro files that list a snapshot's data files.
//!
//! Invariants:
//! - What is written is read back unchanged.
//! - An added entry has no sequence number and inherits that of the commit that wins, so a manifest is written once however often
//!   the commit is tried.
//! - Existing and deleted entries carry their sequence numbers.
//! - All files of a manifest have the same partition spec.
//! - There are only data files, no delete files.
//!
//! Called by commits and by table maintenance.

use super::avro::{AvroError, Decoder, Encoder, read_file, write_file};
use super::schema;
use super::spec::{Partition, Spec, Summary};
use super::transform;
use crate::columns::Kind;
use crate::layout::ArrangedName;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// The `day` of a file in a table without partitions.
pub const NO_DAY: i32 = i32::MIN;

/// Key in the header of a manifest of a user's spec: that `Spec` as JSON, because Iceberg's own keys lack the types.
const SPEC: &str = "lipno.spec";

/// Status of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

/// A data file and what planners want to know of it. Bounds are in Iceberg's binary form, by field id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFile {
    pub path: String,
    /// Append day of all its rows, since 1970-01-01.
    pub day: i32,
    pub rows: i64,
    pub bytes: i64,
    pub column_sizes: BTreeMap<i32, i64>,
    pub value_counts: BTreeMap<i32, i64>,
    pub null_counts: BTreeMap<i32, i64>,
    pub lower: BTreeMap<i32, Vec<u8>>,
    pub upper: BTreeMap<i32, Vec<u8>>,
    /// Where its row groups start.
    pub splits: Vec<i64>,
    /// `None`: it is of spec 0. Like `order`, it is not sent to other brokers, which get only ordered files.
    #[serde(skip)]
    pub partition: Option<Partition>,
    /// The id of its sort order; `None` for that of Kafka partition and offset.
    #[serde(skip)]
    pub order: Option<i32>,
}

impl DataFile {
    /// It was written by `crate::arrange`, so it shares its ranges of offsets with other files.
    pub fn is_arranged(&self) -> bool {
        ArrangedName::parse(&self.path).is_some()
    }

    pub fn spec_id(&self) -> i32 {
        self.partition.as_ref().map_or(schema::SPEC_ID, |p| p.spec.id)
    }
}

/// The spec of a manifest's files, unless that is spec 0.
fn spec_of(entries: &[Entry]) -> Option<&Spec> {
    Some(&entries.first()?.file.partition.as_ref()?.spec)
}

fn summaries(entries: &[Entry]) -> Vec<Summary> {
    let Some(spec) = spec_of(entries) else {
        let days = entries.iter().map(|e| e.file.day).filter(|day| *day != NO_DAY);
        let days = Vec::from_iter(days.map(|day| transform::Value::Number(day.into())));
        return Vec::from_iter((!days.is_empty()).then(|| Summary::of(Kind::Date, days.iter())));
    };
    let values = |at: usize| entries.iter().filter_map(move |e| e.file.partition.as_ref()?.values.get(at));
    spec.fields.iter().enumerate().map(|(at, field)| Summary::of(field.result(), values(at))).collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub status: Status,
    pub snapshot_id: Option<i64>,
    pub sequence_number: Option<i64>,
    pub file_sequence_number: Option<i64>,
    pub file: DataFile,
}

impl Entry {
    /// The entry of a file that a snapshot adds.
    pub fn added(file: &DataFile, snapshot_id: i64) -> Entry {
        let (snapshot_id, file) = (Some(snapshot_id), file.clone());
        Entry { status: Status::Added, snapshot_id, sequence_number: None, file_sequence_number: None, file }
    }
}

/// A manifest in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManifestFile {
    pub path: String,
    pub bytes: i64,
    pub sequence_number: i64,
    pub min_sequence_number: i64,
    pub added_snapshot_id: i64,
    pub added_files: i32,
    pub existing_files: i32,
    pub deleted_files: i32,
    pub added_rows: i64,
    pub existing_rows: i64,
    pub deleted_rows: i64,
    pub spec_id: i32,
    /// One for each field of that spec.
    pub summaries: Vec<Summary>,
}

fn field(id: i32, name: &str, of: Value) -> Value {
    json!({ "name": name, "type": of, "field-id": id })
}

fn optional(id: i32, name: &str, of: Value) -> Value {
    json!({ "name": name, "type": ["null", of], "default": null, "field-id": id })
}

/// A map with int keys: in Avro, an array of pairs.
fn pairs(id: i32, name: &str, key: i32, value: i32, of: &str) -> Value {
    let pair = json!({
        "type": "record",
        "name": format!("k{key}_v{value}"),
        "fields": [field(key, "key", json!("int")), field(value, "value", json!(of))],
    });
    optional(id, name, json!({ "type": "array", "items": pair, "logicalType": "map" }))
}

fn longs(id: i32, name: &str, element: i32) -> Value {
    optional(id, name, json!({ "type": "array", "items": "long", "element-id": element }))
}

fn day_field() -> Value {
    optional(
        schema::PARTITION_FIELD_ID,
        schema::PARTITION_FIELD,
        json!({ "type": "int", "logicalType": "date" }),
    )
}

fn entry_schema(partition: Vec<Value>) -> Value {
    let file = json!({ "type": "record", "name": "r2", "fields": [
        field(134, "content", json!("int")),
        field(100, "file_path", json!("string")),
        field(101, "file_format", json!("string")),
        field(102, "partition", json!({ "type": "record", "name": "r102", "fields": partition })),
        field(103, "record_count", json!("long")),
        field(104, "file_size_in_bytes", json!("long")),
        pairs(108, "column_sizes", 117, 118, "long"),
        pairs(109, "value_counts", 119, 120, "long"),
        pairs(110, "null_value_counts", 121, 122, "long"),
        pairs(125, "lower_bounds", 126, 127, "bytes"),
        pairs(128, "upper_bounds", 129, 130, "bytes"),
        longs(132, "split_offsets", 133),
        optional(140, "sort_order_id", json!("int")),
    ]});
    json!({ "type": "record", "name": "manifest_entry", "fields": [
        field(0, "status", json!("int")),
        optional(1, "snapshot_id", json!("long")),
        optional(3, "sequence_number", json!("long")),
        optional(4, "file_sequence_number", json!("long")),
        field(2, "data_file", file),
    ]})
}

fn list_schema() -> Value {
    let summary = json!({ "type": "record", "name": "r508", "fields": [
        field(509, "contains_null", json!("boolean")),
        optional(518, "contains_nan", json!("boolean")),
        optional(510, "lower_bound", json!("bytes")),
        optional(511, "upper_bound", json!("bytes")),
    ]});
    json!({ "type": "record", "name": "manifest_file", "fields": [
        field(500, "manifest_path", json!("string")),
        field(501, "manifest_length", json!("long")),
        field(502, "partition_spec_id", json!("int")),
        field(517, "content", json!("int")),
        field(515, "sequence_number", json!("long")),
        field(516, "min_sequence_number", json!("long")),
        field(503, "added_snapshot_id", json!("long")),
        field(504, "added_files_count", json!("int")),
        field(505, "existing_files_count", json!("int")),
        field(506, "deleted_files_count", json!("int")),
        field(512, "added_rows_count", json!("long")),
        field(513, "existing_rows_count", json!("long")),
        field(514, "deleted_rows_count", json!("long")),
        optional(507, "partitions", json!({ "type": "array", "items": summary, "element-id": 508 })),
    ]})
}

/// The same for every file.
static ENTRY_SCHEMA: LazyLock<String> = LazyLock::new(|| entry_schema(vec![day_field()]).to_string());
static DAYLESS_SCHEMA: LazyLock<String> = LazyLock::new(|| entry_schema(Vec::new()).to_string());
static LIST_SCHEMA: LazyLock<String> = LazyLock::new(|| list_schema().to_string());

fn put_map<V>(e: &mut Encoder, map: &BTreeMap<i32, V>, put: impl Fn(&mut Encoder, &V)) {
    e.optional(Some(map), |e, map| {
        e.array(map.iter(), |e, (k, v)| {
            e.int(*k);
            put(e, v);
        });
    });
}

fn take_map<V>(
    d: &mut Decoder<'_>,
    take: impl Fn(&mut Decoder<'_>) -> Result<V, AvroError>,
) -> Result<BTreeMap<i32, V>, AvroError> {
    let pairs = d.optional(|d| d.array(|d| Ok((d.int()?, take(d)?))))?;
    Ok(pairs.unwrap_or_default().into_iter().collect())
}

fn put_file(e: &mut Encoder, f: &DataFile) {
    e.int(0);
    e.string(&f.path);
    e.string("PARQUET");
    match &f.partition {
        Some(p) => p.spec.fields.iter().zip(&p.values).for_each(|(field, value)| field.put(e, value)),
        None if f.day != NO_DAY => e.optional(Some(f.day), |e, day| e.int(day)),
        None => {}
    }
    e.long(f.rows);
    e.long(f.bytes);
    for map in [&f.column_sizes, &f.value_counts, &f.null_counts] {
        put_map(e, map, |e, v| e.long(*v));
    }
    for map in [&f.lower, &f.upper] {
        put_map(e, map, |e, v| e.bytes(v));
    }
    e.optional(Some(&f.splits), |e, s| e.array(s.iter(), |e, v| e.long(*v)));
    e.optional(Some(f.order.unwrap_or(schema::SORT_ORDER_ID)).filter(|_| f.day != NO_DAY), |e, id| e.int(id));
}

fn take_file(d: &mut Decoder<'_>, has_day: bool, spec: Option<&Arc<Spec>>) -> Result<DataFile, AvroError> {
    if d.int()? != 0 {
        return Err(AvroError("it lists delete files".into()));
    }
    let path = d.string()?.to_string();
    d.string()?;
    let (day, partition) = match spec {
        Some(spec) => {
            let values = spec.fields.iter().map(|field| field.take(d)).collect::<Result<_, _>>()?;
            let name =
                ArrangedName::parse(&path).ok_or_else(|| AvroError(format!("{path} is no arranged file")))?;
            (name.day.0, Some(Partition { spec: spec.clone(), values }))
        }
        None if has_day => (d.optional(|d| d.int())?.unwrap_or_default(), None),
        None => (NO_DAY, None),
    };
    let (rows, bytes) = (d.long()?, d.long()?);
    let column_sizes = take_map(d, |d| d.long())?;
    let value_counts = take_map(d, |d| d.long())?;
    let null_counts = take_map(d, |d| d.long())?;
    let lower = take_map(d, |d| Ok(d.bytes()?.to_vec()))?;
    let upper = take_map(d, |d| Ok(d.bytes()?.to_vec()))?;
    let splits = d.optional(|d| d.array(|d| d.long()))?.unwrap_or_default();
    let order = d.optional(|d| d.int())?.filter(|id| *id != schema::SORT_ORDER_ID);
    Ok(DataFile {
        path,
        day,
        rows,
        bytes,
        column_sizes,
        value_counts,
        null_counts,
        lower,
        upper,
        splits,
        partition,
        order,
    })
}

fn put_entry(e: &mut Encoder, x: &Entry) {
    e.int(x.status as i32);
    for n in [x.snapshot_id, x.sequence_number, x.file_sequence_number] {
        e.optional(n, |e, n| e.long(n));
    }
    put_file(e, &x.file);
}

/// The first entries that fit into `bytes_max` unpacked, at least one, and the rest.
pub(super) fn split(entries: &[Entry], bytes_max: usize) -> (&[Entry], &[Entry]) {
    let mut e = Encoder::default();
    let over = entries.iter().position(|x| {
        put_entry(&mut e, x);
        e.0.len() > bytes_max
    });
    over.and_then(|at| entries.split_at_checked(at.max(1))).unwrap_or((entries, &[]))
}

/// Encodes a manifest. `table_schema` is the table's current schema in JSON; `sync` must be unique to this file.
pub fn write(entries: &[Entry], table_schema: &Value, sync: [u8; 16]) -> Vec<u8> {
    let mut e = Encoder::default();
    entries.iter().for_each(|x| put_entry(&mut e, x));
    let own = spec_of(entries);
    let (avro, spec) = match own {
        Some(spec) => {
            let fields = spec.fields.iter().map(|field| (field.id, field.avro()));
            let fields = fields.map(|(id, (name, of))| optional(id, &name, of)).collect();
            (&entry_schema(fields).to_string(), spec.fields_json().to_string())
        }
        None if entries.first().is_some_and(|x| x.file.day == NO_DAY) => (&*DAYLESS_SCHEMA, "[]".into()),
        None => (&*ENTRY_SCHEMA, schema::partition_fields().to_string()),
    };
    let (table, id) = (table_schema.to_string(), own.map_or(schema::SPEC_ID, |spec| spec.id).to_string());
    let own = own.map(|spec| json!(spec).to_string());
    let schema_id = table_schema["schema-id"].to_string();
    let mut meta = vec![
        ("avro.schema", avro.as_str()),
        ("schema", table.as_str()),
        ("schema-id", schema_id.as_str()),
        ("partition-spec", spec.as_str()),
        ("partition-spec-id", id.as_str()),
        ("format-version", "2"),
        ("content", "data"),
    ];
    meta.extend(own.as_deref().map(|spec| (SPEC, spec)));
    write_file(&meta, sync, entries.len(), &e.0)
}

/// The entries of a manifest that `write` made.
pub fn read(bytes: &[u8]) -> Result<Vec<Entry>, AvroError> {
    let file = read_file(bytes)?;
    let has_day = file.meta.get("partition-spec").is_none_or(|spec| spec != b"[]");
    let spec = file.meta.get(SPEC).map(|json| serde_json::from_slice::<Arc<Spec>>(json)).transpose();
    let spec = spec.map_err(|e| AvroError(format!("{SPEC}: {e}")))?;
    if spec.iter().flat_map(|spec| &spec.fields).any(|f| Kind::from_name(&f.kind.to_string()).is_none()) {
        return Err(AvroError(format!("{SPEC} has an unknown type")));
    }
    let mut d = Decoder(&file.records);
    let mut out = Vec::new();
    for _ in 0..file.count {
        let status = match d.int()? {
            0 => Status::Existing,
            1 => Status::Added,
            2 => Status::Deleted,
            n => return Err(AvroError(format!("status {n}"))),
        };
        let snapshot_id = d.optional(|d| d.long())?;
        let sequence_number = d.optional(|d| d.long())?;
        let file_sequence_number = d.optional(|d| d.long())?;
        let file = take_file(&mut d, has_day, spec.as_ref())?;
        out.push(Entry { status, snapshot_id, sequence_number, file_sequence_number, file });
    }
    Ok(out)
}

impl ManifestFile {
    /// What a list says of a manifest with these entries.
    pub fn of(
        path: String,
        bytes: usize,
        entries: &[Entry],
        snapshot_id: i64,
        sequence_number: i64,
    ) -> ManifestFile {
        let mut m = ManifestFile {
            path,
            bytes: bytes as i64,
            sequence_number,
            min_sequence_number: sequence_number,
            added_snapshot_id: snapshot_id,
            spec_id: spec_of(entries).map_or(schema::SPEC_ID, |spec| spec.id),
            summaries: summaries(entries),
            ..ManifestFile::default()
        };
        for e in entries {
            let (files, rows) = match e.status {
                Status::Added => (&mut m.added_files, &mut m.added_rows),
                Status::Existing => (&mut m.existing_files, &mut m.existing_rows),
                Status::Deleted => (&mut m.deleted_files, &mut m.deleted_rows),
            };
            *files += 1;
            *rows += e.file.rows;
            if e.status != Status::Deleted {
                let own = e.sequence_number.unwrap_or(sequence_number);
                m.min_sequence_number = m.min_sequence_number.min(own);
            }
        }
        m
    }
}

/// Encodes a manifest list. `says`: extra keys for its Avro header.
pub fn write_list(
    manifests: &[ManifestFile],
    snapshot_id: i64,
    parent: Option<i64>,
    sequence_number: i64,
    sync: [u8; 16],
    says: &BTreeMap<String, String>,
) -> Vec<u8> {
    let mut e = Encoder::default();
    for m in manifests {
        e.string(&m.path);
        e.long(m.bytes);
        e.int(m.spec_id);
        e.int(0);
        [m.sequence_number, m.min_sequence_number, m.added_snapshot_id].into_iter().for_each(|n| e.long(n));
        [m.added_files, m.existing_files, m.deleted_files].into_iter().for_each(|n| e.int(n));
        [m.added_rows, m.existing_rows, m.deleted_rows].into_iter().for_each(|n| e.long(n));
        e.optional(Some(&m.summaries).filter(|all| !all.is_empty()), |e, all| {
            e.array(all.iter(), |e, summary| {
                e.bool(summary.has_nulls);
                e.optional(Some(false), |e, v| e.bool(v));
                e.optional(summary.lower.as_deref(), |e, bound| e.bytes(bound));
                e.optional(summary.upper.as_deref(), |e, bound| e.bytes(bound));
            });
        });
    }
    let avro = &*LIST_SCHEMA;
    let (id, sequence) = (snapshot_id.to_string(), sequence_number.to_string());
    let parent = parent.map_or_else(|| "null".to_string(), |p| p.to_string());
    let mut meta = vec![
        ("avro.schema", avro.as_str()),
        ("snapshot-id", id.as_str()),
        ("parent-snapshot-id", parent.as_str()),
        ("sequence-number", sequence.as_str()),
        ("format-version", "2"),
    ];
    meta.extend(says.iter().map(|(k, v)| (k.as_str(), v.as_str())));
    write_file(&meta, sync, manifests.len(), &e.0)
}

/// The keys in a manifest list's header: Iceberg's own, and those that `write_list` was given.
pub fn list_says(bytes: &[u8]) -> Result<BTreeMap<String, String>, AvroError> {
    let text = |(key, value)| Some((key, String::from_utf8(value).ok()?));
    Ok(read_file(bytes)?.meta.into_iter().filter_map(text).collect())
}

/// The manifests of a list that `write_list` made.
pub fn read_list(bytes: &[u8]) -> Result<Vec<ManifestFile>, AvroError> {
    let file = read_file(bytes)?;
    let mut d = Decoder(&file.records);
    let mut out = Vec::new();
    for _ in 0..file.count {
        let (path, bytes) = (d.string()?.to_string(), d.long()?);
        let spec_id = d.int()?;
        if d.int()? != 0 {
            return Err(AvroError("it lists delete files".into()));
        }
        let (sequence_number, min_sequence_number, added_snapshot_id) = (d.long()?, d.long()?, d.long()?);
        let (added_files, existing_files, deleted_files) = (d.int()?, d.int()?, d.int()?);
        let (added_rows, existing_rows, deleted_rows) = (d.long()?, d.long()?, d.long()?);
        let summaries = d.optional(|d| {
            d.array(|d| {
                let has_nulls = d.bool()?;
                d.optional(|d| d.bool())?;
                let mut bound = || d.optional(|d| Ok(d.bytes()?.to_vec()));
                Ok(Summary { has_nulls, lower: bound()?, upper: bound()? })
            })
        })?;
        out.push(ManifestFile {
            path,
            bytes,
            sequence_number,
            min_sequence_number,
            added_snapshot_id,
            added_files,
            existing_files,
            deleted_files,
            added_rows,
            existing_rows,
            deleted_rows,
            spec_id,
            summaries: summaries.unwrap_or_default(),
        });
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn file() -> impl Strategy<Value = DataFile> {
        let map = || prop::collection::btree_map(1..20i32, any::<i64>(), 0..4);
        let bounds = || prop::collection::btree_map(1..20i32, prop::collection::vec(any::<u8>(), 0..9), 0..4);
        let splits = prop::collection::vec(0..i64::MAX, 0..3);
        (
            "[a-z/:]{1,30}",
            any::<i32>(),
            0..1i64 << 40,
            0..1i64 << 40,
            map(),
            map(),
            map(),
            bounds(),
            bounds(),
            splits,
        )
            .prop_map(
                |(path, day, rows, bytes, column_sizes, value_counts, null_counts, lower, upper, splits)| {
                    DataFile {
                        path,
                        day,
                        rows,
                        bytes,
                        column_sizes,
                        value_counts,
                        null_counts,
                        lower,
                        upper,
                        splits,
                        ..DataFile::default()
                    }
                },
            )
    }

    fn entry() -> impl Strategy<Value = Entry> {
        let status = prop::sample::select(vec![Status::Existing, Status::Added, Status::Deleted]);
        let id = || prop::option::of(any::<i64>());
        (status, id(), id(), id(), file()).prop_map(
            |(status, snapshot_id, sequence_number, file_sequence_number, file)| Entry {
                status,
                snapshot_id,
                sequence_number,
                file_sequence_number,
                file,
            },
        )
    }

    proptest! {
        #[test]
        fn manifests_are_read_back(entries in prop::collection::vec(entry(), 0..5)) {
            let bytes = write(&entries, &schema::table(0, &crate::columns::Columns::default()), [3; 16]);
            prop_assert_eq!(read(&bytes).unwrap(), entries.clone());
            let listed = ManifestFile::of("m".into(), bytes.len(), &entries, 7, 9);
            let says = [("said".to_string(), "so".to_string())].into();
            let list = write_list(std::slice::from_ref(&listed), 7, None, 9, [4; 16], &says);
            prop_assert_eq!(read_list(&list).unwrap(), vec![listed]);
            prop_assert_eq!(&list_says(&list).unwrap()["said"], "so");
        }
    }

    #[test]
    fn schemas_carry_icebergs_ids() {
        let s = entry_schema(vec![day_field()]);
        let file = &s["fields"][4];
        assert_eq!((&file["name"], &file["field-id"]), (&json!("data_file"), &json!(2)));
        let sizes = &file["type"]["fields"][6];
        assert_eq!(sizes["type"][1]["items"]["name"], "k117_v118");
        assert_eq!(list_schema()["fields"][13]["type"][1]["element-id"], 508);
    }

    /// `ManifestFile::of` with the days of its first file alone: engines open no manifest for a day that its list does not name.
    /// (Today one case of the client suite would notice, `engines: three days are three partitions`; nothing that runs in a minute does.)
    #[test]
    fn a_list_names_all_days_of_a_manifest() {
        let entry = |day, status| Entry {
            status,
            snapshot_id: Some(1),
            sequence_number: Some(3),
            file_sequence_number: Some(3),
            file: DataFile { day, rows: 2, ..DataFile::default() },
        };
        let entries = [
            entry(5, Status::Added),
            entry(9, Status::Existing),
            entry(2, Status::Existing),
            entry(7, Status::Deleted),
        ];
        let m = ManifestFile::of("m".into(), 1, &entries, 1, 8);
        assert_eq!(
            m.summaries,
            [Summary { has_nulls: false, lower: Some(vec![2, 0, 0, 0]), upper: Some(vec![9, 0, 0, 0]) }]
        );
        assert_eq!((m.added_files, m.existing_files, m.deleted_files), (1, 2, 1));
        assert_eq!((m.added_rows, m.existing_rows, m.deleted_rows), (2, 4, 2));
        assert_eq!((m.sequence_number, m.min_sequence_number), (8, 3));
    }
}
