//! openraft's own storage suite against our log and state stores.

use crate::folder::OnDisk;
use crate::log_store::LogStore;
use crate::state_store::StateStore;
use crate::types::{StorageError, TypeConfig};
use openraft::testing::{StoreBuilder, Suite};
use std::sync::Arc;
use storage::RealDisk;
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateStore, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateStore), StorageError> {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk);
        let log = LogStore::open(disk.clone(), dir.path()).unwrap();
        let state = StateStore::open(Arc::new(OnDisk(disk, dir.path().to_path_buf()))).unwrap();
        Ok((dir, log, state))
    }
}

#[test]
fn openraft_storage_suite() {
    Suite::test_all(Builder).unwrap();
}
