//! Gets a key from its source: a program, STS, the SSO portal, or the agent of a container.
//!
//! Invariants:
//! - No error quotes an answer that may have a secret.
//! - A program that hangs is killed.
//! - A container's token travels without TLS only to loopback and to the agents of ECS and EKS.

use super::calls::{Call, Caller};
use super::endpoints::Endpoints;
use super::profile::{BYTES_MAX, read_text};
use super::settings::{Environment, Pair};
use super::sources::{FULL_URI, KeySource, RELATIVE_URI, Role, SsoRole, TOKEN_FILE};
use bytes::Bytes;
use chrono::{DateTime, NaiveDateTime};
use futures::future::BoxFuture;
use object_store::aws::{AmazonS3Builder, AwsCredential};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde::Deserialize;
use serde_json::Value;
use std::io::Read;
use std::net::IpAddr;
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

const PROCESS_TIME_MAX: Duration = Duration::from_secs(60);
const ECS_AGENT: &str = "169.254.170.2";
const AGENTS: [&str; 4] = [ECS_AGENT, "169.254.170.23", "fd00:ec2::23", "localhost"];
/// How many characters of a refusal are quoted.
const QUOTED_MAX: usize = 400;

pub(super) struct IssuedKey {
    pub key: AwsCredential,
    /// Since 1970.
    pub expires_ms: Option<i64>,
}

impl IssuedKey {
    fn new(pair: Pair, expires_ms: Option<i64>) -> Result<IssuedKey, String> {
        Ok(IssuedKey { key: pair.checked()?.into(), expires_ms })
    }
}

/// A key as programs, containers and STS give it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct KeyDocument {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    /// A container's name for the session token.
    token: Option<String>,
    expiration: Option<String>,
}

impl KeyDocument {
    fn of_json(json: &[u8]) -> Result<IssuedKey, String> {
        let mut value: Value = serde_json::from_slice(json).unwrap_or_default();
        // A key with an expiry that cannot be read is still a key.
        value.get_mut("Expiration").filter(|time| !time.is_string()).map(Value::take);
        KeyDocument::deserialize(value).map_err(|_| "it did not give JSON with keys")?.issued()
    }

    fn issued(self) -> Result<IssuedKey, String> {
        let token = self.session_token.or(self.token).map(|token| token.trim().to_string());
        let pair = Pair {
            id: self.access_key_id.trim().into(),
            secret: self.secret_access_key.trim().into(),
            token: token.filter(|token| !token.is_empty()),
        };
        IssuedKey::new(pair, self.expiration.and_then(|time| time_ms(time.trim())))
    }
}

fn time_ms(text: &str) -> Option<i64> {
    let time = text
        .parse::<DateTime<chrono::Utc>>()
        .or_else(|_| text.parse::<NaiveDateTime>().map(|time| time.and_utc()));
    time.ok().map(|time| time.timestamp_millis())
}

#[derive(Deserialize)]
struct StsResponse {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    result: StsResult,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StsResult {
    credentials: KeyDocument,
}

pub(super) struct Issuers {
    pub env: Environment,
    pub region: String,
    pub endpoints: Endpoints,
    pub caller: Arc<Caller>,
    /// For a client that knows no other keys than the instance's.
    pub instance: AmazonS3Builder,
}

impl Issuers {
    pub fn key<'a>(&'a self, source: &'a KeySource) -> BoxFuture<'a, Result<IssuedKey, String>> {
        Box::pin(async move {
            let issued = match source {
                KeySource::Stored(pair) => IssuedKey::new(pair.clone(), None),
                KeySource::Process(command) => of_process(command.clone()).await,
                KeySource::Assumed { role, base } => {
                    self.of_sts(role, &[("Action", "AssumeRole")], Some(&self.key(base).await?.key)).await
                }
                KeySource::WebIdentity { role, token_file } => {
                    let token = read_text(&self.env.path(token_file))?;
                    let action =
                        [("Action", "AssumeRoleWithWebIdentity"), ("WebIdentityToken", token.trim())];
                    self.of_sts(role, &action, None).await
                }
                KeySource::Sso(role) => {
                    self.of_sso(role).await.map_err(|why| format!("{why}. Run aws sso login"))
                }
                KeySource::Container => self.of_container().await,
                KeySource::Instance => self.of_instance().await,
                // A running broker does not take on the machine's identity because a file has changed.
                KeySource::Machine => return Err("the profile no longer has a key".into()),
                KeySource::Missing(why) => return Err(why.clone()),
            };
            issued.map_err(|why| format!("{source}: {why}"))
        })
    }

    async fn body(&self, call: Call<'_>, key: Option<&AwsCredential>) -> Result<Bytes, String> {
        let reply = self.caller.send(call, key).await.map_err(|e| e.to_string())?;
        if (200..300).contains(&reply.status) {
            return Ok(reply.body);
        }
        let text = String::from_utf8_lossy(&reply.body);
        let quoted: String = text.chars().filter(|c| !c.is_control()).take(QUOTED_MAX).collect();
        Err(format!("status {}: {quoted}", reply.status))
    }

    async fn get(&self, url: &str, headers: Vec<(&'static str, String)>) -> Result<Bytes, String> {
        self.body(Call { method: "GET", url, headers, body: String::new(), signed_for: None }, None).await
    }

    async fn of_sts(
        &self,
        role: &Role,
        action: &[(&str, &str)],
        key: Option<&AwsCredential>,
    ) -> Result<IssuedKey, String> {
        let url = self.endpoints.url("sts", &self.region).map_err(|e| e.to_string())? + "/";
        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(action)
            .append_pair("Version", "2011-06-15")
            .append_pair("RoleArn", &role.arn)
            .append_pair("RoleSessionName", role.session_name.as_deref().unwrap_or("lipno"))
            .extend_pairs(role.external_id.as_ref().map(|id| ("ExternalId", id)))
            .extend_pairs(role.seconds.as_ref().map(|seconds| ("DurationSeconds", seconds)))
            .finish();
        let headers = vec![("content-type", "application/x-www-form-urlencoded".into())];
        let signed_for = key.map(|_| ("sts", self.region.as_str()));

        let answer = self.body(Call { method: "POST", url: &url, headers, body, signed_for }, key).await?;
        let answer: StsResponse = quick_xml::de::from_str(&String::from_utf8_lossy(&answer))
            .map_err(|_| format!("the answer of {url} has no key: is it an STS?"))?;
        answer.result.credentials.issued()
    }

    async fn of_sso(&self, role: &SsoRole) -> Result<IssuedKey, String> {
        let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, role.session.as_bytes());
        let name: String = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let login = read_text(&self.env.path(&format!("~/.aws/sso/cache/{name}.json")))?;
        let login: Value = serde_json::from_str(&login).unwrap_or_default();
        let token = login.get("accessToken").and_then(Value::as_str).ok_or("its login has no token")?;

        let portal = self.endpoints.url("sso", &role.region).map_err(|e| e.to_string())?;
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("role_name", &role.name), ("account_id", &role.account)])
            .finish();
        let url = format!("{portal}/federation/credentials?{query}");
        let answer = self.get(&url, vec![("x-amz-sso_bearer_token", token.into())]).await?;

        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let field = |name: &str| answer.get("roleCredentials")?.get(name);
        let text =
            |name| field(name).and_then(Value::as_str).map(str::to_string).ok_or("the answer has no key");
        let pair = Pair {
            id: text("accessKeyId")?,
            secret: text("secretAccessKey")?,
            token: text("sessionToken").ok(),
        };
        IssuedKey::new(pair, field("expiration").and_then(Value::as_i64))
    }

    async fn of_container(&self) -> Result<IssuedKey, String> {
        let relative = self.env.get(RELATIVE_URI).map(|path| format!("http://{ECS_AGENT}{path}"));
        let url =
            relative.as_deref().or(self.env.get(FULL_URI)).ok_or_else(|| format!("{FULL_URI} is not set"))?;
        if !is_safe_for_token(url) {
            return Err(format!("{FULL_URI} must use https, or name loopback or the agent of ECS or EKS"));
        }

        let token = match self.env.get(TOKEN_FILE) {
            Some(path) => Some(read_text(path.as_ref())?.trim().to_string()),
            None => self.env.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_string),
        };
        let headers = Vec::from_iter(token.map(|token| ("authorization", token)));
        KeyDocument::of_json(&self.get(url, headers).await?)
    }

    async fn of_instance(&self) -> Result<IssuedKey, String> {
        if self.env.is_on("AWS_EC2_METADATA_DISABLED") {
            return Err("AWS_EC2_METADATA_DISABLED forbids it".into());
        }
        let client = self.instance.clone().build().map_err(|e| e.to_string())?;
        let key = client.credentials().get_credential().await.map_err(|e| e.to_string())?;
        IssuedKey::new(
            Pair { id: key.key_id.clone(), secret: key.secret_key.clone(), token: key.token.clone() },
            None,
        )
    }
}

fn is_safe_for_token(url: &str) -> bool {
    let Ok(url) = reqwest::Url::parse(url) else { return false };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    url.scheme() == "https"
        || AGENTS.contains(&host)
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

async fn of_process(command: String) -> Result<IssuedKey, String> {
    let printed =
        tokio::task::spawn_blocking(move || printed_by(&command)).await.map_err(|e| e.to_string())?;
    KeyDocument::of_json(&printed.map_err(|e| e.to_string())?)
}

/// Runs a command as a shell would, and returns what it prints.
fn printed_by(command: &str) -> std::io::Result<Vec<u8>> {
    let mut child =
        Command::new("sh").args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let (tell, told) = mpsc::sync_channel(1);
    let out = child.stdout.take();
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        let read = out.map_or(Ok(0), |out| out.take(BYTES_MAX).read_to_end(&mut bytes));
        drop(tell.send(read.map(|_| bytes)));
    });
    let read = told.recv_timeout(PROCESS_TIME_MAX);
    if read.is_err() {
        child.kill()?;
    }
    let status = child.wait()?;
    match read {
        Ok(text) if status.success() => text,
        Ok(_) => Err(std::io::Error::other(format!("it ended with {status}"))),
        Err(_) => Err(std::io::Error::other(format!("it took longer than {} s", PROCESS_TIME_MAX.as_secs()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_containers_token_goes_to_no_stranger_without_tls() {
        assert!(
            ["http://127.0.0.2:80/a", "http://[::1]/", "https://keys.test/"]
                .into_iter()
                .all(is_safe_for_token)
        );
        assert!(
            !["http://keys.test/", "http://localhost@keys.test/", "localhost"]
                .into_iter()
                .any(is_safe_for_token)
        );
    }
}
