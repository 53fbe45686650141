//! PostgreSQL does not log a large value that an update has left alone, so Debezium sends a placeholder. This puts the old value
//! back.
//!
//! Invariant: a value that is unknown is missing from the row's JSON, so it is never taken for a NULL that the source had.

use super::{OF_CHANGE, Row};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chrono::{NaiveDate, TimeDelta};
use md5::{Digest, Md5};
use memchr::memmem::Finder;
use schemas::json::{Json, quote};

/// The placeholder in the JSON of each type that can have one.
pub(super) struct Placeholders {
    forms: Vec<String>,
    /// Each form has one of these in it.
    signs: [Finder<'static>; 5],
}

fn members(json: &[u8]) -> Option<Json<'_>> {
    Json::parse(std::str::from_utf8(json).ok()?).ok()
}

impl Placeholders {
    pub fn new(text: &str) -> Placeholders {
        let quoted = |text: &str| {
            let mut out = String::new();
            quote(text, &mut out);
            out
        };
        // Java's UUID of a name: version 3, without a namespace.
        let bits =
            u128::from_be_bytes(Md5::digest(text).into()) & !(0xf << 76 | 0x3 << 62) | 0x3 << 76 | 0x2 << 62;
        let uuid = quoted(&schemas::frame::uuid_text(bits.to_be_bytes()));
        let codes = Vec::from_iter(text.bytes().map(|b| b.cast_signed().to_string())).join(",");
        // An array of dates gets the same codes, as days since 1970.
        let day = |b: u8| format!("\"{}\"", NaiveDate::default() + TimeDelta::days(b.cast_signed().into()));
        let days = Vec::from_iter(text.bytes().map(day)).join(",");
        let (plain, bytes) = (quoted(text), quoted(&BASE64.encode(text)));
        let hstore = format!("{{{plain}:{plain}}}");
        let mut forms = Vec::from_iter([&plain, &bytes, &uuid, &codes, &days].map(|one| format!("[{one}]")));
        forms.extend([plain.clone(), bytes.clone(), quoted(&hstore), hstore]);
        let signs = [plain.trim_matches('"'), &bytes, &uuid, &codes, &days];
        Placeholders { forms, signs: signs.map(|sign| Finder::new(sign).into_owned()) }
    }

    pub fn may_be_in(&self, row: &Row) -> bool {
        self.signs.iter().any(|sign| sign.find(&row.value).is_some())
    }

    /// Gives each member that is a placeholder its value in the first of the `older` rows that has it.
    pub fn replace(&self, row: &mut Row, older: [Option<&Row>; 2]) {
        let Some(Json::Object(all)) = self.may_be_in(row).then(|| members(&row.value)).flatten() else {
            return;
        };
        let older = Vec::from_iter(
            older.into_iter().flatten().filter(|row| !row.is_unread()).filter_map(|row| members(&row.value)),
        );
        let (mut out, mut unknown) = (Vec::with_capacity(all.len()), Vec::new());
        for (name, value) in all {
            let is_one = self.forms.contains(&value.to_string());
            match if is_one { older.iter().find_map(|row| row.get(&name)).cloned() } else { Some(value) } {
                Some(value) => out.push((name, value)),
                None => unknown.push(name),
            }
        }
        if !unknown.is_empty() {
            let names = unknown.join(", ").replace("; ", ", ");
            row.error = Some(format!("{OF_CHANGE}the source has not sent the unchanged values of {names}"));
        }
        row.value = Json::Object(out).to_string().into();
    }
}
