//! Which of two changes was made later. Pure.
//!
//! There are three witnesses, and each is wrong at times:
//! - The position in the source's log begins anew after a failover or a restore.
//! - The source's time may have whole seconds, and MySQL's goes back after a wait for a lock.
//! - The order of sending is wrong for changes that a connector sends again.
//!
//! So the log decides, unless both others contradict it.

use super::packed::{Unpacker, as_base64, put, put_signed};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::cmp::Ordering;

const SECOND_US: i64 = 1_000_000;
/// A row's append time can be so much too early, because a log's index does not note the time of every batch.
const APPEND_EARLY_US: i64 = 61 * SECOND_US;
/// A connector's records may wait so long for a broker.
const CONNECTOR_DELAY_US: i64 = 3_600 * SECOND_US;

/// Whose time a change has. Only times of the same clock are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Clock {
    /// The append time, or another that says nothing of the order.
    #[default]
    None = 0,
    Database = 1,
    Connector = 2,
}

/// What the numbers of a log position mean. Only positions of the same kind are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LogKind {
    #[default]
    None = 0,
    /// One log sequence number, as PostgreSQL has.
    Lsn = 1,
    /// MySQL's file, position and row.
    Binlog = 2,
    /// A commit, and a place within its transaction.
    Commit = 3,
    /// Bytes that are compared as they are.
    Opaque = 4,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogPosition {
    pub kind: LogKind,
    pub numbers: [u64; 4],
}

impl LogPosition {
    /// Connectors send zeros where they have no position.
    pub fn new(kind: LogKind, numbers: [u64; 4]) -> LogPosition {
        if numbers == [0; 4] { LogPosition::default() } else { LogPosition { kind, numbers } }
    }

    pub fn of_lsn(lsn: i64) -> LogPosition {
        LogPosition::new(LogKind::Lsn, [lsn.cast_unsigned(), 0, 0, 0])
    }

    pub fn lsn(&self) -> Option<i64> {
        (self.kind == LogKind::Lsn).then(|| self.numbers[0].cast_signed())
    }
}

/// Where a change is from, and when it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    pub partition: i32,
    pub offset: i64,
    /// The source's time, or else the append time.
    pub time_us: i64,
    pub clock: Clock,
    /// When the record was sent: its timestamp if `is_sent_exact`, or else the append time.
    pub sent_us: i64,
    pub is_sent_exact: bool,
    /// A hash of the source table's name; 0 if that is unknown.
    pub source: u64,
    /// The same key in another source table is another row.
    pub scopes_key: bool,
    pub log: LogPosition,
}

impl Stamp {
    /// Takes the record's timestamp for the time of sending, unless the append time shows that it is not.
    pub fn set_sent(&mut self, append_us: i64, timestamp_us: Option<i64>) {
        // Other producers than connectors may set the time of an event.
        let delay_us = if self.source == 0 { SECOND_US } else { CONNECTOR_DELAY_US };
        let plausible = append_us.saturating_sub(delay_us)..append_us.saturating_add(APPEND_EARLY_US);
        let exact = timestamp_us.filter(|time| plausible.contains(time));

        self.sent_us = exact.unwrap_or(append_us);
        self.is_sent_exact = exact.is_some();
    }

    pub fn is_of_same_record(&self, other: &Stamp) -> bool {
        self.partition == other.partition && self.offset == other.offset
    }

    /// `Equal` if the log does not tell.
    pub fn by_log(&self, other: &Stamp) -> Ordering {
        let is_same_table = self.source == other.source || self.source == 0 || other.source == 0;
        if !is_same_table || self.log.kind != other.log.kind {
            return Ordering::Equal;
        }

        // Offsets know the order within a transaction better. In MySQL all statements of a compressed one have one position, and
        // each counts its rows from 0. SQL Server's positions go back when keys are updated.
        let ignores_row =
            matches!(self.log.kind, LogKind::Binlog | LogKind::Commit) && self.partition == other.partition;
        let count = if ignores_row { 2 } else { 4 };
        self.log.numbers.iter().take(count).cmp(other.log.numbers.iter().take(count))
    }

    fn has_clock_of(&self, other: &Stamp) -> bool {
        self.clock == other.clock && self.clock != Clock::None
    }

    fn by_time(&self, other: &Stamp) -> Ordering {
        if self.has_clock_of(other) { self.time_us.cmp(&other.time_us) } else { Ordering::Equal }
    }

    fn by_sending(&self, other: &Stamp) -> Ordering {
        // Partitions are added at the end, so a key that has moved is more likely to have gone up.
        let between = self.sent_us.cmp(&other.sent_us).then(self.partition.cmp(&other.partition));
        if self.partition == other.partition { self.offset.cmp(&other.offset) } else { between }
    }

    /// Whether this change was made before the other.
    pub fn is_before(&self, other: &Stamp) -> bool {
        let by_time = self.by_time(other);
        let by_sending = self.by_sending(other);
        let is_sending_sure = self.partition == other.partition
            || self.sent_us.abs_diff(other.sent_us) > APPEND_EARLY_US.cast_unsigned();
        let order = match self.by_log(other) {
            // Without a log, repeats are applied again, and end in the same row.
            Ordering::Equal if self.partition == other.partition => by_sending,
            Ordering::Equal => by_time.then(by_sending),
            _ if by_time == by_sending && by_time.is_ne() => by_time,
            // Without times, a log that has begun anew would look like repeats for ever.
            _ if !self.has_clock_of(other) && is_sending_sure => by_sending,
            by_log => by_log,
        };
        order.is_lt()
    }

    /// Whether a truncate at `truncate` removes the row of this change.
    pub fn is_truncated_by(&self, truncate: &Stamp) -> bool {
        self.is_before(truncate) || (self.by_log(truncate).is_eq() && self.by_time(truncate).is_lt())
    }

    /// Whether nothing tells for sure which of the two was first.
    pub fn is_in_doubt_with(&self, other: &Stamp) -> bool {
        if self.partition == other.partition || self.by_log(other).then(self.by_time(other)).is_ne() {
            return false;
        }
        let earlier = if self.sent_us < other.sent_us { self } else { other };
        let error_us = if earlier.is_sent_exact { 0 } else { APPEND_EARLY_US };
        self.sent_us.abs_diff(other.sent_us) <= error_us.cast_unsigned()
    }

    /// Whether both were sent at the same moment, and nothing else tells their order.
    pub fn is_tied_with(&self, other: &Stamp) -> bool {
        self.sent_us == other.sent_us && self.is_in_doubt_with(other)
    }

    pub fn is_surely_before(&self, other: &Stamp) -> bool {
        self.is_before(other) && !self.is_in_doubt_with(other)
    }

    /// Appends all but what a state table has columns for: partition, offset, time and a log sequence number.
    pub fn pack_rest(&self, out: &mut Vec<u8>) {
        let kinds = self.log.kind as u8 | (self.clock as u8) << 3;
        out.push(kinds | u8::from(self.is_sent_exact) << 5 | u8::from(self.scopes_key) << 6);
        put(out, self.source);
        if !matches!(self.log.kind, LogKind::None | LogKind::Lsn) {
            for number in self.log.numbers {
                put(out, number);
            }
        }
        put_signed(out, self.sent_us.wrapping_sub(self.time_us));
    }

    /// Completes a stamp that has the values of those columns.
    pub fn unpack_rest(&mut self, bytes: &mut Unpacker<'_>) -> Option<()> {
        const LOGS: [LogKind; 5] =
            [LogKind::None, LogKind::Lsn, LogKind::Binlog, LogKind::Commit, LogKind::Opaque];

        let flags = bytes.number()? as usize;
        self.log.kind = *LOGS.get(flags & 7)?;
        self.clock = *[Clock::None, Clock::Database, Clock::Connector].get(flags >> 3 & 3)?;
        self.is_sent_exact = flags >> 5 & 1 == 1;
        self.scopes_key = flags >> 6 & 1 == 1;

        self.source = bytes.number()?;
        if !matches!(self.log.kind, LogKind::None | LogKind::Lsn) {
            for number in &mut self.log.numbers {
                *number = bytes.number()?;
            }
        }
        self.sent_us = self.time_us.wrapping_add(bytes.signed()?);
        Some(())
    }

    /// What neighbouring stamps share comes first.
    pub fn pack(&self, out: &mut Vec<u8>) {
        self.pack_rest(out);
        for number in [self.partition.into(), self.offset, self.time_us, self.log.lsn().unwrap_or(0)] {
            put_signed(out, number);
        }
    }

    pub fn unpack(bytes: &mut Unpacker<'_>) -> Option<Stamp> {
        let mut stamp = Stamp::default();
        stamp.unpack_rest(bytes)?;
        stamp.partition = bytes.signed()? as i32;
        stamp.offset = bytes.signed()?;
        stamp.time_us = bytes.signed()?;
        stamp.sent_us = stamp.sent_us.wrapping_add(stamp.time_us);

        let lsn = bytes.signed()?;
        if stamp.log.kind == LogKind::Lsn {
            stamp.log = LogPosition::of_lsn(lsn);
        }
        Some(stamp)
    }
}

/// Keeps the later of the two in `latest`.
pub(super) fn keep_later(latest: &mut Option<Stamp>, stamp: &Stamp) {
    if latest.as_ref().is_none_or(|latest| latest.is_before(stamp)) {
        *latest = Some(*stamp);
    }
}

impl Serialize for Stamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        self.pack(&mut bytes);
        as_base64::serialize(&bytes, serializer)
    }
}

impl<'de> Deserialize<'de> for Stamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Stamp, D::Error> {
        let bytes: Vec<u8> = as_base64::deserialize(deserializer)?;
        Stamp::unpack(&mut Unpacker(&bytes)).ok_or_else(|| de::Error::custom("a stamp is damaged"))
    }
}
