//! Records of `__consumer_offsets` for share groups and streams groups. Part of `records`.
//!
//! Their key types are Lipno's own, from 10,000 on, which Kafka's tools skip. A key has the group's name, and a member's id or a
//! partition. A value has a version, and then a partition's state as Kafka's `ShareSnapshotValue`, or anything else as JSON.

use super::records::{KeyValue, decode, versioned};
use crate::groups::journal::{Record, RecordKey, RecordValue};
use crate::groups::share::{Place, ShareState};
use bytes::Bytes;
use protocol::message::group_log::{ShareGroupMemberMetadataKey, ShareGroupMetadataKey};
use protocol::message::share_log::ShareSnapshotKey;
use protocol::primitive::{DecodeError, Reader};
use protocol::{Message, Str};
use serde::Serialize;
use serde::de::DeserializeOwned;

const SHARE_GROUP: i16 = 10_000;
const SHARE_MEMBER: i16 = 10_001;
const SHARE_STATE: i16 = 10_002;
const STREAMS_GROUP: i16 = 10_003;
const TOPOLOGY: i16 = 10_004;
const STREAMS_MEMBER: i16 = 10_005;
const VERSION: [u8; 2] = [0, 0];

fn json(value: &impl Serialize) -> serde_json::Result<Bytes> {
    let mut bytes = VERSION.to_vec();
    serde_json::to_writer(&mut bytes, value)?;
    Ok(bytes.into())
}

fn of_json<V: DeserializeOwned>(bytes: &Bytes) -> Result<V, DecodeError> {
    let version = Reader::new(bytes).i16()?;
    let text = bytes.strip_prefix(&VERSION).ok_or(DecodeError::BadVersion(version))?;
    serde_json::from_slice(text).map_err(|_| DecodeError::BadLength)
}

pub fn record(group: &str, record: &Record) -> serde_json::Result<KeyValue> {
    let group_id = || Str::from(group);
    let of_group = |kind| versioned(kind, &ShareGroupMetadataKey { group_id: group_id() }, 0);
    let of_member = |kind, id: &String| {
        versioned(kind, &ShareGroupMemberMetadataKey { group_id: group_id(), member_id: id.into() }, 0)
    };

    let key = match &record.key {
        RecordKey::Classic => return Ok(super::records::group(group, None)),
        RecordKey::ShareGroup => of_group(SHARE_GROUP),
        RecordKey::ShareMember(id) => of_member(SHARE_MEMBER, id),
        RecordKey::ShareState(Place { topic, partition }) => versioned(
            SHARE_STATE,
            &ShareSnapshotKey { group_id: group_id(), topic_id: *topic, partition: *partition },
            0,
        ),
        RecordKey::StreamsGroup => of_group(STREAMS_GROUP),
        RecordKey::Topology => of_group(TOPOLOGY),
        RecordKey::StreamsMember(id) => of_member(STREAMS_MEMBER, id),
    };
    let value = record.value.as_ref().map(|value| match value {
        RecordValue::Epochs(epochs) => json(epochs),
        RecordValue::ShareMember(member) => json(member),
        RecordValue::ShareState(state) => Ok(versioned(0, &state.snapshot(), 0)),
        RecordValue::Topology(topology) => json(&**topology),
        RecordValue::StreamsMember(member) => json(member),
    });
    Ok(KeyValue { key, value: value.transpose()? })
}

/// The group and the record; `None` for a key of another type. `key` stands after the type.
pub(super) fn parse(
    kind: i16,
    key: &mut Reader<'_>,
    value: Option<&Bytes>,
) -> Result<Option<(String, Record)>, DecodeError> {
    let (group, key) = match kind {
        SHARE_GROUP => (ShareGroupMetadataKey::decode(key, 0)?.group_id, RecordKey::ShareGroup),
        STREAMS_GROUP => (ShareGroupMetadataKey::decode(key, 0)?.group_id, RecordKey::StreamsGroup),
        TOPOLOGY => (ShareGroupMetadataKey::decode(key, 0)?.group_id, RecordKey::Topology),
        SHARE_MEMBER | STREAMS_MEMBER => {
            let key = ShareGroupMemberMetadataKey::decode(key, 0)?;
            let of_member =
                if kind == SHARE_MEMBER { RecordKey::ShareMember } else { RecordKey::StreamsMember };
            (key.group_id, of_member(key.member_id.to_string()))
        }
        SHARE_STATE => {
            let key = ShareSnapshotKey::decode(key, 0)?;
            (key.group_id, RecordKey::ShareState(Place { topic: key.topic_id, partition: key.partition }))
        }
        _ => return Ok(None),
    };

    let read = |bytes: &Bytes| match kind {
        SHARE_MEMBER => of_json(bytes).map(RecordValue::ShareMember),
        SHARE_STATE => {
            decode(bytes, 0).map(|(snapshot, _)| RecordValue::ShareState(ShareState::of_snapshot(&snapshot)))
        }
        TOPOLOGY => of_json(bytes).map(|topology| RecordValue::Topology(std::sync::Arc::new(topology))),
        STREAMS_MEMBER => of_json(bytes).map(RecordValue::StreamsMember),
        _ => of_json(bytes).map(RecordValue::Epochs),
    };
    Ok(Some((group.to_string(), Record { key, value: value.map(read).transpose()? })))
}
