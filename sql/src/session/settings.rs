//! A session's settings. Pure.
//!
//! Invariant: a setting that would change a result either has that effect or is refused.

use crate::error::{Error, Result, code, fail};
use crate::system::VERSION;
use crate::values::interval::Interval;
use crate::values::text::truth;
use crate::values::time::Zone;
use std::collections::BTreeMap;

const VALUE_BYTES_MAX: usize = 1_000;
/// The most settings in a session that adds some that are not `KNOWN`.
const CUSTOM_MAX: usize = 100;
const SEARCH_PATH_MAX: usize = 32;

#[derive(Clone, Copy)]
enum Mutability {
    /// Any value is kept, and most have no effect.
    Free,
    /// Only a value that has this word in it can be set.
    Only(&'static [&'static str]),
    Fixed,
}
use Mutability::{Fixed, Free, Only};

/// The first ones are sent to the client at the start and when they change.
const REPORTED: usize = 12;
const KNOWN: [(&str, &str, Mutability); 48] = [
    ("application_name", "", Free),
    ("client_encoding", "UTF8", Only(&["utf8", "utf-8", "unicode", "sql_ascii"])),
    ("DateStyle", "ISO, MDY", Only(&["iso"])),
    ("default_transaction_read_only", "off", Free),
    ("integer_datetimes", "on", Fixed),
    ("IntervalStyle", "postgres", Only(&["postgres"])),
    ("is_superuser", "off", Fixed),
    ("server_encoding", "UTF8", Fixed),
    ("server_version", VERSION, Fixed),
    ("session_authorization", "", Fixed),
    ("standard_conforming_strings", "on", Only(&["on", "true"])),
    ("TimeZone", "UTC", Free),
    ("bytea_output", "hex", Only(&["hex"])),
    ("client_min_messages", "notice", Free),
    ("default_transaction_isolation", "read committed", Free),
    ("enable_optimizer", "on", Free),
    ("escape_string_warning", "on", Free),
    ("extra_float_digits", "1", Free),
    ("geqo", "on", Free),
    ("idle_in_transaction_session_timeout", "0", Free),
    ("idle_session_timeout", "0", Free),
    ("jit", "off", Free),
    ("lc_collate", "C", Fixed),
    ("lc_ctype", "C.UTF-8", Fixed),
    ("lc_messages", "C", Free),
    ("lc_monetary", "C", Free),
    ("lc_numeric", "C", Only(&["c"])),
    ("lc_time", "C", Only(&["c"])),
    ("lock_timeout", "0", Free),
    ("max_connections", "256", Fixed),
    ("max_function_args", "100", Fixed),
    ("max_identifier_length", "255", Fixed),
    ("max_index_keys", "32", Fixed),
    ("max_parallel_workers_per_gather", "2", Free),
    ("role", "none", Only(&["none"])),
    ("row_security", "on", Free),
    ("search_path", "public", Free),
    ("server_version_num", "90624", Fixed),
    ("ssl_renegotiation_limit", "0", Free),
    ("statement_timeout", "0", Free),
    ("synchronize_seqscans", "on", Free),
    ("synchronous_commit", "on", Free),
    ("transaction_deferrable", "off", Free),
    ("transaction_isolation", "read committed", Free),
    ("transaction_read_only", "off", Free),
    ("transaction_timeout", "0", Free),
    ("work_mem", "4MB", Free),
    ("xmloption", "content", Free),
];

#[derive(PartialEq)]
pub struct Setting {
    /// As PostgreSQL writes it.
    pub name: String,
    pub value: String,
}

struct SettingSpec {
    name: String,
    /// `None` if it is not one of `KNOWN`.
    default: Option<&'static str>,
    kind: Mutability,
}

#[derive(Clone, Default)]
pub struct Settings {
    /// By the names of `KNOWN`. `initial` is what RESET goes back to.
    values: BTreeMap<String, String>,
    initial: BTreeMap<String, String>,
    /// Until the transaction ends.
    local: BTreeMap<String, String>,
}

/// A number alone is hours east of Greenwich.
fn zone_of(text: &str) -> Result<Zone> {
    text.parse::<f64>()
        .ok()
        .filter(|hours| hours.abs() < 24.0)
        .map_or_else(|| Zone::parse(text), |hours| Ok(Zone::Fixed((hours * 3.6e9) as i64)))
}

/// Reads a timeout. A number without a unit is in milliseconds; an interval's `length` is in microseconds.
fn milliseconds(text: &str) -> Result<u64> {
    u64::try_from(Interval::parse(text, "ms")?.length() / 1_000)
        .map_err(|_| Error::new(code::BAD_ARGUMENT, "a timeout cannot be negative"))
}

fn find(name: &str) -> Result<SettingSpec> {
    match KNOWN.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name)) {
        Some((known, default, kind)) => {
            Ok(SettingSpec { name: known.to_string(), default: Some(default), kind: *kind })
        }
        // Programs' own settings, and hints for PostgreSQL's planner.
        None if name.len() < 100 && (name.contains('.') || name.starts_with("enable_")) => {
            Ok(SettingSpec { name: name.to_lowercase(), default: None, kind: Free })
        }
        None => Err(unknown(name)),
    }
}

fn unknown(name: &str) -> Error {
    Error::new(code::NO_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
        .suggest(name, KNOWN.map(|(known, ..)| known))
}

impl Settings {
    /// With what a client has sent when it connected.
    pub fn new(user: &str, given: &[(String, String)]) -> Result<Settings> {
        let mut settings = Settings::default();
        given.iter().try_for_each(|(name, value)| settings.set(name, Some(value), false))?;
        settings.values.insert("session_authorization".into(), user.into());
        Ok(Settings { initial: settings.values.clone(), ..settings })
    }

    /// The value for this transaction, or else for the session, or else the default.
    pub fn get(&self, name: &str) -> Result<Setting> {
        let SettingSpec { name, default, .. } = find(name)?;
        let value = self
            .local
            .get(&name)
            .or(self.values.get(&name))
            // A transaction's modes are the session's defaults until it sets them.
            .or_else(|| {
                name.starts_with("transaction_").then(|| self.values.get(&format!("default_{name}")))?
            })
            .map(String::as_str)
            .or(default)
            .ok_or_else(|| unknown(&name))?;
        Ok(Setting { name, value: value.into() })
    }

    /// SET, or with `is_local` SET LOCAL. Without a value, RESET: back to what the session began with. The name `all`
    /// then resets every setting.
    pub fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        if name == "all" && value.is_none() {
            self.values = self.initial.clone();
            self.local = BTreeMap::new();
            return Ok(());
        }

        let SettingSpec { name, default, kind } = find(name)?;
        let given = value
            .or(self.initial.get(&name).map(String::as_str))
            .or(default)
            .unwrap_or_default()
            .trim_matches('\'');

        let words = Vec::from_iter(given.split([',', ' ']).map(str::to_lowercase));
        let value = match kind {
            Fixed if value.is_some() => fail!(UNSUPPORTED, "parameter \"{name}\" cannot be changed"),
            // `ISO, DMY` has an allowed word, but would change how dates are read.
            Only(allowed)
                if !words.iter().any(|word| allowed.contains(&word.as_str()))
                    || words.iter().any(|word| word == "dmy") =>
            {
                fail!(UNSUPPORTED, "parameter \"{name}\" can only be {}", default.unwrap_or_default())
            }
            Only(_) => default.unwrap_or_default().into(),
            _ if given.len() > VALUE_BYTES_MAX
                || given.contains('\0')
                || (default.is_none() && self.values.len() + self.local.len() > CUSTOM_MAX) =>
            {
                fail!(TOO_LARGE, "the setting is too long, or there are too many")
            }
            _ if name == "TimeZone" => {
                if let Zone::Named(zone) = zone_of(given)? {
                    zone.name().into()
                } else {
                    given.to_uppercase()
                }
            }
            _ if name == "statement_timeout" => milliseconds(given).map(|_| given.to_string())?,
            _ if name.ends_with("read_only") => match truth(given) {
                Some(is_on) => (if is_on { "on" } else { "off" }).into(),
                None => fail!(BAD_ARGUMENT, "parameter \"{name}\" requires a Boolean value"),
            },
            _ => given.to_string(),
        };

        // Only the default can lift a session's read-only mode for good.
        let is_local = is_local || (name == "transaction_read_only" && value == "off");
        if name == "transaction_read_only" {
            self.values.remove(&name);
        }

        self.local.remove(&name);
        let scope = if is_local { &mut self.local } else { &mut self.values };
        scope.insert(name, value);
        Ok(())
    }

    pub fn end_transaction(&mut self) {
        self.local.clear();
    }

    pub fn all(&self) -> impl Iterator<Item = Setting> {
        KNOWN.iter().filter_map(|(name, ..)| self.get(name).ok())
    }

    pub fn reported(&self) -> Vec<Setting> {
        self.all().take(REPORTED).collect()
    }

    /// The schemas in which a name is looked for. They need not exist.
    pub fn search_path(&self) -> Vec<String> {
        let [path, user] = ["search_path", "session_authorization"]
            .map(|name| self.get(name).map(|setting| setting.value).unwrap_or_default());
        let schemas =
            path.split(',').map(|name| name.trim().trim_matches('"').to_lowercase().replace("$user", &user));
        schemas.filter(|name| !name.is_empty() && !name.starts_with("pg_")).take(SEARCH_PATH_MAX).collect()
    }

    pub fn note_super_user(&mut self, is_super_user: bool) {
        self.values.insert("is_superuser".into(), if is_super_user { "on" } else { "off" }.into());
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.get(name).is_ok_and(|setting| truth(&setting.value) == Some(true))
    }

    pub fn zone(&self) -> Zone {
        self.get("TimeZone").and_then(|setting| zone_of(&setting.value)).unwrap_or(Zone::UTC)
    }

    /// `None` if the session has set none.
    pub fn timeout_ms(&self) -> Option<u64> {
        self.get("statement_timeout")
            .ok()
            .filter(|setting| setting.value != "0")
            .and_then(|setting| milliseconds(&setting.value).ok())
            .filter(|ms| *ms > 0)
    }
}
