//! Turns a call into the records that make its change: deletions and settings here, and new schemas in `register`.
//!
//! A soft-deleted version (`deleted`) is hidden, but its id still gives its schema; all others are *living*. A *setting* is the
//! config or the mode of a subject, or under the empty subject of the whole registry. Its *members* are those of its JSON
//! object.

use crate::calls::{Answer, Call, Failure, Setting, Version, VersionFilter, VersionSelector, code};
use crate::read::{LEVEL, MODE, POLICY, no_subject};
use crate::records::{Record, RecordKey};
use crate::state::State;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// The memory of a registry beyond which nothing is added.
const BYTES_MAX: usize = 256 << 20;
const SUBJECT_BYTES_MAX: usize = 1_024;
const SETTING_BYTES_MAX: usize = 64 << 10;
const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const POLICIES: [&str; 2] = ["STRICT", "LENIENT"];
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];
/// The members of a config that are kept as they are given. Only the first two change what the registry does.
const VERBATIM_MEMBERS: [&str; 8] = [
    "normalize",
    "compatibilityGroup",
    "validateFields",
    "validateRules",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

#[derive(Debug, PartialEq)]
pub enum Decision {
    Answer(Answer),
    /// The answer counts once the records are stored.
    Write(Vec<Record>, Answer),
    /// The call must come again with a schema id that Raft has reserved above this one.
    NeedId(i32),
}

/// The schema ids that Raft has given out.
#[derive(Clone, Copy)]
pub(crate) struct ReservedIds {
    /// The one for this request, once it has asked for one.
    pub fresh: Option<i32>,
    /// The highest one for any request.
    pub highest: i32,
}

pub(crate) fn check_subject(subject: &str) -> Result<(), Failure> {
    if subject.is_empty() || subject.len() > SUBJECT_BYTES_MAX || subject.contains(char::is_control) {
        let why = format!("A subject has 1 to {SUBJECT_BYTES_MAX} bytes, and no control character");
        return Err(Failure::new(code::INVALID_SUBJECT, why));
    }
    Ok(())
}

/// The one of `choices` that was given, in upper or lower case. `name` is what the error calls it.
fn parse_choice(
    given: Option<&Value>,
    choices: &[&'static str],
    error_code: u32,
    name: &str,
) -> Result<&'static str, Failure> {
    let text = given.and_then(Value::as_str);
    let choice = text.and_then(|text| choices.iter().find(|choice| text.eq_ignore_ascii_case(choice)));

    choice.copied().ok_or_else(|| {
        Failure::new(error_code, format!("Invalid {name}. Valid values are {}", choices.join(", ")))
    })
}

/// A subject or a version that is to be deleted, with the words and codes of its errors.
struct DeleteTarget {
    name: String,
    is_soft_deleted: bool,
    soft_deleted_code: u32,
    not_soft_deleted_code: u32,
}

impl DeleteTarget {
    fn version(version: &Version) -> DeleteTarget {
        DeleteTarget {
            name: format!("Subject '{}' Version {}", version.subject, version.content.version),
            is_soft_deleted: version.deleted,
            soft_deleted_code: code::VERSION_SOFT_DELETED,
            not_soft_deleted_code: code::VERSION_NOT_SOFT_DELETED,
        }
    }

    fn subject(subject: &str, living_count: usize) -> DeleteTarget {
        DeleteTarget {
            name: format!("Subject '{subject}'"),
            is_soft_deleted: living_count == 0,
            soft_deleted_code: code::SUBJECT_SOFT_DELETED,
            not_soft_deleted_code: code::SUBJECT_NOT_SOFT_DELETED,
        }
    }

    /// Deleting takes two steps: first softly, then permanently.
    fn check_order(&self, permanent: bool) -> Result<(), Failure> {
        let name = &self.name;
        if self.is_soft_deleted && !permanent {
            let why = format!("{name} was soft deleted. Set permanent=true to delete permanently");
            return Err(Failure::new(self.soft_deleted_code, why));
        }
        if !self.is_soft_deleted && permanent {
            let why = format!("{name} was not deleted first before being permanently deleted");
            return Err(Failure::new(self.not_soft_deleted_code, why));
        }
        Ok(())
    }
}

impl State {
    /// Decides what a call needs: just an answer, records, or an id. A change is made only when its records are applied.
    pub(crate) fn decide(&mut self, call: &Call, ids: ReservedIds) -> Result<Decision, Failure> {
        let mut decision = self.decide_without_shares(call, ids)?;

        // A schema that is registered already is answered also if the share is full.
        if let Some(share) = call.share().filter(|_| !matches!(decision, Decision::Answer(_))) {
            self.shares.check(share)?;
        }
        if let Decision::Write(records, _) = &mut decision {
            records.iter_mut().for_each(|record| self.shares.stamp(record, call.share()));
        }
        Ok(decision)
    }

    fn decide_without_shares(&mut self, call: &Call, ids: ReservedIds) -> Result<Decision, Failure> {
        match call {
            Call::Register { subject, draft, normalize, .. } => {
                self.register(subject, draft, *normalize, ids)
            }
            Call::Delete { subject, version, permanent } => self.delete(subject, *version, *permanent),
            Call::Set { which, subject, to: Some(members), force, .. } => {
                self.update_setting(*which, subject, members, *force)
            }
            Call::Set { which, subject, to: None, .. } => self.delete_setting(*which, subject),
            _ => self.read(call).map(Decision::Answer),
        }
    }

    pub(crate) fn check_writable(&self, subject: &str) -> Result<(), Failure> {
        let mode = self.effective_setting(Setting::Mode, subject, MODE);
        if mode.as_str().is_some_and(|mode| mode.starts_with("READONLY")) {
            return Err(Failure::new(code::NOT_PERMITTED, format!("Subject {subject} is in read-only mode")));
        }
        Ok(())
    }

    pub(crate) fn check_room(&self) -> Result<(), Failure> {
        if self.bytes >= BYTES_MAX {
            let why =
                format!("The registry holds {BYTES_MAX} bytes: delete versions permanently to make room");
            return Err(Failure::new(code::NOT_PERMITTED, why));
        }
        Ok(())
    }

    /// Deletes one version, or without a selector the whole subject.
    fn delete(
        &self,
        subject: &str,
        selector: Option<VersionSelector>,
        permanent: bool,
    ) -> Result<Decision, Failure> {
        let is_whole_subject = selector.is_none();
        let living_count = self.versions(subject, VersionFilter::Living).count();

        // Each soft delete of "latest" takes the next living version.
        let means_living = !permanent && living_count > 0 && selector == Some(VersionSelector::Latest);
        let filter = if means_living { VersionFilter::Living } else { VersionFilter::All };
        let selected = self.version(subject, selector.unwrap_or(VersionSelector::Latest), filter)?;

        self.check_writable(subject)?;
        let target = if is_whole_subject {
            DeleteTarget::subject(subject, living_count)
        } else {
            DeleteTarget::version(selected)
        };
        target.check_order(permanent)?;

        let to_delete = match selector {
            Some(_) => vec![selected],
            None if permanent => self.versions(subject, VersionFilter::All).collect(),
            None => self.versions(subject, VersionFilter::Living).collect(),
        };

        // A soft-deleted version still needs its references, because its id still gives its schema.
        let blocks_delete = |referrer: &Arc<Version>| {
            let goes_too = is_whole_subject && referrer.subject == subject;
            (permanent || !referrer.deleted) && !goes_too
        };
        if let Some(needed) = to_delete.iter().find(|version| self.referrers_of(version).any(blocks_delete)) {
            let why = format!(
                "One or more references exist to the schema: version {} of subject {subject}",
                needed.content.version
            );
            return Err(Failure::new(code::REFERENCED, why));
        }

        let numbers = Vec::from_iter(to_delete.iter().map(|version| version.content.version));
        let mut records = if permanent {
            numbers
                .iter()
                .flat_map(|number| self.tombstones(&RecordKey::Schema(subject.into(), *number)))
                .collect()
        } else if is_whole_subject {
            // This one record soft-deletes all versions up to the one that it names, here the latest.
            let value = json!({ "subject": subject, "version": selected.content.version });
            vec![Record::new(&RecordKey::DeleteSubject(subject.into()), &value)]
        } else {
            vec![Record::of_version(&Version { deleted: true, ..Version::clone(selected) })]
        };

        // A subject's settings go with its last living version.
        if !permanent && to_delete.len() == living_count {
            for setting in [Setting::Config, Setting::Mode] {
                if self.settings.contains_key(&(setting, subject.into())) {
                    records.extend(self.tombstones(&RecordKey::Setting(setting, subject.into())));
                }
            }
        }
        Ok(Decision::Write(records, Answer::Numbers(numbers)))
    }

    fn delete_setting(&self, setting: Setting, subject: &str) -> Result<Decision, Failure> {
        // `false`: only the subject's own setting can be deleted, not one that it inherits.
        let previous = self.setting(setting, subject, false).map_err(|_| no_subject(subject))?;
        // A mode can always go, because that is a way out of a read-only one.
        if setting == Setting::Config {
            self.check_writable(subject)?;
        }

        let tombstones = self.tombstones(&RecordKey::Setting(setting, subject.into()));
        Ok(Decision::Write(tombstones, Answer::Setting(previous)))
    }

    /// Merges the requested members into a config or mode. An empty subject means the whole registry.
    fn update_setting(
        &self,
        setting: Setting,
        subject: &str,
        requested: &Map<String, Value>,
        force: bool,
    ) -> Result<Decision, Failure> {
        if !subject.is_empty() {
            check_subject(subject)?;
        }
        self.check_room()?;
        let accepted = match setting {
            Setting::Config => self.accept_config(subject, requested)?,
            Setting::Mode => self.accept_mode(subject, requested, force)?,
        };

        let mut stored = self.settings.get(&(setting, subject.into())).cloned().unwrap_or_default();
        for (name, value) in &accepted {
            // Confluent's requests and records have different names for the level.
            let stored_name = if name == "compatibility" { LEVEL } else { name };
            stored.insert(stored_name.into(), value.clone());
        }
        if !subject.is_empty() {
            stored.insert("subject".into(), subject.into());
        }

        let record = Record::new(&RecordKey::Setting(setting, subject.into()), &stored.into());
        if record.value.as_ref().is_some_and(|value| value.len() > SETTING_BYTES_MAX) {
            return Err(Failure::new(
                code::TOO_LARGE,
                format!("A config has at most {SETTING_BYTES_MAX} bytes"),
            ));
        }
        Ok(Decision::Write(vec![record], Answer::Setting(accepted)))
    }

    /// Checks a request for a config, and returns the members that it changes.
    fn accept_config(
        &self,
        subject: &str,
        requested: &Map<String, Value>,
    ) -> Result<Map<String, Value>, Failure> {
        let given = |key: &str| requested.get(key).filter(|value| !value.is_null());

        let mut accepted = Map::new();
        for key in VERBATIM_MEMBERS {
            if let Some(value) = given(key) {
                accepted.insert(key.into(), value.clone());
            }
        }
        if given(POLICY).is_some() {
            let policy = parse_choice(given(POLICY), &POLICIES, code::INVALID_LEVEL, "compatibility policy")?;
            accepted.insert(POLICY.into(), policy.into());
        }

        if given("alias").is_some_and(|alias| alias != "") {
            return Err(Failure::new(code::NOT_PERMITTED, "Aliases of subjects are not supported"));
        }
        self.check_writable(subject)?;

        // Only a request that sets something else may leave the level out.
        if given("compatibility").is_some() || accepted.is_empty() {
            let level =
                parse_choice(given("compatibility"), &LEVELS, code::INVALID_LEVEL, "compatibility level")?;
            accepted.insert("compatibility".into(), level.into());
        }
        Ok(accepted)
    }

    /// Checks a request for a mode, and returns the one member that it changes.
    fn accept_mode(
        &self,
        subject: &str,
        requested: &Map<String, Value>,
        force: bool,
    ) -> Result<Map<String, Value>, Failure> {
        let mode = parse_choice(requested.get(MODE), &MODES, code::INVALID_MODE, MODE)?;

        // Imported schemas bring their own ids and versions, which could clash with those that are there.
        let mut affected = self.subjects.keys().filter(|name| subject.is_empty() || *name == subject);
        let has_versions = affected.any(|name| self.latest(name, VersionFilter::Living).is_some());
        let starts_import = mode == "IMPORT" && self.effective_setting(Setting::Mode, subject, MODE) != mode;
        if starts_import && has_versions && !force {
            return Err(Failure::new(
                code::NOT_PERMITTED,
                "Cannot import since found existing subjects; force=true allows it",
            ));
        }

        Ok(Map::from_iter([(MODE.into(), mode.into())]))
    }
}
