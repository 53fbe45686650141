//! Starts the runs of scheduled tables when they are due.

use super::kafka::FENCED;
use super::machine::schedule::due_ms;
use crate::clock;
use crate::engine::Engine;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The longest that a change by another process stays unseen.
const LOOK_MS: i64 = 2_000;
/// After a failure that may not have been written down.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until it is dropped. `report` gets the names of the tables whose last run has failed, whenever these change.
pub async fn serve(engine: Arc<Engine>, report: impl Fn(Vec<String>)) {
    let (views, mut runs, mut told) = (&engine.views, JoinSet::new(), Vec::new());
    // Half of the turns stay for people.
    let runs_max = usize::from(engine.bounds.queries / 2).max(1);
    // The tables whose failure the topic may lack, because it could not be written.
    let mut failures = BTreeSet::<String>::new();
    loop {
        let (state, now_ms) = (views.read(&engine.lake.broker).await.unwrap_or_default(), clock::now_ms());
        let mut all = Vec::from_iter(
            state.definitions.keys().filter_map(|name| Some((due_ms(&state, name, &views.owner)?, name))),
        );
        all.sort_unstable();
        for (_, name) in all.iter().filter(|(due_ms, _)| *due_ms <= now_ms) {
            let Some(lock) = views.lock_of(name).try_lock_owned().ok().filter(|_| runs.len() < runs_max)
            else {
                continue;
            };
            let (engine, name, state) = (engine.clone(), name.to_string(), state.clone());
            runs.spawn(async move {
                let done = super::run::run(&engine, &name, state, false).await;
                tokio::time::sleep(if done.is_ok() { Duration::ZERO } else { PAUSE }).await;
                (name, done, lock)
            });
        }
        failures.retain(|name| {
            all.iter().any(|(due_ms, own)| *own == name && (*due_ms <= now_ms || state.error(name).is_some()))
        });
        let failing = Vec::from_iter(
            state
                .definitions
                .keys()
                .filter(|name| state.error(name).is_some() || failures.contains(*name))
                .cloned(),
        );
        if failing != told {
            told.clone_from(&failing);
            report(failing);
        }
        let wait_ms =
            all.iter().map(|(due_ms, _)| due_ms - now_ms).filter(|ms| *ms > 0).fold(LOOK_MS, i64::min);
        let ended = tokio::select! {
            Some(ended) = runs.join_next() => ended.ok(),
            () = tokio::time::sleep(Duration::from_millis(wait_ms as u64)) => None,
        };
        match ended {
            Some((name, Err(e), _)) if e.code != FENCED => {
                // Without the message, which may quote a user's values. lipno_schedules has it.
                failures.insert(name.clone()).then(|| {
                    tracing::warn!("a run of the scheduled table {name} has failed with the code {}", e.code)
                });
            }
            Some((name, ..)) => drop(failures.remove(&name)),
            None => {}
        }
    }
}
