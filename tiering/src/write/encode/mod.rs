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

use crate::write::parquet::FilePieces;
use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use chunk::ChunkEncoder;
use pages::PageCompressor;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::{
    ArrowColumnWriter, ArrowRowGroupWriterFactory, ArrowWriterOptions, compute_leaves,
};
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedFileWriter;

/// The encoder of one leaf column in the open row group.
enum LeafEncoder {
    Own(Box<ChunkEncoder>),
    Library(Box<ArrowColumnWriter>),
}

impl LeafEncoder {
    fn estimated_bytes(&self) -> usize {
        match self {
            LeafEncoder::Own(chunk) => chunk.estimated_bytes(),
            LeafEncoder::Library(writer) => writer.get_estimated_total_bytes(),
        }
    }
}

/// Encodes batches into the row groups of `file`. The caller ends the last group and finishes the file.
pub struct RowGroupWriter {
    pub file: SerializedFileWriter<FilePieces>,
    factory: ArrowRowGroupWriterFactory,
    schema: SchemaRef,
    /// The encoders of the open row group; there are none between two groups.
    leaves: Vec<LeafEncoder>,
    group_rows: usize,
    compressor: PageCompressor,
}

impl RowGroupWriter {
    pub fn new(schema: SchemaRef, options: ArrowWriterOptions) -> Result<RowGroupWriter> {
        let writer = ArrowWriter::try_new_with_options(FilePieces::default(), schema.clone(), options)?;
        let (file, factory) = writer.into_serialized_writer()?;
        let compressor = PageCompressor::new()?;
        Ok(RowGroupWriter { file, factory, schema, leaves: Vec::new(), group_rows: 0, compressor })
    }

    /// Adds rows that have the file's schema, and ends each row group that they fill.
    pub fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        let group_rows_max = self.file.properties().max_row_group_row_count().unwrap_or(usize::MAX);
        let mut from = 0;
        while from < batch.num_rows() {
            let rows = (batch.num_rows() - from).min(group_rows_max - self.group_rows);
            self.add_to_group(&batch.slice(from, rows))?;
            from += rows;

            if self.group_rows == group_rows_max {
                self.end_group()?;
            }
        }
        Ok(())
    }

    /// Chooses an encoder for each leaf column: our own where it supports the column, else the library's.
    fn begin_group(&mut self) -> Result<()> {
        let descriptor = self.file.schema_descr();
        let properties = self.file.properties();
        let library_writers = self.factory.create_column_writers(self.file.flushed_row_groups().len())?;

        for (leaf, library_writer) in library_writers.into_iter().enumerate() {
            let root = self.schema.fields().get(descriptor.get_column_root_idx(leaf));
            let own = root
                .and_then(|field| ChunkEncoder::new(field.data_type(), descriptor.column(leaf), properties));
            self.leaves.push(match own {
                Some(chunk) => LeafEncoder::Own(Box::new(chunk)),
                None => LeafEncoder::Library(Box::new(library_writer)),
            });
        }
        Ok(())
    }

    fn add_to_group(&mut self, batch: &RecordBatch) -> Result<()> {
        if self.leaves.is_empty() {
            self.begin_group()?;
        }
        self.group_rows += batch.num_rows();

        // A field has either one encoder of our own, or one of the library's for each of its leaves.
        let mut leaves = self.leaves.iter_mut().peekable();
        for (field, array) in self.schema.fields().iter().zip(batch.columns()) {
            if let Some(LeafEncoder::Own(chunk)) = leaves.peek_mut() {
                chunk.write(array, &mut self.compressor)?;
                leaves.next();
                continue;
            }

            for values in compute_leaves(field, array)? {
                let Some(LeafEncoder::Library(writer)) = leaves.next() else {
                    let message = format!("{} has other leaves than its type", field.name());
                    return Err(ParquetError::General(message));
                };
                writer.write(&values)?;
            }
        }
        Ok(())
    }

    /// About how many bytes the open row group would take in the file.
    pub fn group_bytes(&self) -> usize {
        self.leaves.iter().map(LeafEncoder::estimated_bytes).sum()
    }

    /// Writes the open row group, if there is one.
    pub fn end_group(&mut self) -> Result<()> {
        if self.group_rows == 0 {
            return Ok(());
        }
        self.group_rows = 0;

        let mut group = self.file.next_row_group()?;
        for leaf in self.leaves.drain(..) {
            match leaf {
                LeafEncoder::Own(chunk) => {
                    let (pages, description) = chunk.close(&mut self.compressor)?;
                    group.append_column(&pages, description)?;
                }
                LeafEncoder::Library(writer) => writer.close()?.append_to_row_group(&mut group)?,
            }
        }
        group.close()?;
        Ok(())
    }
}

/// The items of a slice that has at most `N`, followed by zeros.
#[inline(always)]
fn zero_padded<T: Copy + Default, const N: usize>(items: &[T]) -> [T; N] {
    std::array::from_fn(|at| items.get(at).copied().unwrap_or_default())
}
