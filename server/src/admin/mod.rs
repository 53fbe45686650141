//! Administration of users and ACLs for the owner of the data folder, through `admin.sock`.
//!
//! Invariants:
//! - The socket needs no password and no ACL applies to it, so that it is the way back in after a lock-out.
//! - Each change goes to the audit log.
//!
//! `cli::user` and `cli::acl` are the commands, `socket` or the HTTP port carries their requests, and this file executes them. `start` sets up
//! security when the broker starts.

pub mod socket;
pub(crate) mod start;

use lake::jobs::saves::records::scheduled_tables_of;
use lipno_broker::broker::Broker;
use lipno_broker::config::Secret;
use lipno_broker::security::audit::{Event, Kind, Outcome};
use lipno_broker::security::passwords::{self, Checked};
use lipno_broker::security::{Who, acls, users};
use metadata::machine::users::Hash;
use metadata::{Acl, AclSettings};
use rules::security::access::warning_about;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What a command asks of its broker.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Users,
    /// `is_new` says whether the user must be missing or must exist, so that a typo neither replaces nor creates a user.
    SetPassword {
        name: String,
        password: String,
        is_new: bool,
    },
    /// A wrong one counts as a failed login, so that it is no faster way of guessing.
    ComparePassword {
        name: String,
        password: String,
    },
    DeleteUser {
        name: String,
    },
    Acls,
    AlterAcls {
        add: Vec<Acl>,
        remove: Vec<Acl>,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) mechanisms: Vec<String>,
    pub(crate) is_super_user: bool,
}

impl User {
    pub(crate) fn of(
        name: &str,
        user: &metadata::machine::users::User,
        settings: Option<&AclSettings>,
    ) -> User {
        User {
            name: name.into(),
            mechanisms: user.credentials.iter().map(|c| c.hash.name().into()).collect(),
            is_super_user: settings.is_some_and(|s| s.super_users.contains(&format!("User:{name}"))),
        }
    }
}

/// The lists are empty unless they were asked for.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) users: Vec<User>,
    pub(crate) acls: Vec<Acl>,
    #[serde(default)]
    pub(crate) is_same_password: bool,
    /// What the administrator should know besides.
    pub(crate) notes: Vec<String>,
}

/// Writes a change of a user to the audit log.
fn record(broker: &Broker, who: &Who, name: &str, detail: &str, outcome: Outcome) {
    broker.audit.record(&Event {
        kind: Kind::Change,
        outcome,
        principal: &who.principal,
        // The socket and the configs have no port.
        address: Some(who.address).filter(|address| address.port() != 0).map(|address| address.ip()),
        listener: &who.listener,
        api: "AlterUserScramCredentials",
        operation: "Alter",
        resource_type: "User",
        resource: name,
        detail,
        ..Event::default()
    });
}

/// Sets a password, or without one deletes the user.
pub(crate) async fn change_user(
    broker: &Broker,
    who: &Who,
    name: &str,
    password: Option<Secret>,
    is_new: bool,
) -> Result<(), String> {
    users::check_name(name).map_err(|(_, why)| why)?;
    match (is_new, broker.metadata.image().security.users.get(name).is_some()) {
        (true, true) => {
            return Err(format!("the user {name} exists: `lipno user password` gives it a new password"));
        }
        (false, false) => return Err(format!("there is no user {name}")),
        _ => {}
    }
    start::close_folder(&broker.config, &broker.config.metadata_log_dir);
    broker.audit.room().await;
    let (detail, done) = match &password {
        Some(password) => (
            if is_new { "created" } else { "new password" },
            users::set_password(broker, name, password, &Hash::ALL).await,
        ),
        None => ("deleted", users::remove(broker, name).await.map(drop)),
    };
    record(broker, who, name, detail, if done.is_ok() { Outcome::Allowed } else { Outcome::Unknown });
    done.map_err(|(_, why)| why)
}

/// Scheduled tables run by their creator's ACLs, which a deleted user keeps.
async fn note_of_scheduled_tables(broker: &Arc<Broker>, user: &str) -> Option<String> {
    match scheduled_tables_of(broker, &format!("User:{user}")).await {
        Ok(tables) if tables.is_empty() => None,
        Ok(tables) => Some(format!(
            "the scheduled tables of {user} go on running until they are dropped or its ACLs are removed: {}",
            tables.join(", ")
        )),
        Err(why) => Some(format!("{user} may have scheduled tables, which go on running: {why}")),
    }
}

/// Executes a request. The caller has checked that `who` may make it.
pub(crate) async fn answer(broker: &Arc<Broker>, who: &Arc<Who>, request: Request) -> Result<Reply, String> {
    let security = broker.metadata.image().security.clone();
    let settings = security.settings();
    let mut reply = Reply::default();
    if !broker.metadata.quorum().has_quorum {
        reply.notes.push("this broker has no metadata quorum, so what it knows may be old".into());
    }
    if matches!(request, Request::Acls | Request::AlterAcls { .. }) {
        match &settings {
            None => reply
                .notes
                .push("ACLs are not in force: set super.users beside a listener with a login".into()),
            Some(s) if s.is_dry_run => {
                reply.notes.push("nothing is refused while authorizer.dry.run is set".into())
            }
            Some(_) => {}
        }
    }
    match request {
        Request::Users => {
            reply
                .users
                .extend(security.users.iter().map(|(name, user)| User::of(name, user, settings.as_ref())));
        }
        Request::SetPassword { name, password, is_new } => {
            change_user(broker, who, &name, Some(Secret::new(password)), is_new).await?;
        }
        Request::ComparePassword { name, password } => {
            match passwords::check(broker, who.address.ip(), &name, &[Secret::new(password)], drop).await {
                Checked::Busy => return Err("too many passwords are being checked: try again".into()),
                checked => reply.is_same_password = checked != Checked::Wrong,
            }
        }
        Request::DeleteUser { name } => {
            change_user(broker, who, &name, None, false).await?;
            reply.notes.extend(note_of_scheduled_tables(broker, &name).await);
            if security.acls.keys().any(|acl| acl.principal.strip_prefix("User:") == Some(&name)) {
                reply.notes.push(format!(
                    "the ACLs of User:{name} stay, and would apply to a new user of this name"
                ));
            }
        }
        Request::Acls => reply.acls.extend(security.acls.keys().cloned()),
        Request::AlterAcls { add, remove } => {
            let is_super_user =
                |acl: &Acl| settings.as_ref().is_some_and(|s| s.super_users.contains(&acl.principal));
            for acl in &add {
                let why = warning_about(acl)
                    .or((!acl.allows && is_super_user(acl)).then_some("no DENY applies to a super user"));
                reply.notes.extend(
                    why.map(|why| format!("{} may match nothing: {why}", printable(&acl.to_string()))),
                );
            }
            acls::alter(broker, who, add, remove).await.map_err(|(_, why)| why)?;
        }
    }
    Ok(reply)
}

/// Escapes control characters, because names also come from clients and must not control the administrator's terminal.
pub(crate) fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { c.escape_default().to_string() } else { c.into() }).collect()
}
