//! Records of `__consumer_offsets` for groups of the consumer protocol (KIP-848), in Kafka's formats.
//!
//! Keys: 3 the group's epoch, 5 a member, 6 the target's epoch, 7 a member's target, 8 a member's current assignment, 16 a
//! pattern's topics. Key 4, which older Kafka brokers wrote, is redundant. Part of `records`.

use super::records::{KeyValue, decode, versioned};
use crate::groups::consumer::{Change, ClassicFacts, Current, Facts, MemberState, Parts, Resolved};
use bytes::Bytes;
use protocol::message::group_log::consumer_group_current_member_assignment_value::TopicPartitions;
use protocol::message::group_log::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use protocol::message::group_log::consumer_group_target_assignment_member_value::TopicPartition;
use protocol::message::group_log::*;
use protocol::primitive::{DecodeError, Reader};
use protocol::{Message, Str};

const EPOCH: i16 = 3;
const MEMBER: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;

/// A change's form in the log; without a value it is a tombstone.
pub fn record(group: &str, c: &Change) -> KeyValue {
    let group_id = Str::from(group);
    let member_id = |id: &String| Str::from(id);
    match c {
        Change::Epoch(v) => KeyValue {
            key: versioned(EPOCH, &ConsumerGroupMetadataKey { group_id }, 0),
            value: v.map(|(epoch, metadata_hash)| {
                versioned(0, &ConsumerGroupMetadataValue { epoch, metadata_hash }, 0)
            }),
        },
        Change::Member(id, v) => KeyValue {
            key: versioned(MEMBER, &ConsumerGroupMemberMetadataKey { group_id, member_id: member_id(id) }, 0),
            value: v.as_ref().map(|f| versioned(0, &member(f), 0)),
        },
        Change::TargetEpoch(v) => KeyValue {
            key: versioned(TARGET_EPOCH, &ConsumerGroupTargetAssignmentMetadataKey { group_id }, 0),
            value: v.map(|assignment_epoch| {
                let v = ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch };
                versioned(0, &v, 0)
            }),
        },
        Change::Target(id, v) => KeyValue {
            key: versioned(
                TARGET,
                &ConsumerGroupTargetAssignmentMemberKey { group_id, member_id: member_id(id) },
                0,
            ),
            value: v.as_ref().map(|p| {
                let of = |(t, ps): (&protocol::Uuid, &Vec<i32>)| TopicPartition {
                    topic_id: *t,
                    partitions: ps.clone(),
                };
                let topic_partitions = p.topics().map(of).collect();
                versioned(0, &ConsumerGroupTargetAssignmentMemberValue { topic_partitions }, 0)
            }),
        },
        Change::Current(id, v) => KeyValue {
            key: versioned(
                CURRENT,
                &ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id: member_id(id) },
                0,
            ),
            value: v.as_ref().map(|c| versioned(0, &current(c), 0)),
        },
        Change::Regex(pattern, v) => KeyValue {
            key: versioned(
                REGEX,
                &ConsumerGroupRegularExpressionKey { group_id, regular_expression: Str::from(pattern) },
                0,
            ),
            value: v.as_ref().map(|r| {
                let topics = r.topics.iter().map(Str::from).collect();
                let v = ConsumerGroupRegularExpressionValue {
                    topics,
                    version: r.version,
                    timestamp: r.timestamp_ms,
                };
                versioned(0, &v, 0)
            }),
        },
    }
}

fn member(f: &Facts) -> ConsumerGroupMemberMetadataValue {
    let text = |t: &Option<String>| t.as_ref().map(Str::from);
    let protocol = |(name, metadata): &(String, Bytes)| ClassicProtocol {
        name: Str::from(name),
        metadata: metadata.clone(),
    };
    ConsumerGroupMemberMetadataValue {
        instance_id: text(&f.instance_id),
        rack_id: text(&f.rack_id),
        client_id: Str::from(&f.client_id),
        client_host: Str::from(&f.client_host),
        subscribed_topic_names: f.topics.iter().map(Str::from).collect(),
        subscribed_topic_regex: text(&f.regex),
        rebalance_timeout_ms: f.rebalance_timeout_ms,
        server_assignor: text(&f.assignor),
        classic_member_metadata: f.classic.as_ref().map(|c| ClassicMemberMetadata {
            session_timeout_ms: c.session_timeout_ms,
            supported_protocols: c.protocols.iter().map(protocol).collect(),
        }),
    }
}

fn current(c: &Current) -> ConsumerGroupCurrentMemberAssignmentValue {
    let parts = |p: &Parts| {
        let of =
            |(t, ps): (&protocol::Uuid, &Vec<i32>)| TopicPartitions { topic_id: *t, partitions: ps.clone() };
        p.topics().map(of).collect()
    };
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: c.epoch,
        previous_member_epoch: c.previous_epoch,
        state: c.state.id(),
        assigned_partitions: parts(&c.assigned),
        partitions_pending_revocation: parts(&c.revoking),
    }
}

/// Reads a record whose key begins with `kind`; `None` for a kind that is ignored.
pub fn parse(
    kind: i16,
    key: &mut Reader<'_>,
    value: Option<&Bytes>,
) -> Result<Option<(String, Change)>, DecodeError> {
    fn of<M: Message>(value: Option<&Bytes>) -> Result<Option<M>, DecodeError> {
        Ok(value.map(|v| decode::<M>(v, 0)).transpose()?.map(|(m, _)| m))
    }
    let (group, change) = match kind {
        EPOCH => {
            let k = ConsumerGroupMetadataKey::decode(key, 0)?;
            let v = of::<ConsumerGroupMetadataValue>(value)?;
            (k.group_id, Change::Epoch(v.map(|v| (v.epoch, v.metadata_hash))))
        }
        MEMBER => {
            let k = ConsumerGroupMemberMetadataKey::decode(key, 0)?;
            let v = of::<ConsumerGroupMemberMetadataValue>(value)?;
            (k.group_id, Change::Member(k.member_id.to_string(), v.map(|v| Box::new(facts(v)))))
        }
        TARGET_EPOCH => {
            let k = ConsumerGroupTargetAssignmentMetadataKey::decode(key, 0)?;
            let v = of::<ConsumerGroupTargetAssignmentMetadataValue>(value)?;
            (k.group_id, Change::TargetEpoch(v.map(|v| v.assignment_epoch)))
        }
        TARGET => {
            let k = ConsumerGroupTargetAssignmentMemberKey::decode(key, 0)?;
            let v = of::<ConsumerGroupTargetAssignmentMemberValue>(value)?;
            let parts = |v: ConsumerGroupTargetAssignmentMemberValue| {
                Parts::new(v.topic_partitions.into_iter().map(|t| (t.topic_id, t.partitions)))
            };
            (k.group_id, Change::Target(k.member_id.to_string(), v.map(parts)))
        }
        CURRENT => {
            let k = ConsumerGroupCurrentMemberAssignmentKey::decode(key, 0)?;
            let v = of::<ConsumerGroupCurrentMemberAssignmentValue>(value)?;
            let parts =
                |all: Vec<TopicPartitions>| Parts::new(all.into_iter().map(|t| (t.topic_id, t.partitions)));
            let current = |v: ConsumerGroupCurrentMemberAssignmentValue| Current {
                epoch: v.member_epoch,
                previous_epoch: v.previous_member_epoch,
                // A state of a newer version: the member is brought to its target from what it has.
                state: MemberState::of_id(v.state).unwrap_or(MemberState::Unreleased),
                assigned: parts(v.assigned_partitions),
                revoking: parts(v.partitions_pending_revocation),
            };
            (k.group_id, Change::Current(k.member_id.to_string(), v.map(current)))
        }
        REGEX => {
            let k = ConsumerGroupRegularExpressionKey::decode(key, 0)?;
            let v = of::<ConsumerGroupRegularExpressionValue>(value)?;
            let resolved = |v: ConsumerGroupRegularExpressionValue| Resolved {
                topics: v.topics.iter().map(|t| t.to_string()).collect(),
                version: v.version,
                timestamp_ms: v.timestamp,
            };
            (k.group_id, Change::Regex(k.regular_expression.to_string(), v.map(resolved)))
        }
        _ => return Ok(None),
    };
    Ok(Some((group.to_string(), change)))
}

fn facts(v: ConsumerGroupMemberMetadataValue) -> Facts {
    let text = |t: Option<Str>| t.map(|t| t.to_string());
    let classic = |c: ClassicMemberMetadata| ClassicFacts {
        session_timeout_ms: c.session_timeout_ms,
        protocols: c.supported_protocols.into_iter().map(|p| (p.name.to_string(), p.metadata)).collect(),
    };
    Facts {
        instance_id: text(v.instance_id),
        rack_id: text(v.rack_id),
        client_id: v.client_id.to_string(),
        client_host: v.client_host.to_string(),
        topics: v.subscribed_topic_names.iter().map(|t| t.to_string()).collect(),
        regex: text(v.subscribed_topic_regex).filter(|r| !r.is_empty()),
        rebalance_timeout_ms: v.rebalance_timeout_ms,
        assignor: text(v.server_assignor),
        classic: v.classic_member_metadata.map(classic),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::coordinator::{Entry, records};
    use protocol::Uuid;

    #[test]
    fn changes_come_back_as_they_went() {
        let parts = Parts::new([(Uuid([7; 16]), vec![0, 2])].into_iter());
        let facts = Facts {
            instance_id: Some("i".into()),
            rack_id: Some("r".into()),
            client_id: "c".into(),
            client_host: "/1.2.3.4".into(),
            topics: vec!["t".into()],
            regex: Some("a.*".into()),
            rebalance_timeout_ms: 5,
            assignor: Some("range".into()),
            classic: Some(ClassicFacts {
                session_timeout_ms: 9,
                protocols: vec![("range".into(), Bytes::from_static(b"m"))],
            }),
        };
        let current = Current {
            epoch: 4,
            previous_epoch: 3,
            state: MemberState::Unrevoked,
            assigned: parts.clone(),
            revoking: Parts::new([(Uuid([8; 16]), vec![1])].into_iter()),
        };
        let resolved = Resolved { topics: vec!["ab".into()], version: 2, timestamp_ms: 3 };
        for c in [
            Change::Epoch(Some((4, -1))),
            Change::Epoch(None),
            Change::Member("m".into(), Some(Box::new(Facts { classic: None, ..facts.clone() }))),
            Change::Member("m".into(), Some(Box::new(facts))),
            Change::TargetEpoch(Some(4)),
            Change::Target("m".into(), Some(parts)),
            Change::Current("m".into(), Some(current)),
            Change::Current("m".into(), None),
            Change::Regex("a.*".into(), Some(resolved)),
        ] {
            let KeyValue { key, value } = record("g", &c);
            let back = records::parse(&key, value.as_ref()).unwrap();
            assert_eq!(back, Entry::Consumer { group: "g".into(), change: c });
        }
    }

    #[test]
    fn golden_bytes_of_an_epoch() {
        let KeyValue { key, value } = record("g", &Change::Epoch(Some((7, 9))));
        assert_eq!(key[..], [0, 3, 0, 1, b'g']);
        // A flexible value: its hash is a tagged field.
        assert_eq!(value.unwrap()[..], [0, 0, 0, 0, 0, 7, 1, 0, 8, 0, 0, 0, 0, 0, 0, 0, 9]);
    }
}
