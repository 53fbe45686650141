//! Decides what maintenance does to one table in a pass, so that it costs requests only where they pay.
//!
//! A *sweep* removes orphan files. It lists the table, and finds little that is new within an hour. A merge costs as many
//! requests as a commit and reads each of its inputs, so in a bucket it waits until there is enough to merge.
//!
//! Invariants:
//! - A table that has changed is swept within an hour, and merged within `PASSES_MAX` passes.
//! - Each table's data files are swept, and its past days merged, once in `lake.orphan.age.ms`.
//! - What has failed or is unfinished is due in the next pass.

/// A table is swept so often in `lake.orphan.age.ms` while it changes.
const SWEEPS_PER_ORPHAN_AGE: i64 = 24;
/// A sweep also removes old live files and metadata files, which wait for an hour whatever that age is.
const SWEEP_PAUSE_MS_MAX: i64 = 3_600_000;
/// In a bucket, merges are due once a table has grown by so many files or bytes, or has waited for so many passes.
const GROWN_FILES: i64 = 32;
const GROWN_BYTES: i64 = 2 << 20;
const PASSES_MAX: u32 = 6;
/// A table with more data files is large: routine work does not read all of its manifests.
pub const LARGE_TABLE_FILES: i64 = 20_000;

/// The data files of a table's current version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableSize {
    pub files: i64,
    pub bytes: i64,
}

/// What a pass knows of a table before it works on it.
#[derive(Clone, Copy, Debug)]
pub struct UpkeepView {
    pub now_ms: i64,
    pub version: u64,
    /// `None` if it could not be read.
    pub size: Option<TableSize>,
    pub orphan_age_ms: i64,
    /// Rises once in `orphan_age_ms` of the wall clock, so that restarts do not put the sweep of a large table off.
    pub orphan_cycle: i64,
    pub is_in_bucket: bool,
    /// Each version of a state table may leave a copy of the whole table behind.
    pub has_state_table: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SweepDepth {
    /// Only metadata files, manifest lists and manifests.
    Metadata,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpkeepPlan {
    pub sweep: Option<SweepDepth>,
    pub merges: bool,
}

/// How the planned work has ended.
#[derive(Clone, Copy, Debug)]
pub struct UpkeepEnd {
    /// Nothing has failed or is left to do.
    pub is_done: bool,
    /// The table's size after its merges.
    pub size: Option<TableSize>,
    /// The time until an object that the sweep has left is to be deleted.
    pub next_delete_ms: Option<i64>,
}

/// The pace of one table's maintenance. Times are of the monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct UpkeepPace {
    version: u64,
    /// All work is due at this time, however little has changed; `None` before the first pass.
    all_due_ms: Option<i64>,
    /// The earliest time for the next sweep.
    sweep_ms: i64,
    is_sweep_owed: bool,
    /// The last cycle in which the data files were swept.
    swept_cycle: Option<i64>,
    merged_size: Option<TableSize>,
    /// Passes since the table has grown beyond `merged_size`.
    passes_unmerged: u32,
}

impl UpkeepPace {
    fn is_all_due(&self, now_ms: i64) -> bool {
        self.all_due_ms.is_none_or(|due_ms| now_ms >= due_ms)
    }

    /// Whether a pass must look at the table.
    pub fn is_due(&self, now_ms: i64, version: u64) -> bool {
        version != self.version
            || self.is_all_due(now_ms)
            || self.passes_unmerged > 0
            || (self.is_sweep_owed && now_ms >= self.sweep_ms)
    }

    pub fn plan(&self, view: &UpkeepView) -> UpkeepPlan {
        let is_all_due = self.is_all_due(view.now_ms);
        let is_large = view.size.is_some_and(|size| size.files > LARGE_TABLE_FILES) && !view.has_state_table;
        let is_new_cycle = self.swept_cycle.is_some_and(|cycle| cycle != view.orphan_cycle);

        let depth = if is_large && !is_new_cycle { SweepDepth::Metadata } else { SweepDepth::All };
        let is_sweep_due = is_all_due || view.has_state_table || view.now_ms >= self.sweep_ms;
        let merges = is_all_due || !view.is_in_bucket || self.do_merges_pay(view.size);
        UpkeepPlan { sweep: is_sweep_due.then_some(depth), merges }
    }

    fn do_merges_pay(&self, size: Option<TableSize>) -> bool {
        let Some((now, merged)) = size.zip(self.merged_size) else { return true };
        now.files - merged.files >= GROWN_FILES
            || now.bytes - merged.bytes >= GROWN_BYTES
            || self.passes_unmerged + 1 >= PASSES_MAX
    }

    pub fn ended(&mut self, view: &UpkeepView, plan: UpkeepPlan, end: UpkeepEnd) {
        let now_ms = view.now_ms;
        let has_changed = std::mem::replace(&mut self.version, view.version) != view.version;

        if plan.merges {
            self.merged_size = end.size;
            self.passes_unmerged = 0;
        } else if has_changed || self.passes_unmerged > 0 {
            self.passes_unmerged += 1;
        }

        self.swept_cycle.get_or_insert(view.orphan_cycle);
        self.is_sweep_owed = plan.sweep.is_none();
        if !end.is_done {
            self.all_due_ms = Some(now_ms);
            return;
        }

        let Some(depth) = plan.sweep else { return };
        self.sweep_ms = now_ms + (view.orphan_age_ms / SWEEPS_PER_ORPHAN_AGE).min(SWEEP_PAUSE_MS_MAX);
        let pause_ms = view.orphan_age_ms.min(end.next_delete_ms.unwrap_or(i64::MAX));
        // A table that is swept and not merged must keep its turn for the merges of past days.
        if plan.merges || end.next_delete_ms.is_some() {
            self.all_due_ms = Some(now_ms.saturating_add(pause_ms));
        }
        if depth == SweepDepth::All {
            self.swept_cycle = Some(view.orphan_cycle);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASS_MS: i64 = 600_000;
    const DAY_MS: i64 = 86_400_000;

    /// The plans of the passes of two days. The table has `files` at first, and gains `gain` before each of the first
    /// `growing_passes`.
    fn plans(
        files: i64,
        gain: TableSize,
        growing_passes: i64,
        is_in_bucket: bool,
    ) -> Vec<Option<UpkeepPlan>> {
        let mut pace = UpkeepPace::default();
        let pass = |number: i64| {
            let grown = number.min(growing_passes);
            let size = Some(TableSize { files: files + gain.files * grown, bytes: gain.bytes * grown });
            let now_ms = number * PASS_MS;
            let view = UpkeepView {
                now_ms,
                version: 1 + grown as u64,
                size,
                orphan_age_ms: DAY_MS,
                orphan_cycle: now_ms / DAY_MS,
                is_in_bucket,
                has_state_table: false,
            };

            let plan = pace.is_due(now_ms, view.version).then(|| pace.plan(&view))?;
            pace.ended(&view, plan, UpkeepEnd { is_done: true, size, next_delete_ms: None });
            Some(plan)
        };
        (0..288).map(pass).collect()
    }

    fn passes_with(plans: &[Option<UpkeepPlan>], is_meant: impl Fn(&UpkeepPlan) -> bool) -> Vec<usize> {
        (0..plans.len()).filter(|pass| plans[*pass].as_ref().is_some_and(&is_meant)).collect()
    }

    const TRICKLE: TableSize = TableSize { files: 10, bytes: 50_000 };

    #[test]
    fn a_trickle_in_a_bucket_is_swept_hourly_and_merged_when_that_pays() {
        let all = plans(0, TRICKLE, i64::MAX, true);
        assert_eq!(passes_with(&all[..13], |plan| plan.merges), [0, 4, 8, 12]);
        assert_eq!(passes_with(&all[..13], |plan| plan.sweep == Some(SweepDepth::All)), [0, 6, 12]);
    }

    #[test]
    fn a_long_orphan_age_does_not_put_sweeps_off() {
        let view = UpkeepView {
            now_ms: 0,
            version: 1,
            size: None,
            orphan_age_ms: i64::MAX,
            orphan_cycle: 0,
            is_in_bucket: true,
            has_state_table: false,
        };
        let mut pace = UpkeepPace::default();
        pace.ended(&view, pace.plan(&view), UpkeepEnd { is_done: true, size: None, next_delete_ms: None });
        assert!(pace.plan(&UpkeepView { now_ms: 6 * PASS_MS, version: 2, ..view }).sweep.is_some());
    }

    #[test]
    fn much_data_and_a_folder_are_merged_in_each_pass() {
        let busy = TableSize { files: 10, bytes: 10 << 20 };
        assert_eq!(passes_with(&plans(0, busy, i64::MAX, true), |plan| plan.merges).len(), 288);
        assert_eq!(passes_with(&plans(0, TRICKLE, i64::MAX, false), |plan| plan.merges).len(), 288);
    }

    #[test]
    fn a_table_that_stops_gets_its_last_merge_and_sweep_and_then_one_a_day() {
        let all = plans(0, TRICKLE, 1, true);
        assert_eq!(passes_with(&all, |plan| plan.merges), [0, 6, 150]);
        assert_eq!(passes_with(&all, |plan| plan.sweep.is_some()), [0, 6, 150]);
    }

    #[test]
    fn the_data_files_of_a_large_table_are_swept_once_a_day() {
        let all = plans(1_000_000, TRICKLE, i64::MAX, true);
        assert_eq!(passes_with(&all, |plan| plan.sweep == Some(SweepDepth::All)), [144]);
        assert_eq!(passes_with(&all, |plan| plan.sweep == Some(SweepDepth::Metadata)).len(), 47);
    }
}
