//! Computes the values of a file's new columns, batch by batch, and the `kafka_error` that goes with them.
//!
//! They are decoded from the *raw* values in `kafka_value`. A file of `lake.format=typed` lacks these, so its values are first
//! *rebuilt* as JSON from its other columns. `kafka_error` lists *reasons*: why a value did not parse, or did not fit a column.
//!
//! Called by `fill`.

use super::written::{self, JsonRebuilder};
use super::{ErrorColumns, schemas, splice};
use crate::columns::decode::csv_number::CsvDialect;
use crate::columns::observed::RowSchemaId;
use crate::columns::{Columns, DecodedBatch, ObservedValues, RecordArrays, RecordDecoder, ValueFormat};
use crate::footer::Provenance;
use crate::iceberg::schema::{id_by_name, id_of};
use crate::row_error::{self, AND, RowError, RowReason};
use crate::schema;
use crate::write::cast::as_type;
use crate::write::rows::{merge_row_texts, schema_id_column, sparse_text_column};
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, BinaryArray, BooleanArray, RecordBatch, StringArray, new_null_array};
use arrow_schema::{ArrowError, DataType};
use arrow_select::zip::zip;
use parquet::file::metadata::ParquetMetaData;

/// Texts for `kafka_error`, each with the number of its row, in the order of the rows.
type RowNotes = Vec<RowReason>;

fn note_of_row(notes: &RowNotes, row: usize) -> Option<&str> {
    let position = notes.binary_search_by_key(&row, |note| note.row).ok()?;
    notes.get(position).map(|note| note.text.as_str())
}

/// The new columns of one batch.
struct NewColumns {
    arrays: Vec<ArrayRef>,
    /// Why a column lacks the written value.
    notes: RowNotes,
    /// The ids of the schemas that the values name, by row.
    schema_ids: Vec<RowSchemaId>,
}

/// The columns that stand for the values in a file without raw ones.
struct TypedSource {
    /// The id of `value_rest`, which has the keys that no column took.
    rest_id: i32,
    rebuilder: JsonRebuilder,
}

/// The values of one batch as JSON, in two parts that are decoded separately.
struct RebuiltValues {
    from_rest: Option<BinaryArray>,
    from_columns: BinaryArray,
}

impl TypedSource {
    fn rebuild(&self, batch: &RecordBatch) -> Result<RebuiltValues, ArrowError> {
        let from_columns = self.rebuilder.rows(batch.num_rows(), |id| column_by_id(batch, id))?;
        let from_rest = match column_by_id(batch, self.rest_id) {
            Some(rest) => as_type(&rest, &DataType::Binary)?.as_binary_opt::<i32>().cloned(),
            None => None,
        };

        // For CSV both parts become one object, in which a field's text from `value_rest` wins over what a column made of it.
        if self.rebuilder.is_csv
            && let Some(rest) = &from_rest
        {
            return Ok(RebuiltValues {
                from_rest: None,
                from_columns: written::overlaid(&from_columns, rest),
            });
        }
        Ok(RebuiltValues { from_rest, from_columns })
    }
}

/// What is decoded, which tells the decoder to use.
#[derive(Clone, Copy)]
enum RecordForm {
    Raw,
    RebuiltJson,
}

/// Decodes the new columns of one file.
pub struct ColumnFiller<'a> {
    /// Decodes records as they were sent. A file without raw values may still have keys, and some values that it has kept.
    raw_decoder: Option<RecordDecoder>,
    /// Decodes what `typed_source` rebuilds.
    json_decoder: Option<RecordDecoder>,
    /// The columns that values are decoded into, including the new ones.
    decoded_columns: &'a Columns,
    new_columns: &'a Columns,
    /// `None` if the file has raw values.
    typed_source: Option<TypedSource>,
    /// Records may have schemas, so their keys, headers and append times are needed.
    has_schemas: bool,
    error_columns: ErrorColumns,
    /// Values that the new columns do not hold.
    pub unfit: ObservedValues,
}

impl<'a> ColumnFiller<'a> {
    /// Sets up decoders that work as those did that wrote the file, which `provenance` describes. Its `is_inexact`, `earlier` and
    /// `has_v1_rules` tell where older rules of decoding apply.
    pub fn new(
        provenance: &Provenance,
        decoded_columns: &'a Columns,
        new_columns: &'a Columns,
        footer: &ParquetMetaData,
        table: &Columns,
        error_columns: ErrorColumns,
    ) -> ColumnFiller<'a> {
        // How numbers are written in CSV. `is_rebuilt`: only the rebuilt JSON's strings are read as CSV fields.
        let dialect = match &provenance.format {
            Some(ValueFormat::Csv(csv)) if !provenance.is_inexact => {
                Some(CsvDialect { is_rebuilt: true, ..csv.dialect() })
            }
            _ => None,
        };

        let ids_in_file = splice::field_ids(footer);
        let rest_id = table.rest().map(|rest| rest.id).filter(|id| ids_in_file.contains(id));
        let typed_source = rest_id.map(|rest_id| {
            let mut rebuilder = JsonRebuilder::new(decoded_columns, table, &ids_in_file);
            rebuilder.is_format_1 = provenance.has_v1_rules;
            rebuilder.is_csv = dialect.is_some();
            TypedSource { rest_id, rebuilder }
        });

        // Rebuilt values are JSON, whatever the original format. `false`: no new `value_rest` is collected.
        let json_decoder = typed_source.is_some().then(|| {
            RecordDecoder::json(decoded_columns, false)
                .with_earlier(&provenance.earlier)
                .with_dialect(dialect)
                .ignoring_unknown_keys()
        });
        let has_schemas = !provenance.framing.is_empty() || provenance.format == Some(ValueFormat::Connect);
        let raw_decoder = if typed_source.is_none() || has_schemas {
            provenance.decoder(decoded_columns).and_then(Result::ok).map(RecordDecoder::ignoring_unknown_keys)
        } else {
            None
        };

        ColumnFiller {
            raw_decoder,
            json_decoder,
            decoded_columns,
            new_columns,
            typed_source,
            has_schemas,
            error_columns,
            unfit: ObservedValues::default(),
        }
    }

    fn has_raw_values(&self) -> bool {
        self.typed_source.is_none()
    }

    /// Whether the file's column with this id is read.
    pub fn needs(&self, id: i32) -> bool {
        let is_one_of = |names: &[&str]| names.iter().any(|name| id_by_name(name) == id);
        let holds_values = match &self.typed_source {
            Some(source) => id == source.rest_id || source.rebuilder.needs(id),
            None => is_one_of(&[schema::VALUE]),
        };
        holds_values
            || is_one_of(&[schema::ERROR, schema::SCHEMA_ID])
            || (self.has_schemas && is_one_of(&schemas::RECORD_COLUMNS))
    }

    /// The arrays to add to a batch: the new columns, and then `kafka_schema_id` and `kafka_error` if those are rewritten.
    pub fn fill(&mut self, batch: &RecordBatch) -> Result<Vec<ArrayRef>, ArrowError> {
        let rows = batch.num_rows();
        let old_errors = batch.column_by_name(schema::ERROR).and_then(|column| column.as_string_opt::<i32>());
        // A row that stands for an undecodable batch has no value to decode.
        let is_record = |row: usize| {
            !old_errors
                .is_some_and(|errors| errors.is_valid(row) && row_error::is_of_batch(errors.value(row)))
        };

        let NewColumns { mut arrays, notes, schema_ids } = match &self.typed_source {
            None => self.decode(RecordForm::Raw, schemas::records(batch), is_record, rows)?,
            Some(source) => {
                let rebuilt = source.rebuild(batch)?;
                self.decode_rebuilt(batch, &rebuilt, is_record)?
            }
        };

        if self.error_columns == ErrorColumns::Rewrite {
            // Rebuilt values name no schema, so the file's own ids stay.
            arrays.push(match batch.column_by_name(schema::SCHEMA_ID) {
                Some(old_ids) if !self.has_raw_values() => old_ids.clone(),
                _ => schema_id_column(rows, &schema_ids),
            });
            arrays.push(sparse_text_column(rows, self.new_errors(old_errors, notes)));
        }
        Ok(arrays)
    }

    /// Decodes the new columns of the rows that `is_wanted` selects. Without records or a decoder for them, all are null.
    fn decode(
        &mut self,
        form: RecordForm,
        records: Option<RecordArrays<'_>>,
        is_wanted: impl Fn(usize) -> bool,
        rows: usize,
    ) -> Result<NewColumns, ArrowError> {
        let decoder = match form {
            RecordForm::Raw => &mut self.raw_decoder,
            RecordForm::RebuiltJson => &mut self.json_decoder,
        };
        let (Some(decoder), Some(records)) = (decoder, records) else {
            let nulls =
                self.new_columns.fields().into_iter().map(|field| new_null_array(field.data_type(), rows));
            return Ok(NewColumns { arrays: nulls.collect(), notes: Vec::new(), schema_ids: Vec::new() });
        };

        decoder.decode_records(&records, is_wanted);
        // `problems` are the rows that did not parse, and `notes` those that did but have a value that a column lacks.
        let DecodedBatch { columns, notes, problems, unfit, schema_ids, .. } = decoder.finish()?;
        self.unfit.add(unfit);

        let mut arrays = Vec::new();
        for (column, array) in self.decoded_columns.roots().zip(columns) {
            if self.new_columns.by_id(column.id).is_some() {
                arrays.push(array);
            }
        }

        // In a file without raw values, rows that do not parse have their reason already.
        let notes = if self.has_raw_values() { merge_row_texts(problems, notes) } else { notes };
        Ok(NewColumns { arrays, notes, schema_ids })
    }

    /// Decodes the new columns of a file without raw values. A value comes from the first of these that has one: the bytes that
    /// the row has kept, `value_rest`, the other typed columns.
    fn decode_rebuilt(
        &mut self,
        batch: &RecordBatch,
        rebuilt: &RebuiltValues,
        is_record: impl Fn(usize) -> bool,
    ) -> Result<NewColumns, ArrowError> {
        let rows = batch.num_rows();
        let raw_records = if self.raw_decoder.is_some() { schemas::records(batch) } else { None };
        let rest_records = rebuilt.from_rest.as_ref().map(values_only);
        let column_records = Some(values_only(&rebuilt.from_columns));

        let lacks_raw_value = |row| is_record(row) && raw_records.is_none_or(|raw| raw.values.is_null(row));
        let from_rest = self.decode(RecordForm::RebuiltJson, rest_records, lacks_raw_value, rows)?;
        let from_columns = self.decode(RecordForm::RebuiltJson, column_records, lacks_raw_value, rows)?;
        let from_raw = self.decode(RecordForm::Raw, raw_records, &is_record, rows)?;

        let mut arrays = from_rest.arrays;
        for ((array, fallback), raw) in arrays.iter_mut().zip(&from_columns.arrays).zip(&from_raw.arrays) {
            *array = coalesce(array, fallback)?;
            if raw_records.is_some() {
                *array = coalesce(raw, array)?;
            }
        }

        // A row's note about `value_rest` replaces the one about its other columns.
        let mut column_notes = from_columns.notes;
        column_notes.retain(|note| note_of_row(&from_rest.notes, note.row).is_none());
        let notes = merge_row_texts(from_raw.notes, merge_row_texts(from_rest.notes, column_notes));
        Ok(NewColumns { arrays, notes, schema_ids: Vec::new() })
    }

    /// The new `kafka_error`: what decoding cannot produce again of the old one, and then `notes`.
    fn new_errors(&self, old_errors: Option<&StringArray>, notes: RowNotes) -> RowNotes {
        let mut about_records = Vec::new();
        let mut lasting = Vec::new();
        for (row, text) in old_errors.into_iter().flatten().enumerate() {
            let Some(error) = text.map(RowError::parse) else { continue };
            // `of_record` holds parts of the record that fit no column, such as a timestamp that is out of range.
            if !error.of_record.is_empty() {
                about_records.push(RowReason { row, text: error.of_record.to_string() });
            }

            let new_note = note_of_row(&notes, row).unwrap_or("");
            if let Some(reasons) = self.lasting_reasons(error.reasons, new_note) {
                lasting.push(RowReason { row, text: reasons });
            }
        }
        row_error::join(about_records, merge_row_texts(lasting, notes))
    }

    /// The old reasons that a fill does not decode again: those about keys without a column and, without the raw value, those
    /// about the value as a whole or about a bare word such as `NaN`, which now looks like text. `new_note` is what decoding has
    /// said this time.
    fn lasting_reasons(&self, old_reasons: &str, new_note: &str) -> Option<String> {
        let lacks_raw = !self.has_raw_values();
        if lacks_raw && row_error::begins_with_undecoded_value(old_reasons) {
            return Some(old_reasons.to_string());
        }

        let columns = self.decoded_columns;
        let needs_raw = |reason: &str| {
            row_error::is_about_whole_value(reason)
                || (columns.is_about_refused_word(reason) && !new_note.contains(reason))
        };
        let lasting: Vec<&str> = old_reasons
            .split(AND)
            .filter(|reason| (lacks_raw && needs_raw(reason)) || columns.is_about_other_key(reason))
            .collect();
        (!lasting.is_empty()).then(|| lasting.join(AND))
    }
}

fn column_by_id(batch: &RecordBatch, id: i32) -> Option<ArrayRef> {
    let position = batch.schema_ref().fields().iter().position(|field| id_of(field) == id)?;
    batch.columns().get(position).cloned()
}

fn values_only(values: &BinaryArray) -> RecordArrays<'_> {
    RecordArrays { values, keys: None, headers: None, append_us: &[] }
}

/// The first array's values, and the second's where it has none.
fn coalesce(first: &ArrayRef, second: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let Some(nulls) = first.nulls().filter(|nulls| nulls.null_count() > 0) else { return Ok(first.clone()) };
    let first_has_value = BooleanArray::new(nulls.inner().clone(), None);
    zip(&first_has_value, first, second)
}
