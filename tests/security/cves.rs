//! Published vulnerabilities of Apache Kafka, each as the ordinary requests that would show it in Lipno.

use lipno_tests::client::requests::{alter, batch, fetch, produce};
use lipno_tests::client::{CallError, Client};
use lipno_tests::rights::{Scene, Stage};
use lipno_tests::secure::{Acl, On, Op, PLAIN, SCRAM_256, SCRAM_512, Scram, Secured, password_of};
use protocol::message::k32_describe_configs::request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::message::k44_incremental_alter_configs::IncrementalAlterConfigsRequest;
use protocol::records::{BatchBuilder, Codec, NewRecord};

/// The error code of a call that was answered; 0 if it has none.
#[track_caller]
pub fn code<T>(result: Result<T, CallError>) -> i16 {
    result.map_or_else(|e| e.code().unwrap_or_else(|| panic!("{e}")).0, |_| 0)
}

#[test]
fn cve_2017_12610_nobody_acts_as_another_user() {
    let s = Secured::start(&[]);
    for name in ["ann", "admin"] {
        s.user(name);
    }
    for mechanism in [PLAIN, SCRAM_256, SCRAM_512] {
        for (acts_as, due) in [("ann", 0), ("admin", 58)] {
            let (mut c, password) = (s.stranger(), password_of("ann"));
            c.handshake(mechanism).unwrap();
            let got = if mechanism == PLAIN {
                code(c.authenticate(format!("{acts_as}\0ann\0{password}").as_bytes()))
            } else {
                let mut scram = Scram::new(mechanism, "ann", &password);
                scram.header = format!("n,a={acts_as},");
                code(c.prove(&scram))
            };
            assert_eq!((got, c.is_served()), (due, due == 0), "{mechanism} as {acts_as}");
        }
    }
}

#[test]
fn cve_2024_56128_a_scram_proof_counts_only_with_its_nonce() {
    let s = Secured::start(&[]);
    s.user("ann");
    for mechanism in [SCRAM_256, SCRAM_512] {
        let scram = Scram::new(mechanism, "ann", &password_of("ann"));
        let begin = || {
            let mut c = s.stranger();
            c.handshake(mechanism).unwrap();
            let challenge = c.authenticate(scram.first().as_bytes()).unwrap().auth_bytes;
            (c, String::from_utf8(challenge.to_vec()).unwrap())
        };
        let (mut c, challenge) = begin();
        let (good, _) = scram.last(&challenge);
        assert_eq!(code(c.authenticate(good.as_bytes())), 0);
        assert_eq!(code(begin().0.authenticate(good.as_bytes())), 58, "a login that is played again");

        let (mut c, challenge) = begin();
        let (other, _) = scram.last_with_nonce(&challenge, &scram.nonce);
        assert_eq!(code(c.authenticate(other.as_bytes())), 58);
        assert!(!c.is_served());
    }
}

#[test]
fn cve_2018_1288_no_client_fetches_as_a_replica() {
    let s = Secured::start(&[]);
    let scene = Scene::named(1).built(&mut s.admin(), Stage::Stored);
    s.admin().create_acls(&[Acl::allow("ann", Op::Read, On::Topic("*"))]).unwrap();
    let mut request = fetch(&scene.topic, 0);
    (request.replica_id, request.replica_state.replica_id) = (2, 2);
    request.topics[0].topic_id = scene.topic_id;
    // The replica's id moved to another field in version 15.
    for (user, version) in [("ann", 4), ("ann", 18), ("admin", 18)] {
        let mut c = s.user(user);
        assert_eq!(c.read_all(&scene.topic).unwrap(), [b"stored"]);
        c.send_request(1, version, &request);
        c.assert_closed("replicas fetch at the peer port");
    }
}

#[test]
fn cve_2018_17196_a_transactional_batch_needs_the_right_on_its_id() {
    let s = Secured::start(&[]);
    let (mut admin, mut ann) = (s.admin(), s.user("ann"));
    let scene = Scene::named(1).built(&mut admin, Stage::Transaction);
    admin.create_topic("other", 1, &[]).unwrap();
    admin.create_acls(&[Acl::allow("ann", Op::Write, On::Topic("*"))]).unwrap();
    let before = scene.state(&mut admin);
    for id in [None, Some("".into()), Some(scene.id.clone())] {
        for version in [3, 12] {
            let mut request = scene.transactional_produce(1);
            request.transactional_id = id.clone();
            // Wherever the batch stands in the request, it must be seen.
            for at in [0, 1] {
                let mut mixed = request.clone();
                mixed.topic_data.insert(at, produce("other", 0, batch(&[b"plain"]), -1).topic_data.remove(0));
                let answer = ann.ask_version(&mixed, version).unwrap();
                let codes: Vec<i16> =
                    answer.responses.iter().map(|t| t.partition_responses[0].error_code).collect();
                assert_eq!(codes, [53, 53], "{id:?} v{version}");
            }
        }
    }
    let mut marker =
        BatchBuilder::new(Codec::None).producer(scene.producer_id, scene.producer_epoch, 1).control();
    marker.push(NewRecord { timestamp: 1, key: Some(&[0, 0, 0, 1]), value: Some(&[0; 6]), headers: &[] });
    assert_ne!(
        code(ann.produce(&scene.topic, 0, marker.finish().unwrap())),
        0,
        "a client's own commit marker"
    );
    assert_eq!(scene.state(&mut admin), before);
    assert_eq!(ann.write_one("other", b"first").unwrap(), 0);
}

#[test]
fn cve_2022_34917_lengths_before_the_login_reserve_no_memory() {
    let mut s = Secured::start(&[]);
    let mut ann = s.user("ann");
    let before = s.process().peak_bytes().unwrap();
    let zeros = vec![0; 64 << 20];
    for mut c in [s.stranger(), Client::connect(s.clear)] {
        // Zeros are a Produce request, which may be so large after a login.
        c.send_frame(&zeros);
        c.assert_closed("a frame of 64 MiB");
    }
    for length in [i32::MAX, i32::MIN, -1] {
        let mut c = s.stranger();
        c.send(&[&length.to_be_bytes()[..], &[0; 16]].concat());
        c.assert_closed("a length that no frame has");
    }
    // Small frames in which a name, the number of tags and a SASL message claim to be huge.
    let huge = [0xfe, 0xff, 0xff, 0xff, 0x07];
    for (key, version, tags) in [(18, 3, &[0][..]), (18, 3, &[]), (36, 2, &[0])] {
        let mut c = s.stranger();
        if key == 36 {
            c.handshake(PLAIN).unwrap();
        }
        c.send_frame(&[&[0, key, 0, version, 0, 0, 0, 7, 0xff, 0xff], tags, &huge].concat());
        c.assert_closed("a length beyond its frame");
    }
    let grown = s.process().peak_bytes().unwrap().saturating_sub(before);
    assert!(grown < 32 << 20, "the broker grew by {grown} bytes");
    assert!(ann.is_served() && s.login("ann").is_served());
}

#[test]
fn cve_2024_27309_the_other_acls_of_a_resource_stay_when_one_goes() {
    let mut s = Secured::start(&[]);
    let (mut admin, on) = (s.admin(), On::Topic("t"));
    admin.create_topic("t", 1, &[]).unwrap();
    let names = ["ann", "bob", "eve"];
    let denials = names.map(|name| Acl::deny(name, Op::Read, on));
    admin.create_acls(&[&denials[..], &[Acl::allow("*", Op::Read, on)]].concat()).unwrap();
    assert_eq!(names.map(|name| code(s.user(name).read_all("t"))), [29, 29, 29]);
    admin.delete_acls(&denials[1..2]).unwrap();
    assert_eq!(names.map(|name| code(s.login(name).read_all("t"))), [29, 0, 29]);
    s.kill();
    s.run().unwrap();
    assert_eq!(names.map(|name| code(s.login(name).read_all("t"))), [29, 0, 29]);
}

#[test]
fn cve_2026_118952_a_prefix_is_not_hidden_by_those_that_overlap_it() {
    let s = Secured::start(&[]);
    let (mut admin, mut ann) = (s.admin(), s.user("ann"));
    let prefixes = ["p", "pa", "pax", "pay", "pay-", "pay-a", "pay-eu", "pb"];
    let names =
        ["o", "p", "pa", "paw", "pax1", "pay", "pay-b", "pay-eu", "pay-eu1", "pay-us", "pay0", "pb", "q"];
    let describe = |kind: fn(&str, Op, On<'_>) -> Acl, user, prefix| {
        kind(user, Op::Describe, On::Topic(prefix)).prefixed()
    };
    admin.create_acls(&prefixes.map(|p| describe(Acl::allow, "bob", p))).unwrap();
    for allowed in prefixes {
        for denied in prefixes {
            let acls = [describe(Acl::allow, "ann", allowed), describe(Acl::deny, "*", denied)];
            admin.create_acls(&acls).unwrap();
            for name in names {
                let due = if name.starts_with(allowed) && !name.starts_with(denied) { 3 } else { 29 };
                let got = ann.metadata(Some(&[name])).unwrap().topics[0].error_code;
                assert_eq!(got, due, "{name} with {allowed} allowed and {denied} denied");
            }
            admin.delete_acls(&acls).unwrap();
        }
    }
}

/// Also CVE-2026-110985 and CVE-2026-110952. Without an issuer to check them against, no token logs in.
#[test]
fn cve_2026_33557_no_token_logs_in() {
    let s = Secured::start(&["sasl.enabled.mechanisms=OAUTHBEARER,PLAIN"]);
    let mut c = s.stranger();
    assert_eq!(code(c.handshake("OAUTHBEARER")), 33);
    assert!(!c.is_served());
    let said = Secured::planned(&["sasl.enabled.mechanisms=OAUTHBEARER"]).run().unwrap_err();
    assert!(said.contains("OAUTHBEARER"), "{said}");
}

#[test]
fn cve_2026_112375_a_config_from_the_wire_reads_no_variable_and_no_file() {
    const VALUE: &str = "known-only-to-the-broker";
    let mut s = Secured::planned(&[]);
    s.spec.env.push(("OF_THE_TEST", VALUE.into()));
    s.write("values", &format!("key={VALUE}\n"));
    s.run().unwrap();
    let (mut admin, mut ann) = (s.admin(), s.user("ann"));
    admin.create_topic("t", 1, &[]).unwrap();
    for reference in
        ["${env:OF_THE_TEST}".to_string(), format!("${{file:{}:key}}", s.path("values").display())]
    {
        for (resource_type, name, key, due) in [
            (4, "1", "log.retention.ms", 31),
            (4, "", "log.cleanup.policy", 31),
            (4, "1", "no.such", 31),
            (2, "t", "retention.ms", 29),
        ] {
            let mut resource = alter(name, key, 0, Some(&reference));
            resource.resource_type = resource_type;
            let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
            let [refused, invalid] =
                [&mut ann, &mut admin].map(|c| c.ask(&request).unwrap().responses.remove(0));
            assert_eq!(refused.error_code, due, "{refused:?}");
            assert!([40, 42].contains(&invalid.error_code), "{invalid:?}");
            let resources = vec![DescribeConfigsResource {
                resource_type,
                resource_name: name.into(),
                configuration_keys: None,
            }];
            let shown = admin.ask(&DescribeConfigsRequest { resources, ..Default::default() }).unwrap();
            assert!(!format!("{refused:?} {invalid:?} {shown:?}").contains(VALUE), "{key}={reference}");
        }
    }
    assert!(!s.log().contains(VALUE));
}
