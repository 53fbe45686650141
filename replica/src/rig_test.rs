//! Three brokers with one partition, in temporary folders and on one thread. A test moves every message itself.

use crate::config::{PartitionConfig, Throttles};
use crate::fetcher::{Fetcher, Next};
use crate::full_test::Fillable;
use crate::partition::{Partition, Produced, Wake};
use crate::replicas::{Replicas, Settings};
use crate::session::Session;
use bytes::Bytes;
use metadata::{Broker, Command, Image};
use parking_lot::Mutex;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use protocol::message::k01_fetch::FetchResponse;
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use protocol::{Records, Uuid};
use rules::clock::Now;
use rules::cluster::boot;
use rules::cluster::moves::throttle::Throttled;
use rules::partition::Ack;
use rules::partition::producer::Origin;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::dir::{CheckpointTimer, LogDir};
use storage::machine::clean::CleanConfig;
use storage::{LogConfig, journal};

pub const ID: TopicPartition = TopicPartition { topic: TopicId(Uuid([7; 16])), partition: PartitionIndex(0) };

pub type Answer = Arc<Mutex<Option<Ack>>>;

pub struct Flags;

impl Wake for Flags {
    type Ack = Answer;
    type Fetch = Arc<AtomicBool>;

    fn acked(token: Answer, ack: Ack) {
        *token.lock() = Some(ack);
    }

    fn readable(token: &Arc<AtomicBool>) {
        token.store(true, Ordering::Relaxed);
    }
}

pub struct Connection {
    pub fetcher: Fetcher<Fillable, Flags>,
    pub session: Session<Fillable, Flags>,
    pub session_woken: Arc<AtomicBool>,
}

pub struct Cluster {
    pub image: Image,
    pub now: Now,
    pub nodes: BTreeMap<i32, Arc<Replicas<Fillable, Flags>>>,
    pub connections: BTreeMap<(i32, i32), Connection>,
    starts: u8,
    /// The Raft ids of brokers that have lost their first disk.
    new_disks: BTreeMap<i32, u64>,
    temp: tempfile::TempDir,
}

pub fn config(_: &metadata::Topic) -> PartitionConfig {
    PartitionConfig {
        log: LogConfig { segment_bytes: 1_000, ..LogConfig::default() },
        retention_ms: -1,
        retention_bytes: -1,
        local_retention_ms: -1,
        local_retention_bytes: -1,
        clean: Some(CleanConfig {
            min_dirty_permille: 0,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            delete_retention_ms: 0,
        }),
        flush_messages: i64::MAX,
        flush_ms: i64::MAX,
        // It must make no difference with several replicas.
        write_caching: true,
        throttled: Arc::new(Throttles { leaders: Throttled::parse("*"), followers: Throttled::parse("*") }),
    }
}

/// A record for each letter, which is its key; a capital one is the tombstone of the small one.
pub fn batch(mut b: BatchBuilder, keys: &str) -> Bytes {
    for key in keys.bytes() {
        let value = key.is_ascii_lowercase().then_some(&[0u8; 100][..]);
        b.push(NewRecord { key: Some(&[key.to_ascii_lowercase()]), value, ..NewRecord::default() });
    }
    b.finish().unwrap()
}

impl Cluster {
    /// Broker 1 leads, and all have the record "a".
    pub fn new() -> Cluster {
        let mut c = Cluster::of(3);
        c.put(1, "a");
        c.settle();
        c
    }

    /// So many brokers, each with an empty replica.
    pub fn of(brokers: i32) -> Cluster {
        let mut c = Cluster {
            image: Image::default(),
            now: Now::default(),
            nodes: BTreeMap::new(),
            connections: BTreeMap::new(),
            starts: 0,
            new_disks: BTreeMap::new(),
            temp: tempfile::tempdir().unwrap(),
        };
        (1..=brokers).for_each(|n| c.start(n));
        let assignment = vec![(1..=brokers).map(BrokerId).collect()];
        c.apply(Command::CreateTopic { name: "t".into(), id: ID.topic, assignment, configs: Vec::new() });
        c
    }

    pub fn apply(&mut self, command: Command) {
        metadata::machine::apply(&mut self.image, &command);
        let image = Arc::new(self.image.clone());
        self.nodes.values().for_each(|r| r.follow(self.now, &image, &config));
    }

    pub fn folder(&self, n: i32) -> PathBuf {
        self.temp.path().join(n.to_string()).join(ID.to_string())
    }

    /// Starts a broker, after killing it if it runs.
    pub fn start(&mut self, n: i32) {
        self.kill(n);
        self.starts += 1;
        let (id, incarnation) = (BrokerId(n), Uuid([self.starts; 16]));
        let dir =
            LogDir::open(Arc::default(), self.folder(n).parent().unwrap(), |why| panic!("{why}"), |_| {})
                .unwrap();
        dir.set_journal(journal::Settings { ahead: 8_192, ..journal::Settings::default() });
        let replicas = Arc::new(Replicas::new(id, incarnation, vec![Arc::new(dir)], Settings::default()));
        assert!(
            replicas.open(self.now, &Arc::new(self.image.clone()), &config).is_err(),
            "the image is too old"
        );
        let raft_node = self.new_disks.get(&n).copied().unwrap_or(n as u64);
        let broker = Broker { incarnation, raft_node, ..Broker::default() };
        self.apply(boot::register(&self.image, id, &broker));
        replicas.refuse_unknown(&self.image).unwrap();
        let found = replicas.open(self.now, &Arc::new(self.image.clone()), &config).unwrap();
        self.nodes.insert(n, replicas);
        self.apply(boot::ready(&self.image, id, self.image.brokers[&id].epoch, found));
    }

    /// Nobody notices.
    pub fn kill(&mut self, n: i32) {
        self.connections.retain(|(follower, leader), _| *follower != n && *leader != n);
        if let Some(replicas) = self.nodes.remove(&n) {
            replicas.dirs()[0].abandon();
        }
    }

    /// Kills a broker; its next start finds an empty disk.
    pub fn wipe(&mut self, n: i32) {
        self.kill(n);
        std::fs::remove_dir_all(self.temp.path().join(n.to_string())).unwrap();
        self.new_disks.insert(n, 100 + u64::from(self.starts));
    }

    pub fn fence(&mut self, n: i32) {
        self.apply(Command::FenceBroker { id: BrokerId(n), epoch: self.image.brokers[&BrokerId(n)].epoch });
    }

    pub fn unfence(&mut self, n: i32) {
        self.apply(Command::UnfenceBroker { id: BrokerId(n), epoch: self.image.brokers[&BrokerId(n)].epoch });
    }

    pub fn at(&self, n: i32) -> Arc<Partition<Fillable, Flags>> {
        self.nodes[&n].get(ID).unwrap()
    }

    /// Until the broker's next start.
    pub fn reconfigure(&self, n: i32, change: impl FnOnce(&mut PartitionConfig)) {
        let mut config = PartitionConfig::clone(&self.at(n).config.load());
        change(&mut config);
        self.at(n).config.store(Arc::new(config));
        self.at(n).configs_changed();
    }

    pub fn isr(&self) -> Vec<i32> {
        self.image.partition(ID).unwrap().isr.iter().map(|b| b.0).collect()
    }

    /// Does what waits for the threads of a broker's dir.
    pub fn disk(&self, n: i32) {
        let dir = &self.nodes[&n].dirs()[0];
        while !dir.queue.is_empty() {
            dir.step(&mut CheckpointTimer::default(), &|| Duration::ZERO, dir.queue.take());
        }
    }

    pub fn checkpoint(&self, n: i32) {
        self.nodes[&n].dirs()[0].checkpoint().unwrap();
    }

    /// With acks=all. The leader does not sync it yet.
    pub fn produce(&self, n: i32, batch: &[u8]) -> Answer {
        self.at(n).ready_or_wake(&Arc::default());
        self.disk(n);
        let (answer, h) = (Answer::default(), BatchHeader::read(batch).unwrap());
        if let Produced::Now(ack) =
            self.at(n).produce(self.now, batch, &h, Origin::CLIENT, true, || answer.clone()).unwrap()
        {
            *answer.lock() = Some(ack);
        }
        answer
    }

    pub fn put(&self, n: i32, keys: &str) -> Answer {
        self.produce(n, &batch(BatchBuilder::new(Codec::None), keys))
    }

    pub fn connection(&mut self, follower: i32, leader: i32) -> &mut Connection {
        self.connections.entry((follower, leader)).or_insert_with(|| {
            let session_woken = Arc::new(AtomicBool::new(false));
            Connection {
                fetcher: Fetcher::new(self.nodes[&follower].clone(), BrokerId(leader), Arc::default()),
                session: Session::new(self.nodes[&leader].clone(), BrokerId(follower), session_woken.clone()),
                session_woken,
            }
        })
    }

    /// Sends the follower's next request, if it has one, and returns the leader's response, if that has one.
    pub fn ask(&mut self, follower: i32, leader: i32) -> Option<FetchResponse> {
        let now = self.now;
        let c = self.connection(follower, leader);
        if let Next::Send(request) = c.fetcher.request(now) {
            c.session.begin(now, &request).unwrap();
        }
        c.session.poll(now).map(|served| served.inline())
    }

    pub fn deliver(&mut self, follower: i32, leader: i32, response: &FetchResponse) {
        let (now, mut response) = (self.now, response.clone());
        let fetcher = &mut self.connection(follower, leader).fetcher;
        // As `direct_receive` does.
        for p in response.responses.iter_mut().flat_map(|t| &mut t.partitions) {
            let records = p.records.as_ref().map(Records::bytes).unwrap_or_default();
            if let Some(mut buffer) = fetcher.buffer(ID, records.len()) {
                buffer.as_mut().copy_from_slice(&records);
                p.records = Some(Records::Bytes(Bytes::from_owner(buffer)));
            }
        }
        fetcher.apply(now, &response).unwrap();
    }

    /// One round trip, without the follower's sync.
    pub fn fetch(&mut self, follower: i32, leader: i32) {
        if let Some(response) = self.ask(follower, leader) {
            self.deliver(follower, leader, &response);
        }
    }

    /// Round trips with syncs, while no time passes.
    pub fn catch_up(&mut self, follower: i32, leader: i32) {
        self.disk(leader);
        for _ in 0..12 {
            self.fetch(follower, leader);
            self.disk(follower);
        }
    }

    /// What a broker proposes after so much more time.
    pub fn tick(&mut self, n: i32, ms: i64) -> Vec<Command> {
        self.now = Now { mono_ms: self.now.mono_ms + ms, wall_ms: self.now.wall_ms + ms };
        self.nodes[&n].tick(self.now, Some(self.now.mono_ms))
    }

    /// Some seconds in which everything works that runs.
    pub fn settle(&mut self) {
        let running: Vec<i32> = self.nodes.keys().copied().collect();
        for n in running.repeat(6) {
            for leader in self.nodes[&n].leaders().iter().filter(|l| running.contains(&l.0)) {
                self.catch_up(n, leader.0);
            }
            self.tick(n, 200).into_iter().for_each(|command| self.apply(command));
        }
    }

    pub fn batches(&self, n: i32) -> Vec<Bytes> {
        let (p, mut out) = (self.at(n), Vec::new());
        let mut at = p.ends().log_start;
        while let Some(b) = p.reader().batch_at(at, p.ends().log_end).unwrap() {
            at = b.header.next_offset();
            out.push(b.bytes);
        }
        out
    }

    /// After some seconds all three are in sync and have the same log, which is committed up to `end`.
    #[track_caller]
    pub fn converges_at(&mut self, end: i64) {
        self.settle();
        for n in 1..=3 {
            assert_eq!(
                (self.at(n).why_offline(), self.at(n).ends().high_watermark),
                (None, end),
                "broker {n}"
            );
            assert_eq!(
                (self.at(n).ends(), self.batches(n)),
                (self.at(1).ends(), self.batches(1)),
                "broker {n}"
            );
        }
        assert_eq!(self.isr(), [1, 2, 3]);
    }
}
