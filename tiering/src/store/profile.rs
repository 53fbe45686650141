//! Credentials from an AWS profile, as AWS's own tools keep them in `~/.aws`.
//!
//! ```text
//! credentials            config
//! [default]              [profile work]
//! aws_access_key_id=…    region=eu-central-1
//! ```
//!
//! Invariants:
//! - The files are read again and a `credential_process` is run again periodically, so that rotated keys are picked up.
//! - While a file is being rewritten, the previous keys stay in use.
//! - A program that hangs is killed.
//!
//! Read by `Clients`.

use super::settings::{Environment, Pair};
use object_store::aws::AwsCredential;
use object_store::{CredentialProvider, Error};
use serde::Deserialize;
use std::io::Read;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::time::Instant;

/// How long keys from the files are cached.
const FRESH: Duration = Duration::from_secs(10);
/// How long keys from a `credential_process` are cached. AWS's own gives none that expire sooner.
const PROCESS_FRESH: Duration = Duration::from_secs(300);
const PROCESS_TIME_MAX: Duration = Duration::from_secs(60);
/// Largest file, and largest answer of a program, that is looked at.
const BYTES_MAX: u64 = 1 << 20;

/// What the files say of one profile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Profile {
    pub name: String,
    pub region: Option<String>,
    id: Option<String>,
    secret: Option<String>,
    token: Option<String>,
    /// A program that prints keys.
    process: Option<String>,
    /// A setting for a source of keys that only AWS's own tools support.
    pub foreign: Option<&'static str>,
}

/// Settings for sources of keys outside the files.
const FOREIGN: [&str; 4] = ["sso_session", "sso_start_url", "role_arn", "login_session"];

impl Profile {
    /// The profile that the environment names, or the default one.
    pub fn read(env: &Environment) -> Profile {
        let name = env.get("AWS_PROFILE").unwrap_or("default").to_string();
        let file = |variable: &str, name: &str| {
            let home = || Some(PathBuf::from(env.get("HOME")?).join(".aws").join(name));
            env.get(variable).map(PathBuf::from).or_else(home)
        };
        let text = |path: Option<PathBuf>| {
            let path = path?;
            let is_small = std::fs::metadata(&path).is_ok_and(|m| m.is_file() && m.len() <= BYTES_MAX);
            if is_small { std::fs::read_to_string(path).ok() } else { None }
        };
        let credentials = text(file("AWS_SHARED_CREDENTIALS_FILE", "credentials")).unwrap_or_default();
        let config = text(file("AWS_CONFIG_FILE", "config")).unwrap_or_default();
        Profile::parse(name, &credentials, &config)
    }

    /// Parses a profile. `credentials` wins over `config`.
    fn parse(name: String, credentials: &str, config: &str) -> Profile {
        let mut out = Profile { name, ..Profile::default() };
        let sections = [vec![out.name.clone()], vec![format!("profile {}", out.name), out.name.clone()]];
        for (text, names) in [credentials, config].into_iter().zip(sections) {
            let mut found = Profile::default();
            for (key, value) in entries(text, &names) {
                let value = || Some(value.to_string());
                match key {
                    "aws_access_key_id" => found.id = value(),
                    "aws_secret_access_key" => found.secret = value(),
                    "aws_session_token" => found.token = value(),
                    "region" => found.region = value(),
                    "credential_process" => found.process = value(),
                    _ => found.foreign = found.foreign.or(FOREIGN.into_iter().find(|f| *f == key)),
                }
            }
            out.region = out.region.or(found.region);
            out.foreign = out.foreign.or(found.foreign);
            // Key, secret and token of one file belong together.
            if !out.has_keys() {
                (out.id, out.secret, out.token, out.process) =
                    (found.id, found.secret, found.token, found.process);
            }
        }
        out
    }

    pub fn has_keys(&self) -> bool {
        self.process.is_some() || self.id.is_some() && self.secret.is_some()
    }

    /// The keys, and how long they may be cached.
    fn pair(self) -> Result<(Pair, Duration), String> {
        match (self.id, self.secret, self.process) {
            (Some(id), Some(secret), _) => Ok((Pair { id, secret, token: self.token }.checked()?, FRESH)),
            (_, _, Some(command)) => Ok((Printed::of(&command)?.checked()?, PROCESS_FRESH)),
            _ => Err("it needs both aws_access_key_id and aws_secret_access_key".into()),
        }
    }
}

/// What a `credential_process` prints.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Printed {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
}

impl Printed {
    fn of(command: &str) -> Result<Pair, String> {
        let failed = |why: String| format!("its credential_process: {why}");
        let text = printed_by(command).map_err(|e| failed(e.to_string()))?;
        // Drop the parser's message, because it may show part of the secret.
        let found: Printed =
            serde_json::from_slice(&text).map_err(|_| failed("it did not print JSON with keys".into()))?;
        Ok(Pair { id: found.access_key_id, secret: found.secret_access_key, token: found.session_token })
    }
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

/// Keys and values of the sections with these names. Lines that begin with a blank belong to the value before them.
fn entries<'a>(text: &'a str, names: &[String]) -> impl Iterator<Item = (&'a str, &'a str)> {
    let mut is_in = false;
    text.lines().filter_map(move |line| {
        if line.starts_with([' ', '\t', '#', ';']) {
            return None;
        }
        if let Some(section) = line.strip_prefix('[') {
            let section = section.split(']').next().unwrap_or_default();
            let section: Vec<&str> = section.split_whitespace().collect();
            is_in = names.contains(&section.join(" "));
            return None;
        }
        let (key, value) = line.split_once('=').filter(|_| is_in)?;
        let value = value.split(" #").next().unwrap_or_default().trim();
        Some((key.trim(), value)).filter(|(_, value)| !value.is_empty())
    })
}

/// A credential provider that follows the profile's files.
pub(super) struct ProfileKeys {
    env: Environment,
    /// The cached keys and their deadline.
    last: tokio::sync::Mutex<Option<(Instant, Arc<AwsCredential>)>>,
    fresh_max: Duration,
}

impl std::fmt::Debug for ProfileKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProfileKeys")
    }
}

impl ProfileKeys {
    pub fn new(env: Environment, fresh_max: Duration) -> ProfileKeys {
        ProfileKeys { env, last: tokio::sync::Mutex::default(), fresh_max }
    }

    async fn keys(&self) -> Result<Arc<AwsCredential>, Error> {
        let mut last = self.last.lock().await;
        if let Some((_, keys)) = last.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return Ok(keys.clone());
        }
        let env = self.env.clone();
        let read = move || {
            let profile = Profile::read(&env);
            (profile.name.clone(), profile.pair())
        };
        let failed = |why: String| Error::Generic { store: "S3", source: why.into() };
        let (name, found) = tokio::task::spawn_blocking(read).await.map_err(|e| failed(e.to_string()))?;
        let (keys, fresh) = match (found, last.as_ref()) {
            (Ok((Pair { id: key_id, secret: secret_key, token }, fresh)), _) => {
                (Arc::new(AwsCredential { key_id, secret_key, token }), fresh)
            }
            (Err(_), Some((_, keys))) => (keys.clone(), FRESH),
            (Err(why), None) => return Err(failed(format!("profile {name} of the files in ~/.aws: {why}"))),
        };
        *last = Some((Instant::now() + fresh.min(self.fresh_max), keys.clone()));
        Ok(keys)
    }
}

impl CredentialProvider for ProfileKeys {
    type Credential = AwsCredential;

    fn get_credential<'a, 'b>(
        &'a self,
    ) -> Pin<Box<dyn Future<Output = Result<Arc<AwsCredential>, Error>> + Send + 'b>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(self.keys())
    }
}
