//! Resolves a bucket's endpoint, region and credentials from `lake.s3.*`, the environment and AWS's profiles.
//!
//! Invariants:
//! - The config wins over the environment, and that over the profile.
//! - A key is never combined with the secret or session token of another key.
//! - An empty variable counts as unset.
//! - An endpoint, region or key that no request could carry is refused here, because the client would panic on it.
//! - Nothing here sends a request.
//!
//! Called by `Clients::new`, and by the catalog to tell its clients about the store.

use super::StoreError;
use super::endpoints::Endpoints;
use super::profile::{KeyRules, Profiles};
use super::s3::{Bucket, S3Config};
use super::sources::FULL_URI;
use object_store::aws::AwsCredential;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The default region.
const REGION: &str = "us-east-1";

/// The variables that say something about S3: `AWS_*` and `HOME`, those that are empty left out.
#[derive(Clone, Default)]
pub struct Environment(BTreeMap<String, String>);

impl Environment {
    pub fn of_process() -> Environment {
        // Not `vars`, which panics at a variable that is no text.
        let all =
            std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)));
        Environment::of(all)
    }

    pub fn of(variables: impl IntoIterator<Item = (String, String)>) -> Environment {
        let known = |name: &str| name.starts_with("AWS_") || name == "HOME";
        let all = variables.into_iter().map(|(name, value)| (name, value.trim().to_string()));
        Environment(all.filter(|(name, value)| known(name) && !value.is_empty()).collect())
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The first of these that is set, with its name.
    fn first<'a>(&'a self, names: &[&'static str]) -> Option<(&'static str, &'a str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(k, v)| (k.as_str(), v.as_str()))
    }

    /// A setting such as `ca_bundle`: the variable `AWS_CA_BUNDLE`, or else what the profile says.
    pub(super) fn or_profile<'a>(&'a self, profiles: &'a Profiles, key: &str) -> Option<&'a str> {
        self.get(&format!("AWS_{}", key.to_ascii_uppercase())).or(profiles.get(key))
    }

    /// A path that may begin with `~/`.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        match self.get("HOME").zip(path.strip_prefix("~/")) {
            Some((home, rest)) => Path::new(home).join(rest),
            None => path.into(),
        }
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.get(name).is_some_and(|v| ["1", "true", "yes", "on"].contains(&v.to_ascii_lowercase().as_str()))
    }
}

/// A key, its secret, and the token that belongs to both if they are temporary.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Pair {
    pub id: String,
    pub secret: String,
    pub token: Option<String>,
}

/// Never shows the secret.
impl std::fmt::Debug for Pair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Pair({}, token: {})", self.id, self.token.is_some())
    }
}

impl Pair {
    /// Refuses characters that an HTTP header cannot carry, because the client would panic on them.
    pub fn checked(self) -> Result<Pair, String> {
        let fits = |text: &str| text.bytes().all(|b| b.is_ascii_graphic());
        let token = self.token.as_deref().unwrap_or_default();
        if fits(&self.id) && fits(&self.secret) && fits(token) && !self.id.is_empty() {
            return Ok(self);
        }
        Err("the access key, its secret or the session token has a space or another character that is not allowed".into())
    }
}

impl From<Pair> for AwsCredential {
    fn from(pair: Pair) -> AwsCredential {
        AwsCredential { key_id: pair.id, secret_key: pair.secret, token: pair.token }
    }
}

/// `lake.s3.*`, the environment and the profile in one.
pub(super) struct Settings {
    /// As people write it: without the bucket, and without a slash at the end.
    pub endpoint: Option<String>,
    pub region: String,
    /// The bucket in the path, not in the host name; `None` if nobody says.
    pub path_style: Option<bool>,
    /// The key of the config or the environment. Without one, `identity` finds the keys.
    pub key: Option<Pair>,
    pub endpoints: Endpoints,
    /// The instance's metadata service, unless it is at its usual address.
    pub instance_endpoint: Option<String>,
    pub ca_bundle: Option<PathBuf>,
}

impl Settings {
    pub fn new(bucket: &Bucket, config: &S3Config, env: &Environment) -> Result<Settings, StoreError> {
        let profiles = Profiles::read(env, KeyRules::Aws);
        let endpoints = Endpoints::new(env, &profiles);

        let named = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
        let of_env = || env.first(&named).map(|(name, url)| (name, url.to_string()));
        let endpoint = config.endpoint.clone().map(|url| ("lake.s3.endpoint", url)).or_else(of_env);
        let mut endpoint = endpoint.map(|(name, url)| checked_url(name, &url)).transpose()?;
        for name in ["AWS_ENDPOINT_URL_STS", "AWS_METADATA_ENDPOINT"] {
            env.get(name).map(|url| checked_url(name, url)).transpose()?;
        }
        if let Some(url) = env.get(FULL_URI) {
            let (place, query) = url.split_once('?').unwrap_or((url, ""));
            let is_plain = query.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.~/=&%:+".contains(&b));
            checked_url(FULL_URI, if is_plain { place } else { url })?;
        }
        if let Some(url) = &config.client_endpoint {
            checked_url("lake.s3.client.endpoint", url)?;
        }
        let of_env =
            || env.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]).map(|(_, region)| region.to_string());
        // A setup that keeps its identity keeps the region of that profile, too.
        let earlier = Profiles::read(env, KeyRules::Earlier);
        let of_profile = || earlier.get("region").or(profiles.get("region")).map(str::to_string);
        let region = config.region.clone().or_else(of_env).or_else(of_profile);
        let region = region.unwrap_or_else(|| REGION.to_string());
        if !region.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b)) {
            return Err(StoreError::Setting(format!(
                "lake.s3.region '{region}' is not the name of a region"
            )));
        }
        let virtual_hosted = env.get("AWS_VIRTUAL_HOSTED_STYLE_REQUEST");
        let of_env = virtual_hosted.map(|_| !env.is_on("AWS_VIRTUAL_HOSTED_STYLE_REQUEST"));
        let mut path_style = config.path_style.or(of_env);

        if endpoint.is_none() {
            endpoint = endpoints.named("s3")?;
            let is_virtual = endpoint.is_some() && profiles.get("s3.addressing_style") == Some("virtual");
            path_style = path_style.or(is_virtual.then_some(false));
        }
        // The client derives only the usual host, and those of S3 Express. The FIPS hosts take no bucket in the path.
        let at_aws = endpoints.at_aws("s3", &region);
        if endpoint.is_none()
            && at_aws != format!("https://s3.{region}.amazonaws.com")
            && !env.is_on("AWS_S3_EXPRESS")
        {
            endpoint = Some(at_aws);
            path_style = if endpoints.is_fips { Some(false) } else { path_style };
        }

        let path_style = path_style.or(endpoint.as_ref().map(|_| true));
        // With path-style access the host never includes the bucket, whatever it begins with.
        let plain = |url: String| if path_style == Some(false) { without_bucket(&url, bucket) } else { url };
        Ok(Settings {
            endpoint: endpoint.map(plain),
            region,
            path_style,
            key: fixed_key(config, env)?,
            endpoints,
            instance_endpoint: instance_endpoint(env, &profiles)?,
            ca_bundle: env.or_profile(&profiles, "ca_bundle").map(|path| env.path(path)),
        })
    }

    /// The endpoint for the client, with the bucket in the host name if virtual-hosted; `None` if the client derives it itself.
    pub fn url_of(&self, bucket: &Bucket) -> Option<String> {
        let endpoint = self.endpoint.as_ref()?;
        let Some((scheme, rest)) = endpoint.split_once("://").filter(|_| self.path_style == Some(false))
        else {
            return Some(endpoint.clone());
        };
        let host = rest.split(['/', ':']).next().unwrap_or_default();
        // If the host name is the bucket's name, do not prepend the bucket again.
        let is_bucket = host == bucket.name;
        Some(if is_bucket { endpoint.clone() } else { format!("{scheme}://{}.{rest}", bucket.name) })
    }
}

/// Removes the bucket from an endpoint that includes it, as some stores' consoles show it.
fn without_bucket(url: &str, bucket: &Bucket) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    match rest.strip_prefix(&format!("{}.", bucket.name)) {
        Some(host) if !host.is_empty() => format!("{scheme}://{host}"),
        _ => url.to_string(),
    }
}

/// An endpoint as the client takes it. The error begins with `name`.
pub fn checked_url(name: &str, url: &str) -> Result<String, StoreError> {
    let bad = |why: &str| Err(StoreError::Setting(format!("{name} '{url}' {why}")));
    let Some((scheme, rest)) = url.split_once("://").filter(|(s, _)| ["http", "https"].contains(s)) else {
        return bad("must begin with http:// or https://");
    };
    let rest = rest.trim_end_matches('/');
    let (place, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, port) = match place.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
        Some((host, port)) => (host, Some(port)),
        None => (place, None),
    };
    let is_v6 = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    let is_host = match is_v6 {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b)),
    };
    let is_port = port.is_none_or(|p| p.parse::<u16>().is_ok());
    if !is_host || !is_port {
        return bad("needs the name of a host after ://, with or without a port");
    }
    if !path.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.~/".contains(&b)) {
        return bad("has characters after the host that are not allowed in a path");
    }
    Ok(format!("{scheme}://{rest}"))
}

fn fixed_key(config: &S3Config, env: &Environment) -> Result<Option<Pair>, StoreError> {
    let id_of_env = env.get("AWS_ACCESS_KEY_ID");
    let secret_of_env = env.get("AWS_SECRET_ACCESS_KEY");
    let token = env.first(&["AWS_SESSION_TOKEN", "AWS_TOKEN"]).map(|(_, token)| token.to_string());
    let missing = |what: &str| {
        Err(StoreError::Setting(format!("{what} is missing: set both the access key and its secret")))
    };
    let pair = match (config.access_key_id.as_deref(), config.secret_access_key.as_deref()) {
        (Some(id), Some(secret)) => Pair { id: id.into(), secret: secret.into(), token: None },
        // One half is configured and the other is in the environment: pair them, unless the environment has a different key.
        (Some(id), None) => match secret_of_env.filter(|_| id_of_env.is_none_or(|other| other == id)) {
            Some(secret) => Pair { id: id.into(), secret: secret.into(), token },
            None => return missing("lake.s3.secret.access.key"),
        },
        (None, Some(secret)) => match id_of_env.filter(|_| secret_of_env.is_none_or(|other| other == secret))
        {
            Some(id) => Pair { id: id.into(), secret: secret.into(), token },
            None => return missing("lake.s3.access.key.id"),
        },
        (None, None) => match (id_of_env, secret_of_env) {
            (Some(id), Some(secret)) => Pair { id: id.into(), secret: secret.into(), token },
            (Some(_), None) => return missing("AWS_SECRET_ACCESS_KEY"),
            (None, Some(_)) => return missing("AWS_ACCESS_KEY_ID"),
            (None, None) => return Ok(None),
        },
    };
    pair.checked().map(Some).map_err(StoreError::Setting)
}

fn instance_endpoint(env: &Environment, profiles: &Profiles) -> Result<Option<String>, StoreError> {
    let named =
        env.get("AWS_METADATA_ENDPOINT").or(env.or_profile(profiles, "ec2_metadata_service_endpoint"));
    let mode = env.or_profile(profiles, "ec2_metadata_service_endpoint_mode");
    let by_mode = mode.filter(|mode| mode.eq_ignore_ascii_case("ipv6")).map(|_| "http://[fd00:ec2::254]");
    named.or(by_mode).map(|url| checked_url("AWS_EC2_METADATA_SERVICE_ENDPOINT", url)).transpose()
}

/// The store's settings for clients of the catalog, under Iceberg's property names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForClients {
    /// Where the store is. A client's own settings may differ.
    pub settings: BTreeMap<String, String>,
    /// The key, if there is one that does not expire.
    pub key: BTreeMap<String, String>,
}

impl ForClients {
    /// Fails if the settings are invalid; then the store does not open either.
    pub fn new(bucket: &Bucket, config: &S3Config, env: &Environment) -> Result<ForClients, StoreError> {
        let found = Settings::new(bucket, config, env)?;
        let is_path = found.path_style;
        let endpoint = config.client_endpoint.clone().or(found.endpoint);
        let region = found.region;
        // DuckDB would talk plain http to AWS if it were told the path's style and no endpoint.
        let of_aws = || is_path.filter(|is| *is).map(|_| format!("https://s3.{region}.amazonaws.com"));
        let mut settings = BTreeMap::from([("s3.region", region.clone()), ("client.region", region.clone())]);
        if let Some(is_path) = is_path {
            settings.insert("s3.path-style-access", is_path.to_string());
            // PyIceberg's name for the opposite.
            if !is_path {
                settings.insert("s3.force-virtual-addressing", true.to_string());
            }
        }
        if let Some(endpoint) = endpoint.or_else(of_aws) {
            settings.insert("s3.endpoint", endpoint);
        }
        let key = match found.key {
            Some(Pair { id, secret, token: None }) => {
                BTreeMap::from([("s3.access-key-id", id), ("s3.secret-access-key", secret)])
            }
            _ => BTreeMap::new(),
        };
        let owned = |map: BTreeMap<&str, String>| map.into_iter().map(|(k, v)| (k.to_string(), v)).collect();
        Ok(ForClients { settings: owned(settings), key: owned(key) })
    }
}
