//! What the topic APIs share: names, assignments, creation.

use crate::broker::Broker;
use crate::config::topic::{self, LakeMode};
use crate::error_of::{of_metadata, of_refusal};
use crate::limits;
use crate::request::leader_hint::NEWS_WAIT;
use metadata::{Command, Image, Outcome, Resource};
use protocol::ids::{BrokerId, TopicId};
use protocol::{ErrorCode, Str};
use rules::cluster::placement;
use std::collections::{BTreeMap, BTreeSet};

/// An error for one topic: code and text.
pub type Failed = (ErrorCode, String);

/// The bytes of one partition in a listing, including its share of the topic's entry.
pub const LISTED_BYTES: usize = 64;

/// After so long without a quorum, proposals fail at once. Otherwise a request would wait again for each of its topics.
const NO_QUORUM_MS: u64 = 10_000;

/// About the bytes that it takes to list the partitions of the cluster, or to look at each.
pub fn listing_bytes(broker: &Broker) -> usize {
    broker.metadata.image().sums.partitions * LISTED_BYTES
}

/// An error of `Access`, with its text.
pub fn refused(code: ErrorCode) -> Failed {
    let is_unknown = matches!(code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID);
    // Scripts look for these two words in what Kafka's tools print.
    (code, if is_unknown { "this topic does not exist" } else { "Authorization failed." }.to_string())
}

/// Why a mirrored topic takes no records or partitions from clients.
#[cold]
pub fn mirrored(mirror: &str) -> String {
    format!(
        "the mirror {mirror} copies this topic from another cluster; `lipno mirror promote` makes it writable"
    )
}

/// NONE for a success.
pub fn code_of<T>(result: &Result<T, Failed>) -> ErrorCode {
    result.as_ref().err().map_or(ErrorCode::NONE, |(code, _)| *code)
}

/// Kafka's rule for topic names.
pub fn check_name(name: &str) -> Result<(), Failed> {
    let bad = |why: &str| Err((ErrorCode::INVALID_TOPIC_EXCEPTION, why.to_string()));
    if name.is_empty() || name == "." || name == ".." {
        return bad("a topic's name must not be empty, '.' or '..'");
    }
    if name.len() > limits::TOPIC_NAME_MAX {
        return bad("a topic's name has at most 249 characters");
    }
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        return bad("a topic's name has only letters, digits, '.', '_' and '-'");
    }
    if name.contains('.')
        && [registry::TOPIC, crate::security::VIEWS_TOPIC, crate::security::IMPORTS_TOPIC]
            .contains(&name.replace('.', "_").as_str())
    {
        return bad("the name collides with that of an internal topic");
    }
    Ok(())
}

pub fn check_partition_count(n: i32) -> Result<(), Failed> {
    if (1..=limits::PARTITIONS_MAX).contains(&n) {
        return Ok(());
    }
    let why = format!("a topic has 1 to {} partitions, not {n}", limits::PARTITIONS_MAX);
    Err((ErrorCode::INVALID_PARTITIONS, why))
}

/// Whether a new topic with these configs gets a table.
pub fn gets_table(broker: &Broker, configs: Option<&BTreeMap<String, String>>) -> bool {
    topic::effective(&broker.live.load().topic_defaults, configs).lake_mode == LakeMode::Copy
}

/// Replicas for `count` new partitions. A `factor` of -1 is the cluster's default.
pub fn assignment(
    broker: &Broker,
    count: i32,
    factor: i16,
    has_table: bool,
) -> Result<Vec<Vec<BrokerId>>, Failed> {
    check_partition_count(count)?;
    let image = broker.metadata.image();
    let factor = if factor == -1 { broker.replication_factor(&image) } else { factor };
    let bad = |why: String| (ErrorCode::INVALID_REPLICATION_FACTOR, why);
    let factor = usize::try_from(factor)
        .map_err(|_| bad(format!("replication factor {factor}: it must be at least 1")))?;
    placement::place(&image, count as usize, factor, has_table).map_err(|e| bad(e.to_string()))
}

/// The brokers that a client names for one partition, if they are distinct brokers of the cluster.
pub fn different_brokers(image: &Image, named: &[i32]) -> Result<Vec<BrokerId>, Failed> {
    let bad = |why: String| Err((ErrorCode::INVALID_REPLICA_ASSIGNMENT, why));
    let mut replicas = Vec::new();
    for id in named.iter().map(|id| BrokerId(*id)) {
        if !image.registered().any(|(known, _)| known == id) {
            return bad(format!("there is no broker {}", id.0));
        }
        if replicas.contains(&id) {
            return bad(format!("broker {} is named twice for one partition", id.0));
        }
        replicas.push(id);
    }
    Ok(replicas)
}

/// The replicas that a client names for a new partition: `factor` different brokers of the cluster, one of them live.
pub fn named_replicas(image: &Image, named: &[i32], factor: usize) -> Result<Vec<BrokerId>, Failed> {
    let bad = |why: String| Err((ErrorCode::INVALID_REPLICA_ASSIGNMENT, why));
    let replicas = different_brokers(image, named)?;
    if !replicas.iter().any(|id| image.is_live(*id)) {
        return bad("each partition needs a replica on a live broker".into());
    }
    if replicas.len() != factor {
        return bad(format!("each partition of this topic needs {factor} replicas, not {}", replicas.len()));
    }
    Ok(replicas)
}

/// Counts new partitions against what one request may create (Kafka's bound) and what the cluster may have.
pub fn take_partitions(broker: &Broker, n: usize, left: &mut usize) -> Result<(), Failed> {
    *left = left.checked_sub(n).ok_or_else(|| {
        let why = format!("a request makes at most {} partitions", limits::CREATED_PARTITIONS_MAX);
        (ErrorCode::POLICY_VIOLATION, why)
    })?;
    let have = broker.metadata.image().sums.partitions;
    if have + n > limits::CLUSTER_PARTITIONS_MAX {
        let why = format!("the cluster has {have} of at most {} partitions", limits::CLUSTER_PARTITIONS_MAX);
        return Err((ErrorCode::POLICY_VIOLATION, why));
    }
    Ok(())
}

/// Names that appear more than once in a request.
pub fn repeated<'a>(names: impl Iterator<Item = &'a Str>) -> BTreeSet<&'a Str> {
    let mut seen = BTreeSet::new();
    names.filter(|n| !seen.insert(*n)).collect()
}

/// Waits until this broker knows every change that another one has confirmed. In Kafka the controller handles admin requests, so
/// clients expect that a topic which they created through one broker can be changed through the next.
pub async fn catch_up(broker: &Broker) -> Result<(), Failed> {
    match broker.metadata.is_alone() {
        true => Ok(()),
        false => propose(broker, Command::Many(Vec::new())).await.map(drop),
    }
}

/// Like `catch_up`, but skipped if `is_allowed` is false, because an unauthorized request must not make the voters write and
/// sync.
pub async fn catch_up_if(broker: &Broker, is_allowed: impl Fn() -> bool) -> Result<(), Failed> {
    if !is_allowed() {
        // The right may just have been given through another broker.
        let Some(arrived) = broker.metadata.arriving() else { return Ok(()) };
        if tokio::time::timeout(NEWS_WAIT, arrived).await.is_err() || !is_allowed() {
            return Ok(());
        }
    }
    catch_up(broker).await
}

/// Refuses a command that would take the cluster's configs above their size limit. Deleting configs is always allowed.
fn check_config_bytes(image: &Image, command: &Command) -> Result<(), Failed> {
    let more: usize = match command {
        Command::Many(all) => return all.iter().try_for_each(|command| check_config_bytes(image, command)),
        Command::CreateTopic { configs, .. } => {
            configs.iter().map(|(key, value)| key.len() + value.len()).sum()
        }
        Command::AlterConfigs { resource: Resource::Topic(_) | Resource::Group(_), changes, .. } => {
            changes.iter().filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len())).sum()
        }
        _ => 0,
    };
    if more > 0 && image.sums.config_bytes + more > limits::CONFIG_BYTES_MAX {
        let why = format!(
            "the configs of all topics and groups have at most {} MiB",
            limits::CONFIG_BYTES_MAX >> 20
        );
        return Err((ErrorCode::POLICY_VIOLATION, why));
    }
    Ok(())
}

/// Runs a command; a refusal becomes an error with its text. After REQUEST_TIMED_OUT it may still take effect.
pub async fn propose(broker: &Broker, command: Command) -> Result<Outcome, Failed> {
    check_config_bytes(&broker.metadata.image(), &command)?;
    if broker.metadata.controller_silent_ms() > NO_QUORUM_MS && !broker.metadata.quorum().has_quorum {
        return Err((
            ErrorCode::REQUEST_TIMED_OUT,
            "the metadata has no quorum: see lipno cluster status".into(),
        ));
    }
    match broker.metadata.propose(command).await {
        Ok(outcome) => match outcome.refusal() {
            Some(why) => Err((of_refusal(why), why.to_string())),
            None => Ok(outcome),
        },
        Err(e) => Err((of_metadata(&e), e.to_string())),
    }
}

/// A dry run: applies the command to `image`, a copy, so that the following commands see its effect.
pub fn rehearse(image: &mut Image, command: &Command) -> Result<(), Failed> {
    match metadata::machine::apply(image, command) {
        Outcome::Refused(r) => Err((of_refusal(&r), r.to_string())),
        _ => Ok(()),
    }
}

/// Creates a topic and returns its id. `is_chosen`: its creator has named its replicas or their number.
pub async fn create(
    broker: &Broker,
    name: &str,
    assignment: Vec<Vec<BrokerId>>,
    configs: Vec<(String, String)>,
    is_chosen: bool,
) -> Result<TopicId, Failed> {
    let id = TopicId(broker.fresh_uuid());
    let create = Command::CreateTopic { name: name.to_string(), id, assignment, configs };
    let is_given = is_chosen || broker.config.default_replication_factor.is_some();
    propose(
        broker,
        if is_given { create } else { rules::cluster::moves::growing(&broker.metadata.image(), create) },
    )
    .await?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_replicas_are_different_known_and_one_is_live() {
        let fenced = metadata::Broker { state: metadata::BrokerState::Fenced, ..metadata::Broker::default() };
        let brokers = [(BrokerId(1), metadata::Broker::default()), (BrokerId(2), fenced)].into();
        let image = Image { brokers, ..Image::default() };
        assert_eq!(named_replicas(&image, &[2, 1], 2), Ok(vec![BrokerId(2), BrokerId(1)]));
        for (named, factor) in [(&[][..], 0), (&[2], 1), (&[1, 1], 2), (&[1, 3], 2), (&[1], 2)] {
            assert_eq!(
                named_replicas(&image, named, factor).unwrap_err().0,
                ErrorCode::INVALID_REPLICA_ASSIGNMENT
            );
        }
    }

    #[test]
    fn names_follow_kafka() {
        for good in ["a", "A.b_c-9", "__x"] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "a/b", "a b", "ä", "a\0", &"x".repeat(250)] {
            assert!(check_name(bad).is_err(), "{bad:?}");
        }
        assert!(check_partition_count(0).is_err() && check_partition_count(1_000_000).is_err());
    }
}
