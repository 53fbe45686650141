//! Gives a table's partition specs and sort orders their ids, and removes those that it no longer needs.
//!
//! Every table also has a built-in spec (`SPEC_ID`, by append day) and order (`SORT_ORDER_ID`, by Kafka partition and offset),
//! which the ledger does not list. A table is *arranged* if the user has chosen others.
//!
//! Invariants:
//! - The id of a spec or an order is never used for another one. A partition field that returns gets its former id.
//! - A spec stays for as long as it is the default or a snapshot has a manifest of it.
//! - No partition field has the name of another column in any schema, because Java's readers bind all specs to the schema of the
//!   snapshot that they read.
//! - No order names a column that the current schema lacks, because Java's readers refuse such a default.
//!
//! The ledger is a table property, so it changes with the commits that Raft accepts.

use super::manifest::{DataFile, ManifestFile};
use super::metadata::TableMetadata;
use super::schema::{self, PARTITION_FIELD_ID, SORT_ORDER_ID, SPEC_ID};
use super::spec::{PartitionField, PartitionSpec, SortKey, SortOrder};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The table property that holds the ledger as JSON.
pub const PROPERTY: &str = "lipno.layout";
/// The most former partition fields and sort orders that are remembered.
const FORMER_MAX: usize = 64;

/// A table's partition fields, still without ids, and its sort keys. Both are empty for a table that is not arranged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableLayout {
    pub fields: Vec<PartitionField>,
    pub keys: Vec<SortKey>,
}

/// The partition specs and sort orders that users have chosen for a table, and the ids given out so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutLedger {
    /// Each spec with the sequence number of the last snapshot that has a manifest of it. The pairs are stored as JSON arrays.
    specs: Vec<(PartitionSpec, i64)>,
    orders: Vec<SortOrder>,
    /// Current and former partition fields, the most recently used one last.
    fields: Vec<PartitionField>,
    last_spec_id: i32,
    last_order_id: i32,
}

/// Whether two partition fields apply the same transform to the same column.
fn is_alike(one: &PartitionField, other: &PartitionField) -> bool {
    one.source == other.source && one.transform == other.transform
}

/// Whether a schema gives the field's name to another column, such as the one that its own has replaced.
fn is_name_taken(field: &PartitionField, schemas: &[Value]) -> bool {
    let mut columns = schemas.iter().filter_map(|schema| schema["fields"].as_array()).flatten();
    columns.any(|column| column["name"] == field.name && column["id"] != field.source)
}

impl LayoutLedger {
    fn all_specs(&self) -> impl Iterator<Item = &PartitionSpec> {
        self.specs.iter().map(|(spec, _)| spec)
    }

    pub fn spec(&self, id: i32) -> Option<&PartitionSpec> {
        self.all_specs().find(|spec| spec.id == id)
    }

    /// The sort keys of an order, without Kafka partition and offset; `None` if the order is unknown.
    pub fn keys(&self, order_id: i32) -> Option<&[SortKey]> {
        match self.orders.iter().find(|order| order.id == order_id) {
            Some(order) => Some(&order.keys),
            None if order_id == SORT_ORDER_ID => Some(&[]),
            None => None,
        }
    }

    /// The ids of the columns that any spec partitions by, ascending.
    pub fn sources(&self) -> Vec<i32> {
        let fields = self.all_specs().flat_map(|spec| &spec.fields);
        let column_ids: BTreeSet<i32> = fields.map(|field| field.source).collect();
        column_ids.into_iter().collect()
    }

    /// Gives a partition field its former id or else a new one, and a name that no other column in `schemas` has.
    fn register_field(&mut self, field: &mut PartitionField, schemas: &[Value], last_field_id: &mut i32) {
        let position = self.fields.iter().position(|former| is_alike(former, field));
        let former = position.map(|position| self.fields.remove(position));

        let fallback_name = format!("kafka_by_{}_identity", field.name);
        let takes_fallback_name = match &former {
            Some(former) => former.name == fallback_name,
            None => is_name_taken(field, schemas),
        };
        if takes_fallback_name {
            field.name = fallback_name;
        }

        field.id = former.map_or(*last_field_id + 1, |former| former.id);
        *last_field_id = field.id.max(*last_field_id);
        self.fields.push(field.clone());
    }

    /// Returns the id of the spec with these fields, which is added if it is new. `schemas` are all that the table keeps.
    fn register_spec(
        &mut self,
        wanted: &[PartitionField],
        schemas: &[Value],
        last_field_id: &mut i32,
    ) -> i32 {
        if wanted.is_empty() {
            return SPEC_ID;
        }

        let mut fields = wanted.to_vec();
        for field in &mut fields {
            self.register_field(field, schemas, last_field_id);
        }
        if let Some(spec) = self.all_specs().find(|spec| spec.fields == fields) {
            return spec.id;
        }

        self.last_spec_id += 1;
        self.specs.push((PartitionSpec { id: self.last_spec_id, fields }, 0));
        self.last_spec_id
    }

    /// Returns the id of the sort order with these keys, which is added if it is new.
    fn register_order(&mut self, keys: &[SortKey]) -> i32 {
        if keys.is_empty() {
            return SORT_ORDER_ID;
        }
        if let Some(order) = self.orders.iter().find(|order| order.keys == keys) {
            return order.id;
        }

        self.last_order_id = self.last_order_id.max(SORT_ORDER_ID) + 1;
        self.orders.push(SortOrder { id: self.last_order_id, keys: keys.to_vec() });
        let excess = self.orders.len().saturating_sub(FORMER_MAX);
        self.orders.drain(..excess);
        self.last_order_id
    }

    /// Keeps only the default spec and those that a snapshot may still use. `manifests` are those of the newest snapshot.
    fn drop_unused_specs(&mut self, table: &TableMetadata, manifests: &[ManifestFile]) {
        for (spec, last_used) in &mut self.specs {
            if manifests.iter().any(|manifest| manifest.spec_id == spec.id) {
                *last_used = table.last_sequence_number;
            }
        }

        let oldest = table.snapshots.iter().map(|snapshot| snapshot.sequence_number).min().unwrap_or(0);
        self.specs.retain(|(spec, last_used)| spec.id == table.default_spec_id || *last_used >= oldest);
    }

    /// Forgets the oldest partition fields that no spec has, until only `FORMER_MAX` are left.
    fn drop_excess_fields(&mut self) {
        let used_ids: BTreeSet<i32> =
            self.all_specs().flat_map(|spec| &spec.fields).map(|field| field.id).collect();
        let mut excess = self.fields.len().saturating_sub(FORMER_MAX);
        self.fields.retain(|field| {
            if excess == 0 || used_ids.contains(&field.id) {
                return true;
            }
            excess -= 1;
            false
        });
    }
}

impl TableMetadata {
    /// Reads the ledger from the table's properties; `None` for a table that was never to be arranged.
    pub fn ledger(&self) -> Result<Option<LayoutLedger>, serde_json::Error> {
        self.properties.get(PROPERTY).map(|text| serde_json::from_str(text)).transpose()
    }

    /// Whether the default spec and order are those of `wanted`.
    pub fn has_layout(&self, ledger: &LayoutLedger, wanted: &TableLayout) -> bool {
        let fields = ledger.spec(self.default_spec_id).map_or(&[][..], |spec| &spec.fields);
        fields.len() == wanted.fields.len()
            && fields.iter().zip(&wanted.fields).all(|(field, wanted)| is_alike(field, wanted))
            && ledger.keys(self.default_sort_order_id).unwrap_or_default() == wanted.keys
    }

    /// Brings specs and orders up to date with a commit that was just appended. `wanted` becomes the default; with `None` that
    /// stays. `added` are the commit's files, and `manifests` are all of its snapshot.
    pub(super) fn update_layout(
        &mut self,
        wanted: Option<&TableLayout>,
        added: &[DataFile],
        manifests: &[ManifestFile],
    ) -> Result<(), serde_json::Error> {
        let needs_ledger = wanted.is_some_and(|wanted| *wanted != TableLayout::default());
        let mut ledger = match self.ledger()? {
            Some(ledger) => ledger,
            None if needs_ledger => LayoutLedger::default(),
            None => return Ok(()),
        };

        if let Some(wanted) = wanted {
            // New partition fields get ids above `PARTITION_FIELD_ID`, which the built-in spec's field has.
            self.last_partition_id = self.last_partition_id.max(PARTITION_FIELD_ID);
            self.default_spec_id =
                ledger.register_spec(&wanted.fields, &self.schemas, &mut self.last_partition_id);
            self.default_sort_order_id = ledger.register_order(&wanted.keys);
        }

        // The config may have changed while these files were written.
        for partition in added.iter().filter_map(|file| file.partition.as_ref()) {
            if ledger.spec(partition.spec.id).is_none() {
                ledger.specs.push(((*partition.spec).clone(), 0));
            }
        }
        ledger.drop_unused_specs(self, manifests);
        ledger.drop_excess_fields();

        // Java's readers refuse a default order that names a column which the current schema lacks.
        let column_ids = self.current_schema().map(schema::ids_in).unwrap_or_default();
        ledger.orders.retain(|order| order.keys.iter().all(|key| column_ids.contains(&key.source.into())));
        if ledger.keys(self.default_sort_order_id).is_none() {
            self.default_sort_order_id = SORT_ORDER_ID;
        }

        self.store_ledger(&ledger)
    }

    /// Stores the ledger as a property, and lists its specs and orders after the built-in one of each.
    fn store_ledger(&mut self, ledger: &LayoutLedger) -> Result<(), serde_json::Error> {
        self.partition_specs.truncate(1);
        for spec in ledger.all_specs() {
            self.partition_specs.push(json!({ "spec-id": spec.id, "fields": spec.fields_json() }));
        }

        self.sort_orders.truncate(1);
        self.sort_orders.extend(ledger.orders.iter().map(SortOrder::json));

        self.properties.insert(PROPERTY.into(), serde_json::to_string(ledger)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::{Column, ColumnKind, Columns};
    use crate::iceberg::expire::SnapshotRetention;
    use crate::iceberg::metadata::SnapshotAppend;
    use crate::iceberg::transform::Transform;

    fn by(sources: &[i32], sorted: &[i32]) -> TableLayout {
        let field = |source: &i32| PartitionField {
            id: 0,
            name: format!("c{source}"),
            source: *source,
            kind: ColumnKind::Long,
            transform: Transform::Identity,
        };
        let keys = sorted.iter().map(|source| SortKey { source: *source, is_descending: true }).collect();
        TableLayout { fields: sources.iter().map(field).collect(), keys }
    }

    /// Commits with these columns and with manifests of these specs. The table keeps two snapshots.
    fn commit(
        table: TableMetadata,
        wanted: Option<TableLayout>,
        columns: &[i32],
        specs: &[i32],
    ) -> TableMetadata {
        let one = |id: &i32| Column {
            id: *id,
            name: format!("c{id}"),
            path: vec![id.to_string()],
            ..Column::default()
        };
        let n = table.next_sequence();
        let columns = Columns::new(columns.iter().map(one).collect());
        let keep =
            SnapshotRetention { all_ms: 0, min_snapshots: 2, hourly_ms: 0, ..SnapshotRetention::default() };
        let mut table = table.append(
            &SnapshotAppend { snapshot_id: n, now_ms: n * 1_000, columns, ..SnapshotAppend::default() },
            None,
            &keep,
        );
        let manifests = specs.iter().map(|id| ManifestFile { spec_id: *id, ..ManifestFile::default() });
        table.update_layout(wanted.as_ref(), &[], &Vec::from_iter(manifests)).unwrap();
        table
    }

    fn sources(table: &TableMetadata) -> Vec<i32> {
        table.ledger().unwrap().unwrap().sources()
    }

    #[test]
    fn a_spec_leaves_with_its_last_snapshot_and_its_field_keeps_its_id() {
        let all = [100, 101];
        let mut table =
            commit(TableMetadata::new("u", "l", 0, "t", "id"), Some(TableLayout::default()), &all, &[0]);
        assert_eq!(table.ledger().unwrap(), None);
        table = commit(table, Some(by(&[100], &[])), &all, &[0, 1]);
        assert_eq!(
            (table.default_spec_id, table.default_sort_order_id, table.last_partition_id),
            (1, 1, 1001)
        );
        table = commit(table, Some(by(&[101], &[])), &all, &[2]);
        assert_eq!((table.default_spec_id, sources(&table)), (2, vec![100, 101]));
        table = commit(table, None, &all, &[2]);
        assert_eq!((table.default_spec_id, table.partition_specs.len(), sources(&table)), (2, 2, vec![101]));
        table = commit(table, Some(by(&[101, 100], &[])), &all, &[2]);
        let ids =
            table.partition_specs[2]["fields"].as_array().unwrap().iter().map(|f| f["field-id"].clone());
        assert_eq!((table.default_spec_id, Vec::from_iter(ids)), (3, vec![json!(1002), json!(1001)]));
        assert!(table.has_layout(&table.ledger().unwrap().unwrap(), &by(&[101, 100], &[])));
        assert_eq!(commit(table, Some(TableLayout::default()), &all, &[2]).default_spec_id, 0);
    }

    #[test]
    fn a_field_leaves_its_name_to_the_column_that_had_it_before() {
        let name = |table: &TableMetadata| table.partition_specs.last().unwrap()["fields"][0]["name"].clone();
        let mut heir = by(&[101], &[]);
        heir.fields[0].name = "c100".into();
        let before = commit(TableMetadata::new("u", "l", 0, "t", "id"), None, &[100, 101], &[0]);
        assert_eq!(name(&commit(before.clone(), Some(by(&[100], &[])), &[100, 101], &[0])), "c100");
        let mut table = before;
        // The field keeps its name after the older schema has expired.
        for _ in 0..4 {
            table = commit(table, Some(heir.clone()), &[101], &[0, 1]);
            assert_eq!((table.default_spec_id, name(&table)), (1, json!("kafka_by_c100_identity")));
        }
        assert_eq!(table.schemas.len(), 1);
    }

    #[test]
    fn an_order_leaves_with_its_column() {
        let mut table =
            commit(TableMetadata::new("u", "l", 0, "t", "id"), Some(by(&[], &[100])), &[100], &[0]);
        assert_eq!((table.default_spec_id, table.default_sort_order_id), (0, 2));
        assert_eq!(table.sort_orders[1]["fields"].as_array().unwrap().len(), 3);
        table = commit(table, None, &[101], &[0]);
        assert_eq!((table.default_sort_order_id, table.sort_orders.len()), (1, 1));
        assert_eq!(commit(table, Some(by(&[], &[101])), &[101], &[0]).default_sort_order_id, 3);
    }
}
