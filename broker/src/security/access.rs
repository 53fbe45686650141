//! The only way from a handler to topics, and the place where it says what it wants of groups, transactions and the
//! cluster.
//!
//! Invariants: a name is judged before it is looked up, so a refusal does not tell whether it exists; an id is no secret
//! and is looked up first. tests/tidy.rs keeps handlers from going around this. Made by `Head::access`.

use crate::topics::{TopicEntry, Topics};
use protocol::ErrorCode;
use protocol::ids::TopicId;
use std::sync::Arc;

/// Kafka's ACL operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    TwoPhaseCommit,
}

/// Kafka's types of resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Topic,
    Group,
    TransactionalId,
    Cluster,
}

/// What the sender of one request may do. An `Err` is the code to answer with.
#[derive(Clone, Copy)]
pub struct Access<'a> {
    topics: &'a Topics,
}

impl<'a> Access<'a> {
    pub fn new(topics: &'a Topics) -> Access<'a> {
        Access { topics }
    }

    /// The one decision. Without an authorizer everybody may do everything, as in Kafka.
    fn judge(&self, _op: Op, _kind: Kind, _name: &str) -> Result<(), ErrorCode> {
        Ok(())
    }

    /// UNKNOWN_TOPIC_OR_PARTITION if the cluster has no such topic.
    pub fn topic(&self, op: Op, name: &str) -> Result<Arc<TopicEntry>, ErrorCode> {
        self.topic_name(op, name)?;
        self.topics.by_name(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// UNKNOWN_TOPIC_ID if the cluster has no such topic.
    pub fn topic_by_id(&self, op: Op, id: TopicId) -> Result<Arc<TopicEntry>, ErrorCode> {
        let topic = self.topics.by_id(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        self.topic_name(op, &topic.name)?;
        Ok(topic)
    }

    /// The topics on which `op` is allowed, in the order of their ids.
    pub fn topics(&self, op: Op) -> impl Iterator<Item = Arc<TopicEntry>> + use<> {
        let mut all = self.topics.all();
        all.retain(|t| self.topic_name(op, &t.name).is_ok());
        all.sort_unstable_by_key(|t| t.id);
        all.into_iter()
    }

    /// The right alone, for a topic that need not exist.
    pub fn topic_name(&self, op: Op, name: &str) -> Result<(), ErrorCode> {
        self.judge(op, Kind::Topic, name)
    }

    pub fn group(&self, op: Op, id: &str) -> Result<(), ErrorCode> {
        self.judge(op, Kind::Group, id)
    }

    pub fn transactional_id(&self, op: Op, id: &str) -> Result<(), ErrorCode> {
        self.judge(op, Kind::TransactionalId, id)
    }

    pub fn cluster(&self, op: Op) -> Result<(), ErrorCode> {
        self.judge(op, Kind::Cluster, "kafka-cluster")
    }
}
