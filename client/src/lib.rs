//! The project's one Kafka client, for the commands, imports, mirrors and `lipno-sql`.
//!
//! - `Client` finds leaders and coordinators, and asks again while they change. A `Transport` carries its requests: `Sockets` to
//!   the brokers' listeners, or the caller's own way through the HTTP port or inside a broker.
//! - `topics`, `configs`, `quotas` and `groups` add the administrative calls to `Client`.
//! - A `Batcher` gathers records, and a `Producer` sends them, also in transactions.
//! - A `Consumer` reads partitions, and a `Member` gets them from a group.
//! - A `Source` reads another cluster for a mirror.
//!
//! Invariants:
//! - A request is sent again only if that changes nothing, or if the broker knows it by its sequence number.
//! - No topic is created by looking at it.

mod batcher;
mod calls;
mod client;
mod configs;
mod consumer;
mod error;
mod groups;
mod login;
mod member;
mod newer_groups;
mod producer;
mod quotas;
mod sockets;
pub mod source;
mod topics;

pub use batcher::{Batch, Batcher, Place, partition_of};
pub use client::{Client, Destination, Transport};
pub use configs::{Config, ConfigSource, Resource};
pub use consumer::{Consumed, Consumer, Fetched};
pub use error::ClientError;
pub use groups::{Group, GroupMember, ListedGroup};
pub use login::{Login, Mechanism, Sasl, Tokens};
pub use member::Member;
pub use producer::Producer;
pub use quotas::{Quota, QuotaEntity};
pub use sockets::{Address, Security, Sockets};
pub use topics::{Bound, Broker, Cluster, Isolation, NewTopic, Offsets, Partition, Topic, TopicPartition};
