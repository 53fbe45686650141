//! Reads and adds a table's typed columns in the Raft record.
//!
//! Invariant: columns are added by compare-and-set on their count, so that two conversions of one table never add the same column
//! twice.
//!
//! Called by conversions, on a thread of the pool, and by all code that needs a table's schema.

use crate::table::names::name_of;
use crate::table::record;
use lipno_broker::broker::Broker;
use metadata::{
    COLUMN_ID_FIRST, Command, LakeDetails, LakeRole, LakeTable, NewLakeColumn, Outcome, Refusal,
    SCHEMAS_LEVEL, TYPES_LEVEL,
};
use protocol::ids::TopicId;
use std::collections::BTreeSet;
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Refused, Retry};
use tiering::columns::declare::{Table, declared};
use tiering::columns::{
    Change, Column, Columns, Format, Kind, Mark, Nesting, Observed, Passed, Reading, Role, Sorts, Unit,
    widened,
};
use tiering::iceberg::manifest::DataFile;
use tiering::store::Store;

/// Whole numbers up to here are exact as doubles.
const EXACT_MAX: i64 = 1 << 53;
/// The most attempts to add columns while other writers add some too.
const TRIES: usize = 32;

/// The typed columns that the record of a table has, retired ones included. The metadata level ensures that all names are known.
pub fn of_table(t: &LakeTable) -> Columns {
    let (mut paths, mut all) = (BTreeSet::new(), Vec::<Column>::new());
    for c in &t.columns {
        let Some(kind) = Kind::from_name(&c.kind) else {
            tracing::error!("lake: column {} of table {} has the unknown type {}", c.name, t.table, c.kind);
            continue;
        };
        let (d, is_first) = (&c.details, paths.insert(&c.path));
        let parent = d.parent.and_then(|id| all.iter().rfind(|p| p.id == id)).zip(c.path.last());
        all.push(Column {
            id: c.id,
            parent: d.parent,
            // Earlier brokers could record such a name, with which no file can be written.
            name: if d.parent.is_none() { tiering::columns::apart_from_key(&c.name) } else { c.name.clone() },
            path: parent.map_or_else(|| c.path.clone(), |(parent, key)| parent.path_of(key)),
            kind,
            role: match c.role {
                Some(LakeRole::Plain) => Role::Plain,
                Some(LakeRole::Text) => Role::Text,
                Some(LakeRole::List) => Role::List,
                None if is_first => Role::Plain,
                Some(LakeRole::Extra) | None => Role::Extra,
            },
            after: c.after,
            takes_name: c.takes_name,
            is_late: c.late,
            is_open: c.open,
            is_retired: c.retired,
            reading: Reading {
                unit: Unit::from_name(&d.unit),
                is_guess: d.guessed,
                mark: Mark::from_name(&d.mark),
            },
            sorts: Sorts(d.sorts),
            nesting: Nesting::from_name(&d.nesting),
            is_declared: d.declared,
            had_rows: d.had_rows,
            keeps_type: t.keeps_type(c.id),
            ..Column::default()
        });
    }
    Columns::new(all)
}

fn new_column(c: &Column) -> NewLakeColumn {
    let role = match c.role {
        Role::Plain => LakeRole::Plain,
        Role::Text => LakeRole::Text,
        Role::Extra => LakeRole::Extra,
        Role::List => LakeRole::List,
    };
    NewLakeColumn {
        name: c.name.clone(),
        path: if c.parent.is_some() { c.path.last().cloned().into_iter().collect() } else { c.path.clone() },
        kind: c.kind.to_string(),
        role: Some(role),
        after: c.after,
        takes_name: c.takes_name,
        late: c.is_late,
        details: LakeDetails {
            parent: c.parent,
            unit: c.reading.unit.map_or("", Unit::name).into(),
            guessed: c.reading.is_guess,
            mark: c.reading.mark.map_or("", Mark::name).into(),
            nesting: c.nesting.map_or("", Nesting::name).into(),
            declared: c.is_declared,
            had_rows: c.had_rows,
            sorts: c.sorts.0,
        },
    }
}

/// The topic's current format, as far as all brokers support it.
pub fn format_of(broker: &Broker, topic: TopicId) -> Arc<Format> {
    let format = broker.topics.by_id(topic).map(|t| t.config.load().lake_format.clone()).unwrap_or_default();
    let image = broker.metadata.image();
    // The columns are left out, and so are filled in later.
    if has_given_up_schemas(broker, topic) || (format.names_schemas() && !image.supports(SCHEMAS_LEVEL)) {
        return Arc::new(Format { is_held_back: !image.supports(TYPES_LEVEL), ..Format::raw() });
    }
    if image.supports(TYPES_LEVEL) { format } else { Arc::new(format.held_back()) }
}

/// Raises the metadata level if files in this format need it.
pub async fn upgrade_for(broker: &Broker, format: &Format) -> Result<(), LakeError> {
    if format.is_held_back { Ok(()) } else { upgrade(broker).await }
}

/// Raises the metadata level before a file or a column needs it.
pub(super) async fn upgrade(broker: &Broker) -> Result<(), LakeError> {
    raise(broker, TYPES_LEVEL).await
}

pub(crate) async fn raise(broker: &Broker, level: u32) -> Result<(), LakeError> {
    if broker.metadata.image().level >= level {
        return Ok(());
    }
    match broker.metadata.propose(Command::RaiseLevel { level }).await {
        // An older broker has just joined, so the next attempt gets another format.
        Ok(Outcome::Refused(e)) => Err(Conflict(e.to_string())),
        Ok(_) => Ok(()),
        Err(e) => Err(Retry(e.to_string())),
    }
}

/// The files that a table has now.
pub async fn files(broker: &Broker, store: &Store, topic: TopicId) -> Result<Vec<DataFile>, LakeError> {
    record::files(store, &broker.metadata.image().lake.get(&topic).cloned().unwrap_or_default()).await
}

/// Whether a double represents every integer in this column exactly.
pub(super) async fn is_exact(
    broker: &Broker,
    store: &Store,
    topic: TopicId,
    id: i32,
) -> Result<bool, LakeError> {
    // Columns in lists and maps have no bounds. If one has larger integers, its fill finds them and adds a text column.
    let all = broker.metadata.image().lake.get(&topic).map(|t| of_table(t)).unwrap_or_default();
    if all.by_id(id).is_some_and(|c| all.upwards(c).any(|c| matches!(c.kind, Kind::List | Kind::Map))) {
        return Ok(true);
    }
    let files = files(broker, store, topic).await?;
    let bound = |b: Option<&Vec<u8>>| b.and_then(|b| b.first_chunk()).map(|b| i64::from_le_bytes(*b));
    Ok(files.iter().filter(|f| f.value_counts.contains_key(&id)).all(|f| {
        let has_rows = f.value_counts.get(&id) != f.null_counts.get(&id);
        let within = |v: Option<i64>| v.is_some_and(|v| (-EXACT_MAX..=EXACT_MAX).contains(&v));
        !has_rows || (within(bound(f.lower.get(&id))) && within(bound(f.upper.get(&id))))
    }))
}

/// Proposes columns, paths that got none, and columns that are left out, if the table still has as many columns as the
/// proposer saw.
pub(super) async fn add(
    broker: &Broker,
    topic: TopicId,
    have: usize,
    change: Change,
    passed: &Passed,
) -> Result<(), LakeError> {
    let image = broker.metadata.image();
    let table = image.lake.get(&topic).ok_or_else(|| Refused(Refusal::UnknownTopic.to_string()))?;
    if table.columns.len() != have {
        return Ok(());
    }
    // The command is refused unless the table has exactly these columns, so the ids of the new ones are known.
    let first = table.columns.last().map_or(COLUMN_ID_FIRST, |c| c.id + 1);
    let all = of_table(table).with(&change.new, first);
    let new = || all.list().iter().filter(|c| c.id >= first);
    if new().any(Column::is_new) || !change.sorts.is_empty() {
        upgrade(broker).await?;
    }
    let names: Vec<String> =
        new().filter(|c| c.parent.is_none_or(|id| id < first)).map(|c| all.full_name(c)).collect();
    let (columns, passed, left_out) =
        (new().map(new_column).collect(), passed.words().to_vec(), change.left_out);
    let sorts = change.sorts.iter().map(|s| (s.id, s.from.0, s.to.0)).collect();
    let add = Command::AddLakeColumns { topic, have, columns, passed, left_out, knows_passed: true, sorts };
    match broker.metadata.propose(add).await {
        // Another writer was faster; the caller reads that writer's columns.
        Ok(Outcome::Refused(
            Refusal::LakeColumns { .. } | Refusal::LakePassed | Refusal::LakePartitionColumn,
        )) => Ok(()),
        Ok(Outcome::Refused(e)) => Err(Refused(e.to_string())),
        Ok(_) => {
            if !names.is_empty() {
                let table = name_of(&broker.metadata.image(), topic);
                tracing::info!("lake: table of {table} gets the columns {}", names.join(", "));
            }
            Ok(())
        }
        Err(e) => Err(Retry(e.to_string())),
    }
}

/// Adds the columns that the schemas of older rows need. Returns false if the table had them all when it had `had` columns.
async fn declare(
    broker: &Broker,
    topic: TopicId,
    had: &Columns,
    unfit: &Observed,
) -> Result<bool, LakeError> {
    let (image, format) = (broker.metadata.image(), format_of(broker, topic));
    let Some(table) = image.lake.get(&topic).filter(|_| !unfit.used.is_empty()) else { return Ok(false) };
    let (all, mut passed) = (of_table(table), Passed::of(&table.passed));
    let of = |all| {
        declared(
            Table {
                format: &format,
                all,
                passed: &passed,
                has_rows: true,
                is_filling: true,
                keeps_json: false,
            },
            &unfit.used,
        )
    };
    let (then, now) = (of(had), of(&all));
    if then.new.is_empty() {
        return Ok(false);
    }
    // Another writer may have added some of them meanwhile, without knowing that older rows have values for them.
    let left_out =
        all.list().iter().skip(had.len()).filter(|c| c.is_declared && !c.is_late).map(|c| c.id).collect();
    now.passed.iter().for_each(|path| passed.add(path));
    add(broker, topic, all.len(), Change { new: now.new, left_out, sorts: Vec::new() }, &passed)
        .await
        .map(|()| true)
}

/// Adds columns for older values that did not fit the columns `had`. Returns false if none is needed.
pub async fn widen(
    broker: &Broker,
    store: &Store,
    topic: TopicId,
    (had, unfit): (&Columns, &Observed),
) -> Result<bool, LakeError> {
    if declare(broker, topic, had, unfit).await? {
        return Ok(true);
    }
    if unfit.seen.is_empty() && unfit.taken.is_empty() {
        return Ok(false);
    }
    for _ in 0..TRIES {
        let image = broker.metadata.image();
        let Some(table) = image.lake.get(&topic) else { return Ok(false) };
        let format = format_of(broker, topic);
        let all = format.marked(&of_table(table));
        let is_met = |c: &&Column| c.kind == Kind::Long && unfit.seen.iter().any(|s| s.path == c.path);
        let mut exact = BTreeSet::new();
        for c in all.living().filter(is_met) {
            if is_exact(broker, store, topic, c.id).await? {
                exact.insert(c.id);
            }
        }
        // Without inference only the readings of named columns change.
        let named = Observed { taken: unfit.taken.clone(), ..Observed::default() };
        let unfit = if format.infers() { unfit } else { &named };
        let found = widened(&all, unfit, format.options(&all), |id| exact.contains(&id));
        let (had, mut passed) = (Passed::of(&table.passed), Passed::of(&table.passed));
        found.passed.iter().for_each(|path| passed.add(path));
        let change = Change { new: found.new, left_out: found.left_out, sorts: found.sorts };
        let has_new = !change.new.is_empty();
        if !has_new && change.left_out.is_empty() && change.sorts.is_empty() && had.covers(&passed) {
            return Ok(false);
        }
        add(broker, topic, all.len(), change, &passed).await?;
        if has_new && broker.metadata.image().lake.get(&topic).is_some_and(|t| t.columns.len() > all.len()) {
            return Ok(true);
        }
    }
    Err(Retry("other writers changed the table's columns during each attempt to add some".into()))
}

/// Whether a topic's rows are written without typed columns, because they have waited too long for a registry.
pub fn has_given_up_schemas(broker: &Broker, topic: TopicId) -> bool {
    broker.registry.outages.lock().get(&topic).is_some_and(|o| o.is_given_up)
}
