//! The TLS of a Kafka client, from its properties. A command reads the files, and a broker gets only what they hold.

use super::config::{
    CHAIN, KEY, KEY_PASSWORD, KEYSTORE, KEYSTORE_PASSWORD, TRUSTED, TRUSTSTORE, TRUSTSTORE_PASSWORD, store,
};
use super::keys::Keys;
use super::pem::{Block, Kind};
use super::store::Source;
use super::{Password, Trust, entries, provider};
use crate::config::Secret;
use crate::config::source::Values;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::sign::SingleCertAndKey;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;

const CHECKS_NAME: &str = "ssl.endpoint.identification.algorithm";

/// librdkafka's own properties for a store: those that name files, and those that hold PEM.
struct LibrdkafkaNames {
    files: &'static [&'static str],
    values: &'static [&'static str],
}

const OF_TRUST: LibrdkafkaNames = LibrdkafkaNames { files: &["ssl.ca.location"], values: &["ssl.ca.pem"] };
const OF_KEY: LibrdkafkaNames = LibrdkafkaNames {
    files: &["ssl.key.location", "ssl.certificate.location"],
    values: &["ssl.key.pem", "ssl.certificate.pem"],
};

impl LibrdkafkaNames {
    fn sources(&self, get: impl Fn(&str) -> Option<String>) -> Vec<Source> {
        // `probe`, or a folder, stands for the system's authorities.
        let is_file = |path: &String| path != "probe" && !Path::new(path).is_dir();
        let file = |key: &&'static str| Some(Source::File(key, get(key).filter(is_file)?.into()));
        let value = |key: &&'static str| Some(Source::Value(key, Secret::new(get(key)?)));

        self.files.iter().filter_map(file).chain(self.values.iter().filter_map(value)).collect()
    }
}

/// Certificates and the key are DER in Base64. It has no `Debug`, because of the key.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientTls {
    /// Without any, those of the system are trusted.
    trusted: Vec<String>,
    chain: Vec<String>,
    key: Option<String>,
    ignores_name: bool,
}

fn encoded(certificates: &[CertificateDer<'_>]) -> Vec<String> {
    certificates.iter().map(|certificate| BASE64.encode(certificate)).collect()
}

fn decoded(text: &String) -> Result<Vec<u8>, String> {
    BASE64.decode(text).map_err(|_| "a certificate or a key is not Base64".into())
}

impl ClientTls {
    /// Reads the stores that the properties name.
    pub fn read(properties: &Values) -> Result<ClientTls, String> {
        let get = |key: &str| properties.get(key).filter(|value| !value.trim().is_empty()).cloned();
        let password = |key: &'static str| Password::new(key, get(key).map(Secret::new));
        let ignores_name =
            properties.contains_key(CHECKS_NAME) && get(CHECKS_NAME).is_none_or(|name| name == "none");
        let mut tls = ClientTls { ignores_name, ..ClientTls::default() };

        let mut truststore =
            store(&get, TRUSTSTORE, &[TRUSTED], password(TRUSTSTORE_PASSWORD)).map_err(|e| e.to_string())?;
        truststore.sources.extend(OF_TRUST.sources(get));
        if truststore.is_set() {
            let blocks = truststore.read()?.blocks()?;
            tls.trusted = encoded(&entries::for_servers(&blocks).map_err(|why| truststore.blame(why))?);
        }

        let mut keystore =
            store(&get, KEYSTORE, &[KEY, CHAIN], password(KEYSTORE_PASSWORD)).map_err(|e| e.to_string())?;
        keystore.sources.extend(OF_KEY.sources(get));
        if keystore.is_set() {
            let of_key = password(if get(KEY_PASSWORD).is_some() { KEY_PASSWORD } else { KEYSTORE_PASSWORD });
            let pair =
                Keys::read(&keystore.read()?.blocks()?, &of_key).map_err(|why| keystore.blame(why))?.first;
            tls.chain = encoded(&pair.key.cert);
            tls.key = Some(BASE64.encode(pair.private.reveal()));
        }
        Ok(tls)
    }

    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    pub fn checks_name(&self) -> bool {
        !self.ignores_name
    }

    /// `of_system` gives the certificates that the system trusts.
    pub fn config(
        &self,
        of_system: impl FnOnce() -> Vec<CertificateDer<'static>>,
    ) -> Result<Arc<ClientConfig>, String> {
        let trusted = match self.trusted.is_empty() {
            true => of_system(),
            false => {
                self.trusted.iter().map(|text| decoded(text).map(Into::into)).collect::<Result<_, _>>()?
            }
        };
        let verifier = Trust::new(trusted)?.of_servers(self.checks_name());

        let config = ClientConfig::builder_with_provider(Arc::new(provider()));
        let config = config.with_safe_default_protocol_versions().map_err(|e| e.to_string())?;
        let config = config.dangerous().with_custom_certificate_verifier(verifier);
        let Some(key) = &self.key else { return Ok(config.with_no_client_auth().into()) };

        let mut blocks = vec![Block::new(Kind::Key, &decoded(key)?)];
        for certificate in &self.chain {
            blocks.push(Block::new(Kind::Certificate, &decoded(certificate)?));
        }
        let pair = Keys::read(&blocks, &Password::new(KEY_PASSWORD, None))?.first;
        Ok(config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair.key))).into())
    }
}
