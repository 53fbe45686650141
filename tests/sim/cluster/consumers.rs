//! Simulates members of a group of the consumer protocol (KIP-848), whose coordinator moves from broker to broker.
//!
//! Invariants:
//! - A member that got a response is not forgotten.
//! - A member's epoch never goes back.
//! - No two members own the partition in one epoch.

use super::clients::{Client, To, is_passing};
use super::options::PAIRS;
use super::process::Process;
use super::world::{World, ensure};
use lipno_sim::timeline::SECOND;
use protocol::ErrorCode;
use rules::coordinator::route::OFFSETS_TOPIC;
use rules::groups::consumer::{HeartbeatAnswer, HeartbeatRequest, Parts};
use rules::groups::coordinator::{Reply, Request};
use std::rc::Rc;

const GROUP: &str = "next";
const LEAVES: i32 = -1;
/// Less than a session.
const KEPT_US: u64 = 30 * SECOND;

#[derive(Default)]
struct Member {
    id: String,
    epoch: i32,
    owned: Parts,
    /// When the last heartbeat was sent that got an answer.
    sent_us: u64,
}

pub fn start(w: &Rc<World>) {
    if w.chance(300) {
        (0..2).for_each(|n| w.client(format!("[{GROUP}] member {n}"), &[3], Client::consume));
    }
}

impl Member {
    fn new(w: &World) -> Member {
        Member { id: format!("m{}", w.fresh()), ..Member::default() }
    }

    fn heard(&mut self, w: &World, sent_us: u64, answer: HeartbeatAnswer) -> Result<(), String> {
        let epoch = answer.member_epoch;
        ensure!(epoch >= self.epoch, "goes back from epoch {} to {epoch}", self.epoch);
        (self.epoch, self.sent_us) = (epoch, sent_us);
        self.owned = answer.assignment.unwrap_or_else(|| self.owned.clone());
        if self.owned.all().next().is_some() {
            let mut story = w.story.borrow_mut();
            let first = story.consumers.entry(epoch).or_insert_with(|| self.id.clone());
            ensure!(*first == self.id, "{first} and {} own the partition in epoch {epoch}", self.id);
        }
        Ok(())
    }
}

impl Client {
    async fn heartbeat(&mut self, m: &Member, member_epoch: i32) -> Result<Reply, ErrorCode> {
        let request = Box::new(HeartbeatRequest {
            member_id: m.id.clone(),
            member_epoch,
            rebalance_timeout_ms: Some(60_000),
            topics: Some(vec![PAIRS.into()]),
            owned: Some(m.owned.clone()),
            ..HeartbeatRequest::default()
        });
        let ask = move |p: Rc<Process>| p.ask_groups(Request::Consumer { group: GROUP.into(), request });
        self.call("ConsumerGroupHeartbeat", To::Coordinator(OFFSETS_TOPIC, GROUP), ask).await
    }

    async fn consume(mut self) {
        let w = self.w.clone();
        let mut m = Member::new(&w);
        loop {
            let (is_last, sent_us) = (self.rest().await, w.now_us());
            if m.epoch > 0 && w.mishap(150) {
                drop(self.heartbeat(&std::mem::replace(&mut m, Member::new(&w)), LEAVES).await);
            }
            match self.heartbeat(&m, m.epoch).await {
                Ok(Reply::Heartbeat(Ok(answer))) => self.check(m.heard(&w, sent_us, answer)),
                Err(code) if is_passing(code) => continue,
                Err(ErrorCode::UNKNOWN_MEMBER_ID) if w.now_us() - m.sent_us >= KEPT_US => m = Member::new(&w),
                // A late copy of an earlier heartbeat has moved it on.
                Err(ErrorCode::FENCED_MEMBER_EPOCH) => m = Member::new(&w),
                other => self.check(Err(format!("cannot go on in epoch {}: {other:?}", m.epoch))),
            }
            if is_last && m.epoch > 0 {
                return;
            }
        }
    }
}
