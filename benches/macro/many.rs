//! Measures how long it takes to create thousands of topics, partitions and groups, and what they cost.
//!
//! Invariant: one connection requests them one after the other, as tools and applications do.

use crate::conn::Conn;
use crate::row::{Context, MIB, ms};
use crate::{admin, clock, system};
use protocol::message::k08_offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::message::k08_offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::message::k37_create_partitions::request::CreatePartitionsTopic;
use protocol::message::k37_create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use std::time::Duration;

const TOPIC: &str = "of.groups";
/// Kafka refuses to make 10,000 partitions with one request.
pub const AT_ONCE: i32 = 2_000;

/// `n` partitions of topics with 2,000 each: made, then led after a restart.
pub fn partitions(c: &Context<'_>, n: i32) -> Result<Vec<f64>, String> {
    let recipe = c.recipe("partitions")?;
    let broker = recipe.start()?;
    system::settle(&recipe.dir)?;
    let mut conn = broker.connect()?;
    let topics: Vec<(String, i32)> =
        (0..n).step_by(AT_ONCE as usize).map(|i| (format!("wide-{i}"), (n - i).min(AT_ONCE))).collect();
    let began = clock::now();
    for (topic, partitions) in &topics {
        admin::create(&mut conn, topic, *partitions, &[])?;
    }
    let created = began.elapsed();
    clock::sleep(c.seconds(3, 1));
    let (rss, files) = (system::rss(broker.pid())?, system::open_files(broker.pid())?);
    broker.stop()?;
    let again = recipe.start()?;
    let mut conn = again.connect()?;
    for (topic, partitions) in &topics {
        admin::wait_led(&mut conn, topic, *partitions)?;
    }
    let restart = again.began.elapsed();
    again.stop()?;
    Ok(vec![ms(created), rss as f64 / MIB, ms(restart), files as f64])
}

/// `n` topics with a partition each; the time is that of all requests.
pub fn topics(c: &Context<'_>, n: usize) -> Result<Vec<f64>, String> {
    let recipe = c.recipe("topics")?;
    let broker = recipe.start()?;
    system::settle(&recipe.dir)?;
    let mut conn = broker.connect()?;
    let (took, cpu) = broker.cpu_of(|| {
        let began = clock::now();
        for i in 0..n {
            // Names have dots, as most have.
            admin::create(&mut conn, &format!("shop.orders.{i}"), 1, &[])?;
        }
        Ok(began.elapsed())
    })?;
    let rss = system::rss(broker.pid())?;
    broker.stop()?;
    Ok(vec![ms(took), cpu * 1e3, rss as f64 / MIB])
}

/// One topic that grows to `n` partitions.
pub fn wide_topic(c: &Context<'_>, n: i32) -> Result<Vec<f64>, String> {
    let recipe = c.recipe("wide-topic")?;
    let broker = recipe.start()?;
    system::settle(&recipe.dir)?;
    let mut conn = broker.connect()?;
    let began = clock::now();
    let mut count = AT_ONCE.min(n);
    admin::create(&mut conn, "wide", count, &[])?;
    while count < n {
        count = (count + AT_ONCE).min(n);
        let topic = CreatePartitionsTopic { name: "wide".into(), count, assignments: None };
        let q = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 60_000, validate_only: false };
        let a: CreatePartitionsResponse = conn.call(37, 3, &q)?;
        if let Some(r) = a.results.iter().find(|r| r.error_code != 0) {
            return Err(format!("growing to {count} partitions: error {}", r.error_code));
        }
    }
    admin::wait_led(&mut conn, "wide", n)?;
    let took = began.elapsed();
    let rss = system::rss(broker.pid())?;
    broker.stop()?;
    Ok(vec![ms(took), rss as f64 / MIB])
}

/// `n` groups that commit an offset each.
pub fn groups(c: &Context<'_>, n: usize) -> Result<Vec<f64>, String> {
    let recipe = c.recipe("groups")?;
    let broker = recipe.start()?;
    system::settle(&recipe.dir)?;
    let mut conn = broker.connect()?;
    admin::create_serving(&mut conn, TOPIC, 1)?;
    admin::wait_coordinator(&mut conn, admin::GROUP, "group-0")?;
    let (took, cpu) = broker.cpu_of(|| {
        let began = clock::now();
        for i in 0..n {
            commit(&mut conn, &format!("group-{i}"))?;
        }
        Ok(began.elapsed())
    })?;
    let rss = system::rss(broker.pid())?;
    broker.stop()?;
    Ok(vec![ms(took), cpu * 1e3, rss as f64 / MIB])
}

fn commit(conn: &mut Conn, group: &str) -> Result<(), String> {
    let partition = OffsetCommitRequestPartition {
        committed_leader_epoch: -1,
        ..OffsetCommitRequestPartition::default()
    };
    let topic =
        OffsetCommitRequestTopic { name: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    // Nobody is a member: the group is its offsets.
    let q = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    clock::poll("a commit", Duration::from_secs(30), || {
        let a: OffsetCommitResponse = conn.call(8, 8, &q)?;
        let code = a.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code).next();
        admin::is_fine("a commit", code.ok_or("an empty answer")?)
    })
}
