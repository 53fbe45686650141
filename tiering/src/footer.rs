//! The Parquet footer keys that record how a data file's values were decoded into its typed columns.
//!
//! Invariants:
//! - Decoding the values again with what `Provenance` gives yields the same columns.
//! - Footers of format version 1 are recognised, because that version put a value only into the first column that it fitted.
//!
//! Written by the conversion, kept by merges, read by `verify` and by the code that adds columns to a file.

use crate::columns::{
    Column, Columns, CsvFormat, CsvHeaderError, FIRST_ID, Format, Framing, RecordDecoder, ValueFormat,
};
use crate::iceberg::manifest::DataFile;
use crate::reason::Cause;
use crate::store::Store;
use crate::{LakeError, Reason};
use object_store::ObjectStoreExt;
use object_store::path::Path as ObjectPath;
use parquet::basic::ConvertedType;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use std::collections::BTreeSet;

/// Footer key: the version of the rules by which values go into columns. A file without it follows format version 1.
const RULES: &str = "lipno.value.rules";
const CURRENT_RULES: &str = "4";
const INEXACT_RULES: &str = "3";
/// In a file of earlier rules: comma-separated ids of the columns that were added by the current rules.
const LATER: &str = "lipno.columns.later";
/// Comma-separated ids of the columns that were filled by the rules before version 3.
const EARLIER: &str = "lipno.columns.earlier";
/// `json`, `registry`, `connect`, `bytes` or `csv`. The `CSV_` keys go with the last.
const FORMAT: &str = "lipno.value.format";
const CSV_HEADER: &str = "lipno.csv.header";
const CSV_DELIMITER: &str = "lipno.csv.delimiter";
const CSV_DECIMAL: &str = "lipno.csv.decimal";
const CSV_QUOTE: &str = "lipno.csv.quote";
const CSV_NULL: &str = "lipno.csv.null";
/// Comma-separated ids of the columns that cast values to a type the user named; `DERIVED` lists `Provenance::derived`.
const ASKED: &str = "lipno.columns.asked";
const DERIVED: &str = "lipno.columns.derived";
/// A `Framing` as JSON.
const SCHEMAS: &str = "lipno.schemas";

/// So much of a file's end is read in the hope that it has the whole footer.
const FOOTER_BYTES_USUAL: u64 = 64 << 10;
const FOOTER_BYTES_MAX: usize = 64 << 20;

/// How a file's rows were made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// The format in which the values were decoded; `None` if they were not.
    pub format: Option<ValueFormat>,
    /// The schemas by which the records were decoded.
    pub framing: Framing,
    /// Columns that cast values to a type which the user named.
    asked: BTreeSet<i32>,
    /// Columns computed from other columns because the file has no raw values. Their text may be formatted differently.
    pub derived: BTreeSet<i32>,
    /// The file follows the rules of format version 1.
    pub has_v1_rules: bool,
    /// Columns filled by the rules before version 3: a time with escapes is not a time, any number in a string counts from 1970,
    /// and a double takes only 64-bit integers that it holds exactly.
    pub earlier: BTreeSet<i32>,
    /// The file follows the rules before version 4: values may be null or rounded without a reason.
    pub is_inexact: bool,
    /// Columns that were added to an inexact file by the current rules, and so are exact.
    later: BTreeSet<i32>,
}

/// The file's typed columns for which the rules before version 3 differ. Only these are marked, so that other files still merge
/// with new ones.
fn columns_with_changed_rules(file: &ParquetMetaData, asked: &BTreeSet<i32>) -> BTreeSet<i32> {
    let mut ids = BTreeSet::new();
    for field in file.file_metadata().schema_descr().root_schema().get_fields() {
        let field = field.get_basic_info();
        let is_typed = field.has_id() && field.id() >= FIRST_ID;
        let is_time = matches!(field.converted_type(), ConvertedType::DATE | ConvertedType::TIMESTAMP_MICROS);
        if is_typed && (is_time || asked.contains(&field.id())) {
            ids.insert(field.id());
        }
    }
    ids
}

fn footer_value<'a>(file: &'a ParquetMetaData, key: &str) -> Option<&'a str> {
    let pairs = file.file_metadata().key_value_metadata()?;
    pairs.iter().find(|pair| pair.key == key)?.value.as_deref()
}

/// The comma-separated column ids under a footer key; none if the key is missing.
fn footer_ids(file: &ParquetMetaData, key: &str) -> BTreeSet<i32> {
    let list = footer_value(file, key).unwrap_or_default();
    list.split(',').filter_map(|id| id.parse().ok()).collect()
}

/// The format that a footer names. An unknown one, and CSV without a header, count as JSON.
fn footer_format(file: &ParquetMetaData) -> Option<ValueFormat> {
    Some(match footer_value(file, FORMAT)? {
        "csv" => footer_csv_format(file).map_or(ValueFormat::Json, ValueFormat::Csv),
        "registry" => ValueFormat::Registry,
        "connect" => ValueFormat::Connect,
        "bytes" => ValueFormat::Bytes,
        _ => ValueFormat::Json,
    })
}

fn footer_csv_format(file: &ParquetMetaData) -> Option<CsvFormat> {
    let first_char = |key| footer_value(file, key)?.chars().next();
    // Format version 1, whose footers name no rules, defaults to a comma.
    let default_delimiter = footer_value(file, RULES).is_none().then_some(',');

    Some(CsvFormat {
        header: footer_value(file, CSV_HEADER)?.to_string(),
        delimiter: first_char(CSV_DELIMITER).or(default_delimiter),
        decimal: first_char(CSV_DECIMAL),
        quote: footer_value(file, CSV_QUOTE).unwrap_or_default().to_string(),
        null: footer_value(file, CSV_NULL).unwrap_or_default().to_string(),
    })
}

fn format_name(format: &ValueFormat) -> &'static str {
    match format {
        ValueFormat::Auto | ValueFormat::Json => "json",
        ValueFormat::Registry => "registry",
        ValueFormat::Connect => "connect",
        ValueFormat::Bytes => "bytes",
        ValueFormat::Csv(_) => "csv",
    }
}

impl Provenance {
    /// Describes rows that are decoded in this format into these columns.
    pub fn for_format(format: &Format, columns: &Columns) -> Provenance {
        let asked = columns.list().iter().filter(|column| column.is_asked).map(|column| column.id).collect();
        Provenance {
            format: Some(format.value.clone()),
            framing: Framing::default(),
            // A format is held back while the cluster has brokers that do not know the current rules.
            is_inexact: format.is_held_back,
            later: BTreeSet::new(),
            asked,
            derived: BTreeSet::new(),
            has_v1_rules: false,
            earlier: BTreeSet::new(),
        }
    }

    /// Reads from a file's footer how its rows were made.
    pub fn from_footer(file: &ParquetMetaData) -> Provenance {
        let rules = footer_value(file, RULES);
        let asked = footer_ids(file, ASKED);

        // From version 3 on, a missing list is an empty one. In an older file without it, all columns follow the earlier rules.
        let lists_earlier =
            matches!(rules, Some(CURRENT_RULES | INEXACT_RULES)) || footer_value(file, EARLIER).is_some();
        let earlier =
            if lists_earlier { footer_ids(file, EARLIER) } else { columns_with_changed_rules(file, &asked) };

        // Without its schemas no row decodes, which `verify` reports.
        let framing =
            footer_value(file, SCHEMAS).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();

        Provenance {
            format: footer_format(file),
            framing,
            asked,
            derived: footer_ids(file, DERIVED),
            has_v1_rules: rules.is_none(),
            earlier,
            is_inexact: rules != Some(CURRENT_RULES),
            later: footer_ids(file, LATER),
        }
    }

    /// Whether `key` is one of the footer keys that `pairs` writes.
    pub fn has_key(key: &str) -> bool {
        [RULES, FORMAT, ASKED, DERIVED, EARLIER, LATER, SCHEMAS].contains(&key)
            || key.starts_with("lipno.csv.")
    }

    /// One footer for these rows and for `others`, if any. `None` unless they were made alike, and the union of their
    /// schemas decodes all rows as before.
    pub fn joined(&self, others: Option<&Provenance>) -> Option<Provenance> {
        let others = others.unwrap_or(self);
        let framing = self.framing.joined(&others.framing)?;

        // The schemas are joined. Everything else must be equal.
        let ours = Provenance { framing: framing.clone(), ..self.clone() };
        let theirs = Provenance { framing, ..others.clone() };
        (ours == theirs).then_some(ours)
    }

    /// Whether the values were not decoded, so that `kafka_error` does not say which of them fail to parse.
    pub fn is_undecoded(&self) -> bool {
        matches!(self.format, None | Some(ValueFormat::Bytes))
    }

    /// Notes added columns. `format` applies if the file's values were not decoded before.
    pub fn add(&mut self, columns: &[Column], format: &Format) {
        if self.is_undecoded() {
            // Columns of the record's key alone leave the values undecoded, which `Bytes` stands for.
            let value =
                if columns.iter().all(Column::is_key) { ValueFormat::Bytes } else { format.value.clone() };
            let framing = std::mem::take(&mut self.framing);
            *self = Provenance {
                format: Some(value),
                framing,
                ..Provenance::for_format(format, &Columns::default())
            };
        }

        // A struct, list or map keeps its id when it is written again, so its id may have to leave a list.
        for column in columns {
            if column.is_asked {
                self.asked.insert(column.id);
            } else {
                self.asked.remove(&column.id);
            }

            if self.is_inexact && !column.is_inexact {
                self.later.insert(column.id);
            } else {
                self.later.remove(&column.id);
            }
        }
    }

    /// The footer's key-value pairs.
    pub fn pairs(&self) -> Vec<(&'static str, String)> {
        let mut pairs = Vec::new();
        let Some(format) = &self.format else { return pairs };

        if !self.has_v1_rules {
            let rules = if self.is_inexact { INEXACT_RULES } else { CURRENT_RULES };
            pairs.push((RULES, rules.to_string()));
        }

        pairs.push((FORMAT, format_name(format).to_string()));
        if let ValueFormat::Csv(csv) = format {
            pairs.extend(self.csv_pairs(csv));
        }
        if !self.framing.is_empty()
            && let Ok(json) = serde_json::to_string(&self.framing)
        {
            pairs.push((SCHEMAS, json));
        }

        let id_lists =
            [(ASKED, &self.asked), (DERIVED, &self.derived), (EARLIER, &self.earlier), (LATER, &self.later)];
        for (key, ids) in id_lists {
            // A footer without `RULES` needs `EARLIER` even if it is empty, because its reader would otherwise derive the list.
            let is_required = self.has_v1_rules && key == EARLIER;
            if is_required || !ids.is_empty() {
                let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
                pairs.push((key, ids.join(",")));
            }
        }
        pairs
    }

    fn csv_pairs(&self, csv: &CsvFormat) -> Vec<(&'static str, String)> {
        let mut pairs = vec![(CSV_HEADER, csv.header.clone())];
        if !self.has_v1_rules
            && let Some(delimiter) = csv.delimiter
        {
            pairs.push((CSV_DELIMITER, delimiter.to_string()));
        }
        if let Some(decimal) = csv.decimal {
            pairs.push((CSV_DECIMAL, decimal.to_string()));
        }
        if !csv.quote.is_empty() {
            pairs.push((CSV_QUOTE, csv.quote.clone()));
        }
        if !csv.null.is_empty() {
            pairs.push((CSV_NULL, csv.null.clone()));
        }
        pairs
    }

    /// The file's columns as they were filled.
    pub fn columns(&self, columns: impl Iterator<Item = Column>) -> Columns {
        let as_filled = |column: Column| {
            let is_inexact = self.is_inexact && !self.later.contains(&column.id);
            // A column that another has replaced since (a retired one) was still in use when the file was written.
            Column { is_asked: self.asked.contains(&column.id), is_inexact, is_retired: false, ..column }
        };
        Columns::new(columns.map(as_filled).collect())
    }

    /// A decoder that fills these columns as the file did; `None` if its values were never decoded.
    pub fn decoder(&self, columns: &Columns) -> Option<Result<RecordDecoder, CsvHeaderError>> {
        // The column `value_rest` holds, as JSON, whatever fits no other column.
        let has_rest_column = columns.rest().is_some();
        let value = self.format.as_ref()?;
        let decoder = match value {
            ValueFormat::Csv(format) => RecordDecoder::csv(columns, has_rest_column, format),
            _ => Ok(RecordDecoder::json(columns, has_rest_column)),
        };
        Some(decoder.map(|decoder| {
            decoder.with_earlier(&self.earlier).inexact(self.is_inexact).framed(value, &self.framing)
        }))
    }
}

/// The schemas in the footer of a stored file; none if it is missing or damaged. Fails if the store does not answer.
pub async fn framing_of(store: &Store, file: &DataFile) -> Result<Framing, LakeError> {
    match read_footer(store, file).await? {
        Some(footer) => Ok(Provenance::from_footer(&footer).framing),
        None => Ok(Framing::default()),
    }
}

/// Reads the footer of a stored file; `None` if the file is missing or damaged.
async fn read_footer(store: &Store, file: &DataFile) -> Result<Option<ParquetMetaData>, LakeError> {
    let failed = |e: Cause| LakeError::Retry(Reason::of(e).at(format!("reading {}", file.path)));
    let Some(path) = store.path_of(&file.path) else { return Ok(None) };
    let Ok(path) = ObjectPath::parse(path) else { return Ok(None) };
    let Ok(size) = u64::try_from(file.bytes) else { return Ok(None) };
    let objects = store.reader().await.map_err(|e| failed(e.into()))?;

    // The first read guesses the footer's size. If that was too little, it has shown how much the second one needs.
    let mut reader = ParquetMetaDataReader::new();
    let mut tail_bytes = FOOTER_BYTES_USUAL;
    for _ in 0..2 {
        let tail = match objects.get_range(&path, size.saturating_sub(tail_bytes)..size).await {
            Ok(tail) => tail,
            Err(e) => {
                let has_other_size = objects.head(&path).await.is_ok_and(|object| object.size != size);
                let is_missing = matches!(e, object_store::Error::NotFound { .. });
                return if has_other_size || is_missing { Ok(None) } else { Err(failed(e.into())) };
            }
        };

        match reader.try_parse_sized(&tail, size) {
            Ok(()) => return Ok(reader.finish().ok()),
            Err(ParquetError::NeedMoreData(bytes)) if bytes <= FOOTER_BYTES_MAX => tail_bytes = bytes as u64,
            Err(_) => return Ok(None),
        }
    }
    Ok(None)
}
