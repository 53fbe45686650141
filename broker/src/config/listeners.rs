//! Listeners: their names, protocols and advertised addresses.
//!
//! Invariants:
//! - A listener is named as in Kafka, and `listener.security.protocol.map` gives it its protocol.
//! - Addresses in `advertised.listeners` belong to listeners by name.
//! - The controller listener is not for clients, but may be the peer listener (`config::cluster`).
//!
//! Read by `config::broker`, bound by the crate `server`.

use super::ConfigError;
use super::broker::Reader;
use super::source::Values;
use super::topic::words;
use std::collections::BTreeMap;
use std::net::IpAddr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerAddress {
    /// Kafka's listener name in upper case, e.g. PLAINTEXT.
    pub name: String,
    /// Empty for all interfaces.
    pub host: String,
    pub port: u16,
}

impl std::fmt::Display for ListenerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}://{}", self.name, self.authority())
    }
}

/// `host:port`, with an address of IPv6 in brackets.
pub fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl ListenerAddress {
    /// `host:port`
    pub fn authority(&self) -> String {
        authority(&self.host, self.port)
    }

    /// Of the HTTP port: whether it has TLS.
    pub fn is_https(&self) -> bool {
        self.name == HTTPS
    }

    /// Where a client on this machine finds the HTTP port; `None` if the system chooses the port at the start.
    pub fn url(&self) -> Option<String> {
        let host = if is_unspecified(&self.host) { "127.0.0.1" } else { &self.host };
        let scheme = if self.is_https() { "https" } else { "http" };
        (self.port != 0).then(|| format!("{scheme}://{}", authority(host, self.port)))
    }
}

const HTTPS: &str = "HTTPS";

/// One of Kafka's four protocols. Each is also the name of a listener that needs no entry in the map.
#[derive(Clone, Copy)]
pub(super) struct Protocol {
    pub has_tls: bool,
    pub has_sasl: bool,
}

impl Protocol {
    fn named(name: &str) -> Option<Protocol> {
        matches!(name, "PLAINTEXT" | "SSL" | "SASL_PLAINTEXT" | "SASL_SSL")
            .then(|| Protocol { has_tls: name.ends_with("SSL"), has_sasl: name.starts_with("SASL") })
    }
}

/// Parses `NAME://host:port,...`; a host in brackets is IPv6.
fn parse(key: &str, text: &str) -> Result<Vec<ListenerAddress>, ConfigError> {
    let bad = |item: &str, why: &str| ConfigError::invalid(key, item, why);
    let one = |item: &str| {
        let (name, address) = item.split_once("://").unwrap_or(("PLAINTEXT", item));
        let (host, port) = address.rsplit_once(':').ok_or_else(|| bad(item, "must be NAME://host:port"))?;
        let port = port.parse().map_err(|_| bad(item, "the port must be between 0 and 65535"))?;
        let host = host.trim().trim_start_matches('[').trim_end_matches(']');
        Ok(ListenerAddress { name: name.trim().to_uppercase(), host: host.to_string(), port })
    };
    words(text).map(one).collect()
}

const HTTP_KEY: &str = "http.listeners";

/// The first address of the HTTP port, read like those of `listeners`.
pub fn http(r: &Reader<'_>) -> Result<ListenerAddress, ConfigError> {
    http_address(r.text(HTTP_KEY).split(',').next().unwrap_or_default().trim())
}

/// The ports of its other addresses. They differ from the first in nothing else, so that they are as open and as safe.
pub fn more_http_ports(r: &Reader<'_>) -> Result<Vec<u16>, ConfigError> {
    let first = http(r)?;
    let port = |text: &str| match http_address(text.trim())? {
        other if (&other.name, &other.host) == (&first.name, &first.host) && other.port != 0 => {
            Ok(other.port)
        }
        _ => Err(ConfigError::invalid(
            HTTP_KEY,
            r.text(HTTP_KEY),
            "must be host:port, and then only other ports of that host, which are not 0",
        )),
    };
    r.text(HTTP_KEY).split(',').skip(1).map(port).collect()
}

fn http_address(text: &str) -> Result<ListenerAddress, ConfigError> {
    match text.split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case(HTTPS)) {
        Some((_, address)) => Ok(ListenerAddress { name: HTTPS.into(), ..single(HTTP_KEY, address)? }),
        None => single(HTTP_KEY, text),
    }
}

/// One `host:port`, as the value of this config.
pub fn single(key: &str, text: &str) -> Result<ListenerAddress, ConfigError> {
    let wrong = || ConfigError::invalid(key, text, "must be host:port");
    let address = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
    if address.contains(['/', ',']) || !address.contains(':') {
        return Err(wrong());
    }
    parse(key, address)?.pop().ok_or_else(wrong)
}

/// True for the addresses that mean "all interfaces": clients cannot connect to them.
pub fn is_unspecified(host: &str) -> bool {
    host.is_empty() || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_unspecified())
}

/// True for the addresses that only this machine can reach. Names are not looked up.
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// What Kafka's configs of the cluster say of listeners.
#[derive(Default)]
pub(super) struct Names {
    protocols: BTreeMap<String, String>,
    controllers: Vec<String>,
}

impl Names {
    pub fn read(cluster: &Values) -> Result<Names, ConfigError> {
        const MAP: &str = "listener.security.protocol.map";
        let text = |key: &str| cluster.get(key).map_or("", String::as_str);
        let pair = |item: &str| {
            let (name, protocol) = item
                .rsplit_once(':')
                .ok_or_else(|| ConfigError::invalid(MAP, item, "must be NAME:PROTOCOL"))?;
            Ok((name.trim().to_uppercase(), protocol.trim().to_uppercase()))
        };
        Ok(Names {
            protocols: words(text(MAP)).map(pair).collect::<Result<_, ConfigError>>()?,
            controllers: words(text("controller.listener.names")).map(str::to_uppercase).collect(),
        })
    }

    pub fn protocol(&self, name: &str) -> Option<Protocol> {
        Protocol::named(self.protocols.get(name).map_or(name, String::as_str))
    }

    pub fn is_controller(&self, name: &str) -> bool {
        self.controllers.iter().any(|controller| controller == name)
    }

    fn of_clients(&self, key: &str, text: &str) -> Result<Vec<ListenerAddress>, ConfigError> {
        let all = parse(key, text)?;
        Ok(all.into_iter().filter(|l| !self.is_controller(&l.name)).collect())
    }
}

/// Listeners, and the addresses that clients are told. Adds to `refused` those without a protocol.
pub fn read(
    r: &Reader<'_>,
    cluster: &Values,
    refused: &mut Vec<ConfigError>,
) -> Result<(Vec<ListenerAddress>, Vec<ListenerAddress>), ConfigError> {
    let names = Names::read(cluster)?;
    let bound = names.of_clients("listeners", r.text("listeners"))?;
    let told = names.of_clients("advertised.listeners", r.text("advertised.listeners"))?;
    refused.extend(
        bound.iter().filter(|l| names.protocol(&l.name).is_none()).map(|l| no_protocol("listeners", l)),
    );
    check(&bound, &told)?;
    Ok((bound, told))
}

fn no_protocol(key: &str, l: &ListenerAddress) -> ConfigError {
    let why = format!(
        "has no protocol: set listener.security.protocol.map={}:PLAINTEXT, or SSL, SASL_PLAINTEXT or SASL_SSL",
        l.name
    );
    ConfigError::invalid(key, &l.to_string(), why)
}

/// What clients are told must be something that they can connect to.
fn check(bound: &[ListenerAddress], told: &[ListenerAddress]) -> Result<(), ConfigError> {
    if bound.is_empty() {
        return Err(ConfigError::invalid("listeners", "", "at least one is needed"));
    }
    for l in bound.iter().filter(|l| !l.host.is_empty() && is_unspecified(&l.host)) {
        if advertised_for(bound, told, l).is_none() {
            let why =
                "set advertised.listeners to the address that clients reach, they cannot connect to this one";
            return Err(ConfigError::invalid("listeners", &l.to_string(), why));
        }
    }
    let count = |all: &[ListenerAddress], name: &str| all.iter().filter(|l| l.name == name).count();
    for l in told {
        let why = match (count(bound, &l.name), count(told, &l.name)) {
            (0, _) => "no listener has this name",
            (listeners, addresses) if addresses > listeners => "has more addresses than listeners",
            // An empty host stands for the machine's name.
            _ if (!l.host.is_empty() && is_unspecified(&l.host)) || l.port == 0 => {
                "clients are told this address: it must be one that they can connect to"
            }
            _ => continue,
        };
        return Err(ConfigError::invalid("advertised.listeners", &l.to_string(), why));
    }
    Ok(())
}

/// A listener's advertised address, matched by name. Several of one name are matched by position.
pub fn advertised_for<'a>(
    bound: &[ListenerAddress],
    told: &'a [ListenerAddress],
    listener: &ListenerAddress,
) -> Option<&'a ListenerAddress> {
    let place = bound.iter().filter(|l| l.name == listener.name).position(|l| l == listener).unwrap_or(0);
    let named = || told.iter().filter(|l| l.name == listener.name);
    named().nth(place).or_else(|| named().next())
}

/// Refuses `process.roles` unless it names both, because the process is broker and controller in one.
pub fn check_cluster(cluster: &Values, refused: &mut Vec<ConfigError>) {
    let text = |key: &str| cluster.get(key).map_or("", |v| v.trim());
    let roles = text("process.roles");
    if !roles.is_empty() && !["broker", "controller"].iter().all(|r| words(roles).any(|w| w == *r)) {
        let why = "one process is both: broker,controller";
        refused.push(ConfigError::invalid("process.roles", roles, why));
    }
}

/// The controllers' entry in `listeners` or `advertised.listeners`.
pub fn controller(
    r: &Reader<'_>,
    cluster: &Values,
    key: &str,
) -> Result<Option<ListenerAddress>, ConfigError> {
    let names = Names::read(cluster)?;
    match parse(key, r.text(key))?.into_iter().find(|l| names.controllers.first() == Some(&l.name)) {
        Some(l) if names.protocols.contains_key(&l.name) && names.protocol(&l.name).is_none() => {
            Err(no_protocol(key, &l))
        }
        found => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    fn config(pairs: &[(&str, &str)]) -> Result<BrokerConfig, ConfigError> {
        BrokerConfig::from_values(pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect())
    }

    const MAP: (&str, &str) =
        ("listener.security.protocol.map", "INSIDE:PLAINTEXT,outside:plaintext,TLS:SSL");

    #[test]
    fn addresses_belong_to_listeners_by_name() {
        let c = config(&[
            MAP,
            ("listeners", "INSIDE://:19092,OUTSIDE://0.0.0.0:9092,CONTROLLER://:9093"),
            (
                "advertised.listeners",
                "OUTSIDE://localhost:9092,inside://broker:19092,CONTROLLER://broker:9093",
            ),
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", "INSIDE"),
        ])
        .unwrap();
        let told = |i: usize| {
            let l = advertised_for(&c.listeners, &c.advertised_listeners, &c.listeners[i]).unwrap();
            format!("{}:{}", l.host, l.port)
        };
        assert_eq!(
            (c.listeners.len(), told(0), told(1)),
            (2, "broker:19092".into(), "localhost:9092".into())
        );
    }

    #[test]
    fn the_http_port_is_read_like_a_listener() {
        let of = |text: &str| config(&[("http.listeners", text)]).map(|c| c.http_listeners);
        for (text, host, url) in [
            (":8181", "", "http://127.0.0.1:8181"),
            ("0.0.0.0:8181", "0.0.0.0", "http://127.0.0.1:8181"),
            ("localhost:8181", "localhost", "http://localhost:8181"),
            ("http://[::1]:8181/", "::1", "http://[::1]:8181"),
        ] {
            let address = of(text).unwrap();
            assert_eq!((&*address.host, address.url().as_deref()), (host, Some(url)), "{text}");
        }
        assert_eq!(of("127.0.0.1:0").unwrap().url(), None);
        for wrong in ["8181", "a:1,b:2", "ftp://a:1", "a:port", ""] {
            assert!(of(wrong).unwrap_err().to_string().starts_with("http.listeners="), "{wrong}");
        }
    }

    #[test]
    fn several_listeners_of_one_name_keep_their_order() {
        let c = config(&[
            ("listeners", "127.0.0.1:1,127.0.0.2:2,127.0.0.3:3"),
            ("advertised.listeners", "a:1,b:2"),
        ])
        .unwrap();
        let told = |l| advertised_for(&c.listeners, &c.advertised_listeners, l).unwrap().host.as_str();
        assert_eq!(c.listeners.iter().map(told).collect::<String>(), "aba");
    }

    #[test]
    fn mistakes_are_named() {
        let message = |pairs: &[(&str, &str)]| config(pairs).unwrap_err().to_string();
        assert!(message(&[("listeners", "INSIDE://a:1")]).contains("protocol.map=INSIDE:PLAINTEXT"));
        assert!(message(&[MAP, ("listeners", "TLS://a:1")]).contains("ssl.keystore.location"));
        let other = [("listeners", "a:1"), ("advertised.listeners", "OTHER://a:1")];
        assert!(message(&other).contains("no listener has this name"));
        assert!(message(&[("listener.security.protocol.map", "A")]).contains("NAME:PROTOCOL"));
        let all = message(&[
            ("listeners", "SSL://a:1"),
            ("process.roles", "broker"),
            ("controller.quorum.voters", "1@a:1,b:1"),
            ("default.replication.factor", "0"),
        ]);
        for key in
            ["ssl.keystore.location", "process.roles=", "controller.quorum.voters=", "default.replication"]
        {
            assert!(all.contains(key), "{key} in {all}");
        }
    }

    #[test]
    fn one_broker_is_a_quorum() {
        config(&[
            ("process.roles", "controller, broker"),
            ("controller.quorum.voters", "1@broker:29093"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
        ])
        .unwrap();
    }
}
