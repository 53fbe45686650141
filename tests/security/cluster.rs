//! Users and ACLs are the cluster's: what one broker is told holds on all, also on those that were away or come later.

use crate::brokers::{ALL, Brokers, eventually};
use crate::middle::Middle;
use lipno_tests::client::{Client, requests};
use lipno_tests::secure::{Acl, On, Op, password_of};
use protocol::ErrorCode;
use protocol::message::k01_fetch::FetchRequest;

fn right(user: &str) -> [Acl; 1] {
    [Acl::allow(user, Op::Write, On::Topic("t"))]
}

fn welcome(b: &Brokers, at: i32, user: &str) {
    b.insist(&[at], |c| c.set_user(user, &password_of(user)));
    b.insist(&[at], |c| c.create_acls(&right(user)));
}

/// A broker asks for the right before it looks whether it leads.
fn may_write(client: &mut Client) -> bool {
    let code = client.write_one("t", b"x").err().map(|e| e.code().unwrap_or_else(|| panic!("{e}")));
    code != Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
}

/// For alice, bob and carol whether they may write; `None` for one who cannot log in.
fn standing(b: &Brokers, id: i32) -> [Option<bool>; 3] {
    ["alice", "bob", "carol"].map(|user| match b.try_login(id, user) {
        Err(e) if e.code() == Some(ErrorCode::SASL_AUTHENTICATION_FAILED) => None,
        client => Some(may_write(&mut client.unwrap())),
    })
}

#[test]
fn users_and_acls_hold_on_every_broker_through_failover_snapshot_and_join() {
    let mut b = Brokers::planned(3, &["peer.tls=true"]);
    let middle = Middle::before(&mut b, 3, false);
    b.heal();
    b.insist(&ALL, |c| c.ensure_topic("t", 1, &ALL, &[]));
    welcome(&b, 2, "alice");
    welcome(&b, 3, "bob");
    eventually("all brokers know both", || match ALL.map(|id| standing(&b, id)) {
        all if all == [[Some(true), Some(true), None]; 3] => Ok(()),
        all => Err(format!("{all:?}")),
    });

    let away = b.cluster.controller().unwrap();
    let (told, other) = (away % 3 + 1, (away + 1) % 3 + 1);
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| b.login(other, user));
    assert!(may_write(&mut alice) && may_write(&mut bob));
    b.cluster.kill(&[away]).unwrap();
    welcome(&b, told, "carol");
    b.insist(&[told], |c| c.delete_acls(&right("alice")));
    b.insist(&[told], |c| match c.delete_user("bob") {
        // An earlier try has lost its answer.
        Err(e) if e.code() == Some(ErrorCode::RESOURCE_NOT_FOUND) => Ok(()),
        done => done,
    });
    eventually("bob's session ends", || if bob.is_served() { Err("it is served".into()) } else { Ok(()) });
    assert!(!may_write(&mut alice), "on her open connection");
    let now = [Some(false), None, Some(true)];
    assert_eq!([told, other].map(|id| standing(&b, id)), [now; 2]);

    b.force_snapshot("t");
    b.cluster.start(&[away]).unwrap();
    assert_eq!(standing(&b, away), now, "from its first request on");
    b.says(away, "caught up by a snapshot");
    assert!(middle.saw_only_tls());

    b.add(4, &[]);
    b.cluster[4].spec.sets.retain(|set| !set.starts_with("super.users"));
    b.cluster.start(&[4]).unwrap();
    assert_eq!(standing(&b, 4), now, "although its own configs say nothing of ACLs");

    b.cluster.kill(&[1, 2, 3, 4]).unwrap();
    b.cluster.start(&ALL).unwrap();
    assert_eq!(ALL.map(|id| standing(&b, id)), [now; 3]);
}

#[test]
fn a_follower_serves_and_a_leader_names_it_only_to_who_may_read() {
    let mut b = Brokers::planned(3, &["replica.selector.class=RackAwareReplicaSelector"]);
    b.set(2, "broker.rack=near");
    b.heal();
    b.insist(&ALL, |c| c.ensure_topic("t", 1, &ALL, &[]));
    b.insist(&[1], |c| c.write_one("t", b"x"));
    welcome(&b, 1, "alice");
    let request = FetchRequest { rack_id: "near".into(), max_wait_ms: 0, ..requests::fetch("t", 0) };
    let gets = |id: i32, wanted: (ErrorCode, i32, bool)| {
        eventually("the answer", || {
            let answer = b.login(id, "alice").ask_version(&request, 12).unwrap();
            let p = &answer.responses[0].partitions[0];
            let has_records = p.records.as_ref().is_some_and(|r| !r.is_empty());
            let got = (ErrorCode(p.error_code), p.preferred_read_replica, has_records);
            if got == wanted { Ok(()) } else { Err(format!("{got:?}")) }
        })
    };
    let reading = [Acl::allow("alice", Op::Read, On::Topic("t"))];
    b.insist(&[1], |c| c.create_acls(&reading));
    gets(1, (ErrorCode::NONE, 2, false));
    gets(2, (ErrorCode::NONE, -1, true));
    b.insist(&[1], |c| c.delete_acls(&reading));
    [1, 2].into_iter().for_each(|id| gets(id, (ErrorCode::TOPIC_AUTHORIZATION_FAILED, -1, false)));
}

#[test]
fn refused_requests_do_not_write_the_raft_log() {
    use protocol::message::k20_delete_topics::request::{DeleteTopicState, DeleteTopicsRequest};
    use protocol::message::k37_create_partitions::request::{CreatePartitionsRequest, CreatePartitionsTopic};
    use protocol::message::k44_incremental_alter_configs::IncrementalAlterConfigsRequest;
    let mut b = Brokers::planned(3, &[]);
    b.heal();
    b.insist(&ALL, |c| c.set_user("nobody", &password_of("nobody")));
    let entries = || {
        let log = std::fs::read(b.cluster[1].spec.data.join("raft/log")).unwrap();
        String::from_utf8_lossy(&log).matches(r#""Many":[]"#).count()
    };
    let (mut nobody, before) = (b.login(1, "nobody"), entries());
    let by_id = vec![DeleteTopicState { name: None, topic_id: protocol::Uuid([7; 16]) }];
    let more = vec![CreatePartitionsTopic { name: "t".into(), count: 2, assignments: None }];
    let resources = vec![requests::alter("t", "retention.ms", 0, Some("1"))];
    for _ in 0..30 {
        assert_eq!(
            nobody.create_topic("t", 1, &[]).unwrap_err().code(),
            Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        );
        assert_eq!(nobody.delete_topic("t").unwrap_err().code(), Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
        nobody.ask(&DeleteTopicsRequest { topics: by_id.clone(), ..Default::default() }).unwrap();
        nobody.ask(&CreatePartitionsRequest { topics: more.clone(), ..Default::default() }).unwrap();
        nobody
            .ask(&IncrementalAlterConfigsRequest { resources: resources.clone(), ..Default::default() })
            .unwrap();
    }
    // The brokers write a few such entries by themselves.
    let refused = entries();
    assert!(refused < before + 30, "{before}, then {refused}");
    b.login(1, "admin").create_topic("t", 1, &[]).unwrap();
    assert!(entries() > refused, "a request that is allowed does catch up");
}
