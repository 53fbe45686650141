//! The client of Iceberg REST catalogs.
//!
//! A new table is registered. A later version is registered with `overwrite`; if the catalog lacks that, it gets a commit
//! (`commit`).
//!
//! An *entry* is what the catalog has for one table. `unless(status)` turns an answer with that status into `None`.
//!
//! Invariants:
//! - A table is never dropped to show a newer version of it, unless its partition specs or sort orders have changed, or a restore
//!   has rewritten its snapshot.
//! - Each drop has `purgeRequested=false`, because some catalogs delete the files otherwise.

mod commit;
mod session;

use super::catalog::{
    Catalog, CatalogConnection, LoadedEntry, PAGES_MAX, StrayEntry, TargetVersion, items, text,
};
use super::machine::{CatalogEntry, EntryOrigin};
use crate::table::lake::Lake;
use crate::table::names::escaped;
use crate::table::removal::evidence;
use lipno_broker::broker::Broker;
use lipno_broker::config::catalogs::RestConfig;
use serde_json::{Value, json};
use session::{RestAnswer, RestSession};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Refused, Retry};
use tiering::iceberg::metadata::{TOPIC, TOPIC_ID};
use tiering::layout;
use tokio::time::Instant;

/// A catalog's own metadata files are deleted once they are this much older than its newest.
const HOUR_MS: i64 = 3_600_000;

/// After this time, a table for which `overwrite` was refused tries it again.
const REFUSAL_LASTS: Duration = Duration::from_secs(3_600);

/// Whether registering a table may replace an entry of the same name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Registration {
    New,
    Overwrite,
}

pub struct RestCatalog<'a> {
    broker: &'a Broker,
    lake: &'a Lake,
    connection: &'a CatalogConnection,
    namespace: &'a [String],
    /// The URI of the folder that new tables are in.
    location: String,
    session: RestSession<'a>,
    /// The tables for which the catalog has refused `overwrite`, each with when. A refusal may be for one table, or for a while.
    needs_commits: RefCell<BTreeMap<String, Instant>>,
    /// Names of other people's tables in the last listing, which need not be loaded again.
    others: RefCell<BTreeSet<String>>,
}

impl<'a> RestCatalog<'a> {
    pub fn new(
        broker: &'a Broker,
        lake: &'a Lake,
        connection: &'a CatalogConnection,
        config: &'a RestConfig,
    ) -> RestCatalog<'a> {
        RestCatalog {
            broker,
            lake,
            connection,
            namespace: &config.namespace,
            location: connection.store.uri(&lake.namespace),
            session: RestSession::new(connection, config),
            needs_commits: RefCell::default(),
            others: RefCell::default(),
        }
    }

    async fn call_table(
        &self,
        method: &'static str,
        name: &str,
        query: &str,
        body: &Value,
    ) -> Result<RestAnswer, LakeError> {
        self.session.call(method, self.namespace, &format!("/tables/{}{query}", escaped(name)), body).await
    }

    async fn register(
        &self,
        name: &str,
        target: &TargetVersion,
        mode: Registration,
    ) -> Result<RestAnswer, LakeError> {
        let mut body = json!({ "name": name, "metadata-location": target.file });
        // Older catalogs refuse the member even if it is false.
        if mode == Registration::Overwrite
            && let Some(members) = body.as_object_mut()
        {
            members.insert("overwrite".into(), json!(true));
        }
        self.session.call("POST", self.namespace, "/register", &body).await
    }

    /// Creates the levels of the namespace that are missing.
    async fn make_namespace(&self) -> Result<(), LakeError> {
        for levels in (1..=self.namespace.len()).filter_map(|depth| self.namespace.get(..depth)) {
            if self.session.call("GET", levels, "", &Value::Null).await?.unless(404)?.is_some() {
                continue;
            }

            let create = async |properties: Value| {
                self.session
                    .call("POST", &[], "", &json!({ "namespace": levels, "properties": properties }))
                    .await
            };
            // Polaris takes only tables below their namespace's location. Other catalogs may refuse to be told one.
            match create(json!({ "location": self.location })).await? {
                RestAnswer { status: 400 | 403 | 422, .. } => create(json!({})).await?.unless(409)?,
                answer => answer.unless(409)?,
            };
        }
        Ok(())
    }

    fn needs_commits(&self, name: &str) -> bool {
        self.needs_commits.borrow().get(name).is_some_and(|at| at.elapsed() < REFUSAL_LASTS)
    }

    /// The entry of a table that the catalog cannot load because its metadata file in this lake is gone, as after a drop.
    fn broken_entry(&self, answer: &RestAnswer) -> Option<LoadedEntry> {
        let message = text(&answer.body, "/error/message");
        let uri_start = message.find(&self.connection.store.uri(""))?;
        let file = message.get(uri_start..)?.split_inclusive(".metadata.json").next()?;

        let is_gone =
            text(&answer.body, "/error/type") == "NotFoundException" && self.connection.is_inside(file);
        let entry = CatalogEntry { file: file.into(), origin: EntryOrigin::Ours };
        is_gone.then(|| LoadedEntry { entry, body: Value::Null, location: file.into(), is_whole: true })
    }

    /// Makes the entry show `target` by a commit, or by registering it anew where no commit can.
    async fn commit(&self, name: &str, found: &LoadedEntry, target: &TargetVersion) -> Result<(), LakeError> {
        let catalog_table = found.body.get("metadata").unwrap_or(&Value::Null);
        if text(catalog_table, "/table-uuid") != target.table.table_uuid
            || !commit::has_layouts(catalog_table, target)
            || commit::has_former_list(catalog_table, target)
        {
            // No commit changes a table's UUID, as when the name has gone to a new topic, gives a partition spec our id
            // (`has_layouts`), or replaces a snapshot's manifest list from before a restore (`has_former_list`).
            self.delete(name).await?;
            return self.create(name, target).await;
        }

        let send = async |request: Value| self.call_table("POST", name, "", &request).await?.ok();
        // A first commit, if needed, tells the catalog to write its own metadata files to the table's `outer` folder.
        let moved = match commit::metadata_path(catalog_table, target) {
            Some(request) => Some(send(request).await?),
            None => None,
        };
        let catalog_table = moved.as_ref().and_then(|moved| moved.get("metadata")).unwrap_or(catalog_table);
        let answer = send(commit::request(catalog_table, target)).await?;

        // The first commit of each hour cleans up.
        let hour =
            |metadata: &Value| metadata.get("last-updated-ms").and_then(Value::as_i64).map(|ms| ms / HOUR_MS);
        if answer.get("metadata").is_some_and(|now| hour(now) != hour(catalog_table))
            && let Err(why) = self.delete_old_files(target, text(&answer, "/metadata-location")).await
        {
            tracing::warn!(
                "lake: old metadata files that the REST catalog wrote for table {name} stay for now: {why}"
            );
        }
        Ok(())
    }

    /// Deletes the metadata files that the catalog wrote long before `current`, because it may not delete any itself.
    async fn delete_old_files(&self, target: &TargetVersion, current: &str) -> Result<(), LakeError> {
        let store = &self.connection.store;
        let Some(location) = store.path_of(&target.table.location) else { return Ok(()) };
        let mut files = store.list_all(&layout::outer_prefix(&location)).await?;
        let Some(current_ms) =
            files.iter().find(|file| store.uri(&file.path) == current).map(|file| file.modified_ms)
        else {
            return Ok(());
        };

        // The newest of the old ones was current until a moment ago, or within the hour.
        files.retain(|file| file.path.ends_with(".metadata.json") && file.modified_ms < current_ms - HOUR_MS);
        files.sort_by_key(|file| file.modified_ms);
        files.pop();
        if files.is_empty() {
            return Ok(());
        }

        // The store deletes only with evidence that the lake is still this cluster's.
        let evidence = evidence::recent(self.broker, self.lake).await?;
        let paths = files.into_iter().map(|file| file.path).collect();
        // A bucket that denies deletes is no error here; the lake's status reports it.
        Ok(store.unless_denied(store.delete_all(&evidence, paths).await)?)
    }

    /// The names of all tables in the namespace; none if it is missing.
    async fn list_tables(&self) -> Result<BTreeSet<String>, LakeError> {
        let mut names = BTreeSet::new();
        let mut token = String::new();
        for _ in 0..PAGES_MAX {
            let query = format!("/tables?pageToken={}&pageSize=1000", escaped(&token));
            let answer = self.session.call("GET", self.namespace, &query, &Value::Null).await?;
            let Some(page) = answer.unless(404)? else { return Ok(names) };
            names.extend(items(&page, "/identifiers").iter().map(|id| text(id, "/name").to_string()));

            token = text(&page, "/next-page-token").to_string();
            if token.is_empty() {
                return Ok(names);
            }
        }
        Err(Refused(format!("the catalog's list of tables has more than {PAGES_MAX} pages").into()))
    }

    /// Whether an entry is one that a broker makes: a table of this lake, under a name that comes from its topic's name and id.
    fn is_made_here(name: &str, found: &LoadedEntry) -> bool {
        let property = |key: &str| text(&found.body, &format!("/metadata/properties/{key}"));
        let table = layout::table_name(property(TOPIC).split(' ').next().unwrap_or_default());
        let id = property(TOPIC_ID).replace('-', "");

        let is_suffix =
            |part: &str| part.is_empty() || part == "dlq" || (part.len() >= 8 && id.starts_with(part));
        // An entry's name that would be too long keeps only its first 200 bytes, an id and its end.
        let is_cut = table.get(..200).is_some_and(|start| name.starts_with(start));
        let is_named = is_cut || name.strip_prefix(&table).is_some_and(|rest| rest.split('_').all(is_suffix));

        // Only a broken entry has no body, and its missing file was in this lake.
        found.body.is_null() || (found.entry.origin != EntryOrigin::Other && !table.is_empty() && is_named)
    }
}

impl Catalog for RestCatalog<'_> {
    async fn check(&self) -> Result<(), LakeError> {
        self.make_namespace().await
    }

    async fn read(&self, name: &str) -> Result<Option<LoadedEntry>, LakeError> {
        // A commit needs the ids of all snapshots, to remove them.
        let query = if self.needs_commits(name) { "" } else { "?snapshots=refs" };
        let answer = self.call_table("GET", name, query, &Value::Null).await?;
        if let Some(broken_entry) = self.broken_entry(&answer) {
            return Ok(Some(broken_entry));
        }

        let Some(body) = answer.unless(404)? else { return Ok(None) };
        let location = text(&body, "/metadata-location").to_string();
        let metadata =
            body.get("metadata").ok_or_else(|| Retry("the catalog's answer has no table metadata".into()))?;

        // `file` is our metadata file of the version that the entry shows; after a commit, `location` is the catalog's
        // own. `is_changed` means that somebody else has committed through the catalog.
        let commit::ShownVersion { file, is_changed } = commit::shown_version(metadata, &location);
        let origin = if !self.connection.is_inside(text(metadata, "/location")) {
            EntryOrigin::Other
        } else if is_changed {
            EntryOrigin::Changed
        } else {
            EntryOrigin::Ours
        };
        Ok(Some(LoadedEntry {
            entry: CatalogEntry { file, origin },
            body,
            location,
            is_whole: query.is_empty(),
        }))
    }

    async fn create(&self, name: &str, target: &TargetVersion) -> Result<(), LakeError> {
        if self.register(name, target, Registration::New).await?.unless(404)?.is_none() {
            self.make_namespace().await?;
            // The other tables' entries have gone with the namespace; this has them all published again.
            self.connection.was_emptied.set(true);
            self.register(name, target, Registration::New).await?.ok()?;
        }
        Ok(())
    }

    /// Makes the entry show `target`. A refused `overwrite` returns `Conflict`, and the next try is a commit, for which
    /// `found` must have all snapshots (`is_whole`).
    async fn update(&self, name: &str, found: &LoadedEntry, target: &TargetVersion) -> Result<(), LakeError> {
        if self.needs_commits(name) && found.is_whole {
            let done = self.commit(name, found, target).await;
            if done.is_err() {
                // The refusal may have been a passing one, and this catalog may take no such commit.
                self.needs_commits.borrow_mut().remove(name);
            }
            return done;
        }

        let answer = self.register(name, target, Registration::Overwrite).await?;
        // 409 comes from a catalog that does not know `overwrite`, and 403 from one that wants further rights for it.
        if !matches!(answer.status, 400 | 403 | 405 | 406 | 409 | 422 | 501) {
            return answer.ok().map(drop);
        }

        let why = answer.ok().err().map(|why| why.to_string()).unwrap_or_default();
        let mut refusals = self.needs_commits.borrow_mut();
        if refusals.is_empty() {
            tracing::info!(
                "lake: the REST catalog gets commits, and so no time travel, because it refuses overwrite: {why}"
            );
        }
        refusals.retain(|_, at| at.elapsed() < REFUSAL_LASTS);
        refusals.insert(name.into(), Instant::now());
        // The next pass reads the entry with all its snapshots.
        Err(Conflict(why.into()))
    }

    async fn delete(&self, name: &str) -> Result<(), LakeError> {
        self.call_table("DELETE", name, "?purgeRequested=false", &Value::Null).await?.unless(404).map(drop)
    }

    /// The entries that are not `wanted`, and that this cluster has made or that cannot be read.
    async fn strays(&self, wanted: &BTreeSet<String>) -> Result<Vec<StrayEntry>, LakeError> {
        let mut names = self.list_tables().await?;
        // No table of ours has another name, and `.` or `..` would change the path of a call.
        names.retain(|name| !wanted.contains(name) && layout::is_plain_name(name));
        self.others.borrow_mut().retain(|name| names.contains(name));
        names.retain(|name| !self.others.borrow().contains(name));

        let mut strays = Vec::new();
        for name in names {
            match self.read(&name).await {
                Ok(Some(found)) if RestCatalog::is_made_here(&name, &found) => {
                    strays.push(StrayEntry { name, read_error: None })
                }
                Ok(Some(_)) => {
                    self.others.borrow_mut().insert(name);
                }
                Ok(None) => {}
                Err(error) => strays.push(StrayEntry { name, read_error: Some(error) }),
            }
        }
        Ok(strays)
    }
}
