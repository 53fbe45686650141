//! When ACLs are on, how they are made and removed, and that no broker serves by missing or forgotten ones.

use lipno_tests::client::requests::{create, make_topic, metadata, topic};
use lipno_tests::client::{CallError, Client};
use lipno_tests::harness::cluster::Cluster;
use lipno_tests::harness::process::Spec;
use lipno_tests::secure::{Acl, On, Op, Secured, creation, deletion, program};
use lipno_tests::wait::until;
use protocol::message::k03_metadata::MetadataRequest;

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn code<T>(result: Result<T, CallError>) -> i16 {
    result.map_or_else(|e| e.code().unwrap_or_else(|| panic!("{e}")).0, |_| 0)
}

#[test]
fn acls_go_on_and_off_only_by_a_config_that_says_so() {
    let mut s = Secured::planned(&[]);
    let with_super_users = s.spec.clone();
    s.spec.sets.retain(|set| !set.starts_with("super.users"));
    let silent = s.spec.clone();
    s.run().unwrap();
    make_topic(&mut s.user("alice"), "t", 1);
    assert_eq!(code(s.admin().acls()), 54);
    assert!(s.log().contains("everybody who logs in may do everything"));
    let read_and_write = |s: &mut Secured, spec: Spec| {
        s.kill();
        s.spec = spec;
        s.run().unwrap();
        let mut alice = s.login("alice");
        (code(alice.read_all("t")), code(alice.write_one("t", b"v")))
    };
    assert_eq!(read_and_write(&mut s, with_super_users), (29, 29));
    s.admin().create_acls(&[Acl::allow("alice", Op::Read, On::Topic("t"))]).unwrap();
    assert_eq!(read_and_write(&mut s, silent.clone()), (0, 29));
    assert_eq!(code(s.admin().acls()), 31, "nobody is a super user now");
    assert_eq!(read_and_write(&mut s, silent.set("authorizer.class.name=")), (0, 0));
    assert!(s.log().contains("the stored ACLs (1) have no effect"));
}

#[test]
fn a_dry_run_serves_and_names_only_what_is_missing() {
    let s = Secured::start(&["authorizer.dry.run=true", "audit.enable=false"]);
    s.admin()
        .create_acls(&[Op::Create, Op::Write].map(|op| Acl::allow("alice", op, On::Topic("t"))))
        .unwrap();
    let mut alice = s.user("alice");
    make_topic(&mut alice, "t", 1);
    alice.init_producer_id().unwrap();
    alice.write_one("t", b"v").unwrap();
    assert_eq!(alice.read_all("t").unwrap(), [b"v"]);
    until("the line", || s.log().contains("User:alice from 127.0.0.1 would be denied Read on Topic t"));
    assert_eq!(s.log().matches("would be denied").count(), 1);
}

#[test]
fn acls_are_created_listed_and_deleted_within_their_bounds() {
    let s = Secured::start(&["audit.enable=false"]);
    let mut admin = s.admin();
    let good = Acl::deny("a", Op::Read, On::Group("g")).prefixed().at_host("0:0:0:0:0:0:0:1");
    let made = admin.ask(&creation(&[good.clone(), Acl::allow("a", Op::Read, On::Topic("")), good.clone()]));
    assert_eq!(Vec::from_iter(made.unwrap().results.iter().map(|r| r.error_code)), [0, 42, 0]);
    let one = |n| Acl::allow(&format!("u{}", n % 1000), Op::Read, On::Topic(&format!("t{n}")));
    let many: Vec<Acl> = (0..=10_000).map(one).collect();
    assert_eq!(code(admin.create_acls(&many)), 44);
    assert_eq!(admin.acls().unwrap(), std::slice::from_ref(&good));
    // In parts, because this client bounds what a short answer may decode to.
    many[1..].chunks(500).for_each(|some| admin.create_acls(some).unwrap());
    let mut user = s.user("u7");
    assert_eq!(["t9007", "t9008"].map(|t| code(user.read_all(t))), [3, 29]);
    let gone = admin.ask(&deletion(&[good.clone(), one(0), good])).unwrap();
    assert_eq!(Vec::from_iter(gone.filter_results.iter().map(|r| r.matching_acls.len())), [1, 0, 1]);
    admin.delete_acls(&many).unwrap();
    assert_eq!((admin.acls().unwrap().len(), code(user.read_all("t9007"))), (0, 29));
}

#[test]
fn a_right_on_the_cluster_leaves_no_right_on_the_topic_behind() {
    let s = Secured::start(&[]);
    make_topic(&mut s.admin(), "t", 1);
    let rights = [Op::Create, Op::Delete, Op::ClusterAction].map(|op| Acl::allow("alice", op, On::Cluster));
    s.admin().create_acls(&rights).unwrap();
    let mut alice = s.user("alice");
    assert_eq!(code(alice.create_topic("t", 1, &[])), 36);
    // It is refused, so the topic is still there to be asked for.
    s.admin().find_coordinator("g").unwrap();
    assert_eq!(code(alice.delete_topic("__consumer_offsets")), 17);
    assert_eq!(alice.metadata(Some(&["__consumer_offsets"])).unwrap().topics[0].error_code, 29);
    s.admin().create_acls(&[Acl::allow("alice", Op::Read, On::Topic("t"))]).unwrap();
    let q = MetadataRequest { include_topic_authorized_operations: true, ..metadata(&["t"], false) };
    let told = alice.ask(&q).unwrap().topics[0].topic_authorized_operations;
    assert_eq!(told, (1 << Op::Read as i32) | (1 << Op::Describe as i32));
}

#[test]
fn a_change_is_recorded_although_its_client_has_hung_up() {
    let s = Secured::start(&[]);
    let names: Vec<String> = (0..60).map(|n| format!("t{n}")).collect();
    let (mut hasty, mut admin) = (s.admin(), s.admin());
    hasty.submit(&create(names.iter().map(|name| topic(name, 1)).collect())).unwrap();
    until("the first topic", || admin.metadata(Some(&["t0"])).unwrap().topics[0].error_code == 0);
    drop(hasty);
    until("an event for each topic", || {
        let events = std::fs::read_to_string(s.spec.data.join("audit/audit.jsonl")).unwrap_or_default();
        events.matches("CreateTopics").count() == names.len()
    });
}

#[test]
fn a_broker_serves_by_the_clusters_rules_from_its_first_request_until_they_are_too_old() {
    let dir = tempfile::tempdir().unwrap();
    let spec = |name: &str| {
        let spec = Spec::new(&program(), &dir.path().join(name), &dir.path().join(format!("{name}.log")));
        spec.set("lake.mode=off").set("audit.enable=false")
    };
    let mut c = Cluster::default();
    c.add(spec("asks").set(AUTHORIZER).set("allow.everyone.if.no.acl.found=true"), None).unwrap();
    c.add(spec("silent"), None).unwrap();
    let at = |c: &Cluster, id: i32| Client::connect(c[id].ports.kafka);
    let seen = |client: &mut Client, t: &str| client.metadata(Some(&[t])).unwrap().topics[0].error_code;
    // Of two brokers only the first one votes, so it can change the rules while the other is away.
    c.start(&[1]).unwrap();
    make_topic(&mut at(&c, 1), "open", 1);
    for hidden in ["before-it-joined", "while-it-was-away"] {
        until("the new ACL", || at(&c, 1).create_acls(&[Acl::deny("*", Op::All, On::Topic(hidden))]).is_ok());
        c.spawn(2).unwrap();
        // Its port is bound before it has any metadata.
        until("its port", || std::net::TcpStream::connect(c[2].ports.kafka).is_ok());
        let mut early = at(&c, 2);
        early.submit(&metadata(&[hidden], false)).unwrap();
        c.start(&[2]).unwrap();
        assert_eq!(early.receive::<MetadataRequest>().unwrap().topics[0].error_code, 29);
        assert_eq!(seen(&mut early, "open"), 0);
        c.kill(&[2]).unwrap();
    }
    c[2].spec.sets.push("security.rules.max.age.ms=2000".into());
    c.start(&[2]).unwrap();
    let mut client = at(&c, 2);
    until("fresh rules", || seen(&mut client, "open") == 0);
    c.kill(&[1]).unwrap();
    until("rules that are too old", || seen(&mut client, "open") == 29);
    c.start(&[1]).unwrap();
    until("fresh rules again", || seen(&mut client, "open") == 0);
}

#[test]
fn denials_cannot_flood_the_log_of_a_broker_without_an_audit_log() {
    let s = Secured::start(&["audit.enable=false"]);
    let names: Vec<String> = (0..5_000).map(|n| format!("t{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let answer = s.user("ann").ask(&metadata(&names, false)).unwrap();
    assert_eq!(answer.topics.iter().filter(|t| t.error_code == 29).count(), names.len());
    let lines = s.log().matches("is denied Describe").count();
    assert!((1..names.len() / 2).contains(&lines), "{lines} lines");
}
