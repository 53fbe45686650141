//! A broker with a lake of its own, and what its folder shows to a reader that knows nothing of the broker.

use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type};
use bytes::Bytes;
use lipno::run::Running;
use lipno_tests::broker::config;
use metadata::lake::owners;
use metadata::{Command, LakeSharing, MOVES_LEVEL, Outcome};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tiering::iceberg::manifest::{self, EntryStatus};
use tiering::iceberg::metadata::TableMetadata;
use tiering::{claim::claim, store::Store};
use tokio::runtime::Runtime;

pub use lipno_tests::wait::until;

/// A broker in this process with its own folder and a lake that commits often.
pub struct SoleWriter {
    pub rt: Runtime,
    pub dir: tempfile::TempDir,
    way: Way,
}

/// How a test's broker runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Way {
    Alone,
    /// Its lake is shared, so it must act as if other brokers wrote it, too.
    Shared,
    /// Before each start with maintenance, it is stopped a few times in the middle of that work.
    Interrupted,
}

/// Makes a test for each `Way` of each of these functions, which take a `SoleWriter`.
macro_rules! in_every_way {
    ($($name:ident,)*) => {$(
        mod $name {
            use crate::sole_writer::{SoleWriter, Way};

            #[test]
            fn alone() {
                super::$name(SoleWriter::of(Way::Alone));
            }

            #[test]
            fn shared() {
                super::$name(SoleWriter::of(Way::Shared));
            }

            #[test]
            fn interrupted() {
                super::$name(SoleWriter::of(Way::Interrupted));
            }
        }
    )*};
}
pub(crate) use in_every_way;

impl SoleWriter {
    pub fn new() -> SoleWriter {
        SoleWriter::of(Way::Alone)
    }

    pub fn of(way: Way) -> SoleWriter {
        SoleWriter { rt: Runtime::new().unwrap(), dir: tempfile::tempdir().unwrap(), way }
    }

    pub fn start(&self, more: &[(&str, &str)]) -> Running {
        let upkeep_ms =
            more.iter().find(|(key, _)| *key == "lake.upkeep.interval.ms").map(|(_, ms)| ms.parse().unwrap());
        for late_ms in [1, 4, 12].into_iter().filter(|_| self.way == Way::Interrupted && self.lake().exists())
        {
            let Some(ms): Option<u64> = upkeep_ms else { break };
            let broker = self.start_once(more);
            lipno_tests::harness::wait::pause(Duration::from_millis(ms + late_ms));
            self.stop(broker);
        }
        let broker = self.start_once(more);
        if self.way == Way::Shared {
            self.share(&broker);
        }
        broker
    }

    /// Does what a broker does when a second one joins it.
    fn share(&self, running: &Running) {
        let b = &running.broker;
        if b.metadata.image().shared_lake.is_none() {
            // As the sole writer does, unless the test has put something in the way.
            let store = Store::open(&self.lake()).unwrap().into();
            if self.rt.block_on(claim(&store, "lipno", &b.metadata.image().cluster_id, false)).is_err() {
                return;
            }
            let change = LakeSharing::Begin { namespace: "lipno".into(), now_ms: b.clock.now().wall_ms };
            let share = Command::ShareLake { id: b.me, epoch: b.epoch, uri: store.uri(""), change };
            for command in [Command::RaiseLevel { level: MOVES_LEVEL }, share] {
                assert_eq!(self.rt.block_on(b.metadata.propose(command)).unwrap(), Outcome::Done);
            }
        }
        until("it writes the shared lake", || owners::writes(&b.metadata.image(), b.me));
    }

    fn start_once(&self, more: &[(&str, &str)]) -> Running {
        let own = [
            ("lake.commit.interval.ms", "100"),
            // Nobody looks after the tables unless a test wants it.
            ("lake.upkeep.interval.ms", "3600000"),
            // Whatever else is on the disk of whoever runs this.
            ("lake.retention.hold.free.percent", "0"),
            ("lake.pause.free.percent", "0"),
            ("lake.shared", if self.way == Way::Shared { "true" } else { "false" }),
        ];
        let config = config(self.dir.path(), &[&own, more].concat());
        self.rt.block_on(lipno::run::start(config)).unwrap()
    }

    pub fn stop(&self, broker: Running) {
        self.rt.block_on(broker.stop());
    }

    pub fn lake(&self) -> PathBuf {
        self.dir.path().join("lake")
    }
}

pub fn batch(first: i64, n: i64, codec: Codec) -> Bytes {
    let mut b = BatchBuilder::new(codec);
    for i in first..first + n {
        b.push(NewRecord { timestamp: i, value: Some(format!("v{i}").as_bytes()), ..NewRecord::default() });
    }
    b.finish().unwrap()
}

/// `**/*.parquet` below a folder.
pub fn glob(folder: &Path) -> Vec<PathBuf> {
    let mut out = Vec::new();
    let Ok(entries) = std::fs::read_dir(folder) else { return out };
    for path in entries.map(|e| e.unwrap().path()) {
        if path.is_dir() {
            out.extend(glob(&path));
        } else if path.extension().is_some_and(|e| e == "parquet") {
            out.push(path);
        }
    }
    out.sort();
    out
}

/// Partition, offset and value.
pub type Row = (i32, i64, String);

/// Every row of all files below a folder, sorted.
pub fn rows(folder: &Path) -> Vec<Row> {
    try_rows(&glob(folder)).unwrap()
}

fn try_rows(files: &[PathBuf]) -> io::Result<Vec<Row>> {
    let mut out = Vec::new();
    for path in files {
        let file = File::open(path)?;
        for b in ParquetRecordBatchReaderBuilder::try_new(file).unwrap().build().unwrap() {
            let b = b.unwrap();
            let partition = b.column_by_name("kafka_partition").unwrap().as_primitive::<Int32Type>();
            let offset = b.column_by_name("kafka_offset").unwrap().as_primitive::<Int64Type>();
            let value = b.column_by_name("kafka_value").unwrap().as_binary::<i32>();
            for i in 0..b.num_rows() {
                let text = String::from_utf8_lossy(value.value(i)).into_owned();
                out.push((partition.value(i), offset.value(i), text));
            }
        }
    }
    out.sort();
    Ok(out)
}

/// Waits until the Raft record of the topic reaches these next offsets.
pub fn wait_committed(broker: &Running, topic: &str, ends: &[i64]) {
    let id = broker.broker.metadata.image().topic(topic).unwrap().id;
    until(&format!("{topic} committed up to {ends:?}"), || {
        let image = broker.broker.metadata.image();
        let Some(table) = image.lake.get(&id) else { return ends.iter().all(|e| *e == 0) };
        ends.iter().enumerate().all(|(i, e)| table.offsets.get(&(i as i32)).copied().unwrap_or(0) == *e)
    });
}

pub fn location(broker: &Running, topic: &str) -> String {
    let image = broker.broker.metadata.image();
    image.lake[&image.topic(topic).unwrap().id].location.clone()
}

/// Reads the table until nothing of it was swept in the meantime: its copy may be older than what the sweep went by, and
/// a reader may take longer than files stay. What is missing for good is a fault.
fn whole<T>(folder: &Path, read: impl Fn(TableMetadata, Vec<PathBuf>) -> io::Result<T>) -> T {
    let mut found = None;
    until(&format!("a whole version in {}", folder.display()), || {
        match try_table(folder).and_then(|(table, files)| read(table, files)) {
            Ok(t) => found = Some(t),
            Err(e) => assert_eq!(e.kind(), io::ErrorKind::NotFound, "{}: {e}", folder.display()),
        }
        found.is_some()
    });
    found.unwrap()
}

fn try_table(folder: &Path) -> io::Result<(TableMetadata, Vec<PathBuf>)> {
    let metadata = folder.join("metadata");
    let version = std::fs::read_to_string(metadata.join("version-hint.text"))?;
    let bytes = std::fs::read(metadata.join(format!("v{version}.metadata.json")))?;
    let table: TableMetadata = serde_json::from_slice(&bytes).unwrap();
    let read = |uri: &str| std::fs::read(uri.strip_prefix("file://").unwrap());
    let list = manifest::read_list(&read(&table.current_snapshot().unwrap().manifest_list)?).unwrap();
    let mut files = Vec::new();
    for m in &list {
        for e in manifest::read(&read(&m.path)?).unwrap().iter().filter(|e| e.status != EntryStatus::Deleted)
        {
            let path = PathBuf::from(e.file.path.strip_prefix("file://").unwrap());
            assert_eq!(std::fs::metadata(&path)?.len() as i64, e.file.bytes);
            files.push(path);
        }
    }
    files.sort();
    Ok((table, files))
}

/// The table that a reader without a catalog finds in a folder: its metadata and the data files that are live, all of
/// which are there.
pub fn table(folder: &Path) -> (TableMetadata, Vec<PathBuf>) {
    whole(folder, |table, files| Ok((table, files)))
}

/// The data files of the table.
pub fn live(folder: &Path) -> Vec<PathBuf> {
    table(folder).1
}

/// (partition, offset, value) of every row of the table, sorted.
pub fn live_rows(folder: &Path) -> Vec<Row> {
    whole(folder, |_, files| try_rows(&files))
}

/// The table names exactly the files that are there, and the offsets that Raft has.
pub fn assert_table_is(broker: &Running, topic: &str, folder: &Path) {
    let image = broker.broker.metadata.image();
    let record = &image.lake[&image.topic(topic).unwrap().id];
    // The copy comes after the commit.
    until("the newest version is copied", || {
        std::fs::read_to_string(folder.join("metadata/version-hint.text")).ok()
            == Some(record.version.to_string())
    });
    let (table, files) = table(folder);
    let real = folder.canonicalize().unwrap();
    assert_eq!(files, glob(&real));
    assert_eq!(table.offsets().unwrap(), record.offsets);
    assert_eq!(table.location, format!("file://{}", real.display()));
    let summary = &table.current_snapshot().unwrap().summary;
    assert_eq!(summary["total-records"], rows(folder).len().to_string());
    assert_eq!(summary["total-data-files"], files.len().to_string());
    let newest = real.parent().unwrap().parent().unwrap().join(&record.metadata);
    let bytes = std::fs::read(newest).unwrap();
    assert_eq!(serde_json::from_slice::<TableMetadata>(&bytes).unwrap(), table);
}

/// All rows of partitions with these ends, values as `batch` makes them.
pub fn expected(ends: &[i64]) -> Vec<Row> {
    let of = |(p, end): (usize, &i64)| (0..*end).map(move |o| (p as i32, o, format!("v{o}")));
    ends.iter().enumerate().flat_map(of).collect()
}

/// What the broker's HTTP listener says to a request.
pub fn ask(broker: &Running, method: &str, path: &str) -> String {
    let mut s = std::net::TcpStream::connect(broker.http).unwrap();
    let q = format!("{method} {path} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    std::io::Write::write_all(&mut s, q.as_bytes()).unwrap();
    std::io::read_to_string(s).unwrap()
}

/// `lipno lake verify` has nothing to say.
pub fn assert_proved(broker: &Running, topic: &str) {
    let answer = ask(broker, "GET", &format!("/lake/v1/topics/{topic}/verify"));
    assert!(answer.contains("\"ok\":true"), "{answer}");
}
