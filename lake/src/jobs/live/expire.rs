//! Deletes the old objects of live tables.
//!
//! A *live table* is a committed version plus temporary files with the newer records, made when an engine loads it.
//!
//! Invariant: only an object's age counts, so objects are found again after a kill, and no broker is asked whether it needs them.
//!
//! Called by the maintenance task of the table's owner.

use super::machine::DELETE_MS;
use crate::table::lake::Lake;
use crate::table::removal::evidence;
use lipno_broker::broker::Broker;
use tiering::{LakeError, layout};

/// Deletes what is old enough below a table's `location`. Returns the milliseconds until the next object is due, if any is left.
pub async fn delete_old_objects(
    broker: &Broker,
    lake: &Lake,
    location: &str,
) -> Result<Option<i64>, LakeError> {
    let store = lake.store()?;
    let now_ms = broker.clock.now().wall_ms;
    let prefix = layout::live_prefix(location);
    // `DELETE_MS` leaves a query at least an hour to read an object.
    let before_ms = now_ms.saturating_sub(DELETE_MS);
    // Staging files are what interrupted writes leave behind.
    store.sweep_old_staging(&prefix, before_ms).await?;

    let live_objects =
        store.list_all(&prefix).await?.into_iter().filter(|object| layout::is_live_object(&object.path));
    let (old, young): (Vec<_>, Vec<_>) = live_objects.partition(|object| object.modified_ms <= before_ms);
    if !old.is_empty() {
        // The store deletes only with evidence that the lake is still this cluster's.
        let evidence = evidence::recent(broker, lake).await?;
        store.delete_all(&evidence, old.into_iter().map(|object| object.path).collect()).await?;
    }

    Ok(young.iter().map(|object| object.modified_ms - before_ms).min())
}
