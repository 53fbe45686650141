//! The audit log against those who would blind it: by floods, by a writer that hangs, and by its topic's configs.

use crate::audit::{TOPIC, events, matching, topic_gets};
use crate::http::{ask_plainly, metric};
use lipno_tests::client::requests::{alter, create, topic};
use lipno_tests::client::{Client, fetch_request};
use lipno_tests::secure::{Acl, On, Op, PLAIN, Secured};
use lipno_tests::wait::until;
use protocol::ErrorCode;
use protocol::message::k32_describe_configs::request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::message::k42_delete_groups::DeleteGroupsRequest;
use protocol::message::k44_incremental_alter_configs::request::{
    AlterConfigsResource, IncrementalAlterConfigsRequest,
};
use rustix::fs::{CWD, FileType, Mode, OFlags};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};

/// The smallest size whose shares are its own.
const SMALL_FILES: &str = "audit.file.bytes=262144";

fn rows_of(text: &str) -> Vec<Value> {
    let whole = text.split_inclusive('\n').filter(|line| line.len() > 1 && line.ends_with('\n'));
    whole.map(|line| line.parse().unwrap()).collect()
}

/// Stops the broker, and gives the rows of all its files.
fn rows_at_the_end(s: &mut Secured) -> Vec<Value> {
    s.stop();
    let files = s.spec.data.join("audit").read_dir().unwrap();
    files.flat_map(|file| rows_of(&std::fs::read_to_string(file.unwrap().path()).unwrap())).collect()
}

/// The code of each topic in the answer.
fn fetch(client: &mut Client, topics: &[String]) -> Vec<ErrorCode> {
    let from = topics.iter().map(|name| (name.clone(), vec![(0, 0)])).collect();
    let answer = client.ask(&fetch_request(0, 1 << 20, from)).unwrap();
    answer.responses.iter().map(|t| ErrorCode(t.partitions[0].error_code)).collect()
}

/// Names of nothing, which JSON makes six times as long.
fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{prefix}{n}{}", "\u{1}".repeat(200))).collect()
}

fn shop(s: &Secured) -> Client {
    let all = [On::Topic("shop-"), On::Group("shop-")].map(|on| Acl::allow("shop", Op::All, on).prefixed());
    s.admin().create_acls(&all).unwrap();
    s.user("shop")
}

#[test]
fn a_first_read_has_its_row_whatever_else_the_request_names() {
    let mut s = Secured::start(&[]);
    let mut shop = shop(&s);
    for _ in 0..2 {
        s.admin().create_topic("shop-cards", 1, &[]).unwrap();
        let absent = (0..20_000).flat_map(|n| [format!("shop-{n}"), format!("other-{n}")]);
        let asked = Vec::from_iter(absent.chain(["shop-cards".into()]));
        assert_eq!(fetch(&mut shop, &asked).last(), Some(&ErrorCode::NONE));
        s.admin().delete_topic("shop-cards").unwrap();
    }
    let rows = rows_at_the_end(&mut s);
    let read = json!({"principal": "User:shop", "operation": "Read", "result": "allowed"});
    let reads = Vec::from_iter(matching(&rows, &read).into_iter().cloned());
    assert_eq!(
        events(&reads, json!({"resource": "shop-cards"})),
        2,
        "a new topic of an old name is another one"
    );
    assert_eq!(events(&reads, json!({})), 2, "a name alone is not read");
}

#[test]
fn floods_of_every_kind_cost_only_their_senders_detail() {
    for (dry_run, refused) in [(false, "denied"), (true, "would_deny")] {
        let no_delay = "connection.failed.authentication.delay.ms=0";
        let mut s = Secured::start(&[SMALL_FILES, no_delay, &format!("authorizer.dry.run={dry_run}")]);
        let (mut shop, mut nobody, mut alice) = (shop(&s), s.user("nobody"), s.user("alice"));
        shop.create_topic("shop-cards", 1, &[]).unwrap();
        fetch(&mut nobody, &names("t", 3_000));
        fetch(&mut shop, &names("shop-", 3_000));
        let groups_names = names("shop-", 3_000).iter().map(|name| name.as_str().into()).collect();
        shop.ask(&DeleteGroupsRequest { groups_names }).unwrap();
        assert!(Client::connect(s.clear).login(PLAIN, "shop", "a guess").is_err());
        fetch(&mut alice, &["payments".into()]);
        shop.read_all("shop-cards").unwrap();
        shop.delete_topic("shop-cards").unwrap();
        let beyond_shares = metric(&s, "lipno_audit_dropped_total{place=\"share\"}");

        let rows = rows_at_the_end(&mut s);
        assert!(!s.spec.data.join("audit/audit.1.jsonl").exists(), "one file holds it all");
        for like in [
            json!({"api": "CreateAcls", "resource_type": "Topic"}),
            json!({"principal": "User:alice", "resource": "payments", "result": refused}),
            json!({"principal": "User:shop", "resource": "shop-cards", "api": "Fetch", "address": "127.0.0.1"}),
            json!({"principal": "User:shop", "resource": "shop-cards", "api": "DeleteTopics"}),
            json!({"principal": "User:shop", "kind": "login", "result": "failed"}),
        ] {
            assert_eq!(events(&rows, like.clone()), 1, "{like}");
        }
        for (principal, result, api) in
            [("User:nobody", refused, "Fetch"), ("User:shop", "failed", "DeleteGroups")]
        {
            let named = events(&rows, json!({"principal": principal, "result": result, "api": api}));
            let counted = events(&rows, json!({"principal": principal, "result": result, "kind": "dropped"}));
            assert!(named > 10 && named + counted == 3_000, "{principal}: {named} + {counted}");
        }
        assert_eq!(events(&rows, json!({"kind": "dropped"})), beyond_shares);
    }
}

/// Makes the writer hang at its next rows, until the pipe that this gives is read.
fn full_pipe_for_a_file(s: &Secured) -> File {
    let path = s.path("pipe");
    rustix::fs::mknodat(CWD, &path, FileType::Fifo, Mode::RWXU, 0).unwrap();
    let mut pipe =
        File::from(rustix::fs::open(&path, OFlags::RDWR | OFlags::NONBLOCK, Mode::empty()).unwrap());
    while pipe.write(b"\n").is_ok() {}
    std::fs::rename(path, s.spec.data.join("audit/audit.jsonl")).unwrap();
    pipe
}

#[test]
fn while_the_writer_hangs_a_read_is_served_only_if_it_will_have_a_row() {
    let s = Secured::start(&[]);
    let topics = Vec::from_iter((0..100).map(|n| format!("{n:x<249}")));
    s.admin().ask(&create(topics.iter().map(|name| topic(name, 1)).collect())).unwrap();
    s.admin().create_acls(&[Acl::allow("*", Op::Read, On::Topic("*"))]).unwrap();
    topic_gets(&s, json!({"api": "CreateAcls"}));
    let (mut pipe, written) = (full_pipe_for_a_file(&s), metric(&s, "lipno_audit_events_total"));
    assert!(s.certified(&s.ca.client("first")).unwrap().is_served());
    until("the writer has a row in hand", || metric(&s, "lipno_audit_events_total") > written);

    let mut served = BTreeSet::new();
    let mut read_all = |n: usize, client: &mut Client| {
        let codes = fetch(client, &topics);
        assert!(codes.iter().all(|code| [ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR].contains(code)));
        let read = topics.iter().zip(&codes).filter(|(_, code)| code.is_ok());
        served.extend(read.map(|(topic, _)| (format!("User:CN={n:03}"), topic.clone())));
        codes.iter().all(|code| code.is_ok())
    };
    // Long names fill the queue sooner.
    let reader = |n: usize| (n, s.certified(&s.ca.client(&format!("{n:03}{}", "x".repeat(1_000)))).unwrap());
    let refused =
        (0..150).map(reader).find_map(|(n, mut client)| (!read_all(n, &mut client)).then_some((n, client)));
    let (n, mut client) = refused.expect("a full queue refuses reads");
    let refusals = |fate| metric(&s, &format!("lipno_audit_crowded_uses_total{{fate=\"{fate}\"}}"));
    assert!(refusals("refused") > 0 && refusals("shortened") > 0);

    // An empty pipe is an error, after which all that was in it has been read.
    let mut text = Vec::new();
    until("the same connection is served", || {
        pipe.read_to_end(&mut text).is_err() && read_all(n, &mut client)
    });
    let mut done = 0;
    until("a row for each read", || {
        pipe.read_to_end(&mut text).unwrap_err();
        let end = text.iter().rposition(|byte| *byte == b'\n').unwrap() + 1;
        for row in rows_of(str::from_utf8(&text[done..end]).unwrap()) {
            let text = |column: &str| row[column].as_str().unwrap_or_default();
            served.remove(&(text("principal").chars().take(11).collect(), text("resource").into()));
        }
        done = end;
        served.is_empty()
    });
}

/// A config of the audit log's topic as clients are shown it.
fn config(s: &Secured, name: &str) -> String {
    let resource =
        DescribeConfigsResource { resource_type: 2, resource_name: TOPIC.into(), configuration_keys: None };
    let answer =
        s.admin().ask(&DescribeConfigsRequest { resources: vec![resource], ..Default::default() }).unwrap();
    answer.results[0].configs.iter().find(|c| c.name == name).unwrap().value.as_ref().unwrap().to_string()
}

#[test]
fn defaults_that_are_set_on_a_running_cluster_do_not_reach_the_topic() {
    let s = Secured::start(&["lake.mode=copy", "lake.pause.free.percent=0"]);
    s.admin().create_acls(&[Acl::allow("ops", Op::AlterConfigs, On::Cluster)]).unwrap();
    s.admin().create_topic("t", 1, &[]).unwrap();
    let mut ops = s.user("ops");
    topic_gets(&s, json!({"principal": "User:ops"}));
    for (broker, name, value) in [("1", "lake.commit.interval.ms", "999999999"), ("", "lake.mode", "off")] {
        let resources =
            vec![AlterConfigsResource { resource_type: 4, ..alter(broker, name, 0, Some(value)) }];
        let answer = ops.ask(&IncrementalAlterConfigsRequest { resources, validate_only: false }).unwrap();
        assert_eq!(answer.responses[0].error_code, 0);
    }
    let mode = |name| {
        ask_plainly(&s, &format!("GET /lake/v1/topics/{name}"), "").json()["tables"][0]["mode"].clone()
    };
    until("the default counts", || mode("t") == "off");
    assert_eq!(mode(TOPIC), "copy");
    assert_eq!(
        ["lake.commit.interval.ms", "retention.bytes"].map(|name| config(&s, name)),
        ["500", "4294967296"]
    );
}

#[test]
fn a_topic_that_a_client_has_made_gets_the_logs_configs_and_a_warning() {
    let mut s = Secured::start(&["audit.enable=false"]);
    s.admin().create_topic(TOPIC, 1, &[("cleanup.policy", "compact"), ("segment.ms", "7")]).unwrap();
    s.stop();
    s.spec = s.spec.clone().set("audit.enable=true");
    for user in ["alice", "bob"] {
        s.run().unwrap();
        s.user(user);
        topic_gets(&s, json!({"principal": format!("User:{user}")}));
        assert_eq!(["cleanup.policy", "segment.ms"].map(|name| config(&s, name)), ["delete", "604800000"]);
        s.stop();
    }
    assert_eq!(s.log().matches("was not made by a broker").count(), 1);
}
