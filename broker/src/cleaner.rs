//! The log cleaner: a thread that compacts logs with `cleanup.policy=compact` one at a time, on leaders and followers.
//!
//! Kafka's `log.cleaner.*` configs apply. A damaged log is reported, scanned and skipped for a while; the cleaner removes none of
//! its records. The thread starts and stops with the broker, and a stop waits for one chunk at most.

use crate::broker::Broker;
use crate::housekeeping::needed_by_lake;
use protocol::ids::TopicPartition;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::thread::JoinHandle;
use std::time::Duration;
use storage::LogError;
use storage::damage::Suspicion;

/// How long a damaged log is skipped: long enough to scan and repair it.
const DAMAGED_MS: i64 = 600_000;

pub struct Cleaner {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl Cleaner {
    pub fn start(broker: Arc<Broker>) -> io::Result<Cleaner> {
        let (stop, stopped) = channel();
        let thread =
            std::thread::Builder::new().name("log-cleaner".into()).spawn(move || run(&broker, &stopped))?;
        Ok(Cleaner { stop, thread })
    }

    /// Stops the thread, and waits until it no longer writes.
    pub fn stop(self) {
        drop(self.stop);
        if self.thread.join().is_err() {
            tracing::error!("the log cleaner ended badly");
        }
    }
}

fn run(broker: &Broker, stopped: &Receiver<()>) {
    let mut damaged = BTreeMap::new();
    let pause = || Duration::from_millis(broker.live.load().log_cleaner_backoff_ms);
    while stopped.recv_timeout(pause()) == Err(RecvTimeoutError::Timeout) {
        clean_all(broker, &mut damaged, &|| stopped.try_recv() == Err(TryRecvError::Empty));
    }
}

fn clean_all(broker: &Broker, damaged: &mut BTreeMap<TopicPartition, i64>, go_on: &dyn Fn() -> bool) {
    damaged.retain(|_, ms| broker.clock.mono_ms() - *ms < DAMAGED_MS);
    let memory = broker.live.load().log_cleaner_memory;
    for t in broker.topics.all() {
        if t.config.load().clean.is_none() {
            continue;
        }
        for p in t.locals().filter(|p| !damaged.contains_key(&p.id)).collect::<Vec<_>>() {
            if !go_on() {
                return;
            }
            let index = p.id.partition.0;
            let now = broker.agreed_now().wall_ms;
            match p.clean(now, needed_by_lake(broker, &t, index), memory, go_on) {
                Ok(None) | Err(LogError::NotReady | LogError::Stale) => {}
                Ok(Some(done)) => tracing::info!(
                    "{}-{index}: compacted up to {}, {} bytes of {} are left",
                    t.name,
                    done.to,
                    done.bytes_after,
                    done.bytes_before
                ),
                // The topic was deleted meanwhile, together with its folder.
                Err(_) if broker.topics.by_id(t.id).is_none() => {}
                Err(e) => {
                    tracing::warn!("{}-{index} is not compacted: {e}", t.name);
                    if matches!(e, LogError::Corrupt(_)) {
                        damaged.insert(p.id, broker.clock.mono_ms());
                        p.reader().suspect(Suspicion::Anywhere);
                    }
                }
            }
        }
    }
}
