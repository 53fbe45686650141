//! The hello that both ends of a connection send first, the proof of the cluster's secret, and who is refused. Pure.
//!
//! The proof is an HMAC over both hellos, each with a nonce, so it is valid for one side of one connection. Under TLS it also
//! covers the session.

use super::tls::Binding;
use crate::members::{self, MEMBERS_MAX};
use crate::types::{LogId, Membership, NodeId, Vote};
use protocol::ids::{BrokerId, Uuid};
use ring::hmac;
use serde::{Deserialize, Serialize};

/// The oldest and the newest version of the peers' protocol that this release speaks.
pub const VERSIONS: (u32, u32) = (1, 1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// To learn who is there, or whether large packets pass.
    #[default]
    Probe,
    /// An empty disk asks for admission.
    Join,
    Control,
    Snapshot,
    /// A connection of the broker itself, not of Raft; the number is its lane.
    Data(u8),
}

/// Whether a broker insists on TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demand {
    #[default]
    No,
    Always,
}

impl Demand {
    /// Whether to go on in clear with the sender of this hello, provided that it proves it.
    pub fn allows_clear(self, other: &Hello) -> bool {
        self == Demand::No && other.tls == Demand::No
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Hello {
    pub versions: (u32, u32),
    /// An empty disk names one only if it will join no other.
    pub cluster: Option<String>,
    /// The disk belongs to no cluster yet.
    pub is_empty: bool,
    pub broker: Option<BrokerId>,
    pub disk: NodeId,
    pub incarnation: Uuid,
    /// `host:port` where others reach the speaker.
    pub address: String,
    pub last_log: Option<LogId>,
    pub purpose: Purpose,
    /// The disk that the caller wants.
    pub to: Option<NodeId>,
    /// The id that this disk has in the caller's cluster. Earlier releases leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_broker: Option<BrokerId>,
    pub nonce: [u8; 16],
    #[serde(default)]
    pub tls: Demand,
    /// From a disk that asks for admission: the highest metadata level that it supports. Releases up to level 2 leave it out.
    #[serde(default)]
    pub level: u32,
    /// From a caller: it can wait for the other's hello until it has proved the secret. In an answer: this hello is blank, and
    /// the real one comes in the verdict. Earlier releases leave it out.
    #[serde(default)]
    pub defers: bool,
}

/// Why a broker is turned away. The text follows "the broker at ADDRESS refuses this one: ".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Denial {
    #[error(
        "the two have different secrets, or belong to different clusters: give all brokers of a cluster the same cluster.secret, \
         and let no proxy between them open TLS"
    )]
    Secret,
    #[error("their releases are too far apart to talk to each other: upgrade one release at a time")]
    Version,
    #[error(
        "it belongs to another cluster ({there}; this broker's is {here}): check the address, the volumes and cluster.id of both"
    )]
    OtherCluster { there: String, here: String },
    #[error("another broker, or another disk, has that address now")]
    NotThere,
    #[error("it has not joined a cluster yet")]
    NoCluster,
    #[error(
        "node.id={id} is in use by the broker at {by}: set another node.id, or stop that broker to replace it"
    )]
    NodeIdInUse { id: i32, by: String },
    #[error("this data folder has joined as node.id={0}: set that id, or empty the folder")]
    OtherNodeId(i32),
    #[error(
        "broker {0} had this peer address: set node.id={0} to take its place, or a new node.id to join beside it"
    )]
    AddressOfMember(i32),
    #[error(
        "this data folder is a clone of the one that broker {id} at {by} runs on: join with an empty folder instead of a copy"
    )]
    Cloned { id: i32, by: String },
    #[error("this disk was removed from the cluster: empty its data folder and join again")]
    Removed,
    #[error(
        "this data folder has lost metadata that it had stored, as an older copy would have: empty it and join again with \
         the same node.id"
    )]
    Outdated,
    #[error("the cluster is at metadata level {0}: remove level.max, or use a newer release")]
    Level(u32),
    #[error("a cluster has at most {MEMBERS_MAX} brokers")]
    TooMany,
}

impl Denial {
    /// The whole message for the user.
    pub fn by(&self, address: &str) -> String {
        format!("the broker at {address} refuses this one: {self}")
    }
}

/// Both hellos as they were sent, the caller's first, and the TLS session that carried them.
pub struct Transcript<'a>(pub &'a [u8], pub &'a [u8], pub Binding);

impl Transcript<'_> {
    /// `said` is empty for the caller and the verdict for the other side, so neither proof passes for the other.
    fn text(&self, said: &[u8]) -> Vec<u8> {
        let mut text = b"lipno peers".to_vec();
        for part in [self.0, self.1, said] {
            text.extend((part.len() as u64).to_be_bytes());
            text.extend(part);
        }
        text.extend(self.2.iter().flatten());
        text
    }

    pub fn proof(&self, secret: &[u8], said: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), &self.text(said))
    }

    pub fn is_proven(&self, secret: &[u8], said: &[u8], proof: &[u8]) -> bool {
        hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, secret), &self.text(said), proof).is_ok()
    }
}

/// Whether to accept a peer that has proved the secret. `members` is committed but may be old, so an unknown disk is let in.
/// `running` is the hello of the process that is currently heard from the peer's disk.
pub fn judge(
    own: &Hello,
    other: &Hello,
    members: &Membership,
    running: Option<&Hello>,
) -> Result<(), Denial> {
    if own.versions.0 > other.versions.1 || other.versions.0 > own.versions.1 {
        return Err(Denial::Version);
    }
    if let (Some(there), Some(here)) = (&own.cluster, &other.cluster)
        && there != here
    {
        return Err(Denial::OtherCluster { there: there.clone(), here: here.clone() });
    }
    if members::is_removed(members, other.disk) {
        return Err(Denial::Removed);
    }
    let is_twin = |h: &&Hello| h.disk == other.disk && h.incarnation != other.incarnation;
    if let Some(first) = [own].into_iter().chain(running).find(is_twin) {
        return Err(Denial::Cloned { id: first.broker.unwrap_or_default().0, by: first.address.clone() });
    }
    if other.to.is_some_and(|disk| disk != own.disk) {
        return Err(Denial::NotThere);
    }
    if other.purpose != Purpose::Join && (own.is_empty || other.is_empty) {
        return Err(Denial::NoCluster);
    }
    Ok(())
}

/// True if a member of another cluster looks for this broker's id at this address, on another disk. Provided that this broker has
/// no other members, it has begun a cluster of its own because its folder was lost.
pub fn is_in_place_of_member(own: &Hello, other: &Hello) -> bool {
    let is_meant = other.to_broker.is_some() && other.to_broker == own.broker;
    is_meant
        && other.purpose == Purpose::Control
        && !other.is_empty
        && other.to.is_some_and(|disk| disk != own.disk)
}

/// True if a peer has an entry that this disk wrote as the leader and has lost. If it kept leading, it would write a second entry
/// with that id. Entries from before its last vote prove nothing, because a later leader may have truncated them.
pub fn is_outdated(disk: NodeId, vote: Vote, last: Option<LogId>, others: Option<LogId>) -> bool {
    others > last && others.is_some_and(|l| l.leader_id.node_id == disk && l.leader_id >= vote.leader_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::tests::members;

    fn hello(disk: NodeId, incarnation: u8) -> Hello {
        Hello {
            versions: VERSIONS,
            cluster: Some("c".into()),
            broker: Some(BrokerId(disk as i32)),
            disk,
            incarnation: Uuid([incarnation; 16]),
            address: format!("h:{incarnation}"),
            ..Hello::default()
        }
    }

    #[test]
    fn each_refusal_has_its_reason() {
        let m = members(&[&[1]], &[1, 2, 13]);
        let judged = |other: Hello| judge(&hello(1, 1), &other, &m, Some(&hello(2, 2))).err();
        assert_eq!(judged(hello(2, 2)), None);
        assert_eq!(judged(hello(7, 7)), None, "it may have joined while this one was away");
        assert_eq!(judged(hello(2, 9)), Some(Denial::Cloned { id: 2, by: "h:2".into() }));
        assert_eq!(judged(hello(1, 9)), Some(Denial::Cloned { id: 1, by: "h:1".into() }));
        assert_eq!(judged(hello(3, 3)), Some(Denial::Removed));
        assert_eq!(judged(Hello { versions: (8, 9), ..hello(2, 2) }), Some(Denial::Version));
        assert_eq!(judged(Hello { to: Some(5), ..hello(2, 2) }), Some(Denial::NotThere));
        let other = Denial::OtherCluster { there: "c".into(), here: "d".into() };
        assert_eq!(judged(Hello { cluster: Some("d".into()), ..hello(2, 2) }), Some(other));
        let empty = |purpose| Hello { is_empty: true, cluster: None, purpose, ..hello(7, 7) };
        assert_eq!(judged(empty(Purpose::Join)), None);
        assert_eq!(judged(empty(Purpose::Data(0))), Some(Denial::NoCluster));
    }

    #[test]
    fn only_a_call_for_this_id_on_another_disk_shows_a_wiped_broker() {
        let call = |id, disk| Hello {
            purpose: Purpose::Control,
            to_broker: Some(BrokerId(id)),
            to: Some(disk),
            ..hello(2, 2)
        };
        let shows = |other| is_in_place_of_member(&hello(1, 1), &other);
        assert_eq!(
            [call(1, 9), call(1, 1), call(3, 9), Hello { to_broker: None, ..call(1, 9) }].map(shows),
            [true, false, false, false]
        );
    }

    #[test]
    fn a_proof_fits_one_secret_one_side_and_one_connection() {
        let proof = Transcript(b"ab", b"c", None).proof(b"secret", b"");
        assert!(Transcript(b"ab", b"c", None).is_proven(b"secret", b"", proof.as_ref()));
        assert!(!Transcript(b"ab", b"c", None).is_proven(b"other", b"", proof.as_ref()));
        assert!(!Transcript(b"ab", b"c", None).is_proven(b"secret", b"null", proof.as_ref()));
        assert!(!Transcript(b"a", b"bc", None).is_proven(b"secret", b"", proof.as_ref()));
    }

    #[test]
    fn a_proof_fits_one_tls_session() {
        let proof = Transcript(b"a", b"b", Some([1; 32])).proof(b"secret", b"");
        let fits = |binding| Transcript(b"a", b"b", binding).is_proven(b"secret", b"", proof.as_ref());
        assert_eq!([Some([1; 32]), Some([2; 32]), None].map(fits), [true, false, false]);
    }

    #[test]
    fn clear_text_needs_the_consent_of_both() {
        let both = [Demand::No, Demand::Always];
        let by = |tls| both.map(|own| own.allows_clear(&Hello { tls, ..hello(2, 2) }));
        assert_eq!(both.map(by), [[true, false], [false, false]]);
    }

    #[test]
    fn a_leader_that_lacks_its_own_entries_is_outdated() {
        let log = |term, by, index| Some(LogId::new(openraft::CommittedLeaderId::new(term, by), index));
        let led = Vote::new_committed(3, 1);
        assert!(is_outdated(1, led, log(3, 1, 8), log(3, 1, 9)));
        assert!(!is_outdated(1, led, log(3, 1, 8), log(3, 1, 8)));
        assert!(!is_outdated(1, led, log(3, 1, 8), log(4, 2, 9)));
        assert!(!is_outdated(1, Vote::new_committed(4, 2), log(3, 1, 8), log(3, 1, 9)));
    }
}
