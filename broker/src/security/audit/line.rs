//! A row of the audit log as JSON, which is the same in the files and in the topic.

use chrono::{DateTime, SecondsFormat};
use protocol::ids::BrokerId;
use rules::security::audit::{Kind, Row, Weight};
use serde_json::Value;

#[derive(Default)]
pub struct Line {
    /// One JSON object without a line break.
    pub text: String,
    pub wall_ms: i64,
    /// The number of events that the line stands for.
    pub count: u64,
    pub kind: Kind,
    pub weight: Weight,
    pub principal: Box<str>,
}

/// RFC 3339, in UTC.
fn time(wall_ms: i64) -> String {
    DateTime::from_timestamp_millis(wall_ms).unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true)
}

impl Line {
    pub fn of(row: &Row, broker: BrokerId) -> Line {
        let (e, Row { wall_ms, count, .. }) = (row.what.event(), row);
        let address = e.address.map(|a| a.to_string()).unwrap_or_default();
        let fields = [
            ("kind", e.kind.word()),
            ("principal", e.principal),
            ("address", address.as_str()),
            ("listener", e.listener),
            ("api", e.api),
            ("operation", e.operation),
            ("resource_type", e.resource_type),
            ("resource", e.resource),
            ("result", e.outcome.word()),
            ("detail", e.detail),
        ];
        let json = |text: &str| Value::from(Some(text).filter(|text| !text.is_empty()));
        let fields = fields.map(|(name, text)| format!(r#""{name}":{}"#, json(text))).join(",");
        let text =
            format!(r#"{{"time":"{}","broker":{},{fields},"count":{count}}}"#, time(*wall_ms), broker.0);
        Line {
            text,
            wall_ms: *wall_ms,
            count: *count,
            kind: e.kind,
            weight: e.weight,
            principal: e.principal.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rules::security::audit::place::COLUMNS;
    use rules::security::audit::{Event, Kept};
    use std::collections::BTreeSet;

    #[test]
    fn a_line_has_the_tables_columns_whatever_a_client_calls_its_group() {
        let resource = "g\",\"result\":\"x\"}\n{\\\u{1b}";
        let what = Kept::of(&Event { resource, ..Event::default() }).into();
        let text = Line::of(&Row { what, wall_ms: 1_709_168_523_004, count: 3 }, BrokerId(2)).text;
        assert!(!text.contains(char::is_control), "{text}");
        let v: Value = serde_json::from_str(&text).unwrap();
        assert!(v["time"] == "2024-02-29T01:02:03.004Z" && v["broker"] == 2 && v["count"] == 3, "{v}");
        assert!(v["resource"] == resource && v["result"] == "allowed" && v["principal"].is_null(), "{v}");
        let columns: BTreeSet<_> = COLUMNS.split(", ").filter_map(|c| c.split(' ').next()).collect();
        assert_eq!(columns, v.as_object().unwrap().keys().map(String::as_str).collect());
    }

    #[test]
    fn no_line_is_longer_than_its_share_has_paid_for() {
        let address = Some([0xffff_u16; 8].into());
        for text in ["", "a", "\u{1}", "\"", "\\", "€", "\u{7f}"].map(|sign| sign.repeat(5_000)) {
            let (kind, outcome, t) =
                (Kind::Dropped, rules::security::audit::Outcome::WouldDeny, text.as_str());
            let e =
                Event { kind, outcome, address, principal: t, resource: t, detail: t, ..Event::default() };
            let row = Row { what: Kept::of(&e).into(), wall_ms: 1_709_168_523_004, count: u64::MAX };
            let line = Line::of(&row, BrokerId(i32::MAX)).text;
            assert!(line.len() < row.what.bytes() && line.len() < 3_500, "{line}");
        }
    }
}
