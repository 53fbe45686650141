//! The client of Iceberg REST catalogs.
//!
//! A new table is registered. A later version is registered with `overwrite`; if the catalog lacks that, it gets a commit (`commit`).
//!
//! Invariants:
//! - A table is never dropped to show a newer version of it, unless its partition specs or sort orders have changed, or a restore
//!   has rewritten its snapshot.
//! - Each drop has `purgeRequested=false`, because some catalogs delete the files otherwise.

mod commit;
mod session;

use super::catalog::{Catalog, Found, Line, PAGES_MAX, Stray, Target, items, text};
use super::machine::{Entry, Origin};
use crate::table::lake::Lake;
use crate::table::names::escaped;
use crate::table::removal::evidence;
use lipno_broker::broker::Broker;
use lipno_broker::config::catalogs::RestConfig;
use serde_json::{Value, json};
use session::{Answer, Session};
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

pub struct Rest<'a> {
    broker: &'a Broker,
    lake: &'a Lake,
    line: &'a Line,
    namespace: &'a [String],
    /// The URI of the folder that new tables are in.
    location: String,
    session: Session<'a>,
    /// The tables for which the catalog has refused `overwrite`, each with when. A refusal may be for one table, or for a while.
    needs_commits: RefCell<BTreeMap<String, Instant>>,
    /// Names of other people's tables in the last listing, which need not be loaded again.
    others: RefCell<BTreeSet<String>>,
}

impl<'a> Rest<'a> {
    pub fn new(broker: &'a Broker, lake: &'a Lake, line: &'a Line, config: &'a RestConfig) -> Rest<'a> {
        let (session, (needs_commits, others)) = (Session::new(line, config), Default::default());
        Rest {
            broker,
            lake,
            line,
            namespace: &config.namespace,
            location: line.store.uri(&lake.namespace),
            session,
            needs_commits,
            others,
        }
    }

    async fn table(
        &self,
        method: &'static str,
        name: &str,
        query: &str,
        body: &Value,
    ) -> Result<Answer, LakeError> {
        self.session.call(method, self.namespace, &format!("/tables/{}{query}", escaped(name)), body).await
    }

    async fn register(&self, name: &str, target: &Target, overwrite: bool) -> Result<Answer, LakeError> {
        let mut body = json!({ "name": name, "metadata-location": target.file });
        // Older catalogs refuse the member itself.
        body.as_object_mut()
            .into_iter()
            .for_each(|b| b.extend(overwrite.then(|| ("overwrite".into(), json!(true)))));
        self.session.call("POST", self.namespace, "/register", &body).await
    }

    /// Creates the levels of the namespace that are missing.
    async fn make_namespace(&self) -> Result<(), LakeError> {
        for levels in (1..=self.namespace.len()).filter_map(|n| self.namespace.get(..n)) {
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
                Answer { status: 400 | 403 | 422, .. } => create(json!({})).await?.unless(409)?,
                answer => answer.unless(409)?,
            };
        }
        Ok(())
    }

    fn needs_commits(&self, name: &str) -> bool {
        self.needs_commits.borrow().get(name).is_some_and(|at| at.elapsed() < REFUSAL_LASTS)
    }

    /// The entry of a table that the catalog cannot load because its metadata file in this lake is gone, as after a drop.
    fn broken(&self, answer: &Answer) -> Option<Found> {
        let message = text(&answer.body, "/error/message");
        let file = message
            .get(message.find(&self.line.store.uri(""))?..)?
            .split_inclusive(".metadata.json")
            .next()?;
        let is_gone = text(&answer.body, "/error/type") == "NotFoundException" && self.line.is_inside(file);
        let entry = Entry { file: file.into(), origin: Origin::Ours };
        is_gone.then(|| Found { entry, body: Value::Null, location: file.into(), is_whole: true })
    }

    async fn commit(&self, name: &str, found: &Found, target: &Target) -> Result<(), LakeError> {
        let had = found.body.get("metadata").unwrap_or(&Value::Null);
        if text(had, "/table-uuid") != target.table.table_uuid
            || !commit::has_layouts(had, target)
            || commit::has_former_list(had, target)
        {
            // No commit changes a table's UUID, as when the name has gone to a new topic, or gives a partition spec our id.
            self.delete(name).await?;
            return self.create(name, target).await;
        }
        let send = async |request: Value| self.table("POST", name, "", &request).await?.ok();
        let moved = match commit::metadata_path(had, target) {
            Some(request) => Some(send(request).await?),
            None => None,
        };
        let had = moved.as_ref().and_then(|moved| moved.get("metadata")).unwrap_or(had);
        let answer = send(commit::request(had, target)).await?;
        let hour =
            |metadata: &Value| metadata.get("last-updated-ms").and_then(Value::as_i64).map(|ms| ms / HOUR_MS);
        if answer.get("metadata").is_some_and(|now| hour(now) != hour(had))
            && let Err(why) = self.delete_old_files(target, text(&answer, "/metadata-location")).await
        {
            tracing::warn!(
                "lake: old metadata files that the REST catalog wrote for table {name} stay for now: {why}"
            );
        }
        Ok(())
    }

    /// Deletes the metadata files that the catalog wrote long before `current`, because it may not delete any itself.
    async fn delete_old_files(&self, target: &Target, current: &str) -> Result<(), LakeError> {
        let store = &self.line.store;
        let Some(location) = store.path_of(&target.table.location) else { return Ok(()) };
        let mut all = store.list_all(&layout::outer_prefix(&location)).await?;
        let Some(now_ms) = all.iter().find(|f| store.uri(&f.path) == current).map(|f| f.modified_ms) else {
            return Ok(());
        };
        // The newest of the old ones was current until a moment ago, or within the hour.
        all.retain(|f| f.path.ends_with(".metadata.json") && f.modified_ms < now_ms - HOUR_MS);
        all.sort_by_key(|f| f.modified_ms);
        all.pop();
        if all.is_empty() {
            Ok(())
        } else {
            let evidence = evidence::recent(self.broker, self.lake).await?;
            Ok(store.unless_denied(
                store.delete_all(&evidence, all.into_iter().map(|f| f.path).collect()).await,
            )?)
        }
    }

    /// Whether an entry is one that a broker makes: a table of this lake, under a name that comes from its topic's name and id.
    fn is_made_here(name: &str, found: &Found) -> bool {
        let property = |key: &str| text(&found.body, &format!("/metadata/properties/{key}"));
        let table = layout::table_name(property(TOPIC).split(' ').next().unwrap_or_default());
        let id = property(TOPIC_ID).replace('-', "");
        let is_suffix =
            |part: &str| part.is_empty() || part == "dlq" || (part.len() >= 8 && id.starts_with(part));
        let is_cut = table.get(..200).is_some_and(|start| name.starts_with(start));
        let is_named = is_cut || name.strip_prefix(&table).is_some_and(|rest| rest.split('_').all(is_suffix));
        found.body.is_null() || (found.entry.origin != Origin::Other && !table.is_empty() && is_named)
    }
}

impl Catalog for Rest<'_> {
    async fn check(&self) -> Result<(), LakeError> {
        self.make_namespace().await
    }

    async fn read(&self, name: &str) -> Result<Option<Found>, LakeError> {
        // A commit needs the ids of all snapshots, to remove them.
        let query = if self.needs_commits(name) { "" } else { "?snapshots=refs" };
        let answer = self.table("GET", name, query, &Value::Null).await?;
        if let Some(broken) = self.broken(&answer) {
            return Ok(Some(broken));
        }
        let Some(body) = answer.unless(404)? else { return Ok(None) };
        let location = text(&body, "/metadata-location").to_string();
        let metadata =
            body.get("metadata").ok_or_else(|| Retry("the catalog's answer has no table metadata".into()))?;
        let (file, is_changed) = commit::shown(metadata, &location);
        let origin = match self.line.is_inside(text(metadata, "/location")) {
            true if is_changed => Origin::Changed,
            true => Origin::Ours,
            false => Origin::Other,
        };
        Ok(Some(Found { entry: Entry { file, origin }, body, location, is_whole: query.is_empty() }))
    }

    async fn create(&self, name: &str, target: &Target) -> Result<(), LakeError> {
        if self.register(name, target, false).await?.unless(404)?.is_none() {
            self.make_namespace().await?;
            self.line.was_emptied.set(true);
            self.register(name, target, false).await?.ok()?;
        }
        Ok(())
    }

    async fn update(&self, name: &str, found: &Found, target: &Target) -> Result<(), LakeError> {
        if self.needs_commits(name) && found.is_whole {
            let done = self.commit(name, found, target).await;
            // The refusal may have been a passing one, and this catalog may take no such commit.
            return done.inspect_err(|_| self.needs_commits.borrow_mut().retain(|other, _| other != name));
        }
        let answer = self.register(name, target, true).await?;
        // 409 comes from a catalog that does not know `overwrite`, and 403 from one that wants further rights for it.
        if !matches!(answer.status, 400 | 403 | 405 | 406 | 409 | 422 | 501) {
            return answer.ok().map(drop);
        }
        let why = answer.ok().err().map(|why| why.to_string()).unwrap_or_default();
        let mut all = self.needs_commits.borrow_mut();
        if all.is_empty() {
            tracing::info!(
                "lake: the REST catalog gets commits, and so no time travel, because it refuses overwrite: {why}"
            );
        }
        all.retain(|_, at| at.elapsed() < REFUSAL_LASTS);
        all.insert(name.into(), Instant::now());
        // The next pass reads the entry with all its snapshots.
        Err(Conflict(why))
    }

    async fn delete(&self, name: &str) -> Result<(), LakeError> {
        self.table("DELETE", name, "?purgeRequested=false", &Value::Null).await?.unless(404).map(drop)
    }

    async fn strays(&self, wanted: &BTreeSet<String>) -> Result<Vec<Stray>, LakeError> {
        let (mut names, mut token) = (BTreeSet::new(), Some(String::new()));
        for _ in 0..PAGES_MAX {
            let Some(query) =
                token.take().map(|token| format!("/tables?pageToken={}&pageSize=1000", escaped(&token)))
            else {
                break;
            };
            let Some(page) =
                self.session.call("GET", self.namespace, &query, &Value::Null).await?.unless(404)?
            else {
                break;
            };
            names.extend(items(&page, "/identifiers").iter().map(|id| text(id, "/name").to_string()));
            token = Some(text(&page, "/next-page-token").to_string()).filter(|token| !token.is_empty());
        }
        if token.is_some() {
            return Err(Refused(format!("the catalog's list of tables has more than {PAGES_MAX} pages")));
        }
        // No table of ours has another name, and `.` or `..` would change the path of a call.
        names.retain(|name| !wanted.contains(name) && layout::is_plain(name));
        self.others.borrow_mut().retain(|name| names.contains(name));
        names.retain(|name| !self.others.borrow().contains(name));
        let mut strays = Vec::new();
        for name in names {
            match self.read(&name).await {
                Ok(Some(found)) if Rest::is_made_here(&name, &found) => strays.push((name, Ok(()))),
                Ok(Some(_)) => drop(self.others.borrow_mut().insert(name)),
                Ok(None) => {}
                Err(e) => strays.push((name, Err(e))),
            }
        }
        Ok(strays)
    }
}
