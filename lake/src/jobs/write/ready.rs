//! Creates or cleans a topic's table before its first rows.
//!
//! A lake is *shared* if several brokers write it. A *save* is a copy of the cluster's metadata in the lake, from which a restore
//! makes a new cluster.
//!
//! Invariant: in a folder that is not shared, nothing is written into a table while its newest files reach past its
//! committed offsets.

use crate::table::lake::Lake;
use crate::table::machine::exclusion::TableWork;
use crate::table::marks::TableMarks;
use crate::table::names::name_of;
use crate::table::removal::door::TableRemoval;
use crate::table::removal::evidence;
use crate::table::removal::kept::{self, Reach, reach};
use crate::table::{files, record, role};
use lipno_broker::broker::Broker;
use metadata::{Command, Image, LakeTable};
use protocol::ids::TopicId;
use tiering::LakeError::{self, Refused};
use tiering::layout::{self, OrderedFileName};
use tiering::store::{ListedObject, Store};

/// Cleaning looks at the newest days until it has seen so many files. The sweep for orphan files looks at all.
const CLEANED_FILES: usize = 20_000;
/// It opens only those files of several partitions that are at most so much older than the newest.
const CLEANED_SHARED_MS: i64 = 600_000;

/// Creates a topic's table, or cleans the existing one, so that it may be written. An error names the topic, and is
/// kept for `lipno lake status`.
pub async fn ready_table(broker: &Broker, lake: &Lake, topic: TopicId) -> Result<(), LakeError> {
    if let Err(why) = make_or_clean(broker, lake, topic).await {
        let image = broker.metadata.image();
        lake.failures.keep(&image, topic, why.reason());
        return Err(LakeError::at(name_of(&image, topic), why));
    }

    lake.failures.forget(topic);
    let image = broker.metadata.image();
    if image.shared_lake.is_some()
        && let Some(table) = image.lake.get(&topic)
    {
        // Forget which version was last copied for readers without a catalog: another broker may have removed the table at this
        // location, and a new one begins at version 1.
        lake.copies.forget(table);
    }
    Ok(())
}

/// Cleans the topic's table if it has one. Otherwise it chooses a location, and records a new table there in Raft.
async fn make_or_clean(broker: &Broker, lake: &Lake, topic: TopicId) -> Result<(), LakeError> {
    // Fails while it is in doubt whether the lake is this cluster's.
    evidence::check_before_write(broker, lake).await?;
    let image = broker.metadata.image();
    if image.shared_lake.is_some() {
        // Another broker may have removed a dropped table from the same place, so the store must sync its folders again
        // when it next uses them.
        lake.store()?.forget_folders();
    }
    if let Some(table) = image.lake.get(&topic) {
        return clean(broker, lake, &image, topic, table).await;
    }

    let Some(state) = image.topics.get(&topic) else { return Err(Refused("the topic was deleted".into())) };
    // A closed topic is deleted, and keeps its logs under another name until its table has all records. That table leaves the
    // usual location to a new topic of the same name.
    let closed = image.closed.get(&topic);
    let table = layout::table_name(closed.map_or(&state.name, |closed| &closed.name));
    let mut location = layout::location(&lake.namespace, &table);

    // `store_of` first claims the namespace for this cluster, and fails if it cannot.
    let store = lake.store_of(&image, &lake.namespace).await?;
    // If the location has files that belong to no known table, use another one so that they are never mixed in. The
    // note in which a restore lists the offsets that it gave to new records does not count.
    let listing = store.list_occupied(&location).await?;
    if closed.is_some()
        || !listing.folders.is_empty()
        || listing.objects.iter().any(|path| *path != layout::restore_note(&location))
    {
        location = layout::location_apart(&location, &topic.to_string());
    }

    record::accepted(broker.metadata.propose(Command::CreateLakeTable { topic, table, location }).await)
}

/// The data files that an interrupted commit is likely to have left. Removes leftovers of interrupted puts on the way.
async fn newest_data_files(
    lake: &Lake,
    store: &Store,
    image: &Image,
    topic: TopicId,
    table: &LakeTable,
) -> Result<Vec<ListedObject>, LakeError> {
    let mut days = store.list(&layout::data_prefix(&table.location)).await?.folders;
    days.sort();

    let mut objects = Vec::new();
    while objects.len() < CLEANED_FILES
        && let Some(day) = days.pop()
    {
        for folder in store.list(&day).await?.folders {
            // With saves, staged files may be those of a cluster that has taken over. The sweep removes them by their age.
            if !image.saves.is_on {
                // A rebuild or a merge can begin before the first new row has the table cleaned.
                store.sweep_staging(&folder, || lake.held.of(topic)).await?;
            }
            objects.extend(store.list_all(&folder).await?);
        }
    }

    // A file of several partitions has the time of its conversion in its name, and only its footer has its offsets.
    let shared_ms = |object: &ListedObject| {
        OrderedFileName::parse(&object.path).filter(OrderedFileName::is_shared).map(|name| name.end)
    };
    let newest_ms = objects.iter().filter_map(shared_ms).max().unwrap_or(0);
    objects.retain(|object| shared_ms(object).is_none_or(|at_ms| newest_ms - at_ms <= CLEANED_SHARED_MS));
    Ok(objects)
}

/// Removes a table's files that reach past their partition's committed offset, and leftovers of interrupted puts.
///
/// This is done only in a folder, where readers may use globs. In S3, listing all files would delay the first commit, and in a
/// shared folder the files may be another broker's; there the sweep for orphan files removes them later.
pub(crate) async fn clean(
    broker: &Broker,
    lake: &Lake,
    image: &Image,
    topic: TopicId,
    table: &LakeTable,
) -> Result<(), LakeError> {
    let store = lake.store_of(image, layout::namespace(&table.location)).await?;
    // After a recovery or a restore nothing goes until the table is verified, because the cluster may have forgotten commits.
    if !TableMarks::of(broker, lake, image, topic).allow(TableWork::RemoveOrphans) || !store.is_folder() {
        return Ok(());
    }
    // Only a lake's sole writer gets this guard, which keeps the lake from becoming shared while files are removed.
    let Some(_alone) = role::alone(broker, lake).await else { return Ok(()) };

    let mut uncommitted = Vec::new();
    let mut torn = Vec::new();
    for object in newest_data_files(lake, &store, image, topic, table).await? {
        match reach(&store, table, &object.path).await {
            Reach::Beyond => uncommitted.push(object),
            Reach::Torn => torn.push(object),
            Reach::Within => {}
        }
    }
    if !torn.is_empty() {
        // A file that the table names was damaged later, and stays for a repair.
        let mut used = kept::for_rebuild(&store, table).await?;
        used.extend(
            files::data_files(&store, table).await?.iter().filter_map(|file| store.path_of(&file.path)),
        );
        uncommitted.extend(torn.into_iter().filter(|object| !used.contains(&object.path)));
    }
    if uncommitted.is_empty() {
        return Ok(());
    }

    // These rows were never in the table, so no repair needs them. `ask` gives `None` if the files must stay all the same, as
    // when another copy of the cluster has written the table.
    let has_replaced_rows = false;
    let Some(removal) = TableRemoval::ask(broker, lake, topic, has_replaced_rows).await? else {
        return Ok(());
    };
    for object in &uncommitted {
        tracing::info!("lake: removing {}, which was never committed", object.path);
    }
    // Files whose rows a restore has abandoned go to `lost+found/`. The default is a stop flag that nobody sets.
    removal.remove(uncommitted, &Default::default()).await
}
