//! The limits of docs/reference/limits.md that take memory: each at the limit and one above it, with 1 GiB.

use crate::rig::{MIB, Rig, Sender, first_batch};
use lipno_broker::limits::{
    ANSWER_BYTES_MAX, CLUSTER_PARTITIONS_MAX, CREATED_PARTITIONS_MAX, RECORDS_MAX, TRANSACTIONAL_IDS_MAX,
};
use lipno_tests::client::{CallError, Client, requests};
use lipno_tests::secure::{Acl, On, Op};
use lipno_tests::wait::until;
use protocol::ErrorCode;
use protocol::message::k16_list_groups::ListGroupsRequest;
use protocol::message::k22_init_producer_id::InitProducerIdRequest;
use protocol::message::k66_list_transactions::ListTransactionsRequest;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use rules::limits::PRODUCERS_MAX;

fn refusal<T: std::fmt::Debug>(result: Result<T, CallError>) -> ErrorCode {
    let e = result.unwrap_err();
    e.code().unwrap_or_else(|| panic!("{e}"))
}

#[test]
fn a_hundred_thousand_acls() {
    let rig = Rig::capped(&[]);
    let mut admin = rig.broker.admin();
    let had = admin.acls().unwrap().len();
    let all: Vec<Acl> =
        (had..=100_000).map(|n| Acl::allow("shop", Op::Read, On::Topic(&format!("topic-{n}")))).collect();
    let (one_more, all) = all.split_last().unwrap();
    all.chunks(1_000).for_each(|some| admin.create_acls(some).unwrap());
    assert_eq!(refusal(admin.create_acls(std::slice::from_ref(one_more))), ErrorCode::POLICY_VIOLATION);
    assert_eq!(admin.acls().unwrap().len(), 100_000);
}

fn add_producers(
    client: &mut Client,
    topic: &str,
    partition: i32,
    ids: std::ops::Range<i64>,
) -> Result<(), CallError> {
    let ids = Vec::from_iter(ids);
    ids.chunks(10_000).try_for_each(|some| {
        client.produce_all(topic, some.iter().map(|id| (partition, first_batch(*id))).collect()).map(drop)
    })
}

#[test]
fn a_hundred_thousand_producers_in_a_partition_and_a_bound_on_all() {
    let rig = Rig::capped(&[]);
    let (mut shop, most) = (rig.connect(Sender::Shop), PRODUCERS_MAX as i64);
    shop.create_topic("shop-1", 40, &[("write.caching", "true")]).unwrap();
    add_producers(&mut shop, "shop-1", 0, 0..most).unwrap();
    assert_eq!(refusal(add_producers(&mut shop, "shop-1", 0, most..most + 1)), ErrorCode::POLICY_VIOLATION);
    // Without a bound on all, these would take more than the broker has.
    let refused =
        (1..39).find_map(|p| add_producers(&mut shop, "shop-1", p, 0..most).err()).expect("a refusal");
    assert_eq!(refused.code(), Some(ErrorCode::POLICY_VIOLATION));
    add_producers(&mut shop, "shop-1", 39, 0..100).expect("a partition with few producers takes more");
    assert_eq!(shop.produce("shop-1", 0, first_batch(7)).unwrap(), 7, "a repeated batch is still known");
    assert!(rig.metric("lipno_state_refused_total{kind=\"producers\"}") > 0);
}

#[test]
fn a_million_records_in_a_batch() {
    let rig = Rig::capped(&[]);
    let mut shop = rig.connect(Sender::Shop);
    let configs =
        [("max.message.bytes", "16777216"), ("segment.bytes", "33554432"), ("produce.validate", "full")];
    shop.create_topic("shop-1", 1, &configs).unwrap();
    for codec in [Codec::None, Codec::Lz4] {
        let [most, one_more] = [RECORDS_MAX, RECORDS_MAX + 1].map(|count| {
            let mut b = BatchBuilder::new(codec);
            (0..count).for_each(|_| b.push(NewRecord { timestamp: 1, ..NewRecord::default() }));
            b.finish().unwrap()
        });
        shop.produce("shop-1", 0, most).unwrap();
        assert_eq!(refusal(shop.produce("shop-1", 0, one_more)), ErrorCode::INVALID_RECORD);
    }
    assert_eq!(shop.write_one("shop-1", b"next").unwrap(), 2 * i64::from(RECORDS_MAX));
}

fn init(id: String) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    }
}

/// Begins ids from many connections, so that they share their syncs. Returns how many were taken before the first refusal.
fn begin_ids(rig: &Rig, count: usize, id: impl Fn(usize) -> String) -> usize {
    let mut clients: Vec<Client> = (0..250).map(|_| rig.broker.admin()).collect();
    until("the coordinator is there", || clients[0].ask(&init(id(0))).unwrap().error_code == 0);
    let mut taken = 1;
    while taken < count {
        let some = &mut clients[..(count - taken).min(250)];
        some.iter_mut().zip(taken..).for_each(|(c, n)| c.submit(&init(id(n))).unwrap());
        let codes: Vec<i16> =
            some.iter_mut().map(|c| c.receive::<InitProducerIdRequest>().unwrap().error_code).collect();
        taken += codes.iter().filter(|code| **code == 0).count();
        if let Some(code) = codes.into_iter().find(|code| *code != 0) {
            assert_eq!(ErrorCode(code), ErrorCode::POLICY_VIOLATION);
            break;
        }
    }
    taken
}

#[test]
fn long_transactional_ids_end_at_their_owners_share() {
    let rig = Rig::capped_without_freed_pages();
    let taken = begin_ids(&rig, 200_000, |n| format!("{n:04096}"));
    assert!((50_000..70_000).contains(&taken), "{taken}");
    assert_eq!(rig.connect(Sender::Shop).ask(&init("shop-1".into())).unwrap().error_code, 0, "others go on");
    assert!(rig.metric("lipno_state_refused_total{kind=\"transactions\"}") > 0);
    let mut admin = rig.broker.admin();
    let (answer, memory) = rig.growth(|| admin.ask(&ListTransactionsRequest::default()).map(drop));
    assert!(
        answer.is_err() && memory < ANSWER_BYTES_MAX + 10 * MIB,
        "their list is too long; it took {memory}"
    );
    let of_shop = rig.connect(Sender::Shop).ask(&ListTransactionsRequest::default()).unwrap();
    assert_eq!(of_shop.transaction_states.len(), 1, "and that does not keep others from theirs");
}

#[test]
fn lists_of_many_pages_have_each_name_once() {
    let rig = Rig::capped(&[]);
    let names: Vec<String> = (0..400).map(|n| format!("{n:04096}")).collect();
    assert_eq!(begin_ids(&rig, names.len(), |n| names[n].clone()), names.len());
    let mut admin = rig.broker.admin();
    admin.create_topic("t", 1, &[]).unwrap();
    for name in &names {
        let commit = requests::commit(name, "t", 0);
        until("the commit", || admin.ask(&commit).unwrap().topics[0].partitions[0].error_code == 0);
    }
    let ids = admin.ask(&ListTransactionsRequest::default()).unwrap().transaction_states;
    assert!(ids.iter().map(|t| &*t.transactional_id).eq(&names));
    let groups = admin.ask(&ListGroupsRequest::default()).unwrap().groups;
    assert!(groups.iter().map(|g| &*g.group_id).eq(&names));
}

#[test]
#[ignore = "minutes"]
fn a_million_transactional_ids() {
    let rig = Rig::capped(&[]);
    assert_eq!(begin_ids(&rig, TRANSACTIONAL_IDS_MAX + 1, |n| format!("{n:036}")), TRANSACTIONAL_IDS_MAX);
    println!("{} MiB", rig.memory() / MIB);
    // Its answer is too large for the tests' decoder.
    let mut admin = rig.broker.admin();
    let (answer, memory) = rig.growth(|| {
        admin.send_request(66, 1, &ListTransactionsRequest::default());
        admin.read_frame().unwrap().len()
    });
    assert!(answer > 36 * TRANSACTIONAL_IDS_MAX && memory < ANSWER_BYTES_MAX, "{answer} bytes took {memory}");
    println!("their list: {} MiB in {} MiB", answer / MIB, memory / MIB);
    assert_eq!(
        admin.ask(&init(format!("{:036}", 7))).unwrap().producer_epoch,
        1,
        "those that are there go on"
    );
}

#[test]
#[ignore = "a minute"]
fn two_hundred_thousand_partitions() {
    let rig = Rig::capped(&["audit.enable=false"]);
    let mut admin = rig.broker.admin();
    let had: usize = admin.metadata(None).unwrap().topics.iter().map(|t| t.partitions.len()).sum();
    for (n, from) in (had..CLUSTER_PARTITIONS_MAX).step_by(CREATED_PARTITIONS_MAX).enumerate() {
        let count = (CLUSTER_PARTITIONS_MAX - from).min(CREATED_PARTITIONS_MAX);
        admin.create_topic(&format!("topic-{n}"), count as i32, &[]).unwrap();
    }
    assert_eq!(refusal(admin.create_topic("one-more", 1, &[])), ErrorCode::POLICY_VIOLATION);
    println!("{} MiB", rig.memory() / MIB);
    let all = admin.metadata(None).unwrap();
    assert_eq!(all.topics.iter().map(|t| t.partitions.len()).sum::<usize>(), CLUSTER_PARTITIONS_MAX);
    admin.write_one("topic-19", b"x").unwrap();
}
