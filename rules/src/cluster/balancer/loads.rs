//! What brokers report of their replicas, and the size and traffic of each partition that follow from it.
//!
//! Brokers count bytes for each topic, so that produce and fetch pay nothing for this. A topic's bytes on a broker are divided
//! among the partitions that it leads by how far they have grown, or evenly if none has.

use metadata::Image;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    pub bytes: u64,
    pub free_bytes: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(from = "(i32, u64, i64)", into = "(i32, u64, i64)")]
pub struct PartitionLoad {
    pub index: i32,
    pub bytes: u64,
    /// The high watermark.
    pub end: i64,
}

impl From<(i32, u64, i64)> for PartitionLoad {
    fn from((index, bytes, end): (i32, u64, i64)) -> PartitionLoad {
        PartitionLoad { index, bytes, end }
    }
}

impl From<PartitionLoad> for (i32, u64, i64) {
    fn from(load: PartitionLoad) -> (i32, u64, i64) {
        (load.index, load.bytes, load.end)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicLoad {
    pub id: TopicId,
    /// Produced and fetched since the broker's start.
    pub flow_bytes: u64,
    /// Those that have or had records.
    pub partitions: Vec<PartitionLoad>,
}

/// Of one broker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoadReport {
    /// Changes with each start, after which the counters begin at 0.
    pub epoch: i64,
    /// Of all its log dirs.
    pub disk: DiskSpace,
    /// A disk is full or slow, so the broker may give replicas, but gets none.
    pub is_ailing: bool,
    pub topics: Vec<TopicLoad>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weight {
    pub bytes: u64,
    /// Bytes a second.
    pub traffic: f64,
    end: i64,
}

/// A broker's counters at its last report.
#[derive(Debug)]
struct Counted {
    epoch: i64,
    at_ms: i64,
    flows: BTreeMap<TopicId, u64>,
}

#[derive(Debug, Default)]
pub(super) struct Loads {
    weights: BTreeMap<TopicPartition, Weight>,
    counted: BTreeMap<BrokerId, Counted>,
}

impl Loads {
    pub fn weight(&self, id: TopicPartition) -> Weight {
        self.weights.get(&id).copied().unwrap_or_default()
    }

    /// Only a partition's leader speaks for it, so one without a report keeps its weight. Traffic is a mean over `window_ms`.
    pub fn learn(
        &mut self,
        now_ms: i64,
        image: &Image,
        reports: &BTreeMap<BrokerId, LoadReport>,
        window_ms: i64,
    ) {
        self.weights.retain(|id, _| image.partition(*id).is_some());
        self.counted.retain(|id, _| image.brokers.contains_key(id));

        for (broker, report) in reports {
            let flows = report.topics.iter().map(|topic| (topic.id, topic.flow_bytes)).collect();
            let before = self.counted.insert(*broker, Counted { epoch: report.epoch, at_ms: now_ms, flows });
            let before = before.filter(|before| before.epoch == report.epoch && before.at_ms < now_ms);

            for topic in &report.topics {
                let flow = before.as_ref().map(|before| Flow {
                    bytes: topic.flow_bytes.saturating_sub(before.flows.get(&topic.id).copied().unwrap_or(0))
                        as f64,
                    ms: (now_ms - before.at_ms) as f64,
                });
                self.learn_topic(image, *broker, topic, flow, window_ms);
            }
        }
    }

    fn learn_topic(
        &mut self,
        image: &Image,
        broker: BrokerId,
        topic: &TopicLoad,
        flow: Option<Flow>,
        window_ms: i64,
    ) {
        let id_of =
            |load: &PartitionLoad| TopicPartition { topic: topic.id, partition: PartitionIndex(load.index) };
        let is_led =
            |load: &&PartitionLoad| image.partition(id_of(load)).is_some_and(|known| known.leader == broker);
        let led = Vec::from_iter(topic.partitions.iter().filter(is_led));
        let growth =
            Vec::from_iter(led.iter().map(|load| (load.end - self.weight(id_of(load)).end).max(0) as f64));
        let all_growth: f64 = growth.iter().sum();

        for (load, growth) in led.iter().zip(growth) {
            let weight = self.weights.entry(id_of(load)).or_default();
            weight.bytes = load.bytes;
            weight.end = load.end;
            if let Some(Flow { bytes, ms }) = flow {
                let part = if all_growth > 0.0 { growth / all_growth } else { 1.0 / led.len() as f64 };
                weight.traffic +=
                    (bytes * part * 1e3 / ms - weight.traffic) * (ms / window_ms.max(1) as f64).min(1.0);
            }
        }
    }
}

/// What a topic has moved on one broker between two reports.
#[derive(Clone, Copy)]
struct Flow {
    bytes: f64,
    ms: f64,
}
