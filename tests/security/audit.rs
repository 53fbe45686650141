//! The audit log's files and topic. tests/conform/cases/security/test_audit.py asks its table with SQL.

use crate::brokers::{ALL, Brokers, eventually};
use lipno_tests::client::{Client, by_topic, each_record, fetch_request, refusal};
use lipno_tests::secure::{Acl, On, Op, SCRAM_512, Secured, password_of};
use protocol::ErrorCode;
use serde_json::{Value, json};
use std::path::Path;

pub const TOPIC: &str = "_lipno_audit";
const DENIED: Option<ErrorCode> = Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED);

/// The whole lines of the newest file.
fn in_file(data: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(data.join("audit/audit.jsonl")).unwrap_or_default();
    text.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(|line| line.parse().unwrap()).collect()
}

/// The rows of all partitions.
pub fn in_topic(b: &Brokers) -> Vec<Value> {
    let up = b.cluster.up();
    let partitions = b.insist(&up, |c| c.metadata(Some(&[TOPIC]))).topics[0].partitions.len() as i32;
    let read = |c: &mut Client, partition: i32| {
        let mut rows = Vec::new();
        loop {
            let from = rows.len();
            let answer =
                c.ask(&fetch_request(0, 1 << 20, by_topic([(TOPIC.into(), partition, from as i64)])))?;
            let p = &answer.responses[0].partitions[0];
            refusal(p.error_code, None)?;
            let records = p.records.as_ref().unwrap().bytes();
            each_record(&records, |_, _, r| {
                rows.push(serde_json::from_slice::<Value>(r.value.unwrap()).unwrap())
            })?;
            if rows.len() == from {
                return Ok(rows);
            }
        }
    };
    (0..partitions).flat_map(|partition| b.insist(&up, |c| read(c, partition))).collect()
}

/// The rows that have all fields of `like`.
pub fn matching<'a>(rows: &'a [Value], like: &Value) -> Vec<&'a Value> {
    rows.iter()
        .filter(|row| like.as_object().unwrap().iter().all(|(name, value)| row[name] == *value))
        .collect()
}

pub fn events(rows: &[Value], like: Value) -> u64 {
    matching(rows, &like).iter().map(|row| row["count"].as_u64().unwrap()).sum()
}

/// Waits until a single broker's topic has such a row, and gives all.
#[track_caller]
pub fn topic_gets(s: &Secured, like: Value) -> Vec<Value> {
    let mut admin = s.admin();
    eventually("the row", || {
        let values = admin.read_all(TOPIC).map_err(|e| e.to_string())?;
        let rows: Vec<Value> = values.iter().map(|value| serde_json::from_slice(value).unwrap()).collect();
        if matching(&rows, &like).is_empty() { Err(format!("{rows:?}")) } else { Ok(rows) }
    })
}

#[test]
fn logins_uses_denials_and_changes_are_in_the_file_and_in_the_topic() {
    let mut s = Secured::start(&[]);
    let (mut admin, mut alice) = (s.admin(), s.user("alice"));
    admin.ensure_topic("payments", 1, &[], &[]).unwrap();
    admin.create_acls(&[Acl::allow("alice", Op::Read, On::Topic("payments"))]).unwrap();
    for _ in 0..50 {
        alice.read_all("payments").unwrap();
        assert_eq!(alice.write_one("payments", b"x").unwrap_err().code(), DENIED);
    }
    assert!(s.stranger().login(SCRAM_512, "alice", "a wrong password").is_err());
    assert!(s.stranger().login(SCRAM_512, &password_of("alice"), "alice").is_err());
    admin.delete_topic("payments").unwrap();
    let topic = topic_gets(&s, json!({"api": "DeleteTopics", "resource": "payments", "kind": "change"}));
    s.stop();

    let rows = in_file(&s.spec.data);
    assert!(rows.starts_with(&topic) && rows.len() < 40, "{rows:#?}");
    let hers = json!({"principal": "User:alice", "address": "127.0.0.1", "listener": "CLIENTS", "broker": 1});
    let hers: Vec<Value> = matching(&rows, &hers).into_iter().cloned().collect();
    let counts = [
        json!({"kind": "login", "result": "allowed"}),
        json!({"kind": "login", "result": "failed"}),
        json!({"api": "Fetch", "operation": "Read", "resource": "payments", "result": "allowed"}),
        json!({"api": "Produce", "operation": "Write", "resource": "payments", "result": "denied"}),
    ];
    assert_eq!(counts.map(|like| events(&hers, like)), [1, 1, 1, 50], "{hers:#?}");
    assert_eq!(events(&rows, json!({"kind": "login", "result": "failed"})), 2);
    let changes =
        matching(&rows, &json!({"kind": "change", "principal": "User:ANONYMOUS", "result": "allowed"}));
    let mut apis: Vec<_> = changes.iter().map(|row| row["api"].as_str().unwrap()).collect();
    apis.dedup();
    assert_eq!(apis, ["AlterUserScramCredentials", "CreateTopics", "CreateAcls", "DeleteTopics"]);
    assert!(!format!("{rows:?}").contains(&password_of("alice")), "a password in the place of a name");
}

#[test]
fn nobody_writes_the_topic_and_reading_takes_a_right_of_its_own() {
    let s = Secured::start(&[]);
    let (mut admin, mut alice) = (s.admin(), s.user("alice"));
    let all = |name| Acl::allow("alice", Op::All, On::Topic(name));
    admin.create_acls(&[all("*"), all("_").prefixed()]).unwrap();
    topic_gets(&s, json!({"api": "CreateAcls"}));
    assert_eq!(alice.read_all(TOPIC).unwrap_err().code(), DENIED);
    admin.create_acls(&[all(TOPIC)]).unwrap();
    for client in [&mut admin, &mut alice] {
        assert!(!client.read_all(TOPIC).unwrap().is_empty());
        assert_eq!(client.write_one(TOPIC, b"{}").unwrap_err().code(), DENIED);
        assert_eq!(client.delete_topic(TOPIC).unwrap_err().code(), DENIED);
    }
}

#[test]
fn a_broker_without_logins_has_no_audit_log_unless_it_is_asked_for() {
    for (set, is_on) in [("lake.mode=off", false), ("audit.enable=true", true)] {
        let mut s = Secured::planned(&[]);
        s.spec.sets.retain(|set| {
            !["listener", "ssl.", "sasl.", "super."].iter().any(|start| set.starts_with(start))
        });
        s.spec = s.spec.clone().set("listeners=PLAINTEXT://127.0.0.1:0").set(set);
        s.run().unwrap();
        s.admin().ensure_topic("t", 1, &[], &[]).unwrap();
        if is_on {
            topic_gets(&s, json!({"resource": "t"}));
        }
        s.stop();
        s.run().unwrap();
        assert_eq!(s.admin().metadata(None).unwrap().topics.len(), 1 + usize::from(is_on));
        assert_eq!(s.spec.data.join("audit").exists(), is_on);
    }
}

#[test]
fn files_that_cannot_be_written_do_not_stop_the_topic() {
    let mut s = Secured::planned(&[]);
    std::fs::create_dir_all(s.spec.data.join("audit/audit.jsonl")).unwrap();
    s.run().unwrap();
    s.user("alice");
    topic_gets(&s, json!({"principal": "User:alice"}));
    assert_eq!(s.log().matches("the audit log cannot be written").count(), 1);
    std::fs::remove_dir_all(s.spec.data.join("audit")).unwrap();
    s.user("bob");
    topic_gets(&s, json!({"principal": "User:bob"}));
    assert_eq!(events(&in_file(&s.spec.data), json!({"principal": "User:bob"})), 1);
}

#[test]
fn every_brokers_rows_reach_the_topic_once_through_failures() {
    let mut b = Brokers::planned(3, &["peer.tls=true"]);
    b.cluster.start(&[1]).unwrap();
    b.insist(&[1], |c| c.set_user("alice", &password_of("alice")));
    b.insist(&[1], |c| c.read_all(TOPIC));
    b.heal();
    let mut asked = Vec::new();
    let mut ask = |id: i32, client: &mut Client| {
        let name = format!("t{:04}", asked.len());
        assert_eq!(client.write_one(&name, b"x").unwrap_err().code(), DENIED);
        asked.push((name, i64::from(id)));
        asked.clone()
    };
    let arrive = |b: &Brokers, wanted: Vec<(String, i64)>| {
        eventually("each denial once", || {
            let rows = in_topic(b);
            let pair =
                |r: &Value| (r["resource"].as_str().unwrap().to_string(), r["broker"].as_i64().unwrap());
            let mut found = Vec::from_iter(matching(&rows, &json!({"api": "Produce"})).into_iter().map(pair));
            found.sort();
            if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
        });
    };
    let [.., wanted] = ALL.map(|id| ask(id, &mut b.login(id, "alice")));
    arrive(&b, wanted);
    let last = eventually("a partition with three copies, although the first broker began alone", || {
        let last = b.insist(&ALL, |c| c.metadata(Some(&[TOPIC]))).topics.remove(0).partitions.pop().unwrap();
        if last.isr_nodes.len() == 3 && last.leader_id > 0 { Ok(last) } else { Err(format!("{last:?}")) }
    });

    // While a follower is frozen the batch is copied to the other one, but not acknowledged. So it is sent again.
    let (leader, frozen, left) = (last.leader_id, last.leader_id % 3 + 1, (last.leader_id + 1) % 3 + 1);
    let id = b.insist(&[left], |c| c.metadata(Some(&[TOPIC]))).topics[0].topic_id;
    let mut alice = b.login(left, "alice");
    arrive(&b, ask(left, &mut alice));
    b.cluster.process(frozen).unwrap().signal(rustix::process::Signal::STOP).unwrap();
    let (name, _) = ask(left, &mut alice).pop().unwrap();
    let copy = b.cluster[left].spec.data.join(format!("logs/{id}-{}", last.partition_index));
    eventually("the copy", || {
        let mut files = copy.read_dir().unwrap().flatten().flat_map(|file| std::fs::read(file.path()));
        files.find(|bytes| String::from_utf8_lossy(bytes).contains(&name)).ok_or("it is not there".into())
    });
    b.cluster.kill(&[leader, frozen]).unwrap();

    let wanted = ask(left, &mut alice);
    eventually("the file goes on without a quorum", || {
        let rows = in_file(&b.cluster[left].spec.data);
        rows.into_iter().find(|r| r["resource"] == wanted[wanted.len() - 1].0).ok_or("no such row".into())
    });
    b.heal();
    arrive(&b, wanted);
}
