//! Kafka's config providers, which fill in `${env:NAME}`, `${file:/path:key}` and `${directory:/folder:file}`.
//!
//! Invariants:
//! - Only the broker's own files, variables and flags are filled in, never what a client sends.
//! - Text that was filled in is not expanded again.
//! - No message contains a value.
//!
//! Called by `server::cli` for each source.

use super::{Values, properties};
use crate::config::ConfigError;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Read;
use std::path::Path;

/// The largest file with passwords or users.
const FILE_BYTES_MAX: u64 = 1 << 20;

enum Provider {
    Env,
    File,
    Directory,
    /// Another Java class, by its name. A config may declare it, but not use it.
    Foreign(String),
}

/// The usual name and Kafka's class of each.
const PROVIDERS: [(&str, &str, Provider); 3] = [
    ("env", ".EnvVarConfigProvider", Provider::Env),
    ("file", ".FileConfigProvider", Provider::File),
    ("directory", ".DirectoryConfigProvider", Provider::Directory),
];

/// The text of a small file, without the line break at its end. The error names the file.
pub fn read_text(path: &Path) -> Result<String, String> {
    let text = std::fs::File::open(path).map_err(|e| e.to_string()).and_then(text_of);
    text.map_err(|why| format!("{}: {why}", path.display()))
}

/// As `read_text`, from anything that can be read.
pub fn text_of(source: impl Read) -> Result<String, String> {
    let mut raw = Vec::new();
    if source.take(FILE_BYTES_MAX + 1).read_to_end(&mut raw).map_err(|e| e.to_string())? as u64
        > FILE_BYTES_MAX
    {
        return Err("is larger than 1 MiB".into());
    }
    Ok(properties::decode(&raw)?.trim_end_matches(['\r', '\n']).to_string())
}

/// Fills in all sources. `config.providers` is not needed, but may give the three providers further names; it is taken out.
pub fn fill(sources: &mut [&mut Values], vars: &[(OsString, OsString)]) -> Result<(), ConfigError> {
    let mut names: BTreeMap<String, Provider> = PROVIDERS.map(|(name, _, p)| (name.to_string(), p)).into();
    for (key, class) in sources.iter().flat_map(|values| values.iter()) {
        if let Some(name) = key.strip_prefix("config.providers.").and_then(|k| k.strip_suffix(".class")) {
            let known = PROVIDERS.into_iter().find(|(_, end, _)| class.trim().ends_with(end));
            names
                .insert(name.into(), known.map_or_else(|| Provider::Foreign(class.clone()), |known| known.2));
        }
    }
    for values in sources {
        values.retain(|key, _| !key.starts_with("config.providers"));
        for (key, value) in values.iter_mut().filter(|(_, value)| value.contains("${")) {
            *value = filled(value, &names, vars).map_err(|why| ConfigError::File(format!("{key}: {why}")))?;
        }
    }
    Ok(())
}

fn filled(
    text: &str,
    names: &BTreeMap<String, Provider>,
    vars: &[(OsString, OsString)],
) -> Result<String, String> {
    let mut pieces = text.split("${");
    let mut out = pieces.next().unwrap_or_default().to_string();
    for piece in pieces {
        let reference = piece.split_once('}').and_then(|(inside, rest)| {
            let (name, place) = inside.split_once(':')?;
            Some((names.get(name)?, place, rest))
        });
        match reference {
            Some((provider, place, rest)) => out.extend([look_up(provider, place, vars)?.as_str(), rest]),
            None => out.extend(["${", piece]),
        }
    }
    Ok(out)
}

fn look_up(provider: &Provider, place: &str, vars: &[(OsString, OsString)]) -> Result<String, String> {
    match (provider, place.split_once(':')) {
        (Provider::Foreign(class), _) => Err(format!(
            "needs {class}, but Lipno has only Kafka's providers for variables, files and directories"
        )),
        (Provider::Env, _) => {
            let found = vars.iter().find(|(name, _)| name == place);
            let (_, value) = found.ok_or_else(|| format!("the variable {place} is not set"))?;
            value.to_str().map(str::to_string).ok_or_else(|| format!("the variable {place} is not UTF-8"))
        }
        (Provider::File, Some((path, key))) => {
            let mut all = properties::parse(&read_text(Path::new(path))?);
            all.remove(key).ok_or_else(|| format!("{path} has no line that begins with {key}="))
        }
        (Provider::Directory, Some((dir, name))) => read_text(&Path::new(dir).join(name)),
        (_, None) => read_text(Path::new(place)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<String, String> {
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let mut first = Values::from([("config.providers.mine.class".into(), class.into())]);
        let mut second = Values::from([("k".into(), text.into())]);
        let vars = [("A".into(), "one".into()), ("B".into(), "${env:A}".into())];
        fill(&mut [&mut first, &mut second], &vars).map_err(|e| e.to_string())?;
        assert!(first.is_empty());
        Ok(second["k"].clone())
    }

    #[test]
    fn values_come_from_variables_and_files() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("f"), "\u{feff}key=two\r\n").unwrap();
        let d = dir.path().display();
        assert_eq!(of(&format!("${{env:A}}, ${{file:{d}/f:key}}, ${{mine:A}}.")).unwrap(), "one, two, one.");
        assert_eq!(of(&format!("${{directory:{d}:f}} ${{file:{d}/f}}")).unwrap(), "key=two key=two");
        assert!(of(&format!("${{file:{d}/f:other}}")).unwrap_err().contains("other="));
        assert_eq!(of("hunter2${env:C}").unwrap_err(), "k: the variable C is not set");
        assert!(text_of(std::io::repeat(b'x')).unwrap_err().contains("larger"));
    }

    #[test]
    fn a_foreign_provider_is_refused_only_where_it_is_used() {
        let with = |text: &str| {
            let all = [("config.providers.vault.class", "com.example.Vault"), ("k", text)];
            fill(&mut [&mut all.map(|(k, v)| (k.into(), v.into())).into()], &[]).map_err(|e| e.to_string())
        };
        assert_eq!(with("1"), Ok(()));
        assert!(with("${vault:path:key}").unwrap_err().contains("com.example.Vault"));
    }

    #[test]
    fn other_text_stays_as_it_is() {
        for text in ["RULE:(?<n>.*)/${n}/", "${", "${env:A", "${other:A}"] {
            assert_eq!(of(text).unwrap(), text);
        }
        assert_eq!(of("${env:B}").unwrap(), "${env:A}");
    }
}
