//! What the broker removes, merges and keeps: orphans, small files, old rows, dropped tables, full disks.

use crate::sole_writer::*;
use lipno::run::Running;
use lipno_broker::broker::Broker;
use lipno_tests::client::Client;
use metadata::{Command, Outcome};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

fn what_nothing_refers_to_goes_and_rows_stay(writer: SoleWriter) {
    let table = writer.lake().join("lipno/t");
    let broker = writer.start(&[("lake.upkeep.interval.ms", "100"), ("lake.orphan.age.ms", "300")]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[]).unwrap();
    for i in 0..40 {
        c.produce("t", 0, batch(i * 5, 5, Codec::None)).unwrap();
        wait_committed(&broker, "t", &[(i + 1) * 5]);
    }
    let some = glob(&table)[0].clone();
    let orphan = some.parent().unwrap().join(format!("{:020}-{:020}-0-0badf00d.parquet", 0, 3));
    std::fs::copy(&some, &orphan).unwrap();
    let metadata_files = || {
        let entries = std::fs::read_dir(table.join("metadata")).unwrap();
        let names = entries.map(|e| e.unwrap().file_name().into_string().unwrap());
        names.filter(|n| n.ends_with(".metadata.json") && !n.starts_with('v')).count()
    };
    until("the orphan and old metadata files go", || !orphan.exists() && metadata_files() <= 21);
    // Not by a glob: files that were merged stay as long as a snapshot needs them.
    until("the newest version is copied", || live_rows(&table) == expected(&[200]));
    // A table that has been swept is written on.
    c.produce("t", 0, batch(200, 5, Codec::None)).unwrap();
    wait_committed(&broker, "t", &[205]);
    until("the newest version is copied", || live_rows(&table) == expected(&[205]));
    writer.stop(broker);
}

fn small_files_become_large_ones_and_old_rows_go(writer: SoleWriter) {
    let more = [
        ("lake.upkeep.interval.ms", "200"),
        ("lake.orphan.age.ms", "1"),
        ("lake.snapshots.min", "1"),
        ("lake.snapshot.retention.ms", "0"),
        ("lake.snapshot.hourly.days", "0"),
    ];
    let broker = writer.start(&more);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[]).unwrap();
    let mut want = Vec::new();
    for n in 0..24 {
        c.produce("t", 0, batch(n * 5, 5, Codec::Lz4)).unwrap();
        want.extend((n * 5..n * 5 + 5).map(|i| (0, i, format!("v{i}"))));
        wait_committed(&broker, "t", &[n * 5 + 5]);
    }
    let folder = writer.lake().join(location(&broker, "t"));
    // 24 commits of one file each; merged, and what was replaced is swept away.
    until("few files", || glob(&folder).len() <= 8);
    until("nothing but the table's files is left", || live(&folder).len() == glob(&folder).len());
    assert_eq!(live_rows(&folder), want);
    let (metadata, _) = table(&folder);
    let summary = &metadata.current_snapshot().unwrap().summary;
    assert_eq!((summary["total-records"].as_str(), metadata.offsets().unwrap()[&0]), ("120", 120));
    writer.stop(broker);
    let broker = writer.start(&[&more[..], &[("lake.retention.ms", "1")]].concat());
    until("old rows are out", || {
        let (metadata, files) = table(&folder);
        files.is_empty() && metadata.starts().get(&0) == Some(&120)
    });
    let mut c = Client::connect(broker.addresses[0]);
    c.produce("t", 0, batch(120, 5, Codec::None)).unwrap();
    wait_committed(&broker, "t", &[125]);
    writer.stop(broker);
}

/// Values that make columns wider or come late, merges, a rebuild, restarts, and snapshots that are forgotten at once.
fn every_row_is_there_once_after_every_kind_of_upkeep_and_no_other_file_is(writer: SoleWriter) {
    let often = [
        ("lake.upkeep.interval.ms", "100"),
        ("lake.orphan.age.ms", "1"),
        ("lake.snapshots.min", "1"),
        ("lake.snapshot.retention.ms", "0"),
        ("lake.snapshot.hourly.days", "0"),
    ];
    let (mut ends, mut want) = ([0i64; 3], Vec::new());
    let folder = writer.lake().join("lipno/t");
    for (round, text) in [r#"{"n":1}"#, r#"{"n":1.5}"#, r#"{"n":2,"late":true}"#].iter().enumerate() {
        let broker = writer.start(&often);
        let mut c = Client::connect(broker.addresses[0]);
        if round == 0 {
            c.create_topic("t", 3, &[]).unwrap();
        }
        for n in 0..11 {
            for (p, end) in ends.iter_mut().enumerate() {
                let mut b = BatchBuilder::new(Codec::None);
                for _ in 0..1 + (n + p) % 4 {
                    b.push(NewRecord { value: Some(text.as_bytes()), ..NewRecord::default() });
                    want.push((p as i32, *end, text.to_string()));
                    *end += 1;
                }
                c.produce("t", p as i32, b.finish().unwrap()).unwrap();
            }
            wait_committed(&broker, "t", &ends);
        }
        if round == 1 {
            let answer = ask(&broker, "POST", "/lake/v1/topics/t/rebuild");
            assert!(answer.contains("\"version\""), "{answer}");
        }
        want.sort();
        // Seven of a partition are too few to be merged, and those of other columns are no neighbours.
        until("small files are merged, and nothing else is left", || {
            let files = live(&folder);
            files.len() <= 3 * 7 * (round + 1) && files.len() == glob(&folder).len()
        });
        assert_eq!(live_rows(&folder), want, "round {round}");
        assert_proved(&broker, "t");
        writer.stop(broker);
    }
}

fn a_topic_takes_its_last_rows_into_the_table_that_stays(writer: SoleWriter) {
    // Without the level at which its log stays.
    let broker = writer.start(&[("lake.commit.interval.ms", "3600000"), ("level.max", "3")]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 2, &[]).unwrap();
    for partition in 0..2 {
        c.produce("t", partition, batch(0, 50, Codec::None)).unwrap();
    }
    let folder = writer.lake().join("lipno/t");
    c.delete_topic("t").unwrap();
    assert_eq!(rows(&folder).len(), 100, "nothing that was acknowledged is gone with the log");
    writer.stop(broker);
}

fn a_deleted_topics_table_stays_under_another_name_or_goes(writer: SoleWriter) {
    let broker = writer.start(&[("lake.upkeep.interval.ms", "100")]);
    let mut c = Client::connect(broker.addresses[0]);
    let tables = |broker: &Running| {
        let image = broker.broker.metadata.image();
        image.lake.values().map(|t| t.table.clone()).collect::<Vec<String>>()
    };
    c.create_topic("kept", 1, &[]).unwrap();
    c.create_topic("gone", 1, &[("lake.on.topic.delete", "drop")]).unwrap();
    for t in ["kept", "gone"] {
        c.produce(t, 0, batch(0, 5, Codec::None)).unwrap();
        wait_committed(&broker, t, &[5]);
    }
    let (kept, gone) =
        (writer.lake().join(location(&broker, "kept")), writer.lake().join(location(&broker, "gone")));
    c.delete_topic("kept").unwrap();
    c.delete_topic("gone").unwrap();
    until("the dropped table's files go", || !gone.exists() && tables(&broker).len() == 1);
    assert!(tables(&broker)[0].starts_with("kept__"), "{:?}", tables(&broker));
    assert_eq!(live_rows(&kept), expected(&[5]), "its rows are all there");
    for t in ["kept", "gone"] {
        c.create_topic(t, 1, &[]).unwrap();
        c.produce(t, 0, batch(0, 7, Codec::None)).unwrap();
        wait_committed(&broker, t, &[7]);
        assert!(tables(&broker).contains(&t.to_string()), "the name is free again");
    }
    assert_ne!(writer.lake().join(location(&broker, "kept")), kept, "and files never mix");
    assert_eq!(live_rows(&kept), expected(&[5]));
    writer.stop(broker);
}

fn a_full_disk_makes_retention_go_on_without_the_lake(writer: SoleWriter) {
    // The lake cannot be written: a file stands in the way.
    std::fs::create_dir_all(writer.lake()).unwrap();
    std::fs::write(writer.lake().join("lipno"), b"in the way").unwrap();
    let small = [("log.segment.bytes", "1048576"), ("log.retention.bytes", "1048576")];
    // The records are of 1970, so retention by time would leave none for the table.
    let retention = [("log.retention.check.interval.ms", "100"), ("log.retention.ms", "-1")];
    let waits: Vec<_> = small.into_iter().chain(retention).collect();
    let broker = writer.start(&waits);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[]).unwrap();
    let value = vec![b'x'; 500_000];
    let mut produce_four = || {
        for _ in 0..4 {
            let mut b = BatchBuilder::new(Codec::None);
            b.push(NewRecord { value: Some(&value), ..NewRecord::default() });
            c.produce("t", 0, b.finish().unwrap()).unwrap();
        }
    };
    // A segment grows on while the next file is late. Retention needs a closed one, and `log.retention.bytes` behind it.
    produce_four();
    let active_base = || broker.broker.replicas.local("t", 0).unwrap().reader().active_base();
    until("a segment is closed", || active_base() > Some(0));
    produce_four();
    let log_start = |broker: &Running| broker.broker.replicas.local("t", 0).unwrap().ends().log_start;
    assert_eq!(log_start(&broker), 0, "nothing goes that the lake does not have");
    writer.stop(broker);
    // Every disk has less than 101 % free.
    let broker = writer.start(&[&waits[..], &[("lake.retention.hold.free.percent", "101")]].concat());
    until("retention goes on", || log_start(&broker) > 0);
    writer.stop(broker);
    // The start depends on where the segments ended. It stands still now, because retention waits for the lake again.
    let broker = writer.start(&waits);
    let start = log_start(&broker);
    writer.stop(broker);
    std::fs::remove_file(writer.lake().join("lipno")).unwrap();
    let broker = writer.start(&waits);
    wait_committed(&broker, "t", &[8]);
    let folder = writer.lake().join(location(&broker, "t"));
    // The copy comes after the commit.
    until("the newest version is copied", || !live_rows(&folder).is_empty());
    assert_eq!(live_rows(&folder)[0].1, start);
    writer.stop(broker);
}

/// A topic with 24 data files of 5 rows each in a table that nobody looks after; the folder of its table.
fn with_small_files(writer: &SoleWriter) -> PathBuf {
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[]).unwrap();
    for n in 0..24 {
        c.produce("t", 0, batch(n * 5, 5, Codec::None)).unwrap();
        wait_committed(&broker, "t", &[n * 5 + 5]);
    }
    let folder = writer.lake().join(location(&broker, "t"));
    until("the newest version is copied", || live(&folder).len() == 24);
    writer.stop(broker);
    assert_eq!(glob(&folder).len(), 24);
    folder
}

/// Commits another version of the table.
async fn overtake(broker: &Broker) {
    let topic = broker.metadata.image().topic("t").unwrap().id;
    let table = broker.metadata.image().lake[&topic].clone();
    let next = Command::CommitLakeTable {
        topic,
        base: table.version,
        metadata: table.metadata.clone(),
        moves: Vec::new(),
        dead_letters: None,
        rebuild: None,
        passed_to: None,
        settled: Vec::new(),
        checked: None,
        arranged: None,
    };
    assert_eq!(broker.metadata.propose(next).await.unwrap(), Outcome::Done);
}

/// Overtakes each version that maintenance is about to propose, until `stop`.
fn add_rival(writer: &SoleWriter, running: &Running, stop: Arc<AtomicBool>) {
    let broker = Arc::downgrade(&running.broker);
    let runtime = writer.rt.handle().clone();
    let rival = move || {
        if let Some(broker) = broker.upgrade().filter(|_| !stop.load(Ordering::Relaxed)) {
            // The job's own thread is within a runtime already.
            std::thread::scope(|scope| drop(scope.spawn(|| runtime.block_on(overtake(&broker)))));
        }
    };
    assert!(running.lake().before_proposal.set(Box::new(rival)).is_ok());
}

fn a_merge_that_loses_every_race_leaves_the_table_alone_and_is_done_later(writer: SoleWriter) {
    let folder = with_small_files(&writer);
    let often = ("lake.upkeep.interval.ms", "50");

    // Without its manifest list the table cannot be merged, so no merge wins before it has a rival.
    let list_uri = table(&folder).0.current_snapshot().unwrap().manifest_list.clone();
    let list = list_uri.strip_prefix("file://").unwrap();
    let hidden = writer.dir.path().join("hidden-list");
    std::fs::rename(list, &hidden).unwrap();

    let broker = writer.start(&[often]);
    let version = || broker.broker.metadata.image().lake.values().next().unwrap().version;
    let first_version = version();
    let stop = Arc::new(AtomicBool::new(false));
    add_rival(&writer, &broker, stop.clone());
    std::fs::rename(&hidden, list).unwrap();

    // Each look merges three times eight files, and leaves what it made.
    until("three looks were in vain", || glob(&folder).len() >= 24 + 9);
    assert_eq!(live(&folder).len(), 24, "none was committed");
    assert_eq!(live_rows(&folder), expected(&[120]));
    stop.store(true, Ordering::Relaxed);
    assert!(version() > first_version + 3);
    until("it is done when it is quiet", || live(&folder).len() <= 8);
    assert_eq!(live_rows(&folder), expected(&[120]));
    writer.stop(broker);
    let broker = writer.start(&[often, ("lake.orphan.age.ms", "1")]);
    // Twenty snapshots at least are kept with their files; the files of merges that lost belong to none.
    until("what was lost is swept", || glob(&folder).len() <= 24 + live(&folder).len());
    assert_eq!(live_rows(&folder), expected(&[120]));
    writer.stop(broker);
}

fn a_full_disk_stops_merges_and_not_the_end_of_old_rows(writer: SoleWriter) {
    let folder = with_small_files(&writer);
    let often = ("lake.upkeep.interval.ms", "50");
    // Old metadata files go, so that upkeep was there.
    let metadata_files = || std::fs::read_dir(folder.join("metadata")).unwrap().count();
    let before = metadata_files();
    // Every disk has less than 101 % free: each merge needs room that there is not.
    let broker = writer.start(&[often, ("lake.pause.free.percent", "101"), ("lake.orphan.age.ms", "1")]);
    until("upkeep swept", || metadata_files() < before);
    writer.stop(broker);
    assert_eq!(glob(&folder).len(), 24, "nothing was written");
    assert_eq!(live(&folder).len(), 24);
    let full = [often, ("lake.pause.free.percent", "101"), ("lake.retention.ms", "1")];
    let broker = writer.start(&full);
    until("old rows are out", || live(&folder).is_empty());
    writer.stop(broker);
}

fn small_files_of_dead_letters_become_large_ones(writer: SoleWriter) {
    let broker = writer.start(&[("lake.upkeep.interval.ms", "200"), ("lake.orphan.age.ms", "2000")]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[("lake.bad.records", "dlq")]).unwrap();
    let mut want = Vec::new();
    for n in 0..24 {
        let mut b = BatchBuilder::new(Codec::None);
        for i in 0..3 {
            let value = if i == 1 { format!("broken {n}") } else { format!("{{\"n\":{n}}}") };
            b.push(NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() });
        }
        c.produce("t", 0, b.finish().unwrap()).unwrap();
        want.push((0, n * 3 + 1, format!("broken {n}")));
        wait_committed(&broker, "t", &[n * 3 + 3]);
    }
    let image = broker.broker.metadata.image();
    let table = &image.lake[&image.topic("t").unwrap().id];
    let folder = writer.lake().join(&table.location);
    let dead = writer.lake().join(&table.dead_letters.as_ref().unwrap().location);
    // Both are read by the copies of their newest versions, which come after the commit.
    let is_small = |folder: &Path, rows| live(folder).len() <= 8 && live_rows(folder).len() == rows;
    until("few files of both, with all rows", || is_small(&folder, 48) && is_small(&dead, 24));
    assert_eq!(live_rows(&dead), want);
    writer.stop(broker);
}

/// The end of a retention that takes everything (`expired` with a time that is now): all tests have a retention of 1 ms.
fn rows_that_are_younger_than_the_retention_stay(writer: SoleWriter) {
    let folder = with_small_files(&writer);
    let broker = writer.start(&[("lake.upkeep.interval.ms", "50"), ("lake.retention.ms", "3600000")]);
    until("upkeep was there and merged", || live(&folder).len() <= 8);
    assert_eq!(live_rows(&folder), expected(&[120]));
    assert_eq!(table(&folder).0.starts(), Default::default());
    writer.stop(broker);
}

/// `cleaner::clean_all` that does not ask `needed_by_lake`: older values of a key would never be in the table.
fn compaction_waits_for_the_lake(writer: SoleWriter) {
    // The lake cannot be written: a file stands in the way.
    std::fs::create_dir_all(writer.lake()).unwrap();
    std::fs::write(writer.lake().join("lipno"), b"in the way").unwrap();
    let broker = writer.start(&[("log.cleaner.backoff.ms", "20"), ("log.segment.bytes", "1048576")]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]).unwrap();
    let value = vec![b'x'; 500_000];
    for _ in 0..8 {
        let mut b = BatchBuilder::new(Codec::None);
        b.push(NewRecord { key: Some(b"k"), value: Some(&value), ..NewRecord::default() });
        c.produce("t", 0, b.finish().unwrap()).unwrap();
    }
    let whole_from = || broker.broker.replicas.local("t", 0).unwrap().whole_from();
    let mut looks = 0;
    until("it had time to go wrong", || {
        looks += 1;
        looks > 100
    });
    assert_eq!(whole_from(), 0, "nothing goes that the lake does not have");
    std::fs::remove_file(writer.lake().join("lipno")).unwrap();
    wait_committed(&broker, "t", &[8]);
    until("then it is compacted", || whole_from() > 0);
    let folder = writer.lake().join(location(&broker, "t"));
    until("every value is in the table", || live_rows(&folder).len() == 8);
    writer.stop(broker);
}

/// `sweep_and_merge` that does not ask `rebuild::needed`: a rebuild that goes on after a day would put files into the table that
/// are gone, and the log may have their rows no more.
fn what_a_stopped_rebuild_has_made_is_not_swept(writer: SoleWriter) {
    use tiering::iceberg::commit::{CommitBase, CommitInput, append};
    use tiering::iceberg::manifest::DataFile;
    use tiering::iceberg::metadata::TableMetadata;
    let folder = with_small_files(&writer);
    let root = writer.lake().canonicalize().unwrap();
    let uri = |path: &str| format!("file://{}/{path}", root.display());
    // A file as a rebuild writes it, and the table of its own that names it.
    let some = glob(&folder)[0].clone();
    let (name, _) = some.file_name().unwrap().to_str().unwrap().rsplit_once('-').unwrap();
    let made = some.with_file_name(format!("{name}-0badcafe.parquet"));
    std::fs::copy(&some, &made).unwrap();
    let orphan = some.with_file_name(format!("{name}-0badf00d.parquet"));
    std::fs::copy(&some, &orphan).unwrap();
    let broker = writer.start(&[]);
    // What no record names goes at a start, or by the sweep; both of these end below what is committed.
    let image = broker.broker.metadata.image();
    let (topic, place) = (image.topic("t").unwrap().id, location(&broker, "t"));
    let shadow = format!("{place}/rebuild/0badcafe");
    let path = made.canonicalize().unwrap().strip_prefix(&root).unwrap().to_str().unwrap().to_string();
    let bytes = std::fs::metadata(&made).unwrap().len() as i64;
    let table = TableMetadata::new("u", &uri(&shadow), 0, "t", &topic.to_string());
    let a = CommitInput {
        location: shadow.clone(),
        location_uri: uri(&shadow),
        version: 1,
        uuid: "0a1b2c3d-0000-4000-8000-000000000001".into(),
        snapshot_id: 1,
        files: vec![DataFile { path: uri(&path), rows: 5, bytes, ..DataFile::default() }],
        offsets: [(0, 5)].into(),
        ..CommitInput::default()
    };
    let built = append(&CommitBase { table, metadata_uri: None, manifests: vec![] }, &a).unwrap();
    let metadata = built.metadata.path.clone();
    for o in built.objects.into_iter().chain([built.metadata]) {
        let to = root.join(&o.path);
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        std::fs::write(to, &o.bytes).unwrap();
    }
    let start = Command::StartLakeRebuild { topic, location: shadow.clone(), format: "other".into() };
    let step = Command::CommitLakeRebuild {
        topic,
        location: shadow,
        base: 0,
        metadata: metadata.clone(),
        partition: 0,
        to: 5,
        from_log: Some(0),
        more: vec![],
    };
    for command in [start, step] {
        assert!(matches!(writer.rt.block_on(broker.broker.metadata.propose(command)), Ok(Outcome::Done)));
    }
    writer.stop(broker);
    let broker = writer.start(&[("lake.upkeep.interval.ms", "50"), ("lake.orphan.age.ms", "1")]);
    until("the sweep was there", || !orphan.exists());
    assert!(made.exists() && root.join(metadata).exists(), "a rebuild that goes on needs them");
    writer.stop(broker);
}

/// `sweep_and_merge` that leaves the table of dead letters out: what its merges replace would stay for ever.
fn replaced_files_of_dead_letters_are_swept(writer: SoleWriter) {
    let more = [
        ("lake.upkeep.interval.ms", "200"),
        ("lake.orphan.age.ms", "1"),
        ("lake.snapshots.min", "1"),
        ("lake.snapshot.retention.ms", "0"),
        ("lake.snapshot.hourly.days", "0"),
    ];
    let broker = writer.start(&more);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[("lake.bad.records", "dlq")]).unwrap();
    for n in 0..16 {
        let mut b = BatchBuilder::new(Codec::None);
        for value in [r#"{"n":1}"#, "broken", r#"{"n":2}"#] {
            b.push(NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() });
        }
        c.produce("t", 0, b.finish().unwrap()).unwrap();
        wait_committed(&broker, "t", &[n * 3 + 3]);
    }
    let image = broker.broker.metadata.image();
    let table = &image.lake[&image.topic("t").unwrap().id];
    let dead = writer.lake().join(&table.dead_letters.as_ref().unwrap().location);
    until("they are merged, and nothing else is left", || {
        let files = live(&dead).len();
        files <= 8 && files == glob(&dead).len()
    });
    assert_eq!(live_rows(&dead).len(), 16);
    writer.stop(broker);
}

fn the_table_of_a_deleted_topic_keeps_its_columns_as_they_are(writer: SoleWriter) {
    use metadata::{LakeRole, NewLakeColumn};
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[]).unwrap();
    let mut b = BatchBuilder::new(Codec::None);
    b.push(NewRecord { value: Some(br#"{"amount":"12.50"}"#), ..NewRecord::default() });
    c.produce("t", 0, b.finish().unwrap()).unwrap();
    wait_committed(&broker, "t", &[1]);
    let topic = broker.broker.metadata.image().topic("t").unwrap().id;
    // `lake.columns=amount double, *` has just made this column, and a large table is still being filled when the topic goes.
    let column = NewLakeColumn {
        name: "amount__2".into(),
        path: vec!["amount".into()],
        kind: "double".into(),
        role: Some(LakeRole::Plain),
        after: Some(100),
        takes_name: true,
        late: false,
        ..NewLakeColumn::default()
    };
    let add = Command::AddLakeColumns {
        sorts: Vec::new(),
        topic,
        have: 1,
        columns: vec![column],
        passed: vec![],
        left_out: vec![],
        knows_passed: false,
    };
    assert!(matches!(writer.rt.block_on(broker.broker.metadata.propose(add)), Ok(Outcome::Done)));
    c.delete_topic("t").unwrap();
    until("its log is gone", || broker.broker.metadata.image().closed.is_empty());
    writer.stop(broker);
    let broker = writer.start(&[("lake.upkeep.interval.ms", "50")]);
    let mut looks = 0;
    until("it had time to go wrong", || {
        looks += 1;
        looks > 400
    });
    let image = broker.broker.metadata.image();
    let amount = image.lake[&topic].columns.iter().find(|c| c.name == "amount").unwrap();
    assert_eq!(amount.kind, "string", "nobody knows any more that it was to be converted");
    writer.stop(broker);
}

/// One look makes 16 attempts, and a large table has more files than that which cannot be merged.
fn files_behind_many_that_cannot_be_merged_are_merged(writer: SoleWriter) {
    let folder = with_small_files(&writer);
    let files = glob(&folder.canonicalize().unwrap());
    for path in &files[..16] {
        let bytes = std::fs::metadata(path).unwrap().len();
        std::fs::write(path, vec![0u8; bytes as usize]).unwrap();
    }
    let broker = writer.start(&[("lake.upkeep.interval.ms", "50")]);
    until("the last eight are one", || live(&folder).len() == 17);
    assert_eq!(live(&folder)[..16], files[..16], "the others stay");
    writer.stop(broker);
}

/// A sweep has to list every object and to read every snapshot; merges and retention need only the newest one.
fn a_table_that_cannot_be_swept_is_merged(writer: SoleWriter) {
    let folder = with_small_files(&writer);
    let list = table(&folder).0.snapshots[5].manifest_list.clone();
    std::fs::remove_file(list.strip_prefix("file://").unwrap()).unwrap();
    let broker = writer.start(&[("lake.upkeep.interval.ms", "50"), ("lake.orphan.age.ms", "1")]);
    until("small files are merged", || live(&folder).len() <= 8);
    assert_eq!(live_rows(&folder), expected(&[120]));
    writer.stop(broker);
}

fn a_table_whose_version_hint_cannot_be_read_is_merged(writer: SoleWriter) {
    let folder = with_small_files(&writer);
    let hint = folder.join("metadata/version-hint.text");
    std::fs::write(&hint, [b'x'; 100]).unwrap();
    let broker = writer.start(&[("lake.upkeep.interval.ms", "50")]);
    until("a commit replaces the hint", || std::fs::read(&hint).is_ok_and(|h| h.len() < 100));
    until("small files are merged", || live(&folder).len() <= 8);
    writer.stop(broker);
}

fn the_version_hint_of_dead_letters_catches_up(writer: SoleWriter) {
    let broker = writer.start(&[]);
    let mut c = Client::connect(broker.addresses[0]);
    c.create_topic("t", 1, &[("lake.bad.records", "dlq")]).unwrap();
    let mut b = BatchBuilder::new(Codec::None);
    for value in [r#"{"n":1}"#, "broken", r#"{"n":2}"#] {
        b.push(NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() });
    }
    c.produce("t", 0, b.finish().unwrap()).unwrap();
    wait_committed(&broker, "t", &[3]);
    let image = broker.broker.metadata.image();
    let table = &image.lake[&image.topic("t").unwrap().id];
    let dead = writer.lake().join(&table.dead_letters.as_ref().unwrap().location);
    let hint = dead.join("metadata/version-hint.text");
    until("the commit is copied", || hint.exists());
    writer.stop(broker);
    // As after a kill between the commit and its copy.
    std::fs::remove_file(&hint).unwrap();
    let broker = writer.start(&[("lake.upkeep.interval.ms", "50")]);
    until("the hint is back", || hint.exists());
    assert_eq!(live_rows(&dead).len(), 1);
    writer.stop(broker);
}

in_every_way! {
    what_nothing_refers_to_goes_and_rows_stay,
    small_files_become_large_ones_and_old_rows_go,
    every_row_is_there_once_after_every_kind_of_upkeep_and_no_other_file_is,
    a_topic_takes_its_last_rows_into_the_table_that_stays,
    a_deleted_topics_table_stays_under_another_name_or_goes,
    a_full_disk_makes_retention_go_on_without_the_lake,
    a_merge_that_loses_every_race_leaves_the_table_alone_and_is_done_later,
    a_full_disk_stops_merges_and_not_the_end_of_old_rows,
    small_files_of_dead_letters_become_large_ones,
    rows_that_are_younger_than_the_retention_stay,
    compaction_waits_for_the_lake,
    what_a_stopped_rebuild_has_made_is_not_swept,
    replaced_files_of_dead_letters_are_swept,
    the_table_of_a_deleted_topic_keeps_its_columns_as_they_are,
    files_behind_many_that_cannot_be_merged_are_merged,
    a_table_that_cannot_be_swept_is_merged,
    a_table_whose_version_hint_cannot_be_read_is_merged,
    the_version_hint_of_dead_letters_catches_up,
}
