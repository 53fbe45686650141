//! What all jobs must know of saves: their `format`, and the `fence` between listing files and removing them.
//!
//! A *save* is a copy of the cluster's metadata in the lake, from which a restore makes a new cluster. It *counts* once it is
//! stored and Raft has noted that.

pub mod format;

use crate::table::record::accepted;
use lipno_broker::broker::Broker;
use metadata::{Command, SaveChange};
use std::time::Duration;
use tiering::LakeError::{self, Refused, Retry};

const FENCE_WAIT: Duration = Duration::from_secs(30);

/// The message of a cluster whose lake the cluster `by` has taken over.
pub fn replaced(by: &str) -> String {
    format!(
        "the lake has a save of cluster {by} that this cluster does not know, so it neither writes the lake nor takes records any \
         more. Stop it; its disks have what it acknowledged last. If cluster {by} runs elsewhere, leave it at that. If this one is to \
         go on instead, stop both and run `lipno cluster recover`, which sets records aside that differ from the lake's"
    )
}

/// Returns once a save counts that began after the call, or at once without saves. Call it between listing files and removing
/// them: the newest save then does not need them, and no other cluster had taken the lake over when they were listed.
pub(crate) async fn fence(broker: &Broker) -> Result<(), LakeError> {
    if !broker.metadata.image().saves.is_on {
        return Ok(());
    }

    accepted(broker.metadata.propose(Command::Save(SaveChange::Ask)).await)?;
    // `asked` counts the requests for a save, and `answered` those that came before the last save began.
    let asked = broker.metadata.image().saves.asked;

    let mut images = broker.metadata.images();
    let answered = async {
        let image = images.wait_for(|image| image.saves.answered >= asked || image.is_replaced()).await;
        image.map(|image| image.saves.clone())
    };
    let Ok(Ok(saves)) = tokio::time::timeout(FENCE_WAIT, answered).await else {
        return Err(Retry("no file is removed before the next save, which takes long".into()));
    };

    match &saves.replaced_by {
        Some(by) => Err(Refused(format!("cluster {by} has taken the lake over").into())),
        None => Ok(()),
    }
}
