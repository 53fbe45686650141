//! What a request of the table is about: a topic, a group and a transactional id that nothing else uses.
//!
//! Invariant: a scene that is built stays as it is until a request changes it, because its time-outs are minutes long. Those of
//! members that only send heartbeats are the broker's `group.*.session.timeout.ms`.

use super::rows;
use crate::client::requests::{self, commit, produce};
use crate::client::{Client, Membership, Request};
use crate::harness::wait;
use crate::secure::{Acl, On, Op};
use crate::wire::tree::{Tree, codes};
use bytes::Bytes;
use protocol::message::k00_produce::ProduceRequest;
use protocol::message::k10_find_coordinator::FindCoordinatorRequest;
use protocol::message::k22_init_producer_id::InitProducerIdRequest;
use protocol::message::k24_add_partitions_to_txn::request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::message::k25_add_offsets_to_txn::AddOffsetsToTxnRequest;
use protocol::message::k68_consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use protocol::message::k76_share_group_heartbeat::ShareGroupHeartbeatRequest;
use protocol::message::k91_alter_share_group_offsets::request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use protocol::{Str, Uuid};
use std::fmt::Debug;

const TIMEOUT_MS: i32 = 600_000;
/// A UUID in base64, as Java's share consumer makes them.
pub(super) const SHARE_MEMBER: &str = "ShareMemberOfTheScene0";
/// Codes with which Apache Kafka answers while it makes a partition or loads a coordinator.
const NOT_YET: &[i16] = &[3, 5, 6, 14, 15, 16, 51];

/// How much of a scene exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Only its names.
    Nothing,
    /// Only `Scene::acl`.
    Ruled,
    /// The topic has a record, and the group is a share group that starts after it.
    Shared,
    /// That share group has a member, who is assigned the partition.
    ShareMember,
    /// The topic has a record, and the group has an offset in it. All later stages have this, too.
    Stored,
    /// The group has a member of the classic protocol.
    Member,
    /// The group has a member of the consumer protocol, who owns the partition.
    Consumer,
    /// The group is a streams group with a member, and its topology reads the topic.
    StreamsMember,
    /// The transactional id has a producer.
    Producer,
    /// That producer has an open transaction with a record and the group.
    Transaction,
}

#[derive(Clone, Default)]
pub struct Scene {
    pub number: usize,
    /// All names of the scene contain it.
    pub name: String,
    pub topic: Str,
    /// A topic that no stage makes.
    pub new_topic: Str,
    pub group: Str,
    pub id: Str,
    pub topic_id: Uuid,
    pub member: Membership,
    pub producer_id: i64,
    pub producer_epoch: i16,
}

/// Asks until the answer has no error.
fn insist<Q: Request<Response: Debug>>(client: &mut Client, request: &Q) -> Q::Response {
    let answer = wait::until("an answer without an error", crate::client::PATIENCE, || {
        let answer = client.ask(request).map_err(|e| e.to_string())?;
        match codes(&Tree::parse(&format!("{answer:?}"))).into_iter().find(|code| *code != 0) {
            None => Ok(Some(answer)),
            Some(code) if NOT_YET.contains(&code) => Ok(None),
            Some(_) => Err(format!("{answer:?}")),
        }
    });
    answer.unwrap_or_else(|e| panic!("API {} for a scene: {e}", Q::KEY))
}

impl Scene {
    /// A scene of which nothing exists yet. Each scene of a broker needs another number.
    pub fn named(number: usize) -> Scene {
        let name = format!("scene{number:05}");
        Scene {
            number,
            topic: format!("topic-{name}").into(),
            new_topic: format!("topic-{name}-new").into(),
            group: format!("group-{name}").into(),
            id: format!("id-{name}").into(),
            topic_id: Uuid([7; 16]),
            member: Membership { member_id: "nobody".into(), generation: 1 },
            name,
            ..Scene::default()
        }
    }

    /// Makes the scene as a super user.
    pub fn built(mut self, admin: &mut Client, stage: Stage) -> Scene {
        if !matches!(stage, Stage::Nothing | Stage::Ruled) {
            self.topic_id = admin.create_topic(&self.topic, 1, &[]).expect("a topic");
            insist(admin, &produce(&self.topic, 0, requests::batch(&[b"stored"]), -1));
            insist(admin, &self.find(0));
            if matches!(stage, Stage::Shared | Stage::ShareMember) {
                insist(admin, &self.share_start(1));
            } else {
                insist(admin, &commit(&self.group, &self.topic, 1));
            }
        }
        match stage {
            Stage::Nothing | Stage::Stored | Stage::Shared => {}
            Stage::Ruled => {
                admin.create_acls(&[self.acl()]).expect("an ACL");
                crate::wait::until("the ACL is shown", || admin.acls().expect("ACLs").contains(&self.acl()));
            }
            Stage::Member => {
                let assign = |all: &[Str]| vec![(all[0].clone(), Bytes::from_static(b"all"))];
                self.member =
                    admin.join(&self.group, &Membership::default(), TIMEOUT_MS, assign).expect("a member").0;
            }
            Stage::Consumer => {
                let mut heartbeat = self.subscription();
                crate::wait::until("the member owns the partition", || {
                    let answer = insist(admin, &heartbeat);
                    heartbeat.member_epoch = answer.member_epoch;
                    answer.assignment.is_some_and(|a| !a.topic_partitions.is_empty())
                });
            }
            Stage::ShareMember => {
                let mut heartbeat = self.share_subscription();
                crate::wait::until("the member is assigned the partition", || {
                    let answer = insist(admin, &heartbeat);
                    heartbeat.member_epoch = answer.member_epoch;
                    answer.assignment.is_some_and(|a| !a.topic_partitions.is_empty())
                });
            }
            Stage::StreamsMember => drop(insist(admin, &requests::streams_join(&self.group, &self.topic))),
            Stage::Producer | Stage::Transaction => {
                insist(admin, &self.find(1));
                let answer = insist(admin, &self.init());
                (self.producer_id, self.producer_epoch) = (answer.producer_id, answer.producer_epoch);
            }
        }
        if stage == Stage::Transaction {
            insist(admin, &self.add_partition());
            insist(admin, &self.add_group());
            insist(admin, &self.transactional_produce(0));
        }
        self
    }

    /// All that a super user can learn about the scene: the answers to the rows that describe something.
    pub fn state(&self, admin: &mut Client) -> Vec<Tree> {
        let mut rows = rows();
        rows.retain(|row| {
            !row.changes && [1, 9, 15, 29, 32, 48, 50, 61, 65, 69, 77, 89, 90].contains(&row.key)
        });
        let topics = admin.metadata(Some(&[&self.topic, &self.new_topic])).expect("an answer");
        let answers = rows.iter().map(|row| row.ask(admin, self, *row.versions.end()));
        answers.chain([Tree::parse(&format!("{topics:?}"))]).collect()
    }

    /// An ACL for a user who never comes.
    pub fn acl(&self) -> Acl {
        Acl::allow(&self.name, Op::Read, On::Topic(&self.topic))
    }

    /// Key type 0 is the group, 1 the transactional id.
    pub(super) fn find(&self, key_type: i8) -> FindCoordinatorRequest {
        let key = if key_type == 0 { &self.group } else { &self.id };
        FindCoordinatorRequest { key: key.clone(), key_type, coordinator_keys: vec![key.clone()] }
    }

    /// The first heartbeat of a member that wants the topic.
    pub fn subscription(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: "member".into(),
            rebalance_timeout_ms: TIMEOUT_MS,
            subscribed_topic_names: Some(vec![self.topic.clone()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        }
    }

    /// The same for a share group.
    pub(super) fn share_subscription(&self) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: SHARE_MEMBER.into(),
            subscribed_topic_names: Some(vec![self.topic.clone()]),
            ..Default::default()
        }
    }

    pub(super) fn share_start(&self, start_offset: i64) -> AlterShareGroupOffsetsRequest {
        let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset }];
        AlterShareGroupOffsetsRequest {
            group_id: self.group.clone(),
            topics: vec![AlterShareGroupOffsetsRequestTopic { topic_name: self.topic.clone(), partitions }],
        }
    }

    pub(super) fn init(&self) -> InitProducerIdRequest {
        InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        }
    }

    /// What adds the topic to the producer's transaction, in the form of any version.
    pub fn add_partition(&self) -> AddPartitionsToTxnRequest {
        let topics = vec![AddPartitionsToTxnTopic { name: self.topic.clone(), partitions: vec![0] }];
        AddPartitionsToTxnRequest {
            transactions: vec![AddPartitionsToTxnTransaction {
                transactional_id: self.id.clone(),
                producer_id: self.producer_id,
                producer_epoch: self.producer_epoch,
                verify_only: false,
                topics: topics.clone(),
            }],
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.producer_epoch,
            v3_and_below_topics: topics,
        }
    }

    pub(super) fn add_group(&self) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            group_id: self.group.clone(),
        }
    }

    pub(super) fn produce(&self, batch: Bytes) -> ProduceRequest {
        let mut request = produce(&self.topic, 0, batch, -1);
        request.topic_data[0].topic_id = self.topic_id;
        request
    }

    /// One record of the producer's transaction. `Stage::Transaction` has used sequence 0.
    pub fn transactional_produce(&self, sequence: i32) -> ProduceRequest {
        let mut batch = BatchBuilder::new(Codec::None)
            .producer(self.producer_id, self.producer_epoch, sequence)
            .transactional();
        batch.push(NewRecord { timestamp: 1, key: None, value: Some(b"undecided"), headers: &[] });
        ProduceRequest {
            transactional_id: Some(self.id.clone()),
            ..self.produce(batch.finish().expect("a batch"))
        }
    }
}
