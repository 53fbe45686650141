//! Configs of the transaction coordinator, with Kafka's names.

use super::ConfigError;
use super::broker::Reader;

#[derive(Clone, Copy, Debug)]
pub struct TransactionConfig {
    /// `transaction.hanging.abort.enable`
    pub ends_hanging: bool,
    /// `transaction.hanging.check.interval.ms`
    pub hanging_check_ms: i64,
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transaction.partition.verification.enable`
    pub verify_partitions: bool,
    /// `transaction.state.log.num.partitions`
    pub topic_partitions: i32,
    /// `transactional.id.expiration.ms`
    pub expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiration_check_ms: u64,
}

impl TransactionConfig {
    pub fn read(r: &Reader<'_>) -> Result<TransactionConfig, ConfigError> {
        Ok(TransactionConfig {
            ends_hanging: r.flag("transaction.hanging.abort.enable")?,
            hanging_check_ms: r.number("transaction.hanging.check.interval.ms")?,
            max_timeout_ms: r.number("transaction.max.timeout.ms")?,
            verify_partitions: r.flag("transaction.partition.verification.enable")?,
            topic_partitions: r.number("transaction.state.log.num.partitions")?,
            expiration_ms: r.number("transactional.id.expiration.ms")?,
            expiration_check_ms: r.number("transaction.remove.expired.transaction.cleanup.interval.ms")?,
        })
    }
}
