//! The world of `sim_test`: real `Metadata`, each on its own thread, over links in memory and simulated disks.
//!
//! Time is real, so a seed repeats the faults but not the order of events. Always checked: images of one version are equal,
//! and a proposer's listener has had its change. `settle` checks that none was lost, doubled or applied against its answer.

use crate::disk::SimDisk;
use crate::folder::{Folder, OnDisk};
use crate::peers::wire::{Acceptor, Dialer, Socket, Stream, Wire, pause};
use crate::types::Boxed;
use crate::*;
use metadata::{Command, Image, Resource};
use parking_lot::Mutex;
use protocol::ids::{BrokerId, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::Disk;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};

pub const DIR: &str = "/raft";

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[derive(Default)]
pub struct Shared {
    ports: Mutex<BTreeMap<String, (usize, mpsc::Sender<Wire>)>>,
    /// Bytes from the first machine to the second are held back.
    pub cuts: Mutex<BTreeSet<(usize, usize)>>,
    pub delay_ms: AtomicU64,
    /// A connection breaks when it has bytes to deliver and this has changed since it was made.
    pub resets: AtomicU64,
    pub founded: Mutex<BTreeSet<String>>,
    numbers: AtomicU64,
    sums: Mutex<BTreeMap<(String, u64), BTreeSet<u32>>>,
    /// Whether each change must be there, if that is known.
    changes: Mutex<BTreeMap<Resource, Option<bool>>>,
}

impl Shared {
    fn number(&self) -> u64 {
        rng::Rng::new(self.numbers.fetch_add(1, Ordering::Relaxed)).next()
    }

    fn uuid(&self) -> Uuid {
        Uuid(u128::from(self.number()).to_le_bytes())
    }

    /// Proposes a change that would show if it were applied twice.
    async fn write(&self, m: &Metadata) -> Option<bool> {
        let key = Resource::Group(self.number().to_string());
        let changes = vec![("k".into(), Some("v".into()))];
        let set = Command::AlterConfigs { resource: key.clone(), topic: None, changes };
        let is_applied =
            match m.propose(Command::Many(vec![set, Command::AllocateProducerIds { count: 1 }])).await {
                Ok(_) => Some(true),
                Err(MetadataError::NotLeader) => Some(false),
                Err(_) => None,
            };
        assert!(is_applied != Some(true) || m.images().borrow().configs.get(&key).is_some());
        self.changes.lock().insert(key, is_applied);
        is_applied
    }
}

impl Stream for DuplexStream {
    fn into_socket(self: Box<Self>) -> io::Result<Socket> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Acceptor for mpsc::Receiver<Wire> {
    fn next(&mut self) -> Boxed<'_, io::Result<Wire>> {
        Box::pin(async { self.recv().await.ok_or(io::ErrorKind::NotConnected.into()) })
    }
}

struct Cable(Arc<Shared>, usize);

async fn carry(
    s: &Shared,
    way: (usize, usize),
    mut from: ReadHalf<DuplexStream>,
    mut to: WriteHalf<DuplexStream>,
) {
    let (mut bytes, resets) = (vec![0; 64 << 10], s.resets.load(Ordering::Relaxed));
    loop {
        let n = from.read(&mut bytes).await.unwrap_or(0);
        if let ms @ 1.. = s.delay_ms.load(Ordering::Relaxed) {
            pause(ms).await;
        }
        while s.cuts.lock().contains(&way) {
            pause(20).await;
        }
        if n == 0 || resets != s.resets.load(Ordering::Relaxed) || to.write_all(&bytes[..n]).await.is_err() {
            return to.shutdown().await.unwrap();
        }
    }
}

impl Dialer for Cable {
    fn dial<'a>(&'a self, address: &'a str) -> Boxed<'a, io::Result<Wire>> {
        Box::pin(async move {
            let (s, from) = (self.0.clone(), self.1);
            let (to, port) = s.ports.lock().get(address).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
            let ((here, near), (far, there)) = (tokio::io::duplex(64 << 10), tokio::io::duplex(64 << 10));
            port.try_send(Box::new(there)).map_err(|_| io::ErrorKind::ConnectionRefused)?;
            let (near, far) = (tokio::io::split(near), tokio::io::split(far));
            tokio::spawn(async move {
                tokio::join!(carry(&s, (from, to), near.0, far.1), carry(&s, (to, from), far.0, near.1))
            });
            Ok(Box::new(here) as Wire)
        })
    }
}

/// A machine's config.
#[derive(Clone, Default)]
pub struct Setup {
    pub address: String,
    pub broker: Option<BrokerId>,
    pub secret: Vec<u8>,
    pub join: Vec<String>,
    pub voters: Vec<(BrokerId, String)>,
    pub times: Times,
    /// It proposes changes all the time.
    pub is_busy: bool,
}

/// `None` while it starts; an error says why it has ended.
type Status = Arc<Mutex<Option<Result<Metadata, String>>>>;

pub struct Machine {
    pub setup: Setup,
    pub disk: Arc<SimDisk>,
    status: Status,
    process: Option<(oneshot::Sender<()>, std::thread::JoinHandle<()>)>,
}

/// Stands for the broker's meta file: cluster, `node.id` and directory.
pub fn meta_of(disk: &SimDisk) -> Option<(String, BrokerId, Uuid)> {
    Some(serde_json::from_slice(&disk.content(&Path::new(DIR).join("meta"))?).unwrap())
}

async fn boot(
    s: &Arc<Shared>,
    n: usize,
    setup: Setup,
    disk: Arc<SimDisk>,
) -> Result<Metadata, MetadataError> {
    let Setup { address, broker, secret, join, voters, times, .. } = setup;
    let listen = || {
        let (port, socket) = mpsc::channel::<Wire>(64);
        s.ports.lock().insert(address.clone(), (n, port));
        Some(Box::new(socket) as Box<dyn Acceptor>)
    };
    let port = PeerPort { advertised: address.clone(), secret, join, voters, ..PeerPort::default() };
    let (cable, incarnation) = (Cable(s.clone(), n), s.uuid());
    if meta_of(&disk).is_none() {
        let (folder, directory_id) = (OnDisk(&*disk, DIR.into()), s.uuid());
        let newcomer = Newcomer {
            directory_id,
            incarnation,
            broker,
            level: metadata::LEVEL,
            cluster_id: None,
            waits_for: Arc::default(),
        };
        let meta = match discovery::meet_over(&folder, &cable, listen(), &port, newcomer).await? {
            Met::Founder => (s.number().to_string(), broker.unwrap_or(BrokerId(1)), directory_id),
            Met::Joined { cluster_id, broker, directory_id } => (cluster_id, broker, directory_id),
        };
        folder.replace("meta", &serde_json::to_vec(&meta).unwrap()).map_err(MetadataError::fatal)?;
    }
    let (cluster_id, broker, directory_id) = meta_of(&disk).unwrap();
    s.founded.lock().insert(cluster_id.clone());
    let (seen, id) = (s.clone(), cluster_id.clone());
    let listener = Arc::new(move |image: &Arc<Image>| {
        let sum = image.checksum();
        seen.sums.lock().entry((id.clone(), image.version)).or_default().insert(sum);
    });
    let start = Start { disk, dir: DIR.into(), raft_node: raft_node(directory_id), listener, may_form: true };
    let cluster = Cluster { port, cluster_id, broker, incarnation, times, waits_for: Arc::default() };
    start::start(start.open()?, cluster, Arc::new(cable), listen()).await
}

async fn live(s: Arc<Shared>, n: usize, setup: Setup, disk: Arc<SimDisk>, status: &Status) -> String {
    let m = match boot(&s, n, setup.clone(), disk).await {
        Ok(m) => m,
        Err(e) => return e.to_string(),
    };
    *status.lock() = Some(Ok(m.clone()));
    loop {
        tokio::select! {
            why = m.failed() => return why,
            _ = s.write(&m), if setup.is_busy => pause(100).await,
        }
    }
}

pub fn empty_disk() -> Arc<SimDisk> {
    let disk = SimDisk::new(1);
    disk.create_dir(Path::new(DIR)).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    Arc::new(disk)
}

pub fn copy_of(disk: &SimDisk) -> Arc<SimDisk> {
    let copy = empty_disk();
    for name in ["log", "snapshot", "meta", "joined"] {
        if let Some(content) = disk.content(&Path::new(DIR).join(name)) {
            OnDisk(&*copy, DIR.into()).replace(name, &content).unwrap();
        }
    }
    copy
}

pub struct World {
    pub shared: Arc<Shared>,
    pub machines: Vec<Machine>,
    pub runtime: tokio::runtime::Runtime,
}

impl World {
    /// Machines that do not run yet; all but the first join the first.
    pub fn new(seed: u64, size: usize) -> World {
        let shared = Arc::new(Shared { numbers: AtomicU64::new(seed << 32), ..Shared::default() });
        let machine = |n| {
            let join = Vec::from_iter((n > 0).then(|| "m0".to_string()));
            let setup = Setup { address: format!("m{n}"), join, ..Setup::default() };
            Machine { setup, disk: empty_disk(), status: Status::default(), process: None }
        };
        World { shared, machines: (0..size).map(machine).collect(), runtime: runtime() }
    }

    /// The same with a list of all as voters instead.
    pub fn listed(seed: u64, size: usize) -> World {
        let mut w = World::new(seed, size);
        let voters: Vec<_> = (0..size).map(|n| (BrokerId(n as i32), format!("m{n}"))).collect();
        for (m, (id, _)) in w.machines.iter_mut().zip(&voters) {
            (m.setup.broker, m.setup.join, m.setup.voters) = (Some(*id), Vec::new(), voters.clone());
        }
        w
    }

    /// Starts those of the first `size` machines that do not run, and settles.
    pub fn run(&mut self, size: usize) {
        (0..size).for_each(|n| self.start(n));
        self.settle();
    }

    pub fn start(&mut self, n: usize) {
        let m = &mut self.machines[n];
        if m.process.is_some() {
            return;
        }
        let (s, setup, disk, status) =
            (self.shared.clone(), m.setup.clone(), m.disk.clone(), m.status.clone());
        let (kill, killed) = oneshot::channel();
        let process = async move {
            tokio::select! {
                why = live(s, n, setup, disk, &status) => *status.lock() = Some(Err(why)),
                _ = killed => {}
            }
        };
        m.process = Some((kill, std::thread::spawn(move || runtime().block_on(process))));
    }

    /// Cuts the machine's power.
    pub fn kill(&mut self, n: usize) {
        let Some((kill, thread)) = self.machines[n].process.take() else { return };
        let ended = self.end_of(n).filter(|_| !self.machines[n].disk.is_crashed());
        assert_eq!(ended, None, "machine {n} had ended by itself");
        self.machines[n].disk.stop();
        drop(kill);
        thread.join().unwrap();
        *self.machines[n].status.lock() = None;
        self.until("its threads let go of the disk", |w| Arc::strong_count(&w.machines[n].disk) == 1);
        self.machines[n].disk = Arc::new(self.machines[n].disk.crash(self.shared.number()));
    }

    pub fn pause(&self, ms: u64) {
        self.runtime.block_on(pause(ms));
    }

    pub fn until(&mut self, what: &str, mut is_so: impl FnMut(&mut World) -> bool) {
        let began = tokio::time::Instant::now();
        while !is_so(self) {
            let state = |n| format!("{n}: {:?} {:?}\n", self.end_of(n), self.metadata(n).map(|m| m.quorum()));
            assert!(
                began.elapsed().as_secs() < 60,
                "never: {what}\n{}",
                String::from_iter((0..self.machines.len()).map(state))
            );
            self.pause(10);
        }
    }

    pub fn metadata(&self, n: usize) -> Option<Metadata> {
        self.machines[n].status.lock().clone()?.ok()
    }

    fn end_of(&self, n: usize) -> Option<String> {
        self.machines[n].status.lock().clone()?.err()
    }

    /// Starts a machine that must end with these words.
    pub fn assert_refused(&mut self, n: usize, words: &str) {
        self.start(n);
        self.until("it ends", |w| w.end_of(n).is_some());
        assert!(self.end_of(n).unwrap().contains(words), "{:?}", self.end_of(n));
        self.machines[n].disk.stop();
        self.kill(n);
    }

    /// Whether the change was applied, if the answer tells.
    pub fn write(&self, n: usize) -> Option<bool> {
        self.runtime.block_on(self.shared.write(&self.metadata(n)?))
    }

    pub fn leader(&mut self) -> usize {
        let mut found = None;
        self.until("one leads", |w| {
            found = (0..w.machines.len()).filter_map(|n| Some((w.metadata(n)?.leads()?, n))).max();
            found.is_some()
        });
        found.unwrap().1
    }

    pub fn isolate(&self, n: usize) {
        self.shared.cuts.lock().extend((0..self.machines.len()).flat_map(|other| [(n, other), (other, n)]));
    }

    /// Starts machines again whose disks have stopped at a hook. No other may have ended.
    fn revive(&mut self) {
        for n in 0..self.machines.len() {
            if self.machines[n].disk.is_crashed() || self.end_of(n).is_some() {
                self.kill(n);
                self.start(n);
            }
        }
    }

    /// Waits until exactly these machines vote, as the first of them knows.
    pub fn await_voters(&mut self, voters: &[usize]) {
        self.until("these vote", |w| {
            w.revive();
            let disks: Option<BTreeSet<u64>> =
                voters.iter().map(|n| Some(w.metadata(*n)?.node.disk)).collect();
            let members = w.metadata(voters[0]).map(|m| m.node.peers.applied.borrow().members.clone());
            members.zip(disks).is_some_and(|(m, disks)| *m.membership().get_joint_config() == [disks])
        });
    }

    /// Every machine that runs commits a change, and its image agrees with all answers before.
    pub fn settle(&mut self) {
        for n in 0..self.machines.len() {
            if self.machines[n].process.is_none() {
                continue;
            }
            let (answers, mut image) = (self.shared.changes.lock().clone(), None);
            self.until("a change is committed", |w| {
                w.revive();
                image = w
                    .metadata(n)
                    .filter(|m| m.controller().is_some() && w.write(n) == Some(true))
                    .map(|m| m.image());
                image.is_some()
            });
            let image = image.unwrap();
            for (key, is_applied) in answers {
                assert!(
                    is_applied.is_none_or(|is| is == image.configs.get(&key).is_some()),
                    "{key:?}: {is_applied:?}"
                );
            }
            // A recovery skips a million ids.
            assert_eq!(
                image.next_producer_id % 1_000_000,
                image.configs.iter().count() as i64,
                "a change was applied twice"
            );
        }
        assert!(self.shared.sums.lock().values().all(|sums| sums.len() == 1), "images of one version differ");
    }

    /// Makes those that run replace their logs by snapshots.
    pub fn snapshot(&self) {
        for m in (0..self.machines.len()).filter_map(|n| self.metadata(n)) {
            // It may just have lost its disk.
            drop(self.runtime.block_on(m.node.raft.trigger().snapshot()));
        }
    }
}
