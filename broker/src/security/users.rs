//! Changes users: for Kafka's API, for the commands of `lipno user`, and for the users that configs name.
//!
//! Invariant: a password leaves this file only as SCRAM's keys, never in a command or a message.

use crate::broker::Broker;
use crate::config::first_users::{Chosen, Unused};
use crate::config::secret::Secret;
use crate::log_text::logged;
use crate::topic_admin::Failed;
use crate::topic_admin::catch_up;
use metadata::SecurityChange;
use metadata::machine::users::{AlterUsers, Credential, Hash, Key, UserChange, Users};
use protocol::ErrorCode;
use ring::digest::{SHA256, digest};
use rules::security::login::{NAME_BYTES_MAX, scram};
use std::collections::BTreeSet;

/// Every snapshot of the metadata has all users, each with some 700 bytes.
const USERS_MAX: usize = 20_000;
const PASSWORD_BYTES_MAX: usize = 4096;

/// The error says what a name must be.
pub fn check_name(name: &str) -> Result<(), Failed> {
    match (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        true => Ok(()),
        false => Err(unacceptable(format!(
            "a user's name has 1 to {NAME_BYTES_MAX} bytes and no control characters"
        ))),
    }
}

fn unacceptable(why: String) -> Failed {
    (ErrorCode::UNACCEPTABLE_CREDENTIAL, why)
}

fn interrupted(e: tokio::task::JoinError) -> Failed {
    (ErrorCode::UNKNOWN_SERVER_ERROR, e.to_string())
}

fn random() -> Vec<u8> {
    digest(&SHA256, Secret::random().reveal()).as_ref().to_vec()
}

/// Derives the SCRAM credentials, which blocks for some milliseconds.
fn credentials(name: &str, password: &Secret, hashes: &[Hash]) -> Result<Vec<Credential>, Failed> {
    check_name(name)?;
    let password = password.reveal();
    if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) || password.contains(&0) {
        return Err(unacceptable(format!(
            "the password of '{name}' must have 1 to {PASSWORD_BYTES_MAX} bytes, none of them zero"
        )));
    }
    let make = |hash: &Hash| {
        scram::of_password(*hash, scram::ITERATIONS_MIN, scram::word_of(&random()).as_bytes(), password)
    };
    Ok(hashes.iter().map(make).collect())
}

/// Applies all changes or none, and returns when this broker has them. REQUEST_TIMED_OUT means that the outcome is unknown.
pub async fn alter(broker: &Broker, changes: Vec<UserChange>) -> Result<(), Failed> {
    if changes.is_empty() {
        return Ok(());
    }
    if are_too_many(&broker.replicas.authorizer.security().users, &changes) {
        return Err((ErrorCode::POLICY_VIOLATION, format!("a cluster has at most {USERS_MAX} users")));
    }
    super::propose(broker, SecurityChange::Users(AlterUsers { key: Key(random()), changes })).await
}

fn are_too_many(users: &Users, changes: &[UserChange]) -> bool {
    let names = changes.iter().filter_map(|change| match change {
        UserChange::Set { name, .. } | UserChange::Import { name, .. } => Some(name),
        UserChange::Remove { .. } => None,
    });
    let new: BTreeSet<&String> = names.filter(|name| users.get(name).is_none()).collect();
    !new.is_empty() && users.len() + new.len() > USERS_MAX
}

fn removal(name: &str) -> Vec<UserChange> {
    Hash::ALL.map(|hash| UserChange::Remove { name: name.to_string(), hash }).to_vec()
}

/// Makes the user, or replaces all of its credentials by those of `hashes`.
pub async fn set_password(
    broker: &Broker,
    name: &str,
    password: &Secret,
    hashes: &[Hash],
) -> Result<(), Failed> {
    let own = (name.to_string(), password.clone(), hashes.to_vec());
    let made = tokio::task::spawn_blocking(move || credentials(&own.0, &own.1, &own.2)).await;
    let mut changes = removal(name);
    for credential in made.map_err(interrupted)?? {
        changes.push(UserChange::Set { name: name.to_string(), credential });
    }
    alter(broker, changes).await
}

/// Deletes the user; false if there is none of this name. Its ACLs stay.
pub async fn remove(broker: &Broker, name: &str) -> Result<bool, Failed> {
    catch_up(broker).await?;
    if broker.replicas.authorizer.security().users.get(name).is_none() {
        return Ok(false);
    }
    alter(broker, removal(name)).await.map(|()| true)
}

/// Makes the users that configs name, each name once in the life of the cluster. Returns the names that were new to this broker.
pub async fn import(broker: &Broker, chosen: &Chosen) -> Result<Vec<String>, Failed> {
    if chosen.users.is_empty() && chosen.unused.is_empty() {
        return Ok(Vec::new());
    }
    let (security, chosen) = (broker.replicas.authorizer.security(), chosen.clone());
    let planned = tokio::task::spawn_blocking(move || plan_import(&security.users, &chosen)).await;
    let Plan { changes, new, warnings } = planned.map_err(interrupted)??;
    alter(broker, changes).await?;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok(new)
}

#[derive(Default)]
struct Plan {
    changes: Vec<UserChange>,
    /// Names that no user has yet.
    new: Vec<String>,
    warnings: Vec<String>,
}

/// Warns of passwords without effect, because whoever edits one expects the old one to stop working.
fn plan_import(users: &Users, chosen: &Chosen) -> Result<Plan, Failed> {
    let (mut plan, mut warned) = (Plan::default(), BTreeSet::new());
    for Unused { name, password, why } in &chosen.unused {
        let shown = logged(name);
        let warning = match users.get(name) {
            None if !chosen.users.contains_key(name) && !users.was_imported(name) => format!(
                "user '{shown}' of the configs is not created, and its password there does not count, because {why}; `lipno \
                 user add` creates it"
            ),
            Some(user)
                if users.was_imported(name)
                    && user.credentials.iter().any(|c| scram::fits(c, password.reveal())) =>
            {
                format!(
                    "user '{shown}' can log in with a password of the configs that should not count, because {why}; give it \
                     a new one with `lipno user password {shown}`, or run `lipno user delete {shown}`"
                )
            }
            _ => continue,
        };
        plan.warnings.extend(warned.insert(name).then_some(warning));
    }
    for (name, password) in &chosen.users {
        let stored = users.get(name).and_then(|u| u.credentials.last());
        if !warned.contains(name) && stored.is_some_and(|c| !scram::fits(c, password.reveal())) {
            plan.warnings.push(format!(
                "user '{name}' keeps a password other than that in the configs, because users are imported only once; \
                 `lipno user password` changes it"
            ));
        }
        if users.was_imported(name) {
            continue;
        }
        plan.changes.push(UserChange::Import {
            name: name.clone(),
            credentials: credentials(name, password, &Hash::ALL)?,
        });
        plan.new.extend(stored.is_none().then(|| name.clone()));
        if stored.is_none() && !password.reveal().is_ascii() {
            plan.warnings.push(format!(
                "the password of '{name}' has characters beyond ASCII. Java reads a properties file as ISO-8859-1, so write \
                 them as \\u escapes in the file of a Java client"
            ));
        }
    }
    Ok(plan)
}
