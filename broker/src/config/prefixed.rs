//! The values of TLS and SASL configs for one listener: `listener.name.<name>.<key>`, or else `<key>`.
//!
//! Invariant: every such config that is set is used by a listener, named in the log or refused, so that nobody trusts a setting
//! that does nothing.
//!
//! Used by `config::security`.

use super::ConfigError;
use super::broker::{definition, known_keys};
use super::source::Values;
use std::collections::BTreeSet;

const PREFIX: &str = "listener.name.";

/// What only Kafka's brokers need to call each other. Lipno's prove the cluster's secret instead.
const BETWEEN_BROKERS: [&str; 4] = [
    "sasl.mechanism.inter.broker.protocol",
    "sasl.mechanism.controller.protocol",
    "ssl.endpoint.identification.algorithm",
    "sasl.jaas.file",
];

/// Classes that decide who gets in, and as whom.
const CLASSES: [&str; 3] =
    ["principal.builder.class", "sasl.server.callback.handler.class", "ssl.engine.factory.class"];

/// Whether two keys of listeners mean the same. A variable's name cannot tell `_` and `-` from a dot.
pub(super) fn is_same(a: &str, b: &str) -> bool {
    let plain = |key: &str| key.to_lowercase().replace(['_', '-'], ".");
    a.starts_with(PREFIX) && plain(a) == plain(b)
}

/// All TLS and SASL configs that are set.
pub(super) struct Prefixed {
    values: Values,
    asked: BTreeSet<String>,
}

impl Prefixed {
    /// `own` are all values that have a definition, `others` the TLS and SASL configs without one.
    pub fn new(own: &Values, mut others: Values) -> Prefixed {
        let is_ours =
            |key: &str| ["ssl.", "sasl.", "connections.max.reauth."].iter().any(|p| key.starts_with(p));
        others.extend(own.iter().filter(|(key, _)| is_ours(key)).map(|(k, v)| (k.clone(), v.clone())));
        Prefixed { values: others, asked: BETWEEN_BROKERS.map(String::from).into() }
    }

    /// The value for all listeners.
    pub fn general(&mut self, key: &str) -> Option<String> {
        self.asked.insert(key.into());
        self.values.get(key).map(|value| value.trim().to_string())
    }

    /// The key behind this listener's prefix as it is spelled, if it is set.
    pub fn key(&self, listener: &str, key: &str) -> Option<String> {
        let exact = format!("{PREFIX}{listener}.{key}").to_lowercase();
        self.values.keys().filter(|k| is_same(k, &exact)).max_by_key(|k| **k == exact).cloned()
    }

    /// The value behind this listener's prefix.
    pub fn own(&mut self, listener: &str, key: &str) -> Option<String> {
        let spelled = self.key(listener, key)?;
        self.general(&spelled)
    }

    /// The value that applies to this listener: its own, or else the general one.
    pub fn get(&mut self, listener: &str, key: &str) -> Option<String> {
        self.own(listener, key).or(self.general(key))
    }

    fn idle(&self) -> impl Iterator<Item = (&String, &String)> {
        self.values.iter().filter(|(key, value)| !self.asked.contains(*key) && !value.trim().is_empty())
    }

    /// Names what no listener has asked for.
    pub fn remark(&self) -> Option<String> {
        let idle: Vec<&str> = self.idle().map(|(key, _)| key.as_str()).collect();
        (!idle.is_empty())
            .then(|| format!("without effect, because no listener uses them: {}", idle.join(", ")))
    }

    /// Unused configs that a broker with TLS or SASL must refuse: custom classes, and typos outside Kafka's own files and
    /// variables.
    pub fn mistakes(&self, of_kafka: &BTreeSet<String>) -> Vec<ConfigError> {
        let is_known = |key: &str| {
            let mut ends = std::iter::successors(Some(key), |k| Some(k.split_once('.')?.1));
            ends.any(|end| definition(end).is_some() || super::source::kafka::names().any(|name| name == end))
        };
        let mistake = |(key, value): (&String, &String)| {
            if CLASSES.iter().any(|c| key.ends_with(c)) && !value.trim().starts_with("org.apache.kafka.") {
                return Some(ConfigError::invalid(key, value, super::source::kafka::NO_RULES));
            }
            (!of_kafka.contains(key) && !is_known(key)).then(|| ConfigError::unknown(key, known_keys()))
        };
        self.idle().filter_map(mistake).collect()
    }
}
