//! The "consumer" protocol that members embed in the classic protocol: subscriptions and assignments.
//!
//! Each is a version, then the message in that version; newer versions only add fields. Used for classic members in groups of the
//! consumer protocol, and to find a classic group's topics.

use super::{Parts, Topics};
use bytes::{BufMut, Bytes, BytesMut};
use protocol::message::data::consumer_protocol_assignment::TopicPartition;
use protocol::message::data::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use protocol::primitive::{Reader, Writer};
use protocol::{Message, Str};

pub const PROTOCOL_TYPE: &str = "consumer";
const NEWEST: i16 = 3;

fn decode<M: Message>(b: &Bytes) -> Option<(M, i16)> {
    let mut r = Reader::new(b);
    let version = r.i16().ok().filter(|v| *v >= 0)?;
    Some((M::decode(&mut r, version.min(NEWEST)).ok()?, version))
}

/// What a member subscribes to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub topics: Vec<String>,
    pub owned: Vec<(String, Vec<i32>)>,
    pub rack_id: Option<String>,
    pub version: i16,
}

pub fn subscription(b: &Bytes) -> Option<Subscription> {
    let (s, version): (ConsumerProtocolSubscription, i16) = decode(b)?;
    let owned = s.owned_partitions.into_iter().map(|t| (t.topic.to_string(), t.partitions));
    let mut topics: Vec<String> = s.topics.iter().map(|t| t.to_string()).collect();
    topics.sort_unstable();
    topics.dedup();
    Some(Subscription { topics, owned: owned.collect(), rack_id: s.rack_id.map(|r| r.to_string()), version })
}

/// Partitions by topic id, as far as the topics exist.
pub fn parts(named: impl Iterator<Item = (String, Vec<i32>)>, topics: &Topics) -> Parts {
    Parts::new(named.filter_map(|(name, ps)| Some((topics.by_name(&name)?.0, ps))))
}

/// What a classic member was given, by the topics' names; nothing if it was given nothing yet.
pub fn assigned_by_name(b: &Bytes) -> Option<Vec<(String, Vec<i32>)>> {
    if b.is_empty() {
        return Some(Vec::new());
    }
    let (a, _): (ConsumerProtocolAssignment, i16) = decode(b)?;
    Some(a.assigned_partitions.into_iter().map(|t| (t.topic.to_string(), t.partitions)).collect())
}

/// The same, as far as the topics exist.
pub fn assigned(b: &Bytes, topics: &Topics) -> Option<Parts> {
    Some(parts(assigned_by_name(b)?.into_iter(), topics))
}

/// An assignment in the version that the member's subscription has.
pub fn assignment(p: &Parts, topics: &Topics, version: i16) -> Bytes {
    let version = version.clamp(0, NEWEST);
    let of = |(id, partitions): (&protocol::Uuid, &Vec<i32>)| {
        let topic = Str::from(topics.name(*id)?);
        Some(TopicPartition { topic, partitions: partitions.clone() })
    };
    let a = ConsumerProtocolAssignment {
        assigned_partitions: p.topics().filter_map(of).collect(),
        ..ConsumerProtocolAssignment::default()
    };
    let mut out = BytesMut::new();
    out.put_i16(version);
    a.encode(&mut Writer::new(&mut out, &mut Vec::new()), version);
    out.freeze()
}
