//! What becomes of each Apache Kafka config that Lipno does not have.
//!
//! Invariants:
//! - A config that says what Lipno does anyway is accepted.
//! - Configs that would change what clients see are refused, all in one message.
//! - Pure tuning configs are named in one warning.
//!
//! Called by `config::broker` before values are parsed, and by `dynamic` for a running broker.

use super::Values;
use crate::config::ConfigError;
use crate::config::broker::{definition, known_keys};
use crate::config::definitions::{Allowed, unsupported};
use crate::config::dynamic::COLD_READ_RATE;
use crate::config::topic::words;
use std::collections::{BTreeMap, BTreeSet};

/// What becomes of a config.
#[derive(Clone, Copy)]
enum Fate {
    /// Lipno does just this; another value is refused with the reason.
    Only(&'static str, &'static str),
    /// Refused with the reason, unless it is empty.
    Refused(&'static str),
    /// A list that must contain these words; otherwise it is refused with the reason.
    With(&'static [&'static str], &'static str),
    /// Describes the cluster, and is taken without a remark. `cluster` and `listeners` read what concerns them.
    Cluster,
    /// May concern TLS or SASL: `prefixed` decides.
    Security,
    /// Has nothing to act on here.
    Tuning,
}

use Fate::{Cluster, Only, Refused, Security, Tuning, With};

pub(crate) const NO_RULES: &str = "classes cannot be loaded: Lipno has no JVM";

/// The configs of Kafka 4.3 that Lipno lacks, and those of Kafka 3 that are still in use. A name that ends with a dot is a
/// prefix; the longest match wins.
static FATES: &[(&str, Fate)] = &[
    ("add.partitions.to.txn.", Tuning),
    ("alter.config.policy.class.name", Refused(NO_RULES)),
    ("alter.config.policy.kraft.compatibility.enable", Tuning),
    ("alter.log.dirs.", Tuning),
    ("auto.include.jmx.reporter", Tuning),
    ("background.threads", Tuning),
    ("broker.id.generation.enable", Tuning),
    ("client.quota.callback.class", Refused(NO_RULES)),
    ("config.providers", Tuning),
    ("control.plane.listener.name", Tuning),
    ("controlled.shutdown.", Tuning),
    ("controller.", Tuning),
    ("controller.listener.names", Cluster),
    ("controller.quorum.bootstrap.servers", Cluster),
    ("cordoned.log.dirs", Refused("log dirs cannot be closed to new partitions in this version")),
    ("create.topic.policy.class.name", Refused(NO_RULES)),
    ("delegation.token.", Tuning),
    ("delete.records.purgatory.", Tuning),
    ("delete.topic.enable", Only("true", "topics can always be deleted")),
    ("early.start.listeners", Tuning),
    ("eligible.leader.replicas.enable", Tuning),
    ("fetch.purgatory.", Tuning),
    ("follower.fetch.last.tiered.offset.enable", Tuning),
    ("follower.replication.throttled.rate", Tuning),
    ("group.consumer.assignment.", Tuning),
    ("group.consumer.assignor.offload.enable", Tuning),
    ("group.consumer.max.assignment.", Tuning),
    ("group.consumer.min.assignment.", Tuning),
    ("group.coordinator.", Tuning),
    (
        "group.coordinator.rebalance.protocols",
        With(&["classic", "consumer"], "groups of all protocols are always served"),
    ),
    ("group.share.", Tuning),
    ("group.streams.", Tuning),
    ("initial.broker.registration.timeout.ms", Tuning),
    ("inter.broker.listener.name", Cluster),
    ("inter.broker.protocol.version", Tuning),
    ("internal.", Tuning),
    ("kafka.metrics.", Tuning),
    ("leader.imbalance.", Tuning),
    ("leader.replication.throttled.rate", Tuning),
    ("listener.name.", Security),
    ("listener.security.protocol.map", Cluster),
    ("log.cleaner.enable", Only("true", "topics with cleanup.policy=compact are always compacted")),
    ("log.cleaner.io.", Tuning),
    ("log.cleaner.threads", Tuning),
    ("log.dir.failure.timeout.ms", Tuning),
    ("log.flush.offset.checkpoint.interval.ms", Tuning),
    ("log.flush.scheduler.interval.ms", Tuning),
    ("log.flush.start.offset.checkpoint.interval.ms", Tuning),
    ("log.initial.task.delay.ms", Tuning),
    ("log.message.downconversion.enable", Tuning),
    ("log.message.format.version", Tuning),
    ("log.message.timestamp.difference.max.ms", Tuning),
    ("log.roll.jitter.hours", Tuning),
    ("max.connections.per.ip.overrides", Refused("max.connections.per.ip is the bound of every address")),
    ("max.request.partition.size.limit", Tuning),
    ("metadata.", Tuning),
    ("metric.reporters", Tuning),
    ("metrics.", Tuning),
    ("num.io.threads", Tuning),
    ("num.recovery.threads.per.data.dir", Tuning),
    ("num.replica.", Tuning),
    ("offsets.", Tuning),
    ("password.encoder.", Tuning),
    ("principal.builder.class", Security),
    ("process.roles", Cluster),
    ("producer.id.expiration.check.interval.ms", Tuning),
    ("producer.purgatory.", Tuning),
    ("queued.max.requests", Tuning),
    ("quota.", Tuning),
    ("remote.", Tuning),
    ("replica.", Tuning),
    ("replication.quota.", Tuning),
    ("request.timeout.ms", Tuning),
    ("reserved.broker.max.id", Tuning),
    ("sasl.", Security),
    ("security.inter.broker.protocol", Cluster),
    ("security.providers", Tuning),
    ("server.max.startup.time.ms", Tuning),
    ("share.", Tuning),
    ("share.coordinator.state.topic.min.isr", Cluster),
    ("share.coordinator.state.topic.replication.factor", Cluster),
    ("socket.connection.setup.", Tuning),
    ("socket.listen.backlog.size", Tuning),
    ("ssl.", Security),
    ("telemetry.max.bytes", Tuning),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", Tuning),
    ("transaction.state.log.", Tuning),
    ("transaction.two.phase.commit.enable", Only("false", "transactions of two phases are not supported")),
    ("unclean.leader.election.interval.ms", Tuning),
    ("unstable.", Tuning),
    (
        "zookeeper.",
        Refused("Lipno has no ZooKeeper: remove it, and name the brokers in controller.quorum.voters"),
    ),
];

fn fate(key: &str) -> Option<Fate> {
    let fits = |name: &str| name == key || (name.ends_with('.') && key.starts_with(name));
    FATES.iter().filter(|(name, _)| fits(name)).max_by_key(|(name, _)| name.len()).map(|(_, fate)| *fate)
}

/// What to set for a limit that has no effect here. These are not refused, because brokers run with them.
fn instead_of(key: &str) -> Option<&'static str> {
    if key == "log.message.timestamp.difference.max.ms" {
        return Some("log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms");
    }
    if key.ends_with(".replication.throttled.rate") {
        return Some("it while the broker runs, with kafka-configs");
    }
    let rest = key.strip_prefix("listener.name.")?;
    ["max.connections", "max.connection.creation.rate"].into_iter().find(|limit| rest.ends_with(*limit))
}

/// The names of all broker configs of Kafka's.
pub fn names() -> impl Iterator<Item = &'static str> {
    include_str!("kafka_names.txt").lines().filter(|line| !line.starts_with('#'))
}

/// The config of Kafka's or Lipno's that a key is, or that it sets for one listener or mechanism.
fn name_in(key: &str) -> Option<&'static str> {
    let is_prefixed = key.starts_with("listener.name.");
    let fits = |name: &&str| {
        key.strip_suffix(name).is_some_and(|rest| rest.is_empty() || (is_prefixed && rest.ends_with('.')))
    };
    names().chain(known_keys()).filter(fits).max_by_key(|name| name.len())
}

/// Why a config cannot be set while the broker runs, as words to follow its key; `None` if neither Kafka nor Lipno has it.
pub fn why_not_dynamic(key: &str) -> Option<String> {
    const AT_START: &str = "is read at the start only: set it in the broker's file and start it again";
    let name = name_in(if key.starts_with("config.providers.") { "config.providers" } else { key })?;
    let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    let is_own = known_keys().any(|own| own == name) || RENAMED.iter().any(|(old, _)| *old == name);
    let is_class = name.ends_with(".class") || name.ends_with(".class.name") || name.ends_with(".reporters");
    Some(match (instead_of(key), fate(name)) {
        (Some(other), _) => format!("is not enforced: set {other}"),
        _ if begins(&["ssl.keystore.location", "ssl.truststore.location", "ssl.crl.location"]) => {
            "need not be set to reload its files, because the broker reads them again every 10 s and at SIGHUP. Another path \
             is read at the start only"
                .into()
        }
        _ if name == "sasl.jaas.config" => {
            "is read at the start only: change users with `lipno user`, or with kafka-configs --entity-type users".into()
        }
        _ if is_own || name == "config.providers" => AT_START.into(),
        _ if is_class => format!("has no effect, because {NO_RULES}"),
        _ if begins(&["sasl.kerberos.", "delegation.token."]) => {
            "has no effect, because Lipno has no Kerberos or delegation tokens".into()
        }
        _ if begins(&["sasl.oauthbearer.", "sasl.login."]) => {
            "has no counterpart in Lipno, whose brokers only check tokens and ask for none".into()
        }
        _ if begins(&["sasl.mechanism."]) => "has no effect, because brokers prove the cluster's secret to each other".into(),
        (_, Some(Only(_, why) | With(_, why) | Refused(why))) => format!("cannot be set: {why}"),
        (_, Some(Security)) => "has no effect, because it tunes Java's TLS, and Lipno has no JVM".into(),
        (_, Some(Tuning)) => "has no counterpart in Lipno, so it would change nothing".into(),
        (_, Some(Cluster) | None) => AT_START.into(),
    })
}

/// Whether a value may be shown. Tuning is known by prefix only, so any text in it may be a private key or a plugin's token.
fn is_public(key: &str, text: &str, fate: Fate) -> bool {
    let is_plain = text.parse::<f64>().is_ok() || text.to_ascii_lowercase().parse::<bool>().is_ok();
    let is_key = key.ends_with("key") || key.ends_with("token");
    !crate::config::is_secret(key) && !is_key && (is_plain || !matches!(fate, Tuning | Security))
}

/// Old names of configs, and today's.
const RENAMED: &[(&str, &str)] = &[("broker.id", "node.id"), ("log.dir", "log.dirs")];

/// Gives the configs of one source their current names. If it has both names, the current one wins, as in Kafka.
pub fn rename(values: &mut Values) {
    for (old, new) in RENAMED {
        if let Some(value) = values.remove(*old) {
            values.entry((*new).to_string()).or_insert(value);
        }
    }
}

/// The value here for a number that Kafka takes beyond Lipno's range.
fn nearest_number(key: &str, n: i64) -> Option<i64> {
    match key {
        // These mean "no limit".
        "log.retention.bytes" | "log.retention.ms" | "connections.max.idle.ms" if n < 0 => Some(-1),
        "queued.max.request.bytes" if n <= 0 => Some(-1),
        "socket.request.max.bytes"
        | "queued.max.request.bytes"
        | "log.cleaner.backoff.ms"
        | "log.cleaner.dedupe.buffer.size"
        | "log.retention.check.interval.ms"
        | "offsets.retention.check.interval.ms"
        | "fetch.max.bytes"
        | "replica.fetch.max.bytes"
        | "replica.fetch.response.max.bytes"
        | "broker.session.timeout.ms"
        | "leader.imbalance.check.interval.seconds"
            if n > 0 || (n == 0 && key == "log.cleaner.backoff.ms") =>
        {
            match definition(key)?.allowed {
                Allowed::Range(lo, hi) | Allowed::MinusOneOr(lo, hi) => Some(n.max(lo).min(hi)),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Takes a limit on reads from tables out of `values` if it is no valid one, and returns the warning. Kafka refuses such a value,
/// but released versions of Lipno ignored this config and started.
fn drop_invalid_read_rate(values: &mut Values) -> Option<String> {
    let why = definition(COLD_READ_RATE)?.allowed.number(values.get(COLD_READ_RATE)?.trim()).err()?;
    let text = values.remove(COLD_READ_RATE)?;
    Some(format!("{}. It is ignored and sets no limit", ConfigError::invalid(COLD_READ_RATE, &text, why)))
}

/// Takes the topic defaults that ask for a feature that Lipno lacks out of `values`, and returns the warnings. A topic refuses such
/// a value, but released versions of Lipno started with it in the broker's file.
fn drop_unsupported_defaults(values: &mut Values) -> Vec<String> {
    let mut warnings = Vec::new();
    for definition in unsupported::OF_TOPICS {
        for key in [definition.broker_name, definition.name] {
            if let Some(Err(ConfigError::Invalid { value, why, .. })) =
                values.get(key).map(|v| definition.check(v))
            {
                values.remove(key);
                warnings.push(format!("{}. It is ignored", ConfigError::invalid(key, &value, why)));
            }
        }
    }
    warnings
}

/// What Kafka's configs said, beside Lipno's own.
#[derive(Debug, Default)]
pub struct Taken {
    /// Kafka's configs of the cluster, which are read together with `listeners`.
    pub cluster: Values,
    /// Those of single listeners, and of TLS and SASL without a definition here.
    pub security: Values,
    /// Kafka's configs that were set; without the value where it may be a secret.
    pub shown: BTreeMap<String, Option<String>>,
    /// What cannot be done; reported when all configs were looked at.
    pub refused: Vec<ConfigError>,
    /// For the log, once it starts.
    pub remarks: Vec<String>,
}

/// Takes everything out of `values` that is not Lipno's. A name that neither Lipno nor Kafka knows is refused, unless it comes
/// from Kafka's own files and variables (`of_kafka`), because Kafka ignores such names.
pub fn take(values: &mut Values, of_kafka: &BTreeSet<String>) -> Taken {
    let known: BTreeSet<&str> = known_keys().collect();
    let foreign: Vec<String> = values.keys().filter(|k| !known.contains(k.as_str())).cloned().collect();
    let mut out = Taken::default();
    let (mut idle, mut unknown) = (Vec::new(), Vec::new());
    for key in foreign {
        let value = values.remove(&key).unwrap_or_default();
        let text = value.trim();
        let refuse = |why| ConfigError::invalid(&key, text, why);
        if let Some(fate) = fate(&key) {
            out.shown.insert(key.clone(), is_public(&key, text, fate).then(|| text.to_string()));
        }
        match fate(&key) {
            Some(Cluster) => drop(out.cluster.insert(key, value)),
            Some(Security) if instead_of(&key).is_none() => drop(out.security.insert(key, value)),
            Some(Tuning | Security) => match instead_of(&key) {
                Some(other) => out.remarks.push(format!("the limit {key} is not enforced: set {other}")),
                None => idle.push(key),
            },
            Some(_) if text.is_empty() => {}
            Some(Only(only, _)) if text.eq_ignore_ascii_case(only) => {}
            Some(With(needed, _))
                if needed.iter().all(|w| words(text).any(|t| t.eq_ignore_ascii_case(w))) => {}
            Some(Only(_, why) | With(_, why) | Refused(why)) => out.refused.push(refuse(why)),
            // The lines of a private key look like this if the backslashes at their ends are missing.
            None if of_kafka.contains(&key) && key.len() >= 40 && !key.contains('.') => {
                unknown.push(crate::config::secret::HIDDEN.into())
            }
            None if of_kafka.contains(&key) => unknown.push(key),
            None => out.refused.push(ConfigError::unknown(&key, known_keys())),
        }
    }
    for (key, value) in values.iter_mut().filter(|(key, _)| of_kafka.contains(key.as_str())) {
        if let Ok(n) = value.trim().parse::<i64>()
            && let Some(near) = nearest_number(key, n).filter(|near| *near != n)
        {
            out.remarks.push(format!("{key}={n} is taken as {near}, the nearest that Lipno has"));
            *value = near.to_string();
        }
    }
    out.remarks.extend(drop_invalid_read_rate(values));
    out.remarks.extend(drop_unsupported_defaults(values));
    if !idle.is_empty() {
        out.remarks.push(format!("without effect, because Lipno has no counterpart: {}", idle.join(", ")));
    }
    if !unknown.is_empty() {
        let names = unknown.join(", ");
        out.remarks.push(format!("ignored, because neither Kafka nor Lipno has such configs: {names}"));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Values {
        pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
    }

    #[test]
    fn every_config_of_kafka_has_a_fate() {
        let known: BTreeSet<&str> = known_keys().collect();
        let names: Vec<&str> = names().collect();
        assert!(names.len() > 350, "{}", names.len());
        let is_renamed = |n: &str| RENAMED.iter().any(|(old, _)| *old == n);
        let lost: Vec<&&str> =
            names.iter().filter(|n| !known.contains(**n) && fate(n).is_none() && !is_renamed(n)).collect();
        assert!(lost.is_empty(), "{lost:?}");
        let both: Vec<&str> = FATES.iter().map(|(n, _)| *n).filter(|n| known.contains(n)).collect();
        assert!(both.is_empty(), "{both:?} are Lipno's own");
    }

    #[test]
    fn what_is_true_here_is_taken() {
        let mut v = values(&[
            ("delete.topic.enable", "true"),
            ("log.cleaner.enable", "True"),
            ("group.coordinator.rebalance.protocols", "classic,consumer,streams"),
            ("num.io.threads", "8"),
            ("queued.max.requests", "5"),
            ("num.partitions", "3"),
            ("process.roles", "broker,controller"),
        ]);
        let taken = take(&mut v, &BTreeSet::new());
        assert_eq!(v, values(&[("num.partitions", "3")]));
        assert_eq!(taken.cluster, values(&[("process.roles", "broker,controller")]));
        assert!(taken.refused.is_empty(), "{:?}", taken.refused);
        assert_eq!(taken.remarks.len(), 1);
        assert!(taken.remarks[0].ends_with(": num.io.threads, queued.max.requests"), "{:?}", taken.remarks);
    }

    #[test]
    fn what_would_change_behaviour_is_refused_at_once() {
        let pairs = [
            ("delete.topic.enable", "false"),
            ("zookeeper.connect", "z:2181"),
            ("group.coordinator.rebalance.protocols", "classic"),
        ];
        let refused = take(&mut values(&pairs), &BTreeSet::new()).refused;
        let message = ConfigError::all(refused).unwrap().to_string();
        assert!(pairs.iter().all(|(k, v)| message.contains(&format!("{k}={v}: "))), "{message}");
    }

    #[test]
    fn a_refusal_tells_no_secrets() {
        for key in ["zookeeper.ssl.keystore.password", "password.encoder.secret", "sasl.jaas.config"] {
            let refused = ConfigError::invalid(key, "hunter2", "is refused").to_string();
            assert_eq!(refused, format!("{key}=[hidden]: is refused"));
        }
        let mut v = values(&[("zookeeper.ssl.keystore.password", "hunter2")]);
        let refused = ConfigError::all(take(&mut v, &BTreeSet::new()).refused).unwrap().to_string();
        assert!(refused.starts_with("zookeeper.ssl.keystore.password=[hidden]: "), "{refused}");
    }

    #[test]
    fn an_unknown_name_is_passed_over_only_where_kafka_does() {
        let strange = || values(&[("confluent.metrics.enable", "true")]);
        let refused = ConfigError::all(take(&mut strange(), &BTreeSet::new()).refused).unwrap();
        assert!(refused.to_string().contains("unknown config"));
        let of_kafka = strange().into_keys().collect();
        let taken = take(&mut strange(), &of_kafka);
        assert!(taken.remarks[0].ends_with(": confluent.metrics.enable"), "{:?}", taken.remarks);
    }

    #[test]
    fn old_names() {
        let mut v = values(&[("broker.id", "3"), ("log.dir", "/old"), ("log.dirs", "/new")]);
        rename(&mut v);
        assert_eq!(v, values(&[("node.id", "3"), ("log.dirs", "/new")]));
    }
}
