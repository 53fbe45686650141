//! Configs of `lipno-sql`, which a broker runs if it finds that program beside itself.

use super::ConfigError;
use super::broker::Reader;
use super::listeners::{self, ListenerAddress, is_loopback};
use super::security::SecurityConfig;

const LISTENERS: &str = "sql.listeners";
/// The configs that are passed on, each with its flag.
const FLAGS: [(&str, &str); 4] = [
    ("sql.memory.bytes", "--memory"),
    ("sql.spill.bytes", "--spill-bytes"),
    ("sql.queries.max", "--queries"),
    ("sql.statement.timeout.ms", "--timeout-ms"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlConfig {
    /// `None` if it is switched off.
    pub listener: Option<ListenerAddress>,
    /// Somebody has set the address, and so counts on it.
    pub is_said: bool,
    /// The program's flags for its bounds.
    pub flags: Vec<String>,
    /// Each user's shares. The program asks for them, so that they also bind where it runs apart.
    pub connections_per_user: usize,
    pub objects_per_user: usize,
}

impl SqlConfig {
    pub fn read(r: &Reader<'_>, security: &SecurityConfig) -> Result<SqlConfig, ConfigError> {
        let text = Some(r.text(LISTENERS).trim()).filter(|text| !text.is_empty());
        let listener = text.map(|text| listeners::single(LISTENERS, text)).transpose()?;
        let has_certificate =
            security.http_tls.is_some() || security.listeners.iter().any(|l| l.tls.is_some());
        if listener.as_ref().is_some_and(|l| !is_loopback(&l.host)) && !has_certificate {
            let why =
                "other machines can reach this address, so the broker needs a certificate: see lipno secure";
            return Err(ConfigError::invalid(LISTENERS, r.text(LISTENERS), why));
        }
        let mut flags = Vec::from_iter(r.optional("sql.spill.dir").map(|dir| format!("--spill-dir={dir}")));
        for (key, flag) in FLAGS {
            flags.extend(r.optional_number::<i64>(key)?.map(|number| format!("{flag}={number}")));
        }
        Ok(SqlConfig {
            listener,
            is_said: r.is_set(LISTENERS),
            flags,
            connections_per_user: r.number("sql.connections.per.user")?,
            objects_per_user: r.number("sql.objects.per.user")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::config::BrokerConfig;

    #[test]
    fn sql_is_off_without_an_address_and_needs_a_certificate_off_loopback() {
        let read = |value: &str| BrokerConfig::from_values([("sql.listeners".into(), value.into())].into());
        assert_eq!(BrokerConfig::from_values([].into()).unwrap().sql.listener.unwrap().port, 5433);
        assert_eq!(read("").unwrap().sql.listener, None);
        assert!(read("0.0.0.0:5433").unwrap_err().to_string().contains("certificate"));
    }
}
