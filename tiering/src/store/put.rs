//! Creates an object under an unused name in S3, which may be slow, unreachable or unclear in its answers.
//!
//! Invariants:
//! - Every try is a conditional put, so a first try that arrives late is refused.
//! - After a try with an unknown outcome, the object is read back.
//! - When the store throttles, the put backs off and sends no other request meanwhile.
//!
//! Called by `Store::put`.

use super::PutError;
use super::s3::{View, explained};
use super::wire::{Answer, Told, in_time};
use object_store::path::Path as ObjectPath;
use object_store::{Error, ObjectStoreExt, PutMode, PutOptions, PutPayload};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use tokio::time::Instant;

/// How long after its first failure a put is tried again.
const PATIENCE: Duration = Duration::from_secs(120);
const PAUSE_FIRST: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// After this many conflicts the name is assumed to be taken.
const CONFLICTS_MAX: u32 = 4;

/// Prefixes of the transient error codes with status 400: the body arrived too slowly, or there were too many requests.
const PASSING: [&str; 4] =
    ["<Code>RequestTimeout", "<Code>RequestThrottled", "<Code>Throttl", "<Code>SlowDown"];

/// The outcome of one try.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Try {
    Stored,
    /// An object with this name exists.
    Taken(String),
    /// Another request for the name is under way: 409 ConditionalRequestConflict.
    Conflict(String),
    /// The store was never asked.
    NotSent(String),
    /// The store wants to be asked later.
    Busy(String),
    /// It will not be stored, however often it is tried.
    Refused(String),
    Unclear(String),
}

impl Try {
    fn of(failure: Option<String>, answer: Answer) -> Try {
        let Some(why) = failure else { return Try::Stored };
        match answer {
            Answer::NotSent => Try::NotSent(why),
            Answer::Nothing => Try::Unclear(why),
            Answer::Status(status) => match status {
                304 | 412 => Try::Taken(why),
                409 => Try::Conflict(why),
                429 | 503 => Try::Busy(why),
                400 if PASSING.iter().any(|code| why.contains(code)) => Try::Busy(why),
                // A time-out of the store, or a region that is said to be another one.
                408 | 500 | 502 | 504.. => Try::Unclear(why),
                300.. => Try::Refused(why),
                _ => Try::Unclear(why),
            },
        }
    }
}

/// Why a put was not carried out.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("{0}")]
    Taken(String),
    #[error("{0}")]
    Other(String),
}

/// The backoff before the next try, with jitter so that waiting puts do not all retry at once.
fn pause(name: &str, tries: u32) -> Duration {
    let longest = PAUSE_FIRST.saturating_mul(1 << tries.min(10)).min(PAUSE_MAX);
    let mut hasher = DefaultHasher::new();
    (name, tries).hash(&mut hasher);
    longest / 2 + longest.mul_f64((hasher.finish() % 1_000) as f64 / 2_000.0)
}

impl View {
    /// Puts once, if nothing is there.
    pub async fn try_put(&self, name: &ObjectPath, payload: PutPayload) -> Try {
        let told = Told::default();
        let mut options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
        options.extensions.insert(told.clone());
        let failure = self.puts.put_opts(name, payload, options).await.err();
        Try::of(failure.map(|e| explained(&e)), told.answer())
    }

    /// Puts a few times while the store is busy with something else.
    pub async fn try_again(
        &self,
        name: &ObjectPath,
        text: &'static str,
        times: u32,
        pause: Duration,
    ) -> Result<(), Refusal> {
        let mut last = Refusal::Other(format!("{name} was never tried"));
        for _ in 0..times {
            last = match self.try_put(name, text.into()).await {
                Try::Stored => return Ok(()),
                Try::Taken(why) => return Err(Refusal::Taken(why)),
                // If every try conflicts, that is this store's way of saying that the object exists.
                Try::Conflict(why) => Refusal::Taken(why),
                Try::Busy(why) => Refusal::Other(why),
                Try::Refused(why) | Try::Unclear(why) | Try::NotSent(why) => return Err(Refusal::Other(why)),
            };
            tokio::time::sleep(pause).await;
        }
        Err(last)
    }

    /// Retries the put until its outcome is known or `PATIENCE` runs out.
    pub async fn put(&self, name: &ObjectPath, payload: PutPayload) -> Result<(), PutError> {
        let mut failed_first = None;
        let mut conflicts = 0;
        // False once an earlier try may have stored the object.
        let mut is_clear = true;
        for tries in 0.. {
            let mut why = match self.try_put(name, payload.clone()).await {
                Try::Stored => return Ok(()),
                Try::Taken(why) | Try::Refused(why) if is_clear => return Err(PutError::NotStored(why)),
                Try::NotSent(why) => {
                    self.rest(name, tries, &mut failed_first, why, is_clear).await?;
                    continue;
                }
                Try::Busy(why) => {
                    // A proxy may have answered "busy" after the store took the object.
                    is_clear = false;
                    self.rest(name, tries, &mut failed_first, why, false).await?;
                    continue;
                }
                Try::Conflict(why) if conflicts < CONFLICTS_MAX => {
                    conflicts += 1;
                    self.rest(name, tries, &mut failed_first, why, is_clear).await?;
                    continue;
                }
                Try::Taken(why) | Try::Refused(why) | Try::Conflict(why) | Try::Unclear(why) => why,
            };
            is_clear = false;
            match self.holds(name, &payload).await {
                Ok(Some(true)) => return Ok(()),
                Ok(Some(false)) => {
                    return Err(PutError::Unknown(format!("{name} exists with other content")));
                }
                Ok(None) => {}
                Err(e) => why = explained(&e),
            }
            self.rest(name, tries, &mut failed_first, why, false).await?;
        }
        Err(PutError::Unknown(format!("{name} was never tried")))
    }

    /// Waits before the next try, or says why there is none.
    async fn rest(
        &self,
        name: &ObjectPath,
        tries: u32,
        failed_first: &mut Option<Instant>,
        why: String,
        is_clear: bool,
    ) -> Result<(), PutError> {
        let since = *failed_first.get_or_insert_with(Instant::now);
        if since.elapsed() >= PATIENCE {
            return Err(if is_clear { PutError::NotStored(why) } else { PutError::Unknown(why) });
        }
        tokio::time::sleep(pause(name.as_ref(), tries)).await;
        Ok(())
    }

    /// Whether an object has exactly these bytes; `None` if there is none.
    async fn holds(&self, name: &ObjectPath, payload: &PutPayload) -> Result<Option<bool>, Error> {
        // Use the client without retries, because the caller retries.
        let found = match self.puts.get(name).await {
            Ok(found) => found,
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(e) => return Err(e),
        };
        if found.meta.size != payload.content_length() as u64 {
            return Ok(Some(false));
        }
        let bytes = in_time(found.meta.size, found.bytes()).await?;
        let mut rest = bytes.as_ref();
        let same = payload.iter().all(|part| match rest.split_at_checked(part.len()) {
            Some((head, tail)) if head == part.as_ref() => {
                rest = tail;
                true
            }
            _ => false,
        });
        Ok(Some(same && rest.is_empty()))
    }
}
