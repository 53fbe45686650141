//! Configs: Kafka's names for Kafka's, our own for ours, from files, the environment and flags.
//!
//! `definitions` has the tables of all configs, and `source` reads their values. The other modules are the typed results: `broker` for
//! the process, `listeners` and `net` for connections, `cluster`, `topic`, and `security` for TLS, logins and rights.
//!
//! Invariants:
//! - An unknown key is an error that names the nearest known one.
//! - A value that would change what clients see, but on which Lipno does not act, is refused. The exception is `lake.s3.*` without
//!   a bucket, of which the lake warns.
//! - Every topic config has a broker config as its default.

pub mod audit;
mod balance;
pub mod broker;
pub mod catalogs;
pub mod cluster;
pub mod console;
#[cfg(test)]
mod definition_test;
pub mod definitions;
pub mod dynamic;
pub mod first_users;
#[cfg(test)]
mod first_users_test;
pub mod group;
pub mod imports;
pub mod issuer;
pub mod lake;
pub mod listeners;
pub mod mirrors;
pub mod net;
mod prefixed;
pub mod schemas;
pub mod secret;
pub mod security;
#[cfg(test)]
mod security_test;
pub mod source;
pub mod sql;
pub mod topic;
#[cfg(test)]
mod topic_test;
pub mod transaction;

pub use broker::BrokerConfig;
pub use cluster::ClusterConfig;
pub use lake::LakeConfig;
pub use listeners::ListenerAddress;
pub use net::NetConfig;
pub use secret::Secret;
pub use topic::{TopicConfig, TopicDefaults};
pub use transaction::TransactionConfig;

use crate::log_text::logged;

/// Kafka's config types, as DescribeConfigs numbers them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
    Password = 9,
}

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Kind::Bool => "true or false",
            Kind::String => "text",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Double => "double",
            Kind::List => "list",
            Kind::Password => "password",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("unknown config '{key}'{}", nearest.as_ref().map(|n| format!("; did you mean '{n}'?")).unwrap_or_default())]
    Unknown { key: String, nearest: Option<String> },
    #[error("{key}={value}: {why}")]
    Invalid { key: String, value: String, why: String },
    #[error("{0}")]
    File(String),
    /// All errors at once, so that the operator need not find them one restart at a time.
    #[error("{} configs cannot be used:{}", .0.len(), .0.iter().map(|e| format!("\n  {e}")).collect::<String>())]
    Several(Vec<ConfigError>),
}

impl ConfigError {
    // Keys and values are escaped and shortened, because they may come from a client. Secrets are hidden, because messages are
    // logged.
    pub fn invalid(key: &str, value: &str, why: impl Into<String>) -> ConfigError {
        let value = if is_secret(key) { secret::HIDDEN.into() } else { logged(value) };
        ConfigError::Invalid { key: logged(key), value, why: why.into() }
    }

    /// One error for all of them, each once.
    pub fn all(errors: Vec<ConfigError>) -> Option<ConfigError> {
        let mut once: Vec<ConfigError> = Vec::new();
        for e in errors {
            if !once.contains(&e) {
                once.push(e);
            }
        }
        match once.len() {
            0 | 1 => once.pop(),
            _ => Some(ConfigError::Several(once)),
        }
    }

    pub fn unknown<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> ConfigError {
        ConfigError::Unknown { key: logged(key), nearest: nearest(key, known) }
    }
}

/// Whether the value of this config must not be shown.
pub fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    match broker::definition(&key) {
        Some(d) => d.kind == Kind::Password,
        None => {
            ["password", "secret", "jaas", "credential", "keystore.key"].iter().any(|word| key.contains(word))
        }
    }
}

const COMPARED_MAX: usize = 128;

/// The known name with the smallest edit distance, if it is at all near.
pub fn nearest<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    // The comparison is quadratic in the length, and such a long name is no typo.
    if key.len() > COMPARED_MAX {
        return None;
    }
    let (best, distance) = known.map(|k| (k, strsim::levenshtein(key, k))).min_by_key(|(_, d)| *d)?;
    (distance <= key.len().div_ceil(3).max(2)).then(|| best.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_found() {
        let known = ["retention.ms", "retention.bytes", "segment.bytes"];
        assert_eq!(nearest("retention.m", known.into_iter()).as_deref(), Some("retention.ms"));
        assert_eq!(nearest("retention.byte", known.into_iter()).as_deref(), Some("retention.bytes"));
        assert_eq!(nearest("zzz", known.into_iter()), None);
        assert_eq!(nearest(&"retention.ms".repeat(20), known.into_iter()), None);
    }
}
