//! The cluster's status as one broker sees it.
//!
//! Invariants:
//! - `Status::of` depends only on an image and a view of the quorum; `Status::at` adds what the brokers report.
//! - `/readyz`, the metrics, the log and `lipno cluster status` all say the same.
//!
//! Field names are those of the JSON.

use super::{progress, troubles};
use crate::version::Build;
use lipno_broker::broker::Broker;
use lipno_broker::config::listeners::authority;
use metadata::{BrokerState, Image};
use protocol::ids::BrokerId;
use raft::QuorumView;
use serde::{Deserialize, Serialize};
use storage::dir::Trouble;

/// Partitions that are listed by name.
const TROUBLED_MAX: usize = 100;
/// Names in a sentence.
const NAMED_MAX: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub cluster_id: String,
    /// The broker that reports this status.
    pub node_id: i32,
    /// Of that broker. Version 0.1.0 reports none.
    pub build: Option<Build>,
    pub controller: Option<i32>,
    /// False without a quorum: all other fields may then be stale.
    pub is_current: bool,
    /// There are no `problems`.
    pub is_healthy: bool,
    pub term: u64,
    pub metadata_version: u64,
    /// The rules by which the metadata changes; an upgrade raises it.
    #[serde(default)]
    pub level: u32,
    pub voters: usize,
    pub brokers: Vec<Member>,
    pub partitions: Partitions,
    /// Partitions that lack a leader or a replica in sync, the worst first; 100 at most.
    pub troubled: Vec<Troubled>,
    /// What has failed, in sentences.
    pub problems: Vec<String>,
    /// What works, but would not survive a failure.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: i32,
    /// `live`, `starting`, `fenced`, `stopped`, or `silent`: live in the metadata, but not heard here.
    pub state: String,
    /// In Raft: `leader`, `voter`, `learner` or `none`.
    pub role: String,
    /// `serving`, `draining` or `leaving`.
    #[serde(default)]
    pub duty: String,
    pub epoch: i64,
    /// `host:port` of its first listener.
    pub kafka: String,
    pub peer: String,
    pub rack: Option<String>,
    pub replicas: usize,
    pub leaders: usize,
}

/// Counts; a partition may be in several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partitions {
    pub total: usize,
    pub under_replicated: usize,
    pub under_min_isr: usize,
    pub offline: usize,
    #[serde(default)]
    pub moving: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Troubled {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    /// Live members only.
    pub isr: Vec<i32>,
}

/// The brokers, without their counts of partitions.
fn members(image: &Image, quorum: &QuorumView) -> Vec<Member> {
    let one = |(id, b): (BrokerId, &metadata::Broker)| {
        let view = quorum.members.iter().find(|m| m.raft_node == b.raft_node);
        let state = match b.state {
            BrokerState::Live if view.is_some_and(|m| !m.is_alive) => "silent",
            BrokerState::Live => "live",
            BrokerState::Starting => "starting",
            BrokerState::Fenced => "fenced",
            BrokerState::Retired | BrokerState::Vacant => "stopped",
        };
        let role = match view {
            Some(m) if m.is_leader && quorum.has_quorum => "leader",
            Some(m) if m.is_voter => "voter",
            Some(_) => "learner",
            None => "none",
        };
        Member {
            id: id.0,
            state: state.into(),
            role: role.into(),
            duty: progress::duty_name(b.duty).into(),
            epoch: b.epoch,
            kafka: b.listeners.first().map(|l| authority(&l.host, l.port)).unwrap_or_default(),
            peer: view.map(|m| m.address.clone()).unwrap_or_default(),
            rack: b.rack.clone(),
            replicas: 0,
            leaders: 0,
        }
    };
    image.registered().map(one).collect()
}

/// Sentences on the quorum and on each broker that does not serve. It walks no partitions.
pub fn missing(image: &Image, quorum: &QuorumView) -> Vec<String> {
    let mut out = Vec::new();
    let voters = quorum.voters.len();
    let heard = quorum.members.iter().filter(|m| m.is_voter && m.is_alive).count();
    if !quorum.has_quorum {
        out.push(format!(
            "the metadata quorum has no leader ({heard} of {voters} voters are heard): no leaders are elected and no \
             topics change"
        ));
    }
    for m in members(image, quorum) {
        let how = match m.state.as_str() {
            "live" => continue,
            "starting" => "it has not opened its logs yet",
            "stopped" => "it was stopped",
            "fenced" => "the controller does not hear it",
            _ => "this broker does not hear it",
        };
        out.push(format!("broker {} ({}) is missing: {how}", m.id, m.kafka));
    }
    let members = quorum.members.iter().filter(|m| !image.removed.contains(&m.raft_node));
    for m in members.filter(|m| image.registered().all(|(id, _)| id != m.broker)) {
        out.push(format!(
            "broker {} ({}) is missing: it has joined, but not registered; start or decommission it",
            m.broker.0, m.address
        ));
    }
    if quorum.has_quorum && heard < voters && heard <= voters / 2 + 1 {
        out.push(format!(
            "{heard} of {voters} voters are heard: one more loss stops elections and changes of topics"
        ));
    }
    out
}

/// "a, b and 7 more"
pub(super) fn named(names: impl Iterator<Item = String>, count: usize) -> String {
    let first = names.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if count > NAMED_MAX { format!("{first} and {} more", count - NAMED_MAX) } else { first }
}

/// Topics that are on their way to three replicas. No broker should be stopped meanwhile, so the cluster is not healthy yet.
fn growth(image: &Image) -> Option<String> {
    let is_wanted = rules::cluster::moves::is_growth_wanted(image);
    let gains = |p: &metadata::Partition| p.target().len() > p.origin().len();
    let growing =
        || image.topics.values().filter(|t| (t.grows && is_wanted) || t.partitions.iter().any(gains));
    let count = if is_wanted || image.sums.moving > 0 { growing().count() } else { 0 };
    (count > 0).then(|| {
        format!("topics are still getting more replicas: {}", named(growing().map(|t| t.name.clone()), count))
    })
}

/// Names the topics with a table that have a partition without a replica on the lake's sole writer.
fn beyond_the_lake(broker: &Broker, image: &Image) -> Option<String> {
    let writer = metadata::lake::owners::pinned(image)?;
    let is_beyond = |t: &metadata::Topic| t.partitions.iter().any(|p| !p.replicas.contains(&writer));
    let found = image.topics.values().filter(|t| is_beyond(t) && lipno_broker::moves::has_table(broker, t));
    let names: Vec<String> = found.map(|t| t.name.clone()).collect();
    (!names.is_empty()).then(|| {
        let names = named(names.iter().cloned(), names.len());
        format!(
            "tables get no rows of partitions without a replica on broker {}, until a rebalance: {names}",
            writer.0
        )
    })
}

/// Whether tables of a cluster are in a folder that only one of its brokers has.
fn lake_on_one_disk(broker: &Broker, image: &Image) -> Option<String> {
    let is_in_bucket = broker.config.lake.url.as_deref().and_then(tiering::store::bucket_of).is_some();
    let is_so = !image.is_alone() && image.shared_lake.is_none() && !is_in_bucket && !image.lake.is_empty();
    let writer = troubles::name(image, image.sole_writer.filter(|_| is_so)?);
    Some(format!(
        "the lake is in a folder of {writer}, and its tables are lost with that disk: back it up, or use a bucket"
    ))
}

/// What can be wrong with a partition, the worst first. Each partition is named under one of them.
const TROUBLES: [&str; 4] = [
    "offline, because every replica that was in sync lost its data (only an unclean election helps)",
    "offline until a broker that was in sync is back",
    "below min.insync.replicas, so that acks=all is refused",
    "under-replicated",
];

impl Status {
    /// As this broker sees it now. The image does not show that the last replica in sync has failed: only its broker knows.
    pub fn at(broker: &Broker) -> Status {
        let image = broker.metadata.image();
        let mut status = Status::of(broker.me, &image, &broker.metadata.quorum());
        status.problems.extend(progress::waiting(broker, &image).into_iter().chain(growth(&image)));
        status
            .notes
            .extend(beyond_the_lake(broker, &image).into_iter().chain(lake_on_one_disk(broker, &image)));
        status.notes.extend(lake::service::sharing::troubles(&image));
        status.notes.extend(lake::jobs::publish::status::note(broker, &image));
        status.notes.extend(lake::jobs::saves::notes(broker, &image));
        status.problems.extend(image.saves.replaced_by.as_deref().map(lake::table::saves::replaced));
        status.notes.extend((!image.closed.is_empty()).then(|| {
            let names = named(image.closed.values().map(|closed| closed.name.clone()), image.closed.len());
            format!("deleted topics keep their logs until their tables have their last records: {names}")
        }));
        for t in troubles::all(&image, &broker.metadata.liveness()) {
            if [
                troubles::SUSPENDED,
                troubles::CATALOGS,
                troubles::SQL,
                troubles::SCHEDULED,
                troubles::KEPT_FILES,
                troubles::SET_ASIDE,
                troubles::ISSUER,
                troubles::ERASURES,
            ]
            .into_iter()
            .any(|kind| t.is(kind))
            {
                status.notes.push(t.sentence);
            } else if t.broker != broker.me
                || ![troubles::OFFLINE, troubles::FULL, troubles::SLOW].map(|k| t.is(k)).contains(&true)
            {
                // This broker's own logs and disks are skipped here, because their current state is added below.
                status.problems.push(t.sentence);
            }
        }
        let mut failed = broker.replicas.set().all();
        failed.retain(|r| r.why_offline().is_some());
        if !failed.is_empty() {
            let names =
                named(failed.iter().map(|r| format!("{}-{}", r.topic, r.id.partition.0)), failed.len());
            status.problems.push(format!("logs on this broker are offline: {names}"));
        }
        for dir in broker.replicas.dirs() {
            let said =
                |t: Trouble| format!("the disk of {} on this broker is {}", dir.path.display(), t.word());
            status.problems.extend(dir.health.trouble().filter(|t| *t != Trouble::SlowerThanPeers).map(said));
        }
        status.is_healthy = status.problems.is_empty();
        status
    }

    /// Walks all partitions.
    pub fn of(me: BrokerId, image: &Image, quorum: &QuorumView) -> Status {
        let brokers = members(image, quorum);
        let mut status = Status {
            cluster_id: image.cluster_id.clone(),
            node_id: me.0,
            build: Some(Build::this()),
            controller: brokers.iter().find(|m| m.role == "leader").map(|m| m.id),
            is_current: quorum.has_quorum,
            term: quorum.term,
            metadata_version: image.version,
            level: image.level,
            voters: quorum.voters.len(),
            brokers,
            problems: missing(image, quorum),
            ..Status::default()
        };
        status.count_partitions(image);
        status.note_single_copies(image);
        status.is_healthy = status.problems.is_empty();
        status
    }

    fn count_partitions(&mut self, image: &Image) {
        let mut troubles: [(usize, Vec<Troubled>); 4] = Default::default();
        for topic in image.names.values().filter_map(|id| image.topics.get(id)) {
            let policy = image.policy(topic);
            for (partition, p) in (0..).zip(&topic.partitions) {
                for m in &mut self.brokers {
                    m.replicas += usize::from(p.replicas.contains(&BrokerId(m.id)));
                    m.leaders += usize::from(p.leader.0 == m.id);
                }
                let (in_sync, is_offline) = (image.in_sync(p).count(), p.led_by().is_none());
                let (is_below_min, is_short) = (in_sync < policy.min_isr_of(p), in_sync < p.origin().len());
                self.partitions.total += 1;
                self.partitions.moving += usize::from(p.moving.is_some());
                self.partitions.offline += usize::from(is_offline);
                self.partitions.under_min_isr += usize::from(is_below_min);
                self.partitions.under_replicated += usize::from(is_short);
                let has = [p.isr.is_empty(), is_offline, is_below_min, is_short];
                let Some(((count, listed), _)) = troubles.iter_mut().zip(has).find(|(_, has)| *has) else {
                    continue;
                };
                *count += 1;
                if listed.len() < TROUBLED_MAX {
                    listed.push(Troubled {
                        topic: topic.name.clone(),
                        partition,
                        leader: p.led_by().map(|id| id.0),
                        replicas: p.replicas.iter().map(|id| id.0).collect(),
                        isr: image.in_sync(p).map(|id| id.0).collect(),
                    });
                }
            }
        }
        for (what, (count, listed)) in TROUBLES.into_iter().zip(troubles).filter(|(_, (count, _))| *count > 0)
        {
            let names = named(listed.iter().map(|t| format!("{}-{}", t.topic, t.partition)), count);
            self.problems.push(format!("partitions are {what}: {names}"));
            self.troubled.extend(listed);
        }
        self.troubled.truncate(TROUBLED_MAX);
    }

    fn note_single_copies(&mut self, image: &Image) {
        if self.brokers.len() < 2 {
            return;
        }
        if self.voters == 1 {
            self.notes.push(
                "the metadata has one copy that counts: three brokers are needed to outlast a failure".into(),
            );
        }
        if let Err(why) = metadata::machine::may_move(image) {
            self.notes.push(format!("replicas cannot move yet: {why}"));
        }
        let single = || image.topics.values().filter(|t| t.partitions.iter().any(|p| p.replicas.len() == 1));
        if single().next().is_some() {
            let names = named(single().map(|t| t.name.clone()), single().count());
            self.notes.push(format!("topics with one replica stop with its broker: {names}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::Command;
    use protocol::ids::TopicId;
    use raft::MemberView;

    /// Three brokers, of which those above `alive` are fenced, with a topic on all and one on the last.
    fn status(alive: i32) -> Status {
        let mut image = Image::default();
        let mut quorum = QuorumView { voters: vec![1, 2, 3], has_quorum: alive > 1, ..QuorumView::default() };
        let all = [1, 2, 3].map(BrokerId);
        for id in all {
            let (raft_node, incarnation) = (id.0 as u64, protocol::Uuid([id.0 as u8; 16]));
            let broker = metadata::Broker { raft_node, incarnation, ..metadata::Broker::default() };
            let register = rules::cluster::boot::register(&image, id, &broker);
            metadata::machine::apply(&mut image, &register);
            let ready = rules::cluster::boot::ready(&image, id, image.brokers[&id].epoch, []);
            metadata::machine::apply(&mut image, &ready);
            quorum.members.push(MemberView {
                raft_node,
                broker: id,
                address: String::new(),
                is_voter: true,
                is_leader: id.0 == 1,
                is_alive: id.0 <= alive,
                silent_ms: 0,
                applied_index: 0,
            });
        }
        for (n, name, assignment) in [(1, "all", vec![all.to_vec(); 200]), (2, "last", vec![vec![all[2]]])] {
            let id = TopicId(protocol::Uuid([n; 16]));
            let create = Command::CreateTopic { name: name.into(), id, assignment, configs: Vec::new() };
            metadata::machine::apply(&mut image, &create);
        }
        for id in all.into_iter().filter(|id| id.0 > alive) {
            let fence = Command::FenceBroker { id, epoch: image.brokers[&id].epoch };
            metadata::machine::apply(&mut image, &fence);
        }
        Status::of(all[0], &image, &quorum)
    }

    #[test]
    fn a_whole_cluster_has_no_problems() {
        let s = status(3);
        assert_eq!((s.is_healthy, s.controller, s.problems), (true, Some(1), vec![]));
        assert_eq!((s.brokers[2].replicas, s.brokers[2].leaders), (201, 1));
        assert_eq!(s.notes, ["topics with one replica stop with its broker: last"]);
    }

    #[test]
    fn who_is_missing_is_named_with_what_follows_from_it() {
        let s = status(2);
        assert_eq!(
            s.partitions,
            Partitions { total: 201, under_replicated: 201, under_min_isr: 1, offline: 1, moving: 0 }
        );
        assert_eq!((s.is_healthy, s.troubled.len(), s.troubled[0].topic.as_str()), (false, 100, "last"));
        let said = s.problems.join("\n");
        for words in ["broker 3 () is missing", "one more loss", "is back: last-0", "all-4 and 195 more"] {
            assert!(said.contains(words), "{said}");
        }
        let s = status(1);
        assert_eq!((s.is_current, s.controller, s.partitions.under_min_isr), (false, None, 201));
        assert!(s.problems[0].contains("1 of 3 voters"), "{:?}", s.problems);
    }
}
