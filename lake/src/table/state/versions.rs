//! The version of each table that this broker has stored last, so that the next commit and its copy need not read it back.
//!
//! Invariants:
//! - A version is given out only for the path of its own metadata file, which no other version has.
//! - Memory is bounded, and a table that gets no more commits is forgotten.
//! - Nothing that looks for lost files uses this.

use bytes::Bytes;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use tiering::iceberg::commit::{CommitBase, MetadataObject};
use tiering::iceberg::gzip;
use tiering::iceberg::manifest::ManifestFile;

const BYTES_MAX: usize = 32 << 20;
/// Less JSON than this is not worth a compression.
const PLAIN_BYTES_MAX: usize = 8 << 10;
/// About what a `ManifestFile` takes in memory.
const MANIFEST_BYTES: usize = 400;

/// A version in little memory: parsed metadata takes twenty times as much.
#[derive(Clone)]
pub(crate) struct KnownVersion {
    path: String,
    /// The metadata file, compressed unless it is small.
    json: Bytes,
    manifests: Vec<ManifestFile>,
    /// It is forgotten at this time of the monotonic clock.
    until_ms: i64,
}

impl KnownVersion {
    pub fn new(metadata: &MetadataObject, next: &CommitBase, until_ms: i64) -> KnownVersion {
        let is_small = metadata.bytes.len() <= PLAIN_BYTES_MAX;
        let json =
            if is_small { Bytes::copy_from_slice(&metadata.bytes) } else { gzip::compress(&metadata.bytes) };
        KnownVersion { path: metadata.path.clone(), json, manifests: next.manifests.clone(), until_ms }
    }

    fn bytes(&self) -> usize {
        self.json.len() + self.manifests.len() * MANIFEST_BYTES
    }

    pub fn json(&self) -> Option<Bytes> {
        gzip::plain(self.json.clone()).ok()
    }

    /// `uri` is that of its metadata file.
    pub fn into_base(self, uri: String) -> Option<CommitBase> {
        let table = serde_json::from_slice(&self.json()?).ok()?;
        Some(CommitBase { table, metadata_uri: Some(uri), manifests: self.manifests })
    }
}

#[derive(Default)]
struct VersionsByTopic {
    all: BTreeMap<TopicId, KnownVersion>,
    bytes: usize,
}

#[derive(Default)]
pub(crate) struct KnownVersions(Mutex<VersionsByTopic>);

impl KnownVersions {
    /// The version whose metadata file has this path.
    pub fn get(&self, topic: TopicId, path: &str) -> Option<KnownVersion> {
        self.0.lock().all.get(&topic).filter(|known| known.path == path).cloned()
    }

    /// Replaces what is known of a table. If memory is used up, the other tables keep theirs: they commit in turn, so
    /// evicting the oldest would always evict the next one that is needed.
    pub fn put(&self, topic: TopicId, version: KnownVersion) {
        let mut known = self.0.lock();
        known.bytes -= known.all.remove(&topic).map_or(0, |former| former.bytes());

        if known.bytes + version.bytes() <= BYTES_MAX {
            known.bytes += version.bytes();
            known.all.insert(topic, version);
        }
    }

    pub fn forget_old(&self, now_ms: i64) {
        let mut known = self.0.lock();
        known.all.retain(|_, version| now_ms < version.until_ms);
        known.bytes = known.all.values().map(KnownVersion::bytes).sum();
    }
}
