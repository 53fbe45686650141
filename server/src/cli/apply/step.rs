//! One change that `lipno apply` makes: how it is shown, checked and taken. No text has a password.

use crate::admin::{Reply, Request};
use crate::cli::access::AccessRoute;
use crate::cli::connect::Connected;
use crate::cli::{import, mirror, topic};
use crate::import::NewImport;
use crate::mirror::check::Checked;
use client::{NewTopic, QuotaEntity, Resource};
use lake::table::names::escaped;
use metadata::{Acl, Kind, MirrorSettings};
use reqwest::Method;
use serde::Serialize;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::{self, Display};

/// The cluster that a file is applied to.
pub struct Target {
    pub cluster: Connected,
    pub access: AccessRoute,
    pub shown_notes: RefCell<BTreeSet<String>>,
}

impl Target {
    /// Asks about users or ACLs, and prints the notes that are new, because a broker repeats them in each reply.
    pub async fn ask(&self, request: &Request) -> Result<Reply, String> {
        let mut reply = self.access.ask(request).await?;
        reply.notes.retain(|note| self.shown_notes.borrow_mut().insert(note.clone()));
        Ok(reply.told())
    }
}

/// Of a config or a quota. `None` is the default.
pub struct ValueChange<V> {
    pub name: String,
    pub from: Option<V>,
    pub to: Option<V>,
}

pub struct MirrorStep {
    pub name: String,
    /// `None` for a new mirror.
    pub from: Option<MirrorSettings>,
    pub to: MirrorSettings,
    /// They name the login.
    pub flags: mirror::Settings,
    pub has_other_login: bool,
}

pub enum Step {
    /// Without a topic, of all brokers.
    Configure {
        topic: Option<String>,
        changes: Vec<ValueChange<String>>,
    },
    CreateTopic(NewTopic),
    AddPartitions {
        topic: String,
        from: u32,
        to: u32,
    },
    AddReplicas {
        topic: String,
        from: u16,
        to: u16,
    },
    DeleteTopic {
        name: String,
        id: protocol::Uuid,
    },
    SetPassword {
        name: String,
        password: String,
        is_new: bool,
    },
    DeleteUser(String),
    AddAcl(Acl),
    RemoveAcl(Acl),
    SetQuotas {
        entity: QuotaEntity,
        changes: Vec<ValueChange<f64>>,
    },
    AddImport {
        name: String,
        import: Box<NewImport>,
    },
    RemoveImport(String),
    SetMirror(Box<MirrorStep>),
    RemoveMirror(String),
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Add,
    Change,
    Remove,
}

/// A step as people and programs see it.
#[derive(Serialize)]
pub struct ShownStep {
    action: Action,
    kind: &'static str,
    name: String,
    details: Vec<String>,
}

impl ShownStep {
    pub fn subject(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }
}

impl Display for ShownStep {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.action {
            Action::Add => '+',
            Action::Change => '~',
            Action::Remove => '-',
        };
        let colon = if self.details.is_empty() { "" } else { ": " };
        write!(out, "{sign} {}{colon}{}", self.subject(), self.details.join(", "))
    }
}

impl<V: Display> Display for ValueChange<V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |value: &Option<V>| value.as_ref().map_or("(default)".into(), V::to_string);
        write!(out, "{} {} -> {}", self.name, text(&self.from), text(&self.to))
    }
}

fn texts<V: Display>(changes: &[ValueChange<V>]) -> Vec<String> {
    changes.iter().map(ToString::to_string).collect()
}

fn new_values<V: Clone>(changes: &[ValueChange<V>]) -> Vec<(String, Option<V>)> {
    changes.iter().map(|change| (change.name.clone(), change.to.clone())).collect()
}

pub fn entity_text(entity: &QuotaEntity) -> String {
    let part = |(kind, name): (&String, &Option<String>)| match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("each {kind}"),
    };
    Vec::from_iter(entity.iter().rev().map(part)).join(" with ")
}

fn resource(topic: &Option<String>) -> Resource<'_> {
    topic.as_deref().map_or(Resource::AllBrokers, Resource::Topic)
}

fn shown_setting(value: &Value) -> String {
    match value {
        Value::Null => "(default)".into(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn import_details(import: &NewImport) -> Vec<String> {
    let given = json!(import.options);
    let options = given.as_object().into_iter().flatten();

    let mut details = vec![format!("{} into {}", import.from, import.topic)];
    details
        .extend(options.map(|(name, value)| format!("{}={}", name.replace('_', "-"), shown_setting(value))));
    details.extend(import.since_ms.map(|ms| format!("since={ms}")));
    details
}

impl MirrorStep {
    fn details(&self) -> Vec<String> {
        let from = json!(self.from.clone().unwrap_or_default());
        let to = json!(self.to);
        let is_new = |(name, value): &(&String, &Value)| from.get(name) != Some(value);

        let line = |(member, value): (&String, &Value)| {
            let name = member.replace('_', "-").replace("configs", "config");
            match self.from.as_ref().and(from.get(member)) {
                Some(old) => format!("{name} {} -> {}", shown_setting(old), shown_setting(value)),
                None => format!("{name}={}", shown_setting(value)),
            }
        };

        let settings = to.as_object().into_iter().flatten().filter(is_new).map(line);
        settings.chain(self.has_other_login.then(|| "another login".into())).collect()
    }

    async fn submit(&self, cluster: &Connected, is_dry_run: bool) -> Result<Checked, String> {
        let method = if self.from.is_some() { Method::PUT } else { Method::POST };
        let request = self.flags.request(&cluster.http, self.to.clone(), is_dry_run)?;
        mirror::submit(&cluster.http, method, &self.name, &request).await
    }
}

impl Step {
    pub fn shown(&self) -> ShownStep {
        use Action::{Add, Change, Remove};
        let step = |action, kind, name: &dyn Display, details| ShownStep {
            action,
            kind,
            name: name.to_string(),
            details,
        };

        match self {
            Step::Configure { topic: None, changes } => {
                step(Change, "configs", &"of all brokers", texts(changes))
            }
            Step::Configure { topic: Some(topic), changes } => step(Change, "topic", topic, texts(changes)),
            Step::CreateTopic(NewTopic { name, partitions, replicas, configs }) => {
                let partitions = partitions.map(|count| format!("partitions={count}"));
                let replicas = replicas.map(|count| format!("replicas={count}"));
                let configs = configs.iter().map(|(name, value)| format!("{name}={value}"));
                step(Add, "topic", name, partitions.into_iter().chain(replicas).chain(configs).collect())
            }
            Step::AddPartitions { topic, from, to } => step(
                Change,
                "topic",
                topic,
                vec![format!("partitions {from} -> {to} (keys then go to other partitions)")],
            ),
            Step::AddReplicas { topic, from, to } => {
                step(Change, "topic", topic, vec![format!("replicas {from} -> {to}")])
            }
            Step::DeleteTopic { name, .. } => step(
                Remove,
                "topic",
                name,
                vec!["all its records, and its table if lake.on.topic.delete is drop".into()],
            ),
            Step::SetPassword { name, is_new: true, .. } => step(Add, "user", name, Vec::new()),
            Step::SetPassword { name, .. } => step(Change, "user", name, vec!["another password".into()]),
            Step::DeleteUser(name) => step(Remove, "user", name, Vec::new()),
            Step::AddAcl(acl) => step(Add, "acl", acl, Vec::new()),
            Step::RemoveAcl(acl) => step(Remove, "acl", acl, Vec::new()),
            Step::SetQuotas { entity, changes } => {
                step(Change, "quota", &entity_text(entity), texts(changes))
            }
            Step::AddImport { name, import } => step(Add, "import", name, import_details(import)),
            Step::RemoveImport(name) => step(Remove, "import", name, Vec::new()),
            Step::SetMirror(mirror) => step(
                if mirror.from.is_some() { Change } else { Add },
                "mirror",
                &mirror.name,
                mirror.details(),
            ),
            Step::RemoveMirror(name) => step(Remove, "mirror", name, Vec::new()),
        }
    }

    pub fn is_cluster_acl(&self) -> bool {
        matches!(self, Step::AddAcl(acl) | Step::RemoveAcl(acl) if acl.kind == Kind::Cluster)
    }

    /// Has a broker check one of `all` steps without taking it, if it can. Returns its warnings.
    pub async fn check(&self, target: &Target, all: &[Step]) -> Result<Vec<String>, String> {
        let Connected { kafka, http, .. } = &target.cluster;
        match self {
            Step::AddPartitions { topic, to, .. } => {
                kafka.check_growth(topic, (*to).try_into().unwrap_or(i32::MAX)).await?
            }
            Step::AddImport { name, import } => {
                let body = json!({ "check": import });
                import::call(http, Method::POST, &format!("/{}", escaped(name)), Some(&body)).await?;
            }
            Step::Configure { topic, changes } => {
                kafka.check_configs(resource(topic), &new_values(changes)).await?
            }
            Step::CreateTopic(topic) => kafka.check_new_topic(topic).await?,
            Step::SetQuotas { entity, changes } => kafka.check_quotas(entity, &new_values(changes)).await?,
            Step::SetMirror(mirror) => {
                let Checked { topics, warnings, .. } = mirror.submit(&target.cluster, true).await?;
                for step in all {
                    if let Step::CreateTopic(NewTopic { name, .. }) = step
                        && topics.contains(name)
                    {
                        return Err(format!(
                            "it could not copy {name}, because the file creates that topic. Take the topic out until it is copied"
                        ));
                    }
                }
                return Ok(warnings
                    .iter()
                    .map(|warning| format!("mirror {}: {warning}", mirror.name))
                    .collect());
            }
            _ => {}
        }
        Ok(Vec::new())
    }

    async fn take(&self, target: &Target) -> Result<(), String> {
        let cluster = &target.cluster;
        let Connected { kafka, http, .. } = cluster;
        let ask = async |request| target.ask(&request).await.map(drop);
        let alter_import = async |method, name: &str, body: Option<Value>| {
            import::call(http, method, &format!("/{}", escaped(name)), body.as_ref()).await.map(drop)
        };

        match self {
            Step::Configure { topic, changes } => {
                Ok(kafka.alter_configs(resource(topic), &new_values(changes)).await?)
            }
            Step::CreateTopic(topic) => Ok(kafka.create_topic(topic).await.map(drop)?),
            Step::AddPartitions { topic, to, .. } => {
                Ok(kafka.grow_topic(topic, (*to).try_into().unwrap_or(i32::MAX)).await?)
            }
            Step::AddReplicas { topic, to, .. } => {
                topic::add_replicas(cluster, topic, usize::from(*to)).await
            }
            Step::DeleteTopic { id, .. } => Ok(kafka.delete_topic(*id).await?),
            Step::SetPassword { name, password, is_new } => {
                ask(Request::SetPassword { name: name.clone(), password: password.clone(), is_new: *is_new })
                    .await
            }
            Step::DeleteUser(name) => ask(Request::DeleteUser { name: name.clone() }).await,
            Step::AddAcl(acl) => ask(Request::AlterAcls { add: vec![acl.clone()], remove: Vec::new() }).await,
            Step::RemoveAcl(acl) => {
                ask(Request::AlterAcls { add: Vec::new(), remove: vec![acl.clone()] }).await
            }
            Step::SetQuotas { entity, changes } => {
                Ok(kafka.alter_quotas(entity, &new_values(changes)).await?)
            }
            Step::AddImport { name, import } => alter_import(Method::POST, name, Some(json!(import))).await,
            Step::RemoveImport(name) => alter_import(Method::DELETE, name, None).await,
            Step::SetMirror(mirror) => mirror.submit(cluster, false).await.map(drop),
            Step::RemoveMirror(name) => mirror::remove(http, name, false).await.map(drop),
        }
    }
}

/// Takes one step, or several of ACLs at once.
pub async fn take_together(steps: &[Step], target: &Target) -> Result<(), String> {
    if let [one] = steps {
        return one.take(target).await;
    }

    let mut add = Vec::new();
    let mut remove = Vec::new();
    for step in steps {
        match step {
            Step::AddAcl(acl) => add.push(acl.clone()),
            Step::RemoveAcl(acl) => remove.push(acl.clone()),
            other => other.take(target).await?,
        }
    }
    target.ask(&Request::AlterAcls { add, remove }).await.map(drop)
}
