//! Routes each request to the handler of its API key.
//!
//! Invariants:
//! - Key and version are checked before the body is decoded.
//! - An unsupported key or version closes the connection, as in Kafka. Only ApiVersions of an unknown version gets a response.
//! - The limits of `room` apply to every handler: a request has a bounded number of items and no long names, a heavy request has
//!   claimed its memory and runs on a worker, and a response is limited to `ANSWER_BYTES_MAX`.
//!
//! Called by the connection.

use crate::broker::Broker;
use crate::handler::*;
use crate::net::out::{Answer, Out};
use crate::request::{CloseConnection, Head, Later, Peer, Started, Unanswered};
use crate::room::{self, NoRoom, Report};
use crate::security::{Access, Op};
use crate::workers::Task;
use crate::{flow, limits};
use bytes::Bytes;
use protocol::Message;
use protocol::api::{self, Api};
use protocol::primitive::Reader;
use rules::security::apis;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Handles one frame. `out` is given when nothing waits before this request, so that the handler can write its response directly.
pub fn dispatch(
    broker: &Arc<Broker>,
    peer: &Peer,
    number: u64,
    frame: &Bytes,
    out: Option<&mut Out>,
) -> Result<Step, CloseConnection> {
    let at = broker.clock.instant_now();
    let mut r = Reader::new(frame);
    let key = r.i16().map_err(CloseConnection::because)?;
    let version = r.i16().map_err(CloseConnection::because)?;
    let Some(api) = api::served(key) else {
        return Err(CloseConnection(format!("API key {key} is not supported")));
    };
    if !api.supports(version) {
        if key == 18 {
            return Ok(Step::Ready(k18_api_versions::unsupported(frame)));
        }
        return Err(CloseConnection(format!(
            "{} version {version} is not supported ({}-{})",
            api.name, api.min, api.max
        )));
    }
    let started = Started { key, at };
    flow!("produce.4");
    let items_max = match key {
        0 => limits::PRODUCE_PARTITIONS_MAX,
        1 => limits::FETCH_ITEMS_MAX,
        _ => return dispatch_other(broker, peer, api, version, started, frame),
    };
    peer.carries_records.set(true);
    let mut r = Reader::of_request(frame, items_max);
    let mut head = head(api, version, peer, started, &mut r)?;
    if broker.replicas.quotas.epoch() != 0 && !head.meter(broker, peer) {
        return Ok(Step::Throttled);
    }
    match key {
        0 => k00_produce::handle(broker, peer, number, &mut head, &mut r, out),
        _ => k01_fetch::handle(broker, peer, &mut head, &mut r, out),
    }
}

/// Whether the client may write any topic.
pub fn may_produce(broker: &Broker, peer: &Peer) -> bool {
    Access::new(broker, &peer.who, "Produce").may_some_topic(Op::Write)
}

fn dispatch_other(
    broker: &Arc<Broker>,
    peer: &Peer,
    api: Api,
    version: i16,
    started: Started,
    frame: &Bytes,
) -> Result<Step, CloseConnection> {
    if matches!(api.key, 3 | 10 | 60) && peer.from.is_none() {
        peer.patience.may_ask(broker)?;
    }
    if matches!(api.key, 78 | 79) {
        peer.carries_records.set(true);
    }
    // Copy the frame, because the handler's future may live long and must not hold the connection's read buffer.
    let own = if frame.len() <= OWN_FRAME_MAX { Bytes::copy_from_slice(frame) } else { frame.clone() };
    let mut r = Reader::of_request(&own, limits::REQUEST_ITEMS_MAX);
    let mut head = head(api, version, peer, started, &mut r)?;
    if broker.replicas.quotas.epoch() != 0 && !head.meter(broker, peer) {
        return Ok(Step::Throttled);
    }
    peer.worked(limits::LIGHT_BYTES_MAX / 2);
    route(Call { broker, peer, head, frame: &own, r })
}

/// Limits the number of audited handlers, which outlive their connections.
static AUDITED: Semaphore = Semaphore::const_new(256);

/// Runs a handler to its end. Otherwise a client that hangs up at once would make a change that the audit log lacks.
async fn audited(broker: Arc<Broker>, handler: Later) -> Result<Answer, Unanswered> {
    let place = AUDITED.acquire().await;
    broker.audit.room().await;
    let task = tokio::spawn(async move {
        let _place = place;
        handler.await
    });
    Task(task).finished().await
}

/// A frame up to this size is copied for a handler that may wait.
const OWN_FRAME_MAX: usize = 2 * limits::READ_CHUNK;

fn head(
    api: Api,
    version: i16,
    peer: &Peer,
    started: Started,
    r: &mut Reader<'_>,
) -> Result<Head, CloseConnection> {
    let header = api.read_header(r, version).map_err(|e| CloseConnection(format!("request header: {e}")))?;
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
        long_names: None,
        room: 0,
        meters: None,
    })
}

fn route(c: Call<'_>) -> Result<Step, CloseConnection> {
    match c.head.api.key {
        2 => c.slow(k02_list_offsets::handle),
        3 if c.peer.carries_records.get() || c.peer.from.is_some() => c.report(k03_metadata::handle),
        3 => c.report(k03_metadata::handle_after_failover),
        8 => c.report(k08_offset_commit::handle),
        9 => c.report(k09_offset_fetch::handle),
        10 => c.slow(k10_find_coordinator::handle),
        11 => c.slow(k11_join_group::handle),
        12 => c.slow(k12_heartbeat::handle),
        13 => c.slow(k13_leave_group::handle),
        14 => c.slow(k14_sync_group::handle),
        15 => c.report(k15_describe_groups::handle),
        16 => c.report(k16_list_groups::handle),
        17 => c.slow(k17_sasl_handshake::handle),
        18 => c.slow(k18_api_versions::handle),
        19 => c.report(k19_create_topics::handle),
        20 => c.slow(k20_delete_topics::handle),
        21 => c.slow(k21_delete_records::handle),
        22 => c.slow(k22_init_producer_id::handle),
        23 => c.slow(k23_offset_for_leader_epoch::handle),
        24 => c.slow(k24_add_partitions_to_txn::handle),
        25 => c.slow(k25_add_offsets_to_txn::handle),
        26 => c.slow(k26_end_txn::handle),
        27 => c.slow(k27_write_txn_markers::handle),
        28 => c.report(k28_txn_offset_commit::handle),
        29 => c.report(k29_describe_acls::handle),
        30 => c.slow(k30_create_acls::handle),
        31 => c.report(k31_delete_acls::handle),
        32 => c.report(k32_describe_configs::handle),
        33 => c.slow(k33_alter_configs::handle),
        34 => c.slow(k34_alter_replica_log_dirs::handle),
        35 => c.report(k35_describe_log_dirs::handle),
        36 => c.slow(k36_sasl_authenticate::handle),
        37 => c.slow(k37_create_partitions::handle),
        42 => c.slow(k42_delete_groups::handle),
        43 => c.report(k43_elect_leaders::handle),
        44 => c.slow(k44_incremental_alter_configs::handle),
        45 => c.slow(k45_alter_partition_reassignments::handle),
        46 => c.report(k46_list_partition_reassignments::handle),
        47 => c.slow(k47_offset_delete::handle),
        48 => c.report(k48_describe_client_quotas::handle),
        49 => c.slow(k49_alter_client_quotas::handle),
        50 => c.report(k50_describe_user_scram_credentials::handle),
        51 => c.slow(k51_alter_user_scram_credentials::handle),
        55 => c.slow(k55_describe_quorum::handle),
        57 => c.slow(k57_update_features::handle),
        60 => c.slow(k60_describe_cluster::handle),
        61 => c.report(k61_describe_producers::handle),
        64 => c.slow(k64_unregister_broker::handle),
        65 => c.report(k65_describe_transactions::handle),
        66 => c.report(k66_list_transactions::handle),
        68 => c.slow(k68_consumer_group_heartbeat::handle),
        69 => c.report(k69_consumer_group_describe::handle),
        74 => c.report(k74_list_config_resources::handle),
        75 => c.report(k75_describe_topic_partitions::handle),
        76 => c.slow(k76_share_group_heartbeat::handle),
        77 => c.report(k77_share_group_describe::handle),
        78 => c.in_session(k78_share_fetch::handle),
        79 => c.in_session(k79_share_acknowledge::handle),
        80 => c.slow(k80_add_raft_voter::handle),
        81 => c.slow(k81_remove_raft_voter::handle),
        88 => c.slow(k88_streams_group_heartbeat::handle),
        89 => c.report(k89_streams_group_describe::handle),
        90 => c.report(k90_describe_share_group_offsets::handle),
        91 => c.slow(k91_alter_share_group_offsets::handle),
        92 => c.slow(k92_delete_share_group_offsets::handle),
        other => Err(CloseConnection(format!("API key {other} has no handler"))),
    }
}

/// A request whose header is read.
struct Call<'a> {
    broker: &'a Arc<Broker>,
    peer: &'a Peer,
    head: Head,
    frame: &'a Bytes,
    r: Reader<'a>,
}

impl Call<'_> {
    /// For a handler whose response size follows from its request, or that cannot be run twice.
    fn slow<Q: Message, A: Message, F>(
        self,
        handler: fn(Arc<Broker>, Head, Q) -> F,
    ) -> Result<Step, CloseConnection>
    where
        F: Future<Output = A> + Send + 'static,
    {
        self.start(true, |broker, head, q| {
            let answer = handler(broker, head, q);
            async move { Ok(answer.await.into()) }
        })
    }

    /// For a handler whose work or response grows with what is stored: it asks for room (`Head::need`, `room::Items`).
    fn report<Q: Message, A: Message, F>(
        self,
        handler: fn(Arc<Broker>, Head, Q) -> F,
    ) -> Result<Step, CloseConnection>
    where
        F: Future<Output = Report<A>> + Send + 'static,
    {
        self.start(false, handler)
    }

    /// For a handler that begins with a step on its connection, and cannot be run twice.
    fn in_session<Q: Message, A: Message, F>(
        self,
        handler: fn(Arc<Broker>, &Peer, Head, Q) -> F,
    ) -> Result<Step, CloseConnection>
    where
        F: Future<Output = Report<A>> + Send + 'static,
    {
        let peer = self.peer;
        self.start(true, |broker, head, q| handler(broker, peer, head, q))
    }

    fn start<Q: Message, A: Message, F>(
        mut self,
        needs_no_more: bool,
        handler: impl FnOnce(Arc<Broker>, Head, Q) -> F,
    ) -> Result<Step, CloseConnection>
    where
        F: Future<Output = Report<A>> + Send + 'static,
    {
        let request: Q = self.head.decode(&mut self.r)?;
        let weight = room::weight(self.frame.len(), &self.r);
        let Some(left) = self.peer.room().checked_sub(weight) else {
            return Ok(Step::NeedsRoom(room::claim_for(weight, weight)));
        };
        self.head.room = left.clamp(limits::LIGHT_BYTES_MAX, limits::ANSWER_BYTES_MAX);
        let (head, frame) = (self.head.kept(), if needs_no_more { Bytes::new() } else { self.frame.clone() });
        let answer = handler(self.broker.clone(), self.head.clone(), request);
        let later = async move {
            match answer.await {
                Ok(answer) => head.bounded(answer),
                Err(_) if head.room >= limits::ANSWER_BYTES_MAX => Err(head.too_large()),
                Err(NoRoom(bytes)) => {
                    Err(Unanswered::NeedsRoom(frame, room::claim_for(weight + bytes, weight)))
                }
            }
        };
        Ok(self.place(Box::pin(later), weight, needs_no_more))
    }

    /// A light request runs in its connection's task, a heavy one on a worker.
    fn place(self, mut later: Later, weight: usize, needs_no_more: bool) -> Step {
        let Call { broker, peer, head, .. } = self;
        if let Some(claim) = peer.claim.clone() {
            if needs_no_more {
                claim.shrink(weight);
            }
            // The claim lasts as long as the handler, which may outlast its connection.
            later = Box::pin(crate::net::memory::HANDLED.scope(claim, later));
        }
        if broker.audit.is_on() && apis::administers(head.api.key) && peer.from.is_none() {
            later = Box::pin(audited(broker.clone(), later));
        }
        if let Some(claim) = &peer.claim {
            if let Some(meters) = head.meters.clone() {
                let mut work = later;
                later = Box::pin(std::future::poll_fn(move |cx| meters.timed(|| work.as_mut().poll(cx))));
            }
            later = Box::pin(broker.workers.spawn(claim.bytes(), later).awaited());
        }
        Step::Slow(later, head.started, weight)
    }
}
