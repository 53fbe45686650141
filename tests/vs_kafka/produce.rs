//! Produce, InitProducerId without a transactional id, Fetch, ListOffsets: sequences, batches and offsets that are wrong.

use crate::admin::topic;
use crate::both::{Both, Side, now_ms};
use bytes::Bytes;
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::message::k01_fetch::request::{FetchPartition, FetchTopic, ForgottenTopic};
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::message::k02_list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::message::k02_list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use protocol::message::k21_delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::message::k21_delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::message::k22_init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use protocol::message::k23_offset_for_leader_epoch::request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol::message::k23_offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use protocol::{Records, Uuid};

/// A batch of `n` records, as a producer sends it.
pub struct Batch {
    pub producer: (i64, i16, i32),
    pub n: i32,
    pub transactional: bool,
    pub control: bool,
    pub codec: Codec,
}

impl Batch {
    pub fn plain(n: i32) -> Batch {
        Batch { producer: (-1, -1, -1), n, transactional: false, control: false, codec: Codec::None }
    }

    pub fn of(id: i64, epoch: i64, sequence: i32) -> Batch {
        Batch { producer: (id, epoch as i16, sequence), ..Batch::plain(1) }
    }

    pub fn in_txn(self) -> Batch {
        Batch { transactional: true, ..self }
    }

    pub fn bytes(&self) -> Bytes {
        let (id, epoch, sequence) = self.producer;
        let mut b = BatchBuilder::new(self.codec).producer(id, epoch, sequence);
        if self.transactional {
            b = b.transactional();
        }
        if self.control {
            b = b.control();
        }
        for i in 0..self.n {
            let value = format!("value {i}");
            b.push(NewRecord { timestamp: now_ms(), key: None, value: Some(value.as_bytes()), headers: &[] });
        }
        b.finish().expect("a batch")
    }
}

pub fn request(
    s: &Side,
    version: i16,
    topic: &'static str,
    partition: i32,
    records: Bytes,
) -> ProduceRequest {
    let data = PartitionProduceData { index: partition, records: Some(Records::Bytes(records)) };
    let (name, topic_id) =
        if version >= 13 { (String::new(), s.id(topic)) } else { (topic.into(), Uuid::ZERO) };
    ProduceRequest {
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData {
            name: name.as_str().into(),
            topic_id,
            partition_data: vec![data],
        }],
        ..Default::default()
    }
}

type P = ProduceResponse;

pub fn run(b: &mut Both) {
    topic(b, "produce", 2, &[]);
    b.ask::<_, P>(0, &[3, 7, 9, 12, 13], "plain", |s, v| {
        request(s, v, "produce", 0, Batch::plain(3).bytes())
    });
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        b.ask::<_, P>(0, &[7, 13], "compressed", |s, v| {
            request(s, v, "produce", 0, Batch { codec, ..Batch::plain(5) }.bytes())
        });
    }
    b.ask::<_, P>(0, &[6], "zstd before version 7", |s, v| {
        request(s, v, "produce", 0, Batch { codec: Codec::Zstd, ..Batch::plain(5) }.bytes())
    });
    b.ask::<_, P>(0, &[3, 13], "unknown partition", |s, v| {
        request(s, v, "produce", 9, Batch::plain(1).bytes())
    });
    b.ask::<_, P>(0, &[3, 9, 13], "unknown topic", |s, v| {
        request(s, v, "nowhere", 0, Batch::plain(1).bytes())
    });
    b.ask::<_, P>(0, &[9, 13], "control batch", |s, v| {
        request(s, v, "produce", 0, Batch { control: true, ..Batch::plain(1) }.bytes())
    });
    b.ask::<_, P>(0, &[9], "acks 2", |s, v| ProduceRequest {
        acks: 2,
        ..request(s, v, "produce", 0, Batch::plain(1).bytes())
    });
    b.ask::<_, P>(0, &[9], "acks 1", |s, v| ProduceRequest {
        acks: 1,
        ..request(s, v, "produce", 1, Batch::plain(1).bytes())
    });
    b.ask::<_, P>(0, &[9], "damaged", |s, v| {
        let mut bytes = Batch::plain(2).bytes().to_vec();
        if let Some(last) = bytes.last_mut() {
            *last ^= 1;
        }
        request(s, v, "produce", 0, bytes.into())
    });
    b.ask::<_, P>(0, &[9], "old magic", |s, v| {
        let mut bytes = Batch::plain(2).bytes().to_vec();
        bytes[16] = 1;
        request(s, v, "produce", 0, bytes.into())
    });
    b.ask::<_, P>(0, &[9], "no records", |s, v| request(s, v, "produce", 0, Bytes::new()));
    b.ask::<_, P>(0, &[9], "two batches", |s, v| {
        let two = [Batch::plain(1).bytes(), Batch::plain(1).bytes()].concat();
        request(s, v, "produce", 0, two.into())
    });
    b.ask::<_, P>(0, &[9], "no topics", |_, _| ProduceRequest { acks: -1, ..Default::default() });
    too_large(b);
    sequences(b);
}

fn too_large(b: &mut Both) {
    topic(b, "small", 1, &[("max.message.bytes", "200"), ("message.timestamp.after.max.ms", "1000")]);
    b.ask::<_, P>(0, &[9, 13], "above max.message.bytes", |s, v| {
        request(s, v, "small", 0, Batch::plain(50).bytes())
    });
    b.ask::<_, P>(0, &[9], "from the future", |s, v| {
        let mut later = BatchBuilder::new(Codec::None);
        later.push(NewRecord { timestamp: now_ms() + 60_000, value: Some(b"x"), ..NewRecord::default() });
        request(s, v, "small", 0, later.finish().expect("a batch"))
    });
    b.ask::<_, P>(0, &[9], "without a timestamp", |s, v| {
        let mut none = BatchBuilder::new(Codec::None);
        none.push(NewRecord { timestamp: -1, value: Some(b"x"), ..NewRecord::default() });
        request(s, v, "small", 0, none.finish().expect("a batch"))
    });
}

pub fn init(id: Option<&str>, timeout_ms: i32, expected: (i64, i64)) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: id.map(Into::into),
        transaction_timeout_ms: timeout_ms,
        producer_id: expected.0,
        producer_epoch: expected.1 as i16,
        ..Default::default()
    }
}

fn sequences(b: &mut Both) {
    b.settle::<_, InitProducerIdResponse>(
        22,
        5,
        "until there are ids",
        |_, _| init(None, 1000, (-1, -1)),
        |_, _| {},
    );
    b.keep::<_, InitProducerIdResponse>(
        22,
        &[0, 2, 3, 5],
        "no transactional id",
        |_, _| init(None, 1000, (-1, -1)),
        |s, a| {
            s.numbers.insert("id", a.producer_id);
        },
    );
    b.ask::<_, InitProducerIdResponse>(22, &[3, 5], "half an identity", |_, _| init(None, 1000, (5, -1)));
    let send = |b: &mut Both, label: &str, epoch: i64, sequence: i32, n: i32| {
        b.ask::<_, P>(0, &[9], label, |s, v| {
            let batch = Batch { n, ..Batch::of(s.number("id"), epoch, sequence) };
            request(s, v, "produce", 0, batch.bytes())
        });
    };
    send(b, "sequence 0", 0, 0, 2);
    send(b, "sequence 0 again", 0, 0, 2);
    send(b, "sequence 0 with another length", 0, 0, 3);
    send(b, "a gap", 0, 5, 1);
    send(b, "next", 0, 2, 1);
    for i in 3..9 {
        send(b, "next", 0, i, 1);
    }
    send(b, "a repeat that is remembered", 0, 5, 1);
    send(b, "a repeat that is forgotten", 0, 2, 1);
    send(b, "a new epoch in the middle", 1, 9, 1);
    send(b, "a new epoch", 1, 0, 1);
    send(b, "the old epoch", 0, 9, 1);
    send(b, "no sequence", 1, -1, 1);
    b.ask::<_, P>(0, &[9], "an unknown producer in the middle", |s, v| {
        request(s, v, "produce", 0, Batch::of(123_456, 3, 77).bytes())
    });
    b.ask::<_, P>(0, &[9], "its next", |s, v| request(s, v, "produce", 0, Batch::of(123_456, 3, 78).bytes()));
    b.ask::<_, P>(0, &[9], "its wrap", |s, v| {
        let wrapping = Batch { n: 2, ..Batch::of(123_457, 3, i32::MAX) };
        request(s, v, "produce", 0, wrapping.bytes())
    });
    b.ask::<_, P>(0, &[9], "after its wrap", |s, v| {
        request(s, v, "produce", 0, Batch::of(123_457, 3, 1).bytes())
    });
}

pub fn fetch_one(s: &Side, version: i16, topic: &'static str, p: FetchPartition) -> FetchRequest {
    let (name, topic_id) =
        if version >= 13 { (String::new(), s.id(topic)) } else { (topic.into(), Uuid::ZERO) };
    FetchRequest {
        replica_id: -1,
        max_wait_ms: 300,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic { topic: name.as_str().into(), topic_id, partitions: vec![p] }],
        ..Default::default()
    }
}

pub fn at(offset: i64) -> FetchPartition {
    FetchPartition {
        partition: 0,
        current_leader_epoch: -1,
        fetch_offset: offset,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    }
}

type F = FetchResponse;

pub fn fetch(b: &mut Both) {
    topic(b, "fetch", 2, &[]);
    for _ in 0..3 {
        b.ask::<_, P>(0, &[9], "for fetch", |s, v| request(s, v, "fetch", 0, Batch::plain(4).bytes()));
    }
    crate::consumed::compare(b, "fetch", "all");
    b.ask::<_, F>(1, &[4, 7, 11, 12, 13, 18], "all", |s, v| fetch_one(s, v, "fetch", at(0)));
    b.ask::<_, F>(1, &[4, 13], "from the middle of a batch", |s, v| fetch_one(s, v, "fetch", at(5)));
    b.ask::<_, F>(1, &[4, 13], "the end", |s, v| fetch_one(s, v, "fetch", at(12)));
    b.ask::<_, F>(1, &[4, 13], "beyond the end", |s, v| fetch_one(s, v, "fetch", at(13)));
    b.ask::<_, F>(1, &[4, 13], "a negative offset", |s, v| fetch_one(s, v, "fetch", at(-1)));
    b.ask::<_, F>(1, &[4, 13], "unknown topic", |s, v| fetch_one(s, v, "nowhere", at(0)));
    b.ask::<_, F>(1, &[4, 13], "unknown partition", |s, v| {
        fetch_one(s, v, "fetch", FetchPartition { partition: 7, ..at(0) })
    });
    b.ask::<_, F>(1, &[11, 18], "a newer leader epoch", |s, v| {
        fetch_one(s, v, "fetch", FetchPartition { current_leader_epoch: 9, ..at(0) })
    });
    b.ask::<_, F>(1, &[12, 18], "a newer last fetched epoch", |s, v| {
        fetch_one(s, v, "fetch", FetchPartition { last_fetched_epoch: 5, ..at(4) })
    });
    b.ask::<_, F>(1, &[12, 18], "the same last fetched epoch", |s, v| {
        fetch_one(s, v, "fetch", FetchPartition { last_fetched_epoch: 0, ..at(4) })
    });
    b.ask::<_, F>(1, &[4, 13], "one byte at most", |s, v| {
        fetch_one(s, v, "fetch", FetchPartition { partition_max_bytes: 1, ..at(0) })
    });
    b.ask::<_, F>(1, &[4, 13], "committed", |s, v| FetchRequest {
        isolation_level: 1,
        ..fetch_one(s, v, "fetch", at(0))
    });
    sessions(b);
    list_offsets(b);
    leader_epochs(b);
    delete_records(b);
}

fn sessions(b: &mut Both) {
    let in_session = |s: &Side, v: i16, epoch: i32, topics: bool| {
        let mut q = fetch_one(s, v, "fetch", at(0));
        q.session_id = if epoch == 0 { 0 } else { s.number("session") as i32 };
        q.session_epoch = epoch;
        if !topics {
            q.topics.clear();
        }
        q
    };
    b.keep::<_, F>(
        1,
        &[7, 13],
        "a session begins",
        |s, v| in_session(s, v, 0, true),
        |s, a| {
            s.numbers.insert("session", a.session_id.into());
        },
    );
    b.ask::<_, F>(1, &[13], "nothing new in it", |s, v| in_session(s, v, 1, false));
    b.ask::<_, F>(1, &[13], "its epoch again", |s, v| in_session(s, v, 1, false));
    b.ask::<_, F>(1, &[13], "a later epoch", |s, v| in_session(s, v, 9, false));
    b.ask::<_, F>(1, &[12], "without ids", |s, v| in_session(s, v, 2, true));
    b.ask::<_, F>(1, &[13], "a forgotten topic", |s, v| {
        let mut q = in_session(s, v, 2, false);
        q.forgotten_topics_data =
            vec![ForgottenTopic { topic_id: s.id("fetch"), partitions: vec![0], ..Default::default() }];
        q
    });
    b.ask::<_, F>(1, &[13], "an unknown session", |s, v| FetchRequest {
        session_id: 77,
        ..in_session(s, v, 3, false)
    });
    b.ask::<_, F>(1, &[13], "the end of it", |s, v| in_session(s, v, -1, true));
}

pub fn list(topic: &str, partition: i32, epoch: i32, timestamp: i64) -> ListOffsetsRequest {
    let p = ListOffsetsPartition { partition_index: partition, current_leader_epoch: epoch, timestamp };
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic { name: topic.into(), partitions: vec![p] }],
        timeout_ms: 5_000,
        ..Default::default()
    }
}

fn list_offsets(b: &mut Both) {
    type L = ListOffsetsResponse;
    b.ask::<_, L>(2, &[1, 4, 7, 11], "latest", |_, _| list("fetch", 0, -1, -1));
    b.ask::<_, L>(2, &[1, 4, 7, 11], "earliest", |_, _| list("fetch", 0, -1, -2));
    b.ask::<_, L>(2, &[6, 7, 11], "of the newest timestamp", |_, _| list("fetch", 0, -1, -3));
    b.ask::<_, L>(2, &[7, 8, 11], "earliest local", |_, _| list("fetch", 0, -1, -4));
    b.ask::<_, L>(2, &[8, 9, 11], "newest tiered", |_, _| list("fetch", 0, -1, -5));
    b.ask::<_, L>(2, &[10, 11], "earliest to be tiered", |_, _| list("fetch", 0, -1, -6));
    b.ask::<_, L>(2, &[11], "another negative", |_, _| list("fetch", 0, -1, -77));
    b.ask::<_, L>(2, &[1, 11], "by time", |_, _| list("fetch", 0, -1, 1));
    b.ask::<_, L>(2, &[1, 11], "after all", |_, _| list("fetch", 0, -1, i64::MAX));
    b.ask::<_, L>(2, &[1, 11], "of an empty partition", |_, _| list("fetch", 1, -1, -3));
    b.ask::<_, L>(2, &[1, 11], "unknown partition", |_, _| list("fetch", 9, -1, -1));
    b.ask::<_, L>(2, &[4, 11], "unknown topic", |_, _| list("nowhere", 0, -1, -1));
    b.ask::<_, L>(2, &[4, 11], "a newer leader epoch", |_, _| list("fetch", 0, 5, -1));
    b.ask::<_, L>(2, &[4, 11], "twice", |_, _| {
        let mut q = list("fetch", 0, -1, -1);
        let again = q.topics[0].partitions[0].clone();
        q.topics[0].partitions.push(again);
        q
    });
    b.ask::<_, L>(2, &[11], "committed", |_, _| ListOffsetsRequest {
        isolation_level: 1,
        ..list("fetch", 0, -1, -1)
    });
}

pub fn epoch_end(
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
    leader_epoch: i32,
) -> OffsetForLeaderEpochRequest {
    OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![OffsetForLeaderTopic {
            topic: topic.into(),
            partitions: vec![OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch }],
        }],
    }
}

fn leader_epochs(b: &mut Both) {
    let q = epoch_end;
    type E = OffsetForLeaderEpochResponse;
    b.ask::<_, E>(23, &[2, 3, 4], "epoch 0", |_, _| q("fetch", 0, -1, 0));
    b.ask::<_, E>(23, &[2, 4], "a later epoch", |_, _| q("fetch", 0, -1, 7));
    b.ask::<_, E>(23, &[4], "an older epoch", |_, _| q("fetch", 0, -1, -1));
    b.ask::<_, E>(23, &[2, 4], "a newer current epoch", |_, _| q("fetch", 0, 7, 0));
    b.ask::<_, E>(23, &[2, 4], "unknown partition", |_, _| q("fetch", 9, -1, 0));
    b.ask::<_, E>(23, &[4], "unknown topic", |_, _| q("nowhere", 0, -1, 0));
}

pub fn deletion(topic: &str, partition_index: i32, offset: i64) -> DeleteRecordsRequest {
    DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: topic.into(),
            partitions: vec![DeleteRecordsPartition { partition_index, offset }],
        }],
        timeout_ms: 10_000,
    }
}

fn delete_records(b: &mut Both) {
    let q = deletion;
    type D = DeleteRecordsResponse;
    b.ask::<_, D>(21, &[0, 2], "some", |_, _| q("fetch", 0, 5));
    b.ask::<_, D>(21, &[0, 2], "fewer", |_, _| q("fetch", 0, 3));
    b.ask::<_, D>(21, &[0, 2], "beyond the end", |_, _| q("fetch", 0, 500));
    b.ask::<_, D>(21, &[2], "a negative offset", |_, _| q("fetch", 0, -7));
    b.ask::<_, D>(21, &[0, 2], "unknown partition", |_, _| q("fetch", 9, 1));
    b.ask::<_, D>(21, &[2], "unknown topic", |_, _| q("nowhere", 0, 1));
    b.ask::<_, F>(1, &[4, 13], "below the start", |s, v| fetch_one(s, v, "fetch", at(0)));
    b.ask::<_, ListOffsetsResponse>(2, &[11], "earliest after deletion", |_, _| list("fetch", 0, -1, -2));
    b.ask::<_, D>(21, &[2], "all", |_, _| q("fetch", 0, -1));
}
