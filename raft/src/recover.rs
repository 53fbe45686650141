//! Makes one folder a cluster of its own after a majority of the voters was lost for good. No broker runs meanwhile.
//!
//! Invariant: writing the snapshot is the commit point, so after a crash the folder is recovered or has its old members.

use crate::handle::MetadataError;
use crate::members::{self, Member};
use crate::start::Stores;
use crate::state_store::Stored;
use crate::types::{Boxed, LogId, Membership, StoredMembership, Vote, end_of};
use metadata::image::Image;
use metadata::machine;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{CommittedLeaderId, RaftLogReader};
use protocol::ids::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use storage::Disk;

pub struct Recovered {
    /// The metadata that the folder had.
    pub before: Image,
    pub after: Image,
    /// The other members. Their disks are refused from now on.
    pub removed: Vec<BrokerId>,
}

/// Makes the disk `raft_node` of `broker` the only member. The caller holds the lock of the folder `dir`.
pub async fn recover<D: Disk>(
    disk: Arc<D>,
    dir: &Path,
    raft_node: u64,
    broker: BrokerId,
) -> Result<Recovered, MetadataError> {
    rewrite(Stores::open(disk, dir)?, raft_node, broker).await.map_err(|e| MetadataError::open(dir, e))
}

fn rewrite(stores: Stores, disk: u64, broker: BrokerId) -> Boxed<'static, io::Result<Recovered>> {
    let Stores { mut log, mut state } = stores;
    Box::pin(async move {
        // Apply the whole log, because the others may have committed entries without this broker hearing of it.
        let entries =
            log.try_get_log_entries(end_of(state.last_applied())..).await.map_err(io::Error::other)?;
        state.apply(entries).await.map_err(io::Error::other)?;
        let had = state.applied().borrow().clone();
        if had.members.membership().get_node(&disk).is_none() {
            return Err(io::Error::other(
                "it never got the cluster's metadata: recover another broker's folder",
            ));
        }
        let before = (*had.image).clone();
        let mut after = before.clone();
        machine::recover(&mut after, broker);
        let known: BTreeSet<u64> =
            had.members.nodes().flat_map(|(d, m)| m.replaced.iter().chain([d])).copied().collect();
        let replaced = known.into_iter().filter(|d| *d != disk).collect();
        let own = Member { addr: String::new(), broker: Some(broker), replaced };
        let term = log.vote().leader_id.term + 1;
        let last = LogId::new(CommittedLeaderId::new(term, disk), had.end);
        let alone = Membership::new(vec![[disk].into()], BTreeMap::from([(disk, own)]));
        let membership = StoredMembership::new(Some(last), alone);
        log.save_vote(&Vote::new(term, disk)).await.map_err(io::Error::other)?;
        state.snapshots.store(Stored { last_applied: Some(last), membership, image: after.clone() }).await?;
        log.purge(last).await.map_err(io::Error::other)?;
        let others = members::present(had.members.membership()).filter(|(d, _)| *d != disk);
        let mut removed: Vec<BrokerId> = others.filter_map(|(_, m)| m.broker).collect();
        removed.sort();
        Ok(Recovered { before, after, removed })
    })
}
