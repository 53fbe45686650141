//! The follower's end of replication from one leader: builds Fetch requests and applies responses, without sockets or clocks.
//!
//! Invariants:
//! - At most one request is in flight.
//! - Each partition of a response is requested again once it is ready for more.
//! - A stuck partition delays no other, and is retried less often the longer it is stuck.
//! - A partition that is being moved delays no other either: it waits for its turn (`throttles`).
//!
//! The leader's end is `session`.

use crate::partition::{Ask, Partition, Standing, Stuck, Wake, records_of};
use crate::parts::{self, Gathered};
use crate::replicas::{Replicas, Term};
use crate::session::BrokenSession;
use crate::session::partition_id;
use crate::throttles::{CATCH_UP_BYTES_MAX, Lane, Line};
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicPartition};
use protocol::message::k01_fetch::request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use protocol::message::k01_fetch::response::PartitionData;
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use rules::clock::Now;
use rules::cluster::moves::throttle::Produced;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::Disk;
use storage::disk::Steps;
use storage::disk::direct::Buffer;

/// The version of Fetch between brokers, and the one in which a follower can ask for each new high watermark.
pub const VERSION: i16 = 17;
pub const PROMPT_VERSION: i16 = 18;
/// How often partitions without new records are looked at for something that the leader should know.
const REVIEW_MS: i64 = 1_000;
/// How long the next request waits for the syncs of what the last response brought.
const GATHER_MS: i64 = 50;
/// The shortest and the longest pause of a partition that cannot go on.
const PAUSE_MS: (i64, i64) = (5, 1_000);

/// What a follower does next.
#[derive(Debug)]
pub enum Next {
    Send(FetchRequest),
    /// Ask again when the token is woken, or at this monotonic time.
    Wait {
        until_ms: Option<i64>,
    },
}

struct Slot<D: Disk, W: Wake> {
    partition: Arc<Partition<D, W>>,
    term: Term,
    /// What the leader was told last.
    asked: Option<FetchPartition>,
    /// Since when it has made no progress, and when it is retried.
    stuck_ms: Option<i64>,
    retry_ms: i64,
    /// Its failure has been logged.
    is_reported: bool,
    /// The throttle that applied to its last request.
    lane: Option<Lane>,
    /// If that request was its turn: the bytes to write per step.
    step: Option<u64>,
    gathered: Gathered,
    produced: Produced,
    /// The log's bytes at its last request in a lane.
    appended: u64,
    /// The leader's high watermark in its last response.
    high_watermark: Option<i64>,
}

/// A request in the making.
struct Positions {
    topics: Vec<FetchTopic>,
    /// The longest wait that the partitions left out of it allow.
    wait_ms: i64,
}

impl Positions {
    fn push(&mut self, id: TopicPartition, position: FetchPartition) {
        match self.topics.last_mut().filter(|t| t.topic_id == id.topic.0) {
            Some(t) => t.partitions.push(position),
            None => self.topics.push(FetchTopic {
                topic_id: id.topic.0,
                partitions: vec![position],
                ..FetchTopic::default()
            }),
        }
    }
}

impl<D: Disk, W: Wake> Slot<D, W> {
    fn pause_ms(&mut self, now_ms: i64) -> i64 {
        ((now_ms - *self.stuck_ms.get_or_insert(now_ms)) / 4).clamp(PAUSE_MS.0, PAUSE_MS.1)
    }

    fn is_behind(&self) -> bool {
        self.high_watermark.is_none_or(|leaders| self.partition.ends().log_end < leaders)
    }

    /// The throttle that applies. An operator's throttle overrides that of moves.
    fn lane(&self, replicas: &Replicas<D, W>, standing: Standing) -> Option<Lane> {
        let is_listed = || {
            self.partition
                .config
                .load()
                .throttled
                .followers
                .has(self.partition.id.partition.0, replicas.identity().0)
        };
        match standing {
            Standing::InSync => None,
            _ if is_listed() && replicas.throttles.of(Lane::Throttled).lock().is_set() => {
                Some(Lane::Throttled)
            }
            Standing::New => Some(Lane::Moves),
            Standing::Behind => None,
        }
    }

    /// True if it gets more only when it is its turn.
    fn takes_turns(&self) -> bool {
        self.lane
            .is_some_and(|lane| self.is_behind() && (lane == Lane::Throttled || !self.produced.is_owed()))
    }

    /// Counts a response against its lane's throttle.
    fn count(&mut self, replicas: &Replicas<D, W>, answer: &PartitionData, now_ms: i64) {
        let Some(lane) = self.lane else { return };
        let mut bytes = records_of(answer).map_or(0, |b| b.len() as u64);
        // A last batch that came in part makes the lag no smaller.
        let copied = self.partition.appended().saturating_sub(self.appended);
        let me = replicas.identity().0;
        let mut throttle = replicas.throttles.of(lane).lock();
        if lane == Lane::Moves {
            bytes = self.produced.backlog(&throttle, copied, answer.preferred_read_replica, now_ms);
        }
        if self.step.is_some() { throttle.end_turn(bytes, me, now_ms) } else { throttle.count(bytes, now_ms) }
    }
}

pub struct Fetcher<D: Disk, W: Wake> {
    replicas: Arc<Replicas<D, W>>,
    leader: BrokerId,
    token: W::Fetch,
    watch: usize,
    /// The value of `Replicas::changes` that `slots` reflects.
    changes: Option<u64>,
    slots: BTreeMap<TopicPartition, Slot<D, W>>,
    /// Partitions that a request must name.
    due: BTreeSet<TopicPartition>,
    forgotten: BTreeSet<TopicPartition>,
    /// Those that wait for their turn instead, by `Lane`.
    lines: [Line; 2],
    /// Partitions of the last response that the next request waits for, and when that response came.
    fresh: Vec<TopicPartition>,
    applied_ms: i64,
    reviewed_ms: i64,
    is_in_flight: bool,
    /// The link to the leader drops large packets. Requests then omit the log start, which keeps this broker out of ISRs:
    /// otherwise an idle partition would join and delay its next write.
    pub loses_large: bool,
}

impl<D: Disk, W: Wake> Fetcher<D, W> {
    /// For a new connection to `leader`. `token` is woken when `request` may have something.
    pub fn new(replicas: Arc<Replicas<D, W>>, leader: BrokerId, token: W::Fetch) -> Fetcher<D, W> {
        Fetcher {
            watch: replicas.watch(token.clone()),
            replicas,
            leader,
            token,
            changes: None,
            slots: BTreeMap::new(),
            due: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            lines: Default::default(),
            fresh: Vec::new(),
            applied_ms: 0,
            reviewed_ms: 0,
            is_in_flight: false,
            loses_large: false,
        }
    }

    /// The next request, if it is time for one.
    pub fn request(&mut self, now: Now) -> Next {
        if self.is_in_flight {
            return Next::Wait { until_ms: None };
        }
        self.follow_roles();
        if self.slots.is_empty() && self.forgotten.is_empty() {
            return Next::Wait { until_ms: None };
        }
        let until_ms = self.applied_ms + GATHER_MS;
        while let Some(id) = self.fresh.last().filter(|_| now.mono_ms < until_ms) {
            let ask = self.slots.get(id).map(|s| s.partition.ask(now, s.term.epoch, &self.token));
            if matches!(ask, Some(Ask::Busy)) {
                return Next::Wait { until_ms: Some(until_ms) };
            }
            self.fresh.pop();
        }
        self.fresh.clear();
        self.review(now);
        let Positions { topics, wait_ms } = self.positions(now);
        let mut forgotten: Vec<ForgottenTopic> = Vec::new();
        for id in std::mem::take(&mut self.forgotten) {
            match forgotten.last_mut().filter(|t| t.topic_id == id.topic.0) {
                Some(t) => t.partitions.push(id.partition.0),
                None => forgotten.push(ForgottenTopic {
                    topic_id: id.topic.0,
                    partitions: vec![id.partition.0],
                    ..ForgottenTopic::default()
                }),
            }
        }
        self.is_in_flight = true;
        let (me, replica_epoch) = self.replicas.identity();
        Next::Send(FetchRequest {
            replica_state: ReplicaState { replica_id: me.0, replica_epoch },
            max_wait_ms: wait_ms as i32,
            min_bytes: 1,
            max_bytes: self.replicas.settings().response_max_bytes,
            topics,
            forgotten_topics_data: forgotten,
            ..FetchRequest::default()
        })
    }

    fn follow_roles(&mut self) {
        let changes = Some(self.replicas.changes());
        if std::mem::replace(&mut self.changes, changes) == changes {
            return;
        }
        let mut old = std::mem::take(&mut self.slots);
        for (partition, term) in self.replicas.led_by(self.leader) {
            let id = partition.id;
            let is_same = old.get(&id).is_some_and(|s| s.term == term);
            let kept = if is_same { old.remove(&id) } else { None };
            let slot = kept.unwrap_or_else(|| {
                self.due.insert(id);
                Slot {
                    partition,
                    term,
                    asked: None,
                    stuck_ms: None,
                    retry_ms: i64::MIN,
                    is_reported: false,
                    lane: None,
                    step: None,
                    gathered: Gathered::default(),
                    produced: Produced::default(),
                    appended: 0,
                    high_watermark: None,
                }
            });
            self.slots.insert(id, slot);
        }
        self.forgotten.extend(old.into_keys());
    }

    /// Makes partitions due that have news for the leader:
    /// - Their own retention moved the log start, which the leader uses to send consumers here.
    /// - They are offline or their disk is unhealthy, and the leader would otherwise consider them caught up.
    fn review(&mut self, now: Now) {
        if now.mono_ms - self.reviewed_ms < REVIEW_MS {
            return;
        }
        self.reviewed_ms = now.mono_ms;
        let has_news = |s: &Slot<D, W>| {
            s.asked.as_ref().is_some_and(|a| a.log_start_offset < s.partition.ends().log_start)
                || s.partition.dir().health.trouble().is_some()
                || s.partition.why_offline().is_some()
                || self.loses_large
        };
        self.due.extend(self.slots.iter().filter(|(_, s)| has_news(s)).map(|(id, _)| *id));
    }

    /// The positions of the due partitions that are ready, and of those whose turn it is.
    fn positions(&mut self, now: Now) -> Positions {
        let mut out =
            Positions { topics: Vec::new(), wait_ms: self.replicas.settings().fetch_wait_ms.into() };
        let mut due = std::mem::take(&mut self.due);
        self.lines.iter_mut().for_each(|line| due.extend(line.review(now.mono_ms).into_keys()));
        due.retain(|id| !self.name(now, *id, None, &mut out));
        for lane in [Lane::Moves, Lane::Throttled] {
            let Some(line) = self.lines.get_mut(lane as usize).filter(|line| !line.is_empty()) else {
                continue;
            };
            let turns = line.turns(&mut self.replicas.throttles.of(lane).lock(), now.mono_ms);
            match turns {
                Ok((ids, bytes)) => {
                    due.extend(ids.into_iter().filter(|id| !self.name(now, *id, Some(bytes), &mut out)))
                }
                Err(ms) => out.wait_ms = out.wait_ms.min(ms),
            }
        }
        self.due = due;
        out
    }

    /// Adds a partition to the request or to its line. `turn` has the bytes that it may ask for. False if it is still due.
    fn name(&mut self, now: Now, id: TopicPartition, turn: Option<i64>, out: &mut Positions) -> bool {
        let Some(slot) = self.slots.get_mut(&id) else { return true };
        if now.mono_ms < slot.retry_ms {
            out.wait_ms = out.wait_ms.min(slot.retry_ms - now.mono_ms);
            return false;
        }
        match slot.partition.ask(now, slot.term.epoch, &self.token) {
            Ask::Ready { mut position, again, standing } => {
                slot.lane = slot.lane(&self.replicas, standing);
                let line = slot.lane.and_then(|lane| self.lines.get_mut(lane as usize));
                if let Some(line) = line.filter(|_| turn.is_none() && slot.takes_turns()) {
                    line.join(id, slot.high_watermark.is_some());
                    return true;
                }
                let most = self.replicas.settings().fetch_max_bytes;
                let most = if standing == Standing::InSync { most } else { most.min(CATCH_UP_BYTES_MAX) };
                let free = if slot.lane == Some(Lane::Moves) { slot.produced.extra() } else { 0 };
                let throttled = turn.or((slot.lane.is_some() && slot.is_behind()).then_some(0));
                position.partition_max_bytes =
                    throttled.map_or(most, |bytes| bytes.saturating_add(free).min(most.into()) as i32);
                slot.appended = slot.lane.map_or(0, |_| slot.partition.appended());
                slot.step =
                    turn.and(slot.lane).and_then(|lane| self.replicas.throttles.of(lane).lock().step());
                if let Some(bytes) = slot.step {
                    parts::allow(&mut position, bytes.max(self.replicas.settings().part_min_bytes));
                }
                if self.loses_large {
                    position.log_start_offset = -1;
                }
                slot.asked = Some(position.clone());
                out.push(id, position);
                if !again {
                    return true;
                }
            }
            Ask::Busy => {}
            Ask::Away => {
                slot.gathered = Gathered::default();
                self.forgotten.extend(slot.asked.take().map(|_| id));
            }
        }
        out.wait_ms = out.wait_ms.min(slot.pause_ms(now.mono_ms));
        false
    }

    /// For `direct_receive`: a buffer for this many bytes of a partition's records, if they are to bypass the page cache.
    pub fn buffer(&self, id: TopicPartition, len: usize) -> Option<Buffer> {
        self.slots.get(&id)?.partition.buffer(len)
    }

    /// Takes the response to the request in flight.
    pub fn apply(&mut self, now: Now, response: &FetchResponse) -> Result<(), BrokenSession> {
        let mut unsynced = Vec::new();
        let copied = self.copy(now, response, &mut unsynced);
        // The next request waits for all of them, so they must not be spread over two syncs.
        for dir in self.replicas.dirs() {
            let here = unsynced.iter().filter(|p| Arc::ptr_eq(p.dir(), dir));
            dir.queue.dirty_together(here.map(storage::dir::target));
        }
        copied
    }

    fn copy(
        &mut self,
        now: Now,
        response: &FetchResponse,
        unsynced: &mut Vec<Arc<Partition<D, W>>>,
    ) -> Result<(), BrokenSession> {
        let leader = self.leader.0;
        if !std::mem::take(&mut self.is_in_flight) {
            return Err(BrokenSession(format!("broker {leader} answered a fetch that was not sent")));
        }
        if response.error_code != 0 {
            return Err(BrokenSession(format!(
                "broker {leader} refused a fetch: {}",
                ErrorCode(response.error_code)
            )));
        }
        self.applied_ms = now.mono_ms;
        for t in &response.responses {
            for answer in &t.partitions {
                let id = partition_id(t.topic_id, answer.partition_index);
                let unasked =
                    || BrokenSession(format!("broker {leader} answered for {id}, which was not asked for"));
                let slot = self.slots.get_mut(&id).ok_or_else(unasked)?;
                let asked = slot.asked.as_ref().ok_or_else(unasked)?;
                let whole = slot.gathered.add(answer, |len| slot.partition.buffer(len));
                let Some(answer) =
                    &whole.map_err(|why| BrokenSession(format!("broker {leader} for {id}: {why}")))?
                else {
                    continue;
                };
                self.due.insert(id);
                let steps = slot.step.map_or(Steps::ONE, Steps::of_writes);
                let copied = slot.partition.replicate(now, asked, answer, steps, unsynced);
                if slot.lane.is_some() {
                    self.lines.iter_mut().for_each(|line| line.answered(id));
                    slot.count(&self.replicas, answer, now.mono_ms);
                }
                let Err(stuck) = copied else {
                    (slot.stuck_ms, slot.is_reported) = (None, false);
                    // The permission to reset has no high watermark, and the copy that follows must be throttled.
                    slot.high_watermark = Some(answer.high_watermark).filter(|offset| *offset >= 0);
                    // Acknowledgements wait for the next request, so that must not wait for the sync of a move.
                    if !slot.takes_turns() {
                        self.fresh.push(id);
                    }
                    continue;
                };
                slot.retry_ms = now.mono_ms + slot.pause_ms(now.mono_ms);
                if let Stuck::Failed(why) = stuck
                    && !std::mem::replace(&mut slot.is_reported, true)
                {
                    let (topic, partition) = (&slot.partition.topic, id.partition.0);
                    tracing::warn!(
                        "{topic}-{partition} cannot be copied from broker {leader}: {why}; trying again"
                    );
                }
            }
        }
        Ok(())
    }
}

impl<D: Disk, W: Wake> Drop for Fetcher<D, W> {
    fn drop(&mut self) {
        self.replicas.unwatch(self.watch);
    }
}
