//! Reads config values from a TOML or Java properties file, the environment and flags. `layers` merges them.
//!
//! Invariant: keys are kept as Kafka writes them (`log.retention.ms`); nested TOML tables are joined with dots.

pub(crate) mod bitnami;
pub mod container;
pub mod java_options;
pub(crate) mod kafka;
pub mod layers;
pub mod properties;
pub mod providers;

use super::ConfigError;
use java_options::JavaOptions;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

/// Key -> value, as text.
pub type Values = BTreeMap<String, String>;

/// A config file's values.
#[derive(Debug, PartialEq, Eq)]
pub enum FromFile {
    /// Lipno's own, in TOML.
    Own(Values),
    /// Kafka's: Java properties.
    Kafkas(Values),
}

impl FromFile {
    pub fn values_mut(&mut self) -> &mut Values {
        match self {
            FromFile::Own(values) | FromFile::Kafkas(values) => values,
        }
    }

    pub fn into_values(self) -> Values {
        match self {
            FromFile::Own(values) | FromFile::Kafkas(values) => values,
        }
    }
}

/// Reads a file. In TOML `retention.ms = 5`, `"retention.ms" = 5` and `[retention] ms = 5` mean the same. Invalid TOML may be
/// read as Java properties, unless the file's name or quoted values show that it is meant as TOML.
pub fn from_file(path: &Path) -> Result<FromFile, ConfigError> {
    let bad = |why: String| ConfigError::File(format!("{}: {why}", path.display()));
    let raw = std::fs::read(path).map_err(|e| bad(e.to_string()))?;
    let text = properties::decode(&raw).map_err(|why| bad(why.into()))?;
    let has = |extension: &str| path.extension().is_some_and(|e| e.eq_ignore_ascii_case(extension));
    match from_toml(&text) {
        // A file with only numbers is valid in both formats; then its name decides.
        Ok(values) if has("properties") && says_the_same(&values, &properties::parse(&text)) => {
            Ok(FromFile::Kafkas(properties::parse(&text)))
        }
        Ok(values) => Ok(FromFile::Own(values)),
        Err(_)
            if has("properties") || (!has("toml") && properties::is_likely(&text) && !has_quotes(&text)) =>
        {
            Ok(FromFile::Kafkas(properties::parse(&text)))
        }
        Err(ConfigError::File(why)) if properties::is_likely(&text) => Err(bad(format!(
            "{why}\nIf these are Java properties, the file's name must end with .properties"
        ))),
        Err(ConfigError::File(why)) => Err(bad(why)),
        Err(e) => Err(e),
    }
}

/// TOML respells numbers (`0.50` becomes `0.5`) and drops blanks at the end of a line.
fn says_the_same(toml: &Values, java: &Values) -> bool {
    let number = |text: &str| text.parse::<f64>().ok().map(f64::to_bits);
    let same = |a: &str, b: &str| a == b || number(a).is_some_and(|n| number(b) == Some(n));
    toml.keys().eq(java.keys()) && toml.values().zip(java.values()).all(|(a, b)| same(a, b.trim()))
}

fn has_quotes(text: &str) -> bool {
    properties::parse(text).values().any(|value| value.starts_with('"'))
}

fn from_toml(text: &str) -> Result<Values, ConfigError> {
    // `log.dirs` beside `log.dirs.forget` is invalid TOML, because a string cannot also be a table. Quoting the keys makes it
    // valid.
    let table: toml::Table = text.parse().or_else(|e: toml::de::Error| {
        with_quoted_keys(text).parse().map_err(|_| ConfigError::File(toml_mistake(text, &e)))
    })?;
    let mut out = Values::new();
    flatten("", &toml::Value::Table(table), &mut out)?;
    Ok(out)
}

/// TOML's own message quotes the line, which may be a password.
fn toml_mistake(text: &str, e: &toml::de::Error) -> String {
    if !text.lines().any(|line| !line.starts_with('#') && super::is_secret(line)) {
        return e.to_string();
    }
    let before = text.bytes().take(e.span().map_or(0, |span| span.start));
    format!("TOML parse error at line {}: {}", before.filter(|b| *b == b'\n').count() + 1, e.message())
}

fn with_quoted_keys(text: &str) -> String {
    let quoted = |line: &str| {
        let (key, value) = line.split_once('=')?;
        let key = key.trim();
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        (key.contains('.') && key.chars().all(is_plain)).then(|| format!("\"{key}\" ={value}\n"))
    };
    text.lines().map(|line| quoted(line).unwrap_or_else(|| format!("{line}\n"))).collect()
}

fn flatten(prefix: &str, value: &toml::Value, out: &mut Values) -> Result<(), ConfigError> {
    let text = match value {
        toml::Value::Table(t) if t.is_empty() && !prefix.is_empty() => {
            return Err(ConfigError::invalid(prefix, "{}", "is an empty table"));
        }
        toml::Value::Table(t) => {
            for (k, v) in t {
                let key = if prefix.is_empty() { k.clone() } else { format!("{prefix}.{k}") };
                flatten(&key, v, out)?;
            }
            return Ok(());
        }
        toml::Value::Array(items) => {
            let words: Option<Vec<&str>> = items.iter().map(|i| i.as_str()).collect();
            words
                .map(|w| w.join(","))
                .ok_or_else(|| ConfigError::invalid(prefix, "[..]", "a list must hold strings"))?
        }
        toml::Value::String(s) => s.clone(),
        other => other.to_string(),
    };
    if let Some(first) = out.insert(prefix.to_string(), text) {
        return Err(ConfigError::invalid(prefix, &first, "stands twice in the file"));
    }
    Ok(())
}

/// Variables that Kubernetes sets in every pod for each service of the namespace, such as `LIPNO_UI_SERVICE_HOST` for one
/// named `lipno-ui`. `name` is without the prefix.
fn is_service_link(name: &str) -> bool {
    let ends = |word: &str| name == word || name.strip_suffix(word).is_some_and(|n| n.ends_with('_'));
    // PORT_9092_TCP_ADDR
    let is_port = |n: &str| n.split_once('_').is_some_and(|(port, _)| port.parse::<u16>().is_ok());
    ends("SERVICE_HOST")
        || ends("SERVICE_PORT")
        || name.contains("SERVICE_PORT_")
        || name.split("PORT_").skip(1).any(is_port)
}

/// A Kubernetes service's `LIPNO_PORT=tcp://10.0.0.1:9092`. A plain number is instead taken as an attempt to set a config.
fn is_services_port(name: &str, value: &str) -> bool {
    (name == "PORT" || name.ends_with("_PORT")) && value.contains("://")
}

/// Variables with our prefix that are no configs: those that name files, those of install scripts, of the examples and of the tests.
fn is_foreign(name: &str) -> bool {
    const OTHERS: [&str; 18] = [
        "VERSION",
        "HOME",
        "IMAGE",
        "CONFIG",
        "DEFAULTS",
        "BOOTSTRAP",
        "HTTP",
        "TOPIC",
        "BINARY",
        "BEFORE",
        "CACHE",
        "COMMAND",
        "SEED",
        "CASES",
        "ONCE",
        "ALLOC_TRACE",
        "WIRE_SEED",
        "CRASH_AT",
    ];
    OTHERS.contains(&name)
}

/// Variables of Kafka's images that are for the JVM, its logs and the image itself.
fn is_jvms(name: &str) -> bool {
    const OTHERS: [&str; 7] = [
        "VERSION",
        "HOME",
        "JMX_HOSTNAME",
        "JMX_PORT",
        "LOG4J_ROOT_LOGLEVEL",
        "LOG4J_LOGGERS",
        "TOOLS_LOG4J_LOGLEVEL",
    ];
    OTHERS.contains(&name) || name == "OPTS" || name.ends_with("_OPTS")
}

/// The key of a variable's name without its prefix.
fn key_of(name: &str) -> String {
    name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

/// `KAFKA_LOG_RETENTION_MS` -> `log.retention.ms`, as Kafka's container images read it: `_` is a dot, `__` is `_`, `___` is
/// `-`. The prefix `KAFKA_CFG_` of Bitnami's images means the same. `CLUSTER_ID` names a new cluster. Empty ones are not set:
/// compose files have such for variables of the shell that are not there.
pub fn from_kafkas_environment(vars: &[(OsString, OsString)]) -> Values {
    let mut out = Values::from_iter(
        JavaOptions::of(vars).jaas_file().map(|file| ("sasl.jaas.file".into(), file.into())),
    );
    for (name, value) in vars {
        // Variables that are no text cannot be meant, because no config holds such a value.
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        if value.trim().is_empty() && !name.ends_with("_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM") {
            continue;
        }
        if matches!(name, "CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID") {
            out.insert("cluster.id".into(), value.trim().into());
            continue;
        }
        let Some(rest) = name.strip_prefix("KAFKA_") else { continue };
        if is_jvms(rest) || is_service_link(rest) || is_services_port(rest, value) {
            continue;
        }
        if rest.starts_with("CFG_") {
            out.insert(bitnami::MARK.into(), "true".into());
        }
        let key = key_of(rest.strip_prefix("CFG_").unwrap_or(rest));
        if key.ends_with("sasl.jaas.config") {
            // The images write it into a properties file as it is, so Kafka's passwords lack one level of backslashes.
            out.insert(key, properties::unescape(value));
        } else if !key.is_empty() {
            out.insert(key, value.into());
        }
    }
    out
}

/// `LIPNO_LOG_RETENTION_MS` -> `log.retention.ms`, for every known key and for those of listeners.
pub fn from_environment<'k, 'v>(
    known: impl Iterator<Item = &'k str>,
    vars: impl Iterator<Item = &'v (OsString, OsString)>,
) -> Result<Values, ConfigError> {
    let names: BTreeMap<String, &str> =
        known.map(|k| (format!("LIPNO_{}", k.to_uppercase().replace('.', "_")), k)).collect();
    let mut out = Values::new();
    for (name, value) in vars {
        // Other programs' variables may hold anything, even invalid UTF-8.
        let name = name.to_string_lossy();
        let Some(rest) = name.strip_prefix("LIPNO_") else { continue };
        let is_listeners = rest.starts_with("LISTENER_NAME_") || rest == "LISTENER_SECURITY_PROTOCOL_MAP";
        let key = names.get(&*name).map(|key| key.to_string()).or_else(|| is_listeners.then(|| key_of(rest)));
        let is_link = || is_service_link(rest) || is_services_port(rest, &value.to_string_lossy());
        if key.is_none() && (is_foreign(rest) || is_link()) {
            continue;
        }
        let Some(key) = key else {
            return Err(ConfigError::unknown(&name, names.keys().map(String::as_str)));
        };
        let value = value
            .to_str()
            .ok_or_else(|| ConfigError::invalid(&name, &value.to_string_lossy(), "is not UTF-8"))?;
        out.insert(key, value.to_string());
    }
    Ok(out)
}

/// `key=value` of a `--set` flag.
pub fn from_flag(text: &str) -> Result<(String, String), ConfigError> {
    match text.split_once('=') {
        Some((k, v)) => Ok((k.trim().to_string(), v.trim().to_string())),
        None => Err(ConfigError::invalid(text, "", "--set takes key=value")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    fn read(name: &str, text: &str) -> Result<FromFile, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        from_file(&path).map_err(|e| e.to_string())
    }

    fn values(pairs: &[(&str, &str)]) -> Values {
        pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
    }

    #[test]
    fn spellings_of_toml() {
        let own = |pairs| Ok(FromFile::Own(values(pairs)));
        for text in ["log.retention.ms = 5", "\"log.retention.ms\" = 5", "[log.retention]\nms = \"5\""] {
            assert_eq!(read("lipno.toml", text), own(&[("log.retention.ms", "5")]));
        }
        let list = "listeners = [\"a\", \"b\"]\nwrite.caching = true";
        assert_eq!(read("lipno.toml", list), own(&[("listeners", "a,b"), ("write.caching", "true")]));
        let both = "log.dirs = \"/a\"\nlog.dirs.forget = \"x\"";
        assert_eq!(read("lipno.toml", both), own(&[("log.dirs", "/a"), ("log.dirs.forget", "x")]));
        let twice = read("lipno.toml", "log.retention.ms = 5\n\"log.retention.ms\" = 6").unwrap_err();
        assert!(twice.contains("stands twice"), "{twice}");
    }

    #[test]
    fn kafkas_files_are_told_by_name_or_content() {
        let text = "\u{feff}# Kafka\r\nlog.dirs=/tmp/logs\r\nnode.id=1\r\n";
        let kafkas = || Ok(FromFile::Kafkas(values(&[("log.dirs", "/tmp/logs"), ("node.id", "1")])));
        assert_eq!(read("server.properties", text), kafkas());
        assert_eq!(read("broker.conf", text), kafkas());
        let refused = read("lipno.toml", text).unwrap_err();
        assert!(refused.contains("must end with .properties"), "{refused}");
        assert!(matches!(read("a.properties", "node.id = 1"), Ok(FromFile::Kafkas(_))));
        assert!(matches!(read("a.conf", "node.id = 1"), Ok(FromFile::Own(_))));
        // TOML under this name worked in the first release.
        assert_eq!(
            read("a.properties", "log.dirs = \"/a\""),
            Ok(FromFile::Own(values(&[("log.dirs", "/a")])))
        );
        assert!(read("a.conf", "no config at all").is_err());
        let slip = read("a.conf", "log.dirs = \"/a\"\nnode.id = \"1").unwrap_err();
        assert!(slip.contains("TOML") && slip.contains("must end with .properties"), "{slip}");
        let wide: String = "node.id=1".chars().flat_map(|c| [c, '\0']).collect();
        assert!(read("a.properties", &wide).unwrap_err().contains("UTF-16"));
    }

    #[test]
    fn a_mistake_in_toml_shows_no_password() {
        let why = read("lipno.toml", "node.id = 1\n[ssl.key]\npassword = hunter2").unwrap_err();
        assert!(why.contains("line 3") && !why.contains("hunter2"), "{why}");
    }

    fn vars(pairs: &[(&str, &[u8])]) -> Vec<(OsString, OsString)> {
        pairs.iter().map(|(k, v)| (k.into(), OsString::from_vec(v.to_vec()))).collect()
    }

    #[test]
    fn environment_names() {
        let of = |name: &str, value: &[u8]| {
            let mut vars = vars(&[(name, value)]);
            vars.push((OsString::from_vec(b"PATH\xff".to_vec()), OsString::from_vec(b"\xff".to_vec())));
            from_environment(["node.id", "log.dirs"].into_iter(), vars.iter()).map_err(|e| e.to_string())
        };
        let links = ["LIPNO_SERVICE_HOST", "LIPNO_UI_SERVICE_PORT_HTTP", "LIPNO_0_PORT_9092_TCP_ADDR"];
        for other in links.into_iter().chain(["LIPNO_HTTP", "LIPNO_BOOTSTRAP"]) {
            assert_eq!(of(other, b"1"), Ok(Values::new()), "{other}");
        }
        for port in ["LIPNO_PORT", "LIPNO_UI_PORT"] {
            assert_eq!(of(port, b"tcp://10.0.0.1:9092"), Ok(Values::new()));
            assert!(of(port, b"9092").unwrap_err().contains(port), "somebody means a config");
        }
        assert!(of("LIPNO_PORTS", b"1").is_err());
        assert!(of("LIPNO_LAKE", b"s3://b").unwrap_err().contains("LIPNO_LAKE"));
        assert_eq!(of("LIPNO_NODE_ID", b"1"), Ok(values(&[("node.id", "1")])));
        let wrong = of("LIPNO_NODE_IDS", b"1").unwrap_err();
        assert!(wrong.contains("did you mean 'LIPNO_NODE_ID'"), "{wrong}");
        assert!(of("LIPNO_NODE_ID", b"\xff").unwrap_err().contains("UTF-8"));
    }

    #[test]
    fn names_of_kafkas_images() {
        let all = vars(&[
            ("KAFKA_LOG_RETENTION_MS", b"5"),
            ("KAFKA_CFG_NODE_ID", b"2"),
            ("KAFKA_A__B___C", b"x"),
            ("CLUSTER_ID", b" 4L6g3nShT-eMCtK--X86sw "),
            ("KAFKA_HEAP_OPTS", b"-Xmx1g"),
            ("KAFKA_OPTS", b"-D"),
            ("KAFKA_JMX_PORT", b"9101"),
            ("KAFKA_PORT", b"tcp://10.0.0.1:9092"),
            ("KAFKA_UI_SERVICE_HOST", b"10.0.0.2"),
            ("KAFKA_0_PORT_9092_TCP", b"tcp://10.0.0.1:9092"),
            ("KAFKA_NODE_ID", b"\xff"),
            ("KAFKA_LOG_DIRS", b""),
            ("KAFKA_LISTENERS", b" "),
            ("PATH", b"/bin"),
        ]);
        let expected = [
            ("log.retention.ms", "5"),
            ("node.id", "2"),
            (bitnami::MARK, "true"),
            ("a_b-c", "x"),
            ("cluster.id", "4L6g3nShT-eMCtK--X86sw"),
        ];
        assert_eq!(from_kafkas_environment(&all), values(&expected));
    }
}
