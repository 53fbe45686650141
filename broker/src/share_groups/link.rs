//! What share groups need of other brokers: the coordinator loads and stores a partition's state, the leader of a dead-letter topic
//! appends, and leaders tell their ends and resume waiting letters. If that broker is this one, no frame is made.
//!
//! ```text
//! request: length i32, key ff fe, correlation i32, operation i8, ShareSnapshotKey, ShareSnapshotValue or a batch
//! answer:  length i32, correlation i32, error code i16, after a load ShareSnapshotValue
//! ```

use super::{LendingKey, ShareGroups, letters};
use crate::broker::Broker;
use crate::groups::Request;
use crate::groups::journaled::{self, Answer, Call, ShareCall};
use bytes::{BufMut, Bytes, BytesMut};
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use protocol::message::k02_list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::message::k02_list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use protocol::message::share_log::{ShareSnapshotKey, ShareSnapshotValue};
use protocol::primitive::{DecodeError, Reader, Writer};
use protocol::{ErrorCode, Message, Str};
use rules::coordinator::route::{OFFSETS_TOPIC, coordinator_of};
use rules::groups::share::{Place, ShareState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// No API has this key.
pub const KEY: [u8; 2] = [0xff, 0xfe];
const LOAD: u8 = 0;
const STORE: u8 = 1;
const APPEND: u8 = 2;
const RESUME: u8 = 3;
/// A state may be written again, so a coordinator that hangs is given up early.
const STATE_WAIT: Duration = Duration::from_secs(2);
const APPEND_WAIT: Duration = Duration::from_secs(30);

fn put(bytes: &mut BytesMut, message: &impl Message) {
    message.encode(&mut Writer::new(bytes, &mut Vec::new()), 0);
}

fn body(operation: u8, group: &str, place: Place) -> BytesMut {
    let mut body = BytesMut::from(&[operation][..]);
    put(
        &mut body,
        &ShareSnapshotKey { group_id: group.into(), topic_id: place.topic, partition: place.partition },
    );
    body
}

/// The answer after its error code.
async fn call(broker: &Broker, to: BrokerId, body: &[u8], wait: Duration) -> Result<Bytes, ErrorCode> {
    // Below that level the other broker may be of a release that would close the connection.
    if broker.metadata.image().level < metadata::GROUPS_LEVEL {
        return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    }

    let answer =
        broker.calls.ask_under(KEY, to, body, wait).await.map_err(|_| ErrorCode::NETWORK_EXCEPTION)?;
    match ErrorCode(Reader::new(&answer).i16().map_err(|_| ErrorCode::NETWORK_EXCEPTION)?) {
        ErrorCode::NONE => Ok(answer.slice(2..)),
        code => Err(code),
    }
}

async fn at_coordinator(
    broker: &Broker,
    operation: u8,
    group: &str,
    place: Place,
    state: ShareState,
) -> Result<Option<ShareState>, ErrorCode> {
    let id = TopicPartition { topic: TopicId(place.topic), partition: PartitionIndex(place.partition) };
    if broker.metadata.image().partition(id).is_some_and(|known| known.leader_epoch.0 > state.leader_epoch) {
        return Err(ErrorCode::FENCED_LEADER_EPOCH);
    }

    let call = match operation {
        LOAD => ShareCall::Load { place, holder: state.holder, leader_epoch: state.leader_epoch },
        _ => ShareCall::Store { place, state },
    };
    let request = Request::Journaled { group: group.to_string(), call: Box::new(Call::Share(call)) };
    match journaled::ask(broker, request, usize::MAX).await.map_err(|failure| failure.code)? {
        Answer::Loaded(state) => Ok(Some(state)),
        _ => Ok(None),
    }
}

async fn to_coordinator(
    broker: &Broker,
    operation: u8,
    key: &LendingKey,
    state: ShareState,
) -> Result<Option<ShareState>, ErrorCode> {
    let image = broker.metadata.image();
    image.topic(OFFSETS_TOPIC).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
    let (_, to) =
        coordinator_of(&image, OFFSETS_TOPIC, &key.group).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
    if to == broker.me {
        return at_coordinator(broker, operation, &key.group, key.place, state).await;
    }

    let mut body = body(operation, &key.group, key.place);
    put(&mut body, &state.snapshot());
    let answer = call(broker, to, &body, STATE_WAIT).await?;
    let loaded = ShareSnapshotValue::decode(&mut Reader::new(&answer), 0).ok();
    Ok(loaded.as_ref().map(ShareState::of_snapshot))
}

pub(super) async fn load(
    broker: &Broker,
    key: &LendingKey,
    holder: i32,
    leader_epoch: i32,
) -> Result<ShareState, ErrorCode> {
    let asking = ShareState { holder, leader_epoch, ..ShareState::starting_at(-1) };
    to_coordinator(broker, LOAD, key, asking).await?.ok_or(ErrorCode::NETWORK_EXCEPTION)
}

pub(super) async fn store(broker: &Broker, key: &LendingKey, state: ShareState) -> Result<(), ErrorCode> {
    to_coordinator(broker, STORE, key, state).await.map(drop)
}

/// The high watermarks of those partitions whose leaders answer.
pub async fn ends(broker: &Broker, places: Vec<Place>) -> BTreeMap<Place, i64> {
    let mut by_leader: BTreeMap<BrokerId, BTreeMap<Str, Vec<Place>>> = BTreeMap::new();
    let mut ends = BTreeMap::new();
    for place in places {
        let Some(topic) = broker.topics.by_id(TopicId(place.topic)) else { continue };
        match (topic.led(place.partition), topic.leader(place.partition)) {
            (Ok(replica), _) => drop(ends.insert(place, replica.ends().high_watermark)),
            (_, Some((leader, _))) => {
                by_leader.entry(leader).or_default().entry(Str::from(&*topic.name)).or_default().push(place)
            }
            _ => {}
        }
    }

    let asked = by_leader
        .into_iter()
        .filter(|(leader, _)| *leader != broker.me)
        .map(|(leader, topics)| ends_at(broker, leader, topics));
    ends.extend(futures::future::join_all(asked).await.into_iter().flatten());
    ends
}

async fn ends_at(broker: &Broker, leader: BrokerId, topics: BTreeMap<Str, Vec<Place>>) -> Vec<(Place, i64)> {
    let latest = |place: &Place| ListOffsetsPartition {
        partition_index: place.partition,
        current_leader_epoch: -1,
        timestamp: -1,
    };
    let asked = topics.iter().map(|(name, places)| ListOffsetsTopic {
        name: name.clone(),
        partitions: places.iter().map(latest).collect(),
    });
    let request = ListOffsetsRequest { replica_id: -1, topics: asked.collect(), ..Default::default() };
    let Ok(response) = broker.calls.call::<_, ListOffsetsResponse>(leader, 2, 7, &request, STATE_WAIT).await
    else {
        return Vec::new();
    };

    let mut ends = Vec::new();
    for answered in &response.topics {
        let Some(Place { topic, .. }) = topics.get(&answered.name).and_then(|places| places.first()) else {
            continue;
        };
        let known = answered.partitions.iter().filter(|partition| partition.error_code == 0);
        ends.extend(known.map(|partition| {
            (Place { topic: *topic, partition: partition.partition_index }, partition.offset)
        }));
    }
    ends
}

/// Appends dead letters at the leader `to`.
pub(super) async fn append(
    broker: &Broker,
    to: BrokerId,
    place: Place,
    batch: Bytes,
) -> Result<(), ErrorCode> {
    if to == broker.me {
        return letters::append(broker, place, batch).await;
    }

    let mut body = body(APPEND, "", place);
    body.put_slice(&batch);
    call(broker, to, &body, APPEND_WAIT).await.map(drop)
}

/// Has the partition's leader write the group's waiting dead letters.
pub(super) async fn resume(broker: &Arc<Broker>, group: &str, place: Place) -> Result<(), ErrorCode> {
    let topic = broker.topics.by_id(TopicId(place.topic)).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
    let (to, _) = topic.leader(place.partition).ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
    if to == broker.me {
        return ShareGroups::resume(broker, group, place);
    }

    call(broker, to, &body(RESUME, group, place), STATE_WAIT).await.map(drop)
}

async fn serve(broker: &Arc<Broker>, request: &Bytes) -> Result<Option<ShareState>, ErrorCode> {
    let unreadable = |_: DecodeError| ErrorCode::INVALID_REQUEST;
    let mut reader = Reader::new(request);
    let operation = reader.i8().map_err(unreadable)? as u8;
    let key = ShareSnapshotKey::decode(&mut reader, 0).map_err(unreadable)?;
    let place = Place { topic: key.topic_id, partition: key.partition };

    match operation {
        APPEND => letters::append(broker, place, request.slice(reader.position()..)).await.map(|()| None),
        RESUME => ShareGroups::resume(broker, &key.group_id, place).map(|()| None),
        LOAD | STORE => {
            let state =
                ShareState::of_snapshot(&ShareSnapshotValue::decode(&mut reader, 0).map_err(unreadable)?);
            at_coordinator(broker, operation, &key.group_id, place, state).await
        }
        _ => Err(ErrorCode::UNSUPPORTED_VERSION),
    }
}

/// Answers another broker. Both bodies begin after the correlation id.
pub async fn answer(broker: Arc<Broker>, request: Bytes) -> Bytes {
    let served = serve(&broker, &request).await;

    let mut answer = BytesMut::new();
    answer.put_i16(served.as_ref().err().map_or(0, |code| code.0));
    served.iter().flatten().for_each(|state| put(&mut answer, &state.snapshot()));
    answer.freeze()
}
