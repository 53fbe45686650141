//! The names of what can be wrong with a history, each with its rule.
//!
//! Names without a remark are those of Jepsen's Kafka workload.

use super::{Key, Op, Step};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// A promise was broken.
    Bad,
    /// Kafka does this, too.
    Allowed,
    /// A number to look at.
    Report,
}

macro_rules! names {
    ($($variant:ident $name:literal $rule:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Name { $(#[doc = $rule] $variant,)* }

        impl Name {
            pub const ALL: &[Name] = &[$(Name::$variant,)*];

            pub fn text(self) -> &'static str {
                match self { $(Name::$variant => $name,)* }
            }

            pub fn rule(self) -> &'static str {
                match self { $(Name::$variant => $rule,)* }
            }
        }
    };
}

names! {
    InconsistentOffsets "inconsistent-offsets" "one offset carries two values";
    Duplicate "duplicate" "one value at two offsets";
    LostWrite "lost-write" "an acknowledged value was passed by readers and never read";
    Unseen "unseen" "an acknowledged value is unread after the last polls";
    AbortedRead "G1a" "a value of an operation that certainly failed or was aborted is read";
    PrecommittedRead "precommitted-read" "a transaction reads what it wrote itself";
    WriteCycle "G0" "transactions write around each other";
    CircularFlow "G1c" "transactions read each other in a circle";
    PollSkip "poll-skip" "a process's next poll passes over a value";
    NonmonotonicPoll "nonmonotonic-poll" "a process's next poll does not advance";
    IntPollSkip "int-poll-skip" "a value is passed over within one operation";
    IntNonmonotonicPoll "int-nonmonotonic-poll" "reads do not advance within one operation";
    IntSendSkip "int-send-skip" "another's record lies between two of one transaction";
    NonmonotonicSend "nonmonotonic-send" "a process's later send has the earlier offset";
    IntNonmonotonicSend "int-nonmonotonic-send" "the same within one operation";
    RealtimeLag "realtime-lag" "how long a value had been there when a poll did not get it";
    ConsumeCounts "consume-counts" "a group consumed a value more than once";
    TornTxn "torn-txn" "some of a transaction can be read, and some of it cannot";
    ForeignRead "foreign-read" "a value is read that nobody sent to this partition";
    ChangedRecord "changed-record" "an offset later gives the same value in other bytes";
    OffsetBack "offset-back" "log start, high watermark or last stable offset went back";
    SpuriousOffset "spurious-offset" "an answer has no offset, or 0, or one that nobody committed, where another is due";
    CommittedBack "committed-back" "a group's committed offset went back";
    CommittedPastStable "committed-past-stable" "a group's committed offset is past the last stable offset";
    DoubleOwnership "double-ownership" "two members own a partition in one generation";
    StuckStable "stuck-stable" "the last stable offset stays behind the high watermark after all was healed";
    LakeInequality "lake-inequality" "a committed offset is not exactly one row with its value";
}

/// Where something is wrong: a partition, and an offset in it.
pub type Place = (Key, i64);

/// One finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    pub name: Name,
    pub verdict: Verdict,
    /// `None` if it is about no single record.
    pub place: Option<Place>,
    /// Indexes of the operations concerned: the shortest evidence.
    pub ops: Vec<usize>,
    pub text: String,
}

impl Anomaly {
    pub fn bad(name: Name, ops: impl Into<Vec<usize>>, text: String) -> Anomaly {
        let mut seen = Vec::new();
        for op in ops.into() {
            if !seen.contains(&op) {
                seen.push(op);
            }
        }
        Anomaly { name, verdict: Verdict::Bad, place: None, ops: seen, text }
    }

    pub fn at(self, key: Key, offset: i64) -> Anomaly {
        Anomaly { place: Some((key, offset)), ..self }
    }

    /// The same finding where Kafka's promise is weaker.
    pub fn but(self, verdict: Verdict, is_weaker: bool) -> Anomaly {
        if is_weaker { Anomaly { verdict, ..self } } else { self }
    }
}

impl Op {
    /// The operation with only what it says of the neighbourhood of a record.
    pub fn near(&self, place: Option<Place>) -> Op {
        let Some((key, offset)) = place else { return self.clone() };
        let is_near = |o: i64| (offset - 2..=offset + 2).contains(&o);
        let mut near = self.clone();
        near.steps.retain_mut(|s| match s {
            Step::Read { key: k, records, .. } => {
                records.retain(|r| is_near(r.offset));
                *k == key
            }
            Step::Send { key: k, offset: o, .. } => *k == key && o.is_none_or(is_near),
            Step::Assigned { key: k }
            | Step::Rebalanced { key: k }
            | Step::Told { key: k, .. }
            | Step::Commit { key: k, .. }
            | Step::Committed { key: k, .. }
            | Step::Owned { key: k, .. } => *k == key,
        });
        near
    }
}
