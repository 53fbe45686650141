//! A table's entry in Glue, in the form that Athena and Iceberg's own libraries read.
//!
//! Invariants:
//! - An update replaces the whole entry, so what others have added is copied: descriptions, comments and parameters.
//! - Names, types and comments keep to Glue's limits. Engines read the schema from the metadata file, so nothing is lost by that.

use crate::jobs::publish::catalog::{CatalogConnection, TargetVersion, items, members, text};
use crate::jobs::publish::machine::{CatalogEntry, EntryOrigin};
use serde_json::{Map, Value, json};

const LOCATION: &str = "metadata_location";
const CLUSTER: &str = "lipno.cluster.id";
/// What a broker last wrote into `metadata_location`. Engines copy it when they commit, so the two differ then.
const WRITTEN: &str = "lipno.metadata_location";
/// In a column's parameters: the comment that a broker wrote, so that a person's is told from it.
const COMMENT: &str = "lipno.comment";
/// Glue's limits, in UTF-16 units.
const LINE_MAX: usize = 255;
const TYPE_MAX: usize = 131_072;

/// Reads which metadata file a Glue table names, and who has made it so: a broker (`Ours`), an engine that committed
/// through our entry (`Changed`), or somebody who registered a table of this lake (`ByHand`).
pub fn read(connection: &CatalogConnection, table: &Value) -> CatalogEntry {
    let parameter = |key: &str| text(table, &format!("/Parameters/{key}")).to_string();
    let file = parameter(LOCATION);
    let cluster = parameter(CLUSTER);
    // The former clusters are those that this one was restored from.
    let has_our_mark = cluster == connection.cluster_id || connection.former_clusters.contains(&cluster);
    // Inside means in one of this cluster's namespaces of the lake.
    let is_file_inside = connection.is_inside(&file);

    let origin = if !is_file_inside && !connection.is_inside(text(table, "/StorageDescriptor/Location")) {
        // Somebody has pointed it at a table of their own.
        EntryOrigin::Other
    } else if has_our_mark && parameter(WRITTEN) == file {
        EntryOrigin::Ours
    } else if has_our_mark {
        EntryOrigin::Changed
    } else if is_file_inside {
        EntryOrigin::ByHand
    } else {
        EntryOrigin::Other
    };
    CatalogEntry { file, origin }
}

/// The Hive name of a type in Iceberg's JSON.
fn hive_type(iceberg: &Value) -> String {
    let inner = |key: &str| iceberg.get(key).map(hive_type).unwrap_or_default();
    match (iceberg.as_str(), text(iceberg, "/type")) {
        (Some("long"), _) => "bigint".into(),
        (Some("timestamptz"), _) => "timestamp".into(),
        (Some(same), _) => same.into(),
        (None, "list") => format!("array<{}>", inner("element")),
        (None, "map") => format!("map<{},{}>", inner("key"), inner("value")),
        (None, _) => {
            let field = |field: &Value| {
                format!("{}:{}", text(field, "/name"), field.get("type").map(hive_type).unwrap_or_default())
            };
            format!("struct<{}>", items(iceberg, "/fields").iter().map(field).collect::<Vec<_>>().join(","))
        }
    }
}

/// As much of a text as fits into `max` units, without the characters that Glue refuses.
fn fitting(text: &str, max: usize) -> String {
    let mut units = 0;
    let mut fitted = String::new();
    for character in text.chars() {
        let is_refused = character.is_control() || ('\u{fffe}'..='\u{ffff}').contains(&character);
        let character = if is_refused { ' ' } else { character };
        units += character.len_utf16();
        if units > max {
            break;
        }
        fitted.push(character);
    }
    fitted
}

/// The Glue column for an Iceberg field; `None` if Glue cannot hold its name or its type. `before` is the column of
/// that name in the entry.
fn column(field: &Value, before: &Value) -> Option<Value> {
    let name = text(field, "/name");
    let kind = hive_type(field.get("type")?);
    if name.is_empty()
        || name.len() > LINE_MAX
        || fitting(name, LINE_MAX) != name
        || fitting(&kind, TYPE_MAX) != kind
    {
        return None;
    }

    let our_comment = fitting(text(field, "/doc"), LINE_MAX);
    let old_comment = text(before, "/Comment");
    let is_by_a_person =
        !old_comment.is_empty() && old_comment != text(before, &format!("/Parameters/{COMMENT}"));
    let comment = if is_by_a_person { old_comment } else { &our_comment };

    let mut parameters = members(before, "/Parameters");
    parameters.remove(COMMENT);
    if !our_comment.is_empty() {
        parameters.insert(COMMENT.into(), json!(our_comment));
    }
    let is_optional = field.get("required") != Some(&json!(true));
    let own = [
        ("id", field.get("id")?.to_string()),
        ("optional", is_optional.to_string()),
        ("current", true.to_string()),
    ];
    parameters.extend(own.map(|(key, value)| (format!("iceberg.field.{key}"), json!(value))));

    let mut column = json!({ "Name": name, "Type": kind, "Parameters": parameters });
    if !comment.is_empty() {
        column.as_object_mut()?.insert("Comment".into(), json!(comment));
    }
    Some(column)
}

/// The parameters of the entry `before`, changed to name `target` and marked as this cluster's.
fn table_parameters(before: &Value, target: &TargetVersion, cluster_id: &str) -> Map<String, Value> {
    let mut parameters = members(before, "/Parameters");
    let previous = parameters.insert(LOCATION.into(), json!(target.file)).filter(|file| *file != target.file);
    if let Some(file) = previous {
        parameters.insert("previous_metadata_location".into(), file);
    }

    let own = [("table_type", "ICEBERG"), (CLUSTER, cluster_id), (WRITTEN, &target.file)];
    parameters.extend(own.map(|(key, value)| (key.into(), json!(value))));
    parameters
}

/// The storage descriptor of the entry `before`, with the location and the columns of `target`.
fn storage_descriptor(before: &Value, target: &TargetVersion) -> Map<String, Value> {
    let old_columns: Map<String, Value> = items(before, "/StorageDescriptor/Columns")
        .iter()
        .map(|column| (text(column, "/Name").into(), column.clone()))
        .collect();
    let fields = target.table.current_schema().map_or(&[][..], |schema| items(schema, "/fields"));
    let columns = fields
        .iter()
        .filter_map(|field| column(field, old_columns.get(text(field, "/name")).unwrap_or(&Value::Null)));

    let mut storage = members(before, "/StorageDescriptor");
    // Glue refuses it beside columns.
    storage.remove("SchemaReference");
    storage.insert("Location".into(), json!(target.table.location));
    storage.insert("Columns".into(), columns.collect());
    storage
}

/// The `TableInput` that shows `target`, the table version to publish. `before` is the entry as `GetTable` gave it, or
/// null.
pub fn input(name: &str, before: &Value, target: &TargetVersion, cluster_id: &str) -> Value {
    // The empty JSON pointer stands for the whole entry.
    let mut input = members(before, "");
    input.retain(|key, value| {
        ["Description", "Owner", "Retention"].contains(&key.as_str()) && *value != "" && !value.is_null()
    });
    let own = [
        ("Name", json!(name)),
        ("TableType", json!("EXTERNAL_TABLE")),
        // Athena needs the list. Iceberg keeps a table's partitions in its metadata.
        ("PartitionKeys", json!([])),
        ("Parameters", table_parameters(before, target, cluster_id).into()),
        ("StorageDescriptor", storage_descriptor(before, target).into()),
    ];
    input.extend(own.map(|(key, value)| (key.into(), value)));
    input.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(kind: Value, doc: &str) -> Value {
        json!({ "id": 7, "name": "c", "required": false, "type": kind, "doc": doc })
    }

    #[test]
    fn nested_types_get_hives_names() {
        let item = json!({ "type": "struct", "fields": [field(json!("long"), ""), field(json!("decimal(9,2)"), "")] });
        let map = json!({ "type": "map", "key": "string", "value": { "type": "list", "element": item } });
        assert_eq!(hive_type(&map), "map<string,array<struct<c:bigint,c:decimal(9,2)>>>");
    }

    #[test]
    fn what_glue_refuses_is_cleaned_cut_or_left_out() {
        let made = column(&field(json!("int"), &format!("a\nb{}", "😀".repeat(200))), &Value::Null).unwrap();
        assert_eq!(text(&made, "/Comment"), format!("a b{}", "😀".repeat(126)));
        let wide = json!({ "type": "struct", "fields": vec![field(json!("string"), ""); 15_000] });
        assert_eq!(column(&field(wide, ""), &Value::Null), None);
    }

    #[test]
    fn a_persons_comment_stays_and_ours_follows_the_table() {
        let comment = |doc, before: &Value| column(&field(json!("int"), doc), before).unwrap();
        let mut made = comment("older rows lack it", &Value::Null);
        assert_eq!(comment("", &made).get("Comment"), None);
        made["Comment"] = json!("in cents");
        assert_eq!(comment("", &comment("another", &made))["Comment"], "in cents");
    }
}
