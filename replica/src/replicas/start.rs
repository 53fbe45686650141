//! Opens the replicas of a metadata image, and deals with logs that the image does not place here.
//!
//! Invariants:
//! - Logs are judged only by an image with this start's registration, which is later than every entry that created a log here.
//! - A log is removed only if its topic is known to be deleted or its partition was moved away.

use super::{ConfigOf, Replicas};
use crate::config::PartitionConfig;
use crate::partition::open::{self, Folders, Placement};
use crate::partition::{Partition, Wake};
use arc_swap::ArcSwap;
use metadata::{Image, Topic};
use parking_lot::Mutex;
use protocol::ids::{PartitionIndex, TopicPartition};
use rules::clock::Now;
use rules::cluster::boot::{self, Found};
use rules::partition::Cold;
use std::sync::Arc;
use storage::dir::LogDir;
use storage::set_aside::{self, KeptOffsets};
use storage::{Disk, LogError};
use wrong::Rule;

/// Fewer logs with data than this are not worth a thread.
const OPENED_ALONE: usize = 16;
/// A long start says how far it is after so many logs.
const REPORTED_EVERY: usize = 1_000;

/// A replica of the image that is not open yet.
pub(super) struct Unopened<D: Disk> {
    id: TopicPartition,
    topic: Arc<str>,
    config: Arc<ArcSwap<PartitionConfig>>,
    at: Placement<D>,
    /// The partition has no other replica.
    is_only: bool,
    /// The replica is being added, so it has nothing unless it has a folder.
    is_new: bool,
    former_generation: Option<u32>,
    in_lake: Option<i64>,
}

impl<D: Disk> Unopened<D> {
    pub(super) fn open<W: Wake>(self, now: Now) -> (Arc<Partition<D, W>>, Found) {
        let Unopened { id, topic, config, at, is_only, is_new, former_generation, in_lake } = self;
        // One of several replicas may be behind the lake until it is to lead.
        let opened = if is_new {
            open::open_new(&at, &id, config.load().log, former_generation, now)
        } else {
            let mut opened = open::open(&at, &id, config.load().log, in_lake.filter(|_| is_only), now);
            match former_generation {
                // A damaged log is left as it is, because its leader may take it back. Its reset must still begin higher.
                Some(former) if opened.why_offline.is_some() => {
                    opened.log.set_former_generation(former.max(opened.log.generation()))
                }
                former => opened.begin_after(former),
            }
            opened
        };
        if opened.cut_bytes > 0 {
            tracing::warn!("{topic}-{}: cut {} torn bytes", id.partition.0, opened.cut_bytes);
        }
        let has_data = opened.has_data();
        let stable = if is_only { opened.log.end() } else { opened.stable };
        let p = Partition::new(id, topic, config, at.dir.clone(), opened.log, opened.producers, 0);
        p.await_role(stable);
        if let Some(why) = opened.why_offline {
            p.set_damaged(&why);
            return (p, Found::Failed);
        }
        if has_data {
            at.dir.register(storage::dir::target(&p));
        }
        (p, if at.is_listed || at.has_folder { Found::Whole } else { Found::Nothing })
    }
}

/// What may be a last copy in a log that was moved away while this broker was down.
fn to_set_aside<D: Disk>(image: &Image, id: TopicPartition, dir: &LogDir<D>) -> Option<KeptOffsets> {
    // Without a readable record, more is kept.
    let checkpoint = dir.checkpoint_of(&id).ok().flatten();
    let start = checkpoint.as_ref().map_or(0, |log| log.log_start);
    let newest_epoch = checkpoint.and_then(|log| log.epochs.last().map(|(epoch, _)| *epoch));
    if newest_epoch < image.partition(id)?.unclean_epoch.map(|epoch| epoch.0) {
        return Some(KeptOffsets { start, cut_from: start, end: set_aside::UNKNOWN_END });
    }

    // The new replicas of a cold partition have not copied what its table should have.
    let end = Cold::of(image, id)?.committed;
    (start < end).then_some(KeptOffsets { start, cut_from: end, end })
}

impl<D: Disk, W: Wake> Replicas<D, W> {
    /// True if the image is new enough for `open`.
    pub fn may_open(&self, image: &Image) -> bool {
        boot::epoch(image, self.me, self.incarnation).is_some() || wrong::is(Rule::StrayRemovedByOldImage)
    }

    /// On a broker that is alone, a log of a topic that the image never heard of proves that metadata was lost. In a cluster
    /// the image may have forgotten a topic that was deleted while this broker was away.
    pub fn refuse_unknown(&self, image: &Image) -> Result<(), String> {
        if !image.is_alone() || image.recoveries > 0 {
            return Ok(());
        }
        let known =
            |tp: &TopicPartition| image.topics.contains_key(&tp.topic) || image.deleted.contains(&tp.topic);
        let folders = open::folders(&self.dirs).map_err(|e| e.to_string())?;
        match folders.iter().find(|(tp, _)| !known(tp)) {
            None => Ok(()),
            Some((tp, dir)) => Err(format!(
                "{} holds records of a topic that the metadata does not know: the metadata is older than the logs, \
                 or damaged. Restore it from a copy, or move this folder away to go on without it",
                dir.folder(tp).display()
            )),
        }
    }

    /// Opens this broker's replicas, before the threads of the dirs run, and says what it found of each. `NotReady` unless
    /// `may_open`.
    pub fn open(
        &self,
        now: Now,
        image: &Arc<Image>,
        config_of: ConfigOf<'_>,
    ) -> Result<Vec<(TopicPartition, Found)>, LogError> {
        if !self.may_open(image) {
            return Err(LogError::NotReady);
        }
        self.dirs.iter().try_for_each(|dir| dir.sweep_deleted())?;
        let folders = open::folders(&self.dirs)?;
        let unopened = image.topics.values().flat_map(|t| self.unopened(image, t, &folders, config_of));
        let opened = self.open_all(unopened.collect(), now)?;
        opened.iter().for_each(|(p, _)| p.mark_unverified());
        self.insert(opened.iter().map(|(p, _)| p.clone()).collect());
        self.remove_strays(image, &folders)?;
        let is_new = self.give_roles(now, image, image.topics.values());
        self.show(now, image, is_new);
        Ok(opened.into_iter().map(|(p, found)| (p.id, found)).collect())
    }

    /// Places the replicas of a topic that belong here and are not open.
    pub(super) fn unopened(
        &self,
        image: &Image,
        t: &Topic,
        folders: &Folders<D>,
        config_of: ConfigOf<'_>,
    ) -> Vec<Unopened<D>> {
        let here = self.of_topic(t.id);
        let mut shared = self.any_of(t.id).map(|p| (p.topic.clone(), p.config.clone()));
        let lake = image.lake.get(&t.id);
        let has_lost_dirs = image.brokers.get(&self.me).is_some_and(|b| b.has_lost_dirs);
        let mut out = Vec::new();
        for (index, p) in (0..).zip(&t.partitions).filter(|(_, p)| p.replicas.contains(&self.me)) {
            let id = TopicPartition { topic: t.id, partition: PartitionIndex(index) };
            if here.binary_search_by_key(&id, |p| p.id).is_ok() {
                continue;
            }
            let is_new = p.adding.contains(&self.me);
            let at =
                if is_new { open::place_new(&self.dirs, &id) } else { open::place(&self.dirs, folders, &id) };
            let Some(at) = at else { break };
            // An operator may have elected it before it had a folder. The journal's runs are then from its removed log, too.
            let is_new = is_new
                || (p.removed_in.is_some()
                    && p.unclean_epoch.is_some()
                    && !open::had_folder(&at, &id)
                    && !open::has_begun(&at, &id));
            at.dir.place();
            let first = || (Arc::from(t.name.as_str()), Arc::new(ArcSwap::from_pointee(config_of(t))));
            let (topic, config) = shared.get_or_insert_with(first).clone();
            // A replica that was on a lost disk is reported as gone, and must be able to lead after an unclean election. On later
            // starts, only its absence from the ISR shows that.
            let is_gone = has_lost_dirs || !p.isr.contains(&self.me);
            let is_lost = is_gone && !image.is_alone() && !at.is_listed && !at.has_folder;
            let in_lake = lake
                .and_then(|l| l.offsets.get(&index).copied())
                .filter(|_| p.unclean_epoch.is_none() && !is_lost);
            out.push(Unopened {
                id,
                topic,
                config,
                at,
                is_only: p.replicas.len() == 1,
                is_new,
                former_generation: open::former_generation(p),
                in_lake,
            });
        }
        out
    }

    /// Opens many logs on several threads, because opening mostly waits for syncs.
    fn open_all(
        &self,
        all: Vec<Unopened<D>>,
        now: Now,
    ) -> Result<Vec<(Arc<Partition<D, W>>, Found)>, LogError> {
        let total = all.len();
        if self.settings.openers <= 1 || all.iter().filter(|u| u.at.has_folder).count() < OPENED_ALONE {
            return Ok(all.into_iter().map(|u| u.open(now)).collect());
        }
        let waiting = Mutex::new(all.into_iter().enumerate());
        let opener = || {
            let mut opened = Vec::new();
            loop {
                let Some((i, next)) = waiting.lock().next() else { return opened };
                if i > 0 && i.is_multiple_of(REPORTED_EVERY) {
                    tracing::info!("recovering logs: {i} of {total} partitions");
                }
                opened.push(next.open::<W>(now));
            }
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..self.settings.openers).map(|_| scope.spawn(opener)).collect();
            let mut opened = Vec::with_capacity(total);
            for t in threads {
                opened.extend(
                    t.join().map_err(|_| LogError::Offline("a thread of the recovery ended badly".into()))?,
                );
            }
            Ok(opened)
        })
    }

    /// Folders and checkpoint records of logs that the image does not place here.
    fn remove_strays(&self, image: &Image, folders: &Folders<D>) -> Result<(), LogError> {
        let listed = self.dirs.iter().flat_map(|d| d.listed().into_iter().map(move |tp| (tp, d.clone())));
        let all: Folders<D> = folders.iter().map(|(tp, d)| (*tp, d.clone())).chain(listed).collect();
        for (tp, dir) in all.into_iter().filter(|(tp, _)| self.get(*tp).is_none()) {
            let folder = dir.folder(&tp);
            let is_deleted = image.deleted.contains(&tp.topic) || wrong::is(Rule::StrayRemovedByOldImage);
            // A partition's replicas change only by moves, and the image is newer than all that this broker did.
            let is_moved = image.level >= metadata::MOVES_LEVEL && image.partition(tp).is_some();
            if !is_deleted && !is_moved && folders.contains_key(&tp) {
                tracing::warn!(
                    "{} holds records of a partition that the metadata does not place on this broker. It is kept and not \
                     served; remove it if its topic was deleted",
                    folder.display()
                );
                continue;
            }
            tracing::info!(
                "{tp}: {}, removing the log",
                if is_moved { "it was moved away" } else { "its topic is gone" }
            );
            let kept = to_set_aside(image, tp, &dir)
                .map_or(Ok(()), |offsets| set_aside::keep(&*dir.disk, &dir.path, tp, offsets));
            match kept.and_then(|()| dir.remove(&tp)) {
                // It is tried again at the next start, and nobody is served from it.
                Err(e @ (LogError::Io(_) | LogError::Full)) => {
                    tracing::error!("{}: the log is not needed any more, but stays: {e}", folder.display())
                }
                removed => removed?,
            }
        }
        Ok(())
    }
}
