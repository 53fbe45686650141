//! Which schemas the keys and values of some rows are decoded with. A data file's footer has all of this, with the schemas'
//! texts, so that `verify`, fills and rebuilds need no registry.
//!
//! A key or value is *framed* if a prefix or a header names its schema in a registry; a `Tag` is that id.
//!
//! Invariant: a record that names a schema which is not here is decoded as if it named none.

use arrow_array::cast::AsArray;
use arrow_array::{Array, BinaryArray, ListArray};
use schemas::frame::{Framed, KEY_HEADER, Tag, VALUE_HEADER, uuid_bytes};
use schemas::{Schema, Source};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The most bytes of schemas for the keys of one file, and as many for its values.
const SOURCES_BYTES_MAX: usize = 8 << 20;

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordSide {
    Key,
    Value,
}

impl RecordSide {
    pub const BOTH: [RecordSide; 2] = [RecordSide::Key, RecordSide::Value];

    /// The word for this side in the names of subjects and configs.
    pub fn name(self) -> &'static str {
        if self == RecordSide::Key { "key" } else { "value" }
    }
}

/// What a schema is asked for by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum SchemaName {
    Tag(Tag),
    /// A subject with its version, or else its latest.
    Subject(String, Option<i32>),
}

impl SchemaName {
    /// Reads `SUBJECT[:VERSION]`.
    pub fn subject(text: &str) -> SchemaName {
        if let Some((subject, version)) = text.rsplit_once(':')
            && let Ok(version) = version.parse()
        {
            return SchemaName::Subject(subject.into(), Some(version));
        }
        SchemaName::Subject(text.into(), None)
    }
}

/// Footers have this text.
impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaName::Tag(tag @ Tag::Id(_)) => write!(f, "id {tag}"),
            SchemaName::Tag(tag @ Tag::Guid(_)) => write!(f, "guid {tag}"),
            SchemaName::Tag(tag @ Tag::Glue(_)) => write!(f, "glue {tag}"),
            SchemaName::Subject(subject, Some(version)) => write!(f, "subject {subject}:{version}"),
            SchemaName::Subject(subject, None) => write!(f, "subject {subject}"),
        }
    }
}

impl From<SchemaName> for String {
    fn from(name: SchemaName) -> String {
        name.to_string()
    }
}

impl TryFrom<String> for SchemaName {
    type Error = &'static str;

    fn try_from(text: String) -> Result<SchemaName, &'static str> {
        let tag = match text.split_once(' ').unwrap_or_default() {
            ("subject", rest) => return Ok(SchemaName::subject(rest)),
            ("id", rest) => rest.parse().ok().map(Tag::Id),
            ("guid", rest) => uuid_bytes(rest).map(Tag::Guid),
            (_, rest) => uuid_bytes(rest).map(Tag::Glue),
        };
        tag.map(SchemaName::Tag).ok_or("no name of a schema")
    }
}

/// A schema's texts, which are parsed at their first use.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct KnownSchema {
    pub source: Source,
    #[serde(skip)]
    parsed: OnceLock<Result<Arc<Schema>, String>>,
}

impl KnownSchema {
    pub fn new(source: Source) -> Arc<KnownSchema> {
        Arc::new(KnownSchema { source, parsed: OnceLock::new() })
    }

    /// The parsed schema, or the error text for rows that use it.
    pub fn schema(&self) -> Result<&Arc<Schema>, String> {
        let parsed = self.parsed.get_or_init(|| Schema::parse(&self.source).map(Arc::new));
        parsed.as_ref().map_err(|why| format!("its schema cannot be read: {why}"))
    }
}

impl PartialEq for KnownSchema {
    fn eq(&self, other: &KnownSchema) -> bool {
        self.source == other.source
    }
}

impl Eq for KnownSchema {}

impl fmt::Debug for KnownSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source.fmt(f)
    }
}

/// `lake.value.schema` or `lake.key.schema`: the schema of bytes that name none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfiguredSchemas {
    /// Each counts for the records that were appended before its time, in ms since 1970. The times ascend to `i64::MAX`.
    pub schemas: Vec<(SchemaName, i64)>,
    /// The message to use in a Protobuf schema; empty for its first.
    pub message: String,
}

/// The name must stay `Plain`: a rebuild stores this text, and starts over if it differs.
impl fmt::Debug for ConfiguredSchemas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plain").field("schemas", &self.schemas).field("message", &self.message).finish()
    }
}

impl ConfiguredSchemas {
    /// Parses the configs. `earlier` is a list of `SUBJECT:VERSION@MS`; `None` if it is malformed.
    pub fn from_configs(current: &str, earlier: &str, message: &str) -> Option<ConfiguredSchemas> {
        let mut schemas = Vec::new();
        for entry in earlier.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let (subject, until_ms) = entry.rsplit_once('@')?;
            schemas.push((SchemaName::subject(subject), until_ms.parse().ok()?));
        }
        if current.is_empty() {
            return Some(ConfiguredSchemas::default());
        }

        schemas.sort_by_key(|(_, until_ms)| *until_ms);
        schemas.push((SchemaName::subject(current), i64::MAX));
        Some(ConfiguredSchemas { schemas, message: message.into() })
    }

    /// The schema of a record that was appended at this time.
    pub fn at(&self, append_us: i64) -> Option<&SchemaName> {
        self.schemas.iter().find(|(_, until_ms)| append_us / 1000 < *until_ms).map(|(name, _)| name)
    }
}

/// `lake.key.format`. Keys that name a known schema are decoded with it under `Auto` and `Guess`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyFormat {
    #[default]
    Auto,
    /// Keys must name a schema.
    Registry,
    /// `Auto` in a compacted topic: each key is a JSON object, text, or neither.
    Guess,
    String,
    Json,
    /// Eight bytes, big-endian.
    Long,
    Connect,
    Bytes,
}

/// The schemas of keys, or those of values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SideSchemas {
    pub known: BTreeMap<SchemaName, Arc<KnownSchema>>,
    /// The schemas that the configs set for bytes without a frame.
    pub plain: ConfiguredSchemas,
    /// Some rows seem to name a schema that is not known.
    pub has_unknown: bool,
}

impl SideSchemas {
    /// Adds or replaces a schema; false if there is no room for it.
    pub fn add(&mut self, name: &SchemaName, schema: &Arc<KnownSchema>) -> bool {
        let bytes: usize = self.known.values().chain([schema]).map(|known| known.source.bytes() + 100).sum();
        if bytes > SOURCES_BYTES_MAX {
            return false;
        }

        self.known.insert(name.clone(), schema.clone());
        true
    }

    fn is_empty(&self) -> bool {
        self.known.is_empty() && self.plain.schemas.is_empty()
    }

    /// The schemas of both, if each one's rows are decoded with them as before.
    fn joined(&self, other: &SideSchemas) -> Option<SideSchemas> {
        let mut all = SideSchemas { has_unknown: self.has_unknown || other.has_unknown, ..self.clone() };
        for (name, schema) in &other.known {
            let fits = match self.known.get(name) {
                Some(own) => own == schema,
                None => all.add(name, schema),
            };
            if !fits {
                return None;
            }
        }

        // A further schema might be the one that some rows named in vain.
        let decodes_as_before = |part: &SideSchemas| !part.has_unknown || part.known.len() == all.known.len();
        (self.plain == other.plain && decodes_as_before(self) && decodes_as_before(other)).then_some(all)
    }
}

/// The key format and the schemas with which some rows are decoded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Framing {
    pub key_format: KeyFormat,
    pub keys: SideSchemas,
    pub values: SideSchemas,
}

impl Framing {
    pub fn side(&self, side: RecordSide) -> &SideSchemas {
        if side == RecordSide::Key { &self.keys } else { &self.values }
    }

    pub fn side_mut(&mut self, side: RecordSide) -> &mut SideSchemas {
        if side == RecordSide::Key { &mut self.keys } else { &mut self.values }
    }

    /// Whether rows are decoded as they were before there were schemas.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
            && self.values.is_empty()
            && matches!(self.key_format, KeyFormat::Auto | KeyFormat::Bytes)
    }

    /// One framing for the rows of both, if there is one.
    pub fn joined(&self, other: &Framing) -> Option<Framing> {
        // An empty one does not say whether its rows name schemas.
        if self.key_format != other.key_format || self.is_empty() != other.is_empty() {
            return None;
        }

        Some(Framing {
            key_format: self.key_format,
            keys: self.keys.joined(&other.keys)?,
            values: self.values.joined(&other.values)?,
        })
    }
}

/// The parts of some records that decoding looks at. Those that are `None` or empty count as missing in all.
#[derive(Clone, Copy)]
pub struct RecordArrays<'a> {
    pub values: &'a BinaryArray,
    pub keys: Option<&'a BinaryArray>,
    pub headers: Option<&'a ListArray>,
    pub append_us: &'a [i64],
}

/// The key or the value of one record.
#[derive(Clone, Copy)]
pub struct RecordPart<'a> {
    pub bytes: &'a [u8],
    pub framed: Option<Framed<'a>>,
    pub append_us: i64,
}

impl<'a> RecordPart<'a> {
    /// The key or value of a record without headers, which was appended just now.
    pub fn alone(bytes: &'a [u8]) -> RecordPart<'a> {
        RecordPart { bytes, framed: Framed::of(bytes, None), append_us: i64::MAX }
    }
}

impl<'a> RecordArrays<'a> {
    /// The key or the value of the record in this row; `None` if it is null.
    #[inline]
    pub fn part(&self, side: RecordSide, row: usize) -> Option<RecordPart<'a>> {
        let array = if side == RecordSide::Key { self.keys? } else { self.values };
        if !array.is_valid(row) {
            return None;
        }

        let bytes = array.value(row);
        let header = match self.headers {
            Some(headers) if headers.value_length(row) > 0 => schema_header(headers, side, row),
            _ => None,
        };
        Some(RecordPart {
            bytes,
            framed: Framed::of(bytes, header),
            append_us: self.append_us.get(row).copied().unwrap_or(i64::MAX),
        })
    }
}

/// The value of a record's last header that names the schema of this side.
fn schema_header(headers: &ListArray, side: RecordSide, row: usize) -> Option<&[u8]> {
    let [names, values] = headers.values().as_struct_opt()?.columns() else { return None };
    let names = names.as_string_opt::<i32>()?;
    let values = values.as_binary_opt::<i32>()?;
    let &[start, end] = headers.offsets().get(row..row + 2)? else { return None };

    let wanted = if side == RecordSide::Key { KEY_HEADER } else { VALUE_HEADER };
    let index = (start as usize..end as usize)
        .rfind(|index| names.is_valid(*index) && names.value(*index) == wanted)?;
    Some(values.value(index))
}
