//! Configs of mirrors, which follow other clusters.

use super::ConfigError;
use super::broker::Reader;

#[derive(Clone, Debug)]
pub struct MirrorConfig {
    pub sync_interval_ms: i64,
    pub bytes_per_second: u64,
    pub allows_aws_iam: bool,
}

impl MirrorConfig {
    pub fn read(r: &Reader<'_>) -> Result<MirrorConfig, ConfigError> {
        Ok(MirrorConfig {
            sync_interval_ms: r.number("mirror.sync.interval.ms")?,
            bytes_per_second: r.number("mirror.max.bytes.per.second")?,
            allows_aws_iam: r.flag("mirror.aws.iam.enable")?,
        })
    }
}
