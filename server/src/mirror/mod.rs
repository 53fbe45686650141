//! Mirrors: each follows another cluster as a reading client, and keeps its topics here at the same offsets.
//!
//! On every broker, `copy` fetches the partitions that it leads. On the controller's broker, `sync` creates topics and copies
//! configs, group offsets and ACLs. `check`, `status`, `verify` and `promote` serve the commands. `rules::mirror` has the decisions.
//!
//! Invariant: nothing runs, and no thread is started, until there is a mirror.

pub mod check;
mod copy;
pub mod login;
pub mod promote;
pub mod status;
mod sync;
pub mod verify;

pub use sync::groups::own_ends;

use crate::http::auth::rights::Caller;
use crate::http::inside;
use client::Client;
use client::source::{Source, SourceCluster};
use lipno_broker::broker::Broker;
use lipno_broker::config::Secret;
use lipno_broker::security::Who;
use lipno_broker::topic_admin;
use metadata::{ClosedEnd, Command, Image, Mirror, MirrorChange, MirrorStage, TopicChange};
use parking_lot::Mutex;
use protocol::ids::TopicId;
use rules::mirror::Pace;
use status::MirrorReport;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;

const PRINCIPAL: &str = "Mirror:lipno";
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// How often a promotion's partitions are asked whether all their records are committed.
const ENDS_EVERY: Duration = Duration::from_millis(50);

/// What the tasks and commands of one mirror share on a broker.
pub struct MirrorContext {
    pub name: String,
    pub broker: Arc<Broker>,
    pub source: Source,
    pace: Arc<Mutex<Pace>>,
    report: Arc<Mutex<MirrorReport>>,
}

impl MirrorContext {
    /// The source's metadata, unless another cluster answers at its address.
    async fn cluster(&self, topics: Option<&[String]>) -> Result<SourceCluster, String> {
        Ok(self.source.cluster(topics, false).await?)
    }

    async fn change_topic(&self, topic: TopicId, change: TopicChange) -> Result<(), String> {
        propose(&self.broker, &self.name, MirrorChange::Topic { topic, change }).await
    }
}

pub async fn propose(broker: &Broker, name: &str, change: MirrorChange) -> Result<(), String> {
    let command = Command::Mirror { name: name.into(), change };
    topic_admin::propose(broker, command).await.map(drop).map_err(|(_, why)| why)
}

/// Mirrors as a user of this cluster, to whom no ACL applies.
fn own_caller(broker: &Arc<Broker>) -> Caller {
    let who = Who::trusted(PRINCIPAL, (Ipv4Addr::LOCALHOST, 0).into(), "MIRROR");
    Caller { broker: broker.clone(), who, has_logged_in: true, token: None }
}

pub fn own_client(broker: &Arc<Broker>) -> Client<'static> {
    inside::client(own_caller(broker))
}

/// Gives up on a call that would go on asking for longer.
async fn within<T, E: ToString>(
    limit: Duration,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    let answer = tokio::time::timeout(limit, call).await;
    answer.map_err(|_| format!("no answer within {} s", limit.as_secs()))?.map_err(|why| why.to_string())
}

/// The tasks of a mirror, which end when this is dropped.
struct RunningMirror {
    mirror: Arc<Mirror>,
    report: Arc<Mutex<MirrorReport>>,
    _tasks: JoinSet<()>,
}

impl RunningMirror {
    fn serves(&self, mirror: &Mirror) -> bool {
        let own = &self.mirror;
        (&own.settings.from, &own.login, &own.source_cluster)
            == (&mirror.settings.from, &mirror.login, &mirror.source_cluster)
    }
}

pub struct Mirrors {
    /// The cluster's, which encrypts logins.
    secret: Secret,
    pace: Arc<Mutex<Pace>>,
    running: Mutex<BTreeMap<String, RunningMirror>>,
    is_stopped: AtomicBool,
    /// One verification runs at a time, so that it leaves a thread to the copies.
    verifying: tokio::sync::Mutex<()>,
    runtime: OnceLock<Option<Runtime>>,
}

impl Drop for Mirrors {
    fn drop(&mut self) {
        // A runtime must not be waited for on a thread of another one.
        if let Some(Some(runtime)) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Mirrors {
    pub fn new(broker: &Broker, secret: &Secret) -> Arc<Mirrors> {
        Arc::new(Mirrors {
            secret: secret.clone(),
            pace: Arc::new(Mutex::new(Pace::new(broker.config.mirrors.bytes_per_second))),
            running: Mutex::default(),
            is_stopped: AtomicBool::new(false),
            verifying: tokio::sync::Mutex::new(()),
            runtime: OnceLock::new(),
        })
    }

    /// The threads `mirrors`, or the caller's own if no others can be started.
    pub fn threads(&self) -> Handle {
        let start = || {
            let built =
                Builder::new_multi_thread().worker_threads(2).thread_name("mirrors").enable_all().build();
            built.inspect_err(|e| tracing::warn!("mirrors have no threads of their own: {e}")).ok()
        };
        self.runtime
            .get_or_init(start)
            .as_ref()
            .map_or_else(Handle::current, |runtime| runtime.handle().clone())
    }

    /// With connections of its own.
    pub fn context(
        &self,
        broker: &Arc<Broker>,
        name: &str,
        mirror: &Mirror,
    ) -> Result<MirrorContext, String> {
        let login = login::SourceLogin::open(&self.secret, &mirror.login)?;
        Ok(MirrorContext {
            name: name.into(),
            broker: broker.clone(),
            source: login.source(broker, &mirror.settings.from, Some(&mirror.source_cluster))?,
            pace: self.pace.clone(),
            report: Arc::default(),
        })
    }

    pub fn secret(&self) -> &Secret {
        &self.secret
    }

    fn start(&self, broker: &Arc<Broker>, name: &str, mirror: &Arc<Mirror>) -> RunningMirror {
        let mut tasks = JoinSet::new();
        let report = match self.context(broker, name, mirror).map(Arc::new) {
            Ok(context) => {
                tasks.spawn_on(copy::run(context.clone()), &self.threads());
                tasks.spawn_on(sync::run(context.clone()), &self.threads());
                context.report.clone()
            }
            Err(why) => {
                tracing::warn!("the mirror {name} cannot run: {why}");
                Arc::new(Mutex::new(MirrorReport { error: Some(why), ..MirrorReport::default() }))
            }
        };
        RunningMirror { mirror: mirror.clone(), report, _tasks: tasks }
    }

    fn follow(&self, broker: &Arc<Broker>, image: &Image) {
        let mut running = self.running.lock();
        let may_run = !image.is_drill() && !image.is_replaced() && !self.is_stopped.load(Ordering::Acquire);
        let wanted = |name: &String| image.mirrors.get(name).filter(|mirror| may_run && !mirror.is_paused);

        running.retain(|name, running| wanted(name).is_some_and(|mirror| running.serves(mirror)));
        for (name, mirror) in image.mirrors.iter().filter(|(name, _)| wanted(name).is_some()) {
            running.entry(name.clone()).or_insert_with(|| self.start(broker, name, mirror));
        }
    }

    /// Ends all tasks for good.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
        self.running.lock().clear();
    }

    /// What each mirror does on this broker.
    pub fn here(&self) -> BTreeMap<String, MirrorReport> {
        self.running
            .lock()
            .iter()
            .map(|(name, running)| (name.clone(), running.report.lock().clone()))
            .collect()
    }
}

/// Whether two images may differ in a topic. Most differ only in a table.
fn differ_in_topics(old: &Image, new: &Image) -> bool {
    old.topics.len() != new.topics.len() || new.topics.unshared(&old.topics).next().is_some()
}

/// Keeps the tasks of each mirror running, and reports the ends of topics that are being promoted.
pub async fn run(broker: Arc<Broker>, mirrors: Arc<Mirrors>) {
    let mut images = broker.metadata.images();
    let mut seen = Arc::<Image>::default();
    let mut promoting = Vec::new();

    loop {
        let image = images.borrow_and_update().clone();
        mirrors.follow(&broker, &image);

        let before = std::mem::replace(&mut seen, image.clone());
        if image.mirrors.is_empty() {
            promoting.clear();
        } else if differ_in_topics(&before, &image) {
            let is_promoting = |topic: &&Arc<metadata::Topic>| {
                topic.mirrored.as_ref().is_some_and(|mirrored| mirrored.stage == MirrorStage::Promoting)
            };
            promoting = image.topics.values().filter(is_promoting).map(|topic| topic.id).collect();
        }
        report_ends(&broker, &promoting).await;

        let pause = if promoting.is_empty() { FOLLOW_EVERY } else { ENDS_EVERY };
        if let Ok(Err(_)) = tokio::time::timeout(pause, images.changed()).await {
            return;
        }
    }
}

async fn report_ends(broker: &Broker, promoting: &[TopicId]) {
    let command = |id: &TopicId| {
        let topic = broker.topics.by_id(*id)?;
        let mirrored = topic.state.mirrored.as_ref()?;
        let ends = topic.locals().filter_map(|replica| {
            let partition = replica.id.partition.0;
            let (leader_epoch, end) = replica.end_of_copy()?;
            let start = replica.ends().log_start;
            (mirrored.partition(partition).end != Some(end)).then_some(ClosedEnd {
                partition,
                leader_epoch,
                start,
                end,
            })
        });

        let ends = Some(Vec::from_iter(ends)).filter(|ends| !ends.is_empty())?;
        let change = MirrorChange::Topic { topic: *id, change: TopicChange::Ended { ends } };
        Some(Command::Mirror { name: mirrored.mirror.clone(), change })
    };

    let proposals = promoting.iter().filter_map(command).map(|command| broker.metadata.propose(command));
    for outcome in futures::future::join_all(proposals).await {
        if let Err(why) = outcome {
            tracing::debug!("the ends of a promoted topic are reported again: {why}");
        }
    }
}
