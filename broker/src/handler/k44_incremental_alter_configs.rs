//! IncrementalAlterConfigs (44), versions 0-1. Sets and deletes configs of topics, consumer groups and brokers (`alter_broker`).
//!
//! A resource that is named twice gets INVALID_REQUEST (42), as in Kafka. AlterConfigs (33) comes here, too.

use super::alter_broker;
use super::k32_describe_configs::right;
use crate::broker::Broker;
use crate::config::broker::Reader;
use crate::config::schemas::keep_history;
use crate::config::{Kind, group, topic};
use crate::limits;
use crate::log_text;
use crate::request::Head;
use crate::security::{self, Access, Op};
use crate::topic_admin::{self, Failed};
use crate::topics::is_internal;
use metadata::lake::cold;
use metadata::{COLD_CONFIG, Command, Resource};
use protocol::ids::TopicId;
use protocol::message::k44_incremental_alter_configs::request::AlterConfigsResource;
use protocol::message::k44_incremental_alter_configs::response::AlterConfigsResourceResponse;
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use protocol::{ErrorCode, Str};
use rules::groups::share::settings::DEAD_LETTER_TOPIC;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
pub const GROUP: i8 = 32;
pub const SET: i8 = 0;
pub const DELETE: i8 = 1;
pub const APPEND: i8 = 2;
pub const SUBTRACT: i8 = 3;

/// The default that the broker's configs give a topic config.
fn defaults(broker: &Broker, name: &str) -> String {
    let live = broker.live.load();
    topic::definition(name).map_or_else(String::new, |d| live.topic_defaults.value(d).0.to_string())
}

/// A list with words added or taken away; `None` if that changes nothing.
pub fn changed_list(now: &str, words: &str, is_added: bool) -> Option<String> {
    let mut all: Vec<&str> = topic::words(now).collect();
    let before = all.len();
    let mut known: BTreeSet<&str> =
        if is_added { all.iter().copied().collect() } else { topic::words(words).collect() };
    match is_added {
        true => all.extend(topic::words(words).filter(|w| known.insert(w))),
        false => all.retain(|w| !known.contains(w)),
    }
    (all.len() != before).then(|| all.join(","))
}

async fn alter(
    broker: &Broker,
    access: Access<'_>,
    found: Result<TopicId, ErrorCode>,
    r: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), Failed> {
    match r.resource_type {
        TOPIC => {}
        GROUP => return alter_group(broker, r, validate_only).await,
        BROKER => return alter_broker::alter(broker, r, validate_only).await,
        _ => {
            let why = "only configs of topics, groups and brokers can be altered in this version";
            return Err((ErrorCode::INVALID_REQUEST, why.into()));
        }
    }
    let image = broker.metadata.image();
    let topic = Some(found.map_err(topic_admin::refused)?);
    if is_internal(&r.resource_name) || topic == image.registry.topic {
        return Err((ErrorCode::INVALID_REQUEST, "configs of internal topics cannot be altered".into()));
    }
    let mut changes = Vec::new();
    for c in &r.configs {
        let bad = |why: &str| (ErrorCode::INVALID_CONFIG, format!("{}: {why}", log_text::logged(&c.name)));
        if changes.iter().any(|(k, _): &(String, Option<String>)| k.as_str() == c.name.as_str()) {
            return Err((ErrorCode::INVALID_REQUEST, format!("{} stands twice", log_text::logged(&c.name))));
        }
        let change = match c.config_operation {
            // Ignore the deletion of an unknown config, because tools that copy the configs of an older Kafka send those.
            DELETE if topic::definition(&c.name).is_none() => continue,
            DELETE => None,
            SET | APPEND | SUBTRACT => {
                let why = || (ErrorCode::INVALID_REQUEST, bad("a value is needed").1);
                let v = c.value.as_ref().ok_or_else(why)?;
                let is_list = topic::definition(&c.name).is_some_and(|d| d.kind == Kind::List);
                if c.config_operation != SET && !is_list {
                    return Err(bad("only list configs can be appended to or subtracted from"));
                }
                let own = image.topic_configs(&r.resource_name).and_then(|o| o.get(c.name.as_str()));
                let now = || own.map_or_else(|| defaults(broker, &c.name), String::clone);
                let value = match c.config_operation {
                    SET => Some(v.trim().to_string()),
                    operation => changed_list(&now(), v, operation == APPEND),
                };
                // Appending an entry that is present, or subtracting one that is absent, changes nothing.
                let Some(value) = value else { continue };
                topic::check(&c.name, &value).map_err(|e| (ErrorCode::INVALID_CONFIG, e.to_string()))?;
                access.subjects_in(&c.name, &value, own.map_or("", String::as_str))?;
                crate::lake::too_early(&image, &c.name, &value)
                    .map_or(Ok(()), |why| Err((ErrorCode::INVALID_CONFIG, why)))?;
                Some(value)
            }
            _ => return Err((ErrorCode::INVALID_REQUEST, bad("there is no such operation").1)),
        };
        changes.push((c.name.to_string(), change));
    }
    complete(broker, image.topic_configs(&r.resource_name).map(|own| &**own), &mut changes)?;
    if !validate_only {
        let resource = Resource::Topic(r.resource_name.to_string());
        topic_admin::propose(broker, Command::AlterConfigs { resource, topic, changes }).await?;
    }
    Ok(())
}

/// Adds the changes that follow from others, and checks that the topic's configs then go together.
fn complete(
    broker: &Broker,
    own: Option<&std::collections::BTreeMap<String, String>>,
    changes: &mut Vec<(String, Option<String>)>,
) -> Result<(), Failed> {
    keep_history(own, changes, broker.clock.now().wall_ms);
    let (before, mut own) = (own, own.cloned().unwrap_or_default());
    for (name, value) in &*changes {
        own.remove(name);
        own.extend(value.clone().map(|value| (name.clone(), value)));
    }
    // MirrorMaker and AlterConfigs delete each config that they do not set. That asks for the default, which the topic has.
    let is_switched_off = !cold::is_cold(&own) && cold::refusal(before, &own).is_some();
    if is_switched_off && !own.contains_key(COLD_CONFIG) && crate::lake::cold::is_default(broker) {
        changes.retain(|(name, _)| name != COLD_CONFIG);
        own.insert(COLD_CONFIG.into(), "true".into());
    }

    let defaults = &broker.live.load().topic_defaults;
    for (name, value) in crate::lake::cold::kept_in_effect(defaults, before.unwrap_or(&BTreeMap::new()), &own)
    {
        changes.retain(|(changed, _)| *changed != name);
        changes.push((name.clone(), Some(value.clone())));
        own.insert(name, value);
    }
    crate::lake::conflict_in(broker, before, &own).map_or(Ok(()), |why| Err((ErrorCode::INVALID_CONFIG, why)))
}

async fn alter_group(broker: &Broker, r: &AlterConfigsResource, validate_only: bool) -> Result<(), Failed> {
    if r.resource_name.is_empty() || r.resource_name.len() > limits::GROUP_ID_MAX {
        return Err((ErrorCode::INVALID_REQUEST, "a group's name is needed".into()));
    }
    let reader = Reader::new(&broker.config.set);
    let mut changes = BTreeMap::new();
    for c in &r.configs {
        let value = match c.config_operation {
            DELETE if !group::GROUP_DEFINITIONS.iter().any(|d| c.name == d.name) => continue,
            DELETE => None,
            SET => Some(c.value.as_ref().map(|v| v.trim().to_string()).unwrap_or_default()),
            _ => return Err((ErrorCode::INVALID_CONFIG, "only list configs can be appended to".into())),
        };
        let checked = value.as_ref().map_or(Ok(()), |v| group::check(&reader, &c.name, v));
        checked.map_err(|e| (ErrorCode::INVALID_CONFIG, e.to_string()))?;
        if let Some(topic) = value.as_ref().filter(|topic| c.name == DEAD_LETTER_TOPIC && !topic.is_empty()) {
            crate::share_groups::letters::check_topic(broker, topic)
                .map_err(|why| (ErrorCode::INVALID_CONFIG, why))?;
        }
        changes.insert(c.name.to_string(), value);
    }
    if !validate_only {
        let changes = changes.into_iter().collect();
        let resource = Resource::Group(r.resource_name.to_string());
        topic_admin::propose(broker, Command::AlterConfigs { resource, topic: None, changes }).await?;
    }
    Ok(())
}

/// Records only the names of the configs in the audit log, because a value may be a secret.
fn record(access: Access<'_>, r: &AlterConfigsResource, code: ErrorCode) {
    let names = r.configs.iter().map(|c| c.name.as_str()).collect::<Vec<_>>().join(", ");
    let (kind, name, detail) = match (r.resource_type, r.resource_name.as_str()) {
        (TOPIC, name) => (security::Kind::Topic, name, names),
        (GROUP, name) => (security::Kind::Group, name, names),
        (_, "") => (security::Kind::Cluster, metadata::CLUSTER_NAME, names),
        (_, id) => (security::Kind::Cluster, metadata::CLUSTER_NAME, format!("broker {id}: {names}")),
    };
    access.changed(Op::AlterConfigs, kind, name, &detail, code);
}

/// Alters each resource and returns its outcome. The client needs `op` on it. `complete` expands it to its full list of changes.
pub async fn alter_all(
    broker: &Broker,
    (access, op): (Access<'_>, Op),
    resources: &[AlterConfigsResource],
    complete: fn(&AlterConfigsResource) -> Cow<'_, AlterConfigsResource>,
    validate_only: bool,
) -> Vec<(ErrorCode, Option<Str>)> {
    let mut seen = BTreeMap::new();
    for r in resources {
        *seen.entry((r.resource_type, &r.resource_name)).or_insert(0) += 1;
    }
    let is_allowed =
        || resources.iter().any(|r| right(access.quiet(), op, r.resource_type, &r.resource_name).is_ok());
    let caught_up = topic_admin::catch_up_if(broker, is_allowed).await;
    // Look all topics up first, because a topic that is created under the same name while the request waits is not meant.
    let found: Vec<_> =
        resources.iter().map(|r| access.quiet().topic(op, &r.resource_name).map(|t| t.id)).collect();
    let mut out = Vec::with_capacity(resources.len());
    for (r, found) in resources.iter().zip(found) {
        let is_once = seen.get(&(r.resource_type, &r.resource_name)) == Some(&1);
        let result = match right(access, op, r.resource_type, &r.resource_name).and(caught_up.clone()) {
            Err(e) => Err(e),
            Ok(()) if is_once => {
                let r = &*complete(r);
                let result = alter(broker, access, found, r, validate_only).await;
                if !validate_only {
                    record(access, r, topic_admin::code_of(&result));
                }
                result
            }
            Ok(()) => Err((ErrorCode::INVALID_REQUEST, "the resource stands twice in the request".into())),
        };
        let (code, why) = result.err().unzip();
        out.push((code.unwrap_or_default(), why.map(Str::from)));
        tokio::task::coop::consume_budget().await;
    }
    out
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let done = alter_all(
        &broker,
        (head.access(&broker), Op::AlterConfigs),
        &q.resources,
        |r| Cow::Borrowed(r),
        q.validate_only,
    )
    .await;
    let response = |(r, (code, error_message)): (&AlterConfigsResource, (ErrorCode, Option<Str>))| {
        let (resource_type, resource_name) = (r.resource_type, r.resource_name.clone());
        AlterConfigsResourceResponse { error_code: code.0, error_message, resource_type, resource_name }
    };
    let responses = q.resources.iter().zip(done).map(response).collect();
    IncrementalAlterConfigsResponse { responses, ..Default::default() }
}
