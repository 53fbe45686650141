//! The system properties that Kafka's JVM would have in this environment, and the placeholders that Java fills with them.
//!
//! Invariant: values may be passwords, so they are kept as secrets and appear in no message.
//!
//! Used by `source` and `first_users`.

use crate::config::Secret;
use std::collections::BTreeMap;
use std::ffi::OsString;

/// The variables that Kafka's start script and the JVM take options from. Later ones win.
const VARIABLES: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// The longest value after its placeholders are filled in.
const FILLED_BYTES_MAX: usize = 64 << 10;

/// What `-Dname=value` options set.
#[derive(Clone, Debug, Default)]
pub struct JavaOptions(BTreeMap<String, Secret>);

/// The options in a variable. The JVM takes quotes off those that it reads itself; the start script's shell does not.
fn options(text: &str, has_quotes: bool) -> Vec<String> {
    let (mut all, mut word, mut quote) = (Vec::new(), String::new(), None);
    for c in text.chars() {
        match quote {
            Some(open) if c == open => quote = None,
            None if has_quotes && matches!(c, '"' | '\'') => quote = Some(c),
            None if c.is_ascii_whitespace() => all.push(std::mem::take(&mut word)),
            _ => word.push(c),
        }
    }
    all.push(word);
    all
}

impl JavaOptions {
    pub fn of(vars: &[(OsString, OsString)]) -> JavaOptions {
        let mut set = BTreeMap::new();
        for variable in VARIABLES {
            let text = vars.iter().find(|(name, _)| name == variable).and_then(|(_, text)| text.to_str());
            for option in options(text.unwrap_or_default(), variable.contains("JAVA")) {
                // Quotes around a whole option are left over from a compose file.
                if let Some(property) = option.trim_start_matches(['"', '\'']).strip_prefix("-D") {
                    let (name, value) = property.split_once('=').unwrap_or((property, ""));
                    set.insert(name.to_string(), Secret::new(value));
                }
            }
        }
        JavaOptions(set)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.reveal_text()
    }

    /// The path of the JAAS file.
    pub fn jaas_file(&self) -> Option<&str> {
        let named = self.get("java.security.auth.login.config")?;
        Some(named.trim_matches(['=', '"', '\'']).trim_start_matches("file:")).filter(|path| !path.is_empty())
    }

    /// Fills each `${name}` as Java does in a JAAS file. `None` if one is not set, or if the result is empty or above 64 KiB.
    pub fn fill(&self, text: &str) -> Option<String> {
        let (mut out, mut rest) = (String::new(), text);
        while let Some((before, inside)) = rest.split_once("${") {
            let is_literal = inside.starts_with('{');
            let Some((name, after)) = inside.split_once(if is_literal { "}}" } else { "}" }) else { break };
            match name {
                _ if is_literal => out.extend([before, "${", name, "}}"]),
                "/" => out.extend([before, "/"]),
                _ => out.extend([before, self.get(name)?]),
            }
            if out.len() > FILLED_BYTES_MAX {
                return None;
            }
            rest = after;
        }
        out.push_str(rest);
        (text.is_empty() || !out.is_empty()).then_some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_as_by_java() {
        let vars = [
            ("KAFKA_OPTS", "-Xmx1g -Da=old -Da=x=1\n -Dquoted=\"q\" -Dempty -Dagain=${a}"),
            ("JAVA_TOOL_OPTIONS", "-Da=first -Dblank='b c'"),
            ("OTHER_OPTS", "-Dother=1"),
        ];
        let options = JavaOptions::of(&vars.map(|(name, value)| (name.into(), value.into())));
        for (text, filled) in [
            ("<${a}${/}${blank}>", "<x=1/b c>"),
            ("${quoted}", "\"q\""),
            ("${again}", "${a}"),
            ("${{a}}${a}$a${a", "${{a}}x=1$a${a"),
            ("", ""),
        ] {
            assert_eq!(options.fill(text).as_deref(), Some(filled));
        }
        for unfilled in ["${other}", "${empty}", "a${}", "${env:a}", &"${a}".repeat(30_000)] {
            assert_eq!(options.fill(unfilled), None);
        }
    }
}
