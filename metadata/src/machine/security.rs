//! Applies changes of users and ACLs.
//!
//! Invariants:
//! - The first change raises the level to `SECURITY_LEVEL`, and is refused while a registered broker does not support that.
//! - ACLs are bounded, so that a snapshot can always be read.
//!
//! Called by `apply`.

use super::{brokers, users};
use crate::command::{Outcome, Refusal};
use crate::image::{Image, SECURITY_LEVEL};
use crate::security::{Acl, Security, SecurityChange};
use std::sync::Arc;

const ACLS_MAX: usize = 100_000;
/// The limit on the sum of `Acl::bytes` over all ACLs.
const ACL_BYTES_MAX: usize = 32 << 20;

/// Ask this before a `Command::Secure` is proposed: an older broker cannot read the entry, even if it is refused.
pub fn may_secure(image: &Image) -> Result<(), Refusal> {
    brokers::all_know(image, SECURITY_LEVEL)
}

pub(super) fn change(image: &mut Image, change: &SecurityChange) -> Result<Outcome, Refusal> {
    let mut next = (*image.security).clone();
    match change {
        SecurityChange::Acls { add, remove } => alter_acls(&mut next, add, remove)?,
        SecurityChange::Users(change) => users::alter(&mut next.users, change),
        SecurityChange::Wish { id, epoch, wish } => {
            brokers::state(image, *id, *epoch)?;
            next.hear(*id, wish);
        }
    }
    brokers::raise_level(image, SECURITY_LEVEL)?;
    image.security = Arc::new(next);
    Ok(Outcome::Done)
}

fn alter_acls(security: &mut Security, add: &[Acl], remove: &[Acl]) -> Result<(), Refusal> {
    let acls = &mut security.acls;
    for acl in remove {
        acls.remove(acl);
    }
    for acl in add {
        acls.insert(acl.clone(), ());
    }
    if acls.len() > ACLS_MAX || acls.keys().map(Acl::bytes).sum::<usize>() > ACL_BYTES_MAX {
        let why = format!("a cluster has at most {ACLS_MAX} ACLs, with {} MiB of names", ACL_BYTES_MAX >> 20);
        return Err(Refusal::Security(why));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{apply, recover};
    use crate::{AclSettings, AclWish, Broker, Command, Kind, Op};
    use protocol::ids::BrokerId;

    fn cluster(levels: [u32; 2]) -> Image {
        let brokers =
            (1..).zip(levels).map(|(id, level)| (BrokerId(id), Broker { level, ..Broker::default() }));
        Image { brokers: brokers.collect(), level: 1, ..Image::default() }
    }

    fn add(names: impl IntoIterator<Item = String>) -> Command {
        let acl = |name| {
            let (principal, host) = ("User:a".into(), "*".into());
            Acl { kind: Kind::Topic, name, is_prefix: false, principal, host, op: Op::Read, allows: true }
        };
        Command::Secure(SecurityChange::Acls {
            add: names.into_iter().map(acl).collect(),
            remove: Vec::new(),
        })
    }

    fn says(image: &mut Image, id: i32, wish: AclWish) -> Option<AclSettings> {
        let command = Command::Secure(SecurityChange::Wish { id: BrokerId(id), epoch: 0, wish });
        assert_eq!(apply(image, &command), Outcome::Done);
        image.security.settings()
    }

    fn settings(users: &[&str], is_open: bool) -> AclSettings {
        let super_users = users.iter().map(|u| u.to_string()).collect();
        AclSettings { super_users, allows_if_no_acl: is_open, is_dry_run: is_open }
    }

    #[test]
    fn rules_and_older_brokers_keep_each_other_out() {
        let too_old = Outcome::Refused(Refusal::Level { broker: 2, knows: 1, needed: 2 });
        let mut mixed = cluster([2, 1]);
        assert_eq!(apply(&mut mixed, &add(["t".into()])), too_old);
        assert!(may_secure(&mixed).is_err() && mixed == cluster([2, 1]));
        let mut image = cluster([2, 2]);
        assert_eq!(apply(&mut image, &add(["t".into(), "t".into()])), Outcome::Done);
        assert_eq!(image.security.acls.len(), 1);
        let broker = Broker { level: 1, ..Broker::default() };
        assert_eq!(
            apply(&mut image, &Command::StartBroker { id: BrokerId(2), broker, replaces: Some(0) }),
            too_old
        );
    }

    #[test]
    fn too_many_acls_are_refused_as_a_whole() {
        let mut image = cluster([2, 2]);
        for command in [add((0..=ACLS_MAX).map(|n| format!("{n:06}"))), add(["x".repeat(ACL_BYTES_MAX)])] {
            assert!(matches!(apply(&mut image, &command), Outcome::Refused(Refusal::Security(_))));
            assert!(image == cluster([2, 2]));
        }
    }

    #[test]
    fn one_broker_switches_acls_on_and_silence_does_not_switch_them_off() {
        let image = &mut cluster([2, 2]);
        let open = settings(&["User:a"], true);
        assert_eq!(says(image, 1, AclWish::On(open.clone())), Some(open.clone()));
        let both = settings(&["User:a", "User:b"], false);
        assert_eq!(says(image, 2, AclWish::On(settings(&["User:b"], false))), Some(both));
        assert_eq!(says(image, 2, AclWish::Off), Some(open));
        assert_eq!(says(image, 1, AclWish::Unsaid), Some(settings(&[], false)));
        assert_eq!(says(image, 1, AclWish::Off), None);
    }

    #[test]
    fn earlier_starts_and_lost_brokers_have_no_say() {
        let image = &mut cluster([2, 2]);
        says(image, 2, AclWish::On(settings(&["User:b"], true)));
        let late = Command::Secure(SecurityChange::Wish { id: BrokerId(2), epoch: -1, wish: AclWish::Off });
        assert_eq!(apply(image, &late), Outcome::Refused(Refusal::StaleBrokerEpoch(2)));
        recover(image, BrokerId(1));
        assert_eq!(image.security.settings(), Some(settings(&[], false)));
    }
}
