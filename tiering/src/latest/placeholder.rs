//! PostgreSQL does not log a large value that an update has left alone, so Debezium sends a placeholder. This puts the old value
//! back.
//!
//! Invariant: a value that is unknown is missing from the row's JSON, so it is never taken for a NULL that the source had.

use super::StateRow;
use super::event::parse_json;
use crate::row_error::{AND, CHANGE_ERROR_PREFIX};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chrono::{NaiveDate, TimeDelta};
use md5::{Digest, Md5};
use memchr::memmem::Finder;
use schemas::json::{Json, quote};

/// The placeholder in the JSON of each type that can have one.
pub(super) struct Placeholders {
    forms: Vec<String>,
    /// Each form contains one of these texts, so a row without any need not be parsed.
    signs: [Finder<'static>; 5],
}

fn quoted(text: &str) -> String {
    let mut out = String::new();
    quote(text, &mut out);
    out
}

/// The UUID that Java makes of a name: version 3, without a namespace.
fn java_name_uuid(name: &str) -> String {
    const VERSION_AND_VARIANT_MASK: u128 = 0xf << 76 | 0x3 << 62;
    const VERSION_AND_VARIANT: u128 = 0x3 << 76 | 0x2 << 62;

    let digest = u128::from_be_bytes(Md5::digest(name).into());
    let bits = (digest & !VERSION_AND_VARIANT_MASK) | VERSION_AND_VARIANT;
    schemas::frame::uuid_text(bits.to_be_bytes())
}

/// An item for each byte of the text, with commas between them. The bytes are signed, as in Java.
fn items_of_bytes(text: &str, item: impl Fn(i8) -> String) -> String {
    text.bytes().map(u8::cast_signed).map(item).collect::<Vec<_>>().join(",")
}

impl Placeholders {
    /// `text` is the placeholder as Debezium sends it for a string.
    pub fn new(text: &str) -> Placeholders {
        let plain = quoted(text);
        let bytes = quoted(&BASE64.encode(text));
        let uuid = quoted(&java_name_uuid(text));
        let hstore = format!("{{{plain}:{plain}}}");

        // An array of numbers gets the codes of the text. One of dates gets the same codes, as days since 1970.
        let codes = items_of_bytes(text, |code| code.to_string());
        let days = items_of_bytes(text, |code| {
            format!("\"{}\"", NaiveDate::default() + TimeDelta::days(code.into()))
        });

        let arrays = [&plain, &bytes, &uuid, &codes, &days].map(|items| format!("[{items}]"));
        let mut forms = Vec::from(arrays);
        forms.extend([plain.clone(), bytes.clone(), quoted(&hstore), hstore]);

        // The plain text is looked for without its quotes, because a quoted hstore escapes them.
        let signs = [plain.trim_matches('"'), &bytes, &uuid, &codes, &days];
        Placeholders { forms, signs: signs.map(|sign| Finder::new(sign).into_owned()) }
    }

    pub fn may_be_in(&self, row: &StateRow) -> bool {
        self.signs.iter().any(|sign| sign.find(&row.value).is_some())
    }

    /// Gives each member that is a placeholder its value in the first of the `older` rows that has it.
    /// These are the row under the former key, if the key has changed, and the key's current row. A member that neither
    /// has is removed, and named in the row's error.
    pub fn replace(&self, row: &mut StateRow, older: [Option<&StateRow>; 2]) {
        if !self.may_be_in(row) {
            return;
        }
        let Some(Json::Object(members)) = parse_json(&row.value) else { return };
        let older = older.into_iter().flatten().filter(|row| !row.is_undecoded());
        let older: Vec<Json<'_>> = older.filter_map(|row| parse_json(&row.value)).collect();

        let mut known = Vec::with_capacity(members.len());
        let mut unknown = Vec::new();
        for (name, value) in members {
            if !self.forms.contains(&value.to_string()) {
                known.push((name, value));
            } else if let Some(old_value) = older.iter().find_map(|row| row.get(&name)) {
                known.push((name, old_value.clone()));
            } else {
                unknown.push(name);
            }
        }

        if !unknown.is_empty() {
            // `AND` separates the reasons in a row's error, so it must not occur within one.
            let names = unknown.join(", ").replace(AND, ", ");
            row.error =
                Some(format!("{CHANGE_ERROR_PREFIX}the source has not sent the unchanged values of {names}"));
        }
        row.value = Json::Object(known).to_string().into();
    }
}
