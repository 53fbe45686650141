//! Rebuilds partitions with few records in the log into shared files, as the lake write task writes them.
//!
//! Invariant: a range that cannot share a file is left to the rebuild of its own partition, which reports any error.
//!
//! Called by the rebuild, before it goes through the partitions one by one.

use super::next::{Next, next};
use super::{Job, Stop, View};
use crate::table::configs::may_share;
use crate::table::job::Progress;
use crate::table::logs::Log;
use metadata::RebuildStep;
use tiering::write::convert::{Attempts, Range};
use tiering::write::shared::{Many, RANGES_MIN, convert_many};

/// Ranges that are offered for one file.
const RANGES_MAX: usize = 1_024;

/// A partition's range that is still to be rebuilt, entirely from the log.
struct Small<'a> {
    log: &'a Log,
    start: i64,
    to: i64,
    /// Append time of the record before the first range.
    before_ms: i64,
}

impl<P: FnMut(Progress)> Job<'_, P> {
    /// Rebuilds as many quiet partitions as can share files.
    pub(super) async fn quiet(&mut self, seen: &View, is_stopped: &impl Fn() -> bool) -> Result<(), Stop> {
        // A cold table's ranges are proven one by one, and merges put small files together later.
        if !may_share(self.broker, self.topic.id) || self.ends.is_some() {
            return Ok(());
        }
        let logs = self.logs.clone();
        let mut small: Vec<Small<'_>> = logs.iter().filter_map(|log| self.small(seen, log)).collect();
        while small.len() >= RANGES_MIN {
            self.may_go_on(is_stopped)?;
            let rest = small.split_off(small.len().min(RANGES_MAX));
            let (left, is_stuck) = self.share(seen, small).await?;
            // Leftover ranges have rows of another day, or the file was full. If no file was made, they are rebuilt one by one
            // later.
            small = if is_stuck { rest } else { left.into_iter().chain(rest).collect() };
        }
        Ok(())
    }

    fn small<'a>(&self, seen: &View, log: &'a Log) -> Option<Small<'a>> {
        let p = log.partition();
        let at = self.shadow.offsets.get(&p).copied();
        let known = seen.partitions.get(&p)?;
        let Next::Log { start, to } =
            next(known, log.unbroken_from(), at, self.shadow.log_from.contains_key(&p))
        else {
            return None;
        };
        let glance = log.glance(start, to).ok()?;
        glance.is_small.then_some(Small { log, start, to, before_ms: glance.append_ms_before })
    }

    /// Writes one file with as many ranges as fit; returns the remaining ranges, and true if none fit.
    async fn share<'a>(
        &mut self,
        seen: &View,
        small: Vec<Small<'a>>,
    ) -> Result<(Vec<Small<'a>>, bool), Stop> {
        let range = |s: &Small<'_>| self.range_of_log(seen, s.log, (s.start, s.to), s.before_ms);
        let ranges: Vec<Range> = small.iter().map(range).collect();
        let attempts: Vec<Attempts> = vec![self.attempts.clone(); small.len()];
        let read = |n: usize, from| match small.get(n) {
            Some(s) => seen.chunk_at(s.log, from, s.to),
            None => Ok(None),
        };
        let now_ms = self.broker.clock.now().wall_ms;
        let done =
            convert_many(&ranges, self.shaper(), &read, &self.store, &attempts, self.stop, now_ms).await;
        // The error will recur, and be reported, when each range gets its own file.
        let Ok(Many { parts }) = done else { return Ok((small, true)) };
        // The log has turned out to lack records, so they must come from the table's files.
        if small.iter().any(|s| s.log.unbroken_from() > s.start) {
            return Ok((small, true));
        }
        let (mut left, mut steps, mut files) = (Vec::new(), Vec::new(), Vec::new());
        for (s, part) in small.into_iter().zip(parts) {
            let Some(part) = part else {
                left.push(s);
                continue;
            };
            let partition = s.log.partition();
            self.floors.insert(partition, part.append_floor_ms);
            self.rows += part.rows;
            steps.push(RebuildStep { partition, to: part.end, from_log: Some(s.start) });
            files.extend(part.data);
            if part.end < s.to {
                left.push(Small { start: part.end, ..s });
            }
        }
        let last = steps.last().map(|s| s.partition);
        let is_stuck = steps.is_empty();
        self.keep(steps, files).await?;
        self.tell(last.and_then(|p| usize::try_from(p).ok()).map_or(1, |p| p + 1));
        Ok((left, is_stuck))
    }
}
