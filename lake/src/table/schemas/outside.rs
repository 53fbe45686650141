//! Asks a registry with Confluent's API, such as Confluent's, Karapace, or Apicurio under its `ccompat` path.
//!
//! Invariants:
//! - Only the URLs of the broker's config are called, and no redirect is followed.
//! - No message has the login.

use crate::table::names::escaped;
use crate::table::state::schemas::SchemaCache;
use lipno_broker::broker::Broker;
use lipno_broker::config::schemas::SchemasConfig;
use registry::{Failure, Version, qualified};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};
use schemas::frame::Tag;
use schemas::{IMPORTS_MAX, SOURCE_BYTES_MAX, Source};
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tiering::columns::Name;

const GUIDS: &str = "schemas/guids/";
const TIMEOUT: Duration = Duration::from_secs(10);

pub struct Outside<'a> {
    config: &'a SchemasConfig,
    client: &'a Client,
}

fn client(config: &SchemasConfig) -> Result<Client, String> {
    let has_tls = config.urls.iter().any(|url| url.starts_with("https"));
    let mut builder = Client::builder().timeout(TIMEOUT).redirect(Policy::none()).no_proxy();
    builder = builder.tls_built_in_root_certs(has_tls && config.ca_file.is_none());
    if let Some(file) = &config.ca_file {
        let wrong = |why: String| format!("lake.schema.registry.ca.file {}: {why}", file.display());
        let pem = std::fs::read(file).map_err(|e| wrong(e.to_string()))?;
        let all = Certificate::from_pem_bundle(&pem).ok().filter(|all| !all.is_empty());
        builder = all
            .ok_or_else(|| wrong("it has no certificate in PEM".into()))?
            .into_iter()
            .fold(builder, |b, one| b.add_root_certificate(one));
    }
    builder.build().map_err(|e| e.to_string())
}

fn with_causes(e: &dyn std::error::Error) -> String {
    e.source().map_or_else(|| e.to_string(), with_causes)
}

impl<'a> Outside<'a> {
    pub fn of(broker: &'a Broker, cache: &'a SchemaCache) -> Result<Outside<'a>, String> {
        let config = &broker.config.schemas;
        Ok(Outside {
            config,
            client: cache.outside.get_or_init(|| client(config)).as_ref().map_err(String::clone)?,
        })
    }

    /// The status and the body.
    async fn fetch(&self, url: &str, path: &str) -> Result<(u16, Vec<u8>), String> {
        let mut request = self
            .client
            .get(format!("{url}/{path}"))
            .header("accept", "application/vnd.schemaregistry.v1+json, application/json");
        if let Some(login) = self.config.login.as_ref().and_then(|login| login.reveal_text()) {
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            request = request.basic_auth(user, Some(password));
        }
        let away = |e: reqwest::Error| format!("no answer from {url}: {}", with_causes(&e));
        let (mut answer, mut body) = (request.send().await.map_err(away)?, Vec::new());
        while let Some(piece) = answer.chunk().await.map_err(away)? {
            body.extend_from_slice(&piece);
            if body.len() > SOURCE_BYTES_MAX {
                return Err(format!("the answer of {url} has more than {SOURCE_BYTES_MAX} bytes"));
            }
        }
        Ok((answer.status().as_u16(), body))
    }

    async fn get_at<T: DeserializeOwned>(&self, url: &str, path: &str) -> Result<Option<T>, String> {
        let (status, body) = self.fetch(url, path).await?;
        let is_missing = serde_json::from_slice::<Failure>(&body).is_ok_and(|failure| failure.is_missing());
        // An older registry has no path for GUIDs. Another of its paths tells it from a proxy's page.
        if status == 404 && !is_missing && path.starts_with(GUIDS) {
            let (status, types) = self.fetch(url, "schemas/types").await?;
            if status == 200 && serde_json::from_slice::<Vec<String>>(&types).is_ok() {
                return Ok(None);
            }
        }
        match status {
            200 => serde_json::from_slice(&body)
                .map(Some)
                .map_err(|_| format!("the answer of {url} is not a registry's")),
            404 if is_missing => Ok(None),
            401 | 403 => Err(format!("{url} answers with status {status}: check lake.schema.registry.login")),
            _ => Err(format!("{url} answers with status {status}")),
        }
    }

    /// The answer of the first node that has one. `None`: there is no such thing.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, String> {
        let mut last = Ok(None);
        for url in &self.config.urls {
            last = self.get_at(url, path).await;
            if last.is_ok() {
                break;
            }
        }
        last
    }

    /// Its subject is empty if neither the name nor the answer has one.
    async fn version(&self, name: &Name) -> Result<Option<Version>, String> {
        let path = match name {
            Name::Tag(Tag::Id(id)) if i32::try_from(*id).is_err() => return Ok(None),
            Name::Tag(Tag::Id(id)) => format!("schemas/ids/{id}"),
            Name::Tag(tag) => format!("{GUIDS}{tag}"),
            Name::Subject(subject, Some(version)) => {
                format!("subjects/{}/versions/{version}?deleted=true", escaped(subject))
            }
            Name::Subject(subject, None) => format!("subjects/{}/versions/latest", escaped(subject)),
        };
        match (self.get::<Version>(&path).await?, name) {
            (Some(v), _) if v.content.schema.is_empty() => Err("the answer is not a registry's".into()),
            (Some(v), Name::Subject(subject, _)) => Ok(Some(Version { subject: subject.clone(), ..v })),
            (found, _) => Ok(found),
        }
    }

    pub async fn has_subject(&self, subject: &str) -> Result<bool, String> {
        self.get::<Vec<i64>>(&format!("subjects/{}/versions?deleted=true", escaped(subject)))
            .await
            .map(|found| found.is_some())
    }

    pub async fn source(&self, name: &Name) -> Result<Option<Source>, String> {
        let Some(root) = self.version(name).await? else { return Ok(None) };
        let (mut source, mut seen) =
            (Source::new(root.content.schema_type, &root.content.schema), BTreeSet::new());
        // Each schema with the references that were not followed yet. It is added after all of them.
        let mut open = vec![(String::new(), root)];
        while let Some((own, mut v)) = open.pop() {
            if v.content.references.is_empty() {
                source.imports.extend((!open.is_empty()).then_some((own, v.content.schema)));
                continue;
            }
            let r = v.content.references.remove(0);
            let subject = qualified(&r.subject, &v.subject);
            open.push((own, v));
            // Parsing refuses a source that is too large, and says so in the rows.
            if seen.len() <= IMPORTS_MAX
                && source.bytes() + open.iter().map(|(_, v)| v.content.schema.len()).sum::<usize>()
                    <= 2 * SOURCE_BYTES_MAX
                && seen.insert(r.name.clone())
            {
                let name = Name::Subject(subject, Some(r.version).filter(|version| *version > 0));
                open.push((
                    r.name,
                    self.version(&name)
                        .await?
                        .ok_or_else(|| format!("it refers to {name}, which does not exist"))?,
                ));
            }
        }
        Ok(Some(source))
    }
}
