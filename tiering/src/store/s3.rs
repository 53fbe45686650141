//! The bucket address and the clients for S3 and compatible stores.
//!
//! Invariants:
//! - Reads, lists and deletes are retried while the store throttles.
//! - The client never retries a conditional put, because a retry must first check what is stored (see `put`).
//! - Objects lie under the names that table metadata has for them.
//! - Connections live on their own thread; the lake's short-lived threads and the broker's only borrow them.
//!
//! Called by `Store::open_s3`.

use super::calls::{CallSender, ServiceClient, with_causes};
use super::demands::BucketDemands;
use super::issuers::KeyIssuers;
use super::settings::{AccessKey, AwsEnvironment, S3Settings};
use super::wire::{Connector, REQUEST_TIMEOUT};
use super::{StoreError, identity};
use crate::claim;
use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider, S3ConditionalPut,
};
use object_store::path::Path as ObjectPath;
use object_store::prefix::PrefixStore;
use object_store::{
    BackoffConfig, ClientConfigKey, Error, ObjectStore, ObjectStoreExt, RetryConfig, StaticCredentialProvider,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::OnceCell;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// For requests that carry large objects; `wire` gives each the time that its size needs.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Retries for a slow or unreachable store. A caller that serves a client gives up sooner.
fn patient_retries() -> RetryConfig {
    RetryConfig {
        // Each pause is between the first and four times the one before: twice as long, on average.
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(10),
            base: 4.0,
        },
        max_retries: 40,
        retry_timeout: Duration::from_secs(120),
    }
}

/// Few retries, for asking whether something is there at all.
pub(super) fn brief_retries() -> RetryConfig {
    RetryConfig { max_retries: 2, retry_timeout: CONNECT_TIMEOUT, ..patient_retries() }
}

/// No retries, for conditional puts.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..patient_retries() }
}

/// The broker's `lake.s3.*` configs. What is not set comes from the environment.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct S3Config {
    pub endpoint: Option<String>,
    /// The endpoint as clients of the catalog reach it, if that is another one.
    pub client_endpoint: Option<String>,
    pub region: Option<String>,
    /// Whether requests name the bucket in the path, and not in the host name.
    pub path_style: Option<bool>,
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
}

/// Never shows the key.
impl std::fmt::Debug for S3Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let S3Config { endpoint, region, path_style, .. } = self;
        f.debug_struct("S3Config")
            .field("endpoint", endpoint)
            .field("region", region)
            .field("path_style", path_style)
            .finish_non_exhaustive()
    }
}

/// An error's text, with advice where the store's response gives none.
pub(super) fn error_with_advice(e: &Error) -> String {
    let text = with_causes(e);
    let help = if text.contains("<Code>ExpiredToken") {
        "the broker's temporary key has expired: give it a new one (docs/operate/lake-storage.md, \"Keys\")"
    } else if text.contains("<Code>RequestTimeTooSkewed") {
        "the broker's clock is wrong"
    } else if text.contains("UnknownIssuer") {
        "the broker does not trust the store's certificate: name the file of its authority in AWS_CA_BUNDLE"
    } else {
        return text;
    };
    format!("{help}: {text}")
}

/// A bucket and a prefix in it, without slashes at its ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    pub name: String,
    pub prefix: String,
}

impl Bucket {
    /// A placeholder for a store that is opened only for its `ServiceClient`. No request goes to it, and no URL can name it.
    pub fn unused() -> Bucket {
        Bucket { name: "no".into(), prefix: String::new() }
    }

    pub fn uri(&self) -> String {
        match self.prefix.as_str() {
            "" => format!("s3://{}", self.name),
            prefix => format!("s3://{}/{prefix}", self.name),
        }
    }
}

/// The bucket that an `s3://` URL names; `None` if it is no such URL.
pub fn bucket_of(url: &str) -> Option<Result<Bucket, StoreError>> {
    let (scheme, rest) = url.split_once("://")?;
    let invalid = |why: &str| Some(Err(StoreError::Url(url.to_string(), why.to_string())));
    if matches!(scheme, "s3a" | "s3n") {
        return invalid("must begin with s3://, also for engines that write s3a:// or s3n://");
    }
    if scheme != "s3" {
        return None;
    }

    let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let is_valid_name = (3..=63).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-' || byte == b'.');
    if !is_valid_name {
        return invalid(
            "must be s3://bucket/prefix. A bucket's name has 3 to 63 characters of a-z, 0-9, - and .",
        );
    }

    let prefix = prefix.trim_matches('/').to_string();
    if prefix.chars().any(|c| c.is_ascii_control()) {
        return invalid("has a control character in its prefix");
    }
    if !prefix.is_empty() && prefix.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return invalid("has an empty part, . or .. in its prefix");
    }

    Some(Ok(Bucket { name: name.to_string(), prefix }))
}

/// How the objects of a bucket are reached, by their names below the prefix.
pub(super) struct PrefixClients {
    /// The client for lists, deletes and small puts.
    pub objects: Arc<dyn ObjectStore>,
    /// The client for reads, whose timeout allows for large objects.
    pub reads: Arc<dyn ObjectStore>,
    /// The client for conditional puts, which never repeats a request.
    pub puts: Arc<dyn ObjectStore>,
}

impl PrefixClients {
    /// Clients that reach the objects below `prefix` through these ones.
    fn below(&self, prefix: &ObjectPath) -> PrefixClients {
        let prefixed = |client: &Arc<dyn ObjectStore>| -> Arc<dyn ObjectStore> {
            if prefix.is_root() {
                return client.clone();
            }
            Arc::new(PrefixStore::new(client.clone(), prefix.clone()))
        };
        PrefixClients {
            objects: prefixed(&self.objects),
            reads: prefixed(&self.reads),
            puts: prefixed(&self.puts),
        }
    }

    /// Whether some namespace here has the marker with which a cluster claims it.
    async fn has_lake(&self) -> Result<bool, Error> {
        for namespace in self.objects.list_with_delimiter(None).await?.common_prefixes {
            match self.objects.head(&namespace.join(claim::NAME)).await {
                Ok(_) => return Ok(true),
                Err(Error::NotFound { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(false)
    }
}

/// The %-escaped form of a lake's prefix, under which versions up to 0.1.0 wrote objects.
struct EscapedPrefix {
    prefix: ObjectPath,
    clients: PrefixClients,
}

/// The clients of a bucket, and the thread on which their connections live.
pub(super) struct BucketClients {
    bucket: Bucket,
    /// The clients for the prefix as `lake.url` spells it.
    verbatim: PrefixClients,
    /// `None` if escaping does not change the prefix.
    escaped: Option<EscapedPrefix>,
    /// Whether the lake lies under the escaped prefix. The first request finds that out.
    is_escaped: OnceCell<bool>,
    pub calls: Arc<ServiceClient>,
    /// What the bucket's refusals have shown: whether it wants checksums, and whether it denies deletes.
    pub demands: Arc<BucketDemands>,
    _io: IoThread,
}

/// The thread on which connections live.
struct IoThread(Option<Runtime>);

impl Drop for IoThread {
    fn drop(&mut self) {
        // A runtime must not be waited for on a thread of another one.
        if let Some(io) = self.0.take() {
            io.shutdown_background();
        }
    }
}

impl BucketClients {
    pub fn new(
        bucket: &Bucket,
        config: &S3Config,
        env: &AwsEnvironment,
    ) -> Result<BucketClients, StoreError> {
        let settings = S3Settings::new(bucket, config, env)?;
        let failed = |source| StoreError::Io { path: "the thread for S3".into(), source };
        let io = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("lake-io")
            .enable_all()
            .build()
            .map_err(failed)?;

        let connector = Connector::new(io.handle().clone(), settings.ca_bundle.as_deref());
        let io = IoThread(Some(io));

        let issuers = issuers(&settings, env, &connector);
        let sender = issuers.sender.clone();
        let builder = client_builder(bucket, &settings, env)
            .with_retry(patient_retries())
            .with_http_connector(connector.clone());
        let keys = match &settings.key {
            Some(key) => fixed_keys(key, env),
            // No key is in the config or the variables, so it comes from an AWS profile or the machine's role.
            None => identity::keys(bucket, &builder, issuers)?,
        };
        let builder = builder.with_credentials(keys.clone());
        let demands = Arc::new(BucketDemands::new(keys.clone(), settings.region.clone()));

        let client = |retry: RetryConfig, timeout: Duration| -> Result<AmazonS3, Error> {
            builder
                .clone()
                .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), seconds(timeout))
                .with_retry(retry)
                .with_http_connector(connector.with_demands(demands.clone()))
                .build()
        };
        let whole_bucket = PrefixClients {
            objects: Arc::new(client(patient_retries(), REQUEST_TIMEOUT)?),
            reads: Arc::new(client(patient_retries(), TRANSFER_TIMEOUT)?),
            puts: Arc::new(client(no_retries(), TRANSFER_TIMEOUT)?),
        };

        // `parse` takes a path as it is, and `from` escapes it.
        let prefix = ObjectPath::parse(&bucket.prefix).map_err(Error::from)?;
        let escaped_prefix = ObjectPath::from(bucket.prefix.as_str());
        let escaped = if escaped_prefix == prefix {
            None
        } else {
            Some(EscapedPrefix { clients: whole_bucket.below(&escaped_prefix), prefix: escaped_prefix })
        };

        Ok(BucketClients {
            bucket: bucket.clone(),
            verbatim: whole_bucket.below(&prefix),
            escaped,
            is_escaped: OnceCell::new(),
            calls: Arc::new(ServiceClient::new(bucket, &settings, builder, keys, sender)),
            demands,
            _io: io,
        })
    }

    /// The clients for this lake's objects: under the names that table metadata has, unless a lake lies under escaped ones.
    pub async fn for_lake(&self) -> Result<&PrefixClients, StoreError> {
        let Some(escaped) = &self.escaped else { return Ok(&self.verbatim) };
        let is_escaped = self.is_escaped.get_or_try_init(|| self.is_lake_only_under(escaped)).await?;
        Ok(if *is_escaped { &escaped.clients } else { &self.verbatim })
    }

    /// Looks for a lake under both forms of the prefix. Fails if there is none yet, and engines could not read one there.
    async fn is_lake_only_under(&self, escaped: &EscapedPrefix) -> Result<bool, StoreError> {
        if self.verbatim.has_lake().await? {
            return Ok(false);
        }

        if escaped.clients.has_lake().await? {
            let name = &self.bucket.name;
            let prefix = &escaped.prefix;
            let uri = self.bucket.uri();
            tracing::warn!(
                "this lake's objects are under s3://{name}/{prefix}, where an earlier version wrote them, but its \
                 tables name {uri}, so that no engine finds them. Stop the broker and copy them there: \
                 aws s3 sync 's3://{name}/{prefix}' '{uri}'"
            );
            return Ok(true);
        }

        if self.bucket.prefix.contains(['#', '?']) {
            let why = "has # or ? in its prefix, which engines take for the end of a file's name";
            return Err(StoreError::Url(self.bucket.uri(), why.into()));
        }
        Ok(false)
    }
}

/// A provider that always gives this key. Warns if the key is temporary.
fn fixed_keys(key: &AccessKey, env: &AwsEnvironment) -> AwsCredentialProvider {
    if key.token.is_some() {
        let end = env.get("AWS_CREDENTIAL_EXPIRATION").unwrap_or("some hours after they were made");
        tracing::warn!(
            "the keys for the lake's store are temporary (AWS_SESSION_TOKEN). They expire ({end}), and the broker \
             cannot renew them: from then on rows wait in the log until you restart the broker with new keys. \
             Keys of a role or of a profile's file are renewed: docs/operate/lake-storage.md, \"Keys\""
        );
    }
    Arc::new(StaticCredentialProvider::new(AwsCredential::from(key.clone())))
}

/// All that is needed to get keys from a program, STS, SSO, a container or the instance.
pub(super) fn issuers(settings: &S3Settings, env: &AwsEnvironment, connector: &Connector) -> KeyIssuers {
    // Without variables, the instance is the only source of keys that a client knows.
    let instance = client_builder(&Bucket::unused(), settings, &AwsEnvironment::default());
    KeyIssuers {
        env: env.clone(),
        region: settings.region.clone(),
        endpoints: settings.endpoints.clone(),
        sender: Arc::new(CallSender::new(env, connector.clone())),
        instance: instance.with_retry(brief_retries()).with_http_connector(connector.clone()),
    }
}

/// A duration as the client reads it.
fn seconds(duration: Duration) -> String {
    format!("{} seconds", duration.as_secs())
}

/// Whether a client can be made with this option.
fn check_client_option(key: AmazonS3ConfigKey, value: &str) -> Result<(), Error> {
    let any =
        AmazonS3Builder::new().with_bucket_name("any").with_access_key_id("a").with_secret_access_key("a");
    any.with_config(key, value).build().map(|_| ())
}

/// Whether the broker decides this option of the client, so that its variable is not passed on.
fn is_set_by_broker(key: &AmazonS3ConfigKey) -> bool {
    use AmazonS3ConfigKey as Key;
    matches!(
        key,
        Key::AccessKeyId
            | Key::SecretAccessKey
            | Key::Token
            | Key::Region
            | Key::DefaultRegion
            | Key::Endpoint
            | Key::S3Endpoint
            | Key::Bucket
            | Key::VirtualHostedStyleRequest
            | Key::ConditionalPut
            | Key::Client(ClientConfigKey::Timeout)
    )
}

/// Passes on the variables that name an option of the client, such as proxy settings. An invalid HTTP option is left out.
fn with_variables(mut builder: AmazonS3Builder, env: &AwsEnvironment) -> AmazonS3Builder {
    for (name, value) in env.iter() {
        let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() else { continue };
        if is_set_by_broker(&key) {
            continue;
        }
        if matches!(key, AmazonS3ConfigKey::Client(_))
            && let Err(e) = check_client_option(key, value)
        {
            tracing::warn!("{name}={value} is ignored: {e}");
            continue;
        }
        builder = builder.with_config(key, value);
    }
    builder
}

/// The builder for a bucket's clients. Variables override its defaults, and `settings` override the variables.
fn client_builder(bucket: &Bucket, settings: &S3Settings, env: &AwsEnvironment) -> AmazonS3Builder {
    let defaults = AmazonS3Builder::new()
        .with_config(AmazonS3ConfigKey::StsEndpoint, settings.endpoints.at_aws("sts", &settings.region))
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::ConnectTimeout), seconds(CONNECT_TIMEOUT));

    let mut builder = with_variables(defaults, env)
        .with_bucket_name(&bucket.name)
        .with_region(&settings.region)
        .with_virtual_hosted_style_request(settings.path_style == Some(false))
        .with_conditional_put(S3ConditionalPut::ETagMatch);

    if let Some(url) = &settings.instance_endpoint {
        builder = builder.with_metadata_endpoint(url);
    }
    if let Some(url) = settings.url_of(bucket) {
        // An http:// endpoint implies that plain HTTP is allowed.
        if url.starts_with("http://") {
            builder = builder.with_allow_http(true);
        }
        builder = builder.with_endpoint(url);
    }
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_have_names_and_prefixes() {
        let parse = |url: &str| bucket_of(url).unwrap();
        let bucket = |name: &str, prefix: &str| Bucket { name: name.into(), prefix: prefix.into() };
        assert_eq!(parse("s3://my-lake").unwrap(), bucket("my-lake", ""));
        assert_eq!(parse("s3://my.lake/a/b/").unwrap(), bucket("my.lake", "a/b"));
        assert!(bucket_of("/data/lake").is_none() && bucket_of("file:///lake").is_none());
        for (url, says) in [
            ("s3a://my-lake", "s3://"),
            ("s3://", "3 to 63"),
            ("s3://My_Lake/x", "3 to 63"),
            ("s3://my-lake/a//b", "empty part"),
            ("s3://my-lake/../b", ".."),
        ] {
            let message = parse(url).unwrap_err().to_string();
            assert!(message.contains("lake.url") && message.contains(says), "{message}");
        }
    }
}
