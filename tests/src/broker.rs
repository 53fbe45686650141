//! Configs of brokers that a test starts in its own process.

use lipno_broker::config::BrokerConfig;
use std::collections::BTreeMap;
use std::path::Path;

/// A broker with its data in `dir`, on free ports, and with the configs in `set`. If a key is set twice, the last value counts.
pub fn config(dir: &Path, set: &[(&str, &str)]) -> BrokerConfig {
    let dir = dir.to_str().expect("a temporary folder has a plain name");
    let own = [
        ("data.dir", dir),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("http.listeners", "127.0.0.1:0"),
        ("peer.listener", "127.0.0.1:0"),
        // The result of a test must not depend on how full the machine's disk is.
        ("lake.retention.hold.free.percent", "0"),
        ("lake.pause.free.percent", "0"),
    ];
    let all: BTreeMap<String, String> =
        own.iter().chain(set).map(|(k, v)| (k.to_string(), v.to_string())).collect();
    BrokerConfig::from_values(all).expect("a valid config")
}
