//! Copies ordered files page by page without their typed columns, for `<table>_log`.

use super::output::Output;
use super::{Work, input};
use crate::LakeError;
use crate::cold::seal;
use crate::iceberg::manifest::DataFile;
use crate::layout::FileName;
use crate::rewrite::fill::splice;
use crate::verify::Input;
use crate::write::parquet::{PROPERTIES, Pieces};
use bytes::Bytes;
use futures::future::try_join_all;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;
use std::sync::Arc;

/// `rest` is the id of the column that tells a file without the records' values, so the copy keeps it.
fn bare(source: &Input, rest: Option<i32>) -> Result<(ParquetMetaData, Vec<Bytes>), ParquetError> {
    let file = splice::metadata(source)?;
    let all = file.file_metadata().schema_descr();
    let stays = |root: &Type| {
        let info = root.get_basic_info();
        info.has_id() && (info.id() < 100 || Some(info.id()) == rest)
    };
    let fields = all.root_schema().get_fields().iter().filter(|root| stays(root)).cloned().collect();
    let root = Type::group_type_builder(all.name()).with_fields(fields).build()?;
    let mut out = SerializedFileWriter::new(Pieces::default(), Arc::new(root), Arc::new(PROPERTIES.clone()))?;
    for group in 0..file.num_row_groups() {
        let mut writer = out.next_row_group()?;
        for leaf in (0..all.num_columns()).filter(|leaf| stays(all.get_column_root(*leaf))) {
            splice::copy(&mut writer, source, &file, (group, leaf))?;
        }
        writer.close()?;
    }
    let pairs = file.file_metadata().key_value_metadata().into_iter().flatten();
    pairs.filter(|p| p.key != seal::KEY).for_each(|p| out.append_key_value_metadata(p.clone()));
    seal::finish(&mut out)
}

pub(super) async fn run(work: Work<'_>, inputs: &[DataFile]) -> Result<Vec<DataFile>, LakeError> {
    let (mut output, rest) = (Output::new(work), work.columns.rest().map(|(_, rest)| rest.id));
    for group in input::groups(inputs) {
        let opened =
            try_join_all(group.iter().map(|file| input::open(work.store, work.spill, file, work.stop)))
                .await?;
        for (file, source) in group.into_iter().zip(opened) {
            let name =
                FileName::parse(&file.path).ok_or_else(|| input::damaged(file, "it is not ordered"))?;
            let (footer, parts) = bare(&source, rest).map_err(|e| input::damaged(file, e))?;
            output.add(
                FileName { random: output.random() as u32, ..name }.path(work.location),
                name.day,
                parts,
                &footer,
            );
            output.make_room().await?;
        }
    }
    let copies = output.stored().await?;
    crate::cold::check_replacement(work.store, inputs, &copies, work.stop).await?;
    Ok(copies)
}
