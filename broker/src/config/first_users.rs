//! Decides which users a start creates: those of `bootstrap.user.file`, and those that Kafka would let in with the same configs.
//!
//! Invariants:
//! - A configured password that is not used is never dropped silently: it is `Unused`, so that a start can find a user who has
//!   it.
//! - No message contains a password.
//!
//! Pure. Filled by `config::security` and used at startup.

use super::Secret;
use super::source::java_options::JavaOptions;
use crate::log_text::logged;
use crate::security::login::jaas::{self, Entry, Jaas};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SERVER: &str = "KafkaServer";

// Reasons why a password is not used. Each follows "because".
const SCRAM: &str = "Kafka takes no users from a ScramLoginModule";
const OTHER_CLASS: &str = "its module is not Kafka's PlainLoginModule";
const REPLACED: &str = "another option of the same name counts instead";
const OTHER_SECTION: &str = "no listener with PLAIN uses its section of the JAAS file";
const NOT_PLAIN: &str = "Kafka takes users only from the entry for PLAIN";
const UNPREFIXED: &str = "Kafka reads sasl.jaas.config only behind listener.name.NAME.plain.";
const REFUSED: &str = "Kafka would not start with its JAAS config";
const PLACEHOLDER: &str = "it is a placeholder that nothing has filled";
const TWO: &str = "the configs give this user two passwords";
const OVERRULED: &str = "bootstrap.user.file has another one";

/// What Kafka makes of a value of `sasl.jaas.config`, by its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JaasScope {
    /// It is in Lipno's own file, variables or flags, where it applies under any key.
    Own,
    /// `listener.name.<name>.plain.sasl.jaas.config`.
    Plain,
    /// The same for another mechanism.
    OtherMechanism,
    /// Without a mechanism in the key. Kafka ignores it.
    Unprefixed,
}

/// A value of `sasl.jaas.config`.
#[derive(Clone, Debug)]
pub struct Inline {
    pub key: String,
    pub place: JaasScope,
    pub text: Secret,
}

/// Where the configs name users.
#[derive(Clone, Debug, Default)]
pub struct FirstUsers {
    pub inline: Vec<Inline>,
    /// `None` also if no listener would look at it.
    pub jaas_file: Option<PathBuf>,
    /// The names of the listeners that take the users of PLAIN from that file.
    pub file_listeners: Vec<String>,
    /// For the placeholders in that file.
    pub java_options: JavaOptions,
    /// Names and passwords from the variables of Bitnami's image.
    pub of_image: Vec<(String, Secret)>,
    pub bootstrap_file: Option<PathBuf>,
    /// As in `Chosen`.
    pub faults: Vec<String>,
}

/// A password in the configs that is not used.
#[derive(Clone, Debug)]
pub struct Unused {
    pub name: String,
    pub password: Secret,
    /// Follows "because".
    pub why: &'static str,
}

#[derive(Clone, Debug, Default)]
pub struct Chosen {
    /// Each name once.
    pub users: BTreeMap<String, Secret>,
    pub unused: Vec<Unused>,
    /// Reasons why the configs cannot give the logins that they intend. A broker without data refuses to start on any. A broker
    /// with data only warns, because an earlier release may have started it with the same configs.
    pub faults: Vec<String>,
}

/// Each name and password that an entry of a module for PLAIN or SCRAM has, with the last one of a name first.
fn named(entry: &Entry) -> Vec<(&str, &str)> {
    let all =
        |key: &'static str| entry.options.iter().filter(move |(k, _)| k == key).map(|(_, v)| v.as_str());
    let own = all("username").zip(all("password")).filter(|_| is_class(entry, "ScramLoginModule"));
    let listed = entry
        .options
        .iter()
        .rev()
        .filter_map(|(key, value)| Some((key.strip_prefix("user_")?, value.as_str())));
    match is_class(entry, "PlainLoginModule") || is_class(entry, "ScramLoginModule") {
        true => listed.chain(own).collect(),
        false => Vec::new(),
    }
}

fn is_class(entry: &Entry, name: &str) -> bool {
    entry.module.rsplit('.').next() == Some(name)
}

fn is_placeholder(password: &Secret) -> bool {
    password.reveal().starts_with(b"${") && password.reveal().ends_with(b"}")
}

/// The choice while it is made.
#[derive(Default)]
struct Choice {
    /// Names may repeat.
    offered: Vec<(String, Secret)>,
    chosen: Chosen,
}

impl Choice {
    fn leave_unused(&mut self, name: &str, password: Secret, why: &'static str) {
        // Kafka lets nobody in with an empty name or password.
        if !name.is_empty() && !password.reveal().is_empty() {
            self.chosen.unused.push(Unused { name: name.into(), password, why });
        }
    }

    fn pass_over(&mut self, entry: &Entry, why: &'static str) {
        let why = if is_class(entry, "ScramLoginModule") { SCRAM } else { why };
        named(entry)
            .into_iter()
            .for_each(|(name, password)| self.leave_unused(name, Secret::new(password), why));
    }

    fn refuse(&mut self, jaas: &Jaas, fault: String) {
        self.chosen.faults.push(fault);
        jaas.entries.iter().for_each(|entry| self.pass_over(entry, REFUSED));
    }

    /// Reads one listener's entries for PLAIN. As in Kafka, the first entry that has a name wins, and within it the last option.
    fn read<'a>(
        &mut self,
        entries: impl Iterator<Item = &'a Entry>,
        is_own: bool,
    ) -> Vec<(&'a str, &'a str)> {
        let (mut seen, mut users) = (BTreeSet::new(), Vec::new());
        for entry in entries {
            if entry.module != PLAIN_MODULE && !(is_own && is_class(entry, "PlainLoginModule")) {
                self.pass_over(entry, OTHER_CLASS);
                continue;
            }
            for (name, password) in named(entry) {
                if !seen.insert(name) {
                    self.leave_unused(name, Secret::new(password), REPLACED);
                } else if !name.is_empty() && !password.is_empty() {
                    users.push((name, password));
                }
            }
        }
        users
    }

    fn inline(&mut self, Inline { key, place, text }: &Inline) {
        let jaas = match jaas::parse(text.reveal_text().unwrap_or_default()) {
            Ok(jaas) => jaas,
            Err(why) => return self.chosen.faults.push(format!("{key}: {why}")),
        };
        let is_one = jaas.entries.len() == 1 && jaas.sections.is_empty();
        match place {
            JaasScope::Unprefixed => jaas.entries.iter().for_each(|entry| self.pass_over(entry, UNPREFIXED)),
            JaasScope::OtherMechanism => {
                jaas.entries.iter().for_each(|entry| self.pass_over(entry, NOT_PLAIN))
            }
            JaasScope::Plain if !is_one => {
                self.refuse(&jaas, format!("{key} must be one login module, without a section"))
            }
            JaasScope::Own | JaasScope::Plain => {
                let entries =
                    jaas.entries.iter().filter(|entry| entry.section.as_deref().is_none_or(is_servers));
                let users = self.read(entries, *place == JaasScope::Own);
                self.offered
                    .extend(users.into_iter().map(|(name, password)| (name.into(), Secret::new(password))));
            }
        }
    }

    /// `file` is what messages call it.
    fn file(&mut self, first: &FirstUsers, file: &str, text: &str) {
        let mut jaas = match jaas::parse(text) {
            Ok(jaas) => jaas,
            Err(why) => return self.chosen.faults.push(format!("{file}: {why}")),
        };
        jaas.entries.retain(|entry| entry.section.as_deref().is_none_or(is_servers));
        let mut sections = BTreeSet::new();
        if let Some(twice) = jaas.sections.iter().find(|name| is_servers(name) && !sections.insert(*name)) {
            return self.refuse(&jaas, format!("{file} has the section {} twice", logged(twice)));
        }
        if jaas.entries.iter().any(|entry| entry.section.is_none()) {
            return self.refuse(
                &jaas,
                format!("{file} has an entry outside of a section: put it in `{SERVER} {{ ... }};`"),
            );
        }
        let of = |section: &str| -> Vec<&Entry> {
            jaas.entries.iter().filter(|entry| entry.section.as_deref() == Some(section)).collect()
        };
        let section_of = |listener: &String| {
            let own = format!("{}.{SERVER}", listener.to_lowercase());
            if of(&own).is_empty() { SERVER.to_string() } else { own }
        };
        let used: BTreeSet<String> = first.file_listeners.iter().map(section_of).collect();
        for entry in
            jaas.entries.iter().filter(|entry| !entry.section.as_ref().is_some_and(|s| used.contains(s)))
        {
            self.pass_over(entry, OTHER_SECTION);
        }
        for section in &used {
            for (name, text) in self.read(of(section).into_iter(), false) {
                let filled = first.java_options.fill(text);
                if filled.as_deref() != Some(text) {
                    self.leave_unused(name, Secret::new(text), PLACEHOLDER);
                }
                match filled {
                    Some(password) => self.offered.push((name.into(), Secret::new(password))),
                    None => self.chosen.faults.push(format!(
                        "{file}: the password of '{}' has a placeholder ${{NAME}} without a value: add -DNAME=... to KAFKA_OPTS",
                        logged(name)
                    )),
                }
            }
        }
    }

    /// Takes the users of one rank. A name that an earlier rank has settled keeps its password.
    fn settle(&mut self, offered: Vec<(String, Secret)>, settled: &mut BTreeSet<String>) {
        let mut by_name = BTreeMap::<String, Vec<Secret>>::new();
        offered.into_iter().for_each(|(name, password)| by_name.entry(name).or_default().push(password));
        for (name, mut passwords) in by_name {
            passwords.dedup();
            let shown = logged(&name);
            let why = match passwords.as_slice() {
                _ if !settled.insert(name.clone()) => OVERRULED,
                [only] if is_placeholder(only) => {
                    self.chosen.faults.push(format!(
                        "the password of '{shown}' is a placeholder that nothing has filled: ${{env:NAME}} and ${{file:PATH}} \
                         work in configs, and ${{NAME}} in a JAAS file"
                    ));
                    PLACEHOLDER
                }
                [only] => {
                    self.chosen.users.insert(name, only.clone());
                    continue;
                }
                _ => {
                    self.chosen.faults.push(format!(
                        "the configs give '{shown}' two passwords, but a user has the same one on all listeners"
                    ));
                    TWO
                }
            };
            passwords.into_iter().for_each(|password| self.leave_unused(&name, password, why));
        }
    }
}

fn is_servers(section: &str) -> bool {
    section.rsplit('.').next() == Some(SERVER)
}

impl FirstUsers {
    /// `jaas_text` is what `jaas_file` holds, and `bootstrap` are the lines of `bootstrap_file`.
    pub fn choose(&self, jaas_text: Option<&str>, bootstrap: Vec<(String, Secret)>) -> Chosen {
        let mut choice = Choice { offered: self.of_image.clone(), ..Choice::default() };
        choice.chosen.faults.clone_from(&self.faults);
        self.inline.iter().for_each(|inline| choice.inline(inline));
        if let Some((path, text)) = self.jaas_file.as_ref().zip(jaas_text) {
            choice.file(self, &format!("the JAAS file {}", path.display()), text);
        }
        let (offered, mut settled) = (std::mem::take(&mut choice.offered), BTreeSet::new());
        choice.settle(bootstrap, &mut settled);
        choice.settle(offered, &mut settled);
        let Chosen { users, mut unused, mut faults } = choice.chosen;
        unused.retain(|d| users.get(&d.name) != Some(&d.password));
        if users.is_empty() && unused.iter().any(|d| d.why == UNPREFIXED) {
            faults.push(format!("sasl.jaas.config lets nobody in, because {UNPREFIXED}"));
        }
        Chosen { users, unused, faults }
    }
}
