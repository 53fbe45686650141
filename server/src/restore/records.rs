//! Finds out which of a topic's records its table can give to consumers, from the manifests and the files' footers.

use super::at_once;
use super::inventory::unless_lost;
use super::versions::TablePlan;
use lipno_broker::config::TopicConfig;
use lipno_broker::lake::cold::may_be_cold;
use metadata::lake::restore::has_values;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::LakeError;
use tiering::arrange::plan::FilesByLayout;
use tiering::cold::{ColdFile, ColdFileEntry, FilePiece};
use tiering::iceberg::manifest::DataFile;
use tiering::layout::OrderedFileName;
use tiering::store::Store;

#[derive(Default)]
pub struct TableRecords {
    /// By partition, the parts of files that have the bytes of records, in the order of their first offsets.
    pub pieces: BTreeMap<i32, Vec<FilePiece>>,
    /// By partition, the end of the last file that lacks records or their bytes. A cold topic begins after it.
    pub incomplete_to: BTreeMap<i32, i64>,
    /// Some rows are only in arranged files, from which no log is filled.
    pub has_unordered: bool,
    /// Why records are lacking, for the operator.
    pub flaw: Option<&'static str>,
}

impl TableRecords {
    /// `starts` has the first wanted offset of each partition. With `takes_unnamed`, the files in the folder of a damaged table
    /// stand in for what it has lost.
    pub async fn of(
        store: &Store,
        table: &TablePlan,
        starts: &BTreeMap<i32, i64>,
        takes_unnamed: bool,
    ) -> Result<TableRecords, LakeError> {
        let version = &table.version;
        let files = FilesByLayout::of(version.rows.files.clone(), version.log.files.clone());
        let mut records =
            TableRecords { has_unordered: !files.unlogged_days().is_empty(), ..TableRecords::default() };
        let is_wanted = |partition: i32, end: i64| {
            starts.get(&partition).is_some_and(|start| end > *start)
                && version.record.offsets.get(&partition) >= Some(&end)
        };

        let mut files = [files.ordered, files.log].concat();
        if takes_unnamed {
            files.extend(stand_ins(store, table));
        }
        let index = lake::table::files::index_of(store, &version.record, &files);
        let entries: Vec<&Arc<ColdFileEntry>> = index
            .entries()
            .filter(|entry| entry.name.is_shared() || is_wanted(entry.name.partition, entry.name.end))
            .collect();
        let footers = entries.iter().map(async |entry| {
            unless_lost(
                ColdFile::open(store, entry).await.map(|file| (file.spans().to_vec(), file.has_values())),
            )
        });

        for (entry, footer) in entries.iter().zip(at_once(footers).await?) {
            let Some((spans, is_complete)) = footer else {
                records.lacks(entry.name.partition, entry.name.end, "data files of its table cannot be read");
                continue;
            };
            for span in spans.into_iter().filter(|span| is_wanted(span.partition, span.end)) {
                if !entry.has_values {
                    records.lacks(
                        span.partition,
                        span.end,
                        "rows of lake.format=typed lack the records' bytes",
                    );
                    continue;
                }
                if !is_complete {
                    records.lacks(
                        span.partition,
                        span.end,
                        "lake.bad.records has kept records out of its table",
                    );
                }
                records
                    .pieces
                    .entry(span.partition)
                    .or_default()
                    .push(FilePiece { entry: Arc::clone(entry), span });
            }
        }
        records.pieces.values_mut().for_each(|pieces| pieces.sort_by_key(|piece| piece.span));

        let dead_letters =
            version.dead_letters.files.iter().filter_map(|file| OrderedFileName::parse(&file.path));
        for name in dead_letters.filter(|name| is_wanted(name.partition, name.end)) {
            records.lacks(name.partition, name.end, "dead letters stay in their own table");
        }
        if !version.is_whole() {
            records.flaw = Some("its table lacks files");
        }
        Ok(records)
    }

    fn lacks(&mut self, partition: i32, end: i64, why: &'static str) {
        let known = self.incomplete_to.entry(partition).or_default();
        *known = end.max(*known);
        self.flaw = Some(why);
    }

    /// Whether a topic that is not cold should become so. Otherwise it is filled, which keeps any config and passes any hole.
    pub fn suit_cold(&self, table: &TablePlan, config: &TopicConfig) -> bool {
        let record = &table.version.record;
        if record.location.is_empty() || !has_values(record) {
            return false;
        }
        if self.has_unordered || (record.arranged.is_some() && !table.version.is_whole()) {
            return may_be_cold(&TopicConfig { retention_bytes: -1, ..config.clone() });
        }
        self.flaw.is_none() && may_be_cold(config)
    }
}

/// All files in the folders of a damaged table. None if some may lack values, which only a manifest tells.
fn stand_ins(store: &Store, table: &TablePlan) -> Vec<DataFile> {
    if table.version.is_whole() || !has_values(&table.version.record) {
        return Vec::new();
    }
    let found = table.inventory.objects.iter();
    found
        .map(|(path, bytes)| DataFile { path: store.uri(path), bytes: *bytes as i64, ..DataFile::default() })
        .collect()
}

/// How many offsets from `starts` on a cold topic cannot serve, because its table lacks files.
pub fn unreadable(table: &TablePlan, starts: &BTreeMap<i32, i64>) -> i64 {
    let version = &table.version;
    let wanted =
        |partition: i32, base: i64, end: i64| (end - base.max(*starts.get(&partition).unwrap_or(&0))).max(0);
    let all = version.record.offsets.iter().map(|(partition, end)| wanted(*partition, 0, *end)).sum();
    // A read needs every manifest.
    if !version.rows.lost_metadata.is_empty() || !version.log.lost_metadata.is_empty() {
        return all;
    }

    let offsets = |file: &DataFile| match OrderedFileName::parse(&file.path) {
        Some(name) if !name.is_shared() => wanted(name.partition, name.base, name.end),
        // Consumers read the ordered copies of an arranged file.
        None if version.record.log().is_some() => 0,
        _ => file.rows,
    };
    version.rows.lost_files.iter().chain(&version.log.lost_files).map(offsets).sum::<i64>().min(all)
}
