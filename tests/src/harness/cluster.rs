//! Starts, kills, queries and compares the broker processes of a cluster.
//!
//! Invariants:
//! - Brokers have the ids 1, 2, 3 and so on.
//! - Each broker has its own loopback address, so that nobody else gets its ports while it is down, and a client with an old
//!   address never reaches another test's broker.

use super::process::{Process, Spec, Starting};
use super::proxy::Proxy;
use super::router::{PATIENCE, Router};
use super::{copies, wait};
use crate::client::Client;
use protocol::message::k03_metadata::MetadataResponse;
use serde_json::Value;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

pub const SECRET: &str = "the secret of a test's cluster";
const ANSWER_BOUND: Duration = Duration::from_secs(10);

/// Where a broker listens.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    pub kafka: SocketAddr,
    pub http: SocketAddr,
    pub peer: SocketAddr,
}

impl Ports {
    /// Free ports at a new loopback address.
    pub fn fresh() -> Result<Ports, String> {
        static TAKEN: AtomicU32 = AtomicU32::new(0);
        let (pid, n) = (std::process::id(), TAKEN.fetch_add(1, Ordering::Relaxed));
        let ip = Ipv4Addr::new(127, (1 + pid / 256 % 254) as u8, pid as u8, (1 + n % 254) as u8);
        let chosen = || -> io::Result<Ports> {
            let bind = || TcpListener::bind((ip, 0));
            let (kafka, http, peer) = (bind()?, bind()?, bind()?);
            Ok(Ports { kafka: kafka.local_addr()?, http: http.local_addr()?, peer: peer.local_addr()? })
        };
        chosen().map_err(|e| format!("{ip}: {e}"))
    }

    /// The same broker at these ports.
    pub fn of(&self, spec: Spec) -> Spec {
        spec.set(format!("listeners=PLAINTEXT://{}", self.kafka))
            .set(format!("http.listeners={}", self.http))
            .set(format!("peer.listener={}", self.peer))
    }
}

pub struct Member {
    /// A change counts from its next start on, as does one of `ports`.
    pub spec: Spec,
    pub ports: Ports,
    /// The address of its proxy, if it has one.
    proxy_address: Option<SocketAddr>,
    running: Option<Starting>,
}

#[derive(Default)]
pub struct Cluster {
    members: Vec<Member>,
}

impl std::ops::Index<i32> for Cluster {
    type Output = Member;

    fn index(&self, id: i32) -> &Member {
        &self.members[id as usize - 1]
    }
}

impl std::ops::IndexMut<i32> for Cluster {
    fn index_mut(&mut self, id: i32) -> &mut Member {
        &mut self.members[id as usize - 1]
    }
}

impl Cluster {
    /// One more broker, which is not started yet and joins through the first one. Gives its id.
    pub fn add(&mut self, spec: Spec, proxy: Option<&Proxy>) -> Result<i32, String> {
        let (id, ports) = (self.members.len() as i32 + 1, Ports::fresh()?);
        let mut spec = spec.set(format!("node.id={id}")).set("transaction.state.log.num.partitions=3");
        spec = spec.env("LIPNO_CLUSTER_SECRET", SECRET);
        // At an address of its own, or it could get one of the ports that the broker has not bound yet.
        let ip = Ports::fresh()?.peer.ip();
        let proxy_address =
            proxy.map(|p| p.listen_for(id, ip, ports.peer)).transpose().map_err(|e| format!("proxy: {e}"))?;
        if let Some(proxy_address) = proxy_address {
            spec = spec.set(format!("advertised.peer.listener={proxy_address}"));
        }
        spec.join =
            self.members.first().map(|first| first.proxy_address.unwrap_or(first.ports.peer).to_string());
        self.members.push(Member { spec, ports, proxy_address, running: None });
        Ok(id)
    }

    /// The brokers that were started and not ended.
    pub fn up(&self) -> Vec<i32> {
        (1..=self.members.len() as i32).filter(|id| self[*id].running.is_some()).collect()
    }

    /// Starts a broker; returns before it serves.
    pub fn spawn(&mut self, id: i32) -> Result<(), String> {
        let m = &mut self[id];
        m.running = Some(m.ports.of(m.spec.clone()).start()?);
        Ok(())
    }

    /// Starts those of these brokers that are down, all at once, and waits until each serves.
    pub fn start(&mut self, ids: &[i32]) -> Result<(), String> {
        let up = self.up();
        ids.iter().filter(|id| !up.contains(id)).try_for_each(|id| self.spawn(*id))?;
        for id in ids {
            self.running(*id)?.wait_ready().map_err(|e| format!("broker {id}: {e}"))?;
        }
        Ok(())
    }

    fn running(&mut self, id: i32) -> Result<&mut Starting, String> {
        self[id].running.as_mut().ok_or_else(|| format!("broker {id} is down"))
    }

    pub fn process(&mut self, id: i32) -> Result<&mut Process, String> {
        Ok(&mut self.running(id)?.process)
    }

    /// Hands a broker's process over to whoever ends it.
    pub fn take(&mut self, id: i32) -> Result<Process, String> {
        Ok(self[id].running.take().ok_or_else(|| format!("broker {id} is down"))?.process)
    }

    /// kill -9, of all at the same moment. `meanwhile` runs when none can do anything any more.
    pub fn kill_and(
        &mut self,
        ids: &[i32],
        meanwhile: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        self.all_live()?;
        let all = ids.iter().map(|id| self.take(*id)).collect::<Result<Vec<_>, _>>()?;
        all.iter().try_for_each(|p| p.signal(rustix::process::Signal::KILL))?;
        meanwhile()?;
        all.into_iter().try_for_each(Process::kill)
    }

    pub fn kill(&mut self, ids: &[i32]) -> Result<(), String> {
        self.kill_and(ids, || Ok(()))
    }

    /// Fails if a broker has panicked or ended by itself.
    pub fn all_live(&mut self) -> Result<(), String> {
        for id in self.up() {
            let process = self.process(id)?;
            process.no_panic()?;
            if let Some(status) = process.exited()? {
                return Err(format!("broker {id} ended by itself with {status}:\n{}", process.log_end()));
            }
        }
        Ok(())
    }

    /// Where clients reach the brokers, in the order of their ids.
    pub fn seeds(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|m| m.ports.kafka).collect()
    }

    pub fn router(&self) -> Router {
        Router::new(self.seeds(), ANSWER_BOUND)
    }

    pub fn logs(&self) -> Vec<&Path> {
        self.members.iter().map(|m| m.spec.log.as_path()).collect()
    }

    /// All topics as one broker knows them.
    pub fn metadata(&self, id: i32) -> Result<MetadataResponse, String> {
        let client = Client::open(self[id].ports.kafka, ANSWER_BOUND).map_err(Into::into);
        client.and_then(|mut c| c.metadata(None)).map_err(|e| format!("broker {id}: {e}"))
    }

    /// What `lipno cluster status --json` shows of one broker's view.
    pub fn status(&self, id: i32) -> Result<Value, String> {
        let (code, text) = get(self[id].ports.http, "/cluster/v1/status")?;
        serde_json::from_str(&text).map_err(|_| format!("broker {id} answers {code}: {text}"))
    }

    /// Waits until a broker's status is as wanted, and gives it.
    pub fn until(&self, id: i32, what: &str, is_so: impl Fn(&Value) -> bool) -> Result<Value, String> {
        wait::settled(what, PATIENCE, || {
            let status = self.status(id)?;
            if is_so(&status) { Ok(status) } else { Err(status.to_string()) }
        })
    }

    /// The Raft leader, once a broker says that it is.
    pub fn controller(&self) -> Result<i32, String> {
        wait::settled("a Raft leader", PATIENCE, || {
            let leads =
                |id: &i32| self.status(*id).is_ok_and(|s| s["controller"] == *id && s["is_current"] == true);
            Ok(self.up().into_iter().find(leads).ok_or("no broker says that it leads")?)
        })
    }

    /// Waits until each broker says that all are live, three vote, and every replica is in sync.
    pub fn whole(&self) -> Result<(), String> {
        for id in self.up() {
            self.until(id, "the cluster is whole", |s| {
                let live = s["brokers"].as_array().into_iter().flatten().filter(|b| b["state"] == "live");
                let is_in_sync = s["partitions"]["under_replicated"] == 0 && s["partitions"]["offline"] == 0;
                live.count() == self.members.len()
                    && s["voters"] == 3
                    && is_in_sync
                    && s["is_healthy"] == true
            })?;
        }
        Ok(())
    }

    /// A broker's metric, named with its labels.
    pub fn metric(&self, id: i32, name: &str) -> Option<u64> {
        let (_, text) = get(self[id].ports.http, "/metrics").ok()?;
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// Waits until all brokers have the same metadata, by its checksum.
    pub fn equal_metadata(&self) -> Result<(), String> {
        wait::settled("equal metadata", PATIENCE, || {
            let sums: Vec<_> =
                self.up().iter().map(|id| self.metric(*id, "lipno_metadata_checksum")).collect();
            if sums.iter().all(|s| *s > Some(0) && *s == sums[0]) {
                Ok(())
            } else {
                Err(format!("checksums {sums:?}"))
            }
        })
    }

    /// Waits until the replicas of every partition are equal on disk. Gives the number of batches that were compared.
    pub fn equal_replicas(&self) -> Result<u64, String> {
        let mut batches = 0;
        for t in self.metadata(*self.up().first().ok_or("all brokers are down")?)?.topics {
            for p in &t.partitions {
                let log = format!("logs/{}-{}", t.topic_id, p.partition_index);
                let folders: Vec<PathBuf> =
                    p.replica_nodes.iter().map(|id| self[*id].spec.data.join(&log)).collect();
                let what = format!(
                    "equal replicas of {}-{}",
                    t.name.as_deref().unwrap_or_default(),
                    p.partition_index
                );
                batches += wait::settled(&what, ANSWER_BOUND, || copies::compare(&folders))?;
            }
        }
        if batches == 0 { Err("no replica has a batch to compare".into()) } else { Ok(batches) }
    }
}

/// Status code and body of an HTTP GET.
pub fn get(address: SocketAddr, path: &str) -> Result<(u16, String), String> {
    let ask = || {
        let mut stream = TcpStream::connect_timeout(&address, ANSWER_BOUND)?;
        stream.set_read_timeout(Some(ANSWER_BOUND))?;
        stream.write_all(
            format!("GET {path} HTTP/1.0\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes(),
        )?;
        let mut text = String::new();
        stream.read_to_string(&mut text).map(|_| text)
    };
    let text = ask().map_err(|e| format!("http://{address}{path}: {e}"))?;
    let parts = || Some((text.split(' ').nth(1)?.parse().ok()?, text.split_once("\r\n\r\n")?.1.to_string()));
    parts().ok_or_else(|| format!("http://{address}{path} answers {text:?}"))
}
