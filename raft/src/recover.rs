//! Makes one folder a cluster of its own: after a majority of the voters was lost for good, or from a save. No broker runs
//! meanwhile.
//!
//! Invariant: writing the snapshot is the commit point, so after a crash the folder is recovered or has its old members.

use crate::handle::MetadataError;
use crate::members::{self, Member};
use crate::start::Stores;
use crate::state_store::{Applied, Stored};
use crate::types::{LogId, Membership, StoredMembership, Vote, end_of};
use metadata::image::Image;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{CommittedLeaderId, RaftLogReader};
use protocol::ids::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::Disk;

/// A folder's metadata, with all of its log applied. The caller holds the folder's lock.
pub struct Survivor {
    stores: Stores,
    had: Applied,
    dir: PathBuf,
    disk: u64,
}

impl Survivor {
    /// `raft_node` is the folder's disk, which must have been a member.
    pub async fn open<D: Disk>(disk: Arc<D>, dir: &Path, raft_node: u64) -> Result<Survivor, MetadataError> {
        let survivor = Survivor::empty(disk, dir, raft_node)?
            .applied()
            .await
            .map_err(|e| MetadataError::open(dir, e))?;
        match survivor.had.members.membership().get_node(&raft_node) {
            Some(_) => Ok(survivor),
            None => Err(MetadataError::open(
                dir,
                io::Error::other("it never got the cluster's metadata: recover another broker's folder"),
            )),
        }
    }

    /// For a folder that has no metadata yet.
    pub fn empty<D: Disk>(disk: Arc<D>, dir: &Path, raft_node: u64) -> Result<Survivor, MetadataError> {
        let stores = Stores::open(disk, dir)?;
        let had = stores.state.applied().borrow().clone();
        Ok(Survivor { stores, had, dir: dir.to_path_buf(), disk: raft_node })
    }

    /// Applies the whole log, because the others may have committed entries without this broker hearing of it.
    async fn applied(mut self) -> io::Result<Survivor> {
        let Stores { log, state } = &mut self.stores;
        let entries =
            log.try_get_log_entries(end_of(state.last_applied())..).await.map_err(io::Error::other)?;
        state.apply(entries).await.map_err(io::Error::other)?;
        self.had = state.applied().borrow().clone();
        Ok(self)
    }

    pub fn image(&self) -> &Image {
        &self.had.image
    }

    /// Makes the disk the only member, as `broker`, with this image. Returns the other members, whose disks are refused from now on.
    pub async fn go_on_alone(self, broker: BrokerId, image: Image) -> Result<Vec<BrokerId>, MetadataError> {
        let Survivor { stores: Stores { mut log, state }, had, dir, disk } = self;
        let rewrite = async move {
            let known: BTreeSet<u64> =
                had.members.nodes().flat_map(|(d, m)| m.replaced.iter().chain([d])).copied().collect();
            let replaced = known.into_iter().filter(|d| *d != disk).collect();
            let own = Member { addr: String::new(), broker: Some(broker), replaced };
            let term = log.vote().leader_id.term + 1;
            let last = LogId::new(CommittedLeaderId::new(term, disk), had.end.max(1));
            let alone = Membership::new(vec![[disk].into()], BTreeMap::from([(disk, own)]));
            let membership = StoredMembership::new(Some(last), alone);
            log.save_vote(&Vote::new(term, disk)).await.map_err(io::Error::other)?;
            state.snapshots.store(Stored { last_applied: Some(last), membership, image }).await?;
            log.purge(last).await.map_err(io::Error::other)?;
            let others = members::present(had.members.membership()).filter(|(d, _)| *d != disk);
            let mut removed: Vec<BrokerId> = others.filter_map(|(_, m)| m.broker).collect();
            removed.sort();
            Ok(removed)
        };
        rewrite.await.map_err(|e: io::Error| MetadataError::open(&dir, e))
    }
}
