//! Share groups at the leaders of their partitions. The decisions are in `rules::groups::share`.
//!
//! Invariants:
//! - A group has at most one `Lending` for a partition here, and only in the leader epoch in which it was made.
//! - No lock of this module is held together with a log's.
//!
//! A request takes its turn in a `session`, and then `acknowledge`s and `fetch`es. Each `lending` has a `keeper`, which stores its
//! state over the `link` to the coordinator, ends its locks, and writes its dead `letters`, which the coordinator `watch`es.

pub mod acknowledge;
pub mod fetch;
mod keeper;
mod lending;
pub(crate) mod letters;
pub(crate) mod link;
mod read;
pub mod session;
pub(crate) mod watch;

use crate::broker::Broker;
use crate::replicas::Replica;
use crate::security::{Access, Op};
use crate::topics::TopicEntry;
use lending::Lending;
use parking_lot::Mutex;
use protocol::ErrorCode;
use protocol::ids::TopicId;
use rules::groups::share::sessions::Sessions;
use rules::groups::share::{Place, ShareConfig};
use session::Seat;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Each has a task.
const LENDINGS_MAX: usize = 100_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LendingKey {
    place: Place,
    group: Arc<str>,
}

pub struct ShareGroups {
    sessions: Mutex<Sessions<Seat>>,
    lendings: Mutex<BTreeMap<LendingKey, Arc<Lending>>>,
}

/// A partition that this broker leads, and that the client may read.
struct Led {
    topic: Arc<TopicEntry>,
    replica: Arc<Replica>,
}

impl Led {
    fn of(access: Access<'_>, place: Place) -> Result<Led, ErrorCode> {
        Led::in_topic(access.topic_by_id(Op::Read, TopicId(place.topic))?, place.partition)
    }

    fn in_topic(topic: Arc<TopicEntry>, partition: i32) -> Result<Led, ErrorCode> {
        let replica = topic.replica(partition)?.clone();

        // A leader that is cut off may have a successor that lends the same records.
        match replica.check_reader(-1) {
            Ok(false) => Ok(Led { topic, replica }),
            _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }
}

impl ShareGroups {
    pub fn new(config: &ShareConfig) -> ShareGroups {
        ShareGroups { sessions: Mutex::new(Sessions::new(config.sessions_max)), lendings: Mutex::default() }
    }

    pub fn session_count(&self) -> usize {
        self.sessions.lock().count()
    }

    /// Why groups cannot store their state or write their dead letters, in sentences.
    pub fn troubles(&self) -> Vec<String> {
        let all = Vec::from_iter(self.lendings.lock().values().cloned());
        let mut sentences = Vec::from_iter(all.iter().filter_map(|lending| lending.trouble()));
        sentences.sort();
        sentences.dedup();
        sentences
    }

    fn find(&self, group: &Arc<str>, place: Place) -> Option<Arc<Lending>> {
        self.lendings.lock().get(&LendingKey { place, group: group.clone() }).cloned()
    }

    /// Begins to load the group's state of the partition, unless that is done.
    fn find_or_load(
        broker: &Arc<Broker>,
        group: &Arc<str>,
        place: Place,
        led: &Led,
    ) -> Result<Arc<Lending>, ErrorCode> {
        let leader_epoch = led.replica.leader_epoch();
        let key = LendingKey { place, group: group.clone() };
        let is_current = |lending: &&Arc<Lending>| {
            lending.leader_epoch == leader_epoch && Arc::ptr_eq(&lending.replica, &led.replica)
        };

        let mut all = broker.share_groups.lendings.lock();
        if let Some(lending) = all.get(&key).filter(is_current) {
            return Ok(lending.clone());
        }
        if all.len() >= LENDINGS_MAX {
            return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        }

        let lending = Arc::new(Lending::new(key.clone(), led, leader_epoch));
        let replaced = all.insert(key, lending.clone());
        drop(all);

        replaced.iter().for_each(|replaced| replaced.end(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        tokio::spawn(keeper::run(broker.clone(), lending.clone()));
        Ok(lending)
    }

    /// Has the partition's waiting dead letters written, although no member may fetch.
    fn resume(broker: &Arc<Broker>, group: &str, place: Place) -> Result<(), ErrorCode> {
        let topic = broker.topics.by_id(TopicId(place.topic)).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        let led = Led::in_topic(topic, place.partition)?;
        ShareGroups::find_or_load(broker, &group.into(), place, &led).map(drop)
    }

    fn remove(&self, lending: &Arc<Lending>) {
        let mut all = self.lendings.lock();
        if all.get(&lending.key).is_some_and(|known| Arc::ptr_eq(known, lending)) {
            all.remove(&lending.key);
        }
    }
}
