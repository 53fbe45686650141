//! Asks another broker a question that is not a Kafka request. The callers define the questions and answer them.
//!
//! ```text
//! question: JSON [image version, question]        answer: length u32, JSON [image version, Ok or Err], bytes of a log
//! ```
//!
//! Invariants:
//! - Each side continues only with an image at least as new as the other's.
//! - Any question may be lost, and none is retried here.
//! - No question is sent below `MOVES_LEVEL`.

use crate::broker::Broker;
use bytes::Bytes;
use protocol::ids::BrokerId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::time::Duration;
use tiering::LakeError;

/// The timeout for an answer that takes little work, and for catching up with the other broker's image.
pub const SOON: Duration = Duration::from_secs(5);

/// Why a question has no usable answer. Only the text travels between brokers, so the asker sees every error of the other broker
/// as `Refused`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// No answer came in time, and the question may have had its effect. Ask again later.
    #[error("{0}")]
    NoAnswer(String),
    /// The question was refused, or the work for it failed.
    #[error("{0}")]
    Refused(String),
    /// An answer came, but not in the form that was expected. Asking the same broker again does not help.
    #[error("{0}")]
    Unreadable(String),
}

impl AskError {
    pub fn refused(why: impl ToString) -> AskError {
        AskError::Refused(why.to_string())
    }
}

/// The lake tries again in each case: by then the other broker's state may have changed, or another broker is asked.
impl From<AskError> for LakeError {
    fn from(e: AskError) -> LakeError {
        LakeError::retry(e)
    }
}

impl From<LakeError> for AskError {
    fn from(e: LakeError) -> AskError {
        AskError::refused(e)
    }
}

/// Waits until this broker has an image of at least this version.
pub async fn reach(broker: &Broker, version: u64) -> Result<(), AskError> {
    let mut images = broker.metadata.images();
    let is_there = async { images.wait_for(|image| image.version >= version).await.is_ok() };
    let is_there = tokio::time::timeout(SOON, is_there).await.unwrap_or(false);
    is_there
        .then_some(())
        .ok_or_else(|| AskError::NoAnswer(format!("the metadata of broker {} is behind", broker.me.0)))
}

/// The answer of another broker, and the bytes that came with it. An error names that broker.
pub async fn with_bytes<T: DeserializeOwned>(
    broker: &Broker,
    to: BrokerId,
    question: &impl Serialize,
    wait: Duration,
) -> Result<(T, Bytes), AskError> {
    let asked =
        serde_json::to_vec(&(broker.metadata.image().version, question)).map_err(AskError::refused)?;
    let answer = broker.calls.ask(to, &asked, wait).await.map_err(|e| AskError::NoAnswer(e.to_string()))?;
    let parts = answer
        .split_first_chunk()
        .and_then(|(len, rest)| rest.split_at_checked(u32::from_be_bytes(*len) as usize));
    let (json, bytes) =
        parts.ok_or_else(|| AskError::NoAnswer(format!("broker {} is starting or stopping", to.0)))?;
    let (version, said): (u64, Result<T, String>) = serde_json::from_slice(json)
        .map_err(|e| AskError::Unreadable(format!("the answer of broker {} cannot be read: {e}", to.0)))?;
    let said = said.map_err(|why| AskError::Refused(format!("broker {}: {why}", to.0)))?;
    reach(broker, version).await?;
    Ok((said, answer.slice_ref(bytes)))
}

/// The answer of another broker.
pub async fn one<T: DeserializeOwned>(
    broker: &Broker,
    to: BrokerId,
    question: &impl Serialize,
    wait: Duration,
) -> Result<T, AskError> {
    with_bytes(broker, to, question, wait).await.map(|(said, _)| said)
}

/// What a broker answers to another one's question.
pub struct PeerAnswer {
    pub json: Value,
    /// Sent as they are behind the JSON, such as batches of a log.
    pub bytes: Bytes,
}

/// An answer without bytes.
pub fn plain(said: impl Serialize) -> Result<PeerAnswer, AskError> {
    Ok(PeerAnswer { json: serde_json::to_value(said).map_err(AskError::refused)?, bytes: Bytes::new() })
}
