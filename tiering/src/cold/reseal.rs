//! Copies a data file's pages under a new footer, with checksums, sums and ranges that leave no hole.
//!
//! Invariant: a file that has checksums or sums is checked against them first, so that no damage gets new ones.

use super::index::Entry;
use super::proof::read_back;
use super::{rows, seal};
use crate::LakeError;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::FileName;
use crate::pool::StopFlag;
use crate::rewrite::compact::INPUT_BYTES_MAX;
use crate::rewrite::fill::splice;
use crate::store::Store;
use crate::write::convert::Attempts;
use crate::write::parquet::{OFFSET_END, PROPERTIES, Pieces};
use crate::write::shared::{self, RANGES, Span};
use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::writer::SerializedFileWriter;
use std::sync::Arc;

fn copy(
    source: &Bytes,
    file: &ParquetMetaData,
    pairs: [(&str, String); 2],
) -> Result<(ParquetMetaData, Vec<Bytes>), ParquetError> {
    let root = file.file_metadata().schema_descr().root_schema_ptr();
    let mut out = SerializedFileWriter::new(Pieces::default(), root, Arc::new(PROPERTIES.clone()))?;
    for (number, group) in file.row_groups().iter().enumerate() {
        let mut writer = out.next_row_group()?;
        (0..group.num_columns())
            .try_for_each(|leaf| splice::copy(&mut writer, source, file, (number, leaf)))?;
        writer.close()?;
    }
    let stays = |p: &&KeyValue| p.key != seal::KEY && pairs.iter().all(|(key, _)| p.key != *key);
    let had = file.file_metadata().key_value_metadata().into_iter().flatten().filter(stays).cloned();
    had.chain(pairs.iter().map(|(key, value)| KeyValue::new(key.to_string(), value.clone())))
        .for_each(|p| out.append_key_value_metadata(p));
    seal::finish(&mut out)
}

/// Stores the file again, in the table at `location`. `spans` are its own, but each may end later. The new file is in no snapshot.
pub async fn reseal(
    store: &Store,
    location: &str,
    entry: &Entry,
    spans: &[Span],
    random: u32,
    attempts: &Attempts,
    stop: &StopFlag,
) -> Result<DataFile, LakeError> {
    let (file, sums) = read_back(store, entry, stop).await?;
    let source =
        store.get(&entry.path, INPUT_BYTES_MAX).await?.ok_or_else(|| entry.damaged("it is missing"))?;
    file.check_all(&source)?;
    let end = spans.last().filter(|_| !entry.name.is_shared()).map_or(entry.name.end, |span| span.end);
    let range =
        if entry.name.is_shared() { (RANGES, shared::text(spans)) } else { (OFFSET_END, end.to_string()) };
    let (footer, parts) =
        copy(&source, file.footer(), [range, (rows::SUMS, sums.text())]).map_err(|e| entry.damaged(e))?;
    let (path, bytes) =
        (FileName { end, random, ..entry.name }.path(location), parts.iter().map(Bytes::len).sum::<usize>());
    attempts.lock().push(path.clone());
    store.put(&path, parts).await.map_err(|e| LakeError::at(format_args!("storing {path}"), e))?;
    Ok(stats::data_file(store.uri(&path), entry.name.day.0, bytes as i64, &footer))
}
