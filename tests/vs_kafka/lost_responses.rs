//! A consumer group (KIP-848) in which every heartbeat is sent twice, as if its first response were lost.
//!
//! The same script runs with dynamic and with static members. Each heartbeat has all fields, as a client's has after a failure.

use crate::admin::topic;
use crate::both::{Both, Side, rest};
use crate::modern::join;
use protocol::message::k68_consumer_group_heartbeat::request::TopicPartitions;
use protocol::message::k68_consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};

const TOPIC: &str = "lossy";
const DYNAMIC: &str = "lossy-dynamic";
const STATIC: &str = "lossy-static";
const ALL: &[i32] = &[0, 1, 2, 3, 4, 5];

#[derive(Clone, Copy)]
struct Heartbeat {
    member: &'static str,
    epoch: i32,
    topics: &'static [&'static str],
    owned: &'static [i32],
}

impl Heartbeat {
    fn new(member: &'static str, epoch: i32, owned: &'static [i32]) -> Heartbeat {
        Heartbeat { member, epoch, topics: &[TOPIC], owned }
    }

    fn unsubscribed(self) -> Heartbeat {
        Heartbeat { topics: &[], ..self }
    }

    fn request(self, side: &Side, group: &str) -> ConsumerGroupHeartbeatRequest {
        let owned = TopicPartitions { topic_id: side.id(TOPIC), partitions: self.owned.to_vec() };
        ConsumerGroupHeartbeatRequest {
            member_epoch: self.epoch,
            instance_id: (group == STATIC).then(|| self.member.into()),
            topic_partitions: Some(if self.owned.is_empty() { vec![] } else { vec![owned] }),
            ..join(group, self.member, self.topics)
        }
    }

    fn twice_in(self, both: &mut Both, group: &str, label: &str) {
        for attempt in ["lost", "repeated"] {
            let kind = if self.epoch == 0 { "join" } else { "heartbeat" };
            let label = format!("{group}, {attempt} {kind}: {label}");
            both.ask::<_, ConsumerGroupHeartbeatResponse>(68, &[1], &label, |side, _| {
                self.request(side, group)
            });
        }
    }

    fn twice(self, both: &mut Both, label: &str) {
        self.twice_in(both, DYNAMIC, label);
        self.twice_in(both, STATIC, label);
    }
}

/// Kafka computes at most one assignment a second.
fn allow_assignment() {
    rest(1100);
}

pub fn run(both: &mut Both) {
    topic(both, TOPIC, 6, &[]);
    for group in [DYNAMIC, STATIC] {
        let stranger = |side: &Side, _| Heartbeat::new("x", 5, &[]).request(side, group);
        both.settle::<_, ConsumerGroupHeartbeatResponse>(
            68,
            1,
            "until the group is loaded",
            stranger,
            |_, _| {},
        );
    }

    allow_assignment();
    Heartbeat::new("a", 0, &[]).twice(both, "the first joins");
    Heartbeat::new("a", 2, ALL).twice(both, "it is stable");

    allow_assignment();
    Heartbeat::new("b", 0, &[]).twice(both, "the second joins");
    Heartbeat::new("a", 2, ALL).twice(both, "the first must revoke");
    Heartbeat::new("b", 3, &[]).twice(both, "the second waits");

    allow_assignment();
    Heartbeat::new("c", 0, &[]).twice(both, "the third joins");
    Heartbeat::new("b", 3, &[]).twice(both, "the second waits in a new epoch");
    Heartbeat::new("a", 2, &[0, 1, 2]).twice(both, "the first must revoke more");
    Heartbeat::new("c", -1, &[]).twice(both, "the third leaves");

    allow_assignment();
    Heartbeat::new("a", 2, &[0, 1, 2]).twice(both, "the first is slow to revoke");

    allow_assignment();
    Heartbeat::new("a", 2, &[0, 1, 2]).unsubscribed().twice(both, "it drops the topic meanwhile");
    Heartbeat::new("b", 4, &[]).twice(both, "the second gets what is free");
    Heartbeat::new("a", 2, &[]).unsubscribed().twice(both, "the first has revoked all");
    Heartbeat::new("b", 6, &[3, 4, 5]).twice(both, "the second gets the rest");

    Heartbeat::new("b", -2, &[]).twice_in(both, STATIC, "it leaves for now");
    Heartbeat::new("b", 0, &[]).twice_in(both, STATIC, "it comes back");
}
