//! The `ssl.*` configs of one listener.
//!
//! Invariants:
//! - Parsing the configs opens no file.
//! - The configured type of a store is ignored, because the format is detected from the content.

use super::locked::Password;
use super::store::{Source, Store};
use super::{entries, pem, provider};
use crate::config::{ConfigError, Secret};
use crate::log_text::logged;
use crate::security::names::Mapping;
use rustls::pki_types::CertificateDer;
use rustls::{CipherSuite, SupportedCipherSuite};
use std::path::PathBuf;

pub(super) const KEYSTORE: &str = "ssl.keystore.location";
pub(super) const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
pub(super) const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";
pub(super) const KEY: &str = "ssl.keystore.key";
pub(super) const CHAIN: &str = "ssl.keystore.certificate.chain";
pub(super) const TRUSTSTORE: &str = "ssl.truststore.location";
pub(super) const TRUSTED: &str = "ssl.truststore.certificates";
const CLIENT_AUTH: &str = "ssl.client.auth";
const PROTOCOLS: &str = "ssl.enabled.protocols";
const SUITES: &str = "ssl.cipher.suites";
const RULES: &str = "ssl.principal.mapping.rules";
const REVOCATIONS: &str = "ssl.crl.location";

/// Every config of TLS, without a listener's prefix.
pub const KEYS: [&str; 17] = [
    "ssl.keystore.type",
    KEYSTORE,
    KEYSTORE_PASSWORD,
    KEY,
    CHAIN,
    KEY_PASSWORD,
    "ssl.truststore.type",
    TRUSTSTORE,
    TRUSTSTORE_PASSWORD,
    TRUSTED,
    CLIENT_AUTH,
    PROTOCOLS,
    SUITES,
    RULES,
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    REVOCATIONS,
];

/// Whether clients are asked for a certificate. A certificate that a client presents must be valid, required or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    Requested,
    Required,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    pub client_auth: ClientAuth,
    pub(super) keystore: Store,
    pub(super) key_password: Password,
    pub(super) truststore: Store,
    pub(super) revocations: Store,
    /// The cipher suites of the enabled TLS versions, the preferred one first.
    pub(super) suites: Vec<CipherSuite>,
    /// Versions and suites that the configs name and that are not served.
    pub(super) left_out: Vec<String>,
    pub(super) mapping: Mapping,
    pub(super) allows_dn_changes: bool,
    pub(super) allows_san_changes: bool,
}

type Get<'a> = &'a dyn Fn(&str) -> Option<String>;

impl TlsConfig {
    /// `get` gives the listener's value of one of `KEYS`; an empty one counts as not set.
    pub fn read(listener: &str, get: Get<'_>) -> Result<TlsConfig, ConfigError> {
        let get: Get<'_> = &|key: &str| get(key).filter(|value| !value.trim().is_empty());
        let word = |key: &str| get(key).map(|value| value.trim().to_ascii_lowercase());
        let flag = |key: &str| {
            word(key).map_or(Ok(false), |w| w.parse().map_err(|_| wrong(get, key, "must be true or false")))
        };
        let password = |key: &'static str| Password::new(key, get(key).map(Secret::new));
        let mut left_out = Vec::new();
        let config = TlsConfig {
            client_auth: match word(CLIENT_AUTH).as_deref() {
                None | Some("none") => ClientAuth::None,
                Some("requested") => ClientAuth::Requested,
                Some("required") => ClientAuth::Required,
                Some(_) => return Err(wrong(get, CLIENT_AUTH, "must be none, requested or required")),
            },
            keystore: store(get, KEYSTORE, &[KEY, CHAIN], password(KEYSTORE_PASSWORD))?,
            key_password: match (get(KEY_PASSWORD), get(KEYSTORE_PASSWORD)) {
                (None, Some(text)) => Password::new(
                    "ssl.keystore.password, which stands in for ssl.key.password,",
                    Some(Secret::new(text)),
                ),
                _ => password(KEY_PASSWORD),
            },
            truststore: store(get, TRUSTSTORE, &[TRUSTED], password(TRUSTSTORE_PASSWORD))?,
            revocations: store(get, REVOCATIONS, &[], password(TRUSTSTORE_PASSWORD))?,
            suites: suites(get, &mut left_out)?,
            left_out,
            mapping: match get(RULES) {
                Some(rules) => Mapping::parse(&rules).map_err(|why| wrong(get, RULES, why))?,
                None => Mapping::default(),
            },
            allows_dn_changes: flag("ssl.allow.dn.changes")?,
            allows_san_changes: flag("ssl.allow.san.changes")?,
        };
        if get(KEYSTORE).is_none() && (get(KEY).is_none() || get(CHAIN).is_none()) {
            let why = format!(
                "listener {listener} has TLS, so it needs a file with a key and its certificate here, or both {KEY} and \
                 {CHAIN}; `lipno secure --host NAME` makes such a file"
            );
            return Err(wrong(get, KEYSTORE, why));
        }
        if config.client_auth != ClientAuth::None && !config.truststore.is_set() {
            let why = format!("listener {listener} needs {TRUSTSTORE} or {TRUSTED} to check its clients by");
            return Err(wrong(get, CLIENT_AUTH, why));
        }
        Ok(config)
    }

    pub fn has_truststore(&self) -> bool {
        self.truststore.is_set()
    }

    /// Reads the certificates of the key store.
    pub fn own_certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        pem::owned(&self.keystore.read()?.blocks()?).map_err(|why| self.keystore.blame(why))
    }

    /// Reads the certificates that the trust store has for servers; none if there is no such store.
    pub fn trusted_certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        if !self.truststore.is_set() {
            return Ok(Vec::new());
        }
        entries::for_servers(&self.truststore.read()?.blocks()?).map_err(|why| self.truststore.blame(why))
    }
}

fn wrong(get: Get<'_>, key: &str, why: impl Into<String>) -> ConfigError {
    ConfigError::invalid(key, &get(key).unwrap_or_default(), why)
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// The files that `location` names, and the values of the configs that can stand for them.
pub(super) fn store(
    get: Get<'_>,
    location: &'static str,
    inline: &[&'static str],
    password: Password,
) -> Result<Store, ConfigError> {
    let paths = get(location).unwrap_or_default();
    if paths.contains("-----BEGIN") {
        return Err(ConfigError::invalid(location, "...", "must be the name of a file, not its content"));
    }
    let mut sources: Vec<_> =
        inline.iter().filter_map(|key| Some(Source::Value(key, Secret::new(get(key)?)))).collect();
    if !paths.is_empty() && !inline.is_empty() && sources.len() == inline.len() {
        return Err(wrong(get, location, format!("set either this or {}", inline.join(" and "))));
    }
    sources.extend(items(&paths).map(|path| Source::File(location, PathBuf::from(path))));
    Ok(Store { sources, password })
}

fn suites(get: Get<'_>, left_out: &mut Vec<String>) -> Result<Vec<CipherSuite>, ConfigError> {
    let version = |suite: &SupportedCipherSuite| {
        if suite.tls13().is_some() { "TLSv1.3" } else { "TLSv1.2" }.to_string()
    };
    let name = |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    let mut served = provider().cipher_suites;
    let filters: [(&str, fn(&SupportedCipherSuite) -> String); 2] = [(PROTOCOLS, version), (SUITES, name)];
    for (key, word) in filters {
        let Some(list) = get(key) else { continue };
        let mut chosen: Vec<SupportedCipherSuite> = Vec::new();
        for item in items(&list) {
            let before = chosen.len();
            chosen.extend(served.iter().filter(|suite| word(suite).eq_ignore_ascii_case(item)));
            left_out.extend((chosen.len() == before).then(|| logged(item)));
        }
        if chosen.is_empty() {
            let words = Vec::from_iter(served.iter().map(word).collect::<std::collections::BTreeSet<_>>());
            return Err(wrong(
                get,
                key,
                format!("none of these can be served; choose among {}", words.join(", ")),
            ));
        }
        served = chosen;
    }
    Ok(served.iter().map(SupportedCipherSuite::suite).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(set: &[(&str, &str)]) -> Result<TlsConfig, String> {
        let all = [set, &[(KEYSTORE, "broker.pem")]].concat();
        let get = |key: &str| all.iter().find(|(k, _)| *k == key).map(|(_, value)| value.to_string());
        TlsConfig::read("CLIENTS", &get).map_err(|e| e.to_string())
    }

    #[test]
    fn versions_and_suites_have_javas_names() {
        assert_eq!(read(&[]).unwrap().suites[0], CipherSuite::TLS13_AES_128_GCM_SHA256);
        let old = read(&[(PROTOCOLS, "TLSv1.2, TLSv1.1")]).unwrap();
        assert_eq!((old.suites.len(), old.left_out), (6, vec!["TLSv1.1".to_string()]));
        let one = read(&[(SUITES, "TLS_AES_256_GCM_SHA384")]).unwrap();
        assert_eq!(one.suites, [CipherSuite::TLS13_AES_256_GCM_SHA384]);
    }

    #[test]
    fn what_cannot_work_is_refused_and_no_secret_is_shown() {
        let cases: [(&[(&str, &str)], &str); 7] = [
            (&[(PROTOCOLS, "TLSv1")], "TLSv1.2, TLSv1.3"),
            (&[(SUITES, "TLS_RSA_WITH_AES_128_CBC_SHA")], "CBC_SHA: none of these"),
            (&[(CLIENT_AUTH, "true")], "none, requested or required"),
            (&[(CLIENT_AUTH, "Required")], TRUSTSTORE),
            (&[(KEYSTORE, ""), (KEY, "hunter2")], CHAIN),
            (&[(KEY, "hunter2"), (CHAIN, "x")], "either"),
            (&[(KEYSTORE, "-----BEGIN hunter2")], "not its content"),
        ];
        for (set, word) in cases {
            let why = read(set).unwrap_err();
            assert!(why.contains(word) && !why.contains("hunter2"), "{why}");
        }
        let good = read(&[(KEY, "hunter2"), ("ssl.key.password", "hunter2")]).unwrap();
        assert!(!format!("{good:?}").contains("hunter2"));
    }
}
