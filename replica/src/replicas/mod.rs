//! The replicas on this broker: opens, assigns roles to, moves and removes them as the metadata image says.
//!
//! Invariants:
//! - An image gives roles only if it shows this incarnation of the broker, unfenced.
//! - A replica stays the same object as long as its topic exists, even if it is moved away and back.
//! - The parts that two images share are not looked at.
//! - No lock is held during disk I/O.
//! - One thread calls `open` and `follow`.

mod start;

use crate::config::PartitionConfig;
use crate::partition::open::Folders;
use crate::partition::{Awake, Partition, Wake, Wish};
use crate::throttles::{Rates, Throttles};
use arc_swap::ArcSwap;
use metadata::map::Map;
use metadata::{Command, Image, Resource, Topic};
use parking_lot::{Mutex, RwLock};
use protocol::Uuid;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use rules::clock::Now;
use rules::partition::{Cold, Mirroring, REPEAT_MS, Role, View};
use slab::Slab;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use storage::Disk;
use storage::dir::LogDir;

/// How often `Replicas::tick` is to be called.
pub const TICK_MS: i64 = 200;
/// The most partitions in one command.
const CHANGES_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// A follower that has not caught up for so long leaves the ISR.
    pub lag_ms: i64,
    /// A leader that has heard from neither the controller nor its whole ISR for this long refuses its clients.
    pub cut_off_ms: i64,
    /// How long a follower's fetch waits for records.
    pub fetch_wait_ms: i32,
    /// The shorter wait just after roles changed, when the follower may have more partitions to fetch.
    pub hurried_wait_ms: i64,
    /// The most bytes that a fetch gets for one partition, and in total.
    pub fetch_max_bytes: i32,
    pub response_max_bytes: i32,
    /// The smallest part size for a move's records (`parts`).
    pub part_min_bytes: u64,
    /// Logs that are opened at the same time at a start; with 1 no thread is made.
    pub openers: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            lag_ms: 10_000,
            cut_off_ms: 3_000,
            fetch_wait_ms: 500,
            hurried_wait_ms: 20,
            fetch_max_bytes: 4 << 20,
            response_max_bytes: 10 << 20,
            part_min_bytes: 128 << 10,
            openers: 8,
        }
    }
}

/// Gives the configs of a topic of the image. Asked for new topics, and when their own or a broker's configs changed.
pub type ConfigOf<'a> = &'a dyn Fn(&Topic) -> PartitionConfig;

/// A period in which a replica has one role. A briefly fenced broker has two in the same leader epoch, and between them its
/// replicas forget what their leaders said.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    /// The leader epoch.
    pub epoch: i32,
    /// How often roles had changed on this broker when it began.
    since: u64,
}

fn range_of(topic: TopicId) -> RangeInclusive<TopicPartition> {
    let id = |index| TopicPartition { topic, partition: PartitionIndex(index) };
    id(0)..=id(i32::MAX)
}

/// The cold topics whose start, table or saved offsets have changed.
fn changed_cold<'a>(old: &Image, image: &'a Image) -> Vec<&'a Arc<Topic>> {
    fn changed<'a, T>(now: &'a Map<TopicId, Arc<T>>, old: &Map<TopicId, Arc<T>>) -> Vec<&'a TopicId> {
        let is_changed = |(id, t): &(&TopicId, &Arc<T>)| !old.get(id).is_some_and(|o| Arc::ptr_eq(o, t));
        now.unshared(old).filter(is_changed).map(|(id, _)| id).collect()
    }
    if image.cold.is_empty() {
        return Vec::new();
    }
    let all = [
        changed(&image.cold, &old.cold),
        changed(&image.lake, &old.lake),
        changed(&image.saves.tables, &old.saves.tables),
    ];
    all.into_iter()
        .flatten()
        .filter(|id| image.cold.contains_key(id))
        .filter_map(|id| image.topics.get(id))
        .collect()
}

pub struct Replicas<D: Disk, W: Wake> {
    me: BrokerId,
    incarnation: Uuid,
    broker_epoch: AtomicI64,
    dirs: Vec<Arc<LogDir<D>>>,
    settings: Settings,
    all: RwLock<BTreeMap<TopicPartition, Arc<Partition<D, W>>>>,
    /// Replicas that were moved away since the start. They have no role and no log.
    left: Mutex<BTreeMap<TopicPartition, Arc<Partition<D, W>>>>,
    pub(crate) throttles: Throttles,
    /// Replicas of partitions that have other replicas too.
    shared: RwLock<BTreeMap<TopicPartition, (Arc<Partition<D, W>>, Role, Term)>>,
    awake: Arc<Awake>,
    /// Partitions without other replicas that need ticks all the same, until their logs are reset.
    resetting: Mutex<BTreeSet<TopicPartition>>,
    /// How often `shared` changed, and when it did last.
    changes: AtomicU64,
    changed_ms: AtomicI64,
    /// Sessions and fetchers, which are woken when `shared` changes.
    watchers: Mutex<Slab<W::Fetch>>,
    /// When offline replicas were last reported.
    reported_ms: AtomicI64,
    /// `None` until the logs are open.
    shown: Mutex<Option<Arc<Image>>>,
}

impl<D: Disk, W: Wake> Replicas<D, W> {
    pub fn new(me: BrokerId, incarnation: Uuid, dirs: Vec<Arc<LogDir<D>>>, settings: Settings) -> Self {
        Replicas {
            me,
            incarnation,
            broker_epoch: AtomicI64::new(-1),
            dirs,
            settings,
            all: RwLock::default(),
            left: Mutex::default(),
            throttles: Throttles::default(),
            shared: RwLock::default(),
            awake: Arc::default(),
            resetting: Mutex::default(),
            changes: AtomicU64::new(0),
            changed_ms: AtomicI64::new(i64::MIN),
            watchers: Mutex::default(),
            reported_ms: AtomicI64::new(i64::MIN),
            shown: Mutex::new(None),
        }
    }

    pub fn dirs(&self) -> &[Arc<LogDir<D>>] {
        &self.dirs
    }

    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// `None` says nothing of whether the partition exists.
    pub fn get(&self, id: TopicPartition) -> Option<Arc<Partition<D, W>>> {
        self.all.read().get(&id).cloned()
    }

    /// In the order of their numbers.
    pub fn of_topic(&self, topic: TopicId) -> Vec<Arc<Partition<D, W>>> {
        self.all.read().range(range_of(topic)).map(|(_, p)| p.clone()).collect()
    }

    /// One replica of a topic, perhaps one that was moved away. All share its name and configs.
    fn any_of(&self, topic: TopicId) -> Option<Arc<Partition<D, W>>> {
        let here = self.all.read().range(range_of(topic)).next().map(|(_, p)| p.clone());
        here.or_else(|| self.left.lock().range(range_of(topic)).next().map(|(_, p)| p.clone()))
    }

    /// How fast replicas outside the ISR are copied from now on.
    pub fn set_rates(&self, now: Now, rates: Rates) {
        self.throttles.set(rates, now.mono_ms);
    }

    pub fn all(&self) -> Vec<Arc<Partition<D, W>>> {
        self.all.read().values().cloned().collect()
    }

    /// The brokers that this one follows, ascending.
    pub fn leaders(&self) -> Vec<BrokerId> {
        let mut leaders = BTreeSet::new();
        for (_, role, _) in self.shared.read().values() {
            if let Role::Follower(leader) = role {
                leaders.insert(*leader);
            }
        }
        leaders.into_iter().collect()
    }

    /// True if some partition here has other replicas.
    pub(crate) fn is_replicated(&self) -> bool {
        !self.shared.read().is_empty()
    }

    /// False if `tick` has nothing to do before the next image.
    pub fn needs_ticks(&self) -> bool {
        self.is_replicated() || !self.resetting.lock().is_empty()
    }

    /// The replicas that follow a broker.
    pub(crate) fn led_by(&self, leader: BrokerId) -> Vec<(Arc<Partition<D, W>>, Term)> {
        let shared = self.shared.read();
        let following = shared.values().filter(|(_, role, _)| *role == Role::Follower(leader));
        following.map(|(p, _, term)| (p.clone(), *term)).collect()
    }

    /// This broker and its broker epoch.
    pub(crate) fn identity(&self) -> (BrokerId, i64) {
        (self.me, self.broker_epoch.load(Ordering::Acquire))
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    pub(crate) fn changed_ms(&self) -> i64 {
        self.changed_ms.load(Ordering::Acquire)
    }

    pub(crate) fn watch(&self, token: W::Fetch) -> usize {
        self.watchers.lock().insert(token)
    }

    pub(crate) fn unwatch(&self, key: usize) {
        self.watchers.lock().try_remove(key);
    }

    /// Follows a new image: topics that came, grew and went, leaders, ISRs and configs. Does nothing before `open`.
    pub fn follow(&self, now: Now, image: &Arc<Image>, config_of: ConfigOf<'_>) {
        let Some(old) = self.shown.lock().clone() else { return };
        let configs = image.configs.unshared(&old.configs).chain(old.configs.unshared(&image.configs));
        let configs: BTreeSet<&Resource> =
            configs.map(|(r, _)| r).filter(|r| old.configs.get(*r) != image.configs.get(*r)).collect();
        let configured: Vec<&Arc<Topic>> = match configs.iter().any(|r| matches!(r, Resource::Broker(_))) {
            true => image.topics.values().collect(),
            false => configs.iter().filter_map(|r| image.topic(r.topic()?)).collect(),
        };
        for t in &configured {
            self.configure(t, config_of);
        }
        let unshared = image.topics.unshared(&old.topics).map(|(_, t)| t);
        let changed: Vec<&Arc<Topic>> =
            unshared.filter(|t| !old.topics.get(&t.id).is_some_and(|o| Arc::ptr_eq(o, t))).collect();
        for t in &changed {
            self.take_back(t);
            let opened =
                self.unopened(image, t, &Folders::new(), config_of).into_iter().map(|u| u.open(now).0);
            self.insert(opened.collect());
        }
        let is_for_all = old.brokers != image.brokers
            || old.defaults() != image.defaults()
            || old.is_replaced() != image.is_replaced()
            || old.is_lake_a_safe_place() != image.is_lake_a_safe_place();
        let mut is_new = if is_for_all {
            self.give_roles(now, image, image.topics.values())
        } else {
            self.give_roles(
                now,
                image,
                changed.into_iter().chain(configured).chain(changed_cold(&old, image)),
            )
        };
        for (id, _) in old.topics.unshared(&image.topics).filter(|(id, _)| !image.topics.contains_key(*id)) {
            is_new |= self.remove_topic(*id);
        }
        self.show(now, image, is_new);
    }

    /// Replicas that were moved away and are added again.
    fn take_back(&self, topic: &Topic) {
        let is_back = |id: &TopicPartition, _: &mut _| {
            topic.partition(id.partition.0).is_some_and(|p| p.replicas.contains(&self.me))
        };
        let back: Vec<_> = self.left.lock().extract_if(range_of(topic.id), is_back).map(|(_, p)| p).collect();
        for p in &back {
            p.come_back();
            p.dir().place();
            p.configs_changed();
        }
        self.insert(back);
    }

    /// Takes out a replica that has just lost its role for good.
    fn give_up(&self, replica: Arc<Partition<D, W>>) {
        self.all.write().remove(&replica.id);
        replica.dir().unplace();
        replica.leave();
        self.left.lock().insert(replica.id, replica);
    }

    fn insert(&self, opened: Vec<Arc<Partition<D, W>>>) {
        self.all.write().extend(opened.into_iter().map(|p| (p.id, p)));
    }

    fn show(&self, now: Now, image: &Arc<Image>, has_new_roles: bool) {
        *self.shown.lock() = Some(image.clone());
        if has_new_roles {
            self.changed_ms.store(now.mono_ms, Ordering::Release);
            self.changes.fetch_add(1, Ordering::AcqRel);
            let watchers: Vec<W::Fetch> = self.watchers.lock().iter().map(|(_, w)| w.clone()).collect();
            watchers.iter().for_each(W::readable);
        }
    }

    fn configure(&self, topic: &Topic, config_of: ConfigOf<'_>) {
        let Some(first) = self.any_of(topic.id) else { return };
        let (config, held): (_, &ArcSwap<PartitionConfig>) = (config_of(topic), &first.config);
        if **held.load() != config {
            held.store(Arc::new(config));
            self.of_topic(topic.id).iter().for_each(|p| p.configs_changed());
        }
    }

    /// Returns whether a partition with several replicas has another role or leader epoch now.
    fn give_roles<'a>(&self, now: Now, image: &Image, topics: impl Iterator<Item = &'a Arc<Topic>>) -> bool {
        if let Some(epoch) = rules::cluster::boot::epoch(image, self.me, self.incarnation) {
            self.broker_epoch.store(epoch, Ordering::Release);
        }
        let has_roles = image.gives_roles(self.me, self.incarnation);
        let mut is_new = false;
        for t in topics {
            let (mut policy, lake) = (None, image.lake.get(&t.id));
            for replica in self.of_topic(t.id) {
                let index = replica.id.partition.0;
                let Some(p) = t.partition(index) else { continue };
                let is_shared = p.replicas.len() > 1;
                let min_isr =
                    if is_shared { policy.get_or_insert_with(|| image.policy(t)).min_isr_of(p) } else { 1 };
                let view = View::of(image, p, self.me, has_roles, min_isr, self.settings.lag_ms);
                let cold = Cold::of(image, replica.id).map(Box::new);
                let mirror = Mirroring::of(t, index);
                let view = View { is_closed: t.is_closed() || image.is_replaced(), cold, mirror, ..view };
                let (role, epoch) = (view.role, view.leader_epoch);
                replica.follow(now, view, lake.and_then(|l| l.offsets.get(&index).copied()));
                if !p.replicas.contains(&self.me) {
                    is_new |= self.shared.write().remove(&replica.id).is_some();
                    self.give_up(replica);
                } else if !is_shared {
                    is_new |= p.removed_in.is_some() && self.shared.write().remove(&replica.id).is_some();
                    // An only replica gets no ticks.
                    replica.lead_on_if_alone(now);
                    if replica.is_resetting() {
                        self.resetting.lock().insert(replica.id);
                    }
                } else {
                    let mut shared = self.shared.write();
                    if shared.get(&replica.id).is_none_or(|(_, r, t)| (*r, t.epoch) != (role, epoch)) {
                        self.awake.lock().insert(replica.id);
                        shared.insert(replica.id, (replica, role, Term { epoch, since: self.changes() }));
                        is_new = true;
                    }
                }
            }
        }
        is_new
    }

    /// Returns whether it had partitions with several replicas here.
    fn remove_topic(&self, topic: TopicId) -> bool {
        let mut was_shared = false;
        // The removal of their logs is queued already.
        self.left.lock().extract_if(range_of(topic), |_, _| true).for_each(drop);
        for p in self.of_topic(topic) {
            let id = p.id;
            self.all.write().remove(&id);
            was_shared |= self.shared.write().remove(&id).is_some();
            p.set_offline("the topic was deleted");
            p.dir().unplace();
            // A folder that cannot be removed is no reason to stop serving the others; the next start tries again.
            let remove = move |d: &LogDir<D>| {
                d.remove(&id).unwrap_or_else(|e| tracing::error!("removing {id}: {e}"));
                Ok(())
            };
            p.dir().submit(remove, |_| {});
        }
        was_shared
    }

    /// The partitions to tick: those that are awake. All of them while this broker may be cut off or a log dir is failed or
    /// unhealthy, because nothing else tells them of that.
    fn to_tick(&self, now: Now, controller_heard_ms: Option<i64>) -> Vec<Arc<Partition<D, W>>> {
        let is_heard =
            controller_heard_ms.is_some_and(|ms| ms >= now.mono_ms.saturating_sub(self.settings.cut_off_ms));
        let awake = std::mem::take(&mut *self.awake.lock());
        let shared = self.shared.read();
        if is_heard && !self.dirs.iter().any(|d| d.is_failed() || d.health.trouble().is_some()) {
            awake.iter().filter_map(|id| shared.get(id)).map(|(p, ..)| p.clone()).collect()
        } else {
            shared.values().map(|(p, ..)| p.clone()).collect()
        }
    }

    #[cfg(test)]
    pub(crate) fn is_at_rest(&self) -> bool {
        self.awake.lock().is_empty()
    }

    /// Checks followers and leases against the clock, and returns the commands to propose. Their outcomes can be ignored, because
    /// a command is repeated until an image reflects it. `controller_heard_ms` is monotonic.
    pub fn tick(&self, now: Now, controller_heard_ms: Option<i64>) -> Vec<Command> {
        let resetting = std::mem::take(&mut *self.resetting.lock());
        for p in resetting.into_iter().filter_map(|id| self.get(id)).filter(|p| p.is_resetting()) {
            self.resetting.lock().insert(p.id);
            p.retry_yield(now);
        }
        let (id, epoch) = self.identity();
        let (mut changes, mut lost) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for p in self.to_tick(now, controller_heard_ms) {
            match p.tick(now, (id, epoch), controller_heard_ms, self.settings.cut_off_ms, &self.awake) {
                Some(Wish::Isr(leader, change)) => changes.entry(leader).or_default().push(change),
                Some(Wish::Leave(partition_epoch)) => lost.push((p.id, partition_epoch)),
                None => {}
            }
        }
        let mut commands = Vec::new();
        for ((id, epoch), all) in changes {
            commands.extend(all.chunks(CHANGES_MAX).map(|c| Command::AlterPartitions {
                id,
                epoch,
                changes: c.to_vec(),
            }));
        }
        if !lost.is_empty()
            && now.mono_ms.saturating_sub(self.reported_ms.load(Ordering::Relaxed)) >= REPEAT_MS
        {
            self.reported_ms.store(now.mono_ms, Ordering::Relaxed);
            commands.extend(lost.chunks(CHANGES_MAX).map(|l| Command::LoseReplicas {
                id,
                epoch,
                lost: l.to_vec(),
            }));
        }
        commands
    }
}
