//! What a starting broker tells the cluster about ACLs, and what it then tells its operator.
//!
//! Invariant: a broker without ACL configs proposes nothing in a cluster that never had them.
//!
//! Called at startup, after the registration and before any client is served.

use metadata::{AclWish, Command, Image, Refusal, Security, SecurityChange};
use protocol::ids::BrokerId;

const SWITCH_ON: &str =
    "set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer and super.users";

/// The command to propose; `None` once the image has this broker's ACL configs. An error while an older broker is registered.
pub fn wish(image: &Image, id: BrokerId, epoch: i64, wish: &AclWish) -> Result<Option<Command>, Refusal> {
    let mut heard = (*image.security).clone();
    heard.hear(id, wish);
    if (heard.is_on, &heard.wishes) == (image.security.is_on, &image.security.wishes) {
        return Ok(None);
    }
    metadata::machine::may_secure(image)?;
    Ok(Some(Command::Secure(SecurityChange::Wish { id, epoch, wish: wish.clone() })))
}

/// Warnings for the log: where the cluster is more open, or less, than this broker's configs suggest.
pub fn remarks(security: &Security, wish: &AclWish, has_login: bool) -> Vec<String> {
    let Some(settings) = security.settings() else {
        let what = match security.acls.len() {
            0 if !has_login => return Vec::new(),
            0 => "everybody who logs in may do everything".to_string(),
            n => format!("the stored ACLs ({n}) have no effect and every client may do everything"),
        };
        return vec![format!("ACLs are off, so {what}: to switch them on, {SWITCH_ON}")];
    };
    let askers = security.wishes.keys().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ");
    let mut all = Vec::new();
    match wish {
        AclWish::On(own) if *own == settings => {}
        AclWish::On(_) => all.push(format!(
            "brokers {askers} differ in their ACL configs: the super.users of each count on all, and authorizer.dry.run and \
             allow.everyone.if.no.acl.found count only if all set them"
        )),
        _ if askers.is_empty() => all.push(
            "ACLs are on, because an earlier start switched them on: to switch them off, set authorizer.class.name to an \
             empty value"
                .into(),
        ),
        _ => all.push(format!("ACLs are on here, too, because other brokers ({askers}) ask for them")),
    }
    if settings.is_dry_run {
        let what = "every client may do everything, and what ACLs would refuse is only recorded";
        all.push(format!("authorizer.dry.run=true: {what}"));
    }
    if settings.super_users.is_empty() {
        all.push("ACLs are on and super.users is empty: `lipno acl` on this machine can give rights".into());
    }
    all
}
