//! Copies a data file's pages under a new footer, with checksums, sums and ranges that leave no hole.
//!
//! A file needs these before consumers may depend on it. The checksums are over its bytes, and the sums over the hashes of its
//! rows.
//!
//! Invariant: a file that has checksums or sums is checked against them first, so that no damage gets new ones.

use super::index::ColdFileEntry;
use super::proof::read_back;
use super::{rows, seal};
use crate::LakeError;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::OrderedFileName;
use crate::pool::StopFlag;
use crate::rewrite::compact::INPUT_BYTES_MAX;
use crate::rewrite::fill::splice;
use crate::store::Store;
use crate::write::convert::AttemptedPaths;
use crate::write::parquet::{FilePieces, OFFSET_END, WRITER_PROPERTIES};
use crate::write::shared::{self, PartitionSpan, RANGES};
use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::writer::SerializedFileWriter;
use std::sync::Arc;

/// Copies a file's pages under a footer with new checksums, in which `new_pairs` replace those with the same keys.
fn copy_with_pairs(
    source: &Bytes,
    footer: &ParquetMetaData,
    new_pairs: [KeyValue; 2],
) -> Result<(ParquetMetaData, Vec<Bytes>), ParquetError> {
    let root = footer.file_metadata().schema_descr().root_schema_ptr();
    let mut out =
        SerializedFileWriter::new(FilePieces::default(), root, Arc::new(WRITER_PROPERTIES.clone()))?;

    for (number, group) in footer.row_groups().iter().enumerate() {
        let mut writer = out.next_row_group()?;
        for leaf in 0..group.num_columns() {
            splice::copy(&mut writer, source, footer, number, leaf)?;
        }
        writer.close()?;
    }

    for pair in footer.file_metadata().key_value_metadata().into_iter().flatten() {
        let is_replaced = pair.key == seal::KEY || new_pairs.iter().any(|new| new.key == pair.key);
        if !is_replaced {
            out.append_key_value_metadata(pair.clone());
        }
    }
    for pair in new_pairs {
        out.append_key_value_metadata(pair);
    }
    // Writes the footer with the new checksums under `seal::KEY`, and returns it and the file's bytes in parts.
    seal::finish(&mut out)
}

/// Stores the file again, in the table at `location`. `spans` are its offset ranges, one for each Kafka partition, but
/// each may end later than it did. The new file is in no snapshot.
pub async fn reseal(
    store: &Store,
    location: &str,
    entry: &ColdFileEntry,
    spans: &[PartitionSpan],
    random: u32,
    attempts: &AttemptedPaths,
    stop: &StopFlag,
) -> Result<DataFile, LakeError> {
    // `read_back` computes the sums and compares them with the footer's, if any. `check_all` checks the checksums.
    let (file, sums) = read_back(store, entry, stop).await?;
    let source =
        store.get(&entry.path, INPUT_BYTES_MAX).await?.ok_or_else(|| entry.damaged("it is missing"))?;
    file.check_all(&source)?;

    // A shared file, one of several partitions, has its ranges only in its footer. Any other also has its end in its name.
    let mut name = OrderedFileName { random, ..entry.name };
    let range_pair = if name.is_shared() {
        KeyValue::new(RANGES.to_string(), shared::format_spans(spans))
    } else {
        name.end = spans.last().map_or(name.end, |span| span.end);
        KeyValue::new(OFFSET_END.to_string(), name.end.to_string())
    };
    let sums_pair = KeyValue::new(rows::SUMS.to_string(), sums.text());
    let (footer, parts) =
        copy_with_pairs(&source, file.footer(), [range_pair, sums_pair]).map_err(|e| entry.damaged(e))?;

    let path = name.path(location);
    let bytes: usize = parts.iter().map(Bytes::len).sum();
    // A path that is noted here is not removed as an orphan before its commit.
    attempts.lock().push(path.clone());
    store.put(&path, parts).await.map_err(|e| LakeError::at(format_args!("storing {path}"), e))?;
    Ok(stats::data_file(store.uri(&path), entry.name.day.0, bytes as i64, &footer))
}
