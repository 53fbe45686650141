//! Brokers with `StandardAuthorizer`: every request of `lipno_tests::rights`, over TLS and SCRAM.
//!
//! Six users with fixed ACLs ask about what exists and what does not. A seventh gets the ACLs of each trial, and Kafka's
//! answers to that user must also be what the table says.

use crate::both::{Both, Side};
use lipno_tests::client::Client;
use lipno_tests::rights::{EVERYTHING, GROUPS, IDS, Row, Scene, Stage, TOPICS, acls, rows};
use lipno_tests::secure::On::{self, Cluster};
use lipno_tests::secure::Op::*;
use lipno_tests::secure::{Acl, SCRAM_512, Tls, password_of};
use lipno_tests::wait::until;
use lipno_tests::wire::tree::{Tree, codes};
use std::collections::BTreeMap;

/// The last one is a super user.
const USERS: [&str; 6] = ["nobody", "reader", "writer", "operator", "limited", "admin"];
const TRIED: &str = "tried";

fn fixed_acls() -> Vec<Acl> {
    let everything = [On::Topic("*"), On::Group("*"), On::Transaction("*"), Cluster];
    [
        everything.map(|on| Acl::allow("nobody", All, on).at_host("127.0.0.2")).to_vec(),
        acls(Acl::allow, "reader", &[(Read, TOPICS), (Read, GROUPS), (Describe, IDS)]),
        acls(Acl::allow, "writer", &[(Write, TOPICS), (Create, TOPICS), (Write, IDS), (Delete, GROUPS)]),
        acls(Acl::allow, "operator", &EVERYTHING.map(|on| (AlterConfigs, on))),
        acls(Acl::allow, "operator", &[(Alter, Cluster), (Create, Cluster)]),
        everything.map(|on| Acl::allow("limited", All, on).at_host("127.0.0.1")).to_vec(),
        acls(
            Acl::deny,
            "limited",
            &[(Describe, TOPICS), (Read, GROUPS), (Describe, Cluster), (Delete, Cluster)],
        ),
        acls(Acl::deny, "admin", &EVERYTHING.map(|on| (All, on))),
    ]
    .concat()
}

/// A connection to the side's second address, which is SASL_SSL.
pub fn stranger(side: &Side, tls: &Tls) -> Client {
    Client::connect(&side.addresses[1]).encrypt(tls).expect("a TLS handshake")
}

/// Creates or deletes ACLs, and waits until they count: Kafka's controller answers before its broker knows.
pub fn set(b: &mut Both, acls: &[Acl], are_there: bool) {
    for admin in b.sides().map(|s| &mut s.client).into_iter().filter(|_| !acls.is_empty()) {
        if are_there { admin.create_acls(acls) } else { admin.delete_acls(acls) }.expect("a change of ACLs");
        until("the ACLs count", || {
            let shown = admin.acls().expect("ACLs");
            acls.iter().all(|acl| shown.contains(acl) == are_there)
        });
    }
}

/// Takes out what differs between any two brokers, and what the comparison without rights has as a deviation.
fn trimmed(key: i16, answer: Tree) -> Tree {
    let only_if_there = |name: &str| {
        matches!((key, name), (18, _) | (19, "configs") | (35, "results") | (55, "topics" | "nodes"))
    };
    match answer {
        // Epochs and the moment of an assignment differ. The conformance suite compares the rest of these groups.
        _ if matches!(key, 76..=79 | 88..=92) => {
            Tree::Text(format!("{:?}", Vec::from_iter(codes(&answer).into_iter().filter(|code| *code != 0))))
        }
        Tree::List(all) => Tree::List(all.into_iter().map(|t| trimmed(key, t)).collect()),
        Tree::Struct(fields) => {
            let field = |(name, t): (String, Tree)| match t {
                Tree::List(all) if only_if_there(&name) => {
                    (name, Tree::Text(if all.is_empty() { "none" } else { "some" }.into()))
                }
                // Under its own name it would be masked.
                t if name == "clusterauthorizedoperations" => ("operations".into(), t),
                t => (name, trimmed(key, t)),
            };
            Tree::Struct(fields.into_iter().map(field).collect())
        }
        other => other,
    }
}

struct Users<'a> {
    b: &'a mut Both,
    clients: BTreeMap<&'static str, [Client; 2]>,
    /// The scene of each side, until a request has changed it.
    scenes: Option<(Stage, [Scene; 2])>,
    number: usize,
}

impl Users<'_> {
    /// Compares both answers, and gives Kafka's.
    fn ask(&mut self, row: &Row, stage: Stage, user: &str, version: i16, how: &str) -> Tree {
        let (_, scenes) = self.scenes.take().filter(|(built, _)| *built == stage).unwrap_or_else(|| {
            self.number += 1;
            (stage, self.b.sides().map(|s| Scene::named(self.number).built(&mut s.client, stage)))
        });
        let clients = self.clients.get_mut(user).expect("a user");
        let answers = [0, 1].map(|i| row.ask(&mut clients[i], &scenes[i], version));
        let is_refused = |answer| codes(answer).iter().any(|code| [29, 30, 31, 53].contains(code));
        // CreateTopics may make the topic and refuse only to show its configs.
        if !row.changes || (row.key != 19 && answers.iter().all(is_refused)) {
            self.scenes = Some((stage, scenes));
        }
        let label = format!("{}, as {user}{how}", row.label);
        self.b.compare_trees(row.key, version, &label, answers.clone().map(|a| Some(trimmed(row.key, a))));
        let [kafka, _] = answers;
        kafka
    }

    fn row(&mut self, row: &Row) {
        let newest = *row.versions.end();
        if row.stage != Stage::Nothing {
            for user in USERS {
                // Metadata before version 4 would create the topic.
                for version in row.ends().into_iter().filter(|v| row.key != 3 || *v >= 4) {
                    self.ask(row, Stage::Nothing, user, version, ", absent");
                }
            }
        }
        for version in row.versions.clone() {
            self.ask(row, row.stage, USERS[0], version, "");
        }
        for user in &USERS[1..] {
            self.ask(row, row.stage, user, newest, "");
        }
        for trial in row.trials(TRIED) {
            set(self.b, &trial.acls, true);
            for version in row.ends() {
                let kafka = self.ask(row, row.stage, TRIED, version, &format!(" {}", trial.label));
                if !row.is_as_due(&kafka, trial.refusal) {
                    let last = self.b.done.last_mut().expect("the exchange");
                    last.label = format!("the table is wrong: {}", last.label);
                    last.difference = Some(format!("Kafka answers {kafka:?}"));
                }
            }
            set(self.b, &trial.acls, false);
        }
    }
}

pub fn run(b: &mut Both, tls: &Tls) {
    let names = || USERS.into_iter().chain([TRIED]);
    for side in b.sides() {
        names().for_each(|name| side.client.set_user(name, &password_of(name)).expect("a user"));
        Scene::named(0).built(&mut side.client, Stage::Transaction);
    }
    // Kafka's broker follows its controller in order, so after this it has the users, too.
    set(b, &fixed_acls(), true);
    let mut clients = BTreeMap::new();
    for name in names() {
        let mut both = b.sides().map(|side| stranger(side, tls));
        for client in &mut both {
            client.login(SCRAM_512, name, &password_of(name)).expect("a login");
        }
        clients.insert(name, both);
    }
    let mut users = Users { b, clients, scenes: None, number: 0 };
    rows().iter().for_each(|row| users.row(row));
}
