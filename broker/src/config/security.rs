//! Configs of encryption, authentication and authorization: what protects each port, and this broker's ACL settings.
//!
//! Invariants:
//! - A listener gets the protection that its protocol names, or the start is refused.
//! - Files with keys and users are read at startup and not here, because CLI commands read these configs, too.
//!
//! Read by `config::broker`.

use super::broker::{Reader, absolute};
use super::definitions::words;
use super::first_users::{FirstUsers, Inline, JaasScope};
use super::issuer::{CONSOLE_CLIENT, ConsoleClient, IssuerConfig};
use super::listeners::{self, Names, Protocol, is_loopback};
use super::prefixed::Prefixed;
use super::source::bitnami::Bitnami;
use super::source::{Values, providers};
use super::{BrokerConfig, ConfigError, ListenerAddress, Secret};
use crate::security::login::{Mechanism, SaslConfig};
use crate::security::tls::{self, ClientAuth, TlsConfig};
use metadata::{AclSettings, AclWish};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The name of the HTTP port, where a listener's name is needed.
pub const HTTP: &str = "HTTP";
/// The name of the peer port, where a listener's name is needed.
pub const PEER: &str = "PEER";
/// The class whose rules Lipno follows.
pub const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Its predecessor, with the same rules.
const OLD_AUTHORIZER: &str = "kafka.security.authorizer.AclAuthorizer";
/// Kafka's default for requests before the login.
const LOGIN_FRAME_BYTES_MAX: usize = 512 * 1024;

/// Where Kafka's container images look for the files that their variables name.
const IMAGE_SECRETS: &str = "/etc/kafka/secrets";
/// A config, and the variable of those images that names a file for it: the store itself, or one with its password.
const IMAGE_FILES: [(&str, &str); 5] = [
    ("ssl.keystore.location", "ssl.keystore.filename"),
    ("ssl.truststore.location", "ssl.truststore.filename"),
    ("ssl.key.password", "ssl.key.credentials"),
    ("ssl.keystore.password", "ssl.keystore.credentials"),
    ("ssl.truststore.password", "ssl.truststore.credentials"),
];

/// What protects the listeners of one name.
#[derive(Clone, Debug)]
pub struct ListenerSecurity {
    pub name: String,
    pub tls: Option<TlsConfig>,
    pub sasl: Option<SaslConfig>,
}

impl ListenerSecurity {
    /// Whether every client must authenticate.
    pub fn requires_login(&self) -> bool {
        self.sasl.is_some() || client_auth(self.tls.as_ref()) == ClientAuth::Required
    }
}

fn client_auth(tls: Option<&TlsConfig>) -> ClientAuth {
    tls.map_or(ClientAuth::None, |tls| tls.client_auth)
}

#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    /// One for each name in `listeners`.
    pub listeners: Vec<ListenerSecurity>,
    pub http_tls: Option<TlsConfig>,
    pub http_login_required: bool,
    /// Without these, the peer port is encrypted with keys that each start makes.
    pub peer_certificates: Option<TlsConfig>,
    /// Whether another broker's certificate must name its host.
    pub peer_checks_names: bool,
    pub acls: AclWish,
    /// 0: the rules never become too old.
    pub rules_max_age_ms: u64,
    pub failed_delay_ms: i64,
    pub first_users: FirstUsers,
    /// The identity provider, whose tokens log in.
    pub issuer: Option<IssuerConfig>,
    pub console_client: Option<ConsoleClient>,
}

impl SecurityConfig {
    pub fn listener(&self, name: &str) -> Option<&ListenerSecurity> {
        self.listeners.iter().find(|l| l.name == name)
    }

    /// Whether clients of some port log in, by password or certificate.
    pub fn has_login(&self) -> bool {
        let asks = |tls: &Option<TlsConfig>| client_auth(tls.as_ref()) != ClientAuth::None;
        self.http_login_required
            || asks(&self.http_tls)
            || self.listeners.iter().any(|l| l.sasl.is_some() || asks(&l.tls))
    }

    /// Whether some port has certificates.
    pub fn has_tls(&self) -> bool {
        self.http_tls.is_some()
            || self.peer_certificates.is_some()
            || self.listeners.iter().any(|l| l.tls.is_some())
    }

    /// Whether this broker's configs mean to keep anybody out.
    pub fn is_secured(&self) -> bool {
        self.has_login() || matches!(self.acls, AclWish::On(_))
    }
}

/// Reads the security configs, and collects errors and warnings.
pub(super) struct Reading<'a> {
    r: &'a Reader<'a>,
    values: &'a mut Prefixed,
    /// The keys that come from Kafka's own files and variables.
    of_kafka: &'a BTreeSet<String>,
    bitnami: &'a Bitnami,
    refused: &'a mut Vec<ConfigError>,
    remarks: &'a mut Vec<String>,
}

impl<'a> Reading<'a> {
    pub fn new(
        r: &'a Reader<'a>,
        values: &'a mut Prefixed,
        of_kafka: &'a BTreeSet<String>,
        bitnami: &'a Bitnami,
        refused: &'a mut Vec<ConfigError>,
        remarks: &'a mut Vec<String>,
    ) -> Reading<'a> {
        Reading { r, values, of_kafka, bitnami, refused, remarks }
    }

    /// The result must not be used if anything was refused.
    pub fn read(
        &mut self,
        names: &Names,
        bound: &[ListenerAddress],
        peer: Option<&ListenerAddress>,
    ) -> SecurityConfig {
        let mut config = SecurityConfig::default();
        for l in bound {
            if let (None, Some(protocol)) = (config.listener(&l.name), names.protocol(&l.name)) {
                let is_local = bound.iter().all(|other| other.name != l.name || is_loopback(&other.host));
                let read = self.listener(&mut config, &l.name, protocol, is_local);
                self.refused.extend(read.err());
            }
        }
        let others = [
            self.http(&mut config),
            self.peer(&mut config, names, peer),
            self.rights(&mut config),
            self.sign_on(&mut config),
        ];
        self.refused.extend(others.into_iter().filter_map(Result::err));
        config
    }

    fn listener(
        &mut self,
        config: &mut SecurityConfig,
        name: &str,
        protocol: Protocol,
        is_local: bool,
    ) -> Result<(), ConfigError> {
        let Protocol { has_tls, has_sasl } = protocol;
        let sasl = has_sasl.then(|| self.sasl(name, has_tls || is_local, config)).transpose();
        let mut tls = has_tls.then(|| self.tls(name, None, has_sasl)).transpose()?;
        if let Some(tls) = &mut tls {
            config.first_users.faults.extend(self.follow_bitnami(name, has_sasl, tls).err());
        }
        config.listeners.push(ListenerSecurity { name: name.into(), tls, sasl: sasl? });
        Ok(())
    }

    /// `alias` is a second name of the port, whose prefix applies where that of `name` sets nothing.
    fn tls(
        &mut self,
        name: &str,
        alias: Option<&str>,
        has_passwords: bool,
    ) -> Result<TlsConfig, ConfigError> {
        let mut found = Values::new();
        for key in tls::KEYS {
            let own = self.values.own(name, key).or_else(|| self.values.own(alias?, key));
            // As in Kafka, a setting for SSL listeners must not shut out the clients that have passwords.
            let value = match key == "ssl.client.auth" && has_passwords {
                true => own,
                false => own.or(self.values.general(key)),
            };
            found.extend(value.map(|value| (key.to_string(), value)));
        }
        for (key, variable) in IMAGE_FILES {
            if let Some(file) = self.values.general(variable).filter(|_| !found.contains_key(key)) {
                let path = Path::new(IMAGE_SECRETS).join(file);
                let value = match key.ends_with(".password") {
                    true => providers::read_text(&path)
                        .map_err(|why| ConfigError::File(format!("{variable}: {why}")))?,
                    false => path.display().to_string(),
                };
                found.insert(key.into(), value);
            }
        }
        TlsConfig::read(name, &|key| found.get(key).cloned())
    }

    /// Asks clients for certificates where Bitnami's image would.
    fn follow_bitnami(&mut self, name: &str, has_sasl: bool, tls: &mut TlsConfig) -> Result<(), String> {
        const KEY: &str = "ssl.client.auth";
        if self.values.own(name, KEY).is_some() {
            return Ok(());
        }
        let has_general = !has_sasl && self.values.general(KEY).is_none();
        let Some((auth, setting)) = self.bitnami.client_auth(name, has_general)? else { return Ok(()) };
        if auth != ClientAuth::None && !tls.has_truststore() {
            return Err(format!(
                "{setting} asks the clients of the listener {name} for certificates, but there is no ssl.truststore.location to \
                 check them by: set that, or the variable to none"
            ));
        }
        if auth != ClientAuth::None && !self.bitnami.says_client_auth() {
            self.remarks.push(format!("{setting} asks the clients of the listener {name} for certificates"));
        }
        tls.client_auth = auth;
        Ok(())
    }

    /// Takes the issuer of this listener as the broker's. The error says why the listener can check no token.
    fn issuer(&mut self, name: &str, config: &mut SecurityConfig) -> Result<bool, String> {
        let Some(own) = IssuerConfig::read(self.values, name)? else { return Ok(false) };
        match &config.issuer {
            Some(first) if first.claims == own.claims && first.keys_url == own.keys_url => {}
            Some(_) => {
                return Err(
                    "its sasl.oauthbearer.* differ from another listener's, and a broker has one issuer"
                        .into(),
                );
            }
            None => {
                self.remarks.extend(own.remark());
                config.issuer = Some(own);
            }
        }
        Ok(true)
    }

    /// `is_private`: nobody on the network can read what this listener's clients send.
    fn mechanisms(
        &mut self,
        name: &str,
        is_private: bool,
        config: &mut SecurityConfig,
    ) -> Result<Vec<Mechanism>, ConfigError> {
        const KEY: &str = "sasl.enabled.mechanisms";
        const SERVED: &str = "Lipno has PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";
        const NO_ISSUER: &str =
            "it needs sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience";
        let Some(text) = self.values.get(name, KEY).filter(|text| !text.is_empty()) else {
            let mut usual =
                Vec::from_iter(Mechanism::ALL.into_iter().filter(|m| is_private || *m != Mechanism::Plain));
            match self.issuer(name, config) {
                Ok(has_issuer) => usual.extend((has_issuer && is_private).then_some(Mechanism::Bearer)),
                Err(why) => {
                    self.remarks.push(format!("the listener {name} does not offer OAUTHBEARER: {why}"))
                }
            }
            return Ok(usual);
        };

        let mut served = Vec::new();
        let mut why = SERVED.to_string();
        for word in words(&text).map(str::to_uppercase) {
            let usable = match Mechanism::named(&word) {
                Some(Mechanism::Bearer) => self
                    .issuer(name, config)
                    .and_then(|has| has.then_some(Mechanism::Bearer).ok_or(NO_ISSUER.into())),
                Some(mechanism) => Ok(mechanism),
                None if word == "GSSAPI" => Err(SERVED.into()),
                None => return Err(ConfigError::invalid(KEY, &text, SERVED)),
            };
            match usable {
                Ok(mechanism) if served.contains(&mechanism) => {}
                Ok(mechanism) => served.push(mechanism),
                Err(reason) => {
                    self.remarks.push(format!("the listener {name} does not offer {word}: {reason}"));
                    why = reason;
                }
            }
        }
        if served.is_empty() { Err(ConfigError::invalid(KEY, &text, why)) } else { Ok(served) }
    }

    /// The issuer of the HTTP port, which is that of the listeners if they have one, and the console's client there.
    fn sign_on(&mut self, config: &mut SecurityConfig) -> Result<(), ConfigError> {
        if config.issuer.is_none()
            && config.is_secured()
            && let Err(why) = self.issuer(HTTP, config)
        {
            self.remarks.push(format!("the HTTP port takes no tokens of an identity provider: {why}"));
        }

        let refused = |why: String| ConfigError::invalid(CONSOLE_CLIENT, self.r.text(CONSOLE_CLIENT), why);
        if self.r.optional(CONSOLE_CLIENT).is_some()
            && !config.http_login_required
            && !matches!(config.acls, AclWish::On(_))
        {
            return Err(refused("needs an HTTP port with logins: set http.login.required=true".into()));
        }
        config.console_client = ConsoleClient::read(self.r, config.issuer.as_ref()).map_err(refused)?;
        Ok(())
    }

    fn sasl(
        &mut self,
        name: &str,
        is_private: bool,
        config: &mut SecurityConfig,
    ) -> Result<SaslConfig, ConfigError> {
        const REAUTH: &str = "connections.max.reauth.ms";
        const FRAME: &str = "sasl.server.max.receive.size";
        let mechanisms = self.mechanisms(name, is_private || self.bitnami.has_users(), config)?;
        let mut reauth_ms = Vec::new();
        for mechanism in &mechanisms {
            let own = self.values.own(name, &format!("{}.{REAUTH}", mechanism.name()));
            reauth_ms.push((*mechanism, number(REAUTH, own.or(self.values.get(name, REAUTH)))?));
        }
        let with_passwords = Vec::from_iter(mechanisms.iter().copied().filter(|m| *m != Mechanism::Bearer));
        self.users(name, &with_passwords, &mut config.first_users)?;
        let frame_max = number::<usize>(FRAME, self.values.get(name, FRAME))?.min(LOGIN_FRAME_BYTES_MAX);
        Ok(SaslConfig { mechanisms, reauth_ms, frame_max })
    }

    /// Records where the configs name the users of one listener.
    fn users(
        &mut self,
        name: &str,
        mechanisms: &[Mechanism],
        users: &mut FirstUsers,
    ) -> Result<(), ConfigError> {
        const JAAS: &str = "sasl.jaas.config";
        let (mut is_from_file, mut has_plain_entry) = (false, false);
        for mechanism in mechanisms {
            let exact = self.values.key(name, &format!("{}.{JAAS}", mechanism.name()));
            let key = exact.clone().or_else(|| self.values.key(name, JAAS)).unwrap_or_else(|| JAAS.into());
            let place = match (self.of_kafka.contains(&key), exact, mechanism) {
                (false, ..) => JaasScope::Own,
                (true, None, _) => JaasScope::Unprefixed,
                (true, Some(_), Mechanism::Plain) => JaasScope::Plain,
                (true, Some(_), _) => JaasScope::OtherMechanism,
            };
            let text = self.values.general(&key).filter(|text| !text.is_empty());
            let has_entry = text.is_some() && place != JaasScope::Unprefixed;
            is_from_file |= !has_entry;
            has_plain_entry |= has_entry && *mechanism == Mechanism::Plain;
            if let Some(text) = text.filter(|_| users.inline.iter().all(|other| other.key != key)) {
                users.inline.push(Inline { key, place, text: Secret::new(text) });
            }
        }
        let file = if is_from_file { self.path("sasl.jaas.file")? } else { None };
        // Lipno's default leaves PLAIN out where it could be overheard, and the same users then log in by SCRAM.
        let is_default = self.values.get(name, "sasl.enabled.mechanisms").is_none_or(|text| text.is_empty());
        let lacks_plain_users = (is_default || mechanisms.contains(&Mechanism::Plain)) && !has_plain_entry;
        if mechanisms.iter().any(|m| *m != Mechanism::Plain) || (lacks_plain_users && file.is_none()) {
            match self.bitnami.users(name) {
                Ok(named) => users.of_image.extend(named),
                Err(fault) if users.faults.contains(&fault) => {}
                Err(fault) => users.faults.push(fault),
            }
        }
        if file.is_some() {
            users.jaas_file = file;
            users.file_listeners.extend(lacks_plain_users.then(|| name.to_string()));
        }
        Ok(())
    }

    fn path(&self, key: &str) -> Result<Option<PathBuf>, ConfigError> {
        self.r.optional(key).map(|text| absolute(key, &text)).transpose()
    }

    fn http(&mut self, config: &mut SecurityConfig) -> Result<(), ConfigError> {
        let has_tls = listeners::http(self.r)?.is_https();
        config.http_tls = has_tls.then(|| self.tls(HTTP, None, true)).transpose()?;
        // An operator who requires a login on every Kafka listener does not expect the HTTP port to be open.
        let is_locked =
            !config.listeners.is_empty() && config.listeners.iter().all(ListenerSecurity::requires_login);
        config.http_login_required =
            self.r.optional_flag("http.login.required")?.unwrap_or(has_tls || is_locked);
        Ok(())
    }

    fn peer(
        &mut self,
        config: &mut SecurityConfig,
        names: &Names,
        peer: Option<&ListenerAddress>,
    ) -> Result<(), ConfigError> {
        let name = peer.map(|l| l.name.as_str()).filter(|name| names.is_controller(name)).unwrap_or(PEER);
        let protocol = names.protocol(name);
        let mut has_own = |name| tls::KEYS.iter().any(|key| self.values.own(name, key).is_some());
        let has_certificates = protocol.map_or_else(|| has_own(name), |p| p.has_tls);
        // Kafka's files map the controller's listener to PLAINTEXT, which must not undo a demand for certificates.
        if !has_certificates && (name == PEER || !has_own(PEER)) {
            return Ok(());
        }
        if self.r.optional_flag("peer.tls")? == Some(false) {
            return Err(ConfigError::invalid(
                "peer.tls",
                "false",
                format!("the listener {name} is set up for TLS"),
            ));
        }
        config.peer_certificates = Some(self.tls(name, Some(PEER), protocol.is_some_and(|p| p.has_sasl))?);
        const ALGORITHM: &str = "ssl.endpoint.identification.algorithm";
        let algorithm = self.values.own(name, ALGORITHM).or_else(|| self.values.get(PEER, ALGORITHM));
        config.peer_checks_names = algorithm.is_none_or(|text| !text.is_empty());
        Ok(())
    }

    fn rights(&mut self, config: &mut SecurityConfig) -> Result<(), ConfigError> {
        config.acls = self.acls(config.has_login())?;
        config.rules_max_age_ms = self.r.number("security.rules.max.age.ms")?;
        const DELAY: &str = "connection.failed.authentication.delay.ms";
        config.failed_delay_ms = number(DELAY, self.r.optional(DELAY))?;
        config.first_users.bootstrap_file = self.path("bootstrap.user.file")?;
        const CLIENT: &str = "lake.catalog.client.config";
        if config.is_secured() && self.r.text(CLIENT) == "credentials" {
            let why = "would give every user the keys to all tables: set it to vended, or to settings and give engines keys of their own";
            return Err(ConfigError::invalid(CLIENT, "credentials", why));
        }
        Ok(())
    }

    fn acls(&mut self, has_login: bool) -> Result<AclWish, ConfigError> {
        const CLASS: &str = "authorizer.class.name";
        let r = self.r;
        let allows_if_no_acl = r.optional_flag("allow.everyone.if.no.acl.found")?;
        let is_dry_run = r.optional_flag("authorizer.dry.run")? == Some(true);
        let is_meant = allows_if_no_acl.is_some() || !r.text("super.users").is_empty();
        match r.text(CLASS) {
            AUTHORIZER | OLD_AUTHORIZER => {}
            "" if r.is_set(CLASS) => return Ok(AclWish::Off),
            "" if is_dry_run || (has_login && is_meant) => {}
            "" => {
                let idle = format!(
                    "super.users and allow.everyone.if.no.acl.found have no effect without a login or {CLASS}"
                );
                self.remarks.extend((is_meant && allows_if_no_acl != Some(true)).then_some(idle));
                return Ok(AclWish::Unsaid);
            }
            other => {
                return Err(ConfigError::invalid(CLASS, other, format!("must be {AUTHORIZER}, or empty")));
            }
        }
        let all = r.text("super.users").split(';').map(str::trim).filter(|user| !user.is_empty());
        if let Some(wrong) =
            all.clone().find(|user| !user.starts_with("User:") || user.matches("User:").count() > 1)
        {
            return Err(ConfigError::invalid(
                "super.users",
                wrong,
                "each must be User:NAME, with semicolons between them",
            ));
        }
        let super_users = all.map(String::from).collect();
        Ok(AclWish::On(AclSettings {
            super_users,
            allows_if_no_acl: allows_if_no_acl == Some(true),
            is_dry_run,
        }))
    }
}

/// A listener's value of a config that is a number, or the default.
fn number<T: TryFrom<i64>>(key: &str, text: Option<String>) -> Result<T, ConfigError> {
    Reader::new(&Values::from_iter(text.filter(|text| !text.is_empty()).map(|text| (key.into(), text))))
        .number(key)
}

impl BrokerConfig {
    /// Names the ports that other machines can reach without encryption or login, and the ways out: as a warning, or with
    /// `listeners.insecure=refuse` as an error.
    pub fn check_exposure(&self) -> Result<Option<String>, String> {
        let (r, s) = (Reader::new(&self.set), &self.security);
        let kafka = self.listeners.iter().filter_map(|address| {
            let l = s.listener(&address.name)?;
            Some((l.name.as_str(), address, l.tls.is_some(), l.requires_login()))
        });
        let http_has_login =
            s.http_login_required || client_auth(s.http_tls.as_ref()) == ClientAuth::Required;
        let others = [
            (HTTP, &self.http_listeners, s.http_tls.is_some(), http_has_login),
            (PEER, &self.cluster.peer_listener, self.cluster.peer_tls != Some(false), true),
        ];
        let mut allowed: Vec<String> =
            words(r.text("listeners.insecure.allow")).map(str::to_uppercase).collect();
        let mut open = Vec::new();
        for (name, address, has_tls, has_login) in kafka.chain(others) {
            let lacks = match (has_tls, has_login) {
                (true, true) => continue,
                (true, false) => "a login",
                (false, true) => "encryption",
                (false, false) => "encryption and login",
            };
            if !is_loopback(&address.host) && !allowed.iter().any(|a| a == name) {
                open.push(format!("{name}://{} without {lacks}", address.authority()));
                allowed.push(name.into());
            }
        }
        if open.is_empty() {
            return Ok(None);
        }
        let message = format!(
            "other machines can reach {}. `lipno secure --host NAME` sets up encryption and a login; if you trust this \
             network, set listeners.insecure.allow={}",
            open.join(", "),
            allowed.join(",")
        );
        match r.word("listeners.insecure").map_err(|e| e.to_string())? {
            "refuse" => Err(format!("listeners.insecure=refuse, and {message}")),
            _ => Ok(Some(message)),
        }
    }
}
