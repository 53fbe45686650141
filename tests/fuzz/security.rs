//! What strangers send before their login, and the files and configs that security reads.

use crate::allocator::capped;
use crate::mutate::mutate;
use crate::{Input, Target};
use lipno_broker::config::first_users::FirstUsers;
use lipno_broker::security::names::{Mapping, printed};
use lipno_sim::rng::Rng;
use lipno_tests::secure::{SCRAM_256, Scram};
use lipno_tests::wire::files::unhex;
use metadata::machine::users::{AlterUsers, Hash, Key, UserChange, Users, alter};
use rules::security::login::{Login, Mechanism, Offer, Step, scram};
use std::sync::LazyLock;

pub fn targets() -> Vec<Target> {
    vec![
        Target { name: "sasl_tokens", executions: 20_000, make: make_token, run: run_token },
        Target { name: "jaas", executions: 5_000, make: make_jaas, run: run_jaas },
        Target { name: "subjects", executions: 20_000, make: make_subject, run: run_subject },
        Target { name: "mapping_rules", executions: 2_000, make: make_rules, run: run_rules },
    ]
}

pub fn damaged(rng: &mut Rng, label: &str, mut bytes: Vec<u8>) -> Input {
    mutate(rng, &mut bytes);
    Input { label: label.to_string(), bytes }
}

/// Random bytes seldom mean anything to a parser of text, so half of the inputs get its own signs instead.
pub fn damaged_text(rng: &mut Rng, label: &str, text: &str, signs: &str) -> Input {
    if rng.one_in(2) {
        return damaged(rng, label, text.into());
    }
    let (mut chars, signs): (Vec<char>, Vec<char>) = (text.chars().collect(), signs.chars().collect());
    for _ in 0..1 + rng.index(3) {
        let at = rng.index(chars.len());
        chars.splice(at..at + rng.index(2), rng.pick(&signs).copied());
    }
    Input { label: label.to_string(), bytes: String::from_iter(chars).into_bytes() }
}

/// The first column of a file that Java wrote.
fn samples(lines: &str) -> Vec<String> {
    lines
        .lines()
        .map(|l| serde_json::from_str::<Vec<Option<String>>>(l).unwrap().remove(0).unwrap())
        .collect()
}

/// One user, and the two messages with which it logs in if the server's nonce is "server".
static GOOD: LazyLock<(Users, [String; 2])> = LazyLock::new(|| {
    let credential = scram::of_password(Hash::Sha256, 1, b"salt", b"secret");
    let (mut users, changes) = (Users::default(), vec![UserChange::Set { name: "a,b".into(), credential }]);
    alter(&mut users, &AlterUsers { key: Key(vec![1]), changes });
    let mut client = Scram::new(SCRAM_256, "a,b", "secret");
    (client.header, client.nonce) = ("n,a=a=2Cb,".into(), "client".into());
    (users, [client.first(), client.last("r=clientserver,s=c2FsdA==,i=1").0])
});

fn make_token(rng: &mut Rng) -> Input {
    let [first, last] = &GOOD.1;
    let (label, text) = [("plain", "a,b\0a,b\0secret"), ("first", first), ("last", last)][rng.index(3)];
    damaged_text(rng, label, text, ",=\0anyrpc2C3Dž")
}

/// The good messages log in, and no others.
fn run_token(input: &Input) -> Result<(), String> {
    let (users, good) = &*GOOD;
    let good = good.each_ref().map(String::as_bytes);
    let mut tokens = good;
    tokens[usize::from(input.label == "last")] = &input.bytes;
    let mechanism = if input.label == "plain" { Mechanism::Plain } else { Mechanism::Scram(Hash::Sha256) };
    let mut login = Login::new(vec![Offer { mechanism, session_ms: 0 }]);
    login.handshake(mechanism.name(), 1).unwrap();
    let steps = capped(64 << 10, || tokens.map(|token| login.token(token, users, "server", 0)))?;
    assert_eq!(matches!(steps, [_, Step::Open { .. }]), tokens == good);
    assert_eq!(login.route(3, || 0).is_ok(), tokens == good);
    Ok(())
}

fn make_jaas(rng: &mut Rng) -> Input {
    let text = "KafkaServer { // a\n org.apache.kafka.common.security.plain.PlainLoginModule required /* b */ \
        user_a=\"hunter2\\101\" \\\n 'user_b'=hunter2 user_c=\"${hunter2}${{x}}${/}\"; };";
    damaged_text(rng, "file", text, "\"'\\/*;={}$ \n7ž")
}

fn run_jaas(input: &Input) -> Result<(), String> {
    let first = FirstUsers {
        jaas_file: Some("file".into()),
        file_listeners: vec!["A".into()],
        ..FirstUsers::default()
    };
    let chosen = capped(2 << 20, || first.choose(Some(&String::from_utf8_lossy(&input.bytes)), Vec::new()))?;
    // Messages name users and sections, and a damaged text may have made the password a part of such a name.
    let is_named = |fault: &&String| fault.contains("password of '") || fault.contains("twice");
    chosen
        .faults
        .iter()
        .filter(|fault| !is_named(fault))
        .find(|fault| fault.contains("hunter2"))
        .cloned()
        .map_or(Ok(()), Err)
}

fn make_subject(rng: &mut Rng) -> Input {
    static ALL: LazyLock<Vec<String>> =
        LazyLock::new(|| samples(include_str!("../security/names/subjects.jsonl")));
    let name = unhex(&ALL[rng.index(ALL.len())]);
    damaged(rng, "name", name)
}

fn run_subject(input: &Input) -> Result<(), String> {
    capped(4096 + 32 * input.bytes.len(), || drop(printed(&input.bytes)))
}

fn make_rules(rng: &mut Rng) -> Input {
    static ALL: LazyLock<Vec<String>> =
        LazyLock::new(|| samples(include_str!("../security/names/mapped.jsonl")));
    let rules = &ALL[rng.index(ALL.len())];
    damaged_text(rng, "rules", rules, "\\/,$(){}[]*+?|019QEpž")
}

fn run_rules(input: &Input) -> Result<(), String> {
    let text = String::from_utf8_lossy(&input.bytes);
    let name = capped(64 << 20, || Mapping::parse(&text)?.apply("CN=Žofie\\, 😀,OU=Service"))?;
    name.ok().filter(|name| name.len() > 1024).map_or(Ok(()), Err)
}
