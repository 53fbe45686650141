//! The commit that makes a REST catalog's table show a version of ours, for catalogs that cannot register it with `overwrite`.
//!
//! Invariants:
//! - Afterwards the table has only our current snapshot and the one before. Ours has no parent and is an `overwrite`, so that a reader of changes
//!   fails instead of skipping rows.
//! - The commit fails if the table's UUID, its schema or its branch `main` has changed since they were read.
//! - The catalog writes its metadata files into `outer/`, because a sweep would take them for orphan files in `metadata/`.
//!
//! The functions are pure. `had` is the table's metadata as the catalog gave it.

use crate::jobs::publish::catalog::{Target, items, text};
use serde_json::{Value, json};
use tiering::iceberg::ledger;
use tiering::iceberg::metadata::{OFFSETS, TableMetadata};
use tiering::layout;

const PATH: &str = "write.metadata.path";
/// The properties that say which of our metadata files was committed, with its snapshot and its columns.
const FILE: &str = "lipno.metadata.location";
const STATE: &str = "lipno.metadata.state";

fn property<'a>(had: &'a Value, key: &str) -> &'a str {
    text(had, &format!("/properties/{key}"))
}

/// The id of the current snapshot. Older catalogs write -1 for none.
fn snapshot_id(had: &Value) -> Option<i64> {
    had.get("current-snapshot-id")?.as_i64().filter(|id| *id != -1)
}

/// A schema or a type without what catalogs write differently: spaces in types, defaults, and the schema's id.
fn plain(schema: &Value) -> Value {
    let one = |(key, value): (&String, &Value)| match (key.as_str(), value) {
        ("type" | "element" | "key" | "value", Value::String(name)) => {
            Some((key.clone(), json!(name.replace(' ', ""))))
        }
        ("schema-id" | "identifier-field-ids" | "initial-default" | "write-default", _)
        | (_, Value::Null) => None,
        _ => Some((key.clone(), plain(value))),
    };
    match schema {
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().filter_map(one).collect();
            members.sort_by(|a, b| a.0.cmp(&b.0));
            Value::Object(members.into_iter().collect())
        }
        Value::Array(all) => all.iter().map(plain).collect(),
        other => other.clone(),
    }
}

/// A text that changes with each commit of rows or columns.
fn state(snapshot_id: Option<i64>, schema: Option<&Value>) -> String {
    let columns = crc32c::crc32c(schema.map(plain).unwrap_or_default().to_string().as_bytes());
    format!("{}/{columns:08x}", snapshot_id.unwrap_or(-1))
}

/// The metadata file of ours that a catalog's table at `location` shows, and whether somebody else has committed to it since.
pub fn shown(had: &Value, location: &str) -> (String, bool) {
    let schema = items(had, "/schemas").iter().find(|s| s.get("schema-id") == had.get("current-schema-id"));
    let current = items(had, "/snapshots")
        .iter()
        .find(|s| s.get("snapshot-id").and_then(Value::as_i64) == snapshot_id(had));
    match property(had, FILE) {
        "" => (location.into(), current.is_some_and(|s| s.pointer(&format!("/summary/{OFFSETS}")).is_none())),
        file => (file.into(), property(had, STATE) != state(snapshot_id(had), schema)),
    }
}

fn with_requirements(had: &Value, updates: Vec<Value>) -> Value {
    let requirements = [
        json!({ "type": "assert-table-uuid", "uuid": had.get("table-uuid") }),
        json!({ "type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": snapshot_id(had) }),
        json!({ "type": "assert-current-schema-id", "current-schema-id": had.get("current-schema-id") }),
    ];
    json!({ "requirements": requirements, "updates": updates })
}

/// The commit that must come first, if the catalog would write its metadata files elsewhere.
pub fn metadata_path(had: &Value, target: &Target) -> Option<Value> {
    let path = layout::outer_prefix(&target.table.location);
    let update = json!({ "action": "set-properties", "updates": { PATH: path } });
    (property(had, PATH) != path).then(|| with_requirements(had, vec![update]))
}

fn schema_updates(had: &Value, target: &Target) -> Vec<Value> {
    let Some(ours) = target.table.current_schema() else { return Vec::new() };
    let set = |id: Option<&Value>| json!({ "action": "set-current-schema", "schema-id": id });
    match items(had, "/schemas").iter().find(|theirs| plain(theirs) == plain(ours)) {
        Some(theirs) if theirs.get("schema-id") == had.get("current-schema-id") => Vec::new(),
        Some(theirs) => vec![set(theirs.get("schema-id"))],
        None => {
            // The catalog numbers schemas itself, and -1 names the one that was just added.
            let last = had
                .get("last-column-id")
                .and_then(Value::as_i64)
                .max(Some(target.table.last_column_id.into()));
            vec![
                json!({ "action": "add-schema", "schema": ours, "last-column-id": last }),
                set(Some(&json!(-1))),
            ]
        }
    }
}

/// Whether the catalog's table has each of our partition specs and sort orders under its id. If not, it must be registered anew,
/// because a catalog numbers those that a commit adds by itself, and our manifests name ours.
pub fn has_layouts(had: &Value, target: &Target) -> bool {
    let fields = |one: &Value| {
        let field =
            |f: &Value| ["source-id", "field-id", "transform", "direction"].map(|key| f.get(key).cloned());
        Vec::from_iter(items(one, "/fields").iter().map(field))
    };
    let has = |list: &str, key: &str, ours: &Value| {
        items(had, list).iter().any(|one| one.get(key) == ours.get(key) && fields(one) == fields(ours))
    };
    let TableMetadata { partition_specs, sort_orders, .. } = &target.table;
    // One that we have dropped may name a column that is gone.
    let is_ours = |one: &Value| partition_specs.iter().any(|ours| ours.get("spec-id") == one.get("spec-id"));
    let has_former = target.table.properties.contains_key(ledger::PROPERTY)
        && !items(had, "/partition-specs").iter().all(is_ours);
    !has_former
        && partition_specs.iter().skip(1).all(|spec| has("/partition-specs", "spec-id", spec))
        && sort_orders.iter().skip(1).all(|order| has("/sort-orders", "order-id", order))
}

/// Whether the catalog has our current snapshot with the manifest list from before a restore. No commit replaces that.
pub fn has_former_list(had: &Value, target: &Target) -> bool {
    let Some(ours) = target.table.current() else { return false };
    let is_ours =
        |theirs: &&Value| theirs.get("snapshot-id").and_then(Value::as_i64) == Some(ours.snapshot_id);
    // Only the names are compared, because a catalog may spell a URI in its own way.
    let name = ours.manifest_list.rsplit('/').next().unwrap_or_default();
    items(had, "/snapshots")
        .iter()
        .find(is_ours)
        .is_some_and(|theirs| !text(theirs, "/manifest-list").ends_with(name))
}

/// Undoes another writer's partitioning or sort order. Ours have their ids, because the table was registered with them.
fn layout_updates(had: &Value, target: &Target) -> Vec<Value> {
    let (spec, order) = (json!(target.table.default_spec_id), json!(target.table.default_sort_order_id));
    let is_other = |default: &str, (list, key): (&str, &str), ours: &Value| {
        had.get(default) != Some(ours) && items(had, list).iter().any(|one| one.get(key) == Some(ours))
    };
    let spec = is_other("default-spec-id", ("/partition-specs", "spec-id"), &spec)
        .then(|| json!({ "action": "set-default-spec", "spec-id": spec }));
    let order = is_other("default-sort-order-id", ("/sort-orders", "order-id"), &order)
        .then(|| json!({ "action": "set-default-sort-order", "sort-order-id": order }));
    spec.into_iter().chain(order).collect()
}

fn snapshot_updates(had: &Value, target: &Target) -> Vec<Value> {
    let ids: Vec<i64> =
        items(had, "/snapshots").iter().filter_map(|s| s.get("snapshot-id")?.as_i64()).collect();
    let (ours, mut updates) = (target.table.current(), Vec::new());
    if let Some(s) = ours.filter(|s| !ids.contains(&s.snapshot_id)) {
        let number = |key: &str| had.get(key).and_then(Value::as_i64).unwrap_or(0);
        let mut summary = s.summary.clone();
        summary.retain(|key, _| key.starts_with("total-") || key.starts_with(OFFSETS));
        summary.insert("operation".into(), "overwrite".into());
        // Catalogs refuse a snapshot that is older than their table, as ours is after somebody else's commit.
        let snapshot = json!({
            "snapshot-id": s.snapshot_id,
            "sequence-number": s.sequence_number.max(number("last-sequence-number").saturating_add(1)),
            "timestamp-ms": s.timestamp_ms.max(number("last-updated-ms")),
            "manifest-list": s.manifest_list,
            "summary": summary,
        });
        updates.push(json!({ "action": "add-snapshot", "snapshot": snapshot }));
    }
    let id = ours.map(|s| s.snapshot_id);
    updates.extend(id.map(
        |id| json!({ "action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": id }),
    ));
    // One at a time, because older catalogs take no more. The one that was current stays, because Nessie, which shows no other,
    // refuses to remove any.
    let others =
        ids.into_iter().filter(|other| id.is_none() || ![id, snapshot_id(had)].contains(&Some(*other)));
    updates.extend(others.map(|id| json!({ "action": "remove-snapshots", "snapshot-ids": [id] })));
    updates
}

/// The commit after which the catalog's table shows `target`.
pub fn request(had: &Value, target: &Target) -> Value {
    let mut properties = target.table.properties.clone();
    let state = state(target.table.current_snapshot_id, target.table.current_schema());
    properties.extend([(FILE.into(), target.file.clone()), (STATE.into(), state)]);
    // If somebody has switched this on, the catalog would delete our metadata files.
    properties.insert("write.metadata.delete-after-commit.enabled".into(), "false".into());
    let properties = json!({ "action": "set-properties", "updates": properties });
    with_requirements(
        had,
        [
            layout_updates(had, target),
            schema_updates(had, target),
            snapshot_updates(had, target),
            vec![properties],
        ]
        .concat(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::iceberg::metadata::Append;

    #[test]
    fn a_snapshot_that_a_restore_has_rewritten_is_noticed() {
        let table = |snapshot_id, list: &str| {
            let append = Append { snapshot_id, manifest_list: list.into(), ..Append::default() };
            TableMetadata::new("u", "l", 0, "t", "id").append(&append, None, &Default::default())
        };
        let target = Target { file: String::new(), table: table(1, "l/new.avro") };
        assert!(has_former_list(&json!(table(1, "l/old.avro")), &target));
        assert!(!has_former_list(&json!(table(1, "l/new.avro")), &target));
        assert!(!has_former_list(&json!(table(2, "l/old.avro")), &target));
    }
}
