//! A change through one broker counts at once for admin requests at another, also at one that hears of it late. Nothing is
//! retried.

use crate::admin::{TOPIC, config};
use crate::clients::{committed, write};
use crate::coordinators::Txn;
use crate::moves::{ongoing, reassign};
use crate::rig::Rig;
use lipno_tests::client::{Client, by_topic, requests};
use lipno_tests::harness::proxy::{Proxy, Trouble};
use lipno_tests::harness::router::To;
use lipno_tests::secure::{Acl, On, Op, all_acls, deletion};
use protocol::ErrorCode;
use protocol::message::k33_alter_configs::request as configs;
use protocol::message::k37_create_partitions::request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::message::k43_elect_leaders::request::{ElectLeadersRequest, TopicPartitions};
use protocol::message::k44_incremental_alter_configs::IncrementalAlterConfigsRequest;
use protocol::message::k48_describe_client_quotas::DescribeClientQuotasRequest;
use protocol::message::k49_alter_client_quotas::request as quotas;
use protocol::message::k50_describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use std::time::Duration;

const APPEND: i8 = 2;
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// A cluster with a client of its controller, and one of a broker that gets the controller's entries late.
struct Pair {
    first: Client,
    late: Client,
    late_id: i32,
    rig: Rig,
}

fn pair(proxy: &Proxy, sets: &[&str]) -> Pair {
    let rig = Rig::behind(proxy, &[&["lake.mode=off", "auto.create.topics.enable=false"], sets].concat());
    let controller = rig.controller().unwrap();
    let late_id = controller % 3 + 1;
    proxy.trouble(controller, late_id, Trouble::Delay(Duration::from_millis(150)));
    let [first, late] = [controller, late_id].map(|id| Client::connect(rig[id].ports.kafka));
    Pair { first, late, late_id, rig }
}

fn grow(c: &mut Client, topic: &str, count: i32) -> ErrorCode {
    let topics = vec![CreatePartitionsTopic { name: topic.into(), count, assignments: None }];
    let answer =
        c.ask(&CreatePartitionsRequest { topics, timeout_ms: 30_000, ..Default::default() }).unwrap();
    ErrorCode(answer.results[0].error_code)
}

#[test]
fn topics_and_their_configs() {
    let proxy = Proxy::default();
    let Pair { first, late, .. } = &mut pair(&proxy, &[]);
    first.create_topic("a", 1, &[]).unwrap();
    assert_eq!(grow(late, "a", 2), ErrorCode::NONE);
    assert_eq!([grow(first, "a", 3), grow(late, "a", 4)], [ErrorCode::NONE; 2]);
    first.delete_topic("a").unwrap();
    late.create_topic("a", 1, &[]).unwrap();
    first.delete_topic("a").unwrap();
    first.create_topic("a", 1, &[]).unwrap();
    late.delete_topic("a").unwrap();
    assert!(late.metadata(None).unwrap().topics.is_empty(), "it has deleted the new one");

    first.create_topic("b", 1, &[]).unwrap();
    late.set_topic_config("b", "retention.ms", "1000000").unwrap();
    let key = "leader.replication.throttled.replicas";
    first.set_topic_config("b", key, "0:1").unwrap();
    let resources = vec![requests::alter("b", key, APPEND, Some("0:2"))];
    late.ask(&IncrementalAlterConfigsRequest { resources, validate_only: false }).unwrap();
    assert_eq!(config(late, (TOPIC, "b"), key), "0:1,0:2");
    first.create_topic("c", 1, &[]).unwrap();
    let resources = vec![configs::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: "c".into(),
        configs: vec![],
    }];
    let answer = late.ask(&configs::AlterConfigsRequest { resources, validate_only: false }).unwrap();
    assert_eq!(answer.responses[0].error_code, 0);
}

#[test]
fn reassignments_and_elections() {
    let proxy = Proxy::default();
    let Pair { first, late, late_id, rig } = &mut pair(&proxy, &["auto.leader.rebalance.enable=false"]);
    let (controller, third) = (rig.controller().unwrap(), *late_id % 3 + 1);
    first.ensure_topic("t", 1, &[controller, third], &[]).unwrap();
    assert_eq!(reassign(late, Some(&[controller, third])), 0);
    assert_eq!(reassign(first, Some(&[third, controller])), 0);
    let topic_partitions = Some(vec![TopicPartitions { topic: "t".into(), partitions: vec![0] }]);
    let answer =
        late.ask(&ElectLeadersRequest { election_type: 0, topic_partitions, timeout_ms: 30_000 }).unwrap();
    assert_eq!(answer.replica_election_results[0].partition_result[0].error_code, 0);

    // The new replica cannot copy, so the move lasts.
    write(&mut rig.router(), "t", 0..1);
    proxy.trouble(third, *late_id, Trouble::Cut);
    assert_eq!(reassign(first, Some(&[third, controller, *late_id])), 0);
    assert_eq!(ongoing(late), [(vec![*late_id], vec![])]);
    assert_eq!(reassign(first, None), 0);
    assert_eq!(reassign(late, None), ErrorCode::NO_REASSIGNMENT_IN_PROGRESS.0);
}

#[test]
fn users_and_acls() {
    let proxy = Proxy::default();
    let Pair { first, late, .. } = &mut pair(&proxy, &["super.users=User:ANONYMOUS", AUTHORIZER]);
    let acl = |user| [Acl::allow(user, Op::Read, On::Topic("t"))];
    first.create_acls(&acl("a")).unwrap();
    assert_eq!(late.ask(&all_acls()).unwrap().resources.len(), 1);
    first.create_acls(&acl("b")).unwrap();
    assert_eq!(late.ask(&deletion(&acl("b"))).unwrap().filter_results[0].matching_acls.len(), 1);
    first.delete_acls(&acl("a")).unwrap();
    late.create_acls(&acl("a")).unwrap();
    assert_eq!(first.acls().unwrap().len(), 1, "the late broker did not take it for one that is there");
    first.set_user("a", "a-password").unwrap();
    let all = late.ask(&DescribeUserScramCredentialsRequest { users: None }).unwrap();
    assert_eq!(all.results[0].credential_infos.len(), 2);
    first.set_user("b", "b-password").unwrap();
    late.delete_user("b").unwrap();
}

#[test]
fn a_quota_is_listed_and_removed() {
    let proxy = Proxy::default();
    let Pair { first, late, .. } = &mut pair(&proxy, &[]);
    let change = |remove| {
        let entity = vec![quotas::EntityData { entity_type: "user".into(), entity_name: Some("a".into()) }];
        let ops = vec![quotas::OpData { key: "producer_byte_rate".into(), value: 1e6, remove }];
        let entries = vec![quotas::EntryData { entity, ops }];
        quotas::AlterClientQuotasRequest { entries, validate_only: false }
    };
    let all = DescribeClientQuotasRequest::default();

    first.ask(&change(false)).unwrap();
    assert_eq!(late.ask(&all).unwrap().entries.unwrap().len(), 1);
    late.ask(&change(true)).unwrap();
    assert_eq!(first.ask(&all).unwrap().entries.unwrap().len(), 0);
}

/// The late broker coordinates, and hears of a topic only after a coordinator's own wait for it is over.
#[test]
fn a_new_topic_is_described_and_takes_offsets_and_transactions() {
    let proxy = Proxy::default();
    let Pair { first, late, late_id, rig } = &mut pair(&proxy, &[]);
    let mut r = rig.router();
    let mut at_the_late_broker = |to: fn(String) -> To| {
        (0..).map(|n| format!("id-{n}")).find(|id| r.id_of(&to(id.clone())) == Ok(*late_id)).unwrap()
    };
    let (group, id) = (at_the_late_broker(To::Group), at_the_late_broker(To::Txn));
    let txn = Txn::begin(&mut r, &id, false);
    first.create_topic("old", 1, &[]).unwrap();
    assert_eq!(committed(&mut r, &group, "old"), -1);
    proxy.trouble(rig.controller().unwrap(), *late_id, Trouble::Delay(Duration::from_millis(350)));

    first.create_topic("a", 1, &[("retention.ms", "1000000")]).unwrap();
    assert_eq!(config(late, (TOPIC, "a"), "retention.ms"), "1000000");
    first.create_topic("b", 1, &[]).unwrap();
    late.commit(&group, None, &by_topic([("b".into(), 0, 7)])).unwrap();
    first.create_topic("c", 1, &[]).unwrap();
    let added = late.ask(&txn.adding("c")).unwrap().results_by_topic_v3_and_below;
    assert_eq!(added[0].results_by_partition[0].partition_error_code, 0);
}
