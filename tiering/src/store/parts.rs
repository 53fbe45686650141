//! Reads a part of an object.

use super::{Backend, Store, StoreError, at, wire};

use bytes::Bytes;
use object_store::path::Path as ObjectPath;
use object_store::{Error, ObjectStoreExt};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;

impl Store {
    /// An object's length in bytes; `None` if it is not there. It takes one request.
    pub async fn size_of(&self, path: &str) -> Result<Option<u64>, StoreError> {
        let name = ObjectPath::parse(path).map_err(Error::from)?;
        match self.objects().await?.head(&name).await {
            Ok(found) => Ok(Some(found.size)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(e) => Err(e.into()),
        }
    }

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
}
