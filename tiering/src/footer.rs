//! The Parquet footer keys that record how a data file's values were decoded into its typed columns.
//!
//! Invariants:
//! - Decoding the values again with what `Provenance` gives yields the same columns.
//! - Footers of format version 1 are recognised, because that version put a value only into the first column that it fitted.
//!
//! Written by the conversion, kept by merges, read by `verify` and by the code that adds columns to a file.

use crate::LakeError;
use crate::columns::{Column, Columns, CsvFormat, Decoder, Format, Framing, HeaderError, ValueFormat};
use crate::iceberg::manifest::DataFile;
use crate::store::Store;
use object_store::ObjectStoreExt;
use object_store::path::Path as ObjectPath;
use parquet::basic::ConvertedType;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use std::collections::BTreeSet;

/// Footer key: the version of the rules by which values go into columns. A file without it follows format version 1.
const RULES: &str = "lipno.value.rules";
const TODAY: &str = "4";
const INEXACT: &str = "3";
/// In a file of earlier rules: comma-separated ids of the columns that were added by today's.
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
const FOOTER_BYTES_USUAL: u64 = 64 << 10;
const FOOTER_BYTES_MAX: usize = 64 << 20;

/// How a file's rows were made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// `None`: the values were not decoded.
    pub format: Option<ValueFormat>,
    pub framing: Framing,
    asked: BTreeSet<i32>,
    /// Columns computed from other columns because the file has no raw values. Their text may be formatted differently.
    pub derived: BTreeSet<i32>,
    /// By the rules of format version 1.
    pub is_old: bool,
    /// Columns filled by the rules before version 3: a time with escapes is not a time, any number in a string counts from 1970,
    /// and a double takes only 64-bit integers that it holds exactly.
    pub earlier: BTreeSet<i32>,
    /// By the rules before version 4, apart from the columns in `later`: values may be null or rounded without a reason.
    pub is_inexact: bool,
    later: BTreeSet<i32>,
}

/// The file's typed columns for which the rules before version 3 differ. Only these are marked, so that other files still merge
/// with new ones.
fn ruled(file: &ParquetMetaData, asked: &BTreeSet<i32>) -> BTreeSet<i32> {
    let is_time = |t| matches!(t, ConvertedType::DATE | ConvertedType::TIMESTAMP_MICROS);
    let fields = file.file_metadata().schema_descr().root_schema().get_fields();
    let typed = fields.iter().map(|f| f.get_basic_info()).filter(|f| f.has_id() && f.id() >= 100);
    typed.filter(|f| asked.contains(&f.id()) || is_time(f.converted_type())).map(|f| f.id()).collect()
}

impl Provenance {
    /// Describes rows that are decoded in this format into these columns.
    pub fn by(format: &Format, columns: &Columns) -> Provenance {
        let asked = columns.list().iter().filter(|c| c.is_asked).map(|c| c.id).collect();
        Provenance {
            format: Some(format.value.clone()),
            framing: Framing::default(),
            is_inexact: format.is_held_back,
            later: BTreeSet::new(),
            asked,
            derived: BTreeSet::new(),
            is_old: false,
            earlier: BTreeSet::new(),
        }
    }

    /// What a footer says.
    pub fn of(file: &ParquetMetaData) -> Provenance {
        let pairs = file.file_metadata().key_value_metadata();
        let pair = |key: &str| pairs?.iter().find(|p| p.key == key)?.value.clone();
        let one = |key: &str| pair(key).and_then(|v| v.chars().next());
        let is_old = pair(RULES).is_none();
        let format = match (pair(FORMAT).as_deref(), pair(CSV_HEADER)) {
            (None, _) => None,
            (Some("csv"), Some(header)) => {
                // Format version 1 defaults to a comma.
                let delimiter = one(CSV_DELIMITER).or(is_old.then_some(','));
                let [quote, null] = [CSV_QUOTE, CSV_NULL].map(|key| pair(key).unwrap_or_default());
                Some(ValueFormat::Csv(CsvFormat {
                    header,
                    delimiter,
                    decimal: one(CSV_DECIMAL),
                    quote,
                    null,
                }))
            }
            (Some("registry"), _) => Some(ValueFormat::Registry),
            (Some("connect"), _) => Some(ValueFormat::Connect),
            (Some("bytes"), _) => Some(ValueFormat::Bytes),
            (Some(_), _) => Some(ValueFormat::Json),
        };
        let ids = |key| pair(key).unwrap_or_default().split(',').filter_map(|id| id.parse().ok()).collect();
        let asked: BTreeSet<i32> = ids(ASKED);
        let is_inexact = pair(RULES).as_deref() != Some(TODAY);
        let is_said = pair(EARLIER).is_some() || !is_inexact || pair(RULES).as_deref() == Some(INEXACT);
        let earlier = if is_said { ids(EARLIER) } else { ruled(file, &asked) };
        // Without its schemas no row decodes, which `verify` reports.
        let framing = pair(SCHEMAS).and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default();
        Provenance {
            format,
            framing,
            asked,
            derived: ids(DERIVED),
            is_old,
            earlier,
            is_inexact,
            later: ids(LATER),
        }
    }

    /// Whether `key` is one of the footer keys that `pairs` writes.
    pub fn has_key(key: &str) -> bool {
        [RULES, FORMAT, ASKED, DERIVED, EARLIER, LATER, SCHEMAS].contains(&key)
            || key.starts_with("lipno.csv.")
    }

    /// One footer for these rows and for `others`, if they were made alike.
    pub fn joined(&self, others: Option<&Provenance>) -> Option<Provenance> {
        let others = others.unwrap_or(self);
        let framing = self.framing.joined(&others.framing)?;
        Some(Provenance { framing: framing.clone(), ..self.clone() })
            .filter(|all| *all == Provenance { framing, ..others.clone() })
    }

    /// Whether the values were not decoded, so that `kafka_error` does not say which of them fail to parse.
    pub fn is_unread(&self) -> bool {
        matches!(self.format, None | Some(ValueFormat::Bytes))
    }

    /// Notes added columns. `format` applies if the file's values were not decoded before.
    pub fn add(&mut self, columns: &[Column], format: &Format) {
        if self.is_unread() {
            let value =
                if columns.iter().all(Column::is_key) { ValueFormat::Bytes } else { format.value.clone() };
            let framing = std::mem::take(&mut self.framing);
            *self =
                Provenance { format: Some(value), framing, ..Provenance::by(format, &Columns::default()) };
        }
        for c in columns {
            // A container keeps its id when it is written again.
            for (ids, is_in) in
                [(&mut self.asked, c.is_asked), (&mut self.later, self.is_inexact && !c.is_inexact)]
            {
                let _ = if is_in { ids.insert(c.id) } else { ids.remove(&c.id) };
            }
        }
    }

    /// The footer's key-value pairs.
    pub fn pairs(&self) -> Vec<(&'static str, String)> {
        let mut out = Vec::new();
        let Some(format) = &self.format else { return out };
        if !self.is_old {
            out.push((RULES, if self.is_inexact { INEXACT } else { TODAY }.to_string()));
        }
        match format {
            ValueFormat::Auto | ValueFormat::Json => out.push((FORMAT, "json".to_string())),
            ValueFormat::Registry => out.push((FORMAT, "registry".to_string())),
            ValueFormat::Connect => out.push((FORMAT, "connect".to_string())),
            ValueFormat::Bytes => out.push((FORMAT, "bytes".to_string())),
            ValueFormat::Csv(csv) => {
                out.push((FORMAT, "csv".to_string()));
                out.push((CSV_HEADER, csv.header.clone()));
                let delimiter = csv.delimiter.filter(|_| !self.is_old);
                out.extend(delimiter.map(|d| (CSV_DELIMITER, d.to_string())));
                out.extend(csv.decimal.map(|d| (CSV_DECIMAL, d.to_string())));
                let set = [(CSV_QUOTE, &csv.quote), (CSV_NULL, &csv.null)].into_iter();
                out.extend(set.filter(|(_, text)| !text.is_empty()).map(|(key, text)| (key, text.clone())));
            }
        }
        out.extend(
            serde_json::to_string(&self.framing)
                .ok()
                .filter(|_| !self.framing.is_empty())
                .map(|json| (SCHEMAS, json)),
        );
        let lists =
            [(ASKED, &self.asked), (DERIVED, &self.derived), (EARLIER, &self.earlier), (LATER, &self.later)];
        // A footer without `RULES` needs `EARLIER` even if it is empty, because `of` would otherwise derive the list.
        for (key, ids) in
            lists.into_iter().filter(|(key, ids)| !ids.is_empty() || (self.is_old && *key == EARLIER))
        {
            out.push((key, ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")));
        }
        out
    }

    /// The file's columns as they were filled.
    pub fn columns(&self, columns: impl Iterator<Item = Column>) -> Columns {
        let one = |c: Column| {
            let is_inexact = self.is_inexact && !self.later.contains(&c.id);
            Column { is_asked: self.asked.contains(&c.id), is_inexact, is_retired: false, ..c }
        };
        Columns::new(columns.map(one).collect())
    }

    /// A decoder that fills these columns as the file did; `None` if its values were never decoded.
    pub fn decoder(&self, columns: &Columns) -> Option<Result<Decoder, HeaderError>> {
        let rest = columns.rest().is_some();
        let value = self.format.as_ref()?;
        let decoder = match value {
            ValueFormat::Csv(format) => Decoder::csv(columns, rest, format),
            _ => Ok(Decoder::json(columns, rest)),
        };
        Some(
            decoder
                .map(|d| d.with_earlier(&self.earlier).inexact(self.is_inexact).framed(value, &self.framing)),
        )
    }
}

/// The schemas in the footer of a stored file; none if it is missing or damaged. Fails if the store does not answer.
pub async fn framing_of(store: &Store, file: &DataFile) -> Result<Framing, LakeError> {
    let failed = |e: &dyn std::fmt::Display| LakeError::Retry(format!("reading {}: {e}", file.path));
    let path = store.path_of(&file.path).and_then(|path| ObjectPath::parse(path).ok());
    let Some((path, size)) = path.zip(u64::try_from(file.bytes).ok()) else { return Ok(Framing::default()) };
    let (objects, mut reader) = (store.reader().await.map_err(|e| failed(&e))?, ParquetMetaDataReader::new());
    let mut needed = FOOTER_BYTES_USUAL;
    for _ in 0..2 {
        let end = match objects.get_range(&path, size.saturating_sub(needed)..size).await {
            Ok(end) => end,
            Err(e)
                if objects.head(&path).await.is_ok_and(|found| found.size != size)
                    || matches!(e, object_store::Error::NotFound { .. }) =>
            {
                break;
            }
            Err(e) => return Err(failed(&e)),
        };
        match reader.try_parse_sized(&end, size) {
            Err(ParquetError::NeedMoreData(bytes)) if bytes <= FOOTER_BYTES_MAX => needed = bytes as u64,
            parsed => {
                let footer = parsed.and_then(|()| reader.finish());
                return Ok(footer.map(|footer| Provenance::of(&footer).framing).unwrap_or_default());
            }
        }
    }
    Ok(Framing::default())
}
