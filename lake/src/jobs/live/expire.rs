//! Deletes the old objects of live tables.
//!
//! Invariant: only an object's age counts, so objects are found again after a kill, and no broker is asked whether it needs them.
//!
//! Called by the maintenance task of the table's owner.

use super::machine::DELETE_MS;
use crate::table::lake::Lake;
use crate::table::removal::evidence;
use lipno_broker::broker::Broker;
use tiering::{LakeError, layout};

/// Deletes what is old enough below a table's `location`. Returns the milliseconds after which the next object is, if any is left.
pub async fn old_objects(broker: &Broker, lake: &Lake, location: &str) -> Result<Option<i64>, LakeError> {
    let store = lake.store()?;
    let now_ms = broker.clock.now().wall_ms;
    let (prefix, before_ms) = (layout::live_prefix(location), now_ms.saturating_sub(DELETE_MS));
    store.sweep_old_staging(&prefix, before_ms).await?;
    let ours = store.list_all(&prefix).await?.into_iter().filter(|f| layout::is_live_object(&f.path));
    let (old, young): (Vec<_>, Vec<_>) = ours.partition(|f| f.modified_ms <= before_ms);
    if !old.is_empty() {
        store
            .delete_all(&evidence::recent(broker, lake).await?, old.into_iter().map(|f| f.path).collect())
            .await?;
    }
    Ok(young.iter().map(|f| f.modified_ms - before_ms).min())
}
