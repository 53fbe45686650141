//! Runs members of a consumer group (KIP-848) that all join at once and answer without delay, until each has an assignment.
//!
//! Invariants:
//! - Members wait only for the broker, a hundred at a time.
//! - The group counts as stable when a whole round changed nothing and every partition has one owner.

use crate::broker::Broker;
use crate::conn::Conn;
use crate::row::Context;
use crate::{admin, clock, wire};
use protocol::Uuid;
use protocol::message::k68_consumer_group_heartbeat::request::TopicPartitions;
use protocol::message::k68_consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use std::collections::BTreeSet;
use std::time::Duration;

const HEARTBEAT: i16 = 68;
const VERSION: i16 = 1;
/// Members that speak at the same time.
const CONNECTIONS: usize = 100;
const STABLE_MAX: Duration = Duration::from_secs(120);

#[derive(Default)]
struct Member {
    id: String,
    epoch: i32,
    owned: Vec<i32>,
}

impl Member {
    /// Sends a heartbeat.
    fn ask(&self, conn: &mut Conn, group: &str, topic: (&str, Uuid)) -> Result<(), String> {
        let joins = self.epoch == 0;
        let owned = TopicPartitions { topic_id: topic.1, partitions: self.owned.clone() };
        let q = ConsumerGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            subscribed_topic_names: joins.then(|| vec![topic.0.into()]),
            topic_partitions: Some(if self.owned.is_empty() { Vec::new() } else { vec![owned] }),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        conn.sender.send(&wire::frame(HEARTBEAT, VERSION, &q)?)
    }

    /// Takes the answer. Returns whether it told anything new.
    fn hear(&mut self, conn: &mut Conn) -> Result<bool, String> {
        let a: ConsumerGroupHeartbeatResponse = wire::answer(HEARTBEAT, VERSION, conn.receiver.receive()?)?;
        if !admin::is_fine("a heartbeat", a.error_code)? {
            clock::sleep(Duration::from_millis(1));
            return Ok(true);
        }
        let mut is_new = a.member_epoch != self.epoch;
        self.epoch = a.member_epoch;
        if let Some(assigned) = a.assignment {
            let mut now: Vec<i32> =
                assigned.topic_partitions.into_iter().flat_map(|t| t.partitions).collect();
            now.sort_unstable();
            is_new |= now != self.owned;
            self.owned = now;
        }
        Ok(is_new)
    }
}

/// `n` members on 1,000 partitions: time and processor time until all is settled.
pub fn row(c: &Context<'_>, n: usize) -> Result<Vec<f64>, String> {
    let broker = c.recipe("members")?.start()?;
    let (took, cpu) = broker.cpu_of(|| until_stable(&broker, n, 1_000))?;
    broker.stop()?;
    Ok(vec![took.as_secs_f64() * 1e3, cpu * 1e3])
}

fn until_stable(broker: &Broker, n: usize, partitions: i32) -> Result<Duration, String> {
    let mut conn = broker.connect()?;
    let topic = format!("members-{n}");
    admin::create_serving(&mut conn, &topic, partitions)?;
    let found = admin::metadata(&mut conn, Some(&topic))?;
    let id = found.topics.first().map(|t| t.topic_id).ok_or("the topic is gone")?;
    // The coordinator's own topic and its first segment are made before the clock starts.
    admin::wait_coordinator(&mut conn, admin::GROUP, "members")?;
    let mut first = Member { id: "first".into(), ..Member::default() };
    clock::poll("the first member", STABLE_MAX, || {
        first.ask(&mut conn, "warm-up", (&topic, id))?;
        first.hear(&mut conn)?;
        Ok(first.epoch > 0)
    })?;
    let mut members: Vec<Member> =
        (0..n).map(|i| Member { id: format!("member-{i}"), ..Member::default() }).collect();
    let mut conns = (0..CONNECTIONS).map(|_| broker.connect()).collect::<Result<Vec<Conn>, _>>()?;
    let began = clock::now();
    loop {
        let mut is_new = false;
        for some in members.chunks_mut(CONNECTIONS) {
            for (m, c) in some.iter().zip(&mut conns) {
                m.ask(c, "members", (&topic, id))?;
            }
            for (m, c) in some.iter_mut().zip(&mut conns) {
                is_new |= m.hear(c)?;
            }
        }
        let took = began.elapsed();
        let held: usize = members.iter().map(|m| m.owned.len()).sum();
        let all: BTreeSet<i32> = members.iter().flat_map(|m| &m.owned).copied().collect();
        if !is_new && held == partitions as usize && all.len() == held {
            return Ok(took);
        }
        if took > STABLE_MAX {
            return Err(format!("{held} of {partitions} partitions are held after {took:.0?}"));
        }
    }
}
