//! Configs of the audit log.

use super::ConfigError;
use super::broker::Reader;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    pub is_on: bool,
    /// The size at which the next file begins.
    pub file_bytes: u64,
}

impl AuditConfig {
    /// `is_secured` says that the broker has a login or ACLs; the log is then on unless it is switched off.
    pub fn read(r: &Reader<'_>, is_secured: bool) -> Result<AuditConfig, ConfigError> {
        let said = r.optional("audit.enable").map(|_| r.flag("audit.enable")).transpose()?;
        Ok(AuditConfig { is_on: said.unwrap_or(is_secured), file_bytes: r.number("audit.file.bytes")? })
    }
}
