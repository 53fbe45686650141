//! Runs brokers as child processes: Lipno from the same build, Apache Kafka from benches/peers/kafka.
//!
//! Invariants:
//! - A broker never outlives its handle. It is killed on drop, and where `setpriv` exists the kernel also kills it with this
//!   process.
//! - A broker's folder is inside a scratch folder that is removed at the end.

use crate::clock;
use crate::conn::Conn;
use crate::{admin, system, tls};
use std::fs;
use std::net::TcpListener;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// Longest wait for a broker's first answer.
const START_MAX: Duration = Duration::from_secs(180);
const STOP_MAX: Duration = Duration::from_secs(60);
const HTTP: &str = "http.listeners=127.0.0.1:0";
const SECRET: (&str, &str) = ("LIPNO_CLUSTER_SECRET", "only for a benchmark on loopback");

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub enum System {
    Lipno,
    Kafka,
    /// Another build of Lipno.
    Before,
}

/// Names the binary of another build, to be compared with instead of Kafka.
const BEFORE: &str = "LIPNO_BEFORE";

impl System {
    pub fn name(self) -> &'static str {
        match self {
            System::Lipno => "Lipno",
            System::Kafka => "Kafka",
            System::Before => "before",
        }
    }

    /// What Lipno is compared with.
    pub fn peer() -> System {
        if std::env::var_os(BEFORE).is_some() { System::Before } else { System::Kafka }
    }
}

/// When an ack may leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub enum Flavour {
    /// Written to the page cache: Kafka's default, Lipno with `write.caching=true`.
    Relaxed,
    /// Synced: Lipno's default, Kafka with `log.flush.interval.messages=1`.
    Durable,
}

impl Flavour {
    pub fn name(self) -> &'static str {
        match self {
            Flavour::Relaxed => "relaxed",
            Flavour::Durable => "durable",
        }
    }
}

pub fn project() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().map(Path::to_path_buf).unwrap_or_default()
}

/// A folder under target/ that goes with its owner.
pub struct Scratch(PathBuf);

impl Scratch {
    pub fn new() -> Result<Scratch, String> {
        let path = project().join("target/bench-data").join(std::process::id().to_string());
        fs::create_dir_all(&path).map_err(|e| format!("{}: {e}", path.display()))?;
        Ok(Scratch(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// An empty folder of this name.
    pub fn folder(&self, name: &str) -> Result<PathBuf, String> {
        let dir = self.0.join(name);
        if dir.exists() {
            fs::remove_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        }
        fs::create_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        Ok(dir)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(e) = fs::remove_dir_all(&self.0) {
            eprintln!("{}: {e}", self.0.display());
        }
    }
}

/// How to start a broker on a folder.
#[derive(Clone)]
pub struct Recipe {
    pub system: System,
    pub flavour: Flavour,
    pub dir: PathBuf,
    /// Further `name=value` configs.
    pub settings: Vec<String>,
    /// Killed with us even if we are killed; off where the extra exec would be measured.
    pub guarded: bool,
    /// Its listener speaks TLS; see `encrypted`.
    pub is_encrypted: bool,
    /// The clients' and that of the other brokers (Kafka's controller); the same after a restart.
    ports: (u16, u16),
    env: Vec<(&'static str, &'static str)>,
}

/// A running broker.
pub struct Broker {
    child: Child,
    pub address: String,
    pub recipe: Recipe,
    pub began: Instant,
    /// From exec to the first Metadata answer.
    pub ready: Duration,
}

/// Never the same one twice, and below those that Linux gives out by itself, because a port is free again until its broker
/// starts: the next broker could be given it, or take it for its HTTP listener.
fn free_ports() -> Result<(u16, u16), String> {
    const PORTS: Range<u32> = 20_000..32_768;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let next = |_| {
        let n = std::process::id().wrapping_mul(997).wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed));
        (PORTS.start + n % PORTS.len() as u32) as u16
    };
    let mut free = PORTS.map(next).filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    free.next().zip(free.next()).ok_or_else(|| "no free port".into())
}

/// The broker's binary lies beside ours, or where `LIPNO_BINARY` says.
fn lipno_binary(system: System) -> Result<PathBuf, String> {
    let given = if system == System::Before { BEFORE } else { "LIPNO_BINARY" };
    if let Some(path) = std::env::var_os(given) {
        return Ok(path.into());
    }
    let me = std::env::current_exe().map_err(|e| e.to_string())?;
    let path = me.with_file_name("lipno");
    path.exists().then_some(path).ok_or_else(|| "lipno is not built: use `cargo xtask bench`".into())
}

fn lipno_command(r: &Recipe) -> Result<Vec<String>, String> {
    let mut out = vec![lipno_binary(r.system)?.display().to_string(), "--data-dir".into()];
    out.push(r.dir.display().to_string());
    let mut set = vec![
        format!("listeners=PLAINTEXT://127.0.0.1:{}", r.ports.0),
        HTTP.into(),
        format!("write.caching={}", r.flavour == Flavour::Relaxed),
    ];
    if !r.settings.iter().any(|s| s.starts_with("lake.mode=")) {
        set.push("lake.mode=off".into());
    }
    for s in set.iter().chain(&r.settings) {
        out.extend(["--set".into(), s.clone()]);
    }
    Ok(out)
}

/// Asks the start script for the server's command; that also brings the jars and formats a new folder.
fn kafka_command(r: &Recipe) -> Result<Vec<String>, String> {
    let script = project().join("benches/peers/kafka/start");
    let mut c = Command::new(&script);
    c.args(["--print-command", &r.ports.0.to_string()]).arg(&r.dir).args(&r.settings);
    c.env("CONTROLLER_PORT", r.ports.1.to_string());
    // By default a deleted topic's files go a minute later, which would stall the disk in another pass. With a delay of
    // 0, Kafka would wake up every millisecond.
    c.args(["log.segment.delete.delay.ms=1000", "log.initial.task.delay.ms=1000"]);
    if r.flavour == Flavour::Durable {
        c.arg("log.flush.interval.messages=1");
    }
    let out = c.stderr(Stdio::inherit()).output().map_err(|e| format!("{}: {e}", script.display()))?;
    if !out.status.success() {
        return Err(format!("{}: {}", script.display(), out.status));
    }
    Ok(String::from_utf8_lossy(&out.stdout).lines().map(str::to_string).collect())
}

fn has_setpriv() -> bool {
    Path::new("/usr/bin/setpriv").exists()
}

impl Recipe {
    pub fn new(system: System, flavour: Flavour, dir: PathBuf) -> Result<Recipe, String> {
        Ok(Recipe {
            system,
            flavour,
            dir,
            settings: Vec::new(),
            guarded: true,
            is_encrypted: false,
            ports: free_ports()?,
            env: Vec::new(),
        })
    }

    pub fn with(mut self, setting: &str) -> Recipe {
        self.settings.push(setting.into());
        self
    }

    /// With TLS for clients, and without a limit on new connections, as Kafka has it.
    pub fn encrypted(mut self) -> Result<Recipe, String> {
        self.is_encrypted = true;
        self.settings.extend(tls::settings(&self.dir.with_extension("pem"))?);
        let mut listeners = format!("listeners=SSL://127.0.0.1:{}", self.ports.0);
        if self.system == System::Kafka {
            listeners = format!("{listeners},CONTROLLER://127.0.0.1:{}", self.ports.1);
            self = self
                .with(&format!("advertised.{listeners}"))
                .with("listener.security.protocol.map=CONTROLLER:PLAINTEXT,SSL:SSL")
                .with("inter.broker.listener.name=SSL");
        }
        Ok(self.with(&listeners).with("max.connection.creation.rate=2147483647"))
    }

    /// Makes these the voters of one cluster, with ids from 1 on.
    pub fn make_voters(all: &mut [Recipe]) {
        let voters: Vec<_> =
            (1..).zip(&*all).map(|(id, r)| format!("{id}@127.0.0.1:{}", r.ports.1)).collect();
        for (id, r) in (1..).zip(all) {
            r.settings.push(format!("node.id={id}"));
            r.settings.push(format!("controller.quorum.voters={}", voters.join(",")));
            if r.system != System::Kafka {
                r.settings.push(format!("peer.listener=127.0.0.1:{}", r.ports.1));
                r.env.push(SECRET);
            }
        }
    }

    /// Lets other brokers reach this Lipno.
    pub fn with_peer_port(mut self) -> Recipe {
        self.env.push(SECRET);
        let own = format!("peer.listener=127.0.0.1:{}", self.ports.1);
        self.with(&own)
    }

    /// Makes this a further broker of the cluster in which `voter` votes.
    pub fn joining(mut self, id: i32, voter: &Recipe) -> Recipe {
        self.settings.push(format!("node.id={id}"));
        if self.system != System::Kafka {
            return self.with_peer_port().with(&format!("cluster.join=127.0.0.1:{}", voter.ports.1));
        }
        let voters = voter.settings.iter().filter(|s| s.starts_with("controller.quorum.voters="));
        self.settings.extend(voters.cloned());
        let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", self.ports.0);
        self.with("process.roles=broker").with(&listeners).with(&format!("advertised.{listeners}"))
    }

    /// Runs `lipno cluster WORDS` on this broker's folder, to its end.
    pub fn cluster_command(&self, words: &[&str]) -> Result<(), String> {
        let mut command = self.command(&lipno_binary(self.system)?.display().to_string());
        // With the broker's own setting it finds the port in the folder; without, it would ask whoever has the default port.
        command.arg("--data-dir").arg(&self.dir).args(["--set", HTTP]);
        let out = command.arg("cluster").args(words).output();
        let out = out.map_err(|e| format!("lipno cluster: {e}"))?;
        let why = || format!("lipno cluster {}: {}", words.join(" "), String::from_utf8_lossy(&out.stderr));
        out.status.success().then_some(()).ok_or_else(why)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        // To the broker every LIPNO_* variable is a config, and ours are not.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("LIPNO_") {
                command.env_remove(name);
            }
        }
        command.envs(self.env.iter().copied()).stdin(Stdio::null());
        command
    }

    /// Starts the broker and returns once it answers Metadata.
    pub fn start(&self) -> Result<Broker, String> {
        self.spawn()?.answering()
    }

    /// Starts the broker and returns at once.
    pub fn spawn(&self) -> Result<Broker, String> {
        let mut words = match self.system {
            System::Lipno | System::Before => lipno_command(self)?,
            System::Kafka => kafka_command(self)?,
        };
        if self.guarded && has_setpriv() {
            let guard = ["/usr/bin/setpriv", "--pdeathsig", "KILL", "--"].map(String::from);
            words.splice(0..0, guard);
        }
        let (program, args) = words.split_first().ok_or("no command to start the broker")?;
        let log = fs::File::create(self.log_path()).map_err(|e| e.to_string())?;
        let err = log.try_clone().map_err(|e| e.to_string())?;
        let mut command = self.command(program);
        command.args(args).stdout(log).stderr(err);
        let began = clock::now();
        let child = command.spawn().map_err(|e| format!("{program}: {e}"))?;
        let scheme = if self.is_encrypted { tls::SCHEME } else { "" };
        let address = format!("{scheme}127.0.0.1:{}", self.ports.0);
        Ok(Broker { child, address, recipe: self.clone(), began, ready: Duration::ZERO })
    }

    fn log_path(&self) -> PathBuf {
        self.dir.with_extension("log")
    }

    fn last_words(&self) -> String {
        let printed = self.printed().unwrap_or_else(|e| e);
        let lines: Vec<&str> = printed.lines().filter(|line| !line.starts_with('\t')).collect();
        lines.get(lines.len().saturating_sub(10)..).unwrap_or_default().join("\n")
    }

    /// What the broker printed.
    pub fn printed(&self) -> Result<String, String> {
        fs::read_to_string(self.log_path()).map_err(|e| format!("{}: {e}", self.log_path().display()))
    }
}

impl Broker {
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn connect(&self) -> Result<Conn, String> {
        Conn::open(&self.address)
    }

    /// Returns once it answers Metadata.
    pub fn answering(mut self) -> Result<Broker, String> {
        // The log goes with the scratch folder, so its end is shown here.
        self.wait_ready().inspect_err(|_| eprintln!("{}", self.recipe.last_words()))?;
        self.ready = self.began.elapsed();
        Ok(self)
    }

    fn wait_ready(&mut self) -> Result<(), String> {
        let address = self.address.clone();
        let child = &mut self.child;
        clock::poll_every(Duration::from_micros(500), "the broker's first answer", START_MAX, || {
            if let Ok(Some(status)) = child.try_wait() {
                return Err(format!("the broker ended: {status}"));
            }
            if !Conn::is_up(&address)? {
                return Ok(false);
            }
            // A broker that is not through its start may close a connection or know nobody yet.
            let answer = Conn::open(&address).and_then(|mut c| admin::metadata(&mut c, None));
            Ok(answer.is_ok_and(|m| !m.brokers.is_empty()))
        })
    }

    pub fn is_alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// CPU seconds that the broker used while `f` ran.
    pub fn cpu_of<T>(&self, f: impl FnOnce() -> Result<T, String>) -> Result<(T, f64), String> {
        let before = system::cpu_seconds(self.pid())?;
        let out = f()?;
        Ok((out, system::cpu_seconds(self.pid())? - before))
    }

    fn signal(&self, signal: rustix::process::Signal) -> Result<(), String> {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, signal).map_err(|e| format!("stopping the broker: {e}"))
    }

    /// SIGTERM, and SIGKILL if that is not heard.
    pub fn stop(mut self) -> Result<(), String> {
        self.signal(rustix::process::Signal::TERM)?;
        let child = &mut self.child;
        clock::poll("the broker's end", STOP_MAX, || {
            child.try_wait().map(|s| s.is_some()).map_err(|e| e.to_string())
        })
    }

    /// SIGKILL.
    pub fn kill(mut self) -> Result<(), String> {
        self.child.kill().and_then(|()| self.child.wait()).map(drop).map_err(|e| e.to_string())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Ended already: both calls are without effect.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
