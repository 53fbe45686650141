//! Keeps the keys of the broker's issuer current.
//!
//! Invariant: however many tokens no key fits, the issuer is asked once in `PAUSE` at most.

use super::Web;
use lipno_broker::broker::Broker;
use lipno_broker::config::issuer::IssuerConfig;
use lipno_broker::config::source::providers::read_text;
use lipno_broker::security::issuer::keys::KeySet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(1);
/// After a failure, while no login waits.
const RETRY: Duration = Duration::from_secs(10);

async fn read_file(url: &str) -> Result<Vec<u8>, String> {
    let path: Option<PathBuf> = reqwest::Url::parse(url).ok().and_then(|url| url.to_file_path().ok());
    let path = path.ok_or_else(|| format!("{url} names no file of this machine"))?;
    let text = tokio::task::spawn_blocking(move || read_text(&path)).await.map_err(|e| e.to_string())?;
    text.map(String::into_bytes)
}

async fn read(web: &Web, config: &IssuerConfig) -> Result<KeySet, String> {
    let json = match &config.keys_url {
        Some(url) if url.starts_with("file:") => read_file(url).await?,
        Some(url) => web.get(url).await?,
        None => web.get(&web.discover(config).await?.jwks_uri).await?,
    };
    KeySet::read(&json).map_err(String::from)
}

/// Runs until it is aborted. The broker does not wait for the first keys, so it starts also while the issuer is down.
pub async fn run(broker: Arc<Broker>, web: Web) {
    let Some(issuer) = broker.issuer.get() else { return };
    let refresh = Duration::from_millis(issuer.config.refresh_ms);

    loop {
        let failed_before = issuer.failure();
        let asked_ns = broker.clock.mono_ns();
        issuer.learn(asked_ns, read(&web, &issuer.config).await);

        let failure = issuer.failure();
        match &failure {
            _ if failure == failed_before => {}
            Some(why) => tracing::warn!("the keys of the issuer of tokens cannot be read: {why}"),
            None => tracing::info!("the keys of the issuer of tokens are read again"),
        }

        tokio::time::sleep(PAUSE).await;
        let due = if failure.is_some() { refresh.min(RETRY) } else { refresh };
        // Either way the keys are read next.
        let _ = tokio::time::timeout(due.saturating_sub(PAUSE), issuer.wanted.notified()).await;
    }
}
