//! DescribeConfigs (32), versions 1-4. Topics, brokers and groups; sources and types as Kafka numbers them.

use super::topic_admin::check_name;
use crate::broker::Broker;
use crate::config::Kind;
use crate::config::broker::BROKER_DEFINITIONS;
use crate::config::dynamic::{KEPT, Source, is_dynamic};
use crate::config::group::{GROUP_DEFINITIONS, GroupDefinition};
use crate::config::topic::DEFINITIONS;
use crate::dispatch::Head;
use protocol::message::k32_describe_configs::request::DescribeConfigsResource;
use protocol::message::k32_describe_configs::response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use protocol::message::k32_describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use protocol::{ErrorCode, Str};
use raft::Resource;
use std::collections::BTreeSet;
use std::sync::Arc;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
const SOURCE_TOPIC: i8 = 1;
const SOURCE_STATIC_BROKER: i8 = Source::Static as i8;
const SOURCE_DEFAULT: i8 = Source::Default as i8;
const SOURCE_GROUP: i8 = 8;

/// One value with where it could also come from, nearest first.
struct Entry<'a> {
    name: &'a str,
    kind: i8,
    doc: &'static str,
    read_only: bool,
    /// An empty value is none.
    may_be_null: bool,
    sources: Vec<(i8, &'a str, String)>,
}

fn topic_entries(broker: &Broker, name: &str) -> Vec<Entry<'static>> {
    let image = broker.metadata.image();
    let own = image.topic_configs(name);
    let live = broker.live.load();
    DEFINITIONS
        .iter()
        .map(|d| {
            let mut sources = Vec::new();
            if let Some(v) = own.and_then(|o| o.get(d.name)) {
                sources.push((SOURCE_TOPIC, d.name, v.clone()));
            }
            sources.extend(live.topic_sources(d).map(|(s, v)| (s as i8, d.broker_name, v.to_string())));
            Entry {
                name: d.name,
                kind: d.kind as i8,
                doc: d.doc,
                read_only: false,
                may_be_null: false,
                sources,
            }
        })
        .collect()
}

fn group_entries(broker: &Broker, name: &str) -> Vec<Entry<'static>> {
    let image = broker.metadata.image();
    let own = image.configs.get(&Resource::Group(name.to_string()));
    let entry = |d: &GroupDefinition| {
        let mut sources = Vec::new();
        if let Some(v) = own.and_then(|o| o.get(d.name)) {
            sources.push((SOURCE_GROUP, d.name, v.clone()));
        }
        let default = BROKER_DEFINITIONS.iter().find(|b| b.name == d.broker_name).map_or("", |b| b.default);
        if let Some(v) = broker.config.set.get(d.broker_name) {
            sources.push((SOURCE_STATIC_BROKER, d.broker_name, v.clone()));
        }
        sources.push((SOURCE_DEFAULT, d.broker_name, default.to_string()));
        Entry {
            name: d.name,
            kind: Kind::Int as i8,
            doc: d.doc,
            read_only: false,
            may_be_null: false,
            sources,
        }
    };
    GROUP_DEFINITIONS.iter().map(entry).collect()
}

/// The broker's own configs, the topic configs' defaults, and what is merely kept if it is set.
fn broker_entries(broker: &Broker) -> Vec<Entry<'_>> {
    let image = broker.metadata.image();
    let layer = |name: String| image.configs.get(&Resource::Broker(name));
    let layers =
        [(Source::ThisBroker, layer(broker.me.0.to_string())), (Source::AllBrokers, layer(String::new()))];
    let entry = |name: &'static str, kind: Kind, doc, sources| {
        let read_only = !is_dynamic(name);
        Entry { name, kind: kind as i8, doc, read_only, may_be_null: true, sources }
    };
    let set = |name: &'static str| {
        layers.iter().filter_map(move |(s, l)| Some((*s as i8, name, l.as_ref()?.get(name)?.clone())))
    };
    let kept = KEPT.iter().map(|d| entry(d.name, d.kind, d.doc, set(d.name).collect()));
    let own = BROKER_DEFINITIONS.iter().map(|d| {
        let fixed = broker.config.set.get(d.name).map(|v| (SOURCE_STATIC_BROKER, d.name, v.clone()));
        let sources =
            set(d.name).chain(fixed).chain([(SOURCE_DEFAULT, d.name, d.default.to_string())]).collect();
        entry(d.name, d.kind, d.doc, sources)
    });
    let live = broker.live.load();
    let topic = DEFINITIONS.iter().map(|d| {
        let sources = live.topic_sources(d).map(|(s, v)| (s as i8, d.broker_name, v.to_string()));
        entry(d.broker_name, d.kind, d.doc, sources.collect())
    });
    let mut all: Vec<Entry<'_>> = own.chain(topic).chain(kept).collect();
    for (name, value) in &broker.config.shown {
        let name = name.as_str();
        let fixed = (SOURCE_STATIC_BROKER, name, value.clone().unwrap_or_default());
        if let Some(known) = all.iter_mut().find(|e| e.name == name) {
            known.sources.push(fixed);
            continue;
        }
        let changed =
            layers.iter().filter_map(|(s, l)| Some((*s as i8, name, l.as_ref()?.get(name)?.clone())));
        all.push(Entry {
            name,
            kind: if value.is_some() { Kind::String as i8 } else { PASSWORD },
            doc: "A config of Kafka's, shown as it was set.",
            read_only: !is_dynamic(name),
            may_be_null: true,
            sources: changed.chain([fixed]).collect(),
        });
    }
    all.retain(|e| !e.sources.is_empty());
    all
}

/// What is set for all brokers, and nothing else.
fn cluster_entries(broker: &Broker) -> Vec<Entry<'_>> {
    let of_all = Source::AllBrokers as i8;
    let mut entries = broker_entries(broker);
    entries.iter_mut().for_each(|e| e.sources.retain(|(source, ..)| *source == of_all));
    entries.retain(|e| !e.sources.is_empty());
    entries
}

fn describe(
    broker: &Broker,
    q: &DescribeConfigsRequest,
    r: &DescribeConfigsResource,
) -> DescribeConfigsResult {
    let mut a = DescribeConfigsResult {
        resource_type: r.resource_type,
        resource_name: r.resource_name.clone(),
        ..Default::default()
    };
    let mut fail = |e: ErrorCode, why: &str| {
        a.error_code = e.0;
        a.error_message = Some(Str::from(why));
    };
    let entries = match r.resource_type {
        TOPIC if check_name(&r.resource_name).is_err() => {
            fail(ErrorCode::INVALID_TOPIC_EXCEPTION, "this cannot be a topic's name");
            return a;
        }
        TOPIC if broker.metadata.image().topic(&r.resource_name).is_none() => {
            fail(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "this topic does not exist");
            return a;
        }
        TOPIC => topic_entries(broker, &r.resource_name),
        BROKER if r.resource_name.is_empty() => cluster_entries(broker),
        BROKER if r.resource_name == broker.me.0.to_string().as_str() => broker_entries(broker),
        BROKER => {
            fail(ErrorCode::INVALID_REQUEST, "this is not the broker that was asked for");
            return a;
        }
        GROUP if r.resource_name.is_empty() => {
            fail(ErrorCode::INVALID_REQUEST, "a group's name is needed");
            return a;
        }
        GROUP => group_entries(broker, &r.resource_name),
        _ => {
            fail(ErrorCode::INVALID_REQUEST, "this version describes topics, brokers and groups");
            return a;
        }
    };
    let keys = r.configuration_keys.as_ref().filter(|k| !k.is_empty());
    a.configs = entries
        .into_iter()
        .filter(|e| keys.is_none_or(|k| k.iter().any(|x| *x == e.name)))
        .map(|e| entry(e, q))
        .collect();
    a
}

/// What is secret is never told, as in Kafka: its value is null.
const PASSWORD: i8 = Kind::Password as i8;

fn entry(e: Entry<'_>, q: &DescribeConfigsRequest) -> DescribeConfigsResourceResult {
    let (source, _, value) = e.sources.first().cloned().unwrap_or((SOURCE_DEFAULT, "", String::new()));
    let synonyms = e
        .sources
        .iter()
        .filter(|_| q.include_synonyms)
        .map(|(source, name, value)| DescribeConfigsSynonym {
            name: Str::from(*name),
            value: Some(Str::from(value)).filter(|_| e.kind != PASSWORD),
            source: *source,
        })
        .collect();
    DescribeConfigsResourceResult {
        name: Str::from(e.name),
        value: Some(Str::from(value)).filter(|v| e.kind != PASSWORD && !(e.may_be_null && v.is_empty())),
        is_sensitive: e.kind == PASSWORD,
        read_only: e.read_only,
        config_source: source,
        synonyms,
        config_type: e.kind,
        documentation: q.include_documentation.then(|| Str::from_static(e.doc)),
    }
}

pub async fn handle(broker: Arc<Broker>, _head: Head, q: DescribeConfigsRequest) -> DescribeConfigsResponse {
    // Each once, however often it is asked for: an answer is some hundred times as long as its question.
    let mut seen = BTreeSet::new();
    let asked = q.resources.iter().filter(|r| seen.insert((r.resource_type, &r.resource_name)));
    let results = asked.map(|r| describe(&broker, &q, r)).collect();
    DescribeConfigsResponse { results, ..Default::default() }
}
