//! A topic table's columns, partition spec and sort order in Iceberg's JSON.
//!
//! The *frozen* columns are the `kafka_*` ones that every such table has, and *typed* columns are decoded from the records.
//!
//! Invariants:
//! - The schema is derived from the frozen columns of `crate::schema`, so ids, names and nullability match the data files.
//! - The built-in spec has one partition field, `day(kafka_append_time)`, and the built-in sort order is (partition, offset).

use crate::columns::Columns;
use crate::schema;
use arrow_schema::{DataType, Field, Fields};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Iceberg's number of the only schema, spec and sort order of a new table.
pub const SCHEMA_ID: i32 = 0;
pub const SPEC_ID: i32 = 0;
pub const SORT_ORDER_ID: i32 = 1;
/// Partition fields count from here.
pub const PARTITION_FIELD_ID: i32 = 1000;
pub const PARTITION_FIELD: &str = "kafka_append_time_day";

const FIELD_ID: &str = "PARQUET:field_id";

/// The field id of a column.
pub fn id_of(field: &Field) -> i32 {
    field.metadata().get(FIELD_ID).and_then(|id| id.parse().ok()).unwrap_or_default()
}

/// The fields directly in a type.
pub fn children(data_type: &DataType) -> Fields {
    match data_type {
        DataType::Struct(fields) => fields.clone(),
        DataType::List(element) => [element.clone()].into(),
        DataType::Map(entry, _) => children(entry.data_type()),
        _ => Fields::empty(),
    }
}

/// The ids of these fields and of all in them, a container's before those of its children.
pub fn ids(fields: &Fields) -> Vec<i32> {
    let mut field_ids = Vec::new();
    for field in fields {
        field_ids.push(id_of(field));
        field_ids.extend(ids(&children(field.data_type())));
    }
    field_ids
}

/// All field ids in a schema, a field or a type in Iceberg's JSON, a container's before those of its children.
pub fn ids_in(json: &Value) -> Vec<i64> {
    let id_keys = ["id", "element-id", "key-id", "value-id"];
    let mut field_ids: Vec<i64> = id_keys.into_iter().filter_map(|key| json[key].as_i64()).collect();

    for field in json["fields"].as_array().into_iter().flatten() {
        field_ids.extend(ids_in(field));
    }
    for key in ["type", "element", "value"] {
        // A primitive type is a string, and has no ids.
        if json[key].is_object() {
            field_ids.extend(ids_in(&json[key]));
        }
    }
    field_ids
}

/// The `doc` texts of columns, by field id.
type ColumnDocs = BTreeMap<i32, String>;

/// An Arrow type in Iceberg's JSON. A type that no column has becomes null, so that no reader takes it for another.
fn type_of(data_type: &DataType, docs: &ColumnDocs) -> Value {
    match (data_type, &*children(data_type)) {
        (DataType::Boolean, _) => json!("boolean"),
        (DataType::Int32, _) => json!("int"),
        (DataType::Int64, _) => json!("long"),
        (DataType::Float32, _) => json!("float"),
        (DataType::Float64, _) => json!("double"),
        (DataType::Decimal128(precision, scale), _) => json!(format!("decimal({precision},{scale})")),
        (DataType::Date32, _) => json!("date"),
        (DataType::Timestamp(_, None), _) => json!("timestamp"),
        (DataType::Timestamp(..), _) => json!("timestamptz"),
        (DataType::Utf8, _) => json!("string"),
        (DataType::Binary, _) => json!("binary"),
        (DataType::List(_), [item]) => json!({
            "type": "list",
            "element-id": id_of(item),
            "element-required": !item.is_nullable(),
            "element": type_of(item.data_type(), docs),
        }),
        (DataType::Map(..), [key, value]) => json!({
            "type": "map",
            "key-id": id_of(key),
            "key": type_of(key.data_type(), docs),
            "value-id": id_of(value),
            "value-required": !value.is_nullable(),
            "value": type_of(value.data_type(), docs),
        }),
        (DataType::Struct(fields), _) => json!({ "type": "struct", "fields": fields_of(fields, docs) }),
        _ => Value::Null,
    }
}

fn fields_of(fields: &Fields, docs: &ColumnDocs) -> Vec<Value> {
    fields.iter().map(|field| field_json(field, docs)).collect()
}

/// An Arrow field in Iceberg's JSON.
fn field_json(field: &Field, docs: &ColumnDocs) -> Value {
    let mut json = json!({
        "id": id_of(field),
        "name": field.name(),
        "required": !field.is_nullable(),
        "type": type_of(field.data_type(), docs),
    });
    if let Some(doc) = docs.get(&id_of(field))
        && let Some(members) = json.as_object_mut()
    {
        members.insert("doc".into(), json!(doc));
    }
    json
}

/// The fields of a table with these typed columns, which come last here: a table's columns only grow at the end.
fn table_fields(columns: &Columns) -> Fields {
    let typed = columns.fields().into_iter().map(Arc::new);
    schema::TABLE.fields().iter().cloned().chain(typed).collect()
}

/// The schema of a table with these typed columns, including their docs.
pub fn table(id: i32, columns: &Columns) -> Value {
    let fields = fields_of(&table_fields(columns), &columns.notes());
    json!({ "type": "struct", "schema-id": id, "fields": fields })
}

/// The schema of a state table (the newest row of each key) with these typed columns, including their docs.
pub fn latest(id: i32, columns: &Columns) -> Value {
    let fields = fields_of(&schema::of_latest(columns), &columns.notes());
    json!({ "type": "struct", "schema-id": id, "fields": fields })
}

/// The largest field id of a table with these typed columns.
pub fn last_column_id(columns: &Columns) -> i32 {
    ids(&table_fields(columns)).into_iter().max().unwrap_or(0)
}

/// The fields of the built-in partition spec, which has the day of the append time.
pub fn partition_fields() -> Value {
    json!([{
        "name": PARTITION_FIELD,
        "transform": "day",
        "source-id": id_by_name(schema::APPEND_TIME),
        "field-id": PARTITION_FIELD_ID,
    }])
}

/// The built-in sort order: by Kafka partition and offset.
pub fn sort_order() -> Value {
    let ascending = |name: &str| {
        json!({
            "transform": "identity",
            "source-id": id_by_name(name),
            "direction": "asc",
            "null-order": "nulls-first",
        })
    };
    json!({ "order-id": SORT_ORDER_ID, "fields": [ascending(schema::PARTITION), ascending(schema::OFFSET)] })
}

/// Ids by name, for readers of files without ids (`schema.name-mapping.default`).
pub fn name_mapping(columns: &Columns) -> Value {
    table_fields(columns).iter().map(|field| field_mapping(field)).collect()
}

/// The entry of a field in a name mapping, with those of its children.
fn field_mapping(field: &Field) -> Value {
    let nested: Vec<Value> = children(field.data_type()).iter().map(|child| field_mapping(child)).collect();
    if nested.is_empty() {
        json!({ "field-id": id_of(field), "names": [field.name()] })
    } else {
        json!({ "field-id": id_of(field), "names": [field.name()], "fields": nested })
    }
}

/// The field id of a frozen column; 0 for any other name.
pub fn id_by_name(name: &str) -> i32 {
    schema::TABLE.field_with_name(name).map_or(0, id_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_the_frozen_ones() {
        let none = &Columns::new(Vec::new());
        let t = table(SCHEMA_ID, none);
        let fields = t["fields"].as_array().unwrap();
        let of = |name: &str| fields.iter().find(|f| f["name"] == name).unwrap();
        assert_eq!(
            of("kafka_partition"),
            &json!({"id": 1, "name": "kafka_partition", "required": true, "type": "int"})
        );
        assert_eq!(of("kafka_append_time")["type"], "timestamptz");
        assert_eq!(
            of("kafka_value"),
            &json!({"id": 8, "name": "kafka_value", "required": false, "type": "binary"})
        );
        let headers = &of("kafka_headers")["type"];
        assert_eq!((&headers["element-id"], &headers["type"]), (&json!(10), &json!("list")));
        assert_eq!(headers["element"]["fields"][1]["id"], 12);
        assert_eq!(last_column_id(none), 18);
        assert_eq!(partition_fields()[0]["source-id"], 4);
        assert_eq!(sort_order()["fields"][1]["source-id"], 2);
        let mapping = name_mapping(none);
        let headers = mapping.as_array().unwrap().iter().find(|m| m["field-id"] == 9).unwrap();
        assert_eq!(headers["fields"][0]["fields"][0], json!({"field-id": 11, "names": ["key"]}));
    }
}
