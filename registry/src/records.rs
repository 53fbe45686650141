//! The records of `_schemas`, as Confluent's registry and Karapace write them: keys and values in JSON.

use crate::calls::{Setting, Version};
use protocol::ErrorCode;
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use rules::coordinator::Batch;
use serde::Deserialize;
use serde_json::Value;

/// What a record is about. An empty subject means the whole registry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKey {
    /// A subject and a version number.
    Schema(String, i32),
    Setting(Setting, String),
    /// The subject's versions are soft-deleted, up to the `version` in the record's value.
    DeleteSubject(String),
    /// Soft-deleted versions are forgotten.
    ClearSubject(String),
    /// It changes nothing.
    Noop,
}

#[derive(Deserialize)]
struct KeyJson {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
}

impl RecordKey {
    /// `None` if it is no key of a registry. Kinds that mean nothing here are `Noop`.
    pub fn parse(bytes: &[u8]) -> Option<RecordKey> {
        let key: KeyJson = serde_json::from_slice(bytes).ok()?;
        let subject = key.subject.unwrap_or_default();

        Some(match key.keytype.as_str() {
            "SCHEMA" => RecordKey::Schema(subject, key.version?),
            "CONFIG" => RecordKey::Setting(Setting::Config, subject),
            "MODE" => RecordKey::Setting(Setting::Mode, subject),
            "DELETE_SUBJECT" => RecordKey::DeleteSubject(subject),
            "CLEAR_SUBJECT" => RecordKey::ClearSubject(subject),
            _ => RecordKey::Noop,
        })
    }

    /// In Confluent's order of members, because compaction compares bytes. `magic` is Confluent's version of the key's format.
    pub fn bytes(&self) -> Vec<u8> {
        let (kind, subject, last_members) = match self {
            RecordKey::Schema(subject, version) => {
                ("SCHEMA", subject, format!(r#""version":{version},"magic":1"#))
            }
            RecordKey::Setting(Setting::Config, subject) => ("CONFIG", subject, r#""magic":0"#.into()),
            RecordKey::Setting(Setting::Mode, subject) => ("MODE", subject, r#""magic":0"#.into()),
            RecordKey::DeleteSubject(subject) => ("DELETE_SUBJECT", subject, r#""magic":0"#.into()),
            RecordKey::ClearSubject(subject) => ("CLEAR_SUBJECT", subject, r#""magic":0"#.into()),
            RecordKey::Noop => return br#"{"keytype":"NOOP","magic":0}"#.into(),
        };

        // The whole registry has the subject null.
        let subject = Value::from(Some(subject.as_str()).filter(|name| !name.is_empty()));
        format!(r#"{{"keytype":"{kind}","subject":{subject},{last_members}}}"#).into()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

impl Record {
    pub fn new(key: &RecordKey, value: &Value) -> Record {
        Record { key: key.bytes(), value: Some(value.to_string().into()) }
    }

    pub fn of_version(version: &Version) -> Record {
        let key = RecordKey::Schema(version.subject.clone(), version.content.version);
        Record::new(&key, &serde_json::to_value(version).unwrap_or_default())
    }
}

/// One batch, so that a change is stored as a whole or not at all. `Batch` is a `Result` of its bytes and header.
pub fn batch(records: &[Record], now_ms: i64) -> Batch {
    let mut builder = BatchBuilder::new(Codec::None);
    for record in records {
        builder.push(NewRecord {
            timestamp: now_ms,
            key: Some(&record.key),
            value: record.value.as_deref(),
            headers: &[],
        });
    }

    let batch = builder.finish().map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
    BatchHeader::read(&batch).map(|header| (batch, header)).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
}
