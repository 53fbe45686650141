//! What the two coordinators share: their thread, their loop, and the reading and writing of their partitions.
//!
//! What they decide is in `rules::coordinator`. Invariant: the records of a partition are appended in the order in which they were
//! decided, and only in the leader epoch in which the partition was loaded. `task` is the loop, `append` the writing.

pub mod append;
mod task;
mod turn;

use crate::broker::Broker;
use crate::net::memory::Escort;
use crate::topics::{OFFSETS_TOPIC, TopicEntry};
use crate::{groups, transactions};
use metadata::Image;
use parking_lot::Mutex;
use protocol::ErrorCode;
use rules::coordinator::LoadedPartitions;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
pub use task::Twin;
use tokio::runtime::Builder;
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// Calls that wait for the loop; more callers wait at the listener_config.
const CALLS_MAX: usize = 4096;
/// Partitions that are read at the same time.
const READERS: usize = 2;
/// How long a request waits for a topic that its client may know from a broker with a newer image, before the controller is asked.
const IMAGE_WAIT: Duration = Duration::from_millis(500);

/// Who waits for an answer `A`.
pub type Caller<A> = oneshot::Sender<Result<A, ErrorCode>>;

struct Call<Q, A> {
    request: Q,
    /// Bytes that the reply may take.
    room: usize,
    reply: Caller<A>,
    _escort: Escort,
}

/// The callers' end of a coordinator's loop.
pub struct Handle<Q, A> {
    calls: mpsc::Sender<Call<Q, A>>,
    drain: Arc<Notify>,
    cut_off: watch::Sender<BTreeSet<i32>>,
    loaded: Arc<Mutex<LoadedPartitions>>,
}

/// The loop's end.
pub struct Inbox<Q, A> {
    calls: mpsc::Receiver<Call<Q, A>>,
    drain: Arc<Notify>,
    cut_off: watch::Receiver<BTreeSet<i32>>,
    loaded: Arc<Mutex<LoadedPartitions>>,
}

impl<Q, A> Clone for Handle<Q, A> {
    fn clone(&self) -> Self {
        Handle {
            calls: self.calls.clone(),
            drain: self.drain.clone(),
            cut_off: self.cut_off.clone(),
            loaded: self.loaded.clone(),
        }
    }
}

impl<Q, A> Handle<Q, A> {
    pub fn channel() -> (Handle<Q, A>, Inbox<Q, A>) {
        let ((tx, rx), drain) = (mpsc::channel(CALLS_MAX), Arc::new(Notify::new()));
        let (tell, told) = watch::channel(BTreeSet::new());
        let handle = Handle { calls: tx, drain: drain.clone(), cut_off: tell, loaded: Arc::default() };
        let inbox = Inbox { calls: rx, drain, cut_off: told, loaded: handle.loaded.clone() };
        (handle, inbox)
    }

    /// Asks and waits, also while the partition loads. Clients try again on each error, and none of them says whether the
    /// request took effect.
    pub async fn ask(&self, request: Q) -> Result<A, ErrorCode> {
        self.ask_within(request, usize::MAX).await
    }

    /// The same for a question whose reply may take `room` bytes. If it would take more, the error is `room::NO_ROOM`.
    pub async fn ask_within(&self, request: Q, room: usize) -> Result<A, ErrorCode> {
        self.call(request, room, Escort::new(false)).await
    }

    /// The same with the caller's own escort.
    pub async fn call(&self, request: Q, room: usize, escort: Escort) -> Result<A, ErrorCode> {
        let (reply, answer) = oneshot::channel();
        let gone = ErrorCode::COORDINATOR_NOT_AVAILABLE;
        self.calls.send(Call { request, room, reply, _escort: escort }).await.map_err(|_| gone)?;
        answer.await.unwrap_or(Err(gone))
    }

    /// Names the partitions of the coordinator's topic whose replicas are cut off now.
    pub fn set_cut_off(&self, partitions: BTreeSet<i32>) {
        if *self.cut_off.borrow() != partitions {
            self.cut_off.send_replace(partitions);
        }
    }

    /// What the coordinator answers for. No answer is newer than this.
    pub fn loaded(&self) -> LoadedPartitions {
        self.loaded.lock().clone()
    }

    /// The broker stops: who waits for others is sent away. This does not wait.
    pub fn drain(&self) {
        self.drain.notify_one();
    }
}

/// What a client hears if a coordinator gave an answer of the wrong kind, which is a mistake of ours.
pub fn mismatch<V>(reply: impl std::fmt::Debug) -> Result<V, ErrorCode> {
    tracing::error!("a coordinator gave the answer to another request: {reply:?}");
    Err(ErrorCode::UNKNOWN_SERVER_ERROR)
}

/// The topic of a coordinator, made on first use.
pub async fn topic(broker: &Broker, name: &str) -> Result<Arc<TopicEntry>, ErrorCode> {
    if name == OFFSETS_TOPIC { broker.offsets_topic().await } else { broker.transactions_topic().await }
}

/// True if this broker leads a partition of a coordinator's topic, but may have a successor.
pub fn is_cut_off(broker: &Broker, topic: &str, partition: i32) -> bool {
    broker.replicas.local(topic, partition).is_some_and(|r| r.is_cut_off())
}

/// Waits until this broker has followed an image for which `holds` is true.
pub async fn until(broker: &Broker, holds: impl Fn(&Image) -> bool) {
    let mut images = broker.metadata.images();
    loop {
        let image = images.borrow_and_update().clone();
        // Without a sender the broker stops.
        if holds(&image) || images.changed().await.is_err() {
            return;
        }
    }
}

/// Gives the image time to learn of topics that were just made through another broker. The caller looks for itself, and refuses what
/// is still unknown.
pub async fn catch_up(broker: &Broker, knows_all: impl Fn(&Image) -> bool) {
    // The wait comes first, so that a client of a deleted topic makes the voters write at most twice a second.
    if !broker.metadata.is_alone()
        && tokio::time::timeout(IMAGE_WAIT, until(broker, knows_all)).await.is_err()
    {
        broker.hear_all_changes().await;
    }
}

/// The thread of both coordinators: nothing else delays the heartbeats of groups.
pub struct Coordinators {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Coordinators {
    pub fn start(
        broker: Arc<Broker>,
        of_groups: groups::Inbox,
        of_txns: transactions::Inbox,
    ) -> io::Result<Coordinators> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(READERS)
            .thread_name("coordinator-load")
            .build()?;
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            runtime.spawn(task::run::<groups::Machine, _, _>(broker.clone(), of_groups));
            runtime.spawn(task::run::<transactions::Machine, _, _>(broker, of_txns));
            // Whoever stops it only lets go of its end.
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        };
        let thread = std::thread::Builder::new().name("coordinators".into()).spawn(run)?;
        Ok(Coordinators { stop, thread })
    }

    /// Blocks until the coordinators append nothing any more.
    pub fn stop(self) {
        drop(self.stop);
        if self.thread.join().is_err() {
            tracing::error!("the coordinators' thread ended badly");
        }
    }
}
