//! Acts as a consumer: keeps positions, filters fetched records down to those that it may see, and is a member of the group.
//!
//! Invariants:
//! - The consumer continues after everything that a response held, including records that it may not see.
//! - Offsets that the broker reports are recorded when they have changed.

use super::board::{By, GROUP, GROUP_NAME, group, leader, topic_name};
use super::link::Link;
use super::visible::visible;
use crate::wait;
use bytes::Bytes;
use lipno_tests::client::{CallError, Membership, PerPartition, by_topic, fetch_request};
use lipno_tests::harness::router::To;
use lipno_tests::history::{End, Key, Step};
use protocol::message::k01_fetch::FetchRequest;
use protocol::message::k01_fetch::response::PartitionData;
use protocol::{ErrorCode, Str};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const FETCH_WAIT_MS: i32 = 20;
const FETCH_BYTES: i32 = 1 << 20;
/// A member that is silent for so long is out of the group.
const SESSION_MS: i32 = 300;
const HEARTBEAT: Duration = Duration::from_millis(50);

#[derive(Default)]
pub struct Reader {
    pub positions: BTreeMap<Key, i64>,
    /// What the broker told last.
    told: BTreeMap<(Key, End), i64>,
    pub member: Option<Membership>,
    /// It has its partitions and knows where to go on.
    is_joined: bool,
    beat: Option<Instant>,
}

/// The part of `topic_name` that is the number.
fn number_in(topic: &str) -> Option<u32> {
    topic.strip_prefix("history-")?.parse().ok()
}

/// The offsets of an answer, each with its key.
pub fn by_key(found: PerPartition<i64>) -> impl Iterator<Item = (Key, i64)> {
    found.into_iter().flat_map(|(t, ps)| {
        let topic = number_in(&t).unwrap_or(u32::MAX);
        ps.into_iter().map(move |(p, offset)| (Key { topic, partition: p as u32 }, offset))
    })
}

impl Reader {
    /// One fetch from each leader of what is assigned; false if none answered.
    pub fn poll(&mut self, link: &mut Link<'_>, steps: &mut Vec<Step>) -> bool {
        let leaders = link.by_leader(self.positions.keys().copied());
        let mut is_answered = false;
        for (to, epochs) in &leaders {
            is_answered |= self.fetch(link, to, epochs, FETCH_WAIT_MS / leaders.len() as i32, steps);
        }
        is_answered
    }

    fn fetch(
        &mut self,
        link: &mut Link<'_>,
        to: &To,
        epochs: &BTreeMap<Key, i32>,
        wait_ms: i32,
        steps: &mut Vec<Step>,
    ) -> bool {
        let from = epochs.keys().map(|k| (topic_name(k.topic), k.partition as i32, self.positions[k]));
        let isolation_level = i8::from(link.board.mode.read_committed);
        let mut request =
            FetchRequest { isolation_level, ..fetch_request(wait_ms, FETCH_BYTES, by_topic(from)) };
        for (p, epoch) in request.topics.iter_mut().flat_map(|t| &mut t.partitions).zip(epochs.values()) {
            p.current_leader_epoch = *epoch;
        }
        let Some(Ok(answer)) = link.with(to, |c| c.ask(&request)) else { return false };
        for t in answer.responses {
            for p in t.partitions {
                let topic = number_in(&t.topic).unwrap_or(u32::MAX);
                let key = Key { topic, partition: p.partition_index as u32 };
                match epochs.get(&key) {
                    Some(epoch) => self.take(link, key, *epoch, p, steps),
                    None => link.board.problem(format!("{key} is in the answer to a fetch without it")),
                }
            }
        }
        true
    }

    fn take(&mut self, link: &mut Link<'_>, key: Key, epoch: i32, p: PartitionData, steps: &mut Vec<Step>) {
        let from = self.positions[&key];
        match ErrorCode(p.error_code) {
            ErrorCode::NONE => {}
            c if link.board.is_retriable(c) => return link.back_off(&leader(key)),
            // A real consumer has a leader epoch with its position, and does not ask an older leader.
            ErrorCode::OFFSET_OUT_OF_RANGE if link.board.is_replaced(key, epoch) => {
                return link.back_off(&leader(key));
            }
            c => return link.board.problem(format!("fetch of {key} from {from} is refused with {}", c.0)),
        }
        let bytes = p.records.as_ref().map(|r| r.bytes()).unwrap_or_default();
        let aborted = p.aborted_transactions.unwrap_or_default();
        let (records, next, walked) = visible(&bytes, aborted, key.partition as i32, from);
        if let Err(e) = walked {
            link.board.problem(format!("fetch of {key} from {from}: {e}"));
        }
        self.positions.insert(key, next);
        steps.push(Step::Read { key, from, records });
        for (end, offset) in [
            (End::HighWatermark, p.high_watermark),
            (End::LastStable, p.last_stable_offset),
            (End::Start, p.log_start_offset),
        ] {
            if link.board.counts(key, end, offset, epoch, By::Fetch)
                && self.told.insert((key, end), offset) != Some(offset)
            {
                steps.push(Step::Told { key, end, offset });
            }
        }
        link.board.read(key, next);
    }

    /// Chooses partitions; those that it had keep their positions.
    pub fn assign(
        &mut self,
        link: &mut Link<'_>,
        keys: impl IntoIterator<Item = (Key, i64)>,
        steps: &mut Vec<Step>,
    ) {
        if let Some(me) = self.member.take() {
            // Else the others wait until it is missed.
            drop(link.with(&group(), |c| c.leave(GROUP_NAME, &me)));
        }
        let before = std::mem::take(&mut self.positions);
        for (key, start) in keys {
            let kept = before.get(&key);
            if kept.is_none() {
                steps.push(Step::Assigned { key });
            }
            self.positions.insert(key, *kept.unwrap_or(&start));
        }
    }

    /// Subscribes: the next turn joins the group.
    pub fn subscribe(&mut self) {
        self.member = Some(Membership::default());
        self.is_joined = false;
    }

    /// True if it is to join, again if the group asks its members to, or has gone on without this one.
    pub fn must_join(&mut self, link: &mut Link<'_>) -> bool {
        let Some(me) = self.member.as_ref().filter(|_| self.is_joined) else { return self.member.is_some() };
        if self.beat.is_some_and(|b| b.elapsed() < HEARTBEAT) {
            return false;
        }
        self.beat = Some(wait::now());
        matches!(link.with(&group(), |c| c.heartbeat(GROUP_NAME, me)), Some(Err(CallError::Refused(..))))
    }

    /// Joins the group, as its leader deals `keys` out to the members, and goes on from the committed offsets.
    pub fn join(&mut self, link: &mut Link<'_>, keys: &[Key], steps: &mut Vec<Step>) -> bool {
        self.is_joined = false;
        let before = self.member.clone().unwrap_or_default();
        let lost = std::mem::take(&mut self.positions);
        steps.extend(lost.into_keys().map(|key| Step::Rebalanced { key }));
        let deal = |members: &[Str]| {
            let share =
                |i: usize| keys.iter().skip(i).step_by(members.len()).map(Key::to_string).collect::<Vec<_>>();
            members.iter().enumerate().map(|(i, m)| (m.clone(), Bytes::from(share(i).join(" ")))).collect()
        };
        let (me, assignment) = match link.with(&group(), |c| c.join(GROUP_NAME, &before, SESSION_MS, deal)) {
            Some(Ok(joined)) => joined,
            Some(Err(e)) => {
                if e.code() == Some(ErrorCode::UNKNOWN_MEMBER_ID) {
                    self.member = Some(Membership::default());
                }
                return false;
            }
            None => return false,
        };
        let text = String::from_utf8_lossy(&assignment).into_owned();
        let mine: Vec<Key> = text.split(' ').filter_map(|k| k.parse().ok()).collect();
        let member = crc32c::crc32c(me.member_id.as_bytes());
        for key in &mine {
            steps.push(Step::Owned { group: GROUP, generation: me.generation, member, key: *key });
        }
        self.beat = Some(wait::now());
        self.member = Some(me);
        // By name, as consumers do: the list of all lacks what a transaction is about to commit.
        let Some(committed) = committed(link, Some(&mine)) else { return false };
        for key in mine {
            let offset = committed.get(&key).copied().unwrap_or(-1);
            steps.push(Step::Rebalanced { key });
            steps.push(Step::Committed { group: GROUP, key, offset });
            self.positions.insert(key, offset.max(0));
        }
        self.is_joined = true;
        true
    }

    /// Start, high watermark and last stable offset, as ListOffsets tells them.
    pub fn ask_ends(&mut self, link: &mut Link<'_>, keys: &[Key], steps: &mut Vec<Step>) -> bool {
        let leaders = link.by_leader(keys.iter().copied());
        for (end, timestamp, isolation) in
            [(End::LastStable, -1, 1), (End::HighWatermark, -1, 0), (End::Start, -2, 0)]
        {
            for (to, epochs) in &leaders {
                let asked =
                    by_topic(epochs.iter().map(|(k, e)| (topic_name(k.topic), k.partition as i32, *e)));
                let Some(Ok(found)) = link.with(to, |c| c.list_offsets_in(timestamp, isolation, &asked))
                else {
                    return false;
                };
                for (key, offset) in by_key(found) {
                    if epochs
                        .get(&key)
                        .is_none_or(|e| link.board.counts(key, end, offset, *e, By::ListOffsets))
                    {
                        steps.push(Step::Told { key, end, offset });
                    }
                }
            }
        }
        leaders.values().map(BTreeMap::len).sum::<usize>() == keys.len()
    }
}

/// The group's offsets, of some partitions or all, once no transaction holds them back.
pub fn committed(link: &mut Link<'_>, of: Option<&[Key]>) -> Option<BTreeMap<Key, i64>> {
    let of = of.map(|keys| by_topic(keys.iter().map(|k| (topic_name(k.topic), k.partition as i32, ()))));
    let found = wait::until("the group's offsets", Duration::from_secs(3), || {
        Ok(link.with(&group(), |c| c.committed(GROUP_NAME, of.as_ref())).and_then(Result::ok))
    });
    Some(by_key(found.ok()?).collect())
}
