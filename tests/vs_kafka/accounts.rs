//! Brokers with users and ACLs: logins that go wrong, and what administrators ask about both, wrong requests included.
//!
//! Runs after `secured`, which makes the users.

use crate::both::Both;
use crate::secured::{set, stranger};
use lipno_tests::client::requests::{batch, commit, create, fetch, list_offsets, metadata, produce, topic};
use lipno_tests::client::{CallError, Client, Request};
use lipno_tests::rights::{Scene, Stage};
use lipno_tests::secure::{
    Acl, On, Op, SCRAM_256, SCRAM_512, Scram, Tls, all_acls, creation, deletion, password_of, upsertion,
};
use lipno_tests::wire::tree::Tree;
use protocol::message::k17_sasl_handshake::SaslHandshakeRequest;
use protocol::message::k18_api_versions::ApiVersionsRequest;
use protocol::message::k29_describe_acls::DescribeAclsRequest;
use protocol::message::k30_create_acls::request::AclCreation;
use protocol::message::k31_delete_acls::request::{DeleteAclsFilter, DeleteAclsRequest};
use protocol::message::k50_describe_user_scram_credentials::request::{
    DescribeUserScramCredentialsRequest, UserName,
};
use protocol::message::k51_alter_user_scram_credentials::request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use std::fmt::Debug;

pub fn run(b: &mut Both, tls: &Tls) {
    logins(b, tls);
    partly_allowed(b, tls);
    users(b);
    filters(b);
    creations(b);
}

/// One exchange as a super user.
fn ask<Q: Request<Response: Debug> + Clone>(b: &mut Both, label: &str, request: &Q) {
    b.ask::<Q, Q::Response>(Q::KEY, &[Q::VERSION], label, |_, _| request.clone());
}

/// Waits until Kafka's broker has all that its controller has confirmed.
fn catch_up(b: &mut Both) {
    let mark = [Acl::allow("mark", Op::Read, On::Topic("mark"))];
    set(b, &mark, true);
    set(b, &mark, false);
}

/// Compares how each script ends, and whether the connection is served afterwards.
fn logins(b: &mut Both, tls: &Tls) {
    fn good(c: &mut Client) -> Result<i64, CallError> {
        c.login(SCRAM_512, "reader", &password_of("reader"))
    }
    /// Only sessions of this mechanism have an end.
    fn ending(c: &mut Client, user: &str) -> Result<i64, CallError> {
        c.login(SCRAM_256, user, &password_of(user))
    }
    fn with_header(c: &mut Client, header: &str) -> Result<i64, CallError> {
        let mut scram = Scram::new(SCRAM_512, "reader", &password_of("reader"));
        scram.header = header.into();
        c.handshake(SCRAM_512).and_then(|()| c.prove(&scram))
    }
    fn first(c: &mut Client, message: &str) -> Result<i64, CallError> {
        c.handshake(SCRAM_512)?;
        Ok(c.authenticate(message.as_bytes())?.session_lifetime_ms)
    }
    let scripts: &[(&str, fn(&mut Client) -> Result<i64, CallError>)] = &[
        ("a good login", good),
        ("no login", |_| Ok(0)),
        ("versions first", |c| c.ask_version(&ApiVersionsRequest::default(), 0).and_then(|_| good(c))),
        ("a second login", |c| good(c).and_then(|_| good(c))),
        ("a session with an end", |c| ending(c, "reader")),
        ("again", |c| ending(c, "reader").and_then(|_| ending(c, "reader"))),
        ("again as another", |c| ending(c, "reader").and_then(|_| ending(c, "admin"))),
        ("again with a wrong password", |c| {
            ending(c, "reader").and_then(|_| c.login(SCRAM_256, "reader", "wrong"))
        }),
        ("again by another mechanism", |c| ending(c, "reader").and_then(|_| good(c))),
        ("a wrong password", |c| c.login(SCRAM_256, "writer", "wrong")),
        ("an unknown user", |c| c.login(SCRAM_512, "unknown", "wrong")),
        ("acting as oneself", |c| with_header(c, "n,a=reader,")),
        ("acting as another", |c| with_header(c, "n,a=admin,")),
        ("channel binding", |c| with_header(c, "p=tls-unique,,")),
        ("no SCRAM message", |c| first(c, "hello")),
        ("a mechanism that is off", |c| c.login("PLAIN", "reader", &password_of("reader"))),
        ("no handshake", |c| c.authenticate(b"n,,n=reader,r=abc").map(|_| 0)),
        ("two handshakes", |c| c.handshake(SCRAM_512).and_then(|()| good(c))),
        ("the first message of an unknown user", |c| first(c, "n,,n=unknown,r=abc")),
        ("a request in the middle of a login", |c| first(c, "n,,n=reader,r=abc")),
    ];
    for (label, script) in scripts {
        let ends = b.sides().map(|side| {
            let mut c = stranger(side, tls);
            let (code, session) = match script(&mut c) {
                Ok(session) => (0, session),
                Err(e) => (e.code()?.0, 0),
            };
            let is_served = c.metadata(Some(&[])).is_ok_and(|a| !a.brokers.is_empty());
            Some(Tree::parse(&format!(
                "{{ error_code: {code}, session: {session}, is_served: {is_served} }}"
            )))
        });
        b.compare_trees(36, 2, label, ends);
    }
    for (version, mechanism) in [(0, SCRAM_256), (1, SCRAM_256), (0, "GSSAPI"), (1, "scram-sha-256"), (1, "")]
    {
        let request = SaslHandshakeRequest { mechanism: mechanism.into() };
        let mut answers = b.sides().map(|side| stranger(side, tls).ask_version(&request, version).ok());
        answers.iter_mut().flatten().for_each(|a| a.mechanisms.sort_by_key(ToString::to_string));
        b.compare(17, version, &format!("for '{mechanism}'"), &answers);
    }
}

/// Requests about a topic that the user may use and one that the user may not.
fn partly_allowed(b: &mut Both, tls: &Tls) {
    let mut sides = b.sides().map(|side| {
        let mut client = stranger(side, tls);
        client.login(SCRAM_512, "tried", &password_of("tried")).expect("a login");
        (client, [9001, 9002].map(|n| Scene::named(n).built(&mut side.client, Stage::Producer)))
    });
    let own = Scene::named(9001);
    let rights = [On::Topic(&own.topic), On::Group(&own.group), On::Transaction(&own.id)];
    set(b, &rights.map(|on| Acl::allow("tried", Op::All, on)), true);
    macro_rules! joined {
        ($key:literal v $version:literal, $list:ident, $request:expr) => {
            let answers = sides.each_mut().map(|(client, scenes)| {
                let [mut request, other] = scenes.each_ref().map($request);
                request.$list.extend(other.$list);
                client.ask_version(&request, $version).ok()
            });
            b.compare($key, $version, "partly allowed", &answers);
        };
    }
    joined!(0 v 12, topic_data, |s| produce(&s.topic, 0, batch(&[b"more"]), -1));
    joined!(1 v 12, topics, |s| fetch(&s.topic, 0));
    joined!(2 v 8, topics, |s| list_offsets(&s.topic, -1));
    joined!(8 v 9, topics, |s| commit(&s.group, &s.topic, 2));
    joined!(19 v 4, topics, |s| create(vec![topic(&s.topic, 1)]));
    joined!(24 v 3, v3_and_below_topics, Scene::add_partition);
    let odd = metadata(&[&own.topic, "not/good", "__consumer_offsets"], true);
    b.compare(3, 12, "partly allowed", &sides.each_mut().map(|(client, _)| client.ask(&odd).ok()));
}

fn users(b: &mut Both) {
    let set = |name: &str| upsertion(SCRAM_256, name, "a password");
    let rounds = |iterations| ScramCredentialUpsertion { iterations, ..set("rounds") };
    let delete = |name: &str, mechanism| ScramCredentialDeletion { name: name.into(), mechanism };
    for (label, deletions, upsertions) in [
        ("nothing", vec![], vec![]),
        ("two users", vec![], vec![set("one"), set("Ünï, = code")]),
        ("a new password", vec![], vec![set("one")]),
        ("an empty name", vec![], vec![set("")]),
        ("too few iterations", vec![], vec![rounds(4095)]),
        ("too many iterations", vec![], vec![rounds(16385)]),
        ("the most iterations", vec![], vec![rounds(16384)]),
        ("an unknown mechanism", vec![], vec![ScramCredentialUpsertion { mechanism: 9, ..set("one") }]),
        ("a good and a bad one", vec![], vec![set("good"), rounds(1)]),
        ("one twice", vec![], vec![set("twice"), set("twice")]),
        ("deleted and set", vec![delete("one", 1)], vec![set("one")]),
        ("an unknown user deleted", vec![delete("unknown", 1)], vec![]),
        ("a missing mechanism deleted", vec![delete("one", 2)], vec![]),
        ("an unknown mechanism deleted", vec![delete("one", 0)], vec![]),
        ("an empty name deleted", vec![delete("", 1)], vec![]),
        ("deleted", vec![delete("one", 1)], vec![]),
    ] {
        ask(b, label, &AlterUserScramCredentialsRequest { deletions, upsertions });
    }
    catch_up(b);
    let lists: [Option<&[&str]>; 5] =
        [None, Some(&[]), Some(&["reader", "one"]), Some(&["good", "good"]), Some(&[""])];
    for names in lists {
        let users = names.map(|all| all.iter().map(|name| UserName { name: (*name).into() }).collect());
        ask(b, &format!("of {names:?}"), &DescribeUserScramCredentialsRequest { users });
    }
    let upsertions = vec![set("both"), upsertion(SCRAM_512, "both", "a password")];
    ask(b, "both mechanisms at once", &AlterUserScramCredentialsRequest { deletions: vec![], upsertions });
}

fn filters(b: &mut Both) {
    let acls = [
        Acl::allow("a", Op::Read, On::Topic("pay")),
        Acl::allow("a", Op::All, On::Topic("pay")).prefixed(),
        Acl::deny("a", Op::Write, On::Topic("payments")).at_host("127.0.0.3"),
        Acl::allow("*", Op::Describe, On::Topic("*")),
        Acl::allow("b", Op::Read, On::Group("pay")),
    ];
    let filters: &[(&str, fn(&mut DescribeAclsRequest))] = &[
        ("all", |_| {}),
        ("groups", |f| f.resource_type_filter = 3),
        ("a name", |f| f.resource_name_filter = Some("pay".into())),
        ("an empty name", |f| f.resource_name_filter = Some("".into())),
        ("the name *", |f| f.resource_name_filter = Some("*".into())),
        ("what matches", |f| (f.pattern_type_filter, f.resource_name_filter) = (2, Some("payments".into()))),
        ("what matches any name", |f| f.pattern_type_filter = 2),
        ("literal ones", |f| f.pattern_type_filter = 3),
        ("prefixed ones", |f| f.pattern_type_filter = 4),
        ("a principal", |f| f.principal_filter = Some("User:a".into())),
        ("the principal *", |f| f.principal_filter = Some("User:*".into())),
        ("a host", |f| f.host_filter = Some("127.0.0.3".into())),
        ("the host *", |f| f.host_filter = Some("*".into())),
        ("the operation All", |f| f.operation = Op::All as i8),
        ("an implied operation", |f| f.operation = Op::Describe as i8),
        ("denials", |f| f.permission_type = 2),
        ("the code UNKNOWN", |f| f.operation = 0),
        ("a code that nobody knows", |f| f.resource_type_filter = 99),
    ];
    for (label, change) in filters {
        let mut f = all_acls();
        change(&mut f);
        catch_up(b);
        set(b, &acls, true);
        ask(b, label, &f);
        let filter = DeleteAclsFilter {
            resource_type_filter: f.resource_type_filter,
            resource_name_filter: f.resource_name_filter,
            pattern_type_filter: f.pattern_type_filter,
            principal_filter: f.principal_filter,
            host_filter: f.host_filter,
            operation: f.operation,
            permission_type: f.permission_type,
        };
        ask(b, label, &DeleteAclsRequest { filters: vec![filter] });
    }
    ask(b, "one twice", &deletion(&[acls[0].clone(), acls[0].clone()]));
    ask(b, "none", &deletion(&[]));
}

fn creations(b: &mut Both) {
    let good = Acl::allow("c", Op::Read, On::Topic("t"));
    let changes: &[(&str, fn(&mut AclCreation))] = &[
        ("one twice", |_| {}),
        ("an empty name", |a| a.resource_name = "".into()),
        ("a name that no topic has", |a| a.resource_name = "not/good".into()),
        ("the prefix *", |a| (a.resource_pattern_type, a.resource_name) = (4, "*".into())),
        ("another cluster", |a| a.resource_type = 4),
        ("a delegation token", |a| a.resource_type = 6),
        ("a user", |a| (a.resource_type, a.operation) = (7, 13)),
        ("an operation that topics lack", |a| a.operation = Op::ClusterAction as i8),
        ("a principal without a type", |a| a.principal = "c".into()),
        ("a principal of another type", |a| a.principal = "Group:c".into()),
        ("a principal without a name", |a| a.principal = "User:".into()),
        ("a host's name", |a| a.host = "localhost".into()),
        ("an IPv6 host", |a| a.host = "0:0:0:0:0:0:0:1".into()),
        ("an empty host", |a| a.host = "".into()),
        ("a filter's resource type", |a| a.resource_type = 1),
        ("a filter's pattern type", |a| a.resource_pattern_type = 2),
        ("a filter's operation", |a| a.operation = 1),
        ("a filter's permission", |a| a.permission_type = 1),
        ("the code UNKNOWN", |a| a.operation = 0),
        ("a code that nobody knows", |a| a.operation = 99),
    ];
    for (label, change) in changes {
        let mut odd = good.clone();
        change(&mut odd.0);
        ask(b, label, &creation(&[good.clone(), odd]));
    }
    ask(b, "none", &creation(&[]));
    catch_up(b);
    ask(b, "after odd creations", &all_acls());
}
