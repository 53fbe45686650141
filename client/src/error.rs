//! Why a call has failed, and whether it is worth another try.

use protocol::{ErrorCode, Str};

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A broker's answer has an error. `message` is the broker's, and may be empty.
    #[error("{}", explained(*.code, .message))]
    Code { code: ErrorCode, message: String },
    /// No answer came, so the request may have had its effect or not.
    #[error("{0}")]
    NoAnswer(String),
    /// The transport has not carried the request, and would not do so again.
    #[error("{0}")]
    Refused(Box<dyn std::error::Error + Send + Sync>),
    #[error("the broker's answer cannot be read: {0}")]
    Unreadable(String),
    #[error("it may be committed or not: {0}")]
    InDoubt(Box<ClientError>),
}

fn explained(code: ErrorCode, message: &str) -> String {
    use ErrorCode as E;
    let usual = match code {
        // Kafka's text for a missing right does not say on what.
        _ if !message.is_empty() && message != "Authorization failed." => message,
        E::INVALID_TOPIC_EXCEPTION => {
            "a topic's name has up to 249 of the characters a-z, A-Z, 0-9, '.', '_' and '-'"
        }
        E::UNKNOWN_TOPIC_OR_PARTITION => "there is no such topic or partition",
        E::GROUP_ID_NOT_FOUND => "there is no such group",
        E::TOPIC_AUTHORIZATION_FAILED => "you lack a right on the topic",
        E::GROUP_AUTHORIZATION_FAILED => "you lack a right on the group",
        E::CLUSTER_AUTHORIZATION_FAILED => "you lack a right on the cluster",
        E::NON_EMPTY_GROUP | E::GROUP_SUBSCRIBED_TO_TOPIC => {
            "the group has members: stop its consumers first"
        }
        E::MESSAGE_TOO_LARGE => "a record is larger than the topic's max.message.bytes",
        E::OFFSET_OUT_OF_RANGE => "the partition has no such offset",
        E::LEADER_NOT_AVAILABLE => "a partition has no leader",
        E::NOT_ENOUGH_REPLICAS => "too few replicas are in sync",
        _ => return format!("the broker answers {}", code.name()),
    };
    format!("{usual} ({})", code.name())
}

impl From<ErrorCode> for ClientError {
    fn from(code: ErrorCode) -> ClientError {
        ClientError::Code { code, message: String::new() }
    }
}

/// For callers that only show it.
impl From<ClientError> for String {
    fn from(error: ClientError) -> String {
        error.to_string()
    }
}

impl ClientError {
    pub fn refused(why: impl Into<String>) -> ClientError {
        ClientError::Refused(why.into().into())
    }

    pub(crate) fn unreadable(why: impl ToString) -> ClientError {
        ClientError::Unreadable(why.to_string())
    }

    pub fn code(&self) -> Option<ErrorCode> {
        if let ClientError::Code { code, .. } = self { Some(*code) } else { None }
    }

    pub fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code)
    }

    /// Whether it comes of a leader or a coordinator that is changing, and the request has had no effect.
    pub fn is_put_off(&self) -> bool {
        use ErrorCode as E;
        matches!(
            self.code(),
            Some(
                E::LEADER_NOT_AVAILABLE
                    | E::UNKNOWN_TOPIC_OR_PARTITION
                    | E::NOT_ENOUGH_REPLICAS
                    | E::CONCURRENT_TRANSACTIONS
                    | E::COORDINATOR_LOAD_IN_PROGRESS
                    | E::COORDINATOR_NOT_AVAILABLE
                    | E::UNSTABLE_OFFSET_COMMIT
                    | E::OFFSET_NOT_AVAILABLE
            )
        )
    }

    /// Whether the same request may succeed in a moment. Unless it `is_put_off`, it may have had its effect already.
    pub fn is_passing(&self) -> bool {
        use ErrorCode as E;
        let has_passing_code = matches!(
            self.code(),
            Some(
                E::NOT_LEADER_OR_FOLLOWER
                    | E::NOT_COORDINATOR
                    | E::REQUEST_TIMED_OUT
                    | E::NOT_ENOUGH_REPLICAS_AFTER_APPEND
                    | E::KAFKA_STORAGE_ERROR
                    | E::THROTTLING_QUOTA_EXCEEDED
            )
        );
        has_passing_code || self.is_put_off() || matches!(self, ClientError::NoAnswer(_))
    }

    /// Whether another producer has taken the transactional id.
    pub fn is_fenced(&self) -> bool {
        self.is(ErrorCode::PRODUCER_FENCED) || self.is(ErrorCode::INVALID_PRODUCER_EPOCH)
    }
}

/// Fails if an answer has an error.
pub(crate) fn check(code: i16, message: Option<&Str>) -> Result<(), ClientError> {
    match ErrorCode(code) {
        ErrorCode::NONE => Ok(()),
        code => Err(ClientError::Code { code, message: message.map(Str::to_string).unwrap_or_default() }),
    }
}

/// The one item of an answer to a request that named one.
pub(crate) fn only<T>(items: Vec<T>) -> Result<T, ClientError> {
    items.into_iter().next().ok_or_else(|| ClientError::unreadable("it lacks what was asked for"))
}
