//! The variables by which Bitnami's image configures authentication: its users, and its demand for client certificates.
//!
//! Invariants:
//! - As in that image, a Kafka config wins over these variables.
//! - A variable that cannot be honoured is a fault of `FirstUsers`, and is never ignored.
//!
//! Used by `config::security`.

use super::Values;
use super::providers::read_text;
use crate::config::Secret;
use crate::security::tls::ClientAuth;
use std::collections::BTreeSet;
use std::path::Path;

/// A key that is added if any variable has the prefix `KAFKA_CFG_`, which only that image reads.
pub(super) const MARK: &str = "bitnami.image";
const CLIENT_AUTH: &str = "tls.client.auth";
/// Each also has a twin that ends with `_FILE`, and names a file with the value.
const KEYS: [&str; 5] =
    [CLIENT_AUTH, "client.users", "client.passwords", "inter.broker.user", "inter.broker.password"];
/// The name of a user whose password alone is set.
const USUAL_USER: &str = "user";

/// Bitnami's variables, under the keys that `source` makes of their names. It has no `Debug`, because some are passwords.
pub(crate) struct Bitnami {
    values: Values,
    /// The listener on which Kafka's brokers would call each other.
    inter_broker: String,
}

fn variable(key: &str) -> String {
    format!("KAFKA_{}", key.to_uppercase().replace('.', "_"))
}

impl Bitnami {
    /// Takes these variables out of `values`.
    pub fn take(values: &mut Values, of_kafka: &BTreeSet<String>) -> Bitnami {
        let is_ours = |key: &str| {
            key == MARK
                || KEYS.contains(&key.strip_suffix(".file").unwrap_or(key))
                || (key.starts_with("tls.") && key.ends_with(".client.auth"))
        };
        let inter_broker =
            values.get("inter.broker.listener.name").map_or("INTERNAL", |name| name.trim()).into();
        Bitnami {
            inter_broker,
            values: values.extract_if(.., |key, _| of_kafka.contains(key) && is_ours(key)).collect(),
        }
    }

    fn get(&self, key: &str) -> Result<Option<String>, String> {
        match self.values.get(&format!("{key}.file")) {
            Some(path) => {
                read_text(Path::new(path)).map(Some).map_err(|why| format!("{}_FILE={why}", variable(key)))
            }
            None => Ok(self.values.get(key).cloned()),
        }
    }

    fn demand(&self, key: &str) -> Result<Option<(ClientAuth, String)>, String> {
        let Some(word) = self.get(key)? else { return Ok(None) };
        let auth = match word.trim() {
            "none" => ClientAuth::None,
            "requested" => ClientAuth::Requested,
            "required" => ClientAuth::Required,
            _ => return Err(format!("{} must be none, requested or required", variable(key))),
        };
        Ok(Some((auth, format!("{}={}", variable(key), word.trim()))))
    }

    /// What the image asks of a listener's clients, and the setting that says so. `has_general` tells whether its setting for
    /// all listeners applies.
    pub fn client_auth(
        &self,
        listener: &str,
        has_general: bool,
    ) -> Result<Option<(ClientAuth, String)>, String> {
        let own = self.demand(&format!("tls.{}.client.auth", listener.to_lowercase().replace('_', ".")))?;
        if own.is_some() || !has_general {
            return Ok(own);
        }
        let default =
            "KAFKA_TLS_CLIENT_AUTH, whose default beside Bitnami's KAFKA_CFG_ variables is required,";
        let default = self.values.contains_key(MARK).then(|| (ClientAuth::Required, default.to_string()));
        Ok(self.demand(CLIENT_AUTH)?.or(default))
    }

    /// Whether some variable speaks of client certificates.
    pub fn says_client_auth(&self) -> bool {
        self.values.keys().any(|key| key.starts_with("tls."))
    }

    pub fn has_users(&self) -> bool {
        self.values.keys().any(|key| key.starts_with("client.passwords"))
    }

    /// The users of a listener: those for clients, and perhaps the one by which Kafka's brokers log in to each other.
    pub fn users(&self, listener: &str) -> Result<Vec<(String, Secret)>, String> {
        let list = |text: &str| -> Vec<String> {
            text.split([',', ';', ' ', '\t', '\n'])
                .filter(|word| !word.is_empty())
                .map(String::from)
                .collect()
        };
        let passwords = list(&self.get("client.passwords")?.unwrap_or_default());
        let usual = if passwords.is_empty() { "" } else { USUAL_USER };
        let names = list(self.get("client.users")?.as_deref().unwrap_or(usual));
        if names.len() != passwords.len() {
            let (names, passwords) = (names.len(), passwords.len());
            return Err(format!(
                "KAFKA_CLIENT_USERS has {names} names, but KAFKA_CLIENT_PASSWORDS has {passwords}"
            ));
        }
        let mut all: Vec<_> = names.into_iter().zip(passwords.into_iter().map(Secret::new)).collect();
        if listener.eq_ignore_ascii_case(&self.inter_broker)
            && let Some(password) = self.get("inter.broker.password")?
        {
            all.push((
                self.get("inter.broker.user")?.unwrap_or_else(|| USUAL_USER.into()),
                Secret::new(password),
            ));
        }
        Ok(all)
    }
}
