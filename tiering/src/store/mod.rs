//! The lake's object store, in which the outcome of a put can be "unknown".
//!
//! Invariants:
//! - A put succeeds once the object is durable, in a folder also every directory entry on the way to it.
//! - `put` never overwrites an object.
//! - A delete is durable when it returns, though a versioned bucket keeps the bytes.
//! - After an unclear outcome the object is read back: if it has the same bytes, the put succeeded.
//! - If that does not decide it, the put is `Unknown`, and its name is never used for anything else.
//!
//! `for_lake` gives a bucket's clients for the lake's prefix. If that has a different escaped form, the first call asks
//! the bucket under which form the lake lies, and so can fail.
//!
//! A local folder is served through `object_store` like any other store; only syncing and the removal of staging files are
//! special.

mod advice;
mod azure;
mod bucket;
mod calls;
mod clients;
mod configs;
mod demands;
pub(crate) mod denial;
mod endpoints;
mod gcs;
mod group;
mod identity;
mod issuers;
mod keys;
mod leftovers;
mod lister;
mod msk;
mod parts;
mod profile;
mod put;
mod removal;
mod s3;
mod settings;
mod sources;
mod staged;
mod wire;

use crate::pool::StopFlag;
use crate::reason::{Cause, Reason};
use bytes::Bytes;
use clients::{BucketClients, CloudServices};
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use group::GroupSync;
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use object_store::{
    Error, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload, UpdateVersion,
};
use std::fmt;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use azure::AzureConfig;
pub use bucket::{AzureAccount, BUCKET_URLS, Bucket, Cloud, bucket_of};
pub use calls::{ServiceCall, ServiceClient, ServiceReply, SessionKey};
pub use configs::CloudConfigs;
pub use gcs::GcsConfig;
pub use lister::BucketLister;
pub use msk::MskSigner;
pub use removal::RemovalEvidence;
pub use s3::S3Config;
pub use settings::{ClientStoreProperties, CloudEnvironment, checked_url};
pub use wire::AsStored;

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("lake.url '{0}': {1}")]
    Url(String, String),
    #[error("{0}")]
    Setting(String),
    #[error("{}", advice::error_with_advice(.0))]
    Store(#[from] Error),
    #[error("{0}")]
    Refused(String),
    #[error("{path} has {size} bytes, at most {bytes_max} were expected")]
    TooLarge { path: String, size: u64, bytes_max: u64 },
    #[error("{0}")]
    NoConditionalPut(String),
    #[error("{0} is not the name of a file of this lake")]
    NotOurs(String),
    #[error("{path}: {source}")]
    Io { path: String, source: io::Error },
}

impl StoreError {
    fn invalid_url(url: &str, why: &str) -> StoreError {
        StoreError::Url(advice::without_signature(url), why.into())
    }
}

/// How a put failed.
#[derive(Debug)]
pub enum PutError {
    NotStored(Reason),
    Unknown(Reason),
}

impl fmt::Display for PutError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PutError::NotStored(why) => write!(f, "not stored: {why}"),
            PutError::Unknown(why) => write!(f, "it is unknown whether the object was stored: {why}"),
        }
    }
}

impl std::error::Error for PutError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            PutError::NotStored(why) | PutError::Unknown(why) => why.cause(),
        }
    }
}

/// What lies directly below a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FolderListing {
    pub folders: Vec<String>,
    pub objects: Vec<String>,
}

/// An object that a listing found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub path: String,
    pub bytes: u64,
    /// When the object was last written, by the store's clock.
    pub modified_ms: i64,
}

struct LocalBackend {
    objects: LocalFileSystem,
    syncs: Arc<GroupSync>,
}

enum Backend {
    Local(LocalBackend),
    Bucket(Box<BucketBackend>),
}

struct BucketBackend {
    /// The URI of the prefix.
    uri: String,
    clients: BucketClients,
    /// The bucket's policy lets nobody put an object without a condition.
    needs_condition: AtomicBool,
}

/// The lake's objects, in a local folder or below a prefix of a bucket. All paths are relative to that root.
pub struct Store {
    backend: Backend,
    is_read_only: bool,
    /// The root that the tables name, if a drill (a trial restore, which only reads) runs on a copy of a lake.
    original_root: std::sync::OnceLock<String>,
}

/// Tries of the probe while the store is busy, and the pause between them.
const PROBE_TRIES: u32 = 5;
const PROBE_PAUSE: Duration = Duration::from_millis(500);

/// The folder that `lake.url` names: a path, or a file:// URL.
pub fn folder_of(url: &str) -> Result<PathBuf, StoreError> {
    let invalid = |why: &str| StoreError::invalid_url(url, why);
    if url.is_empty() {
        return Err(invalid("is empty"));
    }

    let Some((scheme, rest)) = url.split_once("://") else { return Ok(PathBuf::from(url)) };
    if !scheme.eq_ignore_ascii_case("file") {
        return Err(invalid(&format!("must be a path, a file:// URL, {BUCKET_URLS}")));
    }

    let path = rest.strip_prefix("localhost").unwrap_or(rest);
    if !path.starts_with('/') {
        return Err(invalid("needs an absolute path, such as file:///data/lake"));
    }
    percent_decode(path).map(PathBuf::from).ok_or_else(|| invalid("has an invalid %-escape"))
}

pub fn percent_decode(text: &str) -> Option<String> {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8().ok()?;

    // The library keeps a malformed escape as it is. Each sound one makes the text two bytes shorter.
    let is_sound = decoded.len() + 2 * text.matches('%').count() == text.len();
    is_sound.then(|| decoded.into_owned())
}

fn io_error_at(path: &Path) -> impl Fn(io::Error) -> StoreError + '_ {
    move |source| StoreError::Io { path: path.display().to_string(), source }
}

/// Calls fsync on a file or a folder.
fn sync(path: &Path) -> Result<(), StoreError> {
    File::open(path).and_then(|file| file.sync_all()).map_err(io_error_at(path))
}

fn not_stored(cause: impl Into<Cause>) -> PutError {
    PutError::NotStored(Reason::of(cause))
}

/// Runs blocking file work of the store. It begins before the result is awaited.
fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> impl Future<Output = Result<T, StoreError>> {
    tokio::task::spawn_blocking(work).map(|ended| match ended {
        Ok(result) => result,
        Err(e) => Err(StoreError::Io { path: "blocking task".into(), source: io::Error::other(e) }),
    })
}

impl Store {
    /// Opens a store in a local folder, and creates the folder if it is missing.
    pub fn open(folder: &Path) -> Result<Store, StoreError> {
        let is_new = !folder.exists();
        std::fs::create_dir_all(folder).map_err(io_error_at(folder))?;
        let root = folder.canonicalize().map_err(io_error_at(folder))?;
        if is_new && let Some(parent) = root.parent() {
            sync(parent)?;
        }

        if root.to_string_lossy().contains(['#', '?']) {
            tracing::warn!(
                "the lake's folder {} has # or ? in its name: PyIceberg takes that for the end of a file's name and \
                 cannot read the tables, DuckDB can. Choose another folder with lake.url",
                root.display()
            );
        }

        let objects = LocalFileSystem::new_with_prefix(&root)?;
        let syncs = Arc::new(GroupSync::new(root));
        Ok(Store::new(Backend::Local(LocalBackend { objects, syncs })))
    }

    /// Opens a prefix of a bucket, without sending a request: see `probe`.
    pub fn open_bucket(bucket: &Bucket, configs: &CloudConfigs) -> Result<Store, StoreError> {
        Store::open_bucket_in(bucket, configs, &CloudEnvironment::of_process())
    }

    /// Like `open_bucket`, with the variables in `env` instead of those of the process.
    pub fn open_bucket_in(
        bucket: &Bucket,
        configs: &CloudConfigs,
        env: &CloudEnvironment,
    ) -> Result<Store, StoreError> {
        let clients = BucketClients::new(bucket, configs, env)?;
        let backend = BucketBackend { uri: bucket.uri(), clients, needs_condition: AtomicBool::new(false) };
        Ok(Store::new(Backend::Bucket(Box::new(backend))))
    }

    fn new(backend: Backend) -> Store {
        Store { backend, is_read_only: false, original_root: Default::default() }
    }

    /// Checks that the store refuses to overwrite an object. A folder always does.
    pub async fn probe(&self, namespace: &str, unique: &str) -> Result<(), StoreError> {
        let Backend::Bucket(bucket) = &self.backend else { return Ok(()) };
        let clients = bucket.clients.for_lake().await?;
        let name = ObjectPath::parse(format!("{namespace}/_lipno-probe-{unique}")).map_err(Error::from)?;

        if let Err(why) = clients.put_while_busy(&name, "1", PROBE_TRIES, PROBE_PAUSE).await {
            return Err(StoreError::Refused(why.to_string()));
        }
        let overwrite = clients.put_while_busy(&name, "2", PROBE_TRIES, PROBE_PAUSE).await;
        if let Err(why) = clients.objects.delete(&name).await.map_err(StoreError::from) {
            tracing::warn!("lake: files cannot be removed from the store, so unused ones stay: {why}");
        }

        match overwrite {
            Err(put::PutRefusal::Taken(_)) => Ok(()),
            Err(why) => Err(StoreError::Refused(why.to_string())),
            Ok(()) => Err(StoreError::NoConditionalPut(advice::no_conditional_put(&bucket.clients.bucket))),
        }
    }

    /// The same store, which refuses every change before it sends a request.
    pub fn read_only(self) -> Store {
        Store { is_read_only: true, ..self }
    }

    /// Lets the URIs of the lake at `root` mean the same paths here. False unless this store is only read, because new files would
    /// be missing there.
    pub fn stand_in_for(&self, root: &str) -> bool {
        self.is_read_only && self.original_root.get_or_init(|| root.into()) == root
    }

    fn check_writable(&self) -> Result<(), StoreError> {
        if self.is_read_only {
            return Err(StoreError::Refused("a drill only reads the lake".into()));
        }
        Ok(())
    }

    fn bucket_clients(&self) -> Option<&BucketClients> {
        match &self.backend {
            Backend::Local(_) => None,
            Backend::Bucket(bucket) => Some(&bucket.clients),
        }
    }

    /// The client for Glue, STS and REST catalogs, which shares the bucket's keys; `None` outside S3.
    pub fn calls(&self) -> Option<Arc<ServiceClient>> {
        match &self.bucket_clients()?.services {
            CloudServices::Aws(calls) => Some(calls.clone()),
            CloudServices::Listings(_) => None,
        }
    }

    fn cloud(&self) -> Option<&Cloud> {
        self.bucket_clients().map(|clients| &clients.bucket.cloud)
    }

    pub fn is_folder(&self) -> bool {
        self.folder().is_some()
    }

    /// The root and the sync state of a local store; `None` for a bucket.
    fn folder(&self) -> Option<&Arc<GroupSync>> {
        match &self.backend {
            Backend::Local(local) => Some(&local.syncs),
            Backend::Bucket(_) => None,
        }
    }

    /// The client for a query engine that reads parts of objects, by their paths below the root.
    pub async fn reader(&self) -> Result<Arc<dyn ObjectStore>, StoreError> {
        match &self.backend {
            Backend::Local(local) => Ok(Arc::new(local.objects.clone())),
            Backend::Bucket(bucket) => Ok(bucket.clients.for_lake().await?.reads.clone()),
        }
    }

    /// The client for lists, deletes and small puts.
    async fn objects(&self) -> Result<&dyn ObjectStore, StoreError> {
        match &self.backend {
            Backend::Local(local) => Ok(&local.objects),
            Backend::Bucket(bucket) => Ok(&*bucket.clients.for_lake().await?.objects),
        }
    }

    /// The absolute URI of a path below the root, as table metadata names it.
    pub fn uri(&self, path: &str) -> String {
        match &self.backend {
            Backend::Local(local) if path.is_empty() => format!("file://{}", local.syncs.root.display()),
            Backend::Local(local) => format!("file://{}/{path}", local.syncs.root.display()),
            Backend::Bucket(bucket) if path.is_empty() => bucket.uri.clone(),
            Backend::Bucket(bucket) => format!("{}/{path}", bucket.uri),
        }
    }

    /// The path below the root of a URI that `uri` made.
    pub fn path_of(&self, uri: &str) -> Option<String> {
        let path_below =
            |root: &str| uri.strip_prefix(root)?.strip_prefix('/').filter(|path| !path.is_empty());
        let in_original = self.original_root.get().and_then(|root| path_below(root));
        in_original.or_else(|| path_below(&self.uri(""))).map(str::to_string)
    }

    /// The file that holds an object, in a local folder.
    pub fn local_path(&self, path: &str) -> Option<PathBuf> {
        self.folder().map(|local| local.root.join(path))
    }

    /// Stores or replaces an object that nothing depends on. It is not synced, so the caller must tolerate its loss.
    pub async fn put_over(&self, path: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.check_writable()?;
        let name = ObjectPath::parse(path).map_err(Error::from)?;
        let objects = self.objects().await?;
        let Backend::Bucket(bucket) = &self.backend else {
            objects.put(&name, bytes.into()).await?;
            return Ok(());
        };

        if !bucket.needs_condition.load(Ordering::Relaxed) {
            match objects.put(&name, bytes.clone().into()).await {
                Ok(_) => return Ok(()),
                // A bucket policy may require a condition on every put. Any other cause fails again below.
                Err(Error::PermissionDenied { .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }

        let mode = match objects.head(&name).await {
            Ok(existing) => {
                PutMode::Update(UpdateVersion { e_tag: existing.e_tag, version: existing.version })
            }
            Err(Error::NotFound { .. }) => PutMode::Create,
            Err(e) => return Err(e.into()),
        };
        objects.put_opts(&name, bytes.into(), PutOptions { mode, ..PutOptions::default() }).await?;
        bucket.needs_condition.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Stores an object under a name that is not taken.
    pub async fn put(&self, path: &str, parts: Vec<Bytes>) -> Result<(), PutError> {
        self.write(path, parts).await?;
        self.make_durable(&[path]).await
    }

    /// The first half of a put: the object is durable only after `make_durable`.
    pub async fn write(&self, path: &str, parts: Vec<Bytes>) -> Result<(), PutError> {
        self.check_writable().map_err(not_stored)?;
        let name = ObjectPath::parse(path).map_err(not_stored)?;
        let payload = PutPayload::from_iter(parts);
        match &self.backend {
            Backend::Local(local) => put_once(&local.objects, &name, payload).await,
            Backend::Bucket(bucket) => {
                let clients = bucket.clients.for_lake().await.map_err(not_stored)?;
                clients.put(&name, payload).await
            }
        }
    }

    /// Like `write`, but blocks while it writes to a folder. For a job with a thread of its own, because a second thread would
    /// take a second core from the clients.
    pub async fn write_on_this_thread(&self, path: &str, parts: Vec<Bytes>) -> Result<(), PutError> {
        self.check_writable().map_err(not_stored)?;
        let Backend::Local(local) = &self.backend else { return self.write(path, parts).await };
        let name = ObjectPath::parse(path).map_err(not_stored)?;
        let file = local.objects.path_to_filesystem(&name).map_err(not_stored)?;
        // Writes a staging file and links it to the name, which fails if that is taken. Nothing is synced.
        staged::create(&file, &parts).map_err(|e| PutError::Unknown(Reason::of(io_error_at(&file)(e))))
    }

    /// Begins at once to send written objects of a folder to the disk, slowly. Await the result before `make_durable`,
    /// which would not hear of a failure again.
    pub fn write_out(&self, paths: &[String], stop: StopFlag) -> BoxFuture<'static, Result<(), StoreError>> {
        let files = Vec::from_iter(paths.iter().filter_map(|path| self.local_path(path)));
        Box::pin(run_blocking(move || {
            for file in &files {
                storage::disk::write_out(file, &|| stop.is_set()).map_err(io_error_at(file))?;
            }
            Ok(())
        }))
    }

    /// Returns when written objects are durable.
    pub async fn make_durable(&self, paths: &[&str]) -> Result<(), PutError> {
        let Some(local) = self.folder() else { return Ok(()) };
        let files = paths.iter().map(|path| local.root.join(path)).collect();
        local.make_durable(files).await.map_err(|e| PutError::Unknown(Reason::of(e)))
    }

    /// Starts reading an object; `None` if there is none.
    async fn open_object(&self, name: &ObjectPath) -> Result<Option<GetResult>, StoreError> {
        let found = match &self.backend {
            Backend::Local(local) => local.objects.get(name).await,
            Backend::Bucket(bucket) => bucket.clients.for_lake().await?.reads.get(name).await,
        };
        match found {
            Ok(found) => Ok(Some(found)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(e) => Err(e.into()),
        }
    }

    async fn read_body(&self, object: GetResult) -> Result<Bytes, Error> {
        match &self.backend {
            Backend::Local(_) => object.bytes().await,
            Backend::Bucket(_) => wire::with_transfer_timeout(object.meta.size, object.bytes()).await,
        }
    }

    /// Whether an object is missing from a folder, which can be unmounted or removed beneath a broker. A bucket is not asked,
    /// because each request costs time and money.
    pub async fn is_gone(&self, path: &str) -> Result<bool, StoreError> {
        let name = ObjectPath::parse(path).map_err(Error::from)?;
        Ok(self.is_folder() && self.open_object(&name).await?.is_none())
    }

    /// An object's bytes; `None` if it is not there, an error if it has more than `bytes_max`.
    pub async fn get(&self, path: &str, bytes_max: u64) -> Result<Option<Bytes>, StoreError> {
        let name = ObjectPath::parse(path).map_err(Error::from)?;
        let Some(object) = self.open_object(&name).await? else { return Ok(None) };

        let size = object.meta.size;
        if size > bytes_max {
            return Err(StoreError::TooLarge { path: path.to_string(), size, bytes_max });
        }
        Ok(Some(self.read_body(object).await?))
    }

    /// Folders and objects directly below `prefix`; nothing if it does not exist.
    pub async fn list(&self, prefix: &str) -> Result<FolderListing, StoreError> {
        let name = ObjectPath::parse(prefix).map_err(Error::from)?;
        let found = match self.objects().await?.list_with_delimiter(Some(&name)).await {
            Ok(found) => found,
            Err(Error::NotFound { .. }) => return Ok(FolderListing::default()),
            Err(e) => return Err(e.into()),
        };

        Ok(FolderListing {
            folders: found.common_prefixes.iter().map(|folder| folder.to_string()).collect(),
            objects: found.objects.iter().map(|object| object.location.to_string()).collect(),
        })
    }

    /// Like `list`, without the empty folders that a hierarchical namespace keeps when their objects are removed.
    pub async fn list_occupied(&self, prefix: &str) -> Result<FolderListing, StoreError> {
        let mut listing = self.list(prefix).await?;
        if !matches!(self.cloud(), Some(Cloud::Azure(_))) {
            return Ok(listing);
        }

        for folder in std::mem::take(&mut listing.folders) {
            let name = ObjectPath::parse(&folder).map_err(Error::from)?;
            if self.objects().await?.list(Some(&name)).try_next().await?.is_some() {
                listing.folders.push(folder);
            }
        }
        Ok(listing)
    }

    /// Every object below `prefix`.
    pub async fn list_all(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        let name = ObjectPath::parse(prefix).map_err(Error::from)?;
        let describe = |object: ObjectMeta| ListedObject {
            path: object.location.to_string(),
            bytes: object.size,
            modified_ms: object.last_modified.timestamp_millis(),
        };
        let objects = self.objects().await?;
        let listed: Result<Vec<ListedObject>, Error> =
            objects.list(Some(&name)).map_ok(describe).try_collect().await;

        match listed {
            Ok(listed) => Ok(listed),
            Err(Error::NotFound { .. }) => Ok(Vec::new()),
            Err(e) => Err(e.into()),
        }
    }
}

/// Creates an object with a single try. Only an error that rules out a write counts as `NotStored`.
async fn put_once(store: &dyn ObjectStore, name: &ObjectPath, payload: PutPayload) -> Result<(), PutError> {
    let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
    match store.put_opts(name, payload, options).await {
        Ok(_) => Ok(()),
        Err(
            e @ (Error::NotFound { .. }
            | Error::AlreadyExists { .. }
            | Error::PermissionDenied { .. }
            | Error::Unauthenticated { .. }
            | Error::NotImplemented { .. }),
        ) => Err(not_stored(e)),
        Err(e) => Err(PutError::Unknown(Reason::of(e))),
    }
}

#[cfg(test)]
mod clouds_test;
#[cfg(test)]
mod mock_test;
#[cfg(test)]
mod s3_test;
#[cfg(test)]
mod store_test;
