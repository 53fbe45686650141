//! A record as the console shows it. Field names are those of the JSON.
//!
//! Invariant: bytes are never changed. They are text if they are UTF-8, and else base64.

use super::lane::Seen;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};

/// The most that is shown of a message.
struct Bounds {
    key: usize,
    value: usize,
    headers: usize,
    /// Of a header's key, and of its value.
    header: usize,
}

const IN_A_LIST: Bounds = Bounds { key: 1024, value: 4096, headers: 16, header: 256 };
/// Even if JSON escapes every byte, this is less than an HTTP answer may have.
const WHOLE: Bounds = Bounds { key: 1 << 20, value: 4 << 20, headers: 256, header: 8192 };

/// A key or a value. Either `text` or `base64` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
    /// Its whole size, also if it is cut.
    pub bytes: usize,
    pub is_cut: bool,
}

impl Content {
    fn of(all: &[u8], bytes_max: usize) -> Content {
        let (bytes, is_cut) = (all.len(), all.len() > bytes_max);
        match std::str::from_utf8(all) {
            Ok(text) => {
                let text = text.get(..text.floor_char_boundary(bytes_max)).map(String::from);
                Content { text, base64: None, bytes, is_cut }
            }
            Err(_) => {
                let base64 = Some(BASE64.encode(all.get(..bytes_max).unwrap_or(all)));
                Content { text: None, base64, bytes, is_cut }
            }
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub partition: i32,
    pub offset: i64,
    /// In milliseconds since 1970; -1 if it has none.
    pub timestamp: i64,
    pub key: Option<Content>,
    pub value: Option<Content>,
    /// The first ones, as key and value.
    pub headers: Vec<(Content, Option<Content>)>,
    pub header_count: i32,
    /// `committed`, `aborted`, or `undecided` while this or an earlier transaction is open. `None` outside of a transaction.
    pub transaction: Option<String>,
}

impl Message {
    pub(super) fn of(partition: i32, seen: &Seen<'_>, last_stable: i64, is_whole: bool) -> Message {
        let (most, r) = (if is_whole { WHOLE } else { IN_A_LIST }, &seen.record);
        let headers = r.headers().flatten().take(most.headers).map(|(key, value)| {
            (Content::of(key.as_bytes(), most.header), value.map(|value| Content::of(value, most.header)))
        });
        let outcome = match seen.chunk.is_aborted(seen.batch) {
            true => "aborted",
            false if seen.offset >= last_stable => "undecided",
            false => "committed",
        };
        Message {
            partition,
            offset: seen.offset,
            timestamp: seen.timestamp,
            key: r.key.map(|key| Content::of(key, most.key)),
            value: r.value.map(|value| Content::of(value, most.value)),
            headers: headers.collect(),
            header_count: r.header_count,
            transaction: seen.batch.is_transactional().then(|| outcome.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_between_characters_and_other_bytes_stay_as_they_are() {
        let cut = Content::of("ažb".as_bytes(), 2);
        assert_eq!((cut.text.as_deref(), cut.bytes, cut.is_cut), (Some("a"), 4, true));
        let broken = Content::of(b"a\xff", 2);
        assert_eq!((broken.text, broken.base64.as_deref(), broken.is_cut), (None, Some("Yf8="), false));
    }
}
