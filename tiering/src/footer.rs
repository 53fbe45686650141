//! How the values of a data file became its typed columns, as the file's footer says it.
//!
//! Invariant: whoever decodes the values again with what `Made` gives comes to the same columns; what a footer of format
//! version 1 says is told apart, since values went into the first column that they fitted then. Written by the conversion,
//! kept by merges, read by proofs and by whoever adds columns to a file.

use crate::columns::{Column, Columns, CsvFormat, Decoder, HeaderError, ValueFormat};
use parquet::basic::ConvertedType;
use parquet::file::metadata::ParquetMetaData;
use std::collections::BTreeSet;

/// Keys of the footer. The rules by which values go into columns; a file without this key has those of format version 1.
const RULES: &str = "lipno.value.rules";
const TODAY: &str = "3";
/// Ids, with commas, of the columns that were filled by the rules before 3.
const EARLIER: &str = "lipno.columns.earlier";
/// `json`, or `csv` with what belongs to it.
const FORMAT: &str = "lipno.value.format";
const CSV_HEADER: &str = "lipno.csv.header";
const CSV_DELIMITER: &str = "lipno.csv.delimiter";
const CSV_DECIMAL: &str = "lipno.csv.decimal";
/// Ids, with commas, of the columns that converted values to their type, and of those that were made of others.
const ASKED: &str = "lipno.columns.asked";
const DERIVED: &str = "lipno.columns.derived";

/// How a file's rows were made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Made {
    /// None: the values were not looked at.
    pub format: Option<ValueFormat>,
    asked: BTreeSet<i32>,
    /// Columns that were made of others, since the file has no values: text in them may be another form of the same.
    pub derived: BTreeSet<i32>,
    /// By the rules of format version 1.
    pub is_old: bool,
    /// Columns by the rules before 3: a time with escapes is none, any number in a string counts from 1970, and a double
    /// takes only whole numbers of 64 bits that it holds exactly.
    pub earlier: BTreeSet<i32>,
}

/// The file's typed columns for which the rules before 3 differ. Only these, so that other files still merge with new ones.
fn ruled(file: &ParquetMetaData, asked: &BTreeSet<i32>) -> BTreeSet<i32> {
    let is_time = |t| matches!(t, ConvertedType::DATE | ConvertedType::TIMESTAMP_MICROS);
    let fields = file.file_metadata().schema_descr().root_schema().get_fields();
    let typed = fields.iter().map(|f| f.get_basic_info()).filter(|f| f.has_id() && f.id() >= 100);
    typed.filter(|f| asked.contains(&f.id()) || is_time(f.converted_type())).map(|f| f.id()).collect()
}

impl Made {
    /// Of rows that are shaped in a format, with these columns.
    pub fn by(format: &ValueFormat, columns: &Columns) -> Made {
        let asked = columns.list().iter().filter(|c| c.is_asked).map(|c| c.id).collect();
        Made {
            format: Some(format.clone()),
            asked,
            derived: BTreeSet::new(),
            is_old: false,
            earlier: BTreeSet::new(),
        }
    }

    /// What a footer says.
    pub fn of(file: &ParquetMetaData) -> Made {
        let pairs = file.file_metadata().key_value_metadata();
        let pair = |key: &str| pairs?.iter().find(|p| p.key == key)?.value.clone();
        let one = |key: &str| pair(key).and_then(|v| v.chars().next());
        let is_old = pair(RULES).is_none();
        let format = match (pair(FORMAT).as_deref(), pair(CSV_HEADER)) {
            (None, _) => None,
            (Some("csv"), Some(header)) => {
                // There was one delimiter.
                let delimiter = one(CSV_DELIMITER).or(is_old.then_some(','));
                Some(ValueFormat::Csv(CsvFormat { header, delimiter, decimal: one(CSV_DECIMAL) }))
            }
            (Some(_), _) => Some(ValueFormat::Json),
        };
        let ids = |key| pair(key).unwrap_or_default().split(',').filter_map(|id| id.parse().ok()).collect();
        let asked: BTreeSet<i32> = ids(ASKED);
        let is_said = pair(EARLIER).is_some() || pair(RULES).as_deref() == Some(TODAY);
        let earlier = if is_said { ids(EARLIER) } else { ruled(file, &asked) };
        Made { format, asked, derived: ids(DERIVED), is_old, earlier }
    }

    /// Whether a key of a footer says something that `pairs` does.
    pub fn has_key(key: &str) -> bool {
        [RULES, FORMAT, CSV_HEADER, CSV_DELIMITER, CSV_DECIMAL, ASKED, DERIVED, EARLIER].contains(&key)
    }

    /// Columns are added; `format` is how values are read if nobody looked at them yet.
    pub fn add(&mut self, columns: &[Column], format: &ValueFormat) {
        self.asked.extend(columns.iter().filter(|c| c.is_asked).map(|c| c.id));
        self.format.get_or_insert_with(|| format.clone());
    }

    /// The pairs that say it.
    pub fn pairs(&self) -> Vec<(&'static str, String)> {
        let mut out = Vec::new();
        let Some(format) = &self.format else { return out };
        if !self.is_old {
            out.push((RULES, TODAY.to_string()));
        }
        match format {
            ValueFormat::Auto | ValueFormat::Json => out.push((FORMAT, "json".to_string())),
            ValueFormat::Csv(csv) => {
                out.push((FORMAT, "csv".to_string()));
                out.push((CSV_HEADER, csv.header.clone()));
                let delimiter = csv.delimiter.filter(|_| !self.is_old);
                out.extend(delimiter.map(|d| (CSV_DELIMITER, d.to_string())));
                out.extend(csv.decimal.map(|d| (CSV_DECIMAL, d.to_string())));
            }
        }
        let lists = [(ASKED, &self.asked), (DERIVED, &self.derived), (EARLIER, &self.earlier)];
        // A footer without rules must also say that no column is an earlier one.
        for (key, ids) in
            lists.into_iter().filter(|(key, ids)| !ids.is_empty() || (self.is_old && *key == EARLIER))
        {
            out.push((key, ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")));
        }
        out
    }

    /// The file's columns as they were filled.
    pub fn columns(&self, columns: impl Iterator<Item = Column>) -> Columns {
        let one = |c: Column| Column { is_asked: self.asked.contains(&c.id), is_retired: false, ..c };
        Columns::new(columns.map(one).collect())
    }

    /// Decodes values into these columns once more; `None` if nobody did.
    pub fn decoder(&self, columns: &Columns) -> Option<Result<Decoder, HeaderError>> {
        let rest = columns.rest().is_some();
        let decoder = match self.format.as_ref()? {
            ValueFormat::Csv(format) => Decoder::csv(columns, rest, format),
            ValueFormat::Auto | ValueFormat::Json => Ok(Decoder::json(columns, rest)),
        };
        Some(decoder.map(|d| d.with_earlier(&self.earlier)))
    }
}
