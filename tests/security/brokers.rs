//! Several brokers with logins and ACLs. Their listeners for clients are SASL_PLAINTEXT, and `admin` is a super user.

use lipno_tests::client::{CallError, Client};
use lipno_tests::harness::cluster::Cluster;
use lipno_tests::harness::process::Spec;
use lipno_tests::harness::router::PATIENCE;
use lipno_tests::harness::wait;
use lipno_tests::secure::{SCRAM_512, password_of, program};
use protocol::message::k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use std::io::Write;
use std::path::PathBuf;

pub const ALL: [i32; 3] = [1, 2, 3];
const LOG_LINES_SHOWN: usize = 20;
const SETS: &[&str] = &[
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
    // The harness asks for the status over HTTP without a login.
    "super.users=User:admin;User:ANONYMOUS",
    "http.login.required=false",
    "connection.failed.authentication.delay.ms=0",
    "lake.mode=off",
];

/// Waits until `look` succeeds.
#[track_caller]
pub fn eventually<T>(what: &str, look: impl FnMut() -> Result<T, String>) -> T {
    wait::settled(what, PATIENCE, look).unwrap()
}

pub struct Brokers {
    pub cluster: Cluster,
    dir: tempfile::TempDir,
}

impl Brokers {
    /// None is started. Only the first one's configs have `admin`'s password.
    pub fn planned(count: i32, sets: &[&str]) -> Brokers {
        let mut b = Brokers { cluster: Cluster::default(), dir: tempfile::tempdir().unwrap() };
        (0..count).for_each(|n| b.add(n + 1, sets));
        let users = b.write("users", &format!("admin={}\n", password_of("admin")));
        b.set(1, &format!("bootstrap.user.file={}", users.display()));
        b
    }

    /// Plans the next broker.
    pub fn add(&mut self, id: i32, sets: &[&str]) {
        let data = self.dir.path().join(id.to_string());
        let spec = Spec::new(&program(), &data, &data.with_extension("log"));
        assert_eq!(
            self.cluster.add(SETS.iter().chain(sets).fold(spec, |spec, set| spec.set(*set)), None),
            Ok(id)
        );
    }

    /// Counts from the broker's next start on.
    pub fn set(&mut self, id: i32, key_value: &str) {
        self.cluster[id].spec = self.cluster[id].spec.clone().set(key_value);
    }

    /// Replaces a private file in one step.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let (mut file, path) =
            (tempfile::NamedTempFile::new_in(&self.dir).unwrap(), self.dir.path().join(name));
        file.write_all(text.as_bytes()).unwrap();
        file.persist(&path).unwrap();
        path
    }

    /// Starts whichever of the first three is down, and waits until the cluster is whole.
    #[track_caller]
    pub fn heal(&mut self) {
        self.cluster.start(&ALL).unwrap();
        self.cluster.whole().unwrap();
    }

    pub fn try_login(&self, id: i32, user: &str) -> Result<Client, CallError> {
        let mut client = Client::open(self.cluster[id].ports.kafka, PATIENCE)?;
        client.login(SCRAM_512, user, &password_of(user))?;
        Ok(client)
    }

    /// Waits until the broker knows the user.
    #[track_caller]
    pub fn login(&self, id: i32, user: &str) -> Client {
        eventually("a login", || self.try_login(id, user).map_err(|e| e.to_string()))
    }

    /// Repeats a conversation of `admin` with these brokers in turn until it succeeds.
    #[track_caller]
    pub fn insist<T>(&self, ids: &[i32], mut f: impl FnMut(&mut Client) -> Result<T, CallError>) -> T {
        let mut turns = ids.iter().cycle();
        eventually("an answer", || {
            let client = self.try_login(*turns.next().unwrap(), "admin");
            client.and_then(|mut client| f(&mut client)).map_err(|e| e.to_string())
        })
    }

    /// Waits until the running broker has logged these words.
    #[track_caller]
    pub fn says(&mut self, id: i32, words: &str) {
        let process = self.cluster.process(id).unwrap();
        eventually(words, || if process.words().contains(words) { Ok(()) } else { Err(process.log_end()) });
    }

    /// Changes a config of `topic` until every running broker has replaced its metadata's log by a snapshot.
    pub fn force_snapshot(&self, topic: &str) {
        let up = self.cluster.up();
        let mut client = self.login(up[0], "admin");
        let is_made = (0..5_000).any(|n| {
            let value = Some(format!("{}{n}:1", "0".repeat(30_000)).into());
            let name = "leader.replication.throttled.replicas".into();
            let configs = vec![AlterableConfig { name, config_operation: 0, value }];
            let resources =
                vec![AlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs }];
            // One that fails during an election only costs a turn.
            let _: IncrementalAlterConfigsResponse =
                client.call(44, 1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
            up.iter().all(|id| {
                self.cluster[*id].spec.data.join("raft/snapshot").metadata().is_ok_and(|m| m.len() > 30_000)
            })
        });
        assert!(is_made);
    }
}

impl Drop for Brokers {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return self.cluster.all_live().unwrap();
        }
        for log in self.cluster.logs() {
            let text = std::fs::read_to_string(log).unwrap_or_else(|e| e.to_string());
            let lines: Vec<&str> = text.lines().collect();
            eprintln!(
                "-- {}\n{}",
                log.display(),
                lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
            );
        }
    }
}
