//! The security steps of a broker's start: reads certificates and first users, restricts folders, and creates those users.
//!
//! Invariant: an unusable file stops a first start before anything is written.
//!
//! Used by `run`.

use crate::oidc::Web;
use lipno_broker::broker::Broker;
use lipno_broker::config::first_users::Chosen;
use lipno_broker::config::security::{HTTP, PEER};
use lipno_broker::config::source::providers::read_text;
use lipno_broker::config::{BrokerConfig, Secret};
use lipno_broker::connection::listener::ListenerConfig;
use lipno_broker::security::Who;
use lipno_broker::security::audit::Outcome;
use lipno_broker::security::tls::{ClientAuth, ClientTls, Tls, TlsConfig};
use lipno_broker::security::users;
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Before users are proposed again.
const PAUSE: Duration = Duration::from_secs(1);

/// The files that the security configs name.
pub struct Files {
    /// By the listener's name.
    listeners: BTreeMap<String, Arc<Tls>>,
    pub http: Option<Arc<Tls>>,
    pub peer: Option<Arc<Tls>>,
    /// For the calls to the identity provider, if there is one.
    pub(crate) issuer: Option<Web>,
    users: Chosen,
}

/// Lines of `name=password` or `name:password`, without escapes. An error has only the number of its line.
fn parse_users(text: &str) -> Result<Vec<(String, Secret)>, String> {
    let lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, l)| !l.is_empty() && !l.starts_with('#'));
    let user = |(number, line): (usize, &str)| match line.split_once(['=', ':']) {
        Some((name, password)) => Ok((name.trim().to_string(), Secret::new(password.trim()))),
        None => Err(format!("line {number} is not name=password")),
    };
    lines.map(user).collect()
}

fn bootstrap_users(path: &Path, has_data: bool) -> Result<Vec<(String, Secret)>, String> {
    if has_data && matches!(path.try_exists(), Ok(false)) {
        tracing::info!("bootstrap.user.file={} is not there, so it adds no users", path.display());
        return Ok(Vec::new());
    }
    let text = read_text(path).map_err(|why| format!("bootstrap.user.file={why}"))?;
    parse_users(&text).map_err(|why| format!("bootstrap.user.file={}: {why}", path.display()))
}

fn first_users(config: &BrokerConfig) -> Result<Chosen, String> {
    let (first, has_data) =
        (&config.security.first_users, crate::identity::has_data(&config.metadata_log_dir));
    let bootstrap =
        first.bootstrap_file.as_deref().map(|path| bootstrap_users(path, has_data)).transpose()?;
    let jaas = first.jaas_file.as_deref().map(read_text).transpose();
    let mut chosen =
        first.choose(jaas.as_ref().ok().and_then(Option::as_deref), bootstrap.unwrap_or_default());
    chosen.faults.extend(jaas.err().map(|why| format!("the JAAS file {why}")));
    chosen.users.retain(|name, password| {
        let fault = match users::check_name(name) {
            Err((_, why)) => format!("a user of the configs: {why}"),
            Ok(()) if password.reveal().is_empty() => {
                format!("a user of the configs has an empty password: {name}")
            }
            Ok(()) => return true,
        };
        chosen.faults.push(fault);
        false
    });
    if !has_data && !chosen.faults.is_empty() {
        return Err(chosen.faults.join("\n  "));
    }
    for fault in &chosen.faults {
        tracing::warn!(
            "configs: {fault}. This broker starts only because it has data, and its users stay as they are"
        );
    }
    Ok(chosen)
}

/// Removes a folder's permissions for all but its owner, unless engines must pass through it to reach the tables.
pub fn close_folder(config: &BrokerConfig, dir: &Path) {
    let lake = config.set.get("lake.url").map(|url| url.trim().trim_start_matches("file://"));
    let lake =
        lake.and_then(|path| std::path::absolute(path).ok()).unwrap_or_else(|| config.data_dir.join("lake"));
    let closed = dir.metadata().and_then(|m| match m.permissions().mode() {
        mode if mode & 0o077 == 0 || lake.starts_with(dir) => Ok(()),
        mode => std::fs::set_permissions(dir, PermissionsExt::from_mode(mode & !0o077)),
    });
    if let Err(e) = closed {
        tracing::warn!(
            "other users of this machine may be able to read {}: chmod failed: {e}",
            dir.display()
        );
    }
}

/// Restricts the metadata folder and the log dirs to their owner if the broker is meant to keep anybody out.
fn close_folders(config: &BrokerConfig, cluster: &metadata::Security) {
    let is_secured = config.security.is_secured() || cluster.is_on;
    if is_secured || !cluster.users.is_empty() || config.security.first_users.bootstrap_file.is_some() {
        close_folder(config, &config.metadata_log_dir);
    }
    config.log_dirs.iter().filter(|_| is_secured).for_each(|dir| close_folder(config, dir));
}

/// Closes the folders when the cluster gets its first user or turns ACLs on, which a client or another broker may do at any time.
/// The result is to be called with each image. It acts only on a change, so that a failure is not logged without end.
pub fn keep_closed(config: &BrokerConfig) -> impl Fn(&metadata::Security) + Send + Sync + use<> {
    let (config, seen) = (config.clone(), parking_lot::Mutex::new(None));
    move |cluster| {
        let now = (cluster.is_on, cluster.users.is_empty());
        if seen.lock().replace(now) != Some(now) {
            close_folders(&config, cluster);
        }
    }
}

impl Files {
    /// Also warns of open ports, or refuses them.
    pub fn read(config: &BrokerConfig, wall_ms: i64) -> Result<Files, String> {
        if let Some(warning) = config.check_exposure()? {
            tracing::warn!("configs: {warning}");
        }
        let security = &config.security;
        let load = |name: &str, tls: &Option<TlsConfig>| {
            tls.as_ref().map(|tls| Tls::load(name, tls, wall_ms)).transpose()
        };
        let mut listeners = BTreeMap::new();
        for l in &security.listeners {
            listeners.extend(load(&l.name, &l.tls)?.map(|tls| (l.name.clone(), tls)));
        }
        // Health probes have no certificate, so the routes require it instead of the handshake.
        let mut http = security.http_tls.clone();
        if let Some(tls) = http.as_mut().filter(|tls| tls.client_auth == ClientAuth::Required) {
            tls.client_auth = ClientAuth::Requested;
        }
        let (http, peer) = (load(HTTP, &http)?, load(PEER, &security.peer_certificates)?);
        let issuer = security.issuer.as_ref().map(|issuer| Web::new(&ClientTls::read(&issuer.tls)?));
        let issuer =
            issuer.transpose().map_err(|why| format!("the certificates for the issuer of tokens: {why}"))?;
        Ok(Files { listeners, http, peer, issuer, users: first_users(config)? })
    }

    /// The certificates of all ports.
    pub fn certificates(&self) -> Vec<Arc<Tls>> {
        self.listeners.values().chain(&self.http).chain(&self.peer).cloned().collect()
    }

    /// The certificate for `lipno-sql`.
    pub fn for_sql(&self) -> Option<Arc<Tls>> {
        self.http.iter().chain(self.listeners.values()).next().cloned()
    }

    /// The TLS and SASL settings of the socket with this index, which belongs to the listener of this name.
    pub fn listener_config(
        &self,
        config: &BrokerConfig,
        index: usize,
        name: &str,
    ) -> Result<ListenerConfig, String> {
        let listener =
            config.security.listener(name).ok_or_else(|| format!("the listener {name} has no protocol"))?;
        Ok(ListenerConfig {
            index,
            name: name.into(),
            tls: self.listeners.get(name).cloned(),
            sasl: listener.sasl.clone(),
        })
    }

    /// Creates the users of the configs that the cluster never had. Like every step of a start, it waits for the other brokers.
    pub async fn import_users(&self, broker: &Broker) -> Result<(), String> {
        let created = loop {
            match users::import(broker, &self.users).await {
                Ok(created) => break created,
                Err((_, why)) if broker.metadata.is_alone() => {
                    return Err(format!("the users of the configs: {why}"));
                }
                Err((_, why)) => tracing::warn!("waiting to create the users of the configs: {why}"),
            }
            tokio::time::sleep(PAUSE).await;
        };
        for name in &created {
            let who = Who::trusted("", (std::net::Ipv4Addr::LOCALHOST, 0).into(), "configs");
            super::record(broker, &who, name, "created", Outcome::Allowed);
        }
        if !created.is_empty() {
            tracing::info!("created the users of the configs: {}", created.join(", "));
        }
        let has_passwords = broker.config.security.listeners.iter().any(|l| l.sasl.is_some());
        if has_passwords && broker.metadata.image().security.users.is_empty() {
            tracing::info!("there is no user yet: `lipno user add NAME` on this machine makes one");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_a_file_of_users_are_taken_as_they_stand() {
        let users = parse_users("# first\r\nadmin = a=b: \\c\r\n\r\nbi:#\u{e9}").unwrap();
        assert_eq!(users, [("admin".into(), Secret::new("a=b: \\c")), ("bi".into(), Secret::new("#\u{e9}"))]);
        assert_eq!(parse_users("a=b\nhunter2").unwrap_err(), "line 2 is not name=password");
    }
}
