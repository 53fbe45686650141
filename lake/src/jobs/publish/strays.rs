//! Checks the broker's rights at an outer catalog, and removes the entries that have lost their tables ("strays").
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*.
//!
//! Invariants:
//! - Every broker checks its rights at its start, and until they are right. Only the lake's first writer removes entries.
//! - Only entries that this cluster has made are removed, and never a file.
//!
//! Runs beside the loop of `task`.

use super::agreement::ConfigDisagreement;
use super::catalog::{Catalog, StrayEntry};
use super::machine::{IDLE_MS, PassStep, PublishPass, RaftRecord, pause_ms};
use super::names;
use super::task::{Publisher, random};
use std::time::Duration;
use tiering::LakeError::{self, Retry};

/// After a table has gone, the catalog is listed again after this time, because a call of its owner may have been on its way.
const AGAIN_MS: i64 = 30_000;

/// Checks the broker's rights until they are right, and removes strays when prompted and now and then.
pub(super) async fn run<C: Catalog>(publisher: &Publisher<'_, C>) {
    let mut is_checked = false;
    let mut failures = 0_u32;
    let mut is_prompted = false;
    loop {
        let checked = if is_checked { Ok(()) } else { publisher.catalog.check().await };
        if !is_checked && checked.is_ok() {
            is_checked = true;
            tracing::info!("lake: tables are published in {}", publisher.outer.place);
        }

        // A missing right for something else must not keep entries from being removed.
        let removed = if let Err(Retry(_)) = checked { Ok(()) } else { remove_all(publisher).await };
        let wait_ms = match checked.and(removed) {
            Ok(()) => {
                failures = 0;
                *publisher.outer.failure.lock() = None;
                if is_prompted { AGAIN_MS } else { IDLE_MS }
            }
            Err(why) => {
                publisher.outer.fail(publisher.broker, &why);
                failures = failures.saturating_add(1);
                pause_ms(failures, random(publisher.broker))
            }
        };

        let wait = Duration::from_millis(wait_ms.unsigned_abs());
        is_prompted = tokio::time::timeout(wait, publisher.has_strays.notified()).await.is_ok();
    }
}

/// Tries to remove each stray and returns the first error. It gives up at once if a removal is to be retried.
async fn remove_all<C: Catalog>(publisher: &Publisher<'_, C>) -> Result<(), LakeError> {
    if !publisher.removes_strays(&publisher.broker.metadata.image()) {
        return Ok(());
    }

    // The names of all tables that are to be published.
    let wanted = names::all(publisher.broker, &publisher.broker.metadata.image()).into_keys().collect();
    let mut first_error = Ok(());
    for StrayEntry { name, read_error } in publisher.catalog.strays(&wanted).await? {
        if let Some(error) = read_error {
            // It is no fault if the broker cannot read other people's tables.
            if names::is_a_table(&publisher.broker.metadata.image(), &name) {
                first_error = first_error.and(Err(error));
            }
            continue;
        }

        match remove(publisher, &name).await {
            Err(away @ Retry(_)) => return Err(away),
            done => first_error = first_error.and(done),
        }
    }
    first_error
}

/// Removes one entry, if this cluster has made it and current metadata confirms that no broker publishes it.
async fn remove<C: Catalog>(publisher: &Publisher<'_, C>, name: &str) -> Result<(), LakeError> {
    // The pass asks for the entry and then for the *record*, what Raft says of the name. Before it says `Delete`, it
    // asks for the record again with `is_current`: from metadata that has caught up with all commits.
    let mut pass = PublishPass::default();
    loop {
        match pass.step() {
            PassStep::ReadEntry => {
                pass.read_entry(publisher.catalog.read(name).await?.map(|found| found.entry))
            }
            PassStep::ReadRecord { is_current } => {
                if is_current {
                    publisher.catch_up().await?;
                }

                let mut has_table =
                    names::all(publisher.broker, &publisher.broker.metadata.image()).contains_key(name);
                // Ask afterwards, because this broker's own default may just have changed.
                if is_current && !has_table {
                    let others = ConfigDisagreement::find(publisher.broker, publisher.outer).await;
                    if others.is_incomplete {
                        return Err(Retry(format!(
                            "{name} stays for now, because another broker does not say whether it publishes it"
                        ).into()));
                    }
                    // A broker with another default for `lake.publish` may be publishing the table.
                    has_table = !others.other_default.is_empty();
                }
                // `NotInCharge` ends the pass and leaves the entry. `Nothing` says that no table has the name.
                pass.read_record(
                    if has_table { RaftRecord::NotInCharge } else { RaftRecord::Nothing },
                    is_current,
                );
            }
            PassStep::Delete => {
                publisher.catalog.delete(name).await?;
                tracing::info!(
                    "lake: removed {name} from {}, because no such table is published",
                    publisher.outer.place
                );
                return Ok(());
            }
            PassStep::Done(_) | PassStep::Create { .. } | PassStep::Update { .. } => return Ok(()),
        }
    }
}
