//! Gives a table the metadata of many files, for `cargo xtask bench-lake --scale`: `age METADATA_FILE`, while its broker is stopped.
//!
//! The table has one partition and no typed columns. The files of its first day and its last file stay. Each offset between them
//! gets a made-up file, on the days between theirs. Those files are links to one with nothing in it, so only their names
//! and sizes can be read.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tiering::iceberg::commit::{CommitBase, CommitInput, append};
use tiering::iceberg::manifest::{self, DataFile};
use tiering::iceberg::metadata::TableMetadata;
use tiering::iceberg::schema::id_by_name;
use tiering::layout::{Day, OrderedFileName, is_full_manifest};
use tiering::schema;

/// Too large for a merge.
const FILE_BYTES: i64 = 128 << 20;
/// Parsed entries take much memory.
const FILES_A_COMMIT: usize = 50_000;
const DAY_US: i64 = 86_400_000_000;

type Failure = Box<dyn std::error::Error>;

fn path_of(uri: &str) -> PathBuf {
    uri.trim_start_matches("file://").into()
}

fn name_of(file: &DataFile) -> Result<OrderedFileName, Failure> {
    Ok(OrderedFileName::parse(&file.path).ok_or("a file's name has no offsets")?)
}

/// The current files, by their offsets.
fn files_of(table: &TableMetadata) -> Result<Vec<DataFile>, Failure> {
    let list = fs::read(path_of(&table.current_snapshot().ok_or("the table is empty")?.manifest_list))?;
    let mut files = BTreeMap::new();
    for listed in manifest::read_list(&list)? {
        for entry in manifest::read(&fs::read(path_of(&listed.path))?)? {
            files.insert(name_of(&entry.file)?.base, entry.file);
        }
    }
    Ok(files.into_values().collect())
}

/// A file like `model` with the row at this offset.
fn made_up(model: &DataFile, location: &str, offset: i64, day: i32) -> Result<DataFile, Failure> {
    let name = OrderedFileName { day: Day(day), base: offset, end: offset + 1, ..name_of(model)? };
    let mut file = DataFile { path: name.path(location), day, rows: 1, bytes: FILE_BYTES, ..model.clone() };
    let time_us = i64::from(day) * DAY_US;
    for (column, bound) in
        [(schema::OFFSET, offset), (schema::TIMESTAMP, time_us), (schema::APPEND_TIME, time_us)]
    {
        file.lower.insert(id_by_name(column), bound.to_le_bytes().into());
        file.upper.insert(id_by_name(column), bound.to_le_bytes().into());
    }
    Ok(file)
}

/// Makes the files that do not exist. `original` is the last one that is no link.
fn link(files: &[DataFile], original: &mut PathBuf) -> Result<(), Failure> {
    for path in files.iter().filter(|file| file.bytes == FILE_BYTES).map(|file| path_of(&file.path)) {
        if path.parent() == original.parent() {
            fs::hard_link(&original, &path)?;
        } else {
            fs::create_dir_all(path.parent().ok_or("a file has no folder")?)?;
            File::create(&path)?.set_len(FILE_BYTES.unsigned_abs())?;
            *original = path;
        }
    }
    Ok(())
}

fn main() -> Result<(), Failure> {
    let metadata_path = std::env::args().nth(1).ok_or("usage: age METADATA_FILE")?;
    let mut table: TableMetadata = serde_json::from_slice(&fs::read(&metadata_path)?)?;
    let real = files_of(&table)?;
    let oldest_day = real.first().map(|file| file.day);
    let (oldest, newer) = real.split_at(real.partition_point(|file| Some(file.day) == oldest_day));
    let ([.., first], [replaced @ .., last]) = (oldest, newer) else {
        return Err("the table needs files of two days".into());
    };
    replaced.iter().try_for_each(|file| fs::remove_file(path_of(&file.path)))?;

    let location = table.location.clone();
    let offsets = name_of(first)?.end..name_of(last)?.base;
    let days = i64::from(last.day - first.day);
    let day_of = |offset: i64| first.day + (offset * days / offsets.end) as i32;
    let between = offsets.clone().map(|offset| made_up(first, &location, offset, day_of(offset)));
    let mut all = oldest.iter().cloned().map(Ok).chain(between).chain([Ok(last.clone())]).peekable();

    let ends = table.offsets().ok_or("the table names no offsets")?;
    let now_ms = table.last_updated_ms;
    table.snapshots.clear();
    table.snapshot_log.clear();
    table.current_snapshot_id = None;
    let mut base = CommitBase { table, metadata_uri: None, manifests: Vec::new() };
    let mut original = PathBuf::new();

    while all.peek().is_some() {
        let files = all.by_ref().take(FILES_A_COMMIT).collect::<Result<Vec<_>, _>>()?;
        link(&files, &mut original)?;

        // As in a table that has grown by itself, few manifests are not full.
        let mut merged = BTreeMap::new();
        for listed in base.manifests.iter().filter(|listed| !is_full_manifest(&listed.path)) {
            merged.insert(listed.path.clone(), manifest::read(&fs::read(path_of(&listed.path))?)?);
        }

        let snapshot_id = base.table.next_sequence();
        let addition = CommitInput {
            location: path_of(&location).to_string_lossy().into(),
            location_uri: location.clone(),
            uuid: format!("0a1b2c3d-0000-4000-8000-{snapshot_id:012}"),
            snapshot_id,
            now_ms,
            files,
            merged,
            offsets: ends.clone(),
            ..CommitInput::default()
        };
        let built = append(&base, &addition)?;
        built.objects.iter().try_for_each(|object| fs::write(Path::new(&object.path), &object.bytes))?;
        fs::write(&metadata_path, &built.metadata.bytes)?;
        base = CommitBase { metadata_uri: None, ..built.next };
    }
    Ok(())
}
