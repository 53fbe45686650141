//! The configs of share groups: the broker's defaults, and what one group has set.

use metadata::{Image, Resource};

pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// `group.share.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareConfig {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub members_max: usize,
    pub lock_ms: i32,
    pub deliveries_max: i16,
    /// The most offsets from a partition's start to its last lent record.
    pub window: i64,
    /// Of one broker.
    pub sessions_max: usize,
}

impl Default for ShareConfig {
    fn default() -> ShareConfig {
        ShareConfig {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            members_max: 200,
            lock_ms: 30_000,
            deliveries_max: 5,
            window: 2_000,
            sessions_max: 2_000,
        }
    }
}

/// Where a group begins in a partition that it has not read before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirstStart {
    #[default]
    Latest,
    Earliest,
    /// So many milliseconds ago.
    Ago(i64),
}

impl FirstStart {
    pub fn parse(text: &str) -> Option<FirstStart> {
        match text {
            "latest" => Some(FirstStart::Latest),
            "earliest" => Some(FirstStart::Earliest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(FirstStart::Ago),
        }
    }
}

/// An ISO 8601 duration as Java reads it, such as `P1DT2H` or `PT0.5S`, but not a negative one.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let body = text.strip_prefix('P').filter(|body| !body.is_empty() && !body.ends_with('T'))?;
    let (date, time) = body.split_once('T').unwrap_or((body, ""));

    let mut total_ms = 0.0;
    for (mut rest, units) in [(date, &[('D', 864e5)][..]), (time, &[('H', 36e5), ('M', 6e4), ('S', 1e3)])] {
        for (letter, unit_ms) in units {
            let Some((number, after)) = rest.split_once(*letter) else { continue };
            let is_plain = number.chars().all(|c| c.is_ascii_digit() || (c == '.' && *letter == 'S'));
            total_ms += number.parse::<f64>().ok().filter(|_| is_plain)? * unit_ms;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(total_ms as i64)
}

/// The configs that count for one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareSettings {
    pub config: ShareConfig,
    pub first_start: FirstStart,
    pub reads_committed: bool,
    pub refuses_renewal: bool,
    pub dead_letter_topic: Option<String>,
    /// Whether a dead letter has the record's key and value.
    pub copies_records: bool,
}

impl ShareSettings {
    pub fn of(image: &Image, group: &str, defaults: ShareConfig) -> ShareSettings {
        let own = image.configs.get(&Resource::Group(group.to_string()));
        let text = |name: &str| own.and_then(|own| own.get(name)).map_or("", String::as_str);
        let is = |name: &str, word: &str| text(name).eq_ignore_ascii_case(word);

        let config = ShareConfig {
            session_timeout_ms: text("share.session.timeout.ms")
                .parse()
                .unwrap_or(defaults.session_timeout_ms),
            heartbeat_interval_ms: (text("share.heartbeat.interval.ms").parse())
                .unwrap_or(defaults.heartbeat_interval_ms),
            lock_ms: text("share.record.lock.duration.ms").parse().unwrap_or(defaults.lock_ms),
            deliveries_max: text("share.delivery.count.limit").parse().unwrap_or(defaults.deliveries_max),
            window: text("share.partition.max.record.locks").parse().unwrap_or(defaults.window),
            ..defaults
        };
        ShareSettings {
            config,
            first_start: FirstStart::parse(text("share.auto.offset.reset")).unwrap_or_default(),
            reads_committed: is("share.isolation.level", "read_committed"),
            refuses_renewal: is("share.renew.acknowledge.enable", "false"),
            dead_letter_topic: Some(text(DEAD_LETTER_TOPIC))
                .filter(|name| !name.is_empty())
                .map(String::from),
            copies_records: is("errors.deadletterqueue.copy.record.enable", "true"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_java() {
        for (text, ms) in
            [("P2D", 172_800_000), ("pt1h30m", 5_400_000), ("P1DT0.5S", 86_400_500), ("PT0S", 0)]
        {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in ["", "P", "PT", "P1DT", "1H", "P1H", "PT-1S", "PT1.5H", "PT1S1M", "P1M", "PTS", "PT1e3S"]
        {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
