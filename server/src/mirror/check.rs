//! Tries a mirror's address, login and rights before it is added or changed, and says what it would copy.

use super::login::SourceLogin;
use super::sync::configs;
use client::ClientError;
use client::source::{Source, SourceCluster};
use lipno_broker::broker::Broker;
use lipno_broker::config::topic;
use metadata::registry::TOPIC as SCHEMAS_TOPIC;
use metadata::{Image, MirrorSettings};
use protocol::ErrorCode;
use rules::mirror::choice::Choice;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How many names a message lists.
const NAMED_MAX: usize = 5;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Checked {
    pub source_cluster: String,
    /// Those that the mirror copies.
    pub topics: Vec<String>,
    pub warnings: Vec<String>,
    /// A change gives the mirror another login than it had.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_other_login: bool,
}

impl Checked {
    /// The topics to which `--start latest` and `--adopt` apply.
    pub fn first_topics(&self, settings: &MirrorSettings) -> BTreeSet<String> {
        self.topics.iter().filter(|_| settings.start_latest || settings.adopt).cloned().collect()
    }
}

pub fn listed<S: AsRef<str>>(names: &[S]) -> String {
    let first = Vec::from_iter(names.iter().take(NAMED_MAX).map(AsRef::as_ref)).join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// The failure of the first request, with its usual cure.
fn with_cure(error: &ClientError, login: &SourceLogin) -> String {
    let text = error.to_string();
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let is_cut_off = has(&[
        "end of file",
        "reset by peer",
        "close_notify",
        "handshake eof",
        "does not speak",
        "time is up",
    ]);

    let cure = match error.code() {
        Some(ErrorCode::SASL_AUTHENTICATION_FAILED) => {
            "check the user, the password and sasl.mechanism in --command-config"
        }
        Some(ErrorCode::UNSUPPORTED_SASL_MECHANISM) => "set sasl.mechanism to one of those",
        Some(ErrorCode::ILLEGAL_SASL_STATE) => {
            "set security.protocol to PLAINTEXT or SSL, or give the port for SASL"
        }
        _ if has(&["fatal alert"]) => {
            "if the source asks for a client certificate, give one that it trusts in ssl.keystore.location"
        }
        _ if has(&["not valid for name", "NotValidForName", "not for"]) => {
            "give --from the name that the certificate has"
        }
        _ if has(&["certificate"]) => {
            "ssl.truststore.location must have the authority of the source's certificate"
        }
        _ if (is_cut_off || has(&["no TLS"])) && login.tls.is_some() => {
            "check security.protocol: the port may have no TLS, or need a login or a client certificate"
        }
        _ if is_cut_off => {
            "if this is Kafka's port and it needs TLS or a login, give a client's properties with --command-config"
        }
        _ if matches!(error, ClientError::NoAnswer(_)) => {
            "Lipno's brokers must reach this address, and not only this command"
        }
        _ => return text,
    };
    format!("{text}; {cure}")
}

async fn reach_all(source: &Source, cluster: &SourceCluster) -> Result<(), String> {
    let reach = async |broker: &client::Broker| {
        source.reach(broker.id).await.map_err(|why| {
            let client::Broker { id, address, .. } = broker;
            format!("the source's broker {id} advertises {address}: {why}; Lipno's brokers must reach its advertised.listeners")
        })
    };
    futures::future::try_join_all(cluster.brokers.iter().map(reach)).await.map(drop)
}

/// The login's rights on the topics, and that none of them closes a circle.
async fn check_topics(
    image: &Image,
    source: &Source,
    cluster: &SourceCluster,
    topics: &[String],
) -> Result<(), String> {
    let lacks = |right: &str, names: Vec<&String>| match names.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "the login lacks {right} on {} at the source: grant it there (kafka-acls --add --operation {right} --topic ...), or leave \
             them out with --topics or --no-schemas",
            listed(&names)
        )),
    };
    let is_unread = |name: &&String| cluster.topics.get(*name).is_some_and(|topic| !topic.may_be_read);
    lacks("Read", topics.iter().filter(is_unread).collect())?;

    let described = source.configs(&Vec::from_iter(topics.iter().map(String::as_str))).await?;
    let refused = described.iter().filter(|(_, configs)| {
        configs.as_ref().is_err_and(|error| error.is(ErrorCode::TOPIC_AUTHORIZATION_FAILED))
    });
    lacks("DescribeConfigs", refused.map(|(name, _)| name).collect())?;

    let circle = described.iter().find_map(|(name, theirs)| {
        let why = configs::check_circle(image, name, theirs.as_ref().ok()?).err()?;
        Some(format!("{name} cannot be copied: {why}, or leave it out with --topics"))
    });
    circle.map_or(Ok(()), Err)
}

fn check_topic_configs(broker: &Broker, settings: &MirrorSettings) -> Result<(), String> {
    for (name, value) in &settings.topic_configs {
        topic::check(name, value).map_err(|why| format!("--topic-config: {why}"))?;
    }
    configs::check(broker, None, &settings.topic_configs).map_err(|why| format!("--topic-config: {why}"))
}

/// Whether some mirror copies the schemas of this cluster already.
pub fn has_schemas_of(image: &Image, source_cluster: &str) -> bool {
    let mirror = image.topic(SCHEMAS_TOPIC).and_then(|topic| image.mirrors.get(topic.mirrored_by()?));
    mirror.is_some_and(|mirror| mirror.source_cluster == source_cluster)
}

/// A source lists no topic that the login may not describe, but refuses one that is asked for by name.
async fn hidden_schemas(source: &Source) -> Result<Option<String>, String> {
    let cluster = source.cluster(Some(&[SCHEMAS_TOPIC.into()]), false).await?;
    let is_hidden = cluster.topics.values().any(|topic| topic.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED);

    Ok(is_hidden.then(|| {
        format!(
            "the login may not see {SCHEMAS_TOPIC}, so Avro and Protobuf records get no columns: grant Read and DescribeConfigs on \
             it at the source, or give --no-schemas"
        )
    }))
}

/// Leaves out the topics whose names are taken here.
fn sort_out(
    image: &Image,
    name: &str,
    settings: &MirrorSettings,
    checked: &mut Checked,
) -> Result<(), String> {
    let is_taken = |topic: &String| {
        image.topic(topic).is_some_and(|own| match (&own.mirrored, own.mirrored_by()) {
            (_, Some(mirror)) => mirror != name,
            (Some(mirrored), None) if mirrored.mirror == name => false,
            (_, None) => !settings.adopt || image.registry.topic == Some(own.id),
        })
    };
    if has_schemas_of(image, &checked.source_cluster) && is_taken(&SCHEMAS_TOPIC.into()) {
        checked.topics.retain(|topic| topic != SCHEMAS_TOPIC);
    }
    let taken = Vec::from_iter(checked.topics.extract_if(.., |topic| is_taken(topic)));

    if taken.iter().any(|topic| topic == SCHEMAS_TOPIC) {
        if settings.adopt && image.registry.topic.is_some() {
            return Err(format!(
                "this cluster's registry writes {SCHEMAS_TOPIC}: if the source's schemas began as a copy of these, run lipno schema \
                 release first. Otherwise give --no-schemas"
            ));
        }
        return Err(format!(
            "both clusters have {SCHEMAS_TOPIC}, and their schema ids would collide: give --no-schemas, and name the source's registry \
             with --topic-config lake.schema.registry.url=URL"
        ));
    }
    if !taken.is_empty() {
        checked
            .warnings
            .push(format!("not copied, because topics of these names exist here: {}", listed(&taken)));
    }
    Ok(())
}

fn warnings(topics: &[String], group_trouble: Option<String>) -> impl Iterator<Item = String> {
    let of_connect =
        Vec::from_iter(topics.iter().filter(|name| name.contains("connect") && name.contains("config")));
    let passwords = (!of_connect.is_empty()).then(|| {
        format!(
            "Kafka Connect keeps passwords in its config topic; leave out with --topics: {}",
            listed(&of_connect)
        )
    });

    passwords
        .into_iter()
        .chain(group_trouble.map(|why| format!("the source's groups cannot be listed: {why}")))
}

pub async fn check(
    broker: &Broker,
    name: &str,
    settings: &MirrorSettings,
    login: &SourceLogin,
) -> Result<Checked, String> {
    let choice = Choice::new(settings)?;
    check_topic_configs(broker, settings)?;
    let image = broker.metadata.image();
    let noted = image.mirrors.get(name).map(|mirror| mirror.source_cluster.as_str());
    let source = login.source(broker, &settings.from, noted)?;

    // A failure leads to the next address.
    let mut found = source.cluster(None, true).await;
    for _ in settings.from.split(',').skip(1) {
        if matches!(found, Err(ClientError::NoAnswer(_))) {
            found = source.cluster(None, true).await;
        }
    }
    let cluster = found.map_err(|error| with_cure(&error, login))?;

    if cluster.id == image.cluster_id {
        return Err(format!(
            "{} is this cluster itself; --from names the cluster to copy from",
            settings.from
        ));
    }
    reach_all(&source, &cluster).await?;

    let topics = cluster.topics.keys().filter(|topic| choice.takes_topic(topic)).cloned().collect();
    let mut checked = Checked { source_cluster: cluster.id.clone(), topics, ..Checked::default() };
    if checked.topics.iter().all(|topic| topic == SCHEMAS_TOPIC) {
        let why = "no topic is copied yet: none matches (join names with |), or the login may not Describe it at the source";
        checked.warnings.push(why.into());
    }
    if !settings.no_schemas {
        checked.warnings.extend(hidden_schemas(&source).await?);
    }

    sort_out(&image, name, settings, &mut checked)?;
    check_topics(&image, &source, &cluster, &checked.topics).await?;
    if settings.acls {
        let cure = "--acls needs an authorizer at the source, and Describe on its cluster";
        source.acls().await.map_err(|why| format!("{why}; {cure}"))?;
    }

    let group_trouble = super::within(super::sync::CALL, source.client.groups()).await.err();
    checked.warnings.extend(Vec::from_iter(warnings(&checked.topics, group_trouble)));
    Ok(checked)
}
