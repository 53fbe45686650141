//! The one place that removes or moves objects of the lake. Each call takes fresh `RemovalEvidence`.

use super::{Cloud, Store, StoreError, run_blocking, sync};
use crate::LakeError;
use futures::{StreamExt, stream};
use object_store::path::Path as ObjectPath;
use object_store::{Error, ObjectStoreExt};
use std::time::Duration;
use tokio::time::Instant;

const MOVED_BYTES_MAX: u64 = 2 << 30;
const SMALL_MOVE_BYTES_MAX: u64 = 8 << 20;
/// Evidence is refused at this age. Long work renews it at `RENEWED_AFTER`, so that a slow request does not fail the next.
const VALID_FOR: Duration = Duration::from_secs(300);
const RENEWED_AFTER: Duration = Duration::from_secs(10);

/// Says that the lake is the one that the cluster remembers, and that no newer copy of the cluster has written it.
#[derive(Clone, Debug)]
pub struct RemovalEvidence {
    root: String,
    seen_at: Instant,
}

impl RemovalEvidence {
    /// Vouches for the lake. Only code that has just checked it may call this; `tests/tidy` lists the callers.
    pub fn attest(store: &Store) -> RemovalEvidence {
        RemovalEvidence { root: store.uri(""), seen_at: Instant::now() }
    }

    /// Whether the evidence is so young that it need not be renewed yet.
    pub fn is_recent(&self) -> bool {
        self.seen_at.elapsed() < RENEWED_AFTER
    }
}

impl Store {
    /// Fails if the store was opened read-only, or the evidence is too old or of another lake.
    fn check_evidence(&self, evidence: &RemovalEvidence) -> Result<(), StoreError> {
        self.check_writable()?;
        if evidence.root != self.uri("") || evidence.seen_at.elapsed() >= VALID_FOR {
            return Err(StoreError::Refused("nothing is removed before the lake is checked again".into()));
        }
        Ok(())
    }

    /// Removes an object for good; one that is not there is removed already.
    pub async fn delete(&self, evidence: &RemovalEvidence, path: &str) -> Result<(), StoreError> {
        self.check_evidence(evidence)?;

        let name = ObjectPath::parse(path).map_err(Error::from)?;
        match self.objects().await?.delete(&name).await {
            Ok(()) | Err(Error::NotFound { .. }) => {}
            Err(e) => return Err(e.into()),
        }

        // A file's removal is durable once its folder is synced.
        let Some(local) = self.folder() else { return Ok(()) };
        let file = local.root.join(path);
        run_blocking(move || match file.parent().filter(|folder| folder.exists()) {
            Some(folder) => sync(folder),
            None => Ok(()),
        })
        .await
    }

    /// Removes the object with which a broker has just tested the store. No other name is taken.
    pub async fn remove_test_file(&self, path: &str) -> Result<(), StoreError> {
        let is_test_file = path.rsplit('/').next().is_some_and(|name| name.starts_with(crate::layout::PROOF));
        if !is_test_file {
            return Err(StoreError::NotOurs(path.into()));
        }
        self.delete(&RemovalEvidence::attest(self), path).await
    }

    /// Removes objects in as few requests as possible, without waiting until that is durable.
    pub async fn delete_all(&self, evidence: &RemovalEvidence, paths: Vec<String>) -> Result<(), StoreError> {
        self.check_evidence(evidence)?;

        let names: Result<Vec<ObjectPath>, _> = paths.iter().map(ObjectPath::parse).collect();
        let names = stream::iter(names.map_err(Error::from)?).map(Ok).boxed();

        let mut results = self.objects().await?.delete_stream(names);
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Gives an object another name, and replaces one that has it. In a bucket that is a copy and a delete. It is not synced.
    pub async fn rename(&self, evidence: &RemovalEvidence, from: &str, to: &str) -> Result<(), LakeError> {
        Ok(self.rename_within(evidence, from, to, MOVED_BYTES_MAX).await?)
    }

    /// Like `rename`, for many moves at once. Returns false, and changes nothing, if the move would take much memory.
    pub async fn rename_if_small(
        &self,
        evidence: &RemovalEvidence,
        from: &str,
        to: &str,
    ) -> Result<bool, LakeError> {
        match self.rename_within(evidence, from, to, SMALL_MOVE_BYTES_MAX).await {
            Err(StoreError::TooLarge { .. }) => Ok(false),
            moved => Ok(moved.map(|()| true)?),
        }
    }

    async fn rename_within(
        &self,
        evidence: &RemovalEvidence,
        from: &str,
        to: &str,
        memory_max: u64,
    ) -> Result<(), StoreError> {
        self.check_evidence(evidence)?;

        // Azure may answer before its copy is done, and the client would then delete the only whole object. For Google, the
        // client asks for a copy that replaces nothing.
        if self.cloud().is_none_or(|cloud| *cloud == Cloud::S3) {
            let parse = |path: &str| ObjectPath::parse(path).map_err(|e| StoreError::from(Error::from(e)));
            match self.objects().await?.rename(&parse(from)?, &parse(to)?).await {
                // A bucket that requires conditional writes takes no copy.
                Err(Error::PermissionDenied { .. }) => {}
                renamed => return Ok(renamed?),
            }
        }

        let missing = || Error::NotFound { path: from.into(), source: "it cannot be moved".into() };
        let bytes = self.get(from, memory_max).await?.ok_or_else(missing)?;
        self.put_over(to, bytes).await?;
        self.delete(evidence, from).await
    }
}
