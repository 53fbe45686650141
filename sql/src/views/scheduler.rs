//! Starts the runs of scheduled tables when they are due, and does the chores that sessions have left.
//!
//! A *scheduled table* is a materialized view, and a *run* is one refresh of it. All processes share a topic with the
//! definitions, runs and failures, in which `views.owner` is this one's name. `FENCED` means that another has taken a run over.

use super::kafka::FENCED;
use super::machine::schedule::due_ms;
use super::write::RunWriter;
use crate::clock;
use crate::engine::Engine;
use crate::error::Result;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinSet;

/// The longest that a change by another process stays unseen.
const POLL_MS: i64 = 2_000;
/// After a failure that may not have been written down.
const PAUSE: Duration = Duration::from_secs(1);
const STUCK_PAUSE: Duration = Duration::from_secs(20);

/// A writer ends its transaction right after its records in the shared topic, so one that takes this long has died.
const OPEN_MS_MAX: i64 = 10_000;

struct EndedRun {
    name: String,
    result: Result<()>,
    /// Keeps the table from running again until the scheduler has seen the result.
    _lock: OwnedMutexGuard<()>,
}

/// Runs until it is dropped. `report` gets the names of the tables whose last run or move has failed, whenever these change.
pub async fn serve(engine: Arc<Engine>, report: impl Fn(Vec<String>)) {
    let stuck = Mutex::default();
    tokio::join!(
        fence_dead_writers(&engine),
        do_chores(&engine, &stuck),
        start_runs(engine.clone(), &stuck, report)
    );
}

/// Else a crash in a commit would stop all changes until its transaction has timed out.
async fn fence_dead_writers(engine: &Engine) {
    let mut watched_offset = None;
    let mut since_ms = 0;

    loop {
        tokio::time::sleep(PAUSE).await;
        let state = engine.views.state.lock().clone();
        let Some(topic) = state.first_open_writer() else { continue };

        if watched_offset.replace(state.cursor()) != Some(state.cursor()) {
            since_ms = clock::now_ms();
        } else if clock::now_ms() >= since_ms + OPEN_MS_MAX {
            watched_offset = None;
            if let Err(error) = RunWriter::begin(engine, topic).await {
                tracing::debug!("the writer of {topic} is fenced later: {error}");
            }
        }
    }
}

/// `stuck` gets the names whose chores fail.
async fn do_chores(engine: &Arc<Engine>, stuck: &Mutex<BTreeSet<String>>) {
    loop {
        // `start_runs` keeps this state fresh.
        let names = engine.views.state.lock().neglected(clock::now_ms());
        let mut failed = BTreeSet::new();
        for name in names {
            let Err(error) = super::topics::settle(engine, &name, &engine.views.login).await else {
                continue;
            };
            if !stuck.lock().contains(&name) {
                tracing::warn!("the topic of the table {name} cannot be made, filled or deleted: {error}");
            }
            failed.insert(name);
        }

        let pause = if failed.is_empty() { PAUSE } else { STUCK_PAUSE };
        *stuck.lock() = failed;
        tokio::time::sleep(pause).await;
    }
}

async fn start_runs(engine: Arc<Engine>, stuck: &Mutex<BTreeSet<String>>, report: impl Fn(Vec<String>)) {
    let views = &engine.views;
    let mut runs = JoinSet::new();
    let mut reported = Vec::new();
    // Of the queries that may run at once, half stay for people.
    let runs_max = usize::from(engine.bounds.queries / 2).max(1);
    // The tables whose failure the topic may lack, because it could not be written.
    let mut failures = BTreeSet::<String>::new();

    loop {
        let state = views.read(&engine.lake.broker).await.unwrap_or_default();
        let now_ms = clock::now_ms();
        let mut by_due_time = Vec::from_iter(
            state.definitions.keys().filter_map(|name| Some((due_ms(&state, name, &views.owner)?, name))),
        );
        by_due_time.sort_unstable();

        // The table that has been due for longest comes first.
        for (_, name) in by_due_time.iter().filter(|(due_ms, _)| *due_ms <= now_ms) {
            // The lock is taken while this process creates or runs the table already.
            let Some(lock) = views.lock_of(name).try_lock_owned().ok().filter(|_| runs.len() < runs_max)
            else {
                continue;
            };
            let engine = engine.clone();
            let name = name.to_string();
            let state = state.clone();
            runs.spawn(async move {
                // `false`: no user has asked for it, so it need not wait until queries see the run.
                let result = super::run::run(&engine, &name, state, false).await;
                tokio::time::sleep(if result.is_ok() { Duration::ZERO } else { PAUSE }).await;
                EndedRun { name, result, _lock: lock }
            });
        }

        // A failure is forgotten once its table is dropped, or is neither due nor failing according to the topic.
        failures.retain(|name| {
            by_due_time.iter().any(|(due_ms, scheduled)| {
                *scheduled == name && (*due_ms <= now_ms || state.error(name).is_some())
            })
        });
        let failing = Vec::from_iter(
            state
                .definitions
                .keys()
                .filter(|name| {
                    state.error(name).is_some() || failures.contains(*name) || stuck.lock().contains(*name)
                })
                .cloned(),
        );
        if failing != reported {
            reported.clone_from(&failing);
            report(failing);
        }

        let wait_ms = by_due_time
            .iter()
            .map(|(due_ms, _)| due_ms - now_ms)
            .filter(|ms| *ms > 0)
            .fold(POLL_MS, i64::min);
        let ended = tokio::select! {
            Some(ended) = runs.join_next() => ended.ok(),
            () = tokio::time::sleep(Duration::from_millis(wait_ms as u64)) => None,
        };
        match ended {
            Some(EndedRun { name, result: Err(error), .. }) if error.code != FENCED => {
                // Without the message, which may quote a user's values. lipno_schedules has it.
                let is_first_failure = failures.insert(name.clone());
                if is_first_failure {
                    tracing::warn!(
                        "a run of the scheduled table {name} has failed with the code {}",
                        error.code
                    );
                }
            }
            Some(EndedRun { name, .. }) => drop(failures.remove(&name)),
            None => {}
        }
    }
}
