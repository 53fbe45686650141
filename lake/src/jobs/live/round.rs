//! One attempt to load a live table: asks the leaders where the partitions end, has the missing records converted, and stores the
//! metadata.
//!
//! Invariants:
//! - One round of a table runs at a time. Loads that waited for it use its files if those cover the ends that they read.
//! - Live files have only columns that the committed version shows. Otherwise an ordinary commit comes first.
//! - A round whose table, columns, format or leaders changed meanwhile is given up.
//!
//! Called by `load`, which tries again after `Retry` and `Conflict`.

use super::machine::{LiveMachine, Plan, REUSE_MS, Readable, Version};
use super::writer::{self, LiveMessage, Made, Question};
use super::{Rows, State};
use crate::table::commit::objects;
use crate::table::lake::Lake;
use crate::table::names::{snapshot_id, uuid_text};
use crate::table::{columns, fill, record, role};
use futures::future::try_join_all;
use lipno_broker::broker::Broker;
use lipno_broker::lake::wants;
use lipno_broker::peer::ask::{self, SOON};
use metadata::lake::owners;
use metadata::{Image, LakeTable, MOVES_LEVEL, Partition};
use parking_lot::Mutex;
use protocol::ids::{BrokerId, TopicId};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry};
use tiering::columns::{Columns, Format};
use tiering::iceberg::commit::Base;
use tiering::iceberg::live::{self, Addition};
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::schema::ids_in;
use tiering::layout;
use tiering::pool::Pool;
use tiering::store::Store;
use tiering::write::live::Span;
use tokio::time::Instant;

type Ends = BTreeMap<i32, Readable>;

/// What a broker keeps of a live table between loads.
#[derive(Default)]
pub(super) struct Table {
    machine: LiveMachine<DataFile>,
    /// The table's location and the topic's format for which the live files were made.
    made_for: (String, Arc<Format>),
    /// The newest committed version that was read, without its history.
    base: Option<Arc<Base>>,
    /// The last state that was given out.
    given: Option<Given>,
    /// The version after which an ordinary commit was asked for.
    hurried: Option<u64>,
}

struct Given {
    made_ms: i64,
    /// The URIs of the committed metadata file and of the live files, and the offsets.
    of: (Vec<String>, BTreeMap<i32, i64>),
    state: State,
}

/// A table's Raft record with its columns and its topic's format, at one moment.
struct Record {
    table: Arc<LakeTable>,
    columns: Columns,
    format: Arc<Format>,
}

pub(super) struct Round {
    pub broker: Arc<Broker>,
    pub lake: Arc<Lake>,
    /// Converts the new records.
    pub pool: Arc<Pool>,
    pub topic: TopicId,
    pub rows: Rows,
    pub until: Instant,
    /// What to report if the time runs out.
    pub awaited: Arc<Mutex<String>>,
}

/// The partitions of a topic that consumers can read; none once it is deleted.
fn partitions(image: &Image, topic: TopicId) -> impl Iterator<Item = (i32, &Partition)> {
    let topic = image.topics.get(&topic).filter(|_| !image.closed.contains_key(&topic));
    (0..).zip(topic.into_iter().flat_map(|t| &t.partitions))
}

impl Round {
    /// Notes why an attempt failed, which says more than any step of a later one.
    pub fn fails(&self, why: String) {
        *self.awaited.lock() = why;
    }

    /// Awaits a step. If the time runs out in it, the load's error has `why`.
    async fn step<T>(&self, why: impl Into<String>, work: impl Future<Output = T>) -> T {
        let before = std::mem::replace(&mut *self.awaited.lock(), why.into());
        let done = work.await;
        *self.awaited.lock() = before;
        done
    }

    pub async fn run(&self, table: &tokio::sync::Mutex<Table>) -> Result<State, LakeError> {
        let (mut ends, mut read_ms) = (self.ends().await?, self.broker.clock.mono_ms());
        let table = &mut *self.step("an earlier load of the table has not ended", table.lock()).await;
        // Hold the table before reading its record, so that a dropped one is not emptied while objects are stored.
        let _held = self.lake.held.job(self.topic);
        let mut plan = self.plan(table, &ends, read_ms).await?;
        if !plan.1.missing.is_empty() {
            let usual_ms = if self.lake.is_in_s3() { 1_000 } else { 100 };
            let interval_ms = self.broker.config.lake.live_interval_ms.unwrap_or(usual_ms);
            let pause_ms = table.machine.pause_ms(self.broker.clock.mono_ms(), interval_ms);
            if pause_ms > 0 {
                let pause = tokio::time::sleep(Duration::from_millis(pause_ms as u64));
                self.step("lake.live.interval.ms has not passed since the last conversion", pause).await;
                // Read the ends again, so that the loads that came meanwhile share this conversion.
                (ends, read_ms) = (self.ends().await?, self.broker.clock.mono_ms());
                plan = self.plan(table, &ends, read_ms).await?;
            }
        }
        let (record, plan) = plan;
        if plan.missing.is_empty() {
            return self.answer(table, &record, plan, Vec::new()).await;
        }
        let done = self.catch_up(table, (record, plan), &ends).await;
        table.machine.converted(self.broker.clock.mono_ms());
        done
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        to: BrokerId,
        question: Question,
        wait: Duration,
    ) -> Result<T, LakeError> {
        if self.broker.metadata.image().level < MOVES_LEVEL {
            return Err(Refused(format!(
                "live tables in a cluster need metadata level {MOVES_LEVEL}: remove level.max"
            )));
        }
        Ok(ask::one(&self.broker, to, &LiveMessage::Live(self.topic, question), wait).await?)
    }

    /// What a consumer can read now, according to each partition's leader.
    async fn ends(&self) -> Result<Ends, LakeError> {
        if let Some(arriving) = self.broker.metadata.arriving() {
            // A topic may have just got more partitions. The entries may also never be committed, so the wait is bounded.
            drop(tokio::time::timeout(Duration::from_millis(100), arriving).await);
        }
        if self.broker.metadata.controller_silent_ms() >= self.broker.config.cluster.session_timeout_ms {
            return Err(Retry(
                "this broker does not reach the controller, so it may not know all partitions".into(),
            ));
        }
        let image = self.broker.metadata.image();
        let leader = |(n, p): (i32, &Partition)| {
            p.led_by().ok_or_else(|| Retry(format!("partition {n} has no leader")))
        };
        let leaders = partitions(&image, self.topic).map(leader).collect::<Result<BTreeSet<_>, _>>()?;
        let one = async |id: BrokerId| match id == self.broker.me {
            true => Ok(writer::ends(&self.broker, self.topic).await),
            false => self.ask::<Ends>(id, Question::Ends, SOON).await,
        };
        let all =
            self.step("a leader of a partition does not answer", try_join_all(leaders.into_iter().map(one)));
        let ends = all.await?.into_iter().flatten().collect();
        self.check_leaders(&ends).map(|()| ends)
    }

    fn check_leaders(&self, ends: &Ends) -> Result<(), LakeError> {
        let image = self.broker.metadata.image();
        let is_known = |(n, p): &(i32, &Partition)| ends.get(n).is_some_and(|r| r.epoch == p.leader_epoch.0);
        let unknown = partitions(&image, self.topic).find(|p| !is_known(p));
        unknown.map_or(Ok(()), |(n, _)| {
            Err(Retry(format!("the leader of partition {n} does not know where it ends yet")))
        })
    }

    fn record(&self) -> Result<Record, LakeError> {
        let image = self.broker.metadata.image();
        let table = image.lake.get(&self.topic).cloned();
        if table.as_ref().map_or(!image.topics.contains_key(&self.topic), |t| t.dropped) {
            return Err(Refused("the table was deleted".into()));
        }
        let Some(table) = table.filter(|t| !t.metadata.is_empty()) else {
            self.broker.hurry.wake();
            let why = self.lake.failures.last(self.topic).or_else(|| self.lake.trouble());
            return Err(Retry(why.unwrap_or_else(|| "the table has no first version yet".into())));
        };
        Ok(Record {
            columns: columns::of_table(&table),
            table,
            format: columns::format_of(&self.broker, self.topic),
        })
    }

    async fn plan(
        &self,
        table: &mut Table,
        ends: &Ends,
        read_ms: i64,
    ) -> Result<(Record, Plan<DataFile>), LakeError> {
        let record = self.record()?;
        let made_for = (record.table.location.clone(), record.format.clone());
        if std::mem::replace(&mut table.made_for, made_for) != table.made_for
            || self.has_lost_objects(table).await?
        {
            table.machine.forget();
            table.given = None;
        }
        let version = Version { offsets: &record.table.offsets, columns: &record.columns };
        let plan = table.machine.plan(version, ends, read_ms);
        Ok((record, plan))
    }

    /// Whether somebody has deleted objects of the last state from a folder.
    async fn has_lost_objects(&self, table: &Table) -> Result<bool, LakeError> {
        let (Some(given), store) = (&table.given, self.lake.store()?) else { return Ok(false) };
        let uris = given.of.0.iter().chain([&given.state.location]);
        let paths = uris.filter_map(|uri| store.local_path(&store.path_of(uri)?));
        let paths: Vec<_> = paths.collect();
        let look = tokio::task::spawn_blocking(move || paths.iter().any(|path| !path.exists()));
        Ok(self.step(STORE, look).await.unwrap_or(true))
    }

    /// Converts what the plan lacks, or has it committed.
    async fn catch_up(
        &self,
        table: &mut Table,
        (record, mut plan): (Record, Plan<DataFile>),
        ends: &Ends,
    ) -> Result<State, LakeError> {
        if self.lake.is_drill {
            return Err(Refused(
                "the topic has records that were written in this drill, and a drill writes no table".into(),
            ));
        }
        if self.broker.topics.by_id(self.topic).is_some_and(|t| !wants(&t)) {
            return Err(Refused("the table gets no new records, because lake.mode is off".into()));
        }
        let base = self.base(table, &record).await?;
        let shown: BTreeSet<i64> = base.table.current_schema().map(ids_in).into_iter().flatten().collect();
        let is_shown =
            record.format.active(&record.columns).list().iter().all(|c| shown.contains(&c.id.into()));
        let objects = match is_shown && self.rows == Rows::Records {
            true => self.convert(&mut plan).await?,
            false => None,
        };
        self.check_leaders(ends)?;
        if let Some(objects) = objects {
            let now = self.record()?;
            let is_same = now.columns == record.columns && now.format == record.format;
            if !is_same || now.table.location != record.table.location || !plan.missing.is_empty() {
                return Err(Conflict("the table's columns changed during each attempt".into()));
            }
            if plan.wants_commit() && table.hurried.replace(record.table.version) != table.hurried {
                self.ask_for_commit(&plan.offsets)?;
            }
            return self.answer(table, &record, plan, objects).await;
        }
        self.commit(&plan.offsets, ends).await?;
        table.machine.forget();
        let (record, plan) = self.plan(table, ends, self.broker.clock.mono_ms()).await?;
        if !plan.missing.is_empty() {
            return Err(Conflict("the table was lost and has begun again".into()));
        }
        self.answer(table, &record, plan, Vec::new()).await
    }

    /// The broker that converts each of these partitions.
    fn by_writer<T>(
        &self,
        all: impl Iterator<Item = (i32, T)>,
    ) -> Result<BTreeMap<BrokerId, Vec<T>>, LakeError> {
        let (image, mut out) = (self.broker.metadata.image(), BTreeMap::<BrokerId, Vec<T>>::new());
        let unread =
            || Retry(role::unread(&image, self.topic).unwrap_or_else(|| "no broker writes the lake".into()));
        for (n, one) in all {
            let partition = image.topics.get(&self.topic).and_then(|t| t.partition(n));
            out.entry(partition.and_then(|p| owners::converter(&image, p)).ok_or_else(unread)?)
                .or_default()
                .push(one);
        }
        Ok(out)
    }

    /// Adds live files to the plan, and returns those that this broker has yet to store. `None` if a commit must come first.
    async fn convert(&self, plan: &mut Plan<DataFile>) -> Result<Option<writer::Unstored>, LakeError> {
        let (began_ms, wait) = (self.broker.clock.mono_ms(), self.until - Instant::now());
        let one = async |(id, spans): (BrokerId, Vec<Span>)| match id == self.broker.me {
            true => writer::convert(&self.broker, &self.lake, &self.pool, self.topic, spans).await,
            false => Ok((self.ask(id, Question::Convert(spans), wait).await?, Vec::new())),
        };
        let writers = self.by_writer(plan.missing.iter().map(|s| (s.partition, *s)))?;
        let all = self
            .step("the new records are still being converted", try_join_all(writers.into_iter().map(one)));
        let mut objects = Vec::new();
        for (made, unstored) in all.await? {
            match made {
                Made::Files(part) => plan.add(began_ms, part),
                Made::NeedsCommit => return Ok(None),
                Made::Refused(why) => return Err(Refused(why)),
            }
            objects.extend(unstored);
        }
        Ok(Some(objects))
    }

    /// Asks the writers to commit up to these offsets now, and does not wait for them.
    fn ask_for_commit(&self, offsets: &BTreeMap<i32, i64>) -> Result<(), LakeError> {
        let committed = self.record()?.table;
        let behind = offsets.iter().filter(|(p, to)| committed.offsets.get(p).is_none_or(|at| at < to));
        for (id, to) in self.by_writer(behind.map(|(p, to)| (*p, (*p, *to))))? {
            let (broker, topic) = (self.broker.clone(), self.topic);
            tokio::spawn(async move {
                if id == broker.me {
                    return writer::commit(&broker, topic, &to).await;
                }
                let question = LiveMessage::Live(topic, Question::Commit(to));
                if let Err(why) = ask::one::<()>(&broker, id, &question, 3 * SOON).await {
                    tracing::debug!("lake: a commit for a live table may not come: {why}");
                }
            });
        }
        Ok(())
    }

    /// Returns once the table has these offsets. Fails if a leader changes first, because its successor must be asked.
    async fn commit(&self, offsets: &BTreeMap<i32, i64>, ends: &Ends) -> Result<(), LakeError> {
        let (mut images, mut again) = (self.broker.metadata.images(), Instant::now());
        while !record::has_offsets(
            &images.borrow_and_update(),
            self.topic,
            offsets.iter().map(|(p, to)| (*p, *to)),
        ) {
            self.check_leaders(ends)?;
            if Instant::now() >= again {
                self.ask_for_commit(offsets)?;
                again = Instant::now() + SOON;
            }
            let failure = self.lake.failures.last(self.topic).or_else(|| self.lake.trouble());
            let is_filled = |t: &Arc<LakeTable>| fill::is_due(&self.broker, self.topic, t);
            let why = failure.unwrap_or_else(|| {
                match self.broker.metadata.image().lake.get(&self.topic).is_some_and(is_filled) {
                    true => "that waits until the older rows have a new column".into(),
                    false => "it has not ended".into(),
                }
            });
            let why = format!("the new records need an ordinary commit first, and {why}");
            // Wake up now and then for the newest reason.
            if let Ok(Err(_)) = self.step(why, tokio::time::timeout(SOON / 10, images.changed())).await {
                return Err(LakeError::Stopped);
            }
        }
        Ok(())
    }

    async fn store(&self, record: &Record) -> Result<Arc<Store>, LakeError> {
        let image = self.broker.metadata.image();
        self.step(STORE, self.lake.store_of(&image, layout::namespace(&record.table.location))).await
    }

    /// The committed version that the record names.
    async fn base(&self, table: &mut Table, record: &Record) -> Result<Arc<Base>, LakeError> {
        let dead = record
            .table
            .dead_letters
            .as_ref()
            .filter(|_| self.rows == Rows::DeadLetters)
            .map(record::as_table);
        let (t, store) = (dead.as_ref().unwrap_or(&record.table), self.store(record).await?);
        let is_current = |base: &&Arc<Base>| base.at == Some(store.uri(&t.metadata));
        if let Some(base) = table.base.as_ref().filter(is_current).filter(|_| table.given.is_some()) {
            return Ok(base.clone());
        }
        let mut base = self.step(STORE, objects::load(&store, &self.broker, self.topic, &t.table, t)).await?;
        live::without_history(&mut base.table);
        Ok(table.base.insert(Arc::new(base)).clone())
    }

    /// The state of a plan that lacks nothing. Stores it together with `files`, unless it was given out before.
    async fn answer(
        &self,
        table: &mut Table,
        record: &Record,
        plan: Plan<DataFile>,
        files: writer::Unstored,
    ) -> Result<State, LakeError> {
        let (base, now) = (self.base(table, record).await?, self.broker.clock.now());
        if let Some(location) =
            base.at.clone().filter(|_| self.lake.is_drill && base.table.current().is_none())
        {
            // A snapshot would need a manifest list, which a drill cannot store.
            let metadata = serde_json::to_vec(&base.table).map_err(|e| Damaged(e.to_string()))?.into();
            return Ok(State { location, metadata, objects: Vec::new() });
        }
        let offsets = match self.rows {
            Rows::Records if !self.lake.is_drill => plan.offsets.clone(),
            _ => base.table.offsets().unwrap_or_default(),
        };
        let of = (base.at.iter().chain(plan.files().map(|f| &f.path)).cloned().collect(), offsets.clone());
        if let Some(given) = table.given.as_ref().filter(|g| g.of == of && now.mono_ms - g.made_ms < REUSE_MS)
        {
            return Ok(given.state.clone());
        }
        let name =
            record.table.dead_letters.as_ref().filter(|_| self.rows == Rows::DeadLetters).map(|d| &d.table);
        let addition = Addition {
            location: record.table.location.clone(),
            committed_name: format!("{}.{}", self.lake.namespace, name.unwrap_or(&record.table.table)),
            uuid: uuid_text(&self.broker),
            snapshot_id: snapshot_id(&self.broker),
            now_ms: now.wall_ms,
            files: plan.files().cloned().collect(),
            offsets,
        };
        let mut state = live::state(&base, &addition).map_err(|e| Damaged(e.to_string()))?;
        let objects = std::mem::take(&mut state.objects).into_iter().map(|o| (o.path, vec![o.bytes]));
        let all = files.into_iter().chain(objects).collect();
        self.step(STORE, writer::store(&self.broker, &self.lake, all)).await?;
        table.machine.keep(plan, &record.columns);
        table.given = Some(Given { made_ms: now.mono_ms, of, state: state.clone() });
        Ok(state)
    }
}

const STORE: &str = "the lake's store does not answer";
