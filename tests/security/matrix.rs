//! Every served API with and without each of its rights, by the table in `lipno_tests::rights`.
//!
//! A refused request changes nothing, and its answer does not tell whether what it names exists.

use crate::brokers::{ALL, Brokers};
use lipno_tests::client::Client;
use lipno_tests::client::requests::{batch, fetch, produce};
use lipno_tests::rights::{Row, Scene, Stage, Trial, rows};
use lipno_tests::secure::{Acl, On, Op, Secured, password_of};
use lipno_tests::wait::until;
use protocol::api;

struct Matrix {
    admin: Client,
    /// One connection for all trials, so that a decision that is remembered too long shows.
    tried: Client,
    scenes: usize,
    faults: Vec<String>,
}

impl Matrix {
    fn scene(&mut self, stage: Stage) -> Scene {
        self.scenes += 1;
        Scene::named(self.scenes).built(&mut self.admin, stage)
    }

    fn row(&mut self, row: &Row) {
        let scene = self.without_rights(row);
        for trial in row.trials("tried") {
            self.admin.create_acls(&trial.acls).unwrap();
            if trial.refusal.is_none() && row.changes {
                for version in row.ends() {
                    let scene = self.scene(row.stage);
                    self.ask(row, &trial, &scene, &[version]);
                }
            } else {
                self.ask(row, &trial, &scene, &row.versions.clone().collect::<Vec<_>>());
            }
            self.admin.delete_acls(&trial.acls).unwrap();
        }
    }

    /// Asks before and after the scene is built, and gives it.
    fn without_rights(&mut self, row: &Row) -> Scene {
        let absent = self.scene(Stage::Nothing);
        let before: Vec<_> = row.versions.clone().map(|v| row.ask(&mut self.tried, &absent, v)).collect();
        let scene = absent.built(&mut self.admin, row.stage);
        let Some(first) = row.needs.first() else { return scene };
        for (version, before) in row.versions.clone().zip(before) {
            let answer = row.ask(&mut self.tried, &scene, version);
            if !row.is_as_due(&answer, Some(first.refusal)) {
                self.faults.push(format!("{row} v{version} without rights: {answer:?}"));
            }
            let tells = match row.key {
                _ if version >= row.by_id_from => format!("{answer:?}").contains(&*scene.topic),
                // Their answers repeat the ids of producer and member, which an absent scene lacks.
                13 | 27 => false,
                _ => answer != before,
            };
            if tells {
                self.faults.push(format!("{row} v{version} tells what exists: {before:?}, then {answer:?}"));
            }
        }
        scene
    }

    fn ask(&mut self, row: &Row, trial: &Trial, scene: &Scene, versions: &[i16]) {
        let before = scene.state(&mut self.admin);
        for version in versions {
            let answer = row.ask(&mut self.tried, scene, *version);
            if !row.is_as_due(&answer, trial.refusal) {
                self.faults.push(format!("{row} v{version} {}: {answer:?}", trial.label));
            }
        }
        // That allowed requests do change the state shows that a refused one could not do so unseen.
        let change = before.into_iter().zip(scene.state(&mut self.admin)).find(|(a, b)| a != b);
        if change.is_some() != (row.changes && trial.refusal.is_none()) {
            self.faults.push(format!("{row} {versions:?} {}: the change is {change:?}", trial.label));
        }
    }
}

#[test]
fn every_api_needs_its_rights_and_no_others() {
    let s = Secured::start(&[
        "group.consumer.session.timeout.ms=600000",
        "group.consumer.max.session.timeout.ms=600000",
        "group.share.session.timeout.ms=600000",
        "group.share.max.session.timeout.ms=600000",
        "group.streams.session.timeout.ms=600000",
        "group.streams.max.session.timeout.ms=600000",
    ]);
    let mut matrix = Matrix { admin: s.admin(), tried: s.user("tried"), scenes: 0, faults: Vec::new() };
    // The coordinators' topics are made at their first use, which is no row's doing.
    matrix.scene(Stage::Transaction);
    rows().iter().for_each(|row| matrix.row(row));
    assert!(matrix.faults.is_empty(), "{}", matrix.faults.join("\n"));
}

#[test]
fn a_dry_run_refuses_and_hides_nothing() {
    let s = Secured::start(&["authorizer.dry.run=true"]);
    let (mut admin, mut ann) = (s.admin(), s.user("ann"));
    for (number, row) in rows().iter().enumerate() {
        let scene = Scene::named(number).built(&mut admin, row.stage);
        let answer = row.ask(&mut ann, &scene, *row.versions.end());
        assert!(row.is_as_due(&answer, None), "{row}: {answer:?}");
    }
}

/// Brokers trust each other, so each must refuse before it asks the leader, the coordinator or the controller.
#[test]
fn every_broker_of_a_cluster_refuses_by_itself() {
    let mut b = Brokers::planned(3, &[]);
    b.cluster.start(&[1]).unwrap();
    b.heal();
    let mut scene = Scene::named(1);
    b.insist(&ALL, |c| c.ensure_topic(&scene.topic, 1, &[1, 2], &[]));
    b.insist(&ALL, |c| c.set_user("ann", &password_of("ann")));
    b.cluster.equal_metadata().unwrap();
    for id in ALL {
        let mut admin = b.login(id, "admin");
        until("the broker serves by that metadata", || {
            scene.topic_id = admin.metadata(Some(&[&scene.topic])).unwrap().topics[0].topic_id;
            !scene.topic_id.is_zero()
        });
        let mut ann = b.login(id, "ann");
        for row in rows().iter().filter(|row| !row.needs.is_empty()) {
            for version in row.ends() {
                let answer = row.ask(&mut ann, &scene, version);
                assert!(
                    row.is_as_due(&answer, Some(row.needs[0].refusal)),
                    "{row} v{version} at {id}: {answer:?}"
                );
            }
        }
    }
}

#[test]
fn the_table_has_every_served_version() {
    let rows = rows();
    for api in api::SERVED.iter().map(|key| api::served(*key).unwrap()) {
        for v in api.min..=api.max {
            assert!(rows.iter().any(|r| r.key == api.key && r.versions.contains(&v)), "{} v{v}", api.name);
        }
    }
}

#[test]
fn no_api_is_served_before_the_login() {
    let s = Secured::start(&["allow.everyone.if.no.acl.found=true"]);
    let scene = Scene::named(1).built(&mut s.admin(), Stage::Transaction);
    let before = scene.state(&mut s.admin());
    for row in rows().iter().filter(|row| ![17, 18, 36].contains(&row.key)) {
        assert_eq!(row.try_ask(&mut Client::connect(s.clear), &scene, *row.versions.end()), None, "{row}");
    }
    assert_eq!(scene.state(&mut s.admin()), before);
}

#[test]
fn a_refused_produce_without_acks_closes_the_connection() {
    let s = Secured::start(&[]);
    let (mut admin, mut ann) = (s.admin(), s.user("ann"));
    admin.create_topic("t", 1, &[]).unwrap();
    ann.send_request(0, 12, &produce("t", 0, batch(&[b"refused"]), 0));
    ann.assert_closed("it has no other way to learn of it");
    assert_eq!(admin.write_one("t", b"first").unwrap(), 0);
}

#[test]
fn a_fetch_session_serves_only_its_owner_while_she_may_read() {
    let s = Secured::start(&[]);
    let (mut admin, mut ann, mut bob) = (s.admin(), s.user("ann"), s.user("bob"));
    let right = [Acl::allow("ann", Op::Read, On::Topic("t"))];
    admin.create_topic("t", 1, &[]).unwrap();
    admin.create_acls(&right).unwrap();
    let mut request = fetch("t", 0);
    (request.max_wait_ms, request.session_epoch) = (0, 0);
    request.session_id = ann.ask(&request).unwrap().session_id;
    assert_ne!(request.session_id, 0);

    (request.topics, request.session_epoch) = (Vec::new(), 1);
    admin.write_one("t", b"confidential").unwrap();
    let answer = bob.ask(&request).unwrap();
    assert_eq!((answer.error_code, answer.responses.len()), (70, 0));
    admin.delete_acls(&right).unwrap();
    let answer = ann.ask(&request).unwrap();
    assert_eq!(answer.responses[0].partitions[0].error_code, 29);
    assert!(!format!("{answer:?}").contains("confidential"));
}

#[test]
fn a_pattern_matches_only_topics_that_the_member_may_describe() {
    let s = Secured::start(&[]);
    let (mut admin, mut ann) = (s.admin(), s.user("ann"));
    let [seen, hidden] = [1, 2].map(|n| Scene::named(n).built(&mut admin, Stage::Stored));
    let describe = |scene: &Scene| Acl::allow("ann", Op::Describe, On::Topic(&scene.topic));
    admin.create_acls(&[describe(&seen), Acl::allow("ann", Op::Read, On::Group(&seen.group))]).unwrap();
    let mut heartbeat = seen.subscription();
    (heartbeat.subscribed_topic_names, heartbeat.subscribed_topic_regex) = (None, Some("topic-.*".into()));
    let mut assigned = |at_least: usize| {
        let mut ids = Vec::new();
        until("an assignment", || {
            let answer = ann.ask(&heartbeat).unwrap();
            assert_eq!(answer.error_code, 0, "{answer:?}");
            heartbeat.member_epoch = answer.member_epoch;
            ids = answer.assignment.iter().flat_map(|a| &a.topic_partitions).map(|t| t.topic_id).collect();
            ids.len() >= at_least
        });
        ids
    };
    assert_eq!(assigned(1), [seen.topic_id]);
    admin.create_acls(&[describe(&hidden)]).unwrap();
    assert!(assigned(2).contains(&hidden.topic_id));
}
