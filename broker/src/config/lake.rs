//! The broker's configs of the lake.
//!
//! Invariant: only the values are checked here, not whether the store exists.
//!
//! Read by `config::broker`.

use super::ConfigError;
use super::broker::{Reader, check_quotes};
use super::catalogs::{GlueConfig, RestConfig, VendingConfig};
use tiering::store::S3Config;

/// What clients of the catalog are told of the store's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientConfig {
    None,
    /// Endpoint, region and addressing style, as defaults that a client's own settings override.
    Settings,
    /// Also the access keys, so anyone who reaches the HTTP listener gets them.
    Credentials,
}

#[derive(Clone, Debug)]
pub struct LakeConfig {
    pub url: Option<String>,
    /// `lake.shared`, which only a folder needs.
    pub is_shared: bool,
    pub namespace: String,
    pub s3: S3Config,
    pub client_config: ClientConfig,
    /// With it, `client_config` is `Settings`, and each table comes with a key of its own.
    pub vending: Option<VendingConfig>,
    pub glue: Option<GlueConfig>,
    pub rest: Option<RestConfig>,
    pub publish_interval_ms: i64,
    /// `None`: the default for the kind of store.
    pub live_interval_ms: Option<i64>,
    pub live_wait_ms: u64,
    /// `None`: each table says whether it may be.
    pub compresses_metadata: Option<bool>,
    /// `None`: by the machine's cores and memory.
    pub convert_threads: Option<u32>,
    pub orphan_age_ms: i64,
    pub upkeep_interval_ms: u64,
    pub hold_free_percent: u64,
    pub pause_free_percent: u64,
    pub sample_rows: u64,
    pub is_cold_default: bool,
    pub reads_table_always: bool,
    /// `None`: by the machine's memory.
    pub read_cache_bytes: Option<usize>,
    /// See `Dynamic::cold_read_rate`.
    pub read_rate: i64,
    pub saves: bool,
    pub save_interval_ms: u64,
    pub offsets_interval_ms: i64,
    pub stop_wait_ms: u64,
}

impl LakeConfig {
    pub fn read(r: &Reader<'_>) -> Result<LakeConfig, ConfigError> {
        check_quotes("lake.url", r.text("lake.url"))?;
        Ok(LakeConfig {
            url: r.optional("lake.url"),
            is_shared: r.flag("lake.shared")?,
            namespace: r.text("lake.namespace").to_string(),
            s3: s3_config(r)?,
            client_config: client_config(r)?,
            vending: VendingConfig::read(r)?,
            glue: GlueConfig::read(r)?,
            rest: RestConfig::read(r)?,
            publish_interval_ms: r.number("lake.publish.interval.ms")?,
            live_interval_ms: r.optional_number("lake.live.interval.ms")?,
            live_wait_ms: r.number("lake.live.wait.ms")?,
            compresses_metadata: Some(r.word("lake.metadata.compression")?)
                .filter(|word| *word != "auto")
                .map(|word| word == "gzip"),
            convert_threads: r.optional_number("lake.convert.threads")?,
            orphan_age_ms: r.number("lake.orphan.age.ms")?,
            hold_free_percent: r.number("lake.retention.hold.free.percent")?,
            pause_free_percent: r.number("lake.pause.free.percent")?,
            sample_rows: r.number("lake.verify.sample.rows")?,
            is_cold_default: r.flag("lake.cold.default")?,
            reads_table_always: r.flag("lake.cold.read.always")?,
            read_cache_bytes: r.optional_number("lake.read.cache.bytes")?,
            read_rate: r.number(super::dynamic::COLD_READ_RATE)?,
            saves: r.flag("lake.saves")?,
            save_interval_ms: r.number("lake.saves.interval.ms")?,
            offsets_interval_ms: r.number("lake.saves.offsets.interval.ms")?,
            stop_wait_ms: r.number("lake.saves.stop.wait.ms")?,
            upkeep_interval_ms: r.number("lake.upkeep.interval.ms")?,
        })
    }
}

fn client_config(r: &Reader<'_>) -> Result<ClientConfig, ConfigError> {
    Ok(match r.word("lake.catalog.client.config")? {
        "none" => ClientConfig::None,
        "credentials" => ClientConfig::Credentials,
        _ => ClientConfig::Settings,
    })
}

/// Reads `lake.s3.*`. A custom endpoint defaults to path-style access, because few have wildcard DNS names.
fn s3_config(r: &Reader<'_>) -> Result<S3Config, ConfigError> {
    let key = "lake.s3.path.style.access";
    let url = |key: &str| match r.optional(key) {
        Some(e) if !e.starts_with("http://") && !e.starts_with("https://") => {
            Err(ConfigError::invalid(key, &e, "must begin with http:// or https://"))
        }
        url => Ok(url),
    };
    let endpoint = url("lake.s3.endpoint")?;
    let path_style = match r.optional(key) {
        Some(_) => Some(r.flag(key)?),
        None => endpoint.as_ref().map(|_| true),
    };
    Ok(S3Config {
        endpoint,
        client_endpoint: url("lake.s3.client.endpoint")?,
        region: r.optional("lake.s3.region"),
        path_style,
        access_key_id: r.optional("lake.s3.access.key.id"),
        secret_access_key: r.optional("lake.s3.secret.access.key"),
    })
}
