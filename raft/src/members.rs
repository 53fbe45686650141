//! Decides who is a member and who votes. Pure: facts in, the next change of Raft's membership out.
//!
//! Invariants:
//! - A member is a disk.
//! - A `node.id` belongs to one disk that is not removed.
//! - A removed disk never comes back.
//! - There are 1, 3 or 5 voters, and their number drops only when a broker is decommissioned.

use crate::peers::hello::Denial;
use crate::types::{Membership, NodeId};
use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Each member follows the Raft log and is connected to each other one.
pub const MEMBERS_MAX: usize = 64;
/// The most replaced disks kept per member. Older ones are refused only by the leader, when they ask for admission at startup.
const REPLACED_MAX: usize = 64;

/// What Raft's membership says about a disk. It is all empty for a broker that nobody has joined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// `host:port` of its peer port at its last start.
    pub addr: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broker: Option<BrokerId>,
    /// The disks that it took the place of, the newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<NodeId>,
}

pub fn is_removed(members: &Membership, disk: NodeId) -> bool {
    members.nodes().any(|(_, m)| m.replaced.contains(&disk))
}

/// The members without removed disks, which stay in the membership until their votes are handed over.
pub fn present(members: &Membership) -> impl Iterator<Item = (NodeId, &Member)> {
    members.nodes().map(|(disk, m)| (*disk, m)).filter(|(disk, _)| !is_removed(members, *disk))
}

pub fn of_broker(members: &Membership, broker: BrokerId) -> Option<(NodeId, &Member)> {
    present(members).find(|(_, m)| m.broker == Some(broker))
}

/// The highest value that a majority has reached; during a change, a majority of the old and of the new voters.
pub fn of_majority<T: Ord + Default>(members: &Membership, value: impl Fn(NodeId) -> T) -> T {
    let of_set = |voters: &BTreeSet<NodeId>| {
        let mut values: Vec<T> = voters.iter().map(|v| value(*v)).collect();
        values.sort();
        values.into_iter().nth_back(voters.len() / 2).unwrap_or_default()
    };
    members.get_joint_config().iter().map(of_set).min().unwrap_or_default()
}

/// True while the only voter gives its vote away. It must lead until that is done: if another one stood meanwhile, it could be left
/// with the longer log and no vote, and nobody could be elected any more.
pub fn is_last_voter(members: &Membership, disk: NodeId) -> bool {
    matches!(members.get_joint_config().as_slice(), [old, new] if old.iter().eq([&disk]) && !new.contains(&disk))
}

/// A disk that asks for admission: once while it is empty, and at each start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Applicant {
    pub disk: NodeId,
    /// `None` leaves the choice to the cluster.
    pub broker: Option<BrokerId>,
    pub address: String,
    pub is_empty: bool,
    /// As in its hello.
    #[serde(default)]
    pub level: u32,
}

/// Turns away an empty disk that could never register, because it would stay a member that nobody hears.
pub fn check_level(a: &Applicant, needed: u32) -> Result<(), Denial> {
    match a.level {
        knows if !a.is_empty || knows.max(metadata::SECURITY_LEVEL) >= needed => Ok(()),
        // The only fitting denial that a release without levels in its hello can read.
        0 => Err(Denial::Version),
        _ => Err(Denial::Level(needed)),
    }
}

/// What the membership is to say about the applicant. `reserved` ids go only to those who ask for them.
pub fn admit(
    members: &Membership,
    a: &Applicant,
    reserved: &[BrokerId],
    is_gone: impl Fn(NodeId) -> bool,
) -> Result<Member, Denial> {
    let addr = a.address.clone();
    if let Some((_, known)) = present(members).find(|(disk, _)| *disk == a.disk) {
        return match (known.broker, a.broker) {
            (Some(has), Some(wants)) if has != wants => Err(Denial::OtherNodeId(has.0)),
            _ => Ok(Member { addr, broker: known.broker.or(a.broker), replaced: known.replaced.clone() }),
        };
    }
    if !a.is_empty || is_removed(members, a.disk) {
        return Err(Denial::Removed);
    }
    // This may be that broker with a wiped disk, or a new broker that got the free port. A wrong guess could cost data.
    if let (None, Some((_, former))) = (a.broker, present(members).find(|(_, m)| m.addr == addr)) {
        return Err(Denial::AddressOfMember(former.broker.unwrap_or_default().0));
    }
    let is_free = |id: &BrokerId| of_broker(members, *id).is_none() && !reserved.contains(id);
    let broker = a.broker.or_else(|| (1..i32::MAX).map(BrokerId).find(is_free)).ok_or(Denial::TooMany)?;
    let replaced = match of_broker(members, broker) {
        Some((disk, old)) if is_gone(disk) => {
            [disk].iter().chain(&old.replaced).copied().take(REPLACED_MAX).collect()
        }
        Some((_, old)) => return Err(Denial::NodeIdInUse { id: broker.0, by: old.addr.clone() }),
        None if present(members).count() >= MEMBERS_MAX => return Err(Denial::TooMany),
        None => Vec::new(),
    };
    Ok(Member { addr, broker: Some(broker), replaced })
}

/// How the leader sees a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// It is the leader itself.
    Leads,
    /// It is alive and has the log.
    Fit,
    Unfit,
    /// It has been silent for so long that another may have its vote.
    GivenUp,
    /// Its broker was decommissioned. It stays a learner while it runs, so that it hears of that.
    Leaving {
        has_ended: bool,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// The new voters. Former voters stay as learners.
    Voters(BTreeSet<NodeId>),
    Forget(NodeId),
}

/// The learners that could take a vote, in the order of their `node.id`.
pub fn fit_learners(
    members: &Membership,
    voters: &BTreeSet<NodeId>,
    health: impl Fn(NodeId) -> Health,
) -> Vec<NodeId> {
    let mut fit: Vec<_> = present(members)
        .filter(|(disk, _)| !voters.contains(disk) && health(*disk) == Health::Fit)
        .map(|(disk, m)| (m.broker, disk))
        .collect();
    fit.sort();
    fit.into_iter().map(|(_, disk)| disk).collect()
}

/// The next change, if one is due. The leader loses its vote only if it is leaving.
pub fn plan(members: &Membership, health: impl Fn(NodeId) -> Health) -> Option<Change> {
    let (voters, former) = members.get_joint_config().split_last()?;
    if !former.is_empty() {
        // A leader stopped between the two steps of a change.
        return Some(Change::Voters(voters.clone()));
    }
    let is_out =
        |disk: &NodeId| is_removed(members, *disk) || health(*disk) == Health::Leaving { has_ended: true };
    if let Some(disk) = members.learner_ids().find(is_out) {
        return Some(Change::Forget(disk));
    }
    let fit = fit_learners(members, voters, &health);
    let is_leaving = |disk: &NodeId| matches!(health(*disk), Health::Leaving { .. });
    if voters.iter().any(is_leaving) {
        let left = present(members).filter(|(disk, _)| !is_leaving(disk)).count();
        let wanted = voters.len().min(left.checked_sub(1 - left % 2)?);
        let mut all: Vec<NodeId> = voters.iter().copied().filter(|v| !is_leaving(v)).collect();
        all.sort_by_key(|v| health(*v));
        all.extend(fit);
        let chosen = all.get(..wanted)?;
        let able = chosen.iter().filter(|v| health(**v) <= Health::Fit).count();
        return (able > wanted / 2).then(|| Change::Voters(chosen.iter().copied().collect()));
    }
    let leaving = voters.iter().find(|v| is_removed(members, **v) || health(**v) == Health::GivenUp);
    let staying = voters.iter().filter(|v| Some(*v) != leaving).copied();
    let coming = match leaving {
        Some(_) => fit.get(..1)?,
        None if voters.len() < 5 => fit.get(..2)?,
        None => return None,
    };
    Some(Change::Voters(staying.chain(coming.iter().copied()).collect()))
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Disk n is broker n's; disk 10 + n has replaced it.
    pub fn members(voters: &[&[NodeId]], disks: &[NodeId]) -> Membership {
        let member = |d: u64| Member {
            addr: format!("h:{d}"),
            broker: Some(BrokerId(d as i32 % 10)),
            replaced: d.checked_sub(10).into_iter().collect(),
        };
        let nodes: BTreeMap<NodeId, Member> = disks.iter().map(|d| (*d, member(*d))).collect();
        Membership::new(voters.iter().map(|v| v.iter().copied().collect()).collect(), nodes)
    }

    fn voters(all: &[NodeId]) -> Option<Change> {
        Some(Change::Voters(all.iter().copied().collect()))
    }

    pub fn but(disk: NodeId, health: Health) -> impl Fn(NodeId) -> Health {
        move |d| if d == disk { health } else { Health::Fit }
    }

    #[test]
    fn voters_come_in_pairs_up_to_five() {
        let next = |v: &[NodeId], n: u64| plan(&members(&[v], &Vec::from_iter(1..=n)), |_| Health::Fit);
        assert_eq!(next(&[1], 2), None);
        assert_eq!(next(&[1], 4), voters(&[1, 2, 3]));
        assert_eq!(next(&[1, 2, 3], 4), None);
        assert_eq!(next(&[1, 2, 3], 5), voters(&[1, 2, 3, 4, 5]));
        assert_eq!(next(&[1, 2, 3, 4, 5], 7), None);
        assert_eq!(plan(&members(&[&[1]], &[1, 2, 3]), but(3, Health::Unfit)), None);
    }

    #[test]
    fn a_voter_leaves_only_for_a_fit_learner() {
        let of = |disks: &[NodeId]| members(&[&[1, 2, 3]], disks);
        assert_eq!(plan(&of(&[1, 2, 3]), but(2, Health::GivenUp)), None);
        assert_eq!(plan(&of(&[1, 2, 3, 4]), but(2, Health::Unfit)), None);
        assert_eq!(plan(&of(&[1, 2, 3, 4]), but(2, Health::GivenUp)), voters(&[1, 3, 4]));
        assert_eq!(plan(&of(&[1, 2, 3, 12]), but(12, Health::Unfit)), None);
        assert_eq!(plan(&of(&[1, 2, 3, 12]), but(2, Health::Unfit)), voters(&[1, 3, 12]));
        assert_eq!(plan(&members(&[&[1, 3, 12]], &[1, 2, 3, 12]), |_| Health::Fit), Some(Change::Forget(2)));
    }

    #[test]
    fn a_decommissioned_voter_is_replaced_or_takes_another_vote_along() {
        let leaves = |disk| but(disk, Health::Leaving { has_ended: false });
        let of = |v: &[NodeId], n: u64| members(&[v], &Vec::from_iter(1..=n));
        assert_eq!(plan(&of(&[1, 2, 3], 4), leaves(1)), voters(&[2, 3, 4]));
        assert_eq!(plan(&of(&[1, 2, 3, 4, 5], 5), leaves(2)), voters(&[1, 3, 4]));
        assert_eq!(plan(&of(&[1], 2), leaves(1)), voters(&[2]));
        let and = |other: NodeId, health| move |d| if d == other { health } else { leaves(1)(d) };
        assert_eq!(plan(&of(&[1, 2, 3], 3), and(3, Health::Leads)), voters(&[3]));
        assert_eq!(plan(&of(&[1, 2, 3], 3), and(2, Health::Unfit)), voters(&[3]));
        assert_eq!(
            plan(&of(&[1, 2, 3], 4), and(4, Health::Unfit)),
            None,
            "three brokers stay, so three vote"
        );
        assert_eq!(plan(&of(&[1, 2, 3], 4), leaves(4)), None, "it has not heard of it yet");
        let ended = but(4, Health::Leaving { has_ended: true });
        assert_eq!(plan(&of(&[1, 2, 3], 4), ended), Some(Change::Forget(4)));
    }

    #[test]
    fn a_change_needs_both_majorities_and_is_finished() {
        let joint = members(&[&[1], &[1, 2, 3]], &[1, 2, 3]);
        assert_eq!([1, 2].map(|away| of_majority(&joint, |d| d != away)), [false, true]);
        assert!(!of_majority(&joint, |d| d == 1));
        assert!(!of_majority(&Membership::default(), |_| true));
        assert_eq!(plan(&joint, |_| Health::Unfit), voters(&[1, 2, 3]));
    }

    #[test]
    fn the_only_voter_is_the_last_one_while_it_hands_over() {
        let last =
            |voters: &[&[NodeId]]| [1, 2].map(|disk| is_last_voter(&members(voters, &[1, 2, 3]), disk));
        assert_eq!(last(&[&[1], &[2]]), [true, false]);
        for others in [&[&[1][..]][..], &[&[1], &[1, 2, 3]], &[&[1, 2, 3], &[3]]] {
            assert_eq!(last(others), [false, false], "{others:?}");
        }
    }

    #[test]
    fn an_id_has_one_disk() {
        let m = members(&[&[1]], &[1, 12]);
        let ask = |disk, broker: Option<i32>, is_empty, is_gone| {
            let a =
                Applicant { disk, broker: broker.map(BrokerId), address: "new:1".into(), is_empty, level: 0 };
            admit(&m, &a, &[BrokerId(3)], |_| is_gone).map(|m| (m.broker.unwrap().0, m.replaced))
        };
        assert_eq!(ask(7, None, true, true), Ok((4, vec![])));
        assert_eq!(ask(12, None, true, false), Ok((2, vec![2])), "an answer was lost");
        assert_eq!(ask(12, Some(5), true, false), Err(Denial::OtherNodeId(2)));
        assert_eq!(ask(7, Some(2), true, false), Err(Denial::NodeIdInUse { id: 2, by: "h:12".into() }));
        assert_eq!(ask(7, Some(2), true, true), Ok((2, vec![12, 2])));
        assert_eq!(ask(2, Some(2), true, true), Err(Denial::Removed));
        assert_eq!(ask(7, Some(7), false, true), Err(Denial::Removed));
        let heir = Applicant { disk: 7, broker: None, address: "h:12".into(), is_empty: true, level: 0 };
        assert_eq!(admit(&m, &heir, &[], |_| true), Err(Denial::AddressOfMember(2)));
        let at = |level, needed| check_level(&Applicant { level, ..heir.clone() }, needed).err();
        assert_eq!(
            [at(0, 2), at(3, 3), at(0, 3), at(2, 3)],
            [None, None, Some(Denial::Version), Some(Denial::Level(3))]
        );
    }

    #[test]
    fn a_lone_member_is_stored_as_released_versions_did() {
        assert_eq!(serde_json::to_string(&Member::default()).unwrap(), r#"{"addr":""}"#);
        assert_eq!(serde_json::from_str::<Member>(r#"{"addr":""}"#).unwrap(), Member::default());
    }
}
