//! The task of one `Lending`: it loads the state, stores each change, and ends the locks that have expired.
//!
//! Invariants:
//! - One write is in flight. What changes meanwhile shares the next.
//! - After an unknown outcome the newest state is written with a higher number. Nothing is rolled back, and locks stay.

use super::lending::Lending;
use super::{letters, link};
use crate::broker::Broker;
use crate::fetch::seek;
use protocol::ErrorCode;
use rules::groups::share::ShareState;
use rules::groups::share::partition::SharePartition;
use rules::groups::share::settings::FirstStart;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a failed call is a quarter of the time for which calls have failed, within these bounds.
const PAUSE_MS_MIN: i64 = 20;
const PAUSE_MS_MAX: i64 = 1_000;
/// Calls that fail for less than this are no trouble, because a coordinator may just be moving.
const UNTOLD_MS: i64 = 10_000;
/// A lending that nobody has fetched from for so long is dropped, once it holds nothing.
const IDLE_MS: i64 = 60_000;
const MISSES_TOLD_EVERY_MS: i64 = 60_000;
const LOOK_MS_MAX: i64 = 5_000;
/// For so long fetches are told that the group lacks the partition, before the coordinator is asked again.
const UNKNOWN_FOR: Duration = Duration::from_secs(1);

pub(super) async fn run(broker: Arc<Broker>, lending: Arc<Lending>) {
    let mut keeper = Keeper {
        broker: &broker,
        lending: &lending,
        holder: broker.fresh_session_id(),
        failing_since_ms: None,
    };
    let Err(why) = tokio::select! {
        ended = keeper.keep() => ended,
        never = letters::run(&broker, &lending) => never,
    };

    lending.tell_misses();

    // A fetch that is woken must find the lending gone, so that it makes a new one.
    if why != ErrorCode::GROUP_ID_NOT_FOUND {
        broker.share_groups.remove(&lending);
    }
    lending.end(why);
    if why == ErrorCode::GROUP_ID_NOT_FOUND {
        tokio::time::sleep(UNKNOWN_FOR).await;
        broker.share_groups.remove(&lending);
    }
}

struct Keeper<'a> {
    broker: &'a Broker,
    lending: &'a Lending,
    holder: i32,
    failing_since_ms: Option<i64>,
}

impl Keeper<'_> {
    fn check_leader(&self) -> Result<(), ErrorCode> {
        let is_listed = self.broker.topics.by_id(self.lending.replica.id.topic).is_some();
        let leads = is_listed && self.lending.replica.check_epoch(self.lending.leader_epoch).is_ok();
        let has_ended = self.lending.progress.borrow().ended.is_some();
        (leads && !has_ended).then_some(()).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    /// `Ok(None)` after a failure that may pass, and a pause.
    async fn outcome<V>(&mut self, what: &str, result: Result<V, ErrorCode>) -> Result<Option<V>, ErrorCode> {
        let code = match result {
            Ok(value) => {
                if self.failing_since_ms.take().is_some() {
                    self.lending.troubles.lock().storing = None;
                }
                return Ok(Some(value));
            }
            Err(
                code @ (ErrorCode::FENCED_STATE_EPOCH
                | ErrorCode::FENCED_LEADER_EPOCH
                | ErrorCode::GROUP_ID_NOT_FOUND),
            ) => {
                return Err(code);
            }
            Err(code) => code,
        };

        let now_ms = self.broker.clock.mono_ms();
        let failing_ms = now_ms - *self.failing_since_ms.get_or_insert(now_ms);
        if failing_ms >= UNTOLD_MS {
            self.lending.troubles.lock().storing = Some(format!("{what} ({})", code.name()));
        }
        if now_ms - self.lending.used_ms() >= IDLE_MS && failing_ms >= IDLE_MS {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }

        tokio::time::sleep_until(
            self.broker.clock.instant(now_ms + (failing_ms / 4).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX)),
        )
        .await;
        self.check_leader().map(|()| None)
    }

    async fn first_start(&self) -> Result<i64, ErrorCode> {
        let replica = &self.lending.replica;
        let settings = self.lending.settings(self.broker);
        let ends = seek::latest(self.broker, replica).await.ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)?.ends;
        let end = if settings.reads_committed { ends.last_stable } else { ends.high_watermark };

        match settings.first_start {
            FirstStart::Latest => Ok(end),
            FirstStart::Earliest => Ok(replica.first()),
            FirstStart::Ago(ms) => {
                let since_ms = self.broker.clock.now().wall_ms.saturating_sub(ms).max(0);
                let found = seek::in_table_and_log(self.broker, replica, Some(since_ms), end).await?;
                Ok(if found.offset < 0 { end } else { found.offset })
            }
        }
    }

    async fn load(&mut self) -> Result<SharePartition, ErrorCode> {
        let Lending { key, replica, leader_epoch, .. } = self.lending;
        let mut state = loop {
            let loaded = link::load(self.broker, key, self.holder, *leader_epoch).await;
            if let Some(state) = self.outcome("its state cannot be read", loaded).await? {
                break state;
            }
        };
        while state.start < 0 {
            let start = self.first_start().await;
            state.start = self.outcome("its first offset cannot be found", start).await?.unwrap_or(-1);
        }

        let is_of_other_leader = state.leader_epoch != *leader_epoch;
        let epoch_end = replica.epoch_end(state.leader_epoch).filter(|_| is_of_other_leader);
        Ok(SharePartition::loaded(&state, epoch_end.map_or(i64::MAX, |(_, end)| end)))
    }

    /// Runs until the lending must end, and says why.
    async fn keep(&mut self) -> Result<Infallible, ErrorCode> {
        let Keeper { broker, lending, holder, .. } = *self;
        lending.begin(self.load().await?, broker.clock.mono_ms());

        let mut number = 0_i32;
        let mut stored = 0;
        let mut quiet_until_ms = i64::MIN;
        loop {
            self.check_leader()?;
            let now_ms = broker.clock.mono_ms();
            let step = lending.with(broker, |partition, settings| {
                partition.expire(now_ms, settings);
                lending.miss(partition.follow_log_start(lending.replica.first()));
                Step::of(partition, stored, now_ms + i64::from(settings.config.lock_ms).min(LOOK_MS_MAX))
            });

            if now_ms >= quiet_until_ms && lending.tell_misses() {
                quiet_until_ms = now_ms + MISSES_TOLD_EVERY_MS;
            }

            match step.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)? {
                Step::Store { version, state } => {
                    number = number.wrapping_add(1);
                    let state = ShareState { holder, number, leader_epoch: lending.leader_epoch, ..state };
                    let written = link::store(broker, &lending.key, state).await;
                    if self.outcome("its acknowledgements cannot be stored", written).await?.is_some() {
                        stored = version;
                        lending.stored(version);
                    }
                }
                Step::Rest { holds_nothing: true, .. } if now_ms - lending.used_ms() >= IDLE_MS => {
                    return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
                }
                Step::Rest { until_ms, .. } => {
                    let _ =
                        tokio::time::timeout_at(broker.clock.instant(until_ms), lending.changed.notified())
                            .await;
                }
            }
        }
    }
}

enum Step {
    Store { version: u64, state: ShareState },
    Rest { until_ms: i64, holds_nothing: bool },
}

impl Step {
    /// `latest_ms` is before the end of any lock that is given from now on, so a loan need not wake the keeper.
    fn of(partition: &SharePartition, stored: u64, latest_ms: i64) -> Step {
        if partition.version() > stored {
            return Step::Store { version: partition.version(), state: partition.state() };
        }

        let expiry = partition.next_expiry();
        let holds_nothing = expiry.is_none() && partition.dead().next().is_none();
        Step::Rest { until_ms: expiry.map_or(latest_ms, |ms| ms.min(latest_ms)), holds_nothing }
    }
}
