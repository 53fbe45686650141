//! Writes Arrow batches as the row groups of a Parquet file.
//!
//! Columns of numbers, times, text and bytes are encoded by `chunk`, which takes a third of the library's time because it finds
//! minimum and maximum in the dictionary and hashes short values as one number. The library encodes the other columns, and writes
//! page headers, indexes and the footer.
//!
//! Invariant: a column gets the encodings, page sizes and statistics that the writer's properties ask for, whoever encodes it.
//!
//! Called by `parquet`.

mod bounds;
mod chunk;
mod dictionary;
mod pages;
mod runs;

#[cfg(test)]
mod encode_test;

use crate::write::parquet::Pieces;
use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use chunk::Chunk;
use pages::Compressor;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::{
    ArrowColumnWriter, ArrowRowGroupWriterFactory, ArrowWriterOptions, compute_leaves,
};
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedFileWriter;

/// The encoder of one leaf column in the open row group.
enum Leaf {
    Own(Box<Chunk>),
    Library(Box<ArrowColumnWriter>),
}

pub struct Writer {
    pub file: SerializedFileWriter<Pieces>,
    factory: ArrowRowGroupWriterFactory,
    schema: SchemaRef,
    /// Empty between two row groups.
    leaves: Vec<Leaf>,
    rows: usize,
    compressor: Compressor,
}

impl Writer {
    pub fn new(schema: SchemaRef, options: ArrowWriterOptions) -> Result<Writer> {
        let writer = ArrowWriter::try_new_with_options(Pieces::default(), schema.clone(), options)?;
        let (file, factory) = writer.into_serialized_writer()?;
        Ok(Writer { file, factory, schema, leaves: Vec::new(), rows: 0, compressor: Compressor::new()? })
    }

    /// Adds rows that have the file's schema.
    pub fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        let (most, mut from) = (self.file.properties().max_row_group_row_count().unwrap_or(usize::MAX), 0);
        while from < batch.num_rows() {
            let rows = (batch.num_rows() - from).min(most - self.rows);
            self.add(&batch.slice(from, rows))?;
            from += rows;
            if self.rows == most {
                self.end_group()?;
            }
        }
        Ok(())
    }

    fn begin_group(&mut self) -> Result<()> {
        let (descriptor, properties) = (self.file.schema_descr(), self.file.properties());
        let writers = self.factory.create_column_writers(self.file.flushed_row_groups().len())?;
        let one = |(at, writer): (usize, ArrowColumnWriter)| {
            let field = self.schema.fields().get(descriptor.get_column_root_idx(at));
            let own = field.and_then(|f| Chunk::new(f.data_type(), descriptor.column(at), properties));
            own.map_or_else(|| Leaf::Library(Box::new(writer)), |chunk| Leaf::Own(Box::new(chunk)))
        };
        self.leaves = writers.into_iter().enumerate().map(one).collect();
        Ok(())
    }

    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        if self.leaves.is_empty() {
            self.begin_group()?;
        }
        self.rows += batch.num_rows();
        let mut leaves = self.leaves.iter_mut().peekable();
        for (field, array) in self.schema.fields().iter().zip(batch.columns()) {
            if let Some(Leaf::Own(chunk)) = leaves.next_if(|leaf| matches!(leaf, Leaf::Own(_))) {
                chunk.write(array, &mut self.compressor)?;
                continue;
            }
            for values in compute_leaves(field, array)? {
                match leaves.next() {
                    Some(Leaf::Library(writer)) => writer.write(&values)?,
                    _ => {
                        return Err(ParquetError::General(format!(
                            "{} has other leaves than its type",
                            field.name()
                        )));
                    }
                }
            }
        }
        Ok(())
    }

    /// About how many bytes the open row group would take in the file.
    pub fn group_bytes(&self) -> usize {
        let one = |leaf: &Leaf| match leaf {
            Leaf::Own(chunk) => chunk.bytes(),
            Leaf::Library(writer) => writer.get_estimated_total_bytes(),
        };
        self.leaves.iter().map(one).sum()
    }

    /// Writes the open row group, if there is one.
    pub fn end_group(&mut self) -> Result<()> {
        if std::mem::take(&mut self.rows) == 0 {
            return Ok(());
        }
        let mut group = self.file.next_row_group()?;
        for leaf in self.leaves.drain(..) {
            match leaf {
                Leaf::Own(chunk) => {
                    let (bytes, facts) = chunk.close(&mut self.compressor)?;
                    group.append_column(&bytes, facts)?;
                }
                Leaf::Library(writer) => writer.close()?.append_to_row_group(&mut group)?,
            }
        }
        group.close().map(drop)
    }
}
