//! What the loop needs of an outer catalog, and what the clients of all of them share.
//!
//! An error says what to do next: after `Conflict`, read the entry again; after `Retry`, let all tables wait, because the catalog
//! is away or throttles; after `Refused`, let only this table wait.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*.

use super::machine::{CallPace, CatalogEntry};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError;
use tiering::iceberg::metadata::TableMetadata;
use tiering::store::{ServiceCall, ServiceClient, ServiceReply, Store};
use tokio::time::Instant;

/// The most characters of a catalog's message that are kept.
const WORDS_MAX: usize = 600;
/// The most pages of a listing, in case a catalog's tokens never end.
pub const PAGES_MAX: usize = 10_000;

/// An entry, with all that the catalog has said about it.
pub struct LoadedEntry {
    pub entry: CatalogEntry,
    pub body: Value,
    /// The URI of the metadata file that the catalog itself reads, which differs from the entry's if the catalog has written it.
    pub location: String,
    /// False if the catalog was asked to leave out the table's older snapshots.
    pub is_whole: bool,
}

/// The version of a table that an entry is to show.
pub struct TargetVersion {
    /// The URI of its metadata file.
    pub file: String,
    pub table: TableMetadata,
}

/// An entry that no published table accounts for.
pub struct StrayEntry {
    pub name: String,
    /// Why the entry could not be read. It is then unknown whose it is.
    pub read_error: Option<LakeError>,
}

/// The client of one outer catalog.
pub trait Catalog {
    /// Creates the database or namespace if it is missing, and tries the broker's rights without changing a table.
    async fn check(&self) -> Result<(), LakeError>;
    async fn read(&self, name: &str) -> Result<Option<LoadedEntry>, LakeError>;
    /// Fails with `Conflict` if the name is taken.
    async fn create(&self, name: &str, target: &TargetVersion) -> Result<(), LakeError>;
    /// Fails with `Conflict` if the entry is no longer `found`, as far as the catalog can tell.
    async fn update(&self, name: &str, found: &LoadedEntry, target: &TargetVersion) -> Result<(), LakeError>;
    /// Removes only the entry, never a file. One that is missing is removed already.
    async fn delete(&self, name: &str) -> Result<(), LakeError>;
    /// The names of the entries that this cluster has made or may have made, but for those that are `wanted`.
    async fn strays(&self, wanted: &BTreeSet<String>) -> Result<Vec<StrayEntry>, LakeError>;
}

/// One broker's rate-limited connection to one catalog, with what tells this cluster's entries from others'.
pub struct CatalogConnection {
    pub store: Arc<Store>,
    pub calls: Arc<ServiceClient>,
    pub cluster_id: String,
    /// The clusters that this one was restored from. Their entries are its own.
    pub former_clusters: Vec<String>,
    /// The lake's namespaces that are this cluster's.
    pub namespaces: RefCell<BTreeSet<String>>,
    /// The database or namespace was missing for a table, so the other tables' entries are gone too.
    pub was_emptied: Cell<bool>,
    pace: RefCell<CallPace>,
    /// The zero of the pace's clock.
    began: Instant,
}

impl CatalogConnection {
    pub fn new(store: Arc<Store>, calls: Arc<ServiceClient>, image: &metadata::Image) -> CatalogConnection {
        CatalogConnection {
            store,
            calls,
            cluster_id: image.cluster_id.clone(),
            former_clusters: image.saves.former_clusters.clone(),
            namespaces: RefCell::default(),
            was_emptied: Cell::default(),
            pace: RefCell::default(),
            began: Instant::now(),
        }
    }

    /// Sends a call once its turn has come.
    pub async fn send(&self, call: ServiceCall<'_>) -> Result<ServiceReply, LakeError> {
        let now_ms = i64::try_from(self.began.elapsed().as_millis()).unwrap_or(i64::MAX);
        let turn_ms = self.pace.borrow_mut().turn(now_ms);
        tokio::time::sleep_until(self.began + Duration::from_millis(turn_ms.unsigned_abs())).await;
        self.calls.send(call).await
    }

    /// Whether a URI is in this cluster's part of the lake.
    pub fn is_inside(&self, uri: &str) -> bool {
        self.store
            .path_of(uri)
            .is_some_and(|path| self.namespaces.borrow().contains(tiering::layout::namespace(&path)))
    }
}

/// A catalog's message as one line of bounded length.
pub fn one_line_message(text: &str) -> String {
    // After this, AWS repeats the signed request, which has the broker's session token.
    let text = text.split("The Canonical String").next().unwrap_or_default();
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.flat_map(|word| [' '].into_iter().chain(word.chars())).skip(1).take(WORDS_MAX).collect()
}

/// The text at a JSON pointer; empty if there is none.
pub fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The items of the array at a JSON pointer; none if there is no array.
pub fn items<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// The members of the object at a JSON pointer; none if there is no object.
pub fn members(value: &Value, pointer: &str) -> serde_json::Map<String, Value> {
    value.pointer(pointer).and_then(Value::as_object).cloned().unwrap_or_default()
}
