//! What the scenarios' clients do. Each call goes on through failovers, and panics at an error that cannot be retried.
//!
//! Records are numbers, and are in partition 0.

use bytes::Bytes;
use lipno_tests::client::{by_topic, each_record, fetch_request, refusal};
use lipno_tests::harness::router::{Router, To};
use protocol::message::k01_fetch::FetchRequest;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::ops::Range;

pub fn leader(topic: &str) -> To {
    To::Leader(topic.into(), 0)
}

/// A topic of one partition `on` these brokers, or where the cluster likes.
#[track_caller]
pub fn create(r: &mut Router, topic: &str, on: &[i32], configs: &[(&str, &str)]) {
    r.insist(&To::Any, |c| c.ensure_topic(topic, 1, on, configs)).unwrap();
}

pub fn batch(mut b: BatchBuilder, numbers: Range<i64>) -> Bytes {
    for n in numbers {
        let value = format!("{{\"n\":{n}}}");
        b.push(NewRecord {
            timestamp: 1_750_000_000_000,
            value: Some(value.as_bytes()),
            ..Default::default()
        });
    }
    b.finish().unwrap()
}

/// Writes with `acks=all` and sequence numbers; each number must get the offset that it names. Gives the batch.
#[track_caller]
pub fn write(r: &mut Router, topic: &str, numbers: Range<i64>) -> Bytes {
    let (id, epoch) = r.insist(&To::Any, |c| c.init_producer_id()).unwrap();
    let batch = batch(BatchBuilder::new(Codec::None).producer(id, epoch, 0), numbers.clone());
    assert_eq!(r.insist(&leader(topic), |c| c.produce(topic, 0, batch.clone())).unwrap(), numbers.start);
    batch
}

/// A log below its last stable offset.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Stable {
    pub values: Vec<Vec<u8>>,
    /// The first offsets of aborted transactions.
    pub aborted: Vec<i64>,
}

impl Stable {
    pub fn of(numbers: Range<i64>) -> Stable {
        Stable { values: numbers.map(|n| format!("{{\"n\":{n}}}").into()).collect(), aborted: Vec::new() }
    }
}

#[track_caller]
pub fn read(r: &mut Router, topic: &str) -> Stable {
    let all = r.insist(&leader(topic), |c| {
        let end = c.list_offsets(-1, 1, &by_topic([(topic.into(), 0, ())]))?[0].1[0].1;
        let (mut found, mut next) = (Stable::default(), 0);
        while next < end {
            let (request, from) = (fetch_request(5_000, 1 << 20, by_topic([(topic.into(), 0, next)])), next);
            let answer = c.ask(&FetchRequest { isolation_level: 1, ..request })?;
            let p = &answer.responses[0].partitions[0];
            refusal(p.error_code, None)?;
            found.aborted.extend(p.aborted_transactions.iter().flatten().map(|t| t.first_offset));
            each_record(&p.records.as_ref().unwrap().bytes(), |h, offset, record| {
                found.values.extend((!h.is_control()).then(|| record.value.unwrap_or_default().to_vec()));
                next = offset + 1;
            })?;
            assert!(next > from, "{topic} ends at {end} and gives nothing from {from} on");
        }
        found.aborted.dedup();
        Ok(found)
    });
    all.unwrap()
}

/// The topic has the numbers below `end`, each once.
#[track_caller]
pub fn holds(r: &mut Router, topic: &str, end: i64) {
    assert_eq!(read(r, topic), Stable::of(0..end));
}

/// A group's offset; -1 is none.
#[track_caller]
pub fn committed(r: &mut Router, group: &str, topic: &str) -> i64 {
    let of = by_topic([(topic.into(), 0, ())]);
    r.insist(&To::Group(group.into()), |c| c.committed(group, Some(&of))).unwrap()[0].1[0].1
}
