//! Checks the broker's rights at an outer catalog, and removes the entries that have lost their tables ("strays").
//!
//! Invariants:
//! - Every broker checks its rights at its start, and until they are right. Only the lake's first writer removes entries.
//! - Only entries that this cluster has made are removed, and never a file.
//!
//! Runs beside the loop of `task`.

use super::agreement::Disagreement;
use super::catalog::Catalog;
use super::machine::{IDLE_MS, Pass, Record, Step, pause_ms};
use super::names;
use super::task::{Publisher, random};
use std::time::Duration;
use tiering::LakeError::{self, Retry};

/// After a table has gone, the catalog is listed again after this time, because a call of its owner may have been on its way.
const AGAIN_MS: i64 = 30_000;

pub(super) async fn run<C: Catalog>(p: &Publisher<'_, C>) {
    let (mut is_checked, mut failures, mut is_prompted) = (false, 0_u32, false);
    loop {
        let checked = if is_checked { Ok(()) } else { p.catalog.check().await };
        if !std::mem::replace(&mut is_checked, checked.is_ok()) && is_checked {
            tracing::info!("lake: tables are published in {}", p.outer.place);
        }
        // A missing right for something else must not keep entries from being removed.
        let removed = if let Err(Retry(_)) = checked { Ok(()) } else { remove_all(p).await };
        let wait_ms = match checked.and(removed) {
            Ok(()) => {
                (failures, *p.outer.failure.lock()) = (0, None);
                if is_prompted { AGAIN_MS } else { IDLE_MS }
            }
            Err(why) => {
                p.outer.fail(p.broker, &why);
                failures = failures.saturating_add(1);
                pause_ms(failures, random(p.broker))
            }
        };
        let wait = Duration::from_millis(wait_ms.unsigned_abs());
        is_prompted = tokio::time::timeout(wait, p.has_strays.notified()).await.is_ok();
    }
}

async fn remove_all<C: Catalog>(p: &Publisher<'_, C>) -> Result<(), LakeError> {
    if !p.is_first(&p.broker.metadata.image()) {
        return Ok(());
    }
    let wanted = names::all(p.broker, &p.broker.metadata.image()).into_keys().collect();
    let mut first_error = Ok(());
    for (name, read) in p.catalog.strays(&wanted).await? {
        if read.is_err() {
            // It is no fault if the broker cannot read other people's tables.
            let is_ours = names::is_a_table(&p.broker.metadata.image(), &name);
            first_error = first_error.and(if is_ours { read } else { Ok(()) });
            continue;
        }
        match remove(p, &name).await {
            Err(away @ Retry(_)) => return Err(away),
            done => first_error = first_error.and(done),
        }
    }
    first_error
}

async fn remove<C: Catalog>(p: &Publisher<'_, C>, name: &str) -> Result<(), LakeError> {
    let mut pass = Pass::default();
    loop {
        match pass.step() {
            Step::ReadEntry => pass.read_entry(p.catalog.read(name).await?.map(|found| found.entry)),
            Step::ReadRecord { is_current } => {
                if is_current {
                    p.catch_up().await?;
                }
                let mut has_table = names::all(p.broker, &p.broker.metadata.image()).contains_key(name);
                // Ask afterwards, because this broker's own default may just have changed.
                if is_current && !has_table {
                    let others = Disagreement::find(p.broker, p.outer).await;
                    if others.is_incomplete {
                        return Err(Retry(format!(
                            "{name} stays for now, because another broker does not say whether it publishes it"
                        )));
                    }
                    has_table = !others.other_default.is_empty();
                }
                pass.read_record(if has_table { Record::NotInCharge } else { Record::Nothing }, is_current);
            }
            Step::Delete => {
                p.catalog.delete(name).await?;
                tracing::info!(
                    "lake: removed {name} from {}, because no such table is published",
                    p.outer.place
                );
                return Ok(());
            }
            Step::Done(_) | Step::Create { .. } | Step::Update { .. } => return Ok(()),
        }
    }
}
