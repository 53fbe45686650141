//! Streams groups: random members around a coordinator, the layouts of topologies, and the assignor.

use super::assign::{Candidate, assign};
use super::*;
use crate::coordinator::Outcome;
use crate::groups::GroupConfig;
use crate::groups::coordinator::journal_calls::{Answer, Call};
use crate::groups::coordinator::{CommitItem, Coordinator, Effect, Entry, Loaded, Reply, Request};
use crate::groups::coordinator::{journal_records, records};
use metadata::Image;
use protocol::Uuid;
use protocol::ids::{BrokerId, TopicId};
use rng::Rng;

// By path, because the test kit depends on this crate.
#[allow(dead_code, unfulfilled_lint_expectations, reason = "it is private here, and only a part is used")]
#[allow(clippy::duplicate_mod, reason = "the tests of other groups include it, too")]
#[path = "../../../../tests/sim/src/rng.rs"]
mod rng;

const GROUP: &str = "app";
/// The inputs of the two subtopologies of `counting`.
const INPUTS: [&str; 2] = ["lines", "words"];
const PARTITIONS: i32 = 4;

fn open(name: &str) -> InternalTopic {
    InternalTopic { name: name.into(), ..InternalTopic::default() }
}

fn names(all: &[&str]) -> Vec<String> {
    all.iter().map(|name| name.to_string()).collect()
}

fn part(
    id: &str,
    sources: &[&str],
    repartitioned: &[&str],
    sinks: &[&str],
    changelogs: &[&str],
) -> Subtopology {
    Subtopology {
        id: id.into(),
        sources: names(sources),
        repartition_sources: repartitioned.iter().copied().map(open).collect(),
        repartition_sinks: names(sinks),
        changelogs: changelogs.iter().copied().map(open).collect(),
        copartitioned: Vec::new(),
    }
}

fn counting() -> Topology {
    let parts =
        vec![part("0", &["lines"], &[], &["words"], &[]), part("1", &[], &["words"], &[], &["counts"])];
    Topology::new(0, parts).unwrap()
}

/// A stream gets a new key, is joined with a table, gets a new key again, and is counted.
fn joining() -> Topology {
    let mut join = part("1", &["table"], &["by-key"], &["by-value"], &[]);
    join.copartitioned = vec![Copartitioned { sources: vec![0], repartition_sources: vec![0] }];
    let count = part("2", &[], &["by-value"], &[], &["by-log"]);
    Topology::new(0, vec![part("0", &["stream"], &[], &["by-key"], &[]), join, count]).unwrap()
}

fn among(topology: &Topology, topics: &[(&str, i32)]) -> Layout {
    topology.lay_out(|name| topics.iter().find(|(known, _)| *known == name).map(|(_, count)| *count))
}

fn status(layout: &Layout) -> Option<StatusCode> {
    layout.status.as_ref().map(|status| status.code)
}

fn missing(layout: &Layout) -> Vec<(&str, i32)> {
    layout.missing.iter().map(|topic| (topic.name.as_str(), topic.partitions)).collect()
}

#[test]
fn what_is_missing_or_wrong_is_a_status() {
    let topology = counting();
    assert_eq!(status(&among(&topology, &[])), Some(StatusCode::MissingSourceTopics));

    let fresh = among(&topology, &[("lines", 3)]);
    assert_eq!(status(&fresh), Some(StatusCode::MissingInternalTopics));
    assert_eq!(missing(&fresh), [("counts", 3), ("words", 3)]);

    let ready = among(&topology, &[("lines", 3), ("words", 3), ("counts", 3)]);
    assert_eq!((status(&ready), ready.tasks), (None, vec![3, 3]));

    let wrong = among(&topology, &[("lines", 3), ("words", 3), ("counts", 2)]);
    assert_eq!(status(&wrong), Some(StatusCode::IncorrectlyPartitionedTopics));
}

#[test]
fn joined_sources_need_the_same_partitions() {
    let mut join = part("0", &["left", "right"], &[], &[], &[]);
    join.copartitioned = vec![Copartitioned { sources: vec![0, 1], repartition_sources: Vec::new() }];
    let topology = Topology::new(0, vec![join]).unwrap();

    assert_eq!(status(&among(&topology, &[("left", 2), ("right", 2)])), None);
    let uneven = among(&topology, &[("left", 2), ("right", 3)]);
    assert_eq!(status(&uneven), Some(StatusCode::IncorrectlyPartitionedTopics));
}

/// Members create the topics side by side, each by the layout that its heartbeat saw.
#[test]
fn internal_topics_get_the_same_partitions_in_whatever_order_they_are_created() {
    let topology = joining();
    let sources = [("stream", 4), ("table", 2)];
    let first = among(&topology, &sources);
    let all = missing(&first);
    assert_eq!(all, [("by-key", 2), ("by-log", 4), ("by-value", 4)]);

    for subset in 0..1 << all.len() {
        let (made, rest): (Vec<_>, Vec<_>) = (0..all.len()).partition(|index| subset >> index & 1 == 1);
        let topics = Vec::from_iter(sources.into_iter().chain(made.iter().map(|index| all[*index])));
        let layout = among(&topology, &topics);
        assert_eq!(
            missing(&layout),
            Vec::from_iter(rest.iter().map(|index| all[*index])),
            "after {topics:?}"
        );
    }
}

#[test]
fn a_topology_that_no_topics_could_mend_is_refused() {
    let mut counted = part("0", &["lines"], &[], &[], &["counts"]);
    counted.changelogs[0].partitions = 3;
    let mut joined = part("0", &["lines"], &[], &[], &[]);
    joined.copartitioned = vec![Copartitioned { sources: vec![-1], repartition_sources: Vec::new() }];

    for parts in [
        vec![counted],
        vec![joined],
        vec![part("0", &[], &[], &[], &[])],
        vec![part("0", &[], &["loop"], &["loop"], &[])],
        vec![part("0", &["left"], &[], &[], &[]), part("0", &["right"], &[], &[], &[])],
    ] {
        assert!(Topology::new(0, parts.clone()).is_err(), "{parts:?}");
    }
}

fn all_tasks(subtopologies: u16, partitions: i32) -> BTreeSet<Task> {
    let of = |subtopology| (0..partitions).map(move |partition| Task { subtopology, partition });
    (0..subtopologies).flat_map(of).collect()
}

fn assigned(members: &[(String, Tasks)], tasks: &BTreeSet<Task>, standbys: usize) -> Vec<Tasks> {
    let candidates = members.iter().map(|(process, before)| Candidate { process, before });
    let stateful = Vec::from_iter(tasks.iter().copied().filter(|task| task.subtopology == 0));
    assign(&Vec::from_iter(candidates), tasks.clone(), &stateful, standbys)
}

#[test]
fn the_assignor_is_complete_even_and_sticky() {
    for seed in 0..300 {
        let mut rng = Rng::new(seed);
        let tasks = all_tasks(rng.within(1, 3), rng.within(1, 9));
        let standbys = rng.index(3);
        let mut members: Vec<(String, Tasks)> = Vec::new();

        for _ in 0..12 {
            if members.len() > 1 && rng.one_in(3) {
                members.remove(rng.index(members.len()));
            } else {
                members.insert(rng.index(members.len() + 1), (rng.index(4).to_string(), Tasks::default()));
            }
            let targets = assigned(&members, &tasks, standbys);
            members.iter_mut().zip(&targets).for_each(|((_, tasks), target)| *tasks = target.clone());

            let processes = BTreeSet::from_iter(members.iter().map(|(process, _)| process)).len();
            for task in &tasks {
                let owners = Vec::from_iter(members.iter().filter(|(_, has)| has.active.contains(task)));
                let spares = Vec::from_iter(members.iter().filter(|(_, has)| has.standby.contains(task)));
                let due = if task.subtopology == 0 { standbys.min(processes - 1) } else { 0 };
                let hosts = BTreeSet::from_iter(owners.iter().chain(&spares).map(|(process, _)| process));
                assert_eq!(
                    (owners.len(), spares.len(), hosts.len()),
                    (1, due, 1 + due),
                    "seed {seed}: {task:?}"
                );
            }

            let loads = Vec::from_iter(targets.iter().map(|target| target.active.len()));
            assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "seed {seed}: {loads:?}");
            let again = assigned(&members, &tasks, standbys);
            assert!(again.iter().zip(&targets).all(|(new, old)| new.active == old.active), "seed {seed}");
        }
    }
}

#[test]
fn the_tasks_of_a_member_that_is_gone_move_to_their_standbys() {
    for seed in 0..300 {
        let mut rng = Rng::new(seed);
        let count = rng.within(3, 6);
        let tasks = all_tasks(1, count);
        let mut members = Vec::from_iter((0..count).map(|number| (number.to_string(), Tasks::default())));
        let targets = assigned(&members, &tasks, 1);
        members.iter_mut().zip(targets).for_each(|((_, tasks), target)| *tasks = target);

        members.remove(rng.index(members.len()));
        for ((_, before), after) in members.iter().zip(assigned(&members, &tasks, 1)) {
            assert!(after.active.is_subset(&(&before.active | &before.standby)), "seed {seed}: a cold task");
        }
    }
}

/// A stream thread. It starts tasks as soon as it is told to, and stops them some time later.
#[derive(Default)]
struct Thread {
    process: String,
    epoch: i32,
    told: Tasks,
    running: Tasks,
    /// What the coordinator knows of `running`.
    reported: Option<Tasks>,
}

struct World {
    coordinator: Coordinator<()>,
    now: Now,
    /// The compacted records of the group, as they are in the log.
    log: BTreeMap<bytes::Bytes, Option<bytes::Bytes>>,
    threads: BTreeMap<String, Thread>,
    /// Member, epoch and active task of each assignment so far.
    held: Vec<(String, i32, Task)>,
}

fn coordinator() -> Coordinator<()> {
    let mut image = Image { version: 1, ..Image::default() };
    for (number, name) in (1..).zip(["lines", "words", "counts"]) {
        let id = TopicId(Uuid([number; 16]));
        let partitions = vec![metadata::Partition::new(&[BrokerId(1)]); PARTITIONS as usize];
        let topic =
            metadata::Topic { grows: false, mirrored: None, id, name: name.into(), partitions, number: 0 };
        image.names.insert(name.into(), id);
        image.topics.insert(id, Arc::new(topic));
    }

    let streams = StreamsConfig { standbys: 1, initial_delay_ms: 0, ..StreamsConfig::default() };
    let mut coordinator = Coordinator::new(GroupConfig { streams, ..GroupConfig::default() }, 1, 1 << 30);
    coordinator.follow(&Arc::new(image));
    coordinator
}

fn listed(tasks: &BTreeSet<Task>) -> Vec<(String, Vec<i32>)> {
    tasks.iter().map(|task| (task.subtopology.to_string(), vec![task.partition])).collect()
}

impl World {
    fn new() -> World {
        World {
            coordinator: coordinator(),
            now: Now { mono_ms: 0, wall_ms: 0 },
            log: BTreeMap::new(),
            threads: BTreeMap::new(),
            held: Vec::new(),
        }
    }

    /// Stores all that is appended, and gives the reply if there is one.
    fn carry_out(&mut self, mut effects: Vec<Effect<()>>) -> Option<Reply> {
        let mut last = None;
        while let Some(effect) = effects.pop() {
            match effect {
                Effect::Reply((), reply) => last = Some(reply),
                Effect::Append { number, entries, .. } => {
                    for entry in entries {
                        if let Entry::Journaled { group, record } = entry {
                            let stored = journal_records::record(&group, &record).unwrap();
                            self.log.insert(stored.key, stored.value);
                        }
                    }
                    self.coordinator.finish(
                        self.now,
                        number,
                        Outcome::Stored { base_offset: 0 },
                        &mut effects,
                    );
                }
            }
        }
        last
    }

    fn ask(&mut self, request: Request) -> Reply {
        let mut effects = Vec::new();
        self.coordinator.request(self.now, request, (), &mut effects);
        self.carry_out(effects).expect("a reply")
    }

    fn call(&mut self, call: Call) -> Result<Answer, ErrorCode> {
        match self.ask(Request::Journaled { group: GROUP.into(), call: Box::new(call) }) {
            Reply::Journaled(answer) => answer.map_err(|refused| refused.code),
            other => panic!("{other:?}"),
        }
    }

    fn view(&mut self) -> StreamsGroupView {
        match self.call(Call::DescribeStreams) {
            Ok(Answer::StreamsGroup(view)) => view,
            other => panic!("{other:?}"),
        }
    }

    fn start(&mut self, id: &str, process: usize) {
        self.threads.insert(id.into(), Thread { process: process.to_string(), ..Thread::default() });
        self.beat(id, false);
    }

    fn beat(&mut self, id: &str, is_lost: bool) {
        let thread = &self.threads[id];
        let joins = thread.epoch == 0;
        let owned =
            Owned { active: listed(&thread.running.active), standby: listed(&thread.running.standby) };
        let beat = StreamsBeat {
            member: id.into(),
            epoch: thread.epoch,
            rebalance_timeout_ms: joins.then_some(300_000),
            topology: joins.then(|| Arc::new(counting())),
            process: joins.then(|| thread.process.clone()),
            owned: (thread.reported.as_ref() != Some(&thread.running)).then_some(owned),
            ..StreamsBeat::default()
        };
        let answer = self.call(Call::StreamsHeartbeat(beat));

        let thread = self.threads.get_mut(id).unwrap();
        match answer {
            _ if is_lost => thread.reported = None,
            Ok(Answer::StreamsHeartbeat(answer)) => {
                thread.epoch = answer.epoch;
                thread.reported = Some(thread.running.clone());
                if let Some(tasks) = answer.tasks {
                    thread.running.active.extend(&tasks.active);
                    thread.running.standby.extend(&tasks.standby);
                    self.held.extend(tasks.active.iter().map(|task| (id.to_string(), answer.epoch, *task)));
                    thread.told = tasks;
                }
            }
            Err(ErrorCode::FENCED_MEMBER_EPOCH) => {
                *thread = Thread { process: thread.process.clone(), ..Thread::default() }
            }
            other => panic!("{other:?}"),
        }
    }

    fn stop_revoked(&mut self, id: &str) {
        let thread = self.threads.get_mut(id).unwrap();
        thread.running = thread.told.clone();
    }

    fn leave(&mut self, id: &str) {
        self.threads.remove(id);
        let beat = StreamsBeat { member: id.into(), epoch: -1, ..StreamsBeat::default() };
        self.call(Call::StreamsHeartbeat(beat)).unwrap();
    }

    fn commits(&mut self, id: &str, generation: i32, task: Task) -> bool {
        let topic = INPUTS[usize::from(task.subtopology)].to_string();
        let item = CommitItem {
            topic,
            partition: task.partition,
            offset: 1,
            leader_epoch: 0,
            metadata: String::new(),
        };
        let request = CommitRequest {
            generation,
            member_id: id.into(),
            retention_ms: -1,
            knows_epochs: true,
            items: vec![item],
            instance_id: None,
        };
        matches!(self.ask(Request::Commit { group: GROUP.into(), request }), Reply::Code(ErrorCode::NONE))
    }

    /// Another coordinator reads the records back, in any order.
    fn fail_over(&mut self, rng: &mut Rng) -> Result<(), &'static str> {
        let before = self.view();
        let loaded = |(key, value): (_, &Option<_>)| Loaded::Record {
            at: 0,
            producer_id: -1,
            entry: records::parse(key, value.as_ref()).unwrap(),
        };
        let mut all = Vec::from_iter(self.log.iter().map(loaded));
        rng.shuffle(&mut all);

        self.coordinator = coordinator();
        self.coordinator.load(self.now, 0, all);
        let after = self.view();
        let is_same = after.epochs == before.epochs
            && after.topology == before.topology
            && after.members == before.members;
        is_same.then_some(()).ok_or("another group after the replay")
    }

    fn check_owners(&self) -> Result<(), &'static str> {
        for (id, one) in &self.threads {
            for (_, other) in self.threads.iter().filter(|(other, _)| *other < id) {
                let all = |thread: &Thread| &thread.running.active | &thread.running.standby;
                if !one.running.active.is_disjoint(&other.running.active) {
                    return Err("two owners");
                }
                if one.process == other.process && !all(one).is_disjoint(&all(other)) {
                    return Err("twice in a process");
                }
            }
        }
        Ok(())
    }

    /// A commit that was sent long ago arrives now, and the owners commit, too.
    fn check_commits(&mut self, rng: &mut Rng) -> Result<(), &'static str> {
        let Some((id, epoch, task)) = rng.pick(&self.held).cloned() else { return Ok(()) };
        let member = self.view().members.remove(&id);
        let is_taken =
            self.threads.iter().any(|(other, thread)| *other != id && thread.running.active.contains(&task));
        if is_taken
            && member.as_ref().is_none_or(|member| member.epoch > epoch)
            && self.commits(&id, epoch, task)
        {
            return Err("a fenced commit");
        }

        let own = self.threads.get(&id).map(|thread| (thread.epoch, thread.running.active.clone()));
        match own {
            Some((epoch, tasks)) if !tasks.iter().all(|task| self.commits(&id, epoch, *task)) => {
                Err("an owner is refused")
            }
            _ => Ok(()),
        }
    }

    /// Long enough for the sessions of dead threads to end.
    fn calm_down(&mut self) -> Result<(), &'static str> {
        for _ in 0..20 {
            for id in Vec::from_iter(self.threads.keys().cloned()) {
                self.stop_revoked(&id);
                self.beat(&id, false);
                self.check_owners()?;
            }
            self.now.mono_ms += 5_000;
            let mut effects = Vec::new();
            self.coordinator.tick(self.now, &mut effects);
            self.carry_out(effects);
        }

        let running = self.threads.values().flat_map(|thread| thread.running.active.iter().copied());
        let is_whole = BTreeSet::from_iter(running) == all_tasks(2, PARTITIONS);
        (is_whole && self.view().state == "Stable").then_some(()).ok_or("not settled")
    }
}

fn history(seed: u64) -> Result<(), &'static str> {
    let mut rng = Rng::new(seed);
    let mut world = World::new();
    world.start("first", 0);

    for step in 0..200 {
        let id = rng.pick(&Vec::from_iter(world.threads.keys().cloned())).unwrap().clone();
        match rng.index(40) {
            0..3 if world.threads.len() < 6 => world.start(&format!("thread-{step}"), rng.index(3)),
            3 if world.threads.len() > 1 => world.leave(&id),
            4 if world.threads.len() > 1 && rng.one_in(3) => drop(world.threads.remove(&id)),
            5 => world.fail_over(&mut rng)?,
            6..11 => world.check_commits(&mut rng)?,
            11..20 => world.stop_revoked(&id),
            _ => world.beat(&id, rng.one_in(5)),
        }
        world.check_owners()?;
    }
    world.calm_down()
}

#[test]
fn random_members_never_share_a_task_and_settle() {
    for seed in 0..150 {
        assert_eq!(history(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_random_members_find_the_wrong_rules() {
    for (rule, fault) in [
        (Rule::ActiveTaskHasTwoOwners, "two owners"),
        (Rule::FencedStreamsMemberCommits, "a fenced commit"),
        (Rule::ReplayInOneOrder, "another group after the replay"),
    ] {
        wrong::set(Some(rule), None);
        let is_found = (0..150).any(|seed| history(seed) == Err(fault));
        wrong::set(None, None);
        assert!(is_found, "{rule:?}");
    }
}

/// An endpoint would list the topic's partitions once for each time.
#[test]
fn a_subtopology_reads_no_topic_twice() {
    assert!(Topology::new(0, vec![part("0", &["stream", "stream"], &[], &[], &[])]).is_err());
}
