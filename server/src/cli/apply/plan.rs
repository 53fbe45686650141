//! The difference between a file and a cluster, as steps. Pure.
//!
//! Invariants:
//! - Removals go last, so that nobody lacks a right that the file gives otherwise.
//! - ACLs on the cluster follow all other ones, because they may take the caller's right to go on.
//! - What would lose data, and is not asked for in so many words, is refused.

use super::PrunedKind;
use super::file::{Configs, Quotas, Wanted, WantedMirror, WantedTopic};
use super::present::{Present, PresentTopic};
use super::step::{MirrorStep, Step, ValueChange, entity_text};
use crate::import::{ImportStatus, NewImport};
use crate::mirror::status::{TopicState, TopicStatus};
use client::NewTopic;
use lipno_broker::config::broker::topic_config_of;
use lipno_broker::config::is_secret;
use lipno_broker::config::topic::DEFINITIONS;
use metadata::{Acl, MirrorSettings};
use std::collections::{BTreeMap, BTreeSet};

const OWN_RIGHTS: &str = "this removes rights of your own user. Unless it is a super user, it may not be able to apply a file again";

#[derive(Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    /// What the cluster has and keeps, although the file lacks it.
    pub extras: Vec<String>,
    pub notes: Vec<String>,
    /// Why the file cannot be applied.
    pub refusals: Vec<String>,
}

struct Planner<'a> {
    present: &'a Present,
    pruned: &'a [PrunedKind],
    plan: Plan,
    /// They follow all other steps.
    last_steps: Vec<Step>,
    /// It ends the caller's login, so it follows those, too.
    own_password: Option<Step>,
}

impl WantedMirror {
    /// The settings that a mirror is to have. Where it begins counts only for a new one.
    pub fn meant(&self, present: Option<&MirrorSettings>) -> Result<MirrorSettings, String> {
        let own =
            self.settings.over(MirrorSettings { from: self.from.clone(), ..MirrorSettings::default() })?;
        let Some(present) = present else { return Ok(own) };

        Ok(MirrorSettings { start_latest: present.start_latest, adopt: present.adopt, ..own })
    }
}

fn is_same_import(wanted: &NewImport, present: &ImportStatus) -> bool {
    wanted.from.trim_end_matches('/') == present.from.trim_end_matches('/')
        && wanted.topic == present.topic
        && wanted.options == present.options
}

impl Planner<'_> {
    /// Whether something that the file lacks is to go. If not, it is listed.
    fn prunes(&mut self, kind: PrunedKind, what: String) -> bool {
        let is_pruned = self.pruned.contains(&kind);
        if !is_pruned {
            self.plan.extras.push(what);
        }
        is_pruned
    }

    fn value_changes<V: Clone + PartialEq>(
        &mut self,
        kind: PrunedKind,
        owner: &str,
        wanted: &BTreeMap<String, V>,
        present: &BTreeMap<String, V>,
    ) -> Vec<ValueChange<V>> {
        let mut changes = Vec::new();

        for name in BTreeSet::from_iter(wanted.keys().chain(present.keys())) {
            let from = present.get(name).cloned();
            let to = wanted.get(name).cloned();
            if from != to && (to.is_some() || self.prunes(kind, format!("{name} of {owner}"))) {
                changes.push(ValueChange { name: name.clone(), from, to });
            }
        }
        changes
    }

    fn broker_configs(&mut self, wanted: &Configs) {
        if let Some(name) = wanted.keys().find(|name| is_secret(name)) {
            self.plan.refusals.push(format!(
                "configs: {name} is a secret, which cannot be compared. Use lipno broker config"
            ));
            return;
        }

        for name in wanted.keys() {
            let of_topics =
                topic_config_of(name).and_then(|own| DEFINITIONS.iter().find(|config| config.name == own));
            if let Some(stored) = of_topics.map(|config| config.broker_name).filter(|stored| stored != name) {
                self.plan.refusals.push(format!("configs: brokers keep {name} as {stored}, so write that"));
            }
        }

        let changes = self.value_changes(PrunedKind::Configs, "all brokers", wanted, &self.present.configs);
        self.plan.steps.extend((!changes.is_empty()).then_some(Step::Configure { topic: None, changes }));
    }

    fn replicas(&mut self, topic: &str, to: u16, present: &PresentTopic) {
        let from = present.replicas;
        let brokers = self.present.brokers;

        if present.is_moving {
            self.plan
                .notes
                .push(format!("replicas of {topic} are being moved, so their number is left alone"));
        } else if to < from {
            self.plan.refusals.push(format!(
                "topic {topic}: it has {from} replicas, and the file {to}. To delete some, run lipno topic replicas {topic} {to}"
            ));
        } else if to > from && usize::from(to) > brokers {
            self.plan.refusals.push(format!(
                "topic {topic}: {to} replicas need as many live brokers, and there are {brokers}"
            ));
        } else if to > from {
            self.plan.steps.push(Step::AddReplicas { topic: topic.into(), from, to });
        }
    }

    fn existing_topic(&mut self, topic: &str, wanted: &WantedTopic, present: &PresentTopic) {
        let from = present.partitions;
        match wanted.partitions.map(u32::from) {
            Some(to) if to > from => {
                self.plan.steps.push(Step::AddPartitions { topic: topic.into(), from, to })
            }
            Some(to) if to < from => self
                .plan
                .refusals
                .push(format!("topic {topic}: it has {from} partitions, and cannot get fewer. Write {from}")),
            _ => {}
        }
        if let Some(to) = wanted.replicas {
            self.replicas(topic, to.get(), present);
        }

        let changes = self.value_changes(
            PrunedKind::Configs,
            &format!("topic {topic}"),
            &wanted.configs,
            &present.configs,
        );
        self.plan
            .steps
            .extend((!changes.is_empty()).then(|| Step::Configure { topic: Some(topic.into()), changes }));
    }

    fn topic(&mut self, name: String, wanted: WantedTopic) {
        match self.present.topics.get(&name) {
            Some(present) if wanted.delete => {
                self.last_steps.push(Step::DeleteTopic { name, id: present.id })
            }
            Some(present) => self.existing_topic(&name, &wanted, present),
            None if wanted.delete => {}
            None => self.plan.steps.push(Step::CreateTopic(NewTopic {
                name,
                partitions: wanted.partitions.map(|count| count.get().try_into().unwrap_or(i32::MAX)),
                replicas: wanted.replicas.map(|count| count.get().try_into().unwrap_or(i16::MAX)),
                configs: wanted.configs.into_iter().collect(),
            })),
        }
    }

    fn is_caller(&self, user: &str) -> bool {
        self.present.caller.as_deref() == Some(user)
    }

    fn users(&mut self, wanted: BTreeMap<String, Option<String>>) {
        for (name, user) in &self.present.users {
            let is_needed = wanted.contains_key(name) || user.is_super_user || self.is_caller(name);
            if !is_needed && self.prunes(PrunedKind::Users, format!("user {name}")) {
                self.last_steps.push(Step::DeleteUser(name.clone()));
            }
        }

        for (name, password) in wanted {
            match (self.present.users.get(&name), password) {
                (None, None) => self
                    .plan
                    .refusals
                    .push(format!("user {name}: a new user needs password-file or password-env")),
                (None, Some(password)) => {
                    self.plan.steps.push(Step::SetPassword { name, password, is_new: true })
                }
                (Some(user), Some(password)) if user.has_other_password => {
                    let is_caller = self.is_caller(&name);
                    let step = Step::SetPassword { name, password, is_new: false };
                    if is_caller { self.own_password = Some(step) } else { self.plan.steps.push(step) }
                }
                (Some(_), _) => {}
            }
        }
    }

    fn acls(&mut self, wanted: &BTreeSet<Acl>) {
        let present = self.present;
        // A DENY first, so that no ALLOW is ever in force without it.
        let mut added = Vec::from_iter(wanted.difference(&present.acls).cloned());
        added.sort_by_key(|acl| acl.allows);
        self.plan.steps.extend(added.into_iter().map(Step::AddAcl));

        let copier = present.mirrors.iter().find(|mirror| mirror.settings.acls);
        if let Some(mirror) = copier.filter(|_| self.pruned.contains(&PrunedKind::Acls)) {
            self.plan.refusals.push(format!(
                "acls: the mirror {} copies ACLs, which --prune acls would remove",
                mirror.name
            ));
        }

        let mut removed = Vec::from_iter(present.acls.difference(wanted).cloned());
        removed.retain(|acl| self.prunes(PrunedKind::Acls, format!("acl {acl}")));
        removed.sort_by_key(|acl| !acl.allows);

        let is_own = |acl: &Acl| acl.principal.strip_prefix("User:").is_some_and(|user| self.is_caller(user));
        if removed.iter().any(|acl| acl.allows && is_own(acl)) {
            self.plan.notes.push(OWN_RIGHTS.into());
        }
        self.last_steps.extend(removed.into_iter().map(Step::RemoveAcl));
    }

    fn quotas(&mut self, wanted: &Quotas) {
        let present = &self.present.quotas;
        let none = BTreeMap::new();

        for entity in BTreeSet::from_iter(wanted.keys().chain(present.keys())) {
            let [to, from] = [wanted, present].map(|all| all.get(entity).unwrap_or(&none));
            let changes = self.value_changes(PrunedKind::Quotas, &entity_text(entity), to, from);
            self.plan
                .steps
                .extend((!changes.is_empty()).then(|| Step::SetQuotas { entity: entity.clone(), changes }));
        }
    }

    /// Imports go before others come, because two must not load the same files into one topic.
    fn imports(&mut self, mut wanted: BTreeMap<String, NewImport>) {
        for present in &self.present.imports {
            let name = &present.name;
            match wanted.get_mut(name) {
                Some(import) if is_same_import(import, present) => drop(wanted.remove(name)),
                Some(import) if self.pruned.contains(&PrunedKind::Imports) => {
                    // `since: now` would skip the files that wait.
                    import.since_ms = present.since_ms;
                    self.plan.steps.push(Step::RemoveImport(name.clone()));
                }
                Some(_) => {
                    self.plan.refusals.push(format!(
                        "import {name}: it loads {} into {}, and differs from the file. --prune imports replaces it",
                        present.from, present.topic
                    ));
                    wanted.remove(name);
                }
                None if self.prunes(PrunedKind::Imports, format!("import {name}")) => {
                    self.plan.steps.push(Step::RemoveImport(name.clone()))
                }
                None => {}
            }
        }
        self.plan
            .steps
            .extend(wanted.into_iter().map(|(name, import)| Step::AddImport { name, import: import.into() }));
    }

    fn mirror(&mut self, name: String, wanted: WantedMirror) {
        let present =
            self.present.mirrors.iter().find(|mirror| mirror.name == name).map(|mirror| &mirror.settings);
        let settings = match wanted.meant(present) {
            Ok(settings) => settings,
            Err(why) => return self.plan.refusals.push(format!("mirror {name}: {why}")),
        };

        let login = self.present.has_other_login.get(&name);
        let has_other_login = login == Some(&Ok(true));
        if present != Some(&settings) || has_other_login {
            let mirror = MirrorStep {
                name,
                from: present.cloned(),
                to: settings,
                flags: wanted.settings,
                has_other_login,
            };
            self.plan.steps.push(Step::SetMirror(mirror.into()));
        } else if let Some(Err(why)) = login {
            self.plan.refusals.push(format!("mirror {name}: its login cannot be compared: {why}"));
        }
    }

    fn mirrors(&mut self, wanted: BTreeMap<String, WantedMirror>) {
        for mirror in &self.present.mirrors {
            let name = &mirror.name;
            if wanted.contains_key(name) || !self.prunes(PrunedKind::Mirrors, format!("mirror {name}")) {
                continue;
            }
            match mirror.topics.iter().find(|topic| topic.state != TopicState::Promoted) {
                Some(copy) => self.plan.refusals.push(format!(
                    "mirror {name}: it still copies {}. Promote its topics, or run lipno mirror remove --delete-topics",
                    copy.topic
                )),
                None => self.plan.steps.push(Step::RemoveMirror(name.clone())),
            }
        }
        wanted.into_iter().for_each(|(name, mirror)| self.mirror(name, mirror));
    }
}

/// Why a topic cannot be as the file says, because of something else.
fn conflict(
    name: &str,
    topic: &WantedTopic,
    wanted: &Wanted,
    present: &Present,
    pruned: &[PrunedKind],
) -> Option<String> {
    if !topic.delete {
        let is_namesake =
            |other: &&String| other.as_str() < name && other.replace('.', "_") == name.replace('.', "_");
        let candidates = wanted.topics.iter().filter(|(_, other)| name.contains('_') && !other.delete);
        let other = candidates.map(|(other, _)| other).find(is_namesake)?;
        return Some(format!("topic {name}: '.' and '_' must not be its only difference from {other}"));
    }

    let wanted_imports = wanted.imports.iter().flatten().map(|(import, asked)| (import, &asked.topic));
    let staying = present.imports.iter().filter(|_| !pruned.contains(&PrunedKind::Imports));
    let mut imports = wanted_imports.chain(staying.map(|import| (&import.name, &import.topic)));
    if let Some((import, _)) = imports.find(|(_, topic)| *topic == name) {
        return Some(format!("topic {name}: it is to be deleted, but the import {import} loads into it"));
    }

    let is_copy = |copy: &TopicStatus| copy.topic == name && copy.state != TopicState::Promoted;
    let mirror = present.mirrors.iter().find(|mirror| mirror.topics.iter().any(is_copy))?;
    Some(format!("topic {name}: it is to be deleted, but the mirror {} would copy it again", mirror.name))
}

pub fn plan(wanted: Wanted, present: &Present, pruned: &[PrunedKind]) -> Plan {
    let mut planner =
        Planner { present, pruned, plan: Plan::default(), last_steps: Vec::new(), own_password: None };

    planner.plan.refusals.extend(
        wanted.topics.iter().filter_map(|(name, topic)| conflict(name, topic, &wanted, present, pruned)),
    );

    wanted.configs.iter().for_each(|configs| planner.broker_configs(configs));
    wanted.topics.into_iter().for_each(|(name, topic)| planner.topic(name, topic));
    wanted.users.into_iter().for_each(|users| planner.users(users));
    wanted.acls.iter().for_each(|acls| planner.acls(acls));
    wanted.quotas.iter().for_each(|quotas| planner.quotas(quotas));
    wanted.imports.into_iter().for_each(|imports| planner.imports(imports));
    wanted.mirrors.into_iter().for_each(|mirrors| planner.mirrors(mirrors));

    let Planner { mut plan, last_steps, own_password, .. } = planner;
    plan.notes.extend(present.notes.clone());
    plan.steps.extend(last_steps);
    plan.steps.sort_by_key(Step::is_cluster_acl);
    plan.steps.extend(own_password);
    plan
}

#[cfg(test)]
mod tests {
    use super::super::present::PresentUser;
    use super::*;

    fn lines(file: &str, present: &Present, pruned: &[PrunedKind]) -> Vec<String> {
        let wanted = super::super::file::parse(file, "".as_ref()).unwrap();
        plan(wanted, present, pruned).steps.iter().map(|step| step.shown().to_string()).collect()
    }

    #[test]
    fn values_stay_as_they_are_written() {
        let file = "topics: {007: {configs: {lake.mode: off, min.cleanable.dirty.ratio: 0.10}}}";

        assert_eq!(
            lines(file, &Present::default(), &[]),
            ["+ topic 007: lake.mode=off, min.cleanable.dirty.ratio=0.10"]
        );
    }

    #[test]
    fn a_deny_comes_before_an_allow_and_goes_after_it() {
        let file = "acls: [{allow-principal: 'User:*', topic: a, operation: Read}, {deny-principal: User:eve, topic: b, operation: All}]";
        let added = lines(file, &Present::default(), &[]);
        assert!(added[0].contains("User:eve"), "{added:?}");

        let acls = super::super::file::parse(file, "".as_ref()).unwrap().acls.unwrap();
        let removed = lines("acls: []", &Present { acls, ..Present::default() }, &[PrunedKind::Acls]);
        assert!(removed[1].contains("User:eve"), "{removed:?}");
    }

    #[test]
    fn the_callers_password_changes_last_and_no_super_user_goes() {
        let users = [
            ("admin", PresentUser { is_super_user: true, ..PresentUser::default() }),
            ("job", PresentUser { has_other_password: true, ..PresentUser::default() }),
            ("old", PresentUser::default()),
        ];
        let users = users.map(|(name, user)| (name.into(), user)).into();
        let present = Present { caller: Some("job".into()), users, ..Present::default() };
        let wanted = Wanted { users: Some([("job".into(), Some("new".into()))].into()), ..Wanted::default() };

        let steps = plan(wanted, &present, &[PrunedKind::Users]).steps;
        assert_eq!(
            Vec::from_iter(steps.iter().map(|step| step.shown().to_string())),
            ["- user old", "~ user job: another password"]
        );
    }

    #[test]
    fn a_caller_who_prunes_own_rights_is_warned() {
        let parse = |file| super::super::file::parse(file, "".as_ref()).unwrap();
        let notes = |caller: &str, pruned: &[PrunedKind]| {
            let acls = parse("acls: [{allow-principal: 'User:job', cluster: true, operation: Alter}]").acls;
            let present = Present { caller: Some(caller.into()), acls: acls.unwrap(), ..Present::default() };
            plan(parse("acls: []"), &present, pruned).notes
        };

        assert_eq!(notes("job", &[PrunedKind::Acls]), [OWN_RIGHTS]);
        assert!(notes("job", &[]).is_empty() && notes("admin", &[PrunedKind::Acls]).is_empty());
    }

    #[test]
    fn replicas_that_move_are_neither_added_nor_refused() {
        let topic = PresentTopic { partitions: 1, replicas: 4, is_moving: true, ..PresentTopic::default() };
        let present = Present { brokers: 4, topics: [("t".into(), topic)].into(), ..Present::default() };
        let wanted = super::super::file::parse("topics: {t: {replicas: 3}}", "".as_ref()).unwrap();

        let plan = plan(wanted, &present, &[]);
        assert_eq!((plan.steps.len(), plan.refusals.len(), plan.notes.len()), (0, 0, 1));
    }
}
