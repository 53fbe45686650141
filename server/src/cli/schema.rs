//! `lipno schema ...`: shows and changes the schema registry through its API.

use super::client::{Client, Remote, read, whole};
use super::{Args, SameConfigs};
use crate::http::registry::OWNER;
use crate::schema_text::{differences, readable};
use clap::Subcommand;
use lake::table::names::escaped;
use registry::{Draft, Reference, Version};
use reqwest::Method;
use schemas::Format;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Show and change the schemas in the registry
#[derive(Debug, clap::Args)]
pub struct SchemaArgs {
    #[command(subcommand)]
    what: What,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, Subcommand)]
enum What {
    /// List the subjects with their latest versions, or the versions of one
    List {
        /// Name of a subject, such as orders-value
        subject: Option<String>,
        #[command(flatten)]
        configs: SameConfigs,
    },
    /// Print a schema
    Show {
        /// Name of a subject
        subject: String,
        /// Number of a version
        #[arg(default_value = "latest")]
        version: String,
        #[command(flatten)]
        configs: SameConfigs,
    },
    /// Show what has changed between two versions
    Diff {
        /// Name of a subject
        subject: String,
        /// The older version [default: the one before the newer]
        from: Option<i32>,
        /// The newer version [default: the latest]
        to: Option<i32>,
        #[command(flatten)]
        configs: SameConfigs,
    },
    /// Register the schema in a file
    Add {
        /// A file that ends in .proto, .avsc or .json
        file: PathBuf,
        /// Name of the subject [default: the file's name without its ending]
        #[arg(long)]
        subject: Option<String>,
        /// A schema that it imports or refers to, which is registered already; can be repeated
        #[arg(long, value_name = "NAME=SUBJECT[:VERSION]")]
        reference: Vec<String>,
        #[command(flatten)]
        configs: SameConfigs,
    },
    /// Take the topic _schemas over from another registry, with its ids. Stop that registry first
    Adopt(SameConfigs),
    /// Give the topic _schemas up, so that another registry can write it
    Release(SameConfigs),
}

async fn call<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    query: &[(&str, String)],
    body: Option<&Value>,
) -> Result<T, String> {
    let answer = whole(client.send_with(method, path, query, body).await?).await?;
    serde_json::from_value(answer).map_err(|e| format!("the answer is not a registry's: {e}"))
}

async fn version(client: &Client, subject: &str, version: impl std::fmt::Display) -> Result<Version, String> {
    call(
        client,
        Method::GET,
        &format!("/subjects/{}/versions/{}", escaped(subject), escaped(&version.to_string())),
        &[],
        None,
    )
    .await
}

async fn numbers(client: &Client, subject: &str) -> Result<Vec<i32>, String> {
    call(client, Method::GET, &format!("/subjects/{}/versions", escaped(subject)), &[], None).await
}

async fn list(client: &Client, subject: Option<String>) -> Result<String, String> {
    let query = match &subject {
        Some(subject) => numbers(client, subject).await.map(|_| ("subjectPrefix", subject.clone()))?,
        None => ("latestOnly", "true".into()),
    };
    let mut all: Vec<Version> = call(client, Method::GET, "/schemas", &[query], None).await?;
    all.retain(|v| subject.as_ref().is_none_or(|subject| v.subject == *subject));
    let width = all.iter().map(|v| v.subject.chars().count()).fold("SUBJECT".len(), usize::max);
    let line = |v: &Version| {
        format!(
            "{:width$}  {:>7}  {:>6}  {}\n",
            v.subject,
            v.content.version,
            v.content.id,
            v.content.schema_type.name()
        )
    };
    Ok(match all.is_empty() {
        true => "no subjects\n".into(),
        false => {
            format!("{:width$}  VERSION      ID  FORMAT\n", "SUBJECT")
                + &all.iter().map(line).collect::<String>()
        }
    })
}

async fn diff(client: &Client, subject: &str, from: Option<i32>, to: Option<i32>) -> Result<String, String> {
    let all = numbers(client, subject).await?;
    let to = to.or(all.last().copied()).unwrap_or(1);
    let from = from
        .or(all.into_iter().rfind(|n| *n < to))
        .ok_or_else(|| format!("{subject} has no version before {to}"))?;
    let (old, new) = (
        readable(&version(client, subject, from).await?.content),
        readable(&version(client, subject, to).await?.content),
    );
    let lines: String =
        differences(&old, &new).iter().map(|(mark, line)| format!("{mark} {line}\n")).collect();
    Ok(format!("--- {subject}, version {from}\n+++ {subject}, version {to}\n{lines}"))
}

fn draft(file: &Path, references: &[String]) -> Result<Draft, String> {
    let bytes = read("the file", file)?;
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16(&Vec::from_iter(bytes.as_chunks().0.iter().skip(1).map(|pair| unit(*pair)))).ok()
    };
    let schema = match bytes.first_chunk() {
        Some([0xff, 0xfe]) => utf16(u16::from_le_bytes),
        Some([0xfe, 0xff]) => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.clone()).ok(),
    };
    let schema = schema.ok_or_else(|| format!("{} is neither UTF-8 nor UTF-16", file.display()))?;
    let has = |key| schemas::json::Json::parse(&schema).is_ok_and(|json| json.get(key).is_some());
    let schema_type =
        match file.extension().and_then(|ending| ending.to_str()).map(str::to_ascii_lowercase).as_deref() {
            Some("proto") => Format::Protobuf,
            Some("json") if !has("fields") && !has("symbols") => Format::Json,
            Some("avsc" | "avro" | "json") => Format::Avro,
            _ => return Err(format!("{} must end in .proto, .avsc or .json", file.display())),
        };
    let reference = |text: &String| {
        let (name, target) = text
            .split_once('=')
            .ok_or_else(|| format!("--reference {text} must be NAME=SUBJECT[:VERSION]"))?;
        let numbered = target.rsplit_once(':').and_then(|(subject, n)| Some((subject, n.parse().ok()?)));
        let (subject, version) = numbered.unwrap_or((target, -1));
        Ok(Reference { name: name.into(), subject: subject.into(), version })
    };
    Ok(Draft {
        schema,
        schema_type,
        references: references.iter().map(reference).collect::<Result<_, String>>()?,
        ..Draft::default()
    })
}

impl SchemaArgs {
    pub async fn run(self, before: Args) -> Result<String, String> {
        let remote = self.remote;
        match self.what {
            What::List { subject, configs } => {
                list(&remote.client(&configs.after(before)).await?, subject).await
            }
            What::Show { subject, version: which, configs } => Ok(readable(
                &version(&remote.client(&configs.after(before)).await?, &subject, which).await?.content,
            ) + "\n"),
            What::Diff { subject, from, to, configs } => {
                diff(&remote.client(&configs.after(before)).await?, &subject, from, to).await
            }
            What::Add { file, subject, reference, configs } => {
                let (draft, client) =
                    (draft(&file, &reference)?, remote.client_for_change(&configs.after(before)).await?);
                let subject =
                    subject.unwrap_or_else(|| file.file_stem().unwrap_or_default().to_string_lossy().into());
                let added: Draft = call(
                    &client,
                    Method::POST,
                    &format!("/subjects/{}/versions", escaped(&subject)),
                    &[],
                    Some(&json!(draft)),
                )
                .await?;
                Ok(format!(
                    "{subject} has this schema as version {}, with the id {}\n",
                    added.version, added.id
                ))
            }
            What::Adopt(configs) => {
                call::<Value>(
                    &remote.client_for_change(&configs.after(before)).await?,
                    Method::POST,
                    OWNER,
                    &[],
                    None,
                )
                .await?;
                Ok("the brokers write _schemas now, and no client can\n".into())
            }
            What::Release(configs) => {
                call::<Value>(
                    &remote.client_for_change(&configs.after(before)).await?,
                    Method::DELETE,
                    OWNER,
                    &[],
                    None,
                )
                .await?;
                Ok("clients can write _schemas now, and the brokers only read it\n".into())
            }
        }
    }
}
