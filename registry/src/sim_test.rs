//! Two registries in their runtimes, over one replicated log and one Raft. Elections cut the log's uncommitted end, a replaced
//! leader learns of that late, answers are delayed, and the log is compacted.

use crate::registry_test::record;
use crate::{Answer, Call, Registry, Reply, Request, SchemaId, State};
use metadata::machine::apply;
use metadata::{Command, Image, Outcome as Applied};
use protocol::ids::{BrokerId, TopicId};
use protocol::records::{HEADER_LEN, RecordIter};
use rules::clock::Now;
use rules::coordinator::{Around, Effect, Event, Outcome, Runtime, Standing, Unread};
use std::collections::BTreeMap;
use std::sync::Arc;
use wrong::Rule;

/// What a client has asked.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Register(u64),
    /// The id was acknowledged before.
    Schema(i32),
    Delete,
}

type Happening = Event<Registry<Asked>, Asked>;
type Entry = (Vec<u8>, Option<Vec<u8>>);

struct World {
    random: u64,
    now_ms: i64,
    raft: Image,
    /// Each broker's runtime and the image that it has heard of.
    brokers: Vec<(Runtime<Registry<Asked>, Asked>, Arc<Image>)>,
    committed: Vec<Entry>,
    /// The leader's appends that wait for the high watermark: broker, number and records.
    open: Vec<(usize, u64, Vec<Entry>)>,
    under_way: Vec<(usize, Happening)>,
    /// The schema of each acknowledged id, and whether its deletion was asked for.
    acknowledged: BTreeMap<i32, (u64, bool)>,
}

impl World {
    fn new(seed: u64) -> World {
        let (mut raft, id) = (Image::default(), TopicId::default());
        raft.brokers.extend([0, 1].map(|n| (BrokerId(n), Default::default())));
        let assignment = vec![vec![BrokerId(0), BrokerId(1)]];
        apply(
            &mut raft,
            &Command::CreateTopic { name: crate::TOPIC.into(), id, assignment, configs: Vec::new() },
        );
        raft.registry.topic = Some(id);
        let brokers = (0..2)
            .map(|n| (Runtime::new(BrokerId(n), Registry::default()), Arc::new(raft.clone())))
            .collect();
        let (committed, open, under_way, acknowledged) = Default::default();
        World { random: seed * 2 + 1, now_ms: 0, raft, brokers, committed, open, under_way, acknowledged }
    }

    fn below(&mut self, n: usize) -> usize {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % n
    }

    fn epoch(image: &Image) -> i32 {
        image.own_schemas().unwrap().partitions[0].leader_epoch.0
    }

    fn tell(&mut self, at: usize, event: Happening) -> Result<(), String> {
        let ((runtime, image), mut effects) = (&mut self.brokers[at], Vec::new());
        let standing =
            Standing { epoch: World::epoch(image), high_watermark: 0, heard_ms: Some(self.now_ms) };
        let now = Now { mono_ms: self.now_ms, wall_ms: self.now_ms };
        runtime.on(&Around { now, image, standing: &|_| Some(standing) }, event, &mut effects);
        effects.into_iter().try_for_each(|effect| self.act(at, effect))
    }

    fn act(&mut self, at: usize, effect: Effect<Registry<Asked>, Asked>) -> Result<(), String> {
        let epoch = World::epoch(&self.raft);
        match effect {
            Effect::Reply(asked, Ok(reply)) => return self.check(asked, reply),
            Effect::Read(term) => {
                self.commit(usize::MAX);
                let mut state = State::default();
                self.committed.iter().for_each(|(key, value)| state.apply(key, value.as_deref()));
                self.under_way.push((
                    at,
                    Event::Read(term, if term.epoch == epoch { Ok((0, state)) } else { Err(Unread::NotYet) }),
                ));
            }
            Effect::Append { term, number, .. } if term.epoch != epoch => {
                self.under_way.push((at, Event::Appended(number, Outcome::Unknown)))
            }
            Effect::Append { number, batch, header, .. } => {
                let all = RecordIter::new(&batch[HEADER_LEN..], header.records_count).map(Result::unwrap);
                self.open.push((
                    at,
                    number,
                    all.map(|r| (r.key.unwrap().into(), r.value.map(Vec::from))).collect(),
                ));
            }
            Effect::NeedId(request, asked) => {
                let Applied::SchemaId(id) =
                    apply(&mut self.raft, &Command::ReserveSchemaId { above: request.above })
                else {
                    panic!()
                };
                self.under_way.push((at, Event::Request(Request { fresh: Some(id), ..request }, asked)));
            }
            Effect::Reply(_, Err(_)) | Effect::Mark(..) => {}
        }
        Ok(())
    }

    fn commit(&mut self, most: usize) {
        for (at, number, records) in self.open.drain(..most.min(self.open.len())) {
            self.committed.extend(records);
            self.under_way.push((at, Event::Appended(number, Outcome::Stored { base_offset: 0 })));
        }
    }

    fn check(&mut self, asked: Asked, reply: Reply) -> Result<(), String> {
        match (asked, reply) {
            (Asked::Register(n), Ok(Answer::Versions(v)))
                if self.acknowledged.entry(v[0].content.id).or_insert((n, false)).0 != n =>
            {
                Err(format!("id {} is given twice", v[0].content.id))
            }
            (Asked::Schema(id), Err(_)) if !self.acknowledged[&id].1 => Err(format!("id {id} is lost")),
            _ => Ok(()),
        }
    }

    fn elect(&mut self) {
        let kept = self.below(3);
        self.committed.extend(self.open.iter().take(kept).flat_map(|(.., records)| records.clone()));
        self.under_way.extend(
            self.open.drain(..).map(|(at, number, _)| (at, Event::Appended(number, Outcome::Unknown))),
        );
        let leader = BrokerId(self.below(2) as i32);
        let p = &mut Arc::make_mut(self.raft.topics.get_mut(&TopicId::default()).unwrap()).partitions[0];
        (p.leader, p.leader_epoch.0) = (leader, p.leader_epoch.0 + 1);
    }

    fn compact(&mut self) {
        let last =
            BTreeMap::from_iter(self.committed.iter().enumerate().map(|(n, (key, _))| (key.clone(), n)));
        let all = std::mem::take(&mut self.committed).into_iter().enumerate();
        self.committed = all
            .filter(|(n, (key, value))| last[key] == *n && value.is_some())
            .map(|(_, entry)| entry)
            .collect();
    }

    fn step(&mut self, n: u64) -> Result<(), String> {
        self.now_ms += 1;
        let (at, newest) = (self.below(2), self.acknowledged.last_key_value().map(|(id, (n, _))| (*id, *n)));
        let ask = |call: Call, asked| Event::Request(call.into(), asked);
        match (self.below(40), newest) {
            (0, _) => self.elect(),
            (1, _) => self.compact(),
            (2..6, _) => self.brokers[at].1 = Arc::new(self.raft.clone()),
            (6..9, _) => {
                let call = Call::Register {
                    subject: n.to_string(),
                    draft: record(&[&format!("f{n}")]),
                    normalize: false,
                    share: None,
                };
                self.tell(at, ask(call, Asked::Register(n)))?;
            }
            (9..12, Some((id, _))) => {
                self.tell(at, ask(Call::Schema(SchemaId::Number(id, ".".into())), Asked::Schema(id)))?
            }
            (12, Some((id, n))) => {
                self.acknowledged.insert(id, (n, true));
                for permanent in [false, true] {
                    self.tell(
                        at,
                        ask(Call::Delete { subject: n.to_string(), version: None, permanent }, Asked::Delete),
                    )?;
                }
            }
            (13..20, _) => self.commit(1),
            _ if self.under_way.is_empty() => self.tell(at, Event::Tick)?,
            _ => {
                let next = self.below(self.under_way.len());
                let (at, event) = self.under_way.remove(next);
                self.tell(at, event)?;
            }
        }
        Ok(())
    }
}

/// The number of acknowledged schemas.
fn run(seed: u64) -> Result<usize, String> {
    let mut w = World::new(seed);
    (0..1_500)
        .try_for_each(|n| w.step(n))
        .map(|()| w.acknowledged.len())
        .map_err(|why| format!("seed {seed}: {why}"))
}

/// Confluent's issue 858 and Karapace's 938.
#[test]
fn no_id_is_given_twice_and_none_is_lost() {
    assert!((0..200).map(|seed| run(seed).unwrap()).sum::<usize>() > 2_000);
}

#[test]
fn the_wrong_rules_are_found() {
    for rule in
        [Rule::SchemaBeforeHighWatermark, Rule::SchemaIdWithoutRaft, Rule::CoordinatorBeforeHighWatermark]
    {
        wrong::set(Some(rule), None);
        assert!((0..200).any(|seed| run(seed).is_err()), "{rule:?}");
    }
}
