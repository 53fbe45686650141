//! Transactions in both generations: in order, out of order, fenced, late, and what readers see of them.

use crate::admin::topic;
use crate::both::{Both, Side, rest};
use crate::produce::{Batch, at, fetch_one, init, request};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::message::k09_offset_fetch::request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::message::k09_offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::message::k10_find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::message::k22_init_producer_id::InitProducerIdResponse;
use protocol::message::k24_add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use protocol::message::k24_add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::message::k25_add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use protocol::message::k26_end_txn::{EndTxnRequest, EndTxnResponse};
use protocol::message::k27_write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::message::k27_write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use protocol::message::k28_txn_offset_commit::request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::message::k28_txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::message::k61_describe_producers::request::TopicRequest;
use protocol::message::k61_describe_producers::{DescribeProducersRequest, DescribeProducersResponse};
use protocol::message::k65_describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use protocol::message::k66_list_transactions::{ListTransactionsRequest, ListTransactionsResponse};

const T: &str = "txn";

pub fn run(b: &mut Both) {
    topic(b, T, 3, &[]);
    b.settle::<_, FindCoordinatorResponse>(
        10,
        4,
        "of a transactional id",
        |_, _| FindCoordinatorRequest {
            key_type: 1,
            coordinator_keys: vec!["tv1".into()],
            ..Default::default()
        },
        |_, _| {},
    );
    for id in ["unknown", "x"] {
        b.settle::<_, End>(26, 5, "until the id is loaded", |s, _| end(s, id, 0, true), |_, _| {});
    }
    old_flow(b);
    new_flow(b);
    takeovers(b);
    offsets(b);
    markers(b);
    views(b);
}

/// InitProducerId until it is not told to wait; keeps `id` and `epoch`.
fn begin(b: &mut Both, label: &str, id: &'static str, version: i16) {
    b.settle::<_, InitProducerIdResponse>(
        22,
        version,
        label,
        |_, _| init(Some(id), 60_000, (-1, -1)),
        |s, a| {
            s.numbers.insert("id", a.producer_id);
            s.numbers.insert("epoch", a.producer_epoch.into());
        },
    );
}

fn add(s: &Side, id: &str, epoch: i64, topic: &str, partitions: &[i32]) -> AddPartitionsToTxnRequest {
    AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id.into(),
        v3_and_below_producer_id: s.number("id"),
        v3_and_below_producer_epoch: epoch as i16,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic {
            name: topic.into(),
            partitions: partitions.to_vec(),
        }],
        ..Default::default()
    }
}

pub fn end(s: &Side, id: &str, epoch: i64, committed: bool) -> EndTxnRequest {
    EndTxnRequest {
        transactional_id: id.into(),
        producer_id: s.number("id"),
        producer_epoch: epoch as i16,
        committed,
    }
}

fn send(s: &Side, v: i16, id: &str, partition: i32, epoch: i64, sequence: i32) -> ProduceRequest {
    let batch = Batch::of(s.number("id"), epoch, sequence).in_txn();
    ProduceRequest { transactional_id: Some(id.into()), ..request(s, v, T, partition, batch.bytes()) }
}

fn read(b: &mut Both, label: &str, isolation_level: i8) {
    // A marker may be on its way on either side.
    rest(200);
    crate::consumed::compare(b, T, label);
    b.ask::<_, FetchResponse>(1, &[4, 18], label, |s, v| FetchRequest {
        isolation_level,
        ..fetch_one(s, v, T, at(0))
    });
}

type Add = AddPartitionsToTxnResponse;
type End = EndTxnResponse;
type P = ProduceResponse;

fn old_flow(b: &mut Both) {
    let id = "tv1";
    b.ask::<_, InitProducerIdResponse>(22, &[0, 5], "an empty id", |_, _| init(Some(""), 1000, (-1, -1)));
    b.ask::<_, InitProducerIdResponse>(22, &[0, 5], "a timeout too long", |_, _| {
        init(Some("x"), 900_001, (-1, -1))
    });
    b.ask::<_, InitProducerIdResponse>(22, &[5], "no timeout", |_, _| init(Some("x"), 0, (-1, -1)));
    b.ask::<_, Add>(24, &[0, 2, 3], "an unknown id", |s, _| add(s, "unknown", 0, T, &[0]));
    b.ask::<_, End>(26, &[0, 2, 4, 5], "an unknown id", |s, _| end(s, "unknown", 0, true));
    begin(b, "first", id, 1);
    b.ask::<_, End>(26, &[1, 4], "commit without begin", |s, _| end(s, id, 0, true));
    b.ask::<_, End>(26, &[1], "abort without begin", |s, _| end(s, id, 0, false));
    b.ask::<_, P>(0, &[9, 11], "a partition that was not added", |s, v| send(s, v, id, 0, 0, 0));
    b.ask::<_, Add>(24, &[0, 3], "an unknown partition beside a known", |s, _| add(s, id, 0, T, &[0, 99]));
    b.ask::<_, Add>(24, &[0, 3], "an unknown topic", |s, _| add(s, id, 0, "nowhere", &[0]));
    b.ask::<_, Add>(24, &[1, 2], "a wrong epoch", |s, _| add(s, id, 5, T, &[0]));
    b.settle::<_, Add>(24, 3, "two partitions", |s, _| add(s, id, 0, T, &[0, 1]), |_, _| {});
    b.ask::<_, Add>(24, &[0, 3], "one of them again", |s, _| add(s, id, 0, T, &[1]));
    b.settle::<_, P>(0, 9, "in the transaction", |s, v| send(s, v, id, 0, 0, 0), |_, _| {});
    b.ask::<_, P>(0, &[9], "the same again", |s, v| send(s, v, id, 0, 0, 0));
    b.ask::<_, P>(0, &[9], "next", |s, v| send(s, v, id, 0, 0, 1));
    b.ask::<_, P>(0, &[9], "a gap", |s, v| send(s, v, id, 0, 0, 7));
    b.ask::<_, P>(0, &[9], "outside of the transaction", |s, v| {
        request(s, v, T, 0, Batch::of(s.number("id"), 0, 2).bytes())
    });
    b.ask::<_, P>(0, &[9], "without a transactional id", |s, v| {
        request(s, v, T, 0, Batch::of(s.number("id"), 0, 2).in_txn().bytes())
    });
    b.ask::<_, P>(0, &[9], "a partition that was not added either", |s, v| send(s, v, id, 2, 0, 0));
    read(b, "committed while open", 1);
    read(b, "uncommitted while open", 0);
    b.ask::<_, End>(26, &[1], "a wrong epoch", |s, _| end(s, id, 3, true));
    b.settle::<_, End>(26, 3, "commit", |s, _| end(s, id, 0, true), |_, _| {});
    b.settle::<_, End>(26, 3, "commit again", |s, _| end(s, id, 0, true), |_, _| {});
    b.ask::<_, End>(26, &[3], "abort after commit", |s, _| end(s, id, 0, false));
    read(b, "committed after it", 1);
    b.settle::<_, Add>(24, 0, "another", |s, _| add(s, id, 0, T, &[0]), |_, _| {});
    b.settle::<_, P>(0, 7, "to be aborted", |s, v| send(s, v, id, 0, 0, 2), |_, _| {});
    b.settle::<_, End>(26, 1, "abort", |s, _| end(s, id, 0, false), |_, _| {});
    read(b, "committed after an abort", 1);
    b.ask::<_, P>(0, &[9], "late for the aborted one", |s, v| send(s, v, id, 0, 0, 3));
    // Another old client takes over. It looks as if its end had moved the epoch, which the first one's new library still has.
    begin(b, "an old client takes over", id, 1);
    b.settle::<_, Add>(24, 3, "its partition", |s, _| add(s, id, 1, T, &[1]), |_, _| {});
    b.settle::<_, End>(26, 3, "its end", |s, _| end(s, id, 1, false), |_, _| {});
    // Kafka answers the next request otherwise while it still writes the markers; a repeat waits for them.
    b.settle::<_, End>(26, 3, "its end again", |s, _| end(s, id, 1, false), |_, _| {});
    b.ask::<_, End>(26, &[5], "the end of who was fenced", |s, _| end(s, id, 0, false));
}

fn new_flow(b: &mut Both) {
    let id = "tv2";
    let keep = |s: &mut Side, a: &End| {
        if a.error_code == 0 && a.producer_id >= 0 {
            s.numbers.insert("id", a.producer_id);
            s.numbers.insert("epoch", a.producer_epoch.into());
        }
    };
    begin(b, "first of the new flow", id, 5);
    b.ask::<_, End>(26, &[5], "commit without begin", |s, _| end(s, id, s.number("epoch"), true));
    b.settle::<_, End>(26, 5, "abort without begin", |s, _| end(s, id, s.number("epoch"), false), keep);
    b.settle::<_, P>(0, 12, "joins by itself", |s, v| send(s, v, id, 0, s.number("epoch"), 0), |_, _| {});
    b.settle::<_, P>(0, 13, "another partition", |s, v| send(s, v, id, 1, s.number("epoch"), 0), |_, _| {});
    b.ask::<_, P>(0, &[12], "the same again", |s, v| send(s, v, id, 0, s.number("epoch"), 0));
    b.ask::<_, P>(0, &[12], "in the middle of an unknown partition", |s, v| {
        send(s, v, id, 2, s.number("epoch"), 5)
    });
    b.ask::<_, P>(0, &[12], "the epoch before", |s, v| send(s, v, id, 0, s.number("epoch") - 1, 1));
    b.ask::<_, P>(0, &[12], "a later epoch", |s, v| send(s, v, id, 0, s.number("epoch") + 1, 0));
    read(b, "committed while the new flow's is open", 1);
    b.ask::<_, End>(26, &[5], "the end of the transaction before", |s, _| {
        end(s, id, s.number("epoch") - 1, true)
    });
    b.ask::<_, End>(26, &[5], "an end from the future", |s, _| end(s, id, s.number("epoch") + 1, true));
    b.settle::<_, End>(26, 5, "commit", |s, _| end(s, id, s.number("epoch"), true), keep);
    b.settle::<_, End>(26, 5, "commit again", |s, _| end(s, id, s.number("epoch") - 1, true), |_, _| {});
    b.ask::<_, End>(26, &[5], "abort as if again", |s, _| end(s, id, s.number("epoch") - 1, false));
    b.ask::<_, End>(26, &[5], "commit the next, which is empty", |s, _| end(s, id, s.number("epoch"), true));
    read(b, "committed after the new flow's", 1);
    b.ask::<_, P>(0, &[12], "late for the committed one", |s, v| send(s, v, id, 0, s.number("epoch") - 1, 1));
    b.settle::<_, P>(0, 12, "to be aborted", |s, v| send(s, v, id, 0, s.number("epoch"), 0), |_, _| {});
    b.settle::<_, End>(26, 5, "abort", |s, _| end(s, id, s.number("epoch"), false), keep);
    b.settle::<_, End>(26, 5, "abort again", |s, _| end(s, id, s.number("epoch") - 1, false), |_, _| {});
    b.ask::<_, End>(26, &[5], "commit as if again", |s, _| end(s, id, s.number("epoch") - 1, true));
    read(b, "committed after the new flow's abort", 1);
}

fn takeovers(b: &mut Both) {
    let id = "taken";
    begin(b, "the first producer", id, 5);
    b.settle::<_, P>(0, 12, "the first's", |s, v| send(s, v, id, 0, s.number("epoch"), 0), |_, _| {});
    b.ask::<_, InitProducerIdResponse>(22, &[5], "a takeover of an open transaction", |_, _| {
        init(Some(id), 60_000, (-1, -1))
    });
    for side in b.sides() {
        let (i, e) = (side.number("id"), side.number("epoch"));
        side.numbers.insert("old id", i);
        side.numbers.insert("old epoch", e);
    }
    begin(b, "the second producer", id, 5);
    b.ask::<_, P>(0, &[12], "the fenced one's batch", |s, v| send(s, v, id, 0, s.number("old epoch"), 1));
    b.ask::<_, End>(26, &[5, 4, 1], "the fenced one's end", |s, _| end(s, id, s.number("old epoch"), true));
    b.ask::<_, Add>(24, &[1, 3], "the fenced one's partition", |s, _| {
        add(s, id, s.number("old epoch"), T, &[0])
    });
    b.ask::<_, InitProducerIdResponse>(22, &[3, 4, 5], "the fenced one begins anew", |s, _| {
        init(Some(id), 60_000, (s.number("old id"), s.number("old epoch")))
    });
    b.keep::<_, InitProducerIdResponse>(
        22,
        &[4],
        "the second bumps its epoch",
        |s, _| init(Some(id), 60_000, (s.number("id"), s.number("epoch"))),
        |s, a| {
            s.numbers.insert("before", s.number("epoch"));
            s.numbers.insert("epoch", a.producer_epoch.into());
        },
    );
    b.ask::<_, InitProducerIdResponse>(22, &[4], "the same bump again", |s, _| {
        init(Some(id), 60_000, (s.number("id"), s.number("before")))
    });
    b.ask::<_, InitProducerIdResponse>(22, &[4], "another id's identity", |s, _| {
        init(Some(id), 60_000, (s.number("id") + 5_000, 0))
    });
    read(b, "committed after a takeover", 1);
    // Open again, and its own producer begins anew.
    b.settle::<_, P>(0, 12, "the second's", |s, v| send(s, v, id, 0, s.number("epoch"), 0), |_, _| {});
    b.ask::<_, InitProducerIdResponse>(22, &[5], "its own producer while it is open", |s, _| {
        init(Some(id), 60_000, (s.number("id"), s.number("epoch")))
    });
    b.settle::<_, InitProducerIdResponse>(
        22,
        5,
        "its own producer after the abort",
        |s, _| init(Some(id), 60_000, (s.number("id"), s.number("epoch"))),
        |_, _| {},
    );
    begin(b, "a third producer", id, 5);
}

fn txn_offsets(
    s: &Side,
    id: &str,
    group: &str,
    epoch: i64,
    offset: i64,
    member: (i32, &str),
) -> TxnOffsetCommitRequest {
    TxnOffsetCommitRequest {
        transactional_id: id.into(),
        group_id: group.into(),
        producer_id: s.number("id"),
        producer_epoch: epoch as i16,
        generation_id: member.0,
        member_id: member.1.into(),
        topics: vec![TxnOffsetCommitRequestTopic {
            name: T.into(),
            partitions: vec![TxnOffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: offset,
                committed_leader_epoch: -1,
                committed_metadata: Some("m".into()),
            }],
        }],
        ..Default::default()
    }
}

fn group_offsets(b: &mut Both, label: &str, group: &'static str, require_stable: bool) {
    b.ask::<_, OffsetFetchResponse>(9, &[8, 9], label, |_, _| OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            member_epoch: -1,
            topics: Some(vec![OffsetFetchRequestTopics {
                name: T.into(),
                partition_indexes: vec![0, 1],
                ..Default::default()
            }]),
            ..Default::default()
        }],
        require_stable,
        ..Default::default()
    });
}

fn offsets(b: &mut Both) {
    type C = TxnOffsetCommitResponse;
    let (id, group) = ("offsets", "txn-group");
    b.settle::<_, FindCoordinatorResponse>(
        10,
        4,
        "of a group",
        |_, _| FindCoordinatorRequest { coordinator_keys: vec![group.into()], ..Default::default() },
        |_, _| {},
    );
    begin(b, "for offsets", id, 5);
    let add_offsets = |s: &Side, id: &str, epoch: i64| AddOffsetsToTxnRequest {
        transactional_id: id.into(),
        producer_id: s.number("id"),
        producer_epoch: epoch as i16,
        group_id: group.into(),
    };
    type A = AddOffsetsToTxnResponse;
    b.ask::<_, A>(25, &[0, 4], "an unknown id", |s, _| add_offsets(s, "unknown", 0));
    b.ask::<_, A>(25, &[0, 2, 4], "a wrong epoch", |s, _| add_offsets(s, id, 9));
    b.ask::<_, C>(28, &[0, 3, 4], "offsets that were not added", |s, _| {
        txn_offsets(s, id, group, 0, 5, (-1, ""))
    });
    b.settle::<_, A>(25, 3, "added", |s, _| add_offsets(s, id, 0), |_, _| {});
    b.ask::<_, A>(25, &[0, 4], "added again", |s, _| add_offsets(s, id, 0));
    b.settle::<_, C>(28, 3, "old flow", |s, _| txn_offsets(s, id, group, 0, 5, (-1, "")), |_, _| {});
    b.ask::<_, C>(28, &[0, 2, 4], "again", |s, _| txn_offsets(s, id, group, 0, 6, (-1, "")));
    b.ask::<_, C>(28, &[3], "an unknown member", |s, _| txn_offsets(s, id, group, 0, 7, (1, "nobody")));
    b.ask::<_, C>(28, &[3], "an unknown group's member", |s, _| {
        txn_offsets(s, id, "nogroup", 0, 7, (1, "nobody"))
    });
    b.ask::<_, C>(28, &[3], "a wrong epoch", |s, _| txn_offsets(s, id, group, 7, 7, (-1, "")));
    b.ask::<_, C>(28, &[3], "an unknown topic", |s, _| {
        let mut q = txn_offsets(s, id, group, 0, 7, (-1, ""));
        q.topics[0].name = "nowhere".into();
        q
    });
    group_offsets(b, "unstable", group, true);
    group_offsets(b, "not asked for stable ones", group, false);
    b.settle::<_, End>(26, 4, "commit with offsets", |s, _| end(s, id, 0, true), |_, _| {});
    rest(200);
    group_offsets(b, "after the commit", group, true);
    // The new flow joins by itself.
    begin(b, "for offsets of the new flow", id, 5);
    b.settle::<_, C>(
        28,
        5,
        "new flow",
        |s, _| txn_offsets(s, id, group, s.number("epoch"), 9, (-1, "")),
        |_, _| {},
    );
    b.ask::<_, C>(28, &[5], "the epoch before", |s, _| {
        txn_offsets(s, id, group, s.number("epoch") - 1, 9, (-1, ""))
    });
    b.settle::<_, End>(26, 5, "abort with offsets", |s, _| end(s, id, s.number("epoch"), false), |_, _| {});
    rest(200);
    group_offsets(b, "after the abort", group, true);
}

fn markers(b: &mut Both) {
    type W = WriteTxnMarkersResponse;
    let marker = |s: &Side, topic: &str, partition: i32, epoch: i64, coordinator_epoch: i32, version: i8| {
        WriteTxnMarkersRequest {
            markers: vec![WritableTxnMarker {
                producer_id: s.number("id"),
                producer_epoch: epoch as i16,
                transaction_result: false,
                topics: vec![WritableTxnMarkerTopic {
                    name: topic.into(),
                    partition_indexes: vec![partition],
                }],
                coordinator_epoch,
                transaction_version: version,
                ..Default::default()
            }],
        }
    };
    let id = "hanging";
    begin(b, "for a hanging one", id, 5);
    b.settle::<_, P>(0, 12, "hangs", |s, v| send(s, v, id, 2, s.number("epoch"), 0), |_, _| {});
    b.ask::<_, W>(27, &[1, 2], "an older epoch", |s, _| marker(s, T, 2, s.number("epoch") - 1, 0, 0));
    b.ask::<_, W>(27, &[2], "an equal epoch where epochs move", |s, _| {
        marker(s, T, 2, s.number("epoch"), 0, 2)
    });
    b.ask::<_, W>(27, &[1, 2], "an unknown partition", |s, _| marker(s, T, 77, s.number("epoch"), 0, 0));
    b.ask::<_, W>(27, &[1], "an unknown topic", |s, _| marker(s, "nowhere", 0, s.number("epoch"), 0, 0));
    b.ask::<_, W>(27, &[1], "ends it", |s, _| marker(s, T, 2, s.number("epoch"), 3, 0));
    b.ask::<_, W>(27, &[1], "again", |s, _| marker(s, T, 2, s.number("epoch"), 3, 0));
    b.ask::<_, W>(27, &[1], "an older coordinator", |s, _| marker(s, T, 2, s.number("epoch"), 2, 0));
    b.ask::<_, W>(27, &[1, 2], "no markers", |_, _| WriteTxnMarkersRequest::default());
}

fn views(b: &mut Both) {
    type D = DescribeTransactionsResponse;
    let describe = |ids: &[&str]| DescribeTransactionsRequest {
        transactional_ids: ids.iter().map(|i| (*i).into()).collect(),
    };
    b.settle::<_, InitProducerIdResponse>(
        22,
        5,
        "for views",
        |_, _| init(Some("viewed"), 60_000, (-1, -1)),
        |s, a| {
            s.numbers.insert("id", a.producer_id);
            s.numbers.insert("epoch", a.producer_epoch.into());
        },
    );
    b.ask::<_, D>(65, &[0], "empty", |_, _| describe(&["viewed"]));
    b.settle::<_, P>(0, 12, "viewed", |s, v| send(s, v, "viewed", 1, s.number("epoch"), 0), |_, _| {});
    b.ask::<_, D>(65, &[0], "ongoing", |_, _| describe(&["viewed"]));
    b.ask::<_, D>(65, &[0], "unknown", |_, _| describe(&["nobody"]));
    b.ask::<_, D>(65, &[0], "both", |_, _| describe(&["nobody", "viewed"]));
    b.ask::<_, D>(65, &[0], "an empty id", |_, _| describe(&[""]));
    b.ask::<_, D>(65, &[0], "none", |_, _| describe(&[]));
    for id in ["tv1", "tv2", "taken"] {
        b.ask::<_, D>(65, &[0], id, |_, _| describe(&[id]));
    }
    type L = ListTransactionsResponse;
    let list = |states: &[&str], pattern: Option<&str>| ListTransactionsRequest {
        state_filters: states.iter().map(|s| (*s).into()).collect(),
        duration_filter: -1,
        transactional_id_pattern: pattern.map(Into::into),
        ..Default::default()
    };
    b.ask::<_, L>(66, &[0, 1, 2], "an unknown state", |_, _| list(&["Nonsense"], None));
    b.ask::<_, L>(66, &[2], "a pattern of one", |_, _| list(&[], Some("view.*")));
    b.ask::<_, L>(66, &[2], "a pattern of none", |_, _| list(&[], Some("iew")));
    for broken in ["(", "[", "*"] {
        b.ask::<_, L>(66, &[2], "a broken pattern", |_, _| list(&[], Some(broken)));
    }
    b.ask::<_, L>(66, &[2], "a pattern and a state", |_, _| list(&["Ongoing"], Some("view.*")));
    b.ask::<_, L>(66, &[2], "a pattern and another state", |_, _| list(&["Empty"], Some("view.*")));
    b.ask::<_, L>(66, &[1, 2], "older than a day", |_, _| ListTransactionsRequest {
        duration_filter: 86_400_000,
        ..list(&[], None)
    });
    topic(b, "quiet", 1, &[]);
    type Q = DescribeProducersResponse;
    let producers = |topic: &str, partitions: &[i32]| DescribeProducersRequest {
        topics: vec![TopicRequest { name: topic.into(), partition_indexes: partitions.to_vec() }],
    };
    b.ask::<_, Q>(61, &[0], "unknown partition", |_, _| producers(T, &[77]));
    b.ask::<_, Q>(61, &[0], "unknown topic", |_, _| producers("nowhere", &[0]));
    b.ask::<_, Q>(61, &[0], "none", |_, _| producers(T, &[]));
    b.ask::<_, Q>(61, &[0], "a negative partition", |_, _| producers(T, &[-1]));
    b.ask::<_, Q>(61, &[0], "a bad name", |_, _| producers("not/good", &[0]));
    b.ask::<_, Q>(61, &[0], "of a topic that has none", |_, _| producers("quiet", &[0]));
    b.ask::<_, Q>(61, &[0], "none of two", |_, _| producers("nowhere", &[0, 1]));
    b.ask::<_, Q>(61, &[0], "one known, one not", |_, _| producers("quiet", &[0, 77]));
}
