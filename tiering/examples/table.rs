//! Writes a small Iceberg table into a folder, two commits of two files each, for readers to be tried on:
//! `cargo run -p lipno-tiering --example table -- FOLDER` prints the metadata file's path.

use protocol::ids::{TopicId, Uuid};
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use std::collections::BTreeMap;
use std::path::Path;
use tiering::columns::Columns;
use tiering::iceberg::expire::SnapshotRetention;
use tiering::iceberg::manifest::{self, EntryStatus, ManifestEntry, ManifestFile};
use tiering::iceberg::metadata::{SnapshotAppend, TableMetadata};
use tiering::iceberg::{schema, stats};
use tiering::write::parquet::DataFileBuilder;

const DAY_MS: i64 = 86_400_000;
const ROWS: i64 = 100;

type Failure = Box<dyn std::error::Error>;

/// Writes one file of one partition, with rows from offset `start` on, appended on `day`.
fn write_data_file(root: &Path, partition: i32, start: i64, day: i32) -> Result<manifest::DataFile, Failure> {
    let mut builder = BatchBuilder::new(Codec::None);
    for offset in start..start + ROWS {
        let key = (offset % 3 > 0).then(|| format!("k{}", offset % 3));
        let value = format!("{{\"n\":{offset}}}");
        builder.push(NewRecord {
            timestamp: 1_700_000_000_000 + offset,
            key: key.as_deref().map(str::as_bytes),
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        });
    }

    let mut batch = builder.finish()?.to_vec();
    // A batch begins with its base offset.
    batch.splice(..8, start.to_be_bytes());
    let header = BatchHeader::read(&batch).ok_or("a batch of ours does not parse")?;

    let mut file = DataFileBuilder::new(TopicId(Uuid([7; 16])), partition, start, &Columns::default())?;
    file.push(&header, &batch, i64::from(day) * DAY_MS + 5)?;
    let finished = file.finish(start + ROWS)?;

    let bytes = finished.parts.concat();
    let path = root.join(format!("data-{partition}-{start}.parquet"));
    std::fs::write(&path, &bytes)?;
    Ok(stats::data_file(uri(&path), day, bytes.len() as i64, &finished.footer))
}

fn uri(path: &Path) -> String {
    format!("file://{}", path.display())
}

/// Writes a data file for each of the two partitions, and returns their manifest entries.
fn write_data_files(root: &Path, commit: i64, snapshot_id: i64) -> Result<Vec<ManifestEntry>, Failure> {
    let mut entries = Vec::new();
    for partition in 0..2 {
        entries.push(ManifestEntry {
            status: EntryStatus::Added,
            snapshot_id: Some(snapshot_id),
            sequence_number: None,
            file_sequence_number: None,
            file: write_data_file(root, partition, commit * ROWS, 19_000 + commit as i32)?,
        });
    }
    Ok(entries)
}

/// Writes the data files, the manifest and the manifest list of the commit with this number. Returns the table after it.
fn write_commit(
    root: &Path,
    table: TableMetadata,
    manifests: &mut Vec<ManifestFile>,
    commit: i64,
) -> Result<TableMetadata, Failure> {
    let snapshot_id = 100 + commit;
    let sequence = table.next_sequence();
    let sync_marker = [commit as u8 + 1; 16];
    let entries = write_data_files(root, commit, snapshot_id)?;

    let manifest_path = root.join(format!("manifest-{commit}.avro"));
    let bytes = manifest::write(&entries, &schema::table(0, &Columns::default()), sync_marker);
    std::fs::write(&manifest_path, &bytes)?;
    manifests.push(ManifestFile::from_entries(
        uri(&manifest_path),
        bytes.len(),
        &entries,
        snapshot_id,
        sequence,
    ));

    let list_path = root.join(format!("list-{commit}.avro"));
    let parent = table.current_snapshot_id;
    let list = manifest::write_list(manifests, snapshot_id, parent, sequence, sync_marker, &BTreeMap::new());
    std::fs::write(&list_path, list)?;

    let end_offset = (commit + 1) * ROWS;
    let append = SnapshotAppend {
        snapshot_id,
        now_ms: 10 + commit,
        manifest_list: uri(&list_path),
        files: entries.len() as i64,
        rows: entries.iter().map(|entry| entry.file.rows).sum(),
        bytes: entries.iter().map(|entry| entry.file.bytes).sum(),
        offsets: BTreeMap::from([(0, end_offset), (1, end_offset)]),
        columns: Columns::default(),
        ..SnapshotAppend::default()
    };
    Ok(table.append(&append, None, &SnapshotRetention::default()))
}

fn main() -> Result<(), Failure> {
    let folder = std::env::args().nth(1).ok_or("which folder?")?;
    std::fs::create_dir_all(&folder)?;
    let root = std::fs::canonicalize(folder)?;

    let mut table = TableMetadata::new("0a1b2c3d-4e5f-4000-8000-000000000001", &uri(&root), 1, "t", "07");
    let mut manifests = Vec::new();
    for commit in 0..2 {
        table = write_commit(&root, table, &mut manifests, commit)?;
    }

    let metadata_path = root.join("v2.metadata.json");
    std::fs::write(&metadata_path, serde_json::to_vec_pretty(&table)?)?;
    println!("{}", metadata_path.display());
    Ok(())
}
