//! `lipno secure`, `lipno user` and `lipno acl`, as an operator runs them.

use lipno_tests::client::Client;
use lipno_tests::secure::{Acl, On, Op, PLAIN, SCRAM_256, SCRAM_512, Secured, program, tls};
use lipno_tests::wait::until;
use std::io::{Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Runs `lipno` in a folder: stdout, or stderr if it fails.
fn run(dir: &Path, line: &str, stdin: &str) -> Result<String, String> {
    let mut input = tempfile::tempfile().unwrap();
    input.write_all(stdin.as_bytes()).and_then(|()| input.rewind()).unwrap();
    let out = Command::new(program())
        .args(line.split(' '))
        .current_dir(dir)
        .env_clear()
        .stdin(input)
        .output()
        .unwrap();
    let text = |raw| String::from_utf8(raw).unwrap();
    if out.status.success() { Ok(text(out.stdout)) } else { Err(text(out.stderr)) }
}

/// Runs a command for this broker.
pub fn lipno(s: &Secured, line: &str) -> Result<String, String> {
    run(&s.spec.data, &format!("{line} --data-dir ."), "")
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

fn read(dir: &Path, name: &str) -> String {
    std::fs::read_to_string(dir.join(name)).unwrap()
}

/// Starts the broker that `lipno secure` has written into this folder.
fn start_in(dir: &Path) -> Secured {
    let mut s = Secured::planned(&[]);
    s.spec.sets = vec!["lake.mode=off".into()];
    s.spec.data = dir.join("data");
    s.spec.env.push(("LIPNO_CONFIG", dir.join("lipno.toml").into()));
    s.run().unwrap();
    s
}

#[test]
fn secure_makes_a_cluster_and_renews_its_certificates() {
    let temp = tempfile::tempdir().unwrap();
    let (here, out) = (temp.path(), temp.path().join("lipno-secure"));
    let secure =
        |host| run(here, &format!("secure --host {host} --port 0 --http-port 0 --peer-port 0"), "").unwrap();
    let said = secure("127.0.0.1");
    let password = read(&out, "users.properties").trim().replace("admin=", "");
    assert!(!said.contains(&password) && read(&out, "client.properties").contains(&password));
    for name in [
        "ca.key",
        "broker.pem",
        "users.properties",
        "client.properties",
        "librdkafka.properties",
        "cluster.secret",
    ] {
        assert_eq!(mode(&out.join(name)), 0o600, "{name}");
    }
    let ca = read(&out, "ca.pem");
    let stranger = |s: &Secured| Client::connect(s.addresses[0]).encrypt(&tls(&ca, None)).unwrap();
    let first = start_in(&out);
    assert!(!stranger(&first).is_served());
    assert!(!first.log().contains("configs: without") && !first.log().contains("other machines"));
    assert_eq!(["data/raft", "data/logs", "data/lake"].map(|dir| mode(&out.join(dir))), [0o700; 3]);
    assert!(run(here, "--config lipno-secure/lipno.toml user list", "").unwrap().contains("super user"));
    run(here, "--config lipno-secure/lipno.toml health", "").unwrap();

    secure("127.0.0.2");
    let second = start_in(&out.join("127.0.0.2"));
    assert!(!out.join("127.0.0.2/ca.key").exists());
    let mut admin = stranger(&second);
    admin.login(SCRAM_512, "admin", &password).unwrap();
    until("two brokers", || admin.metadata(None).unwrap().brokers.len() == 2);

    let shown = |s| stranger(s).tls.as_ref().unwrap().peer_certificates().unwrap()[0].to_vec();
    let old = [&first, &second].map(|s| (s, shown(s)));
    run(here, "secure --renew", "").unwrap();
    for (s, old) in old {
        s.hang_up();
        until("the new certificate", || shown(s) != old);
    }
    assert!(admin.is_served());
}

#[test]
fn secure_replaces_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let secure = |rest: &str| run(temp.path(), &format!("secure {rest}"), "");
    std::fs::write(temp.path().join("lipno.toml"), "mine").unwrap();
    assert!(secure("--host one.invalid --out .").unwrap_err().contains("lipno.toml exists"));
    assert_eq!(temp.path().read_dir().unwrap().count(), 1);
    for made in ["--host one.invalid", "--host two.invalid", "--client app", "--host one.invalid --out other"]
    {
        secure(made).unwrap();
    }
    assert!(read(temp.path(), "lipno-secure/two.invalid/lipno.toml").contains("join = \"one.invalid:9192\""));
    std::fs::copy(temp.path().join("lipno-secure/ca.key"), temp.path().join("other/ca.key")).unwrap();
    for (rest, word) in [
        ("--host ONE.invalid --port 9094", "--renew"),
        ("--host two.invalid", "--renew"),
        ("--client app", "exists"),
        ("--host three.invalid --out lipno-secure/two.invalid", "ca.key"),
        ("--renew --out other", "not a pair"),
        ("--host one.invalid:9094", "without a port"),
        ("--host 0.0.0.0", "clients connect to"),
        ("--host ../a", "host name"),
        ("--client ../a", "letters"),
    ] {
        let why = secure(rest).unwrap_err();
        assert!(why.contains(word), "{rest}: {why}");
    }
}

#[test]
fn users_are_added_changed_and_deleted() {
    let s = Secured::start(&[]);
    let made = lipno(&s, "user add alice").unwrap();
    for mechanism in [PLAIN, SCRAM_256, SCRAM_512] {
        s.stranger().login(mechanism, "alice", made.trim()).unwrap();
    }
    assert!(lipno(&s, "user add alice").unwrap_err().contains("exists"));
    assert!(lipno(&s, "user password alcie").unwrap_err().contains("no user"));
    assert!(lipno(&s, "user password alice --password-file -").unwrap_err().contains("one line"));
    run(s.dir.path(), "--data-dir data user password alice", "correct horse\r\n").unwrap();
    s.stranger().login(SCRAM_512, "alice", "correct horse").unwrap();
    assert!(s.stranger().login(SCRAM_256, "alice", made.trim()).is_err());
    assert_eq!(lipno(&s, "user list").unwrap(), "alice\tSCRAM-SHA-256,SCRAM-SHA-512\n");
    lipno(&s, "user delete alice").unwrap();
    assert!(s.stranger().login(PLAIN, "alice", "correct horse").is_err());
    assert_eq!(lipno(&s, "user list --json").unwrap(), "{\"users\":[]}\n");
    let audit = || std::fs::read_to_string(s.spec.data.join("audit/audit.jsonl")).unwrap_or_default();
    until("three changes in the audit log", || audit().matches("admin.sock").count() == 3);
    assert!(!(s.log() + &audit()).contains("horse"));
}

#[test]
fn the_socket_is_the_way_back_in() {
    let s = Secured::start(&["super.users=User:gone"]);
    let deny = "--deny-principal User:* --cluster";
    lipno(&s, "acl add --allow-principal User:ANONYMOUS --operation ALTER --cluster").unwrap();
    lipno(&s, &format!("acl add {deny}")).unwrap();
    assert!(s.admin().acls().is_err());
    lipno(&s, &format!("acl remove {deny}")).unwrap();
    assert_eq!(s.admin().acls().unwrap(), [Acl::allow("ANONYMOUS", Op::Alter, On::Cluster)]);
    assert!(lipno(&s, &format!("acl remove {deny}")).unwrap_err().contains("no such ACL"));
}

#[test]
fn acls_take_the_flags_of_kafka_acls() {
    let s = Secured::start(&[]);
    let add = |rest: &str| lipno(&s, &format!("acl add --allow-principal User:a {rest}"));
    for (rest, word) in [
        ("--operation Read", "name a --topic"),
        ("--consumer --topic t", "--group"),
        ("--topic t --operation Reed", "one of"),
        ("--topic orders-*", "prefixed"),
        ("--topic a,b", "repeat --topic"),
        ("--cluster --operation Write", "all topics"),
        ("--topic t --allow-host 10.0.0.0/8", "one IP address"),
        ("--topic t --deny-host 10.0.0.1", "--deny-principal"),
        ("--topic t --deny-principal bob", "User:bob"),
    ] {
        let why = add(rest).unwrap_err();
        assert!(why.contains(word), "{rest}: {why}");
    }
    add("--consumer --topic t --group g --resource-pattern-type PREFIXED").unwrap();
    add("--producer --topic u --allow-host ::1").unwrap();
    let reads = [(Op::Read, On::Topic("t")), (Op::Describe, On::Topic("t")), (Op::Read, On::Group("g"))];
    let reads = reads.map(|(op, on)| Acl::allow("a", op, on).prefixed());
    let writes =
        [Op::Write, Op::Describe, Op::Create].map(|op| Acl::allow("a", op, On::Topic("u")).at_host("::1"));
    let all = s.admin().acls().unwrap();
    assert!(all.len() == 6 && reads.iter().chain(&writes).all(|acl| all.contains(acl)), "{all:?}");
    let listed = ["", " --topic trips", " --principal User:b"]
        .map(|rest| lipno(&s, &format!("acl list{rest}")).unwrap().lines().count());
    assert_eq!(listed, [6, 2, 0]);
}

#[test]
fn the_socket_bears_a_long_path_a_crash_and_a_taken_name() {
    let mut s = Secured::planned(&[]);
    s.spec.data = s.path(&"d".repeat(200));
    let socket = s.spec.data.join("admin.sock");
    s.run().unwrap();
    assert_eq!(mode(&socket), 0o600);
    assert!(s.spec.start_and_wait().is_err(), "the folder is in use");
    lipno(&s, "user add alice").unwrap();
    s.kill();
    assert!(lipno(&s, "user list").unwrap_err().contains("must be running"));
    s.run().unwrap();
    assert!(lipno(&s, "user list").unwrap().starts_with("alice"));
    s.stop();
    std::fs::create_dir(&socket).expect("a stop removes the socket");
    s.run().unwrap();
    assert!(s.log().contains("cannot reach this broker") && s.admin().is_served());
}

#[test]
fn a_broker_without_logins_takes_commands_but_has_no_socket_file() {
    let s = Secured::start(&["listeners=PLAINTEXT://127.0.0.1:0"]);
    lipno(&s, "user add alice").unwrap();
    assert!(lipno(&s, "user list").unwrap().starts_with("alice"));
    assert!(!s.spec.data.join("admin.sock").exists());
}
