//! Keeps the key that signs requests, and renews it before it expires.
//!
//! Invariants:
//! - The profiles are read again for each renewal, so that rotated keys are picked up.
//! - While a renewal runs or fails, as when a file is being rewritten, the previous key stays in use until it expires.

use super::issuers::{IssuedKey, KeyIssuers};
use super::profile::{KeyRules, Profiles};
use super::sources::{self, KeySource};
use futures::future::BoxFuture;
use object_store::aws::AwsCredential;
use object_store::{CredentialProvider, Error};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// How long a key from a file is cached, and the pause after a failed renewal.
const FILE_FRESH: Duration = Duration::from_secs(10);
/// The longest that a program's key is cached, or one that does not say when it expires.
const PROCESS_FRESH: Duration = Duration::from_secs(300);
/// Keeps a source that gives expired keys from being asked for each request.
const FRESH_MIN: Duration = Duration::from_secs(1);
/// A key is renewed this long before it expires, or after half of its time.
const RENEWAL_MARGIN: Duration = Duration::from_secs(900);

/// How long a new key is used before it is renewed. `lifetime` is the time until it expires, if that is known.
fn fresh_for(source: &KeySource, lifetime: Option<Duration>) -> Duration {
    let by_expiry = match lifetime {
        Some(lifetime) => {
            let margin = RENEWAL_MARGIN.min(lifetime / 2);
            (lifetime - margin).max(FRESH_MIN)
        }
        None => PROCESS_FRESH,
    };

    match source {
        // The key is written in an AWS profile.
        KeySource::Stored(_) => FILE_FRESH,
        // The key comes from a `credential_process`.
        KeySource::Process(_) => by_expiry.min(PROCESS_FRESH),
        _ => by_expiry,
    }
}

#[expect(clippy::disallowed_methods, reason = "keys expire by the clock with which the client signs")]
fn time_until(ms: i64) -> Duration {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Duration::from_millis(ms.max(0).unsigned_abs()).saturating_sub(now)
}

#[derive(Clone)]
struct CachedKey {
    key: Arc<AwsCredential>,
    expires_ms: Option<i64>,
    cached_at: Instant,
    /// The key is renewed this long after `cached_at`.
    fresh: Duration,
}

impl CachedKey {
    fn is_valid(&self) -> bool {
        self.expires_ms.is_none_or(|ms| !time_until(ms).is_zero())
    }

    /// Whether no renewal is due. Asks the wall clock too, because the monotonic one stands still while a machine sleeps.
    fn is_fresh(&self) -> bool {
        let age = self.cached_at.elapsed();
        age < self.fresh && (age < FRESH_MIN || self.is_valid())
    }
}

/// A provider of keys that caches one key, and renews it from the source that `rules` choose.
pub(super) struct RenewedKeys {
    issuers: Arc<KeyIssuers>,
    /// Whether profiles are read as AWS's own tools do it, or as older releases of the broker did.
    rules: KeyRules,
    /// No key is cached for longer than this.
    fresh_max: Duration,
    cached: parking_lot::Mutex<Option<CachedKey>>,
    renewal: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for RenewedKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RenewedKeys")
    }
}

impl RenewedKeys {
    pub fn new(issuers: Arc<KeyIssuers>, rules: KeyRules, fresh_max: Duration) -> RenewedKeys {
        RenewedKeys { issuers, rules, fresh_max, cached: Default::default(), renewal: Default::default() }
    }

    fn cached_if(&self, is_good: fn(&CachedKey) -> bool) -> Option<CachedKey> {
        self.cached.lock().clone().filter(is_good)
    }

    async fn issue(&self) -> Result<CachedKey, String> {
        let env = self.issuers.env.clone();
        let rules = self.rules;
        let choose = move || sources::choose(&env, &Profiles::read(&env, rules), rules);
        let source = tokio::task::spawn_blocking(choose).await.map_err(|e| e.to_string())?;

        let IssuedKey { key, expires_ms } = self.issuers.key(&source).await?;
        let fresh = fresh_for(&source, expires_ms.map(time_until));
        Ok(CachedKey { key: Arc::new(key), expires_ms, cached_at: Instant::now(), fresh })
    }

    async fn key(&self) -> Result<Arc<AwsCredential>, Error> {
        // One caller renews at a time. The others wait for it only if they have no key to go on with.
        let _renewal = match (self.renewal.try_lock(), self.cached_if(CachedKey::is_valid)) {
            (Ok(guard), _) => guard,
            (Err(_), Some(valid)) => return Ok(valid.key),
            (Err(_), None) => self.renewal.lock().await,
        };
        if let Some(fresh) = self.cached_if(CachedKey::is_fresh) {
            return Ok(fresh.key);
        }

        let mut next = match (self.issue().await, self.cached_if(CachedKey::is_valid)) {
            (Ok(next), _) => next,
            (Err(why), Some(valid)) => {
                tracing::info!("the key for the lake's store is renewed later: {why}");
                CachedKey { cached_at: Instant::now(), fresh: FILE_FRESH, ..valid }
            }
            (Err(why), None) => {
                let why = format!("there is no key for the lake's store: {why}");
                return Err(Error::Generic { store: "S3", source: why.into() });
            }
        };

        next.fresh = next.fresh.min(self.fresh_max);
        Ok(self.cached.lock().insert(next).key.clone())
    }
}

impl CredentialProvider for RenewedKeys {
    type Credential = AwsCredential;

    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, Result<Arc<AwsCredential>, Error>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(self.key())
    }
}
