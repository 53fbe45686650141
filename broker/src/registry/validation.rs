//! Checks that the keys and values of a produced batch name schemas of their topic. Their payloads are not decoded.
//!
//! Invariants:
//! - A batch with an id that has no verdict waits for the registry, and holds back its connection's later requests.
//! - An approved id stays approved while the registry is away. Others get an error that producers retry.

use super::ask;
use crate::broker::Broker;
use crate::topics::TopicEntry;
use parking_lot::Mutex;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::validate::{Effort, FAULTS_MAX};
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Record, RecordIter};
use registry::{Answer, Call, SchemaId};
use schemas::Schema;
use schemas::frame::{Framed, KEY_HEADER, Tag, VALUE_HEADER};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::columns::RecordSide;

/// How long an approval counts before the registry is asked again, and how long any other verdict does.
const APPROVED_MS: i64 = 300_000;
const OTHER_MS: i64 = 1_000;
const VERDICTS_MAX: usize = 50_000;
/// The most schemas that one batch may name.
const TAGS_MAX: usize = 64;
const NO_ID: &str = "it does not begin with the id of a schema";
const OTHER_ID: &str = "its schema is not registered for this topic";

/// After what the subjects of a topic are named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Strategy {
    Topic,
    Record,
    TopicAndRecord,
}

/// The strategy for keys and that for values, where they are validated.
pub type Validated = [Option<Strategy>; 2];

type Question = (Arc<str>, RecordSide, Strategy, Tag);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Approved,
    Refused,
    Unanswered,
}

#[derive(Default)]
pub struct Verdicts {
    /// Each with its end, in monotonic milliseconds.
    known: Mutex<BTreeMap<Question, (Verdict, i64)>>,
    open: Mutex<Vec<Question>>,
    judging: tokio::sync::Mutex<()>,
}

pub enum Checked {
    Good,
    /// The indexes of the first records that are refused, each with its reason.
    Refused(Vec<(i32, &'static str)>),
    Unanswered,
    /// Call `judge`, and check again.
    Open,
    /// It takes more effort than is left.
    Heavy,
}

fn tag(r: &Record<'_>, side: RecordSide) -> Option<Option<Tag>> {
    let (bytes, name) = if side == RecordSide::Key { (r.key?, KEY_HEADER) } else { (r.value?, VALUE_HEADER) };
    let header = r.headers().flatten().filter(|(key, _)| key == name).last().and_then(|(_, value)| value);
    Some(Framed::of(bytes, header).map(|framed| framed.tag).filter(|tag| !matches!(tag, Tag::Glue(_))))
}

/// `batch` has passed the other checks.
#[inline(never)]
pub fn check(
    broker: &Broker,
    topic: &TopicEntry,
    validated: Validated,
    (h, batch): (&BatchHeader, &[u8]),
    effort: &mut Effort,
) -> Checked {
    let body = batch.get(HEADER_LEN..).unwrap_or_default();
    let records = match Codec::from_bits(h.codec_bits()) {
        Ok(Codec::None) => Ok(Cow::Borrowed(body)),
        codec => {
            codec.and_then(|codec| codec.decompress(body, effort.0.min(DECOMPRESSED_MAX))).map(Cow::Owned)
        }
    };
    let records = match records {
        Ok(records) if effort.spend(records.len()).is_ok() => records,
        Err(_) if effort.0 >= DECOMPRESSED_MAX => {
            return Checked::Refused(vec![(0, "the batch cannot be decompressed")]);
        }
        _ => return Checked::Heavy,
    };
    let (all, now_ms) = (&broker.registry.verdicts, broker.clock.mono_ms());
    let (mut seen, mut faults, mut open) =
        (Vec::<((RecordSide, Tag), Option<Verdict>)>::new(), Vec::new(), Vec::new());
    for (index, r) in (0..).zip(RecordIter::new(&records, h.records_count)) {
        let Ok(r) = r else { return Checked::Refused(vec![(index, "it is malformed")]) };
        let mut fault = |(side, strategy): (RecordSide, Option<Strategy>)| {
            let (strategy, Some(tag)) = (strategy?, tag(&r, side)?) else { return Some(NO_ID) };
            let verdict = match seen.iter().find(|(known, _)| *known == (side, tag)) {
                Some((_, verdict)) => *verdict,
                None if seen.len() == TAGS_MAX => return Some("its batch names more than 64 schemas"),
                None => {
                    let question = (topic.name.clone(), side, strategy, tag);
                    let verdict = all
                        .known
                        .lock()
                        .get(&question)
                        .filter(|(_, until_ms)| now_ms < *until_ms)
                        .map(|(verdict, _)| *verdict);
                    open.extend(verdict.is_none().then_some(question));
                    seen.push(((side, tag), verdict));
                    verdict
                }
            };
            (verdict == Some(Verdict::Refused)).then_some(OTHER_ID)
        };
        faults
            .extend(RecordSide::BOTH.into_iter().zip(validated).find_map(&mut fault).map(|why| (index, why)));
        faults.truncate(FAULTS_MAX);
    }
    match () {
        () if !open.is_empty() => {
            all.open.lock().extend(open);
            Checked::Open
        }
        () if !faults.is_empty() => Checked::Refused(faults),
        () if seen.iter().any(|(_, verdict)| *verdict == Some(Verdict::Unanswered)) => Checked::Unanswered,
        () => Checked::Good,
    }
}

async fn verdict(broker: &Broker, (topic, side, strategy, tag): &Question) -> Verdict {
    let id = match tag {
        Tag::Id(id) => SchemaId::Number(id.cast_signed(), ".".into()),
        Tag::Guid(_) | Tag::Glue(_) => SchemaId::Guid(tag.to_string()),
    };
    let uses = match ask(broker, &Call::Schema(id.clone())).await {
        Ok(Answer::Found(found)) => found.uses,
        Err(e) if e.is_missing() => return Verdict::Refused,
        _ => return Verdict::Unanswered,
    };
    let subjects = match strategy {
        Strategy::Topic => vec![format!("{topic}-{}", side.name())],
        _ => {
            let Ok(Answer::Source(source)) = ask(broker, &Call::Source(id)).await else {
                return Verdict::Unanswered;
            };
            let names =
                tokio::task::spawn_blocking(move || Schema::parse(&source).map(|schema| schema.names()))
                    .await;
            let subject = |name| if *strategy == Strategy::Record { name } else { format!("{topic}-{name}") };
            names.into_iter().flatten().flatten().map(subject).collect()
        }
    };
    if uses.iter().any(|used| !used.deleted && subjects.contains(&used.subject)) {
        Verdict::Approved
    } else {
        Verdict::Refused
    }
}

/// Asks the registry about all ids that batches wait for.
pub async fn judge(broker: Arc<Broker>) {
    let all = &broker.registry.verdicts;
    let _turn = all.judging.lock().await;
    let mut open = std::mem::take(&mut *all.open.lock());
    open.sort();
    open.dedup();
    let verdicts = futures::future::join_all(open.iter().map(|question| verdict(&broker, question))).await;
    let (mut known, now_ms) = (all.known.lock(), broker.clock.mono_ms());
    if known.len() >= VERDICTS_MAX {
        known.retain(|_, (verdict, until_ms)| now_ms < *until_ms && *verdict == Verdict::Approved);
    }
    for (question, verdict) in open.into_iter().zip(verdicts) {
        let stays = verdict == Verdict::Unanswered
            && known.get(&question).is_some_and(|(had, _)| *had == Verdict::Approved);
        let verdict = if stays { Verdict::Approved } else { verdict };
        known.insert(
            question,
            (verdict, now_ms + if verdict == Verdict::Approved { APPROVED_MS } else { OTHER_MS }),
        );
    }
}
