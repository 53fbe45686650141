//! A table for tests: commits of values go through the conversion, and older files are filled, as a broker does it.
//!
//! Invariant: after each commit, every file has the cells and the reasons that its footer gives for its values.

use super::convert_test::{NEXT, Place, log, texts};
use super::explicit::type_text;
use super::*;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{id_of, ids};
use crate::layout::OrderedFileName;
use crate::pool::StopFlag;
use crate::rewrite::fill::{FillOutput, FillTarget, fill, json};
use crate::rewrite::{compact::NamedFile, retype::retype};
use crate::write::cast::as_type;
use crate::write::convert::{AttemptedPaths, ConversionRange};
use crate::write::{parquet::WRITER_PROPERTIES, shared};
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_array::{cast::AsArray, types::TimestampMicrosecondType};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::arrow::{ArrowWriter, arrow_writer::ArrowWriterOptions};
use std::sync::atomic::Ordering::Relaxed;
use std::{collections::BTreeMap, fs::File};

pub struct Table {
    place: Place,
    pub format: Format,
    /// The data files, each with the values of its records.
    pub files: Vec<(DataFile, Vec<String>)>,
    /// Cuts each new file into row groups of so many rows.
    pub group_rows: Option<usize>,
}

pub fn named(columns: &str) -> Format {
    Format { pinned: Some(parse_explicit(columns).unwrap()), ..Format::default() }
}

fn column_of(batch: &RecordBatch, id: i32) -> Option<&ArrayRef> {
    batch.schema_ref().fields().iter().position(|field| id_of(field) == id).map(|at| batch.column(at))
}

impl Table {
    pub fn new(format: Format) -> Table {
        Table { place: Place::new(), format, files: Vec::new(), group_rows: None }
    }

    /// A table with one commit for each list of values.
    pub fn of(format: Format, commits: &[&[&str]]) -> Table {
        let mut table = Table::new(format);
        for values in commits {
            table.commit(values);
        }
        table
    }

    pub fn columns(&self) -> Columns {
        self.format.marked(&(&self.place.columns).columns().columns)
    }

    pub fn commit(&mut self, values: &[impl AsRef<str>]) {
        let values: Vec<String> = values.iter().map(|value| value.as_ref().to_string()).collect();
        let batch = log(&values.iter().map(|value| Some(value.as_str())).collect::<Vec<_>>());
        let mut done = self.place.convert(self.format.clone(), &[batch]).unwrap();
        let file = done.data.pop().unwrap();
        if let Some(rows) = self.group_rows {
            self.regroup(&file, rows);
        }
        self.files.push((file, values));

        while self.fill() {}
        self.place.columns.settle();
        for (file, values) in &self.files {
            self.verify(file, values);
        }
    }

    /// Fills the first file that lacks a column; false if there is none.
    fn fill(&mut self) -> bool {
        let all = self.columns();
        let source = &self.place.columns;
        let due = self.files.iter_mut().find_map(|(file, _)| {
            let lacking: Vec<Column> =
                all.lacking(|id| file.value_counts.contains_key(&id)).into_iter().cloned().collect();
            (!lacking.is_empty()).then_some((file, lacking))
        });
        let Some((file, lacking)) = due else { return false };

        let name = OrderedFileName::parse(&self.place.store.path_of(&file.path).unwrap()).unwrap();
        let path = OrderedFileName { random: NEXT.fetch_add(1, Relaxed), ..name }.path("ns/t");
        let wanted = FillTarget { table: &all, lacking, format: &self.format, registry: None };
        let stop = StopFlag::default();
        let FillOutput { file: new, unfit } = self
            .place
            .rt
            .block_on(fill(file, &path, &wanted, &self.place.store, &AttemptedPaths::default(), &stop))
            .unwrap();

        let InferredChanges { new: more, passed: paths, left_out, sorts, .. } =
            widened(&all, &unfit, self.format.options(&all), |_| true);
        let mut passed = source.columns().passed;
        for path in &paths {
            passed.add(path);
        }
        if more.is_empty() {
            *file = new;
        }
        self.place
            .rt
            .block_on(source.add(all.len(), ColumnsChange { new: more, left_out, sorts }, &passed))
            .unwrap();
        true
    }

    fn read(&self, file: &DataFile) -> RecordBatch {
        self.place.read(&self.place.store.path_of(&file.path).unwrap())
    }

    fn open(&self, file: &DataFile) -> ParquetRecordBatchReaderBuilder<File> {
        ParquetRecordBatchReaderBuilder::try_new(
            File::open(file.path.strip_prefix("file://").unwrap()).unwrap(),
        )
        .unwrap()
    }

    fn regroup(&self, file: &DataFile, rows: usize) {
        let pairs = self.open(file).metadata().file_metadata().key_value_metadata().cloned();
        let batch = self.read(file);
        let properties = WRITER_PROPERTIES.clone().into_builder().set_max_row_group_row_count(Some(rows));
        let options =
            ArrowWriterOptions::new().with_properties(properties.set_key_value_metadata(pairs).build());

        let out = File::create(file.path.strip_prefix("file://").unwrap()).unwrap();
        let mut writer =
            ArrowWriter::try_new_with_options(out, batch.schema(), options.with_skip_arrow_metadata(true))
                .unwrap();
        writer.write(&batch).unwrap();
        writer.close().unwrap();
    }

    pub fn row_groups(&self) -> usize {
        self.files.iter().map(|(file, _)| self.open(file).metadata().num_row_groups()).sum()
    }

    /// Each row of these files as its cells that are not null, by field id.
    fn rows_of<'a>(&self, files: impl Iterator<Item = &'a DataFile>) -> Vec<BTreeMap<i32, String>> {
        let mut out = Vec::new();
        for batch in files.map(|file| self.read(file)) {
            for row in 0..batch.num_rows() {
                let cells = batch
                    .schema_ref()
                    .fields()
                    .iter()
                    .zip(batch.columns())
                    .filter(|(_, array)| array.is_valid(row));
                // Debug output of times with a named zone needs a database of zones, so the cells are compared as numbers.
                let shown = |array: &ArrayRef| match array.as_primitive_opt::<TimestampMicrosecondType>() {
                    Some(times) => times.value(row).to_string(),
                    None => format!("{:?}", array.slice(row, 1)),
                };
                out.push(cells.map(|(field, array)| (id_of(field), shown(array))).collect());
            }
        }
        out
    }

    pub fn rows(&self) -> Vec<BTreeMap<i32, String>> {
        self.rows_of(self.files.iter().map(|(file, _)| file))
    }

    fn named(&self, file: &DataFile) -> NamedFile {
        NamedFile {
            name: OrderedFileName::parse(&self.place.store.path_of(&file.path).unwrap()).unwrap(),
            file: file.clone(),
        }
    }

    /// The rows that a rebuild makes from the files.
    pub fn retyped(&self) -> Vec<BTreeMap<i32, String>> {
        let store = &self.place.store;
        let all = self.columns();
        let mut files = Vec::new();
        for NamedFile { name, file } in self.files.iter().map(|(file, _)| self.named(file)) {
            let id = Default::default();
            let random = NEXT.fetch_add(1, Relaxed);
            let path = store.path_of(&file.path).unwrap();
            let range = ConversionRange {
                location: "ns/t".into(),
                id,
                base: name.base,
                start: name.base,
                to: name.end,
                append_floor_ms: 0,
                random,
            };
            let shaper = RowShaper::new(self.format.clone().into(), &self.place.columns);
            let attempts = AttemptedPaths::default();
            let stop = StopFlag::default();
            let done = self.place.rt.block_on(retype(&range, &path, &all, shaper, store, &attempts, &stop));
            files.extend(done.unwrap().into_iter().flat_map(|done| done.data));
        }
        self.rows_of(files.iter())
    }

    /// The rows of the last two files after a merge into a shared one. Both have the same offsets, so they are sorted here.
    pub fn shared(&self) -> Vec<BTreeMap<i32, String>> {
        let inputs: Vec<NamedFile> =
            self.files.iter().rev().take(2).map(|(file, _)| self.named(file)).collect();
        let all = self.columns();
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        let store = &self.place.store;
        let random = NEXT.fetch_add(1, Relaxed);
        let merged =
            shared::merge(store, Default::default(), "ns/t", &inputs, &all, random, &attempts, &stop);

        let mut rows = self.rows_of([self.place.rt.block_on(merged).unwrap().file].iter());
        let mut wanted = self.rows_of(inputs.iter().map(|input| &input.file));
        rows.sort();
        wanted.sort();
        assert_eq!(rows, wanted);
        rows
    }

    /// Checks that a file has the cells and the reasons that decoding its values again gives.
    fn verify(&self, file: &DataFile, values: &[String]) {
        let footer = self.open(file);
        let provenance = Provenance::from_footer(footer.metadata());
        let batch = self.read(file);
        let all = self.columns();
        let in_file = provenance
            .columns(ids(batch.schema().fields()).into_iter().filter_map(|id| all.by_id(id).cloned()));

        let mut decoder = provenance.decoder(&in_file).unwrap().unwrap();
        for value in values {
            decoder.push(Some(value.as_bytes()));
        }
        let decoded = decoder.finish().unwrap();

        let is_exact = |column: &Column| {
            !provenance.derived.contains(&column.id)
                || (column.kind != ColumnKind::String && !column.kind.is_container())
        };
        for (column, want) in in_file
            .roots()
            .zip(&decoded.columns)
            .filter(|(column, _)| is_exact(column) && !column.path.is_empty())
        {
            let found = as_type(column_of(&batch, column.id).unwrap(), want.data_type()).unwrap();
            assert_eq!(found.to_data(), want.to_data(), "{} of {values:?}", column.name);
        }

        for (row, error) in texts(&batch, "kafka_error").iter().enumerate() {
            let note = decoded.notes.iter().find(|note| note.row == row).map(|note| &note.text);
            let problem =
                decoded.problems.iter().find(|problem| problem.row == row).map(|problem| &problem.text);
            let reason = note.or(problem);
            assert_eq!(error.is_some(), reason.is_some(), "{}: {error:?}, {reason:?}", values[row]);
        }
    }

    /// Merges the last two files.
    pub fn merge(&mut self) {
        let (inputs, values): (Vec<_>, Vec<_>) = self.files.drain(self.files.len() - 2..).unzip();
        let store = &self.place.store;
        let topic = protocol::ids::TopicId::default();
        let inputs: Vec<NamedFile> = inputs.iter().map(|file| self.named(file)).collect();
        let all = self.columns();
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        let random = NEXT.fetch_add(1, Relaxed);
        let merged = crate::rewrite::compact::merge(
            store, topic, "ns/t", &inputs, &all, random, None, &attempts, &stop,
        );
        let file = self.place.rt.block_on(merged).unwrap();
        let values = values.concat();

        self.verify(&file, &values);
        self.files.push((file, values));
    }

    /// The living columns with their types, ordered by name.
    pub fn schema(&self) -> String {
        let all = self.columns();
        let typed = all.living_roots().filter(|column| !column.path.is_empty());
        let mut shown: Vec<String> =
            typed.map(|column| format!("{} {}", column.name, type_text(&all, column, None))).collect();
        shown.sort();
        shown.join(", ")
    }

    /// A column's cells as JSON.
    pub fn cells(&self, name: &str) -> Vec<String> {
        let all = self.columns();
        let column = all
            .living_roots()
            .find(|column| column.name == name)
            .unwrap_or_else(|| panic!("no {name} in {}", self.schema()));
        let cells_of_file =
            |(file, values): &(DataFile, Vec<String>)| match column_of(&self.read(file), column.id) {
                Some(array) => json::texts(&all, column, array)
                    .unwrap()
                    .iter()
                    .map(|text| text.unwrap_or("null").into())
                    .collect(),
                None => vec!["null".to_string(); values.len()],
            };
        self.files.iter().flat_map(cells_of_file).collect()
    }

    pub fn reasons(&self) -> Vec<Option<String>> {
        self.files.iter().flat_map(|(file, _)| texts(&self.read(file), "kafka_error")).collect()
    }

    /// The cells with blanks between them, and `!` after each whose row has a reason.
    pub fn shown(&self, name: &str) -> String {
        let cells = self.cells(name).into_iter().zip(self.reasons());
        cells.map(|(cell, why)| cell + why.map_or("", |_| "!")).collect::<Vec<_>>().join(" ")
    }

    pub fn comment(&self, name: &str) -> String {
        let all = self.columns();
        let id = all.living_roots().find(|column| column.name == name).unwrap().id;
        all.notes().remove(&id).unwrap_or_default()
    }
}
