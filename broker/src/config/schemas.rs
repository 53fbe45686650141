//! Configs of schemas: the broker's for outside registries, and the history of a topic's named schema.

use super::broker::Reader;
use super::{ConfigError, Secret, catalogs};
use crate::config::topic::words;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use tiering::columns::{RecordSide, SchemaName};
use tiering::store::checked_url;

#[derive(Clone, Debug)]
pub struct SchemasConfig {
    /// Further ports of `http.listeners`, for clients that expect a registry's usual one.
    pub more_ports: Vec<u16>,
    /// `schema.registry.enable`.
    pub is_served: bool,
    /// `schema.registry.bytes.per.user`.
    pub bytes_per_user: usize,
    /// The nodes of the registry that tables use in place of the brokers' own.
    pub urls: Vec<String>,
    /// `user:password`.
    pub login: Option<Secret>,
    pub ca_file: Option<PathBuf>,
    pub uses_glue: bool,
    pub glue_region: Option<String>,
    pub glue_endpoint: Option<String>,
    pub wait_ms: i64,
}

impl SchemasConfig {
    pub fn read(r: &Reader<'_>) -> Result<SchemasConfig, ConfigError> {
        const URL: &str = "lake.schema.registry.url";
        let checked = |url: &str| match url.contains('@') {
            true => Err(ConfigError::invalid(
                URL,
                "…@…",
                "must not have a user or a password: set lake.schema.registry.login",
            )),
            false => checked_url(URL, url)
                .map_err(|_| ConfigError::invalid(URL, url, "must be URLs with http:// or https://")),
        };
        Ok(SchemasConfig {
            more_ports: super::listeners::more_http_ports(r)?,
            is_served: r.flag("schema.registry.enable")?,
            bytes_per_user: r.number("schema.registry.bytes.per.user")?,
            urls: words(r.text(URL)).map(checked).collect::<Result<_, _>>()?,
            login: r.optional("lake.schema.registry.login").map(Secret::new),
            ca_file: r.optional("lake.schema.registry.ca.file").map(PathBuf::from),
            uses_glue: r.flag("lake.schema.glue")?,
            glue_region: r.optional("lake.glue.region"),
            glue_endpoint: catalogs::url(r, "lake.glue.endpoint")?,
            wait_ms: r.number("lake.schema.wait.ms")?,
        })
    }
}

/// The subjects that the value of a topic's config names.
pub fn named_subjects(config: &str, value: &str) -> BTreeSet<String> {
    let names = match config {
        "lake.key.schema" | "lake.value.schema" => vec![value.trim()],
        "lake.key.schema.earlier" | "lake.value.schema.earlier" => {
            words(value).filter_map(|entry| Some(entry.rsplit_once('@')?.0)).collect()
        }
        _ => Vec::new(),
    };

    let subject = |name| match SchemaName::subject(name) {
        SchemaName::Subject(subject, _) if !subject.is_empty() => {
            Some(subject.trim_start_matches(":.:").to_string())
        }
        _ => None,
    };
    names.into_iter().filter_map(subject).collect()
}

/// Adds to a topic's changes that a named version, which they replace, counts for the records until now. Only that version can
/// read their Avro. Changes that set the history themselves are left alone.
pub fn keep_history(
    own: Option<&BTreeMap<String, String>>,
    changes: &mut Vec<(String, Option<String>)>,
    now_ms: i64,
) {
    for side in RecordSide::BOTH {
        let [key, history] = ["", ".earlier"].map(|end| format!("lake.{}.schema{end}", side.name()));
        let (had, to) = (
            |key: &str| own?.get(key),
            |key: &str| changes.iter().find(|(name, _)| name == key).map(|(_, to)| to.clone()),
        );
        let Some((was, Some(now))) = had(&key)
            .zip(to(&key))
            .filter(|_| to(&history).flatten().as_ref().is_none_or(|to| Some(to) == had(&history)))
        else {
            continue;
        };
        let ended = (*was != now && matches!(SchemaName::subject(was), SchemaName::Subject(_, Some(_))))
            .then(|| format!("{was}@{now_ms}"));
        let all = Vec::from_iter(had(&history).cloned().into_iter().chain(ended));
        changes.retain(|(name, _)| *name != history);
        changes.push((history, (!all.is_empty()).then(|| all.join(","))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_version_keeps_its_records() {
        let (key, history) = ("lake.value.schema", "lake.value.schema.earlier");
        let after = |own: &[(&str, &str)], changes: &[(&str, Option<&str>)]| {
            let own = own.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
            let mut changes = changes.iter().map(|(k, v)| (k.to_string(), v.map(String::from))).collect();
            keep_history(Some(&own), &mut changes, 70);
            changes.into_iter().find(|(name, _)| name == history).and_then(|(_, value)| value)
        };
        assert_eq!(after(&[(key, "s:1")], &[(key, Some("s:2"))]).unwrap(), "s:1@70");
        let second = [(key, "s:2"), (history, "s:1@50")];
        assert_eq!(after(&second, &[(key, Some("s:3")), (history, None)]).unwrap(), "s:1@50,s:2@70");
        assert_eq!(after(&second, &[(key, Some("s:2")), (history, None)]).unwrap(), "s:1@50");
        assert_eq!(after(&second, &[(key, Some("s:3")), (history, Some(""))]).unwrap(), "");
        assert_eq!(after(&[(key, "proto")], &[(key, Some("other"))]), None);
    }
}
