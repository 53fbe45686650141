//! Temporary keys of the store that read a single table, for `lake.catalog.client.config=vended`.
//!
//! Invariants:
//! - The broker's own key is never given out.
//! - No key is given out before one was seen to be refused outside of its table, because some stores ignore policies.
//! - A key is reused only for its user and its table, and only in the first quarter of its life.
//!
//! Called by the catalog, after it has checked the user's right to read the table.

mod sts;

use crate::table::lake::Lake;
use lipno_broker::broker::Broker;
use lipno_broker::config::catalogs::VendingConfig;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use sts::Sts;
use tiering::LakeError::{self, Refused, Retry};
use tiering::store::{ServiceClient, SessionKey};
use tiering::{claim, layout};
use tokio::sync::OnceCell;

/// The most keys that are kept; each has some 2 KB.
const KEYS_MAX: usize = 4_096;
/// An engine's request to load a table must be answered before its connection is closed as idle.
const WAIT: Duration = Duration::from_secs(10);
/// After a failure, loads that need a new key fail at once for this long, so that they cannot flood STS.
const FAILED_MS: i64 = 1_000;

/// A key for one table.
pub struct TableAccessKey {
    pub key: SessionKey,
    /// In milliseconds since 1970.
    pub expires_ms: i64,
}

/// Who gets a key for which table. The topic is part of it, because a dropped table's folder may go to another one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRecipient {
    pub principal: Arc<str>,
    pub topic: TopicId,
    /// The table's folder, below the lake's root.
    pub location: String,
}

struct CachedKey {
    /// The monotonic time until which the key is given out.
    until_ms: i64,
    /// Loads that come at once share one call of STS.
    slot: Arc<OnceCell<Arc<TableAccessKey>>>,
}

struct KeyFailure {
    why: LakeError,
    mono_ms: i64,
}

/// Makes and caches keys that read one table.
pub struct KeyVendor {
    sts: Sts,
    calls: Arc<ServiceClient>,
    keys: Mutex<BTreeMap<KeyRecipient, CachedKey>>,
    /// Set once the store was seen to enforce a key's policy.
    is_checked: OnceCell<()>,
    /// Why the last key could not be made, and when.
    failure: Mutex<Option<KeyFailure>>,
}

impl KeyVendor {
    pub(crate) fn new(config: &VendingConfig, calls: Arc<ServiceClient>) -> Result<KeyVendor, LakeError> {
        Ok(KeyVendor {
            sts: Sts::new(config, &calls)?,
            calls,
            keys: Mutex::default(),
            is_checked: OnceCell::new(),
            failure: Mutex::default(),
        })
    }

    /// Why this broker's last attempt to make a key has failed, if it has.
    pub fn error(&self) -> Option<String> {
        self.failure.lock().as_ref().map(|failure| failure.why.to_string())
    }

    /// The cache's slot for a reader's key. It is empty if a new key has to be made.
    fn slot(&self, reader: &KeyRecipient, now_ms: i64) -> Arc<OnceCell<Arc<TableAccessKey>>> {
        let mut keys = self.keys.lock();
        if let Some(cached) = keys.get(reader)
            && now_ms < cached.until_ms
        {
            return cached.slot.clone();
        }

        keys.retain(|_, cached| now_ms < cached.until_ms);
        if keys.len() >= KEYS_MAX {
            let oldest =
                keys.iter().min_by_key(|(_, cached)| cached.until_ms).map(|(reader, _)| reader.clone());
            if let Some(oldest) = oldest {
                keys.remove(&oldest);
            }
        }

        let until_ms = now_ms + self.sts.seconds * 1_000 / 4;
        let slot = Arc::new(OnceCell::new());
        keys.insert(reader.clone(), CachedKey { until_ms, slot: slot.clone() });
        slot
    }

    /// The reader's key. `file` is the path of an object of its table. `record` is called with each new key, which is given
    /// out only if that succeeds.
    pub async fn key(
        &self,
        broker: &Broker,
        reader: &KeyRecipient,
        file: &str,
        record: impl FnOnce(&TableAccessKey) -> Result<(), LakeError>,
    ) -> Result<Arc<TableAccessKey>, LakeError> {
        let make = async || {
            let key = self.make(broker, reader, Some(file)).await?;
            record(&key).map(|()| Arc::new(key))
        };
        self.slot(reader, broker.clock.mono_ms()).get_or_try_init(make).await.cloned()
    }

    /// Asks STS for a key. It is tried on `file`, unless an earlier key has passed that check.
    async fn make(
        &self,
        broker: &Broker,
        reader: &KeyRecipient,
        file: Option<&str>,
    ) -> Result<TableAccessKey, LakeError> {
        if let Some(failure) = self.failure.lock().as_ref()
            && broker.clock.mono_ms() - failure.mono_ms < FAILED_MS
        {
            return Err(failure.why.clone());
        }

        let work = async {
            let key = self.sts.assume_role(&self.calls, &reader.principal, &reader.location).await?;
            if let Some(file) = file {
                self.is_checked.get_or_try_init(|| self.check(&key, file)).await?;
            }
            Ok(key)
        };
        let late = |_| Err(Retry("STS or the store does not answer in time".into()));
        let made = tokio::time::timeout(WAIT, work).await.unwrap_or_else(late);
        broker.metrics.lake.made_key(made.is_ok());

        let failure =
            made.as_ref().err().map(|why| KeyFailure { why: why.clone(), mono_ms: broker.clock.mono_ms() });
        let previous_failure = std::mem::replace(&mut *self.failure.lock(), failure);
        if let Err(why) = &made
            && previous_failure.is_none()
        {
            tracing::warn!("lake: keys for single tables cannot be made: {why}");
        }
        made
    }

    /// Checks that a key reads this object of its table, and not the namespace's marker.
    async fn check(&self, key: &TableAccessKey, file: &str) -> Result<(), LakeError> {
        let may_read = async |path| {
            self.calls
                .may_read(&key.key, path)
                .await
                .map_err(|e| LakeError::at("checking that a key reads only its table", e))
        };

        // The marker, which names the namespace's cluster, exists before any table does and is outside of them all.
        let marker = claim::marker(layout::namespace(file));
        if may_read(&marker).await? {
            return Err(Refused(format!(
                "the store ignores the policy of a key, because one for a single table can read {marker}. Set \
                 lake.catalog.client.config=settings, and give engines keys of their own"
            ).into()));
        }

        let why = "a key cannot read its table: the role needs s3:GetObject on the lake. If the bucket has a KMS key, it also needs \
                   kms:Decrypt, and the broker AWS_SSE_KMS_KEY_ID";
        if may_read(file).await? { Ok(()) } else { Err(Refused(why.into())) }
    }
}

/// Makes a key that nobody gets, so that a wrong role or right is named at the start. Tries again until that works.
pub(crate) async fn try_out(broker: Arc<Broker>, lake: Arc<Lake>, vendor: Arc<KeyVendor>) {
    // No table has this folder, because theirs have no `-`.
    let location = layout::location(&lake.namespace, "check-of-rights");
    let reader = KeyRecipient { principal: "broker".into(), topic: TopicId::default(), location };

    let mut failures = 0_u32;
    loop {
        if vendor.make(&broker, &reader, None).await.is_ok() {
            return;
        }
        failures = failures.saturating_add(1);
        // The pause doubles with each failure. The 0 means no jitter.
        let pause_ms = crate::jobs::publish::machine::pause_ms(failures, 0);
        tokio::time::sleep(Duration::from_millis(pause_ms.unsigned_abs())).await;
    }
}
