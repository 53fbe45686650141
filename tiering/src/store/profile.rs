//! Reads the profiles that AWS's own tools keep in `~/.aws`.
//!
//! ```text
//! credentials            config
//! [default]              [profile work]
//! aws_access_key_id=…    region=eu-central-1
//!                        s3 =
//!                          addressing_style = path      (the key `s3.addressing_style`)
//! ```
//!
//! Invariant: a file that is missing or cannot be read counts as empty.

use super::settings::Environment;
use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

/// Largest file, and largest answer of a program, that is looked at.
pub(super) const BYTES_MAX: u64 = 1 << 20;

/// The rules by which profiles are read and a source of keys is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyRules {
    /// Those of boto3 and the AWS CLI.
    Aws,
    /// Those of earlier brokers, by which running clusters have their identities.
    Earlier,
}

pub(super) type Section = BTreeMap<String, String>;

/// Both files, by the names of their sections.
pub(super) struct Profiles {
    /// The profile that the environment names, or `default`.
    pub chosen: String,
    credentials: BTreeMap<String, Section>,
    config: BTreeMap<String, Section>,
}

/// What the files say of one profile.
#[derive(Clone, Copy)]
pub(super) struct Profile<'a> {
    pub credentials: Option<&'a Section>,
    pub config: Option<&'a Section>,
}

impl<'a> Profile<'a> {
    pub fn get(self, key: &str) -> Option<&'a str> {
        self.credentials
            .into_iter()
            .chain(self.config)
            .find_map(|section| section.get(key))
            .map(String::as_str)
    }
}

/// The error names the file.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_string(&mut text));
    read.map(|_| text).map_err(|e| format!("{}: {e}", path.display()))
}

impl Profiles {
    pub fn read(env: &Environment, rules: KeyRules) -> Profiles {
        let text = |variable: &str, default: &str| {
            let path = match (env.get(variable), rules) {
                (Some(path), KeyRules::Earlier) => path.into(),
                (path, _) => env.path(path.unwrap_or(default)),
            };
            if path.is_file() { read_text(&path).unwrap_or_default() } else { String::new() }
        };
        let credentials = text("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials");
        let config = text("AWS_CONFIG_FILE", "~/.aws/config");

        let fallback = env.get("AWS_DEFAULT_PROFILE").filter(|_| rules == KeyRules::Aws);
        Profiles {
            chosen: env.get("AWS_PROFILE").or(fallback).unwrap_or("default").to_string(),
            credentials: sections(&credentials, "", rules),
            config: sections(&config, "profile ", rules),
        }
    }

    pub fn profile(&self, name: &str) -> Profile<'_> {
        Profile { credentials: self.credentials.get(name), config: self.config.get(name) }
    }

    /// A setting of the chosen profile.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.profile(&self.chosen).get(key)
    }

    /// A section of the config file such as `[services local]`.
    pub fn section(&self, kind: &str, name: &str) -> Option<&Section> {
        self.config.get(&format!("{kind} {name}"))
    }
}

/// Parses a file. Sections lose `prefix` from their names.
fn sections(text: &str, prefix: &str, rules: KeyRules) -> BTreeMap<String, Section> {
    let is_aws = rules == KeyRules::Aws;
    let mut all = BTreeMap::<String, Section>::new();
    let mut section = String::new();
    // A line that is indented more than the last key belongs to that key.
    let mut last_key = String::new();
    let mut last_indent = usize::MAX;

    for whole in text.lines() {
        let line = whole.trim_start();
        let indent = whole.len() - line.len();
        if line.starts_with(['#', ';']) || (indent > 0 && !is_aws) {
            continue;
        }

        if let Some(name) = line.strip_prefix('[').filter(|_| indent <= last_indent) {
            let name =
                Vec::from_iter(name.split(']').next().unwrap_or_default().split_whitespace()).join(" ");
            let name = name.strip_prefix(prefix).unwrap_or(&name);
            section = name.trim_matches(|c| is_aws && matches!(c, '"' | '\'')).to_string();
            last_indent = usize::MAX;
            continue;
        }

        let Some((key, value)) = line.split_once(|c| c == '=' || (is_aws && c == ':')) else { continue };
        let mut key = if is_aws { key.trim().to_ascii_lowercase() } else { key.trim().to_string() };
        if indent > last_indent {
            key = format!("{last_key}.{key}");
        } else {
            last_key.clone_from(&key);
            last_indent = indent;
        }

        let value = value.split(" #").next().unwrap_or_default().trim();
        if !value.is_empty() {
            all.entry(section.clone()).or_default().insert(key, value.to_string());
        }
    }
    all
}
