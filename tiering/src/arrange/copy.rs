//! Copies ordered files page by page without their typed columns, for `<table>_log`.
//!
//! That table keeps the records in the order of their offsets (in *ordered* files) once the topic's own table is sorted
//! otherwise. It needs the fixed `kafka_*` columns, but not the *typed* ones that are decoded from them, whose ids begin at
//! `FIRST_ID`.

use super::output::JobOutput;
use super::{RewriteContext, input};
use crate::LakeError;
use crate::cold::seal;
use crate::columns::FIRST_ID;
use crate::iceberg::manifest::DataFile;
use crate::layout::OrderedFileName;
use crate::rewrite::fill::splice;
use crate::verify::ParquetInput;
use crate::write::parquet::{FilePieces, WRITER_PROPERTIES};
use bytes::Bytes;
use futures::future::try_join_all;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;
use std::sync::Arc;

/// Copies a file's fixed columns, and returns the new footer and bytes. `rest_id` is the column that marks a file without the
/// records' values, so the copy keeps it.
fn without_typed_columns(
    source: &ParquetInput,
    rest_id: Option<i32>,
) -> Result<(ParquetMetaData, Vec<Bytes>), ParquetError> {
    let metadata = splice::metadata(source)?;
    let schema = metadata.file_metadata().schema_descr();
    let is_kept = |root: &Type| {
        let info = root.get_basic_info();
        info.has_id() && (info.id() < FIRST_ID || Some(info.id()) == rest_id)
    };

    let fields = schema.root_schema().get_fields().iter().filter(|root| is_kept(root)).cloned().collect();
    let root = Type::group_type_builder(schema.name()).with_fields(fields).build()?;
    let mut out = SerializedFileWriter::new(
        FilePieces::default(),
        Arc::new(root),
        Arc::new(WRITER_PROPERTIES.clone()),
    )?;

    for group in 0..metadata.num_row_groups() {
        let mut writer = out.next_row_group()?;
        for leaf in (0..schema.num_columns()).filter(|leaf| is_kept(schema.get_column_root(*leaf))) {
            splice::copy(&mut writer, source, &metadata, group, leaf)?;
        }
        writer.close()?;
    }

    // `seal::KEY` has the file's checksums. The copy has other bytes, so `seal::finish` gives it its own.
    for pair in metadata.file_metadata().key_value_metadata().into_iter().flatten() {
        if pair.key != seal::KEY {
            out.append_key_value_metadata(pair.clone());
        }
    }
    seal::finish(&mut out)
}

/// Copies ordered files without their typed columns, and checks that the copies have the same records.
pub async fn copy_bare(work: RewriteContext<'_>, inputs: &[DataFile]) -> Result<Vec<DataFile>, LakeError> {
    let rest_id = work.columns.rest().map(|rest| rest.id);
    let mut output = JobOutput::new(work);

    for group in input::data_file_groups(inputs) {
        let opening = group.iter().map(|file| input::open(work.store, work.spill, file, work.stop));
        let sources = try_join_all(opening).await?;

        for (file, source) in group.into_iter().zip(sources) {
            let name = OrderedFileName::parse(&file.path)
                .ok_or_else(|| input::damaged(file, "it is not ordered"))?;
            let (footer, parts) =
                without_typed_columns(&source, rest_id).map_err(|e| input::damaged(file, e))?;

            let new_name = OrderedFileName { random: output.random() as u32, ..name };
            output.add(new_name.path(work.location), name.day, parts, &footer);
            // This stores the copies that wait in memory, if they are many or large.
            output.make_room().await?;
        }
    }

    let copies = output.stored().await?;
    crate::cold::check_replacement(work.store, inputs, &copies, work.stop).await?;
    Ok(copies)
}
