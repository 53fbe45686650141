//! Which topics, groups and configs of the source follow.

use crate::pattern::Pattern;
use metadata::MirrorSettings;
use metadata::registry::TOPIC as SCHEMAS_TOPIC;

/// Their effective values are copied, because the two clusters' defaults may differ.
const COPIED_CONFIGS: [&str; 11] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
    "compression.type",
];

/// A table's configs follow only if the source's topic sets them, so that a site without tables does not switch them off here.
pub fn is_copied_config(name: &str, is_set_on_topic: bool) -> bool {
    COPIED_CONFIGS.contains(&name) || (is_set_on_topic && name.starts_with("lake."))
}

pub struct Choice {
    topics: Option<Pattern>,
    groups: Option<Pattern>,
    takes_schemas: bool,
}

impl Choice {
    /// The error names the pattern that is wrong.
    pub fn new(settings: &MirrorSettings) -> Result<Choice, String> {
        let pattern = |flag: &str, text: &Option<String>| {
            text.as_deref()
                .map(Pattern::new)
                .transpose()
                .map_err(|why| format!("{flag} is no regular expression: {why}"))
        };

        Ok(Choice {
            topics: pattern("--topics", &settings.topics)?,
            groups: pattern("--groups", &settings.groups)?,
            takes_schemas: !settings.no_schemas,
        })
    }

    /// No pattern takes a broker's own topics, which describe the source and not this cluster.
    pub fn takes_topic(&self, name: &str) -> bool {
        match &self.topics {
            _ if name == SCHEMAS_TOPIC => self.takes_schemas,
            _ if name.starts_with("__") || name.starts_with("_lipno") => false,
            Some(pattern) => pattern.matches(name),
            None => !name.starts_with('_'),
        }
    }

    pub fn takes_group(&self, name: &str) -> bool {
        self.groups.as_ref().is_none_or(|pattern| pattern.matches(name))
    }
}

/// A Lipno describes a topic that it still copies with this config, whose value is the id of that topic's source.
pub const ORIGIN_CONFIG: &str = "mirror.source.cluster";

/// Refuses a topic that could close a circle of mirrors, in which no cluster takes writes. `origin` is its `ORIGIN_CONFIG`.
pub fn check_circle(origin: Option<&str>, own_cluster: &str, is_adoption: bool) -> Result<(), &'static str> {
    match origin {
        Some(origin) if origin == own_cluster => {
            Err("the source copies it from this cluster, which would be a circle; promote it there first")
        }
        Some(_) if is_adoption => {
            Err("it is a copy at the source, too, which may be a circle; promote it there first")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(topics: Option<&str>, no_schemas: bool) -> Vec<&'static str> {
        let settings =
            MirrorSettings { topics: topics.map(String::from), no_schemas, ..MirrorSettings::default() };
        let choice = Choice::new(&settings).unwrap();
        let all = ["orders", "orders.eu", "_private", "_schemas", "__consumer_offsets", "_lipno_audit"];
        all.into_iter().filter(|name| choice.takes_topic(name)).collect()
    }

    #[test]
    fn a_chain_of_mirrors_is_allowed_and_a_circle_is_not() {
        assert!(check_circle(None, "own", true).is_ok());
        assert!(check_circle(Some("third"), "own", false).is_ok());

        assert!(check_circle(Some("own"), "own", false).is_err());
        assert!(check_circle(Some("third"), "own", true).is_err());
    }

    #[test]
    fn patterns_match_whole_names_and_no_brokers_own_topic() {
        assert_eq!(taken(None, false), ["orders", "orders.eu", "_schemas"]);
        assert_eq!(taken(Some("orders"), false), ["orders", "_schemas"]);
        assert_eq!(taken(Some(".*"), true), ["orders", "orders.eu", "_private"]);
    }
}
