//! Measures the conversion of log to Parquet: `cargo run --release -p lipno-tiering --example convert [MB]
//! [raw|typed|raw+typed] [none|gzip|snappy|lz4|zstd] [FILE]`.
//!
//! Makes batches of JSON like flights (about 1,000 records of 300 bytes each), or of the lines of FILE, converts them on one
//! thread, and prints megabytes of log per second of CPU time, and how much smaller the files are.

use protocol::ids::{PartitionIndex, TopicId, TopicPartition, Uuid};
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::read::Chunk;
use tiering::columns::{Format, InMemoryColumnSource, RowShaper};
use tiering::pool::StopFlag;
use tiering::store::Store;
use tiering::write::convert::{AttemptedPaths, ConversionRange, convert};

const CARRIERS: [&str; 8] = ["UA", "B6", "EV", "DL", "AA", "MQ", "US", "WN"];
const AIRPORTS: [&str; 10] = ["EWR", "JFK", "LGA", "IAH", "MIA", "BQN", "ATL", "ORD", "FLL", "IAD"];
const BATCH_RECORDS: i64 = 1_000;
const CHUNK_BYTES: usize = 1 << 20;
const START_MS: i64 = 1_773_100_799_000;

type Failure = Box<dyn std::error::Error>;

/// A fixed generator of numbers, so that every run measures the same bytes.
struct Xorshift {
    state: u64,
}

impl Xorshift {
    fn new(seed: u64) -> Xorshift {
        Xorshift { state: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x1234_5678 }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        self.state % limit
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices.get(self.below(choices.len() as u64) as usize).copied().unwrap_or("")
    }
}

struct TextRecord {
    key: String,
    value: String,
}

/// A made-up flight as JSON, keyed by its carrier.
fn flight(seed: u64) -> TextRecord {
    let mut random = Xorshift::new(seed);
    let carrier = random.pick(&CARRIERS);
    let month = random.below(12) + 1;
    let day = random.below(28) + 1;
    let hour = random.below(24);
    let minute = random.below(60);

    let json = format!(
        "{{\"year\":2013,\"month\":{month},\"day\":{day},\"dep_time\":{}.0,\"sched_dep_time\":{},\
         \"dep_delay\":{}.0,\"arr_time\":{}.0,\"sched_arr_time\":{},\"arr_delay\":{}.0,\"carrier\":\"{carrier}\",\
         \"flight\":{},\"tailnum\":\"N{:05}\",\"origin\":\"{}\",\"dest\":\"{}\",\"air_time\":{}.0,\
         \"distance\":{},\"hour\":{hour},\"minute\":{minute},\"time_hour\":\"2013-{month:02}-{day:02}T{hour:02}:00:00Z\"}}",
        hour * 100 + minute,
        hour * 100 + random.below(60),
        random.below(120) as i64 - 20,
        random.below(2400),
        random.below(2400),
        random.below(150) as i64 - 40,
        random.below(6000),
        random.below(99_999),
        random.pick(&AIRPORTS[..3]),
        random.pick(&AIRPORTS),
        random.below(600),
        random.below(2500),
    );
    TextRecord { key: carrier.to_string(), value: json }
}

/// A partition's log in memory.
#[derive(Default)]
struct MemoryLog {
    /// The chunks as the log's reader gives them, by their first offset.
    chunks: BTreeMap<i64, Chunk>,
    end_offset: i64,
    /// The bytes of all keys and values, without compression.
    payload_bytes: usize,
}

impl MemoryLog {
    /// Makes batches until their keys and values have `payload_bytes`. The values are the lines of `sample`, or else flights.
    fn generate(payload_bytes: usize, codec: Codec, sample: &str) -> Result<MemoryLog, Failure> {
        let mut lines = sample.lines().cycle();
        let mut log = MemoryLog::default();
        while log.payload_bytes < payload_bytes {
            let base = log.end_offset;
            let mut bytes = Vec::new();
            while bytes.len() < CHUNK_BYTES {
                bytes.extend_from_slice(&log.next_batch(codec, &mut lines).finish()?);
            }
            log.chunks.insert(base, Chunk::new(bytes.into(), vec![(0, START_MS + base)]));
        }
        Ok(log)
    }

    fn next_batch<'a>(&mut self, codec: Codec, lines: &mut impl Iterator<Item = &'a str>) -> BatchBuilder {
        let mut batch = BatchBuilder::new(codec).placed(self.end_offset, 0);
        for offset in self.end_offset..self.end_offset + BATCH_RECORDS {
            let TextRecord { key, value } = match lines.next() {
                Some(line) => TextRecord { key: String::new(), value: line.to_string() },
                None => flight(offset as u64),
            };
            batch.push(NewRecord {
                timestamp: START_MS + offset / 20,
                key: Some(key.as_bytes()),
                value: Some(value.as_bytes()),
                headers: &[],
            });
            self.payload_bytes += key.len() + value.len();
        }
        self.end_offset += BATCH_RECORDS;
        batch
    }

    /// The rest of the chunk that holds the offset `from`.
    fn read(&self, from: i64) -> Option<Chunk> {
        let (_, chunk) = self.chunks.range(..=from).next_back()?;
        let mut position = 0;
        while let Some(header) = chunk.bytes.get(position..).and_then(BatchHeader::read) {
            if header.last_offset() >= from {
                return Some(Chunk::new(chunk.bytes.slice(position..), vec![(0, chunk.append_ms(position))]));
            }
            position += header.total_len()?;
        }
        None
    }
}

/// CPU time of all threads of this process, in user and kernel mode.
fn processor_seconds() -> std::io::Result<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    // After the name in brackets; fields 14 and 15 of the line, in hundredths of a second.
    let fields = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace();
    let ticks: u64 = fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
    Ok(ticks as f64 / 100.0)
}

fn parse_format(name: Option<&str>) -> Result<Format, Failure> {
    match name {
        None | Some("raw") => Ok(Format::raw()),
        Some("raw+typed") => Ok(Format::default()),
        Some("typed") => Ok(Format { raw: false, ..Format::default() }),
        Some(_) => Err("the format is raw, typed or raw+typed".into()),
    }
}

fn parse_codec(name: Option<&str>) -> Result<Codec, Failure> {
    match name {
        None | Some("none") => Ok(Codec::None),
        Some("gzip") => Ok(Codec::Gzip),
        Some("snappy") => Ok(Codec::Snappy),
        Some("lz4") => Ok(Codec::Lz4),
        Some("zstd") => Ok(Codec::Zstd),
        Some(_) => Err("the codec is none, gzip, snappy, lz4 or zstd".into()),
    }
}

struct Measurement {
    cpu_seconds: f64,
    files: usize,
    stored_bytes: u64,
}

/// Converts the whole log into files in a temporary folder.
fn measure(log: &MemoryLog, format: Format) -> Result<Measurement, Failure> {
    let format = Arc::new(format);
    let columns = InMemoryColumnSource::default();
    let dir = tempfile::tempdir()?;
    let store = Arc::new(Store::open(dir.path())?);
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let id = TopicPartition { topic: TopicId(Uuid([7; 16])), partition: PartitionIndex(0) };

    let mut offset = 0;
    let mut files = 0;
    let mut stored_bytes = 0;
    let seconds_before = processor_seconds()?;
    // A conversion ends early at a limit on its size, so the log may take several.
    while offset < log.end_offset {
        let range = ConversionRange {
            location: "bench/t".into(),
            id,
            base: offset,
            start: offset,
            to: log.end_offset,
            append_floor_ms: 0,
            random: 0,
        };
        let shaper = RowShaper::new(format.clone(), &columns);
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        let read = |from| Ok(log.read(from));
        let converted = runtime.block_on(convert(&range, shaper, read, &store, &attempts, &stop))?;

        offset = converted.end;
        files += converted.files.len();
        stored_bytes += converted.bytes;
    }
    Ok(Measurement { cpu_seconds: processor_seconds()? - seconds_before, files, stored_bytes })
}

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let megabytes: usize = arguments.next().map_or(Ok(400), |text| text.parse())?;
    let format = parse_format(arguments.next().as_deref())?;
    let codec = parse_codec(arguments.next().as_deref())?;
    let sample = arguments.next().map(std::fs::read_to_string).transpose()?.unwrap_or_default();

    let log = MemoryLog::generate(megabytes << 20, codec, &sample)?;
    let Measurement { cpu_seconds, files, stored_bytes } = measure(&log, format)?;

    let records = log.end_offset;
    let payload_mb = log.payload_bytes as f64 / 1e6;
    let log_mb = log.chunks.values().map(|chunk| chunk.bytes.len()).sum::<usize>() as f64 / 1e6;
    let speed = payload_mb / cpu_seconds;
    let size_ratio = stored_bytes as f64 / log.payload_bytes as f64;
    println!(
        "{payload_mb:.0} MB of keys and values ({log_mb:.0} MB of log), {records} records, \
         in {cpu_seconds:.2} s of one core: {speed:.0} MB/s; {files} files, {size_ratio:.3} of that size"
    );
    Ok(())
}
