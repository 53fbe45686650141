//! Asks the cluster for what the file speaks of. So a file needs no rights beyond its sections.

use super::file::{Configs, Quotas, Wanted, WantedMirror};
use super::step::Target;
use crate::admin::Request;
use crate::cli::{import, mirror};
use crate::import::ImportStatus;
use crate::mirror::status::MirrorStatus;
use client::{Client, ConfigSource, Resource};
use metadata::Acl;
use reqwest::Method;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct PresentTopic {
    pub id: protocol::Uuid,
    pub partitions: u32,
    /// Of the partition that has the fewest.
    pub replicas: u16,
    pub is_moving: bool,
    pub configs: Configs,
}

#[derive(Default)]
pub struct PresentUser {
    pub is_super_user: bool,
    pub has_other_password: bool,
}

#[derive(Default)]
pub struct Present {
    /// The user that applies the file, if it logs in with a password.
    pub caller: Option<String>,
    /// The live brokers that take replicas.
    pub brokers: usize,
    /// Without the secret ones.
    pub configs: Configs,
    /// Those that the file names.
    pub topics: BTreeMap<String, PresentTopic>,
    pub users: BTreeMap<String, PresentUser>,
    pub acls: BTreeSet<Acl>,
    pub quotas: Quotas,
    pub imports: Vec<ImportStatus>,
    pub mirrors: Vec<MirrorStatus>,
    /// By mirror, whether the file has another login for it; or why that cannot be told.
    pub has_other_login: BTreeMap<String, Result<bool, String>>,
    /// What could not be asked.
    pub notes: Vec<String>,
}

async fn configs(kafka: &Client<'_>, of: Resource<'_>, source: ConfigSource) -> Result<Configs, String> {
    let own = kafka.configs(of).await?.into_iter().filter(|config| config.source == source);
    Ok(own.filter_map(|config| Some((config.name, config.value?))).collect())
}

async fn topic(kafka: &Client<'_>, name: &str) -> Result<Option<PresentTopic>, String> {
    let Some(topic) = kafka.topic(name).await? else { return Ok(None) };
    let counts = BTreeSet::from_iter(topic.partitions.iter().map(|partition| partition.replicas.len()));

    Ok(Some(PresentTopic {
        id: topic.id,
        partitions: topic.partitions.len() as u32,
        replicas: counts.first().map_or(0, |count| *count as u16),
        is_moving: false,
        configs: configs(kafka, Resource::Topic(name), ConfigSource::Topic).await?,
    }))
}

async fn topics(kafka: &Client<'_>, wanted: &Wanted) -> Result<BTreeMap<String, PresentTopic>, String> {
    let mut all = BTreeMap::new();

    for (name, asked) in &wanted.topics {
        let failed = |why: String| format!("topic {name}: {why}");
        let Some(mut found) = topic(kafka, name).await.map_err(failed)? else { continue };

        // A partition that moves has its old and its new replicas.
        if asked.replicas.is_some_and(|count| count.get() != found.replicas) {
            found.is_moving = kafka.moving_partitions(name).await.map_err(|why| failed(why.into()))? > 0;
        }
        all.insert(name.clone(), found);
    }
    Ok(all)
}

async fn users(
    target: &Target,
    wanted: &BTreeMap<String, Option<String>>,
) -> Result<BTreeMap<String, PresentUser>, String> {
    let mut all = BTreeMap::new();
    for user in target.access.ask(&Request::Users).await?.users {
        let mut present = PresentUser { is_super_user: user.is_super_user, has_other_password: false };
        if let Some(Some(password)) = wanted.get(&user.name) {
            let asked = Request::ComparePassword { name: user.name.clone(), password: password.clone() };
            present.has_other_password = !target.access.ask(&asked).await?.is_same_password;
        }
        all.insert(user.name, present);
    }
    Ok(all)
}

async fn has_other_login(
    target: &Target,
    mirror: &MirrorStatus,
    wanted: &WantedMirror,
) -> Result<bool, String> {
    let http = &target.cluster.http;
    let settings = wanted.meant(Some(&mirror.settings))?;
    let request = wanted.settings.request(http, settings, true)?;

    Ok(mirror::submit(http, Method::PUT, &mirror.name, &request).await?.has_other_login)
}

pub async fn read(target: &Target, wanted: &Wanted) -> Result<Present, String> {
    let kafka = &target.cluster.kafka;
    let http = &target.cluster.http;
    let mut present = Present {
        caller: http.user_and_password().map(|(user, _)| user.to_string()),
        brokers: target.cluster.about.serving.len(),
        topics: topics(kafka, wanted).await?,
        ..Present::default()
    };

    if wanted.configs.is_some() {
        let found = configs(kafka, Resource::AllBrokers, ConfigSource::AllBrokers).await;
        present.configs = found.map_err(|why| format!("configs: {why}"))?;
    }
    if let Some(wanted) = &wanted.users {
        present.users = users(target, wanted).await.map_err(|why| format!("users: {why}"))?;
    }
    if wanted.acls.is_some() {
        let found = target.ask(&Request::Acls).await.map_err(|why| format!("acls: {why}"))?;
        present.acls.extend(found.acls);
    }
    if wanted.quotas.is_some() {
        let found = kafka.quotas().await.map_err(|why| format!("quotas: {why}"))?;
        present.quotas.extend(found.into_iter().map(|quota| (quota.entity, quota.values)));
    }

    // They may write a topic that is to be deleted, and a mirror may copy ACLs. Whoever may delete a topic need not see them.
    let deletes = wanted.topics.iter().any(|(name, topic)| topic.delete && present.topics.contains_key(name));
    let needs_mirrors = wanted.mirrors.is_some() || wanted.acls.is_some();
    if wanted.imports.is_some() || deletes {
        match import::call(http, Method::GET, "", None).await {
            Ok(imports) => present.imports = imports,
            Err(why) if wanted.imports.is_some() => return Err(format!("imports: {why}")),
            Err(why) => present.notes.push(format!("an import may load into a topic that is deleted: {why}")),
        }
    }
    if needs_mirrors || deletes {
        match mirror::statuses(http, None).await {
            Ok(mirrors) => present.mirrors = mirrors,
            Err(why) if needs_mirrors => return Err(format!("mirrors: {why}")),
            Err(why) => present.notes.push(format!("a mirror may copy a deleted topic again: {why}")),
        }
    }

    for mirror in &present.mirrors {
        let asked = wanted.mirrors.as_ref().and_then(|all| all.get(&mirror.name));
        if let Some(asked) = asked.filter(|asked| asked.settings.has_login()) {
            present.has_other_login.insert(mirror.name.clone(), has_other_login(target, mirror, asked).await);
        }
    }
    Ok(present)
}
