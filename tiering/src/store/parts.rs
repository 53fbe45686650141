//! Reads a part of an object, and moves an object.

use super::{Backend, Store, StoreError, at, wire};
use crate::LakeError;
use bytes::Bytes;
use object_store::path::Path as ObjectPath;
use object_store::{Error, ObjectStoreExt};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;

const MOVED_BYTES_MAX: u64 = 2 << 30;

impl Store {
    /// Some bytes of an object, fewer if it ends early; `None` if it is not there. A folder is read on the caller's thread.
    pub async fn get_range(&self, path: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        let (name, len) =
            (ObjectPath::parse(path).map_err(Error::from)?, range.end.saturating_sub(range.start));
        let reads = match &self.place {
            Backend::S3(s3) => &s3.clients.view().await?.reads,
            Backend::Local(local) => {
                let path = local.syncs.root.join(name.as_ref());
                let mut file = match std::fs::File::open(&path) {
                    Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
                    file => file.map_err(at(&path))?,
                };
                let mut bytes = Vec::with_capacity(len as usize);
                file.seek(SeekFrom::Start(range.start))
                    .and_then(|_| file.take(len).read_to_end(&mut bytes))
                    .map_err(at(&path))?;
                return Ok(Some(bytes.into()));
            }
        };
        match wire::in_time(len, reads.get_range(&name, range)).await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(Error::NotFound { .. }) => Ok(None),
            // The object ends before the range begins.
            Err(e) if e.to_string().contains("416 Range Not Satisfiable") => Ok(Some(Bytes::new())),
            Err(e) => Err(e.into()),
        }
    }

    /// Gives an object another name, and replaces one that has it. In S3 that is a copy and a delete. It is not synced.
    pub async fn rename(&self, from: &str, to: &str) -> Result<(), LakeError> {
        let parse = |path: &str| ObjectPath::parse(path).map_err(|e| StoreError::from(Error::from(e)));
        match self.objects().await?.rename(&parse(from)?, &parse(to)?).await {
            // A bucket that requires conditional writes takes no copy.
            Err(Error::PermissionDenied { .. }) => {}
            done => return Ok(done.map_err(StoreError::from)?),
        }
        if let Some(bytes) = self.get(from, MOVED_BYTES_MAX).await? {
            self.put_over(to, bytes).await?;
        }
        Ok(self.delete(from).await?)
    }
}
