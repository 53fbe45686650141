//! Runs a broker as a process: starts it from its binary, kills it without warning, and keeps its output in a file.
//!
//! Invariants:
//! - No broker outlives the harness, because of `Drop` and, where `setpriv` exists, the kernel's parent-death signal.
//! - `ready` has a timeout, and shows the end of the log when that expires.

use super::wait;
use rustix::process::{Signal, WaitId, WaitIdOptions, waitid};
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

const READY_BOUND: Duration = Duration::from_secs(30);
const EXIT_BOUND: Duration = Duration::from_secs(20);

/// How to start a broker.
#[derive(Clone, Debug)]
pub struct Spec {
    pub program: PathBuf,
    pub data: PathBuf,
    /// Its stderr goes here, one run after the other.
    pub log: PathBuf,
    pub sets: Vec<String>,
    /// The value of `--join`.
    pub join: Option<String>,
    pub env: Vec<(&'static str, OsString)>,
}

impl Spec {
    pub fn new(program: &Path, data: &Path, log: &Path) -> Spec {
        let sets = [
            "listeners=PLAINTEXT://127.0.0.1:0",
            "http.listeners=127.0.0.1:0",
            "peer.listener=127.0.0.1:0",
            // The smallest there is, so that segments roll all the time.
            "log.segment.bytes=1048576",
            "log.retention.ms=-1",
            "offsets.topic.num.partitions=4",
            "lake.commit.interval.ms=500",
            "lake.commit.bytes=1048576",
            // The result of a test must not depend on how full the machine's disk is.
            "lake.retention.hold.free.percent=0",
            "lake.pause.free.percent=0",
        ];
        Spec {
            program: program.to_path_buf(),
            data: data.to_path_buf(),
            log: log.to_path_buf(),
            sets: sets.map(String::from).to_vec(),
            join: None,
            env: Vec::new(),
        }
    }

    /// Replaces what was set for the same key.
    pub fn set(mut self, key_value: impl Into<String>) -> Spec {
        let new: String = key_value.into();
        self.sets.retain(|old| old.split('=').next() != new.split('=').next());
        self.sets.push(new);
        self
    }

    pub fn env(mut self, key: &'static str, value: impl Into<OsString>) -> Spec {
        self.env.push((key, value.into()));
        self
    }

    /// Starts it; returns before it serves.
    pub fn start(&self) -> Result<Starting, String> {
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.map_err(|e| format!("{}: {e}", self.log.display()))?;
        let said = log.metadata().map_err(|e| e.to_string())?.len();
        let mut c = if has("setpriv") {
            let mut c = Command::new("setpriv");
            c.args(["--pdeathsig", "KILL"]).arg(&self.program);
            c
        } else {
            Command::new(&self.program)
        };
        c.arg("--data-dir").arg(&self.data);
        self.sets.iter().for_each(|s| {
            c.args(["--set", s]);
        });
        c.args(self.join.iter().flat_map(|to| ["--join", to]));
        c.env("NO_COLOR", "1");
        let ours = std::env::vars_os().map(|(k, _)| k).filter(|k| k.to_string_lossy().starts_with("LIPNO_"));
        for k in ours {
            c.env_remove(k);
        }
        c.envs(self.env.iter().map(|(k, v)| (k, v)));
        c.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        let mut child = c.spawn().map_err(|e| format!("{}: {e}", self.program.display()))?;
        let (tx, lines) = mpsc::channel();
        let out = child.stdout.take().ok_or("no stdout")?;
        std::thread::spawn(move || {
            for line in BufReader::new(out).lines().map_while(Result::ok) {
                if tx.send(line).is_err() {
                    return;
                }
            }
        });
        let process = Process { child, log: self.log.clone(), said };
        Ok(Starting { process, lines, line: String::new(), began: wait::now() })
    }

    pub fn start_and_wait(&self) -> Result<Broker, String> {
        self.start()?.ready()
    }
}

/// True if `program` is on the PATH.
pub fn has(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|d| d.join(program).is_file())
}

pub struct Process {
    child: Child,
    log: PathBuf,
    /// The length of the log file before this broker wrote to it.
    said: u64,
}

impl Process {
    /// SIGKILL, and waits for the end.
    pub fn kill(mut self) -> Result<(), String> {
        self.child.kill().map_err(|e| format!("kill: {e}"))?;
        self.child.wait().map_err(|e| format!("wait: {e}"))?;
        self.no_panic()
    }

    /// A broker never panics, whatever happens to it.
    pub fn no_panic(&self) -> Result<(), String> {
        let said = self.words();
        let mut lines = said.lines().skip_while(|l| !l.contains("panicked at"));
        match lines.next() {
            None => Ok(()),
            Some(first) => Err(format!("the broker panicked: {first} {}", lines.next().unwrap_or_default())),
        }
    }

    pub fn exited(&mut self) -> Result<Option<ExitStatus>, String> {
        self.child.try_wait().map_err(|e| format!("wait: {e}"))
    }

    /// Waits for it to end by itself.
    pub fn wait_exit(&mut self) -> Result<ExitStatus, String> {
        wait::until("the broker's exit", EXIT_BOUND, || self.exited())
    }

    pub fn pid(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(&self.child)
    }

    /// For SIGSTOP it waits until all threads have stopped, because on a busy machine some go on for milliseconds.
    pub fn signal(&self, signal: Signal) -> Result<(), String> {
        rustix::process::kill_process(self.pid(), signal).map_err(|e| format!("kill: {e}"))?;
        if signal != Signal::STOP {
            return Ok(());
        }
        let look =
            WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let stopped = || waitid(WaitId::Pid(self.pid()), look).map_err(|e| format!("waitid: {e}"));
        wait::until("the broker stops at SIGSTOP", EXIT_BOUND, stopped).map(drop)
    }

    /// SIGSTOP for a while: nothing of it runs, everything it holds stays.
    pub fn freeze(&self, time: Duration) -> Result<(), String> {
        self.signal(Signal::STOP)?;
        let waited = wait::pass(time);
        self.signal(Signal::CONT)?;
        waited
    }

    /// SIGTERM, and waits for an orderly end.
    pub fn terminate(mut self) -> Result<(), String> {
        self.signal(Signal::TERM)?;
        let status = self.wait_exit()?;
        self.no_panic()?;
        if status.success() { Ok(()) } else { Err(format!("after SIGTERM the broker ended with {status}")) }
    }

    /// The most memory that it has had resident so far.
    pub fn peak_bytes(&self) -> Result<u64, String> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))
            .map_err(|e| e.to_string())?;
        let kib =
            status.lines().find_map(|l| l.strip_prefix("VmHWM:")?.strip_suffix("kB")?.trim().parse().ok());
        kib.map(|n: u64| n << 10).ok_or_else(|| "the process has no VmHWM".into())
    }

    /// What this broker has logged so far.
    pub fn words(&self) -> String {
        let bytes = std::fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.said as usize..).unwrap_or_default()).into_owned()
    }

    /// The last lines of `words`.
    pub fn log_end(&self) -> String {
        let text = self.words();
        let lines: Vec<&str> = text.lines().collect();
        lines.get(lines.len().saturating_sub(8)..).unwrap_or_default().join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already; nothing else could be done about a failure here.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// A broker that may still be recovering.
pub struct Starting {
    pub process: Process,
    lines: mpsc::Receiver<String>,
    /// Its last line on stdout.
    pub line: String,
    began: Instant,
}

impl Starting {
    pub fn ready(mut self) -> Result<Broker, String> {
        let address = self.wait_ready()?;
        Ok(Broker { process: self.process, address, started_in: self.began.elapsed() })
    }

    /// Waits for the line that says where it listens, unless that has come.
    pub fn wait_ready(&mut self) -> Result<SocketAddr, String> {
        loop {
            if let Some(address) = address_in(&self.line) {
                return Ok(address);
            }
            match self.lines.recv_timeout(Duration::from_millis(20)) {
                Ok(line) => {
                    self.line = line;
                    continue;
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => {
                    let status = self.process.wait_exit()?;
                    let log = self.process.log_end();
                    return Err(format!("the broker ended at its start with {status}:\n{log}"));
                }
            }
            wait::check_interrupt()?;
            if self.began.elapsed() > READY_BOUND {
                let log = self.process.log_end();
                return Err(format!("the broker was not ready in {} s:\n{log}", READY_BOUND.as_secs()));
            }
        }
    }
}

fn address_in(line: &str) -> Option<SocketAddr> {
    let rest = line.strip_prefix("lipno is ready: kafka ")?;
    rest.split([',', ' ']).next()?.parse().ok()
}

/// A broker that serves.
pub struct Broker {
    pub process: Process,
    pub address: SocketAddr,
    pub started_in: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_stopped_when_the_signal_returns() {
        let child = Command::new("sleep").arg("100").spawn().unwrap();
        let (stat, process) =
            (format!("/proc/{}/stat", child.id()), Process { child, log: PathBuf::new(), said: 0 });
        for _ in 0..100 {
            process.signal(Signal::STOP).unwrap();
            let stat = std::fs::read_to_string(&stat).unwrap();
            assert!(stat.contains(") T "), "{stat}");
            process.signal(Signal::CONT).unwrap();
        }
    }
}
