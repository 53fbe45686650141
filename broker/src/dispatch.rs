//! One match: API key -> handler.
//!
//! Invariants: key and version are checked before the body is decoded; what is not served closes the connection,
//! as Kafka does, except that ApiVersions of an unknown version is answered. Called by the connection.

use crate::broker::Broker;
use crate::flow;
use crate::handler::*;
use crate::limits;
use crate::net::connection::Peer;
use crate::net::out::{Answer, Out, Slices};
use crate::security::{Access, Who, apis};
use bytes::Bytes;
use protocol::api::{self, Api};
use protocol::ids::BrokerId;
use protocol::primitive::Reader;
use protocol::{Message, Str};
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The head of a request.
#[derive(Clone, Debug)]
pub struct Head {
    pub api: Api,
    pub version: i16,
    pub correlation: i32,
    pub client_id: Option<Str>,
    pub address: std::net::SocketAddr,
    pub listener: usize,
    /// The broker that sent it, as the hello of the peer port proved; `None` for a client.
    pub from: Option<BrokerId>,
    pub who: Arc<Who>,
    pub started: Started,
}

/// When a request arrived, for its metric.
#[derive(Clone, Copy, Debug)]
pub struct Started {
    key: i16,
    at: std::time::Instant,
}

impl Started {
    pub fn done(&self, broker: &Broker) {
        broker.metrics.answered(self.key, self.at.elapsed());
    }
}

/// What became of a request.
pub enum Step {
    /// The answer is in the stream already.
    Written,
    /// There is no answer (acks=0).
    Nothing,
    Ready(Answer),
    Produce(Box<k00_produce::PendingProduce>),
    Fetch(Box<k01_fetch::ParkedFetch>),
    /// Handle the same frame again when the mailbox says so.
    Retry,
    Slow(Pin<Box<dyn Future<Output = Answer> + Send>>, Started),
}

impl Head {
    /// What the sender of this request may do.
    pub fn access<'a>(&'a self, broker: &'a Broker) -> Access<'a> {
        let access = Access::new(broker, &self.who, self.api.name);
        // The other broker has recorded what its client did.
        if self.from.is_some() { access.quiet() } else { access }
    }

    pub fn header_version(&self) -> i16 {
        self.api.response_header_version(self.version)
    }

    pub fn answer<M: Message>(&self, m: &M) -> Answer {
        Answer::encode(self.correlation, self.header_version(), m, self.version, Slices::new())
    }

    /// A copy for later: it holds nothing of the frame, whose buffer others need.
    pub fn kept(&self) -> Head {
        Head { client_id: None, ..self.clone() }
    }
}

/// Handles one frame. `out` is given when nothing waits before this request, so that it may answer in place.
pub fn dispatch(
    broker: &Arc<Broker>,
    peer: &Peer,
    number: u64,
    frame: &Bytes,
    out: Option<&mut Out>,
) -> Result<Step, String> {
    let at = broker.clock.instant_now();
    let mut r = Reader::new(frame);
    let key = r.i16().map_err(|e| e.to_string())?;
    let version = r.i16().map_err(|e| e.to_string())?;
    let Some(api) = api::served(key) else { return Err(format!("API key {key} is not supported")) };
    if !api.supports(version) {
        if key == 18 {
            return Ok(Step::Ready(k18_api_versions::unsupported(frame)));
        }
        return Err(format!("{} version {version} is not supported ({}-{})", api.name, api.min, api.max));
    }
    let started = Started { key, at };
    flow!("produce.4");
    match key {
        0 | 1 => {
            let mut r = Reader::new(frame);
            let head = head(api, version, peer, started, &mut r)?;
            match key {
                0 => k00_produce::handle(broker, peer, number, &head, &mut r, out),
                _ => k01_fetch::handle(broker, peer, &head, &mut r, out),
            }
        }
        _ => {
            // The handler's future may live long: it must not hold the buffer that the next frames are read into.
            let own =
                if frame.len() <= OWN_FRAME_MAX { Bytes::copy_from_slice(frame) } else { frame.clone() };
            let mut r = Reader::new(&own);
            let head = head(api, version, peer, started, &mut r)?;
            let is_audited = broker.audit.is_on() && apis::administers(key) && peer.from.is_none();
            Ok(match dispatch_slow(broker, head, &mut r)? {
                Step::Slow(handler, _) if is_audited => {
                    Step::Slow(Box::pin(audited(broker.clone(), handler)), started)
                }
                step => step,
            })
        }
    }
}

/// Bounds the handlers that go on without their connection.
static AUDITED: Semaphore = Semaphore::const_new(256);

/// Runs a handler to its end. Otherwise a client that hangs up at once would make a change that the audit log lacks.
async fn audited(broker: Arc<Broker>, handler: Pin<Box<dyn Future<Output = Answer> + Send>>) -> Answer {
    let place = AUDITED.acquire().await;
    broker.audit.room().await;
    let task = tokio::spawn(async move {
        let _place = place;
        handler.await
    });
    match task.await {
        Ok(answer) => answer,
        Err(e) if e.is_panic() => std::panic::resume_unwind(e.into_panic()),
        // Only the end of the runtime cancels it, and that ends the connection, too.
        Err(_) => std::future::pending().await,
    }
}

/// A frame up to this size is copied for a handler that may wait.
const OWN_FRAME_MAX: usize = 16 * 1024;

fn head(api: Api, version: i16, peer: &Peer, started: Started, r: &mut Reader<'_>) -> Result<Head, String> {
    let header = api.read_header(r, version).map_err(|e| format!("request header: {e}"))?;
    Ok(Head {
        api,
        version,
        correlation: header.correlation_id,
        client_id: header.client_id,
        address: peer.address,
        listener: peer.listener,
        from: peer.from,
        who: peer.who.clone(),
        started,
    })
}

/// Each with the number of items that its answer grows with.
fn dispatch_slow(broker: &Arc<Broker>, h: Head, r: &mut Reader<'_>) -> Result<Step, String> {
    let b = broker;
    match h.api.key {
        2 => {
            slow(b, h, r, k02_list_offsets::handle, |q| q.topics.iter().map(|t| 1 + t.partitions.len()).sum())
        }
        3 => slow(b, h, r, k03_metadata::handle, |q| q.topics.as_ref().map_or(0, Vec::len)),
        8 => slow(b, h, r, k08_offset_commit::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partitions.len()).sum()
        }),
        9 => slow(b, h, r, k09_offset_fetch::handle, k09_offset_fetch::items),
        10 => slow(b, h, r, k10_find_coordinator::handle, |q| q.coordinator_keys.len()),
        11 => slow(b, h, r, k11_join_group::handle, |q| q.protocols.len()),
        12 => slow(b, h, r, k12_heartbeat::handle, |_| 0),
        13 => slow(b, h, r, k13_leave_group::handle, |q| q.members.len()),
        14 => slow(b, h, r, k14_sync_group::handle, |q| q.assignments.len()),
        15 => slow(b, h, r, k15_describe_groups::handle, |q| q.groups.len()),
        16 => slow(b, h, r, k16_list_groups::handle, |q| q.states_filter.len() + q.types_filter.len()),
        18 => slow(b, h, r, k18_api_versions::handle, |_| 0),
        19 => slow(b, h, r, k19_create_topics::handle, |q| q.topics.len()),
        20 => slow(b, h, r, k20_delete_topics::handle, |q| q.topics.len() + q.topic_names.len()),
        21 => slow(b, h, r, k21_delete_records::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partitions.len()).sum()
        }),
        22 => slow(b, h, r, k22_init_producer_id::handle, |_| 0),
        23 => slow(b, h, r, k23_offset_for_leader_epoch::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partitions.len()).sum()
        }),
        24 => slow(b, h, r, k24_add_partitions_to_txn::handle, k24_add_partitions_to_txn::items),
        25 => slow(b, h, r, k25_add_offsets_to_txn::handle, |_| 0),
        26 => slow(b, h, r, k26_end_txn::handle, |_| 0),
        27 => slow(b, h, r, k27_write_txn_markers::handle, k27_write_txn_markers::items),
        28 => slow(b, h, r, k28_txn_offset_commit::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partitions.len()).sum()
        }),
        32 => slow(b, h, r, k32_describe_configs::handle, |q| q.resources.len()),
        33 => slow(b, h, r, k33_alter_configs::handle, |q| q.resources.len()),
        35 => slow(b, h, r, k35_describe_log_dirs::handle, |q| {
            q.topics.iter().flatten().map(|t| 1 + t.partitions.len()).sum()
        }),
        37 => slow(b, h, r, k37_create_partitions::handle, |q| q.topics.len()),
        42 => slow(b, h, r, k42_delete_groups::handle, |q| q.groups_names.len()),
        44 => slow(b, h, r, k44_incremental_alter_configs::handle, |q| q.resources.len()),
        47 => slow(b, h, r, k47_offset_delete::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partitions.len()).sum()
        }),
        55 => slow(b, h, r, k55_describe_quorum::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partitions.len()).sum()
        }),
        60 => slow(b, h, r, k60_describe_cluster::handle, |_| 0),
        61 => slow(b, h, r, k61_describe_producers::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partition_indexes.len()).sum()
        }),
        65 => slow(b, h, r, k65_describe_transactions::handle, |q| q.transactional_ids.len()),
        66 => slow(b, h, r, k66_list_transactions::handle, |q| {
            q.state_filters.len() + q.producer_id_filters.len()
        }),
        68 => slow(b, h, r, k68_consumer_group_heartbeat::handle, k68_consumer_group_heartbeat::items),
        69 => slow(b, h, r, k69_consumer_group_describe::handle, |q| q.group_ids.len()),
        74 => slow(b, h, r, k74_list_config_resources::handle, |q| q.resource_types.len()),
        75 => slow(b, h, r, k75_describe_topic_partitions::handle, |q| q.topics.len()),
        _ => dispatch_probe(b, h, r),
    }
}

/// Logins, users and ACLs, and what else tools ask of any cluster.
fn dispatch_probe(b: &Arc<Broker>, h: Head, r: &mut Reader<'_>) -> Result<Step, String> {
    match h.api.key {
        17 => slow(b, h, r, k17_sasl_handshake::handle, |_| 0),
        29 => slow(b, h, r, k29_describe_acls::handle, |_| 0),
        30 => slow(b, h, r, k30_create_acls::handle, |q| q.creations.len()),
        31 => slow(b, h, r, k31_delete_acls::handle, |q| q.filters.len()),
        34 => slow(b, h, r, k34_alter_replica_log_dirs::handle, |q| {
            q.dirs.iter().flat_map(|d| &d.topics).map(|t| 1 + t.partitions.len()).sum()
        }),
        36 => slow(b, h, r, k36_sasl_authenticate::handle, |_| 0),
        43 => slow(b, h, r, k43_elect_leaders::handle, |q| {
            q.topic_partitions.iter().flatten().map(|t| 1 + t.partitions.len()).sum()
        }),
        45 => slow(b, h, r, k45_alter_partition_reassignments::handle, |q| {
            q.topics.iter().map(|t| 1 + t.partitions.len()).sum()
        }),
        46 => slow(b, h, r, k46_list_partition_reassignments::handle, |q| {
            q.topics.iter().flatten().map(|t| 1 + t.partition_indexes.len()).sum()
        }),
        48 => slow(b, h, r, k48_describe_client_quotas::handle, |_| 0),
        50 => slow(b, h, r, k50_describe_user_scram_credentials::handle, |q| {
            q.users.as_ref().map_or(0, Vec::len)
        }),
        51 => slow(b, h, r, k51_alter_user_scram_credentials::handle, |q| {
            q.deletions.len() + q.upsertions.len()
        }),
        57 => slow(b, h, r, k57_update_features::handle, |q| q.feature_updates.len()),
        64 => slow(b, h, r, k64_unregister_broker::handle, |_| 0),
        80 => slow(b, h, r, k80_add_raft_voter::handle, |_| 0),
        81 => slow(b, h, r, k81_remove_raft_voter::handle, |_| 0),
        other => Err(format!("API key {other} has no handler")),
    }
}

/// Refuses a request with more items than an answer may be made of.
pub fn check_items(api: &Api, items: usize, most: usize) -> Result<(), String> {
    if items > most {
        return Err(format!("{} with {items} items, at most {most} are allowed", api.name));
    }
    Ok(())
}

/// Decodes the body and makes the handler's future; trailing bytes are ignored, as Kafka does.
fn slow<Q, A, F>(
    broker: &Arc<Broker>,
    head: Head,
    r: &mut Reader<'_>,
    handler: fn(Arc<Broker>, Head, Q) -> F,
    items: fn(&Q) -> usize,
) -> Result<Step, String>
where
    Q: Message,
    A: Message,
    F: Future<Output = A> + Send + 'static,
{
    let request = Q::decode(r, head.version).map_err(|e| format!("{}: {e}", head.api.name))?;
    check_items(&head.api, items(&request), limits::REQUEST_ITEMS_MAX)?;
    let started = head.started;
    let answer_head = head.kept();
    let future = handler(broker.clone(), head, request);
    Ok(Step::Slow(Box::pin(async move { answer_head.answer(&future.await) }), started))
}
