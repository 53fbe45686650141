//! The schema registry as any broker asks it. The leader of `_schemas` answers; the rules are in the crate `registry`.
//!
//! Invariants:
//! - The caller has checked the rights.
//! - The topic is made by the first change, and never by a read, because another registry may be about to make it.
//! - A call that would answer differently the second time is sent once.
//!
//! `foreign` reads a topic that another registry writes, and `validation` checks the ids in produced batches.

mod foreign;
pub mod validation;

use crate::broker::Broker;
use crate::coordinator::{self, Caller, Handle, Twin, until};
use crate::peer::ask;
use crate::replicas::Replica;
use crate::topics::TopicEntry;
use futures::future::BoxFuture;
use metadata::{Command, Image, Outcome, Policy, Resource, SCHEMAS_LEVEL};
use parking_lot::Mutex;
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicId};
pub use registry::TOPIC;
use registry::{Answer, Call, Failure, Reply, Request, State, code};
use rules::coordinator::Unread;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// How long a call waits for a leader, and the pause between two attempts.
const WAIT_MS: i64 = 5_000;
const PAUSE: Duration = Duration::from_millis(50);
/// The timeout of a call that a leader has got: more than an append may take.
const WORK: Duration = Duration::from_secs(20);
pub const GUARDED: &str =
    "the topic _schemas belongs to the brokers' schema registry; `lipno schema release` gives it up";

pub type Machine = registry::Registry<Caller<Reply>>;
pub type Inbox = coordinator::Inbox<Request, Reply>;

/// As the program's `questions` read it.
#[derive(Serialize)]
enum Question<'a> {
    Schemas(&'a Call),
}

pub struct Registry {
    pub handle: Handle<Request, Reply>,
    inbox: Mutex<Option<Inbox>>,
    foreign: Arc<tokio::sync::Mutex<foreign::Read>>,
    verdicts: validation::Verdicts,
    /// The monotonic time at which a mirror last found that `_schemas` has all of the source's records.
    mirrored_ms: AtomicI64,
    /// The topics whose rows wait for a schema.
    pub outages: Mutex<BTreeMap<TopicId, Outage>>,
}

#[derive(Clone, Debug)]
pub struct Outage {
    /// On the monotonic clock.
    pub since_ms: i64,
    /// Rows are written without typed columns.
    pub is_given_up: bool,
}

impl Default for Registry {
    fn default() -> Registry {
        let ((handle, inbox), (foreign, verdicts, outages)) = (Handle::channel(), Default::default());
        Registry {
            handle,
            inbox: Mutex::new(Some(inbox)),
            foreign,
            verdicts,
            mirrored_ms: AtomicI64::new(i64::MIN),
            outages,
        }
    }
}

impl Registry {
    pub fn note_mirrored(&self, mono_ms: i64) {
        self.mirrored_ms.fetch_max(mono_ms, Ordering::AcqRel);
    }

    /// The loop's end of the handle, once.
    pub(crate) fn take_inbox(&self) -> Option<Inbox> {
        self.inbox.lock().take()
    }
}

impl Twin<Request, Reply> for Machine {
    fn make(_: &Broker) -> (Machine, Duration) {
        (Machine::default(), Duration::from_secs(86_400))
    }

    fn read(replica: &Replica, epoch: i32) -> Result<(i64, State), Unread> {
        replica::load::whole(replica, epoch, "schemas", |start, end| {
            let mut state = State::default();
            foreign::apply(replica, start, end, &mut state).map(|()| state)
        })
    }

    fn reply_bytes(&self, _: &Request) -> usize {
        0
    }

    fn fresh_id<'a>(broker: &'a Broker, request: &Request) -> BoxFuture<'a, Result<i64, ErrorCode>> {
        let reserve = Command::ReserveSchemaId { above: request.above };
        Box::pin(async move {
            match broker.metadata.propose(reserve).await {
                Ok(Outcome::SchemaId(id)) => Ok(id.into()),
                _ => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
            }
        })
    }

    fn with_id(request: Request, id: i64) -> Request {
        Request { fresh: id.try_into().ok(), ..request }
    }
}

/// Whether clients must not write, shorten, change or delete this topic.
#[inline]
pub fn guards(broker: &Broker, topic: &TopicEntry) -> bool {
    &*topic.name == TOPIC && broker.metadata.image().registry.topic == Some(topic.id)
}

fn unavailable(why: impl std::fmt::Display) -> Failure {
    Failure::new(code::UNAVAILABLE, format!("The schema registry is not available: {why}"))
}

fn check_level(image: &Image) -> Result<(), Failure> {
    let why = || {
        unavailable(format!(
            "it needs metadata level {SCHEMAS_LEVEL}: upgrade all brokers, and remove level.max"
        ))
    };
    image.supports(SCHEMAS_LEVEL).then_some(()).ok_or_else(why)
}

fn leader(image: &Image) -> Option<BrokerId> {
    image.topic(TOPIC)?.partition(0)?.led_by()
}

/// Answers a call on the broker that leads the topic.
pub async fn here(broker: &Broker, call: Call) -> Reply {
    match broker.metadata.image().own_schemas() {
        Some(_) => {
            broker.registry.handle.ask(call.into()).await.unwrap_or_else(|code| Err(unavailable(code.name())))
        }
        None => foreign::answer(broker, call).await,
    }
}

async fn once(broker: &Broker, call: &Call) -> Reply {
    let followed = broker.metadata.images().borrow().clone();
    let to = leader(&followed).ok_or_else(|| unavailable("the topic _schemas has no leader"))?;
    if to == broker.me {
        return here(broker, call.clone()).await;
    }
    let question = Question::Schemas(call);
    tokio::select! {
        answer = ask::one(broker, to, &question, if call.changes() { WORK } else { ask::SOON }) => answer.unwrap_or_else(|why| Err(unavailable(why))),
        () = until(broker, |image| leader(image) != Some(to)) => Err(unavailable("the topic _schemas has just got another leader")),
    }
}

/// The registry's answer. After `code::UNAVAILABLE` it is unknown whether a change was made.
pub async fn ask(broker: &Broker, call: &Call) -> Reply {
    check_level(&broker.metadata.image())?;
    if broker.metadata.image().topic(TOPIC).is_none() {
        match call {
            Call::Register { .. } | Call::Set { .. } => {
                broker.create_schemas_topic().await.map_err(unavailable)?
            }
            // Another broker may have made the topic a moment ago.
            _ => broker.hear_all_changes().await,
        }
    }
    if broker.metadata.image().topic(TOPIC).is_none() {
        return match broker.metadata.is_alone() || broker.metadata.quorum().has_quorum {
            true => State::answer_of_none(call),
            false => Err(unavailable("the metadata quorum has no leader")),
        };
    }
    let (until_ms, probe) = (broker.clock.mono_ms() + WAIT_MS, Call::HighestId);
    loop {
        match once(broker, if call.may_repeat() { call } else { &probe }).await {
            Err(e) if e.error_code == code::UNAVAILABLE && broker.clock.mono_ms() < until_ms => {
                tokio::time::sleep(PAUSE).await
            }
            Ok(_) if !call.may_repeat() => return once(broker, call).await,
            reply => return reply,
        }
    }
}

/// Takes `_schemas` over from another registry, with its ids; or with `false`, gives it up.
pub async fn own(broker: &Broker, owns: bool) -> Result<(), Failure> {
    let (image, refused) = (broker.metadata.image(), |why: String| Failure::new(code::NOT_PERMITTED, why));
    check_level(&image)?;
    let topic = image
        .topic(TOPIC)
        .ok_or_else(|| refused("There is no topic _schemas. The first schema makes it".into()))?;
    if topic.partitions.len() != 1 {
        return Err(refused("The topic _schemas has more than one partition, so it is no registry's".into()));
    }
    let mut commands = Vec::new();
    let above = match owns {
        true => {
            let configs =
                [("cleanup.policy", "compact"), ("write.caching", "false"), (Policy::UNCLEAN, "false")];
            let changes = configs.map(|(key, value)| (key.to_string(), Some(value.to_string()))).into();
            commands.push(Command::AlterConfigs {
                resource: Resource::Topic(TOPIC.into()),
                topic: Some(topic.id),
                changes,
            });
            let Answer::Numbers(highest) = ask(broker, &Call::HighestId).await? else {
                return Err(unavailable("its answer is unknown"));
            };
            highest.first().copied().unwrap_or(0)
        }
        false => 0,
    };
    commands.insert(0, Command::OwnSchemas { topic: owns.then_some(topic.id), above });
    let outcome = broker.metadata.propose(Command::Many(commands)).await.map_err(unavailable)?;
    outcome.refusal().map_or(Ok(()), |why| Err(refused(why.to_string())))
}
