//! Every limit of the broker in one place. Those that depend on the machine derive from RLIMIT_NOFILE and RAM.
//!
//! Used by all code that reads from the wire, the disk or a config. Relations between limits are checked at compile time. The few
//! that the state machines enforce themselves are in `rules::limits`.

use crate::open_files::files_max;
pub use protocol::primitive::{GROUP_ID_MAX, TOPIC_NAME_MAX, TRANSACTIONAL_ID_MAX};
use rules::limits::GROUP_RECORD_BYTES_MAX;
use rules::request_memory::ORDINARY_BYTES_MAX;

/// `socket.request.max.bytes`: largest frame of a Produce request.
pub const REQUEST_BYTES_MAX: usize = 100 * 1024 * 1024;
/// The largest value of that config, because a greater length could be the first bytes of a TLS record.
pub const REQUEST_BYTES_CEILING: usize = 0x1600_0000;
/// Largest frame of any other request.
pub const SMALL_REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Client id and tags before the request itself.
pub const HEADER_BYTES_MAX: usize = protocol::api::REQUEST_HEADER_BYTES_MAX;
/// A quarter of the memory is for requests that are being read or handled (`queued.max.request.bytes`).
pub const REQUEST_MEMORY_SHARE: usize = 4;
/// The reserve for small requests and responses: an extra quarter of the request memory, and at least the minimum below. Above
/// the reserve, connections keep no spare buffer. If one owner holds twice the reserve, or all together three times, a connection
/// that grows beyond `TINY_BYTES_MAX` is closed.
pub const REQUEST_RESERVE_SHARE: usize = 4;
pub const REQUEST_RESERVE_BYTES_MIN: usize = 32 * 1024 * 1024;
/// What a connection may always hold, and what it may hold outside its owner's share.
pub const TINY_BYTES_MAX: usize = 8 * 1024;
pub const SMALL_BYTES_MAX: usize = 256 * 1024;
/// A request up to this weight (`room::weight`), with a response up to this size, is handled at once on its network thread.
pub const LIGHT_BYTES_MAX: usize = 128 * 1024;
/// What one item of a request may take while it is handled and answered.
pub const ITEM_BYTES: usize = 320;
/// A connection yields to the others on its thread after requests of this total weight.
pub const TURN_BYTES: usize = 2 * 1024 * 1024;
/// Bytes of records that a network thread decompresses or compresses in one turn of a request.
pub const PRODUCE_EFFORT_BYTES: usize = 8 * 1024 * 1024;
/// The fixed effort of each batch, because its append is a system call. A turn therefore has at most 1,024 batches.
pub const BATCH_EFFORT_BYTES: usize = 8 * 1024;
/// Bytes of a connection's unsent responses and of its produce requests that wait for acks. Above it no request is read.
pub const UNSENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The same limit for responses on the heap, which excludes records in the log. Above it, a client that reads nothing is
/// disconnected after `FRAME_MS_MAX`.
pub const UNSENT_BYTES_IDLE: usize = 64 * 1024;
/// Produce requests of one connection that wait for their acks.
pub const PIPELINED_MAX: usize = 1024;
/// Bytes read from a socket at once.
pub const READ_CHUNK: usize = 64 * 1024;
/// A read buffer larger than this is given back when its connection is idle.
pub const READ_BUFFER_KEPT: usize = 2 * 1024 * 1024;
/// Items (topics, partitions, groups, ..) of one request.
pub const REQUEST_ITEMS_MAX: usize = 100_000;
/// Items of a Fetch request, which lists both wanted and forgotten partitions.
pub const FETCH_ITEMS_MAX: usize = 2 * REQUEST_ITEMS_MAX;
/// Partitions of one Produce request.
pub const PRODUCE_PARTITIONS_MAX: usize = 20_000;
/// Partitions that one CreateTopics or CreatePartitions may create, as in Kafka's controller.
pub const CREATED_PARTITIONS_MAX: usize = 10_000;
/// Topics that one Metadata request may create; the client asks again for the rest.
pub const AUTO_CREATED_TOPICS_MAX: usize = 100;
/// Records of one batch.
pub const RECORDS_MAX: i32 = 1_000_000;
/// `max.incremental.fetch.session.cache.slots`.
pub const FETCH_SESSIONS_MAX: usize = 1_000;
/// Partitions of all fetch sessions together.
pub const FETCH_SESSION_PARTITIONS_MAX: usize = 500_000;
/// All fetch sessions may take this share of the memory.
pub const FETCH_SESSION_MEMORY_SHARE: usize = 8;
/// A session has at most so many more partitions than the cluster: a client may name some that were just created or deleted.
pub const FETCH_SESSION_UNKNOWN_MAX: usize = 1_000;
/// A fetch waits no longer, whatever it asks for.
pub const FETCH_WAIT_MS_MAX: i64 = 10 * 60 * 1000;
/// Partitions of one topic.
pub const PARTITIONS_MAX: i32 = 20_000;
/// Partitions of the cluster.
pub const CLUSTER_PARTITIONS_MAX: usize = 200_000;
/// Transactional ids that the coordinator remembers.
pub const TRANSACTIONAL_IDS_MAX: usize = 1_000_000;
/// Transactional ids and the partitions of their transactions may take this share of the memory.
pub const TRANSACTION_MEMORY_SHARE: usize = 3;
/// Idempotent producers of all partitions may take this share.
pub const PRODUCER_MEMORY_SHARE: usize = 8;
/// Names and values of the configs of all topics, groups and brokers.
pub const CONFIG_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long a batch waits for its producer's previous transaction to end, as in Kafka, and how many batches may wait.
pub const TXN_PARK_MS: i64 = 100;
pub const TXN_PARKED_MAX: usize = 1_000;
/// The delay before a failed write of a marker or of a coordinator's record is retried.
pub const TXN_RETRY_MS: i64 = 500;
/// How long a coordinator waits for another broker, and a broker for a coordinator elsewhere.
pub const COORDINATOR_CALL_MS: u64 = 15_000;
/// The size of the names and metadata of one member's protocols.
pub const MEMBER_METADATA_MAX: usize = 256 * 1024;
pub const MEMBER_PROTOCOLS_MAX: usize = 64;
/// One member's assignment.
pub const ASSIGNMENT_BYTES_MAX: usize = 256 * 1024;
/// The name of a static member.
pub const INSTANCE_ID_MAX: usize = 249;
/// A member id. Clients of the consumer protocol choose their own, a uuid.
pub const MEMBER_ID_MAX: usize = 8 * 1024;
/// All groups, with their members and offsets, may take this share of the memory.
pub const GROUP_MEMORY_SHARE: usize = 5;
/// The records of one commit of offsets.
pub const COMMIT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Any response, without the records of a fetch.
pub const ANSWER_BYTES_MAX: usize = 100 * 1024 * 1024;
/// A line of a client's text in a log or an error message.
pub const LOGGED_TEXT_MAX: usize = 256;
/// Lines about refused and broken connections.
pub const LOGGED_LINES_PER_SECOND: u32 = 10;
/// New connections (`max.connection.creation.rate`); those above it are delayed, not refused.
pub const CONNECTIONS_PER_SECOND_MAX: u32 = 500;
/// The time for the TLS handshake and the login of a connection, together.
pub const STRANGER_MS_MAX: i64 = 10 * 1000;
/// A connection that is silent for this long is closed (`connections.max.idle.ms`).
pub const IDLE_MS_MAX: i64 = 10 * 60 * 1000;
/// A frame that has begun is complete within this time, or at least so many bytes of it arrive in each such time
/// (`socket.request.timeout.ms`, `socket.request.min.bytes.per.second`).
pub const FRAME_MS_MAX: i64 = 30 * 1000;
pub const FRAME_BYTES_PER_SECOND_MIN: u64 = 1024;
/// The socket's send buffer (`socket.send.buffer.bytes`). The kernel would grow it to some megabytes, which no longer fit the CPU
/// cache when the client reads them. At this size sending costs half as much.
pub const SEND_BUFFER_BYTES: usize = 450 * 1024;
/// Connections of the HTTP listener if the process may open enough files, and how long one of them may be silent.
pub const HTTP_CONNECTIONS_MAX: usize = 256;
pub const HTTP_SILENCE_MS_MAX: u64 = 30 * 1000;
/// Target and headers of an HTTP request, and the parameters in its query.
pub const HTTP_HEAD_BYTES_MAX: usize = 64 * 1024;
pub const HTTP_PARAMETERS_MAX: usize = 100;
/// The body of an HTTP request. A scan report has some kilobytes; a commit, which is refused anyway, is read no further.
pub const HTTP_BODY_BYTES_MAX: usize = 1024 * 1024;
/// The body of a request to the console's interface, which may be a message to send.
pub const CONSOLE_BODY_BYTES_MAX: usize = 128 * 1024;
/// The memory of a Kafka request that the console makes, with its response.
pub const CONSOLE_REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The body of one HTTP response, and all unsent ones together. /metrics leaves series out to stay below the limit.
pub const HTTP_ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;
pub const HTTP_UNSENT_BYTES_MAX: usize = 2 * HTTP_ANSWER_BYTES_MAX;
pub const METRICS_BYTES_MAX: usize = HTTP_ANSWER_BYTES_MAX - 1024 * 1024;
/// Requests to verify a table that run or wait, and as many to rebuild one.
pub const HTTP_JOBS_MAX: usize = 32;
/// An HTTP request that waits for the lake's store gets a 503 after this time.
pub const HTTP_ANSWER_MS_MAX: u64 = 25 * 1000;
/// Largest buffer that may be asked for a socket.
pub const SOCKET_BUFFER_BYTES_MAX: i64 = 1 << 30;
/// A produce request waits this long for its partition's first segment.
pub const FIRST_SEGMENT_MS_MAX: i64 = 30 * 1000;
/// The time that a connection which closes because of an error has to send its earlier responses.
pub const CLOSE_MS_MAX: i64 = 10 * 1000;
/// How long the client's last bytes are thrown away, so that closing does not reset what it has yet to read.
pub const LINGER_MS: i64 = 1000;
/// The longest configurable interval. Longer ones would overflow the clock, and never end in practice.
pub const INTERVAL_MS_MAX: i64 = 1 << 40;
/// Rows of a sample (`lake.verify.sample.rows`). Checking more is a full verification, which has its own command.
pub const SAMPLE_ROWS_MAX: u64 = 100_000_000;
/// The longest that a deletion waits for the topic's last rows to reach its table.
pub const LAST_ROWS_MS_MAX: u64 = 10 * 1000;
/// A stop waits this long for the lake's jobs, which end at their next step; one that does not is repeated after the start.
pub const LAKE_STOP_MS_MAX: u64 = 2 * 1000;
/// A stop waits this long for requests in flight and for clients that read their last responses. Docker kills after 10 s, and
/// checkpoints come after this.
pub const DRAIN_MS_MAX: u64 = 4 * 1000;
/// The part of `DRAIN_MS_MAX` for which a broker of a cluster waits for others to take over its partitions.
pub const RETIRE_MS_MAX: u64 = 1500;

const _: () = assert!(SMALL_REQUEST_BYTES_MAX < REQUEST_BYTES_MAX);
const _: () = assert!(REQUEST_BYTES_MAX <= REQUEST_BYTES_CEILING);
// The first bytes of other protocols (TLS, "GET ", "HEAD", "POST", "PUT ", "SSH-"), read as a length, exceed any frame.
const _: () = assert!(REQUEST_BYTES_CEILING <= 0x1603_0000 && REQUEST_BYTES_CEILING < 0x4745_5420);
const _: () = assert!(HEADER_BYTES_MAX < READ_CHUNK && READ_CHUNK <= READ_BUFFER_KEPT);
const _: () = assert!(UNSENT_BYTES_IDLE <= READ_CHUNK && READ_CHUNK < UNSENT_BYTES_MAX);
const _: () = assert!(2 * LIGHT_BYTES_MAX <= SMALL_BYTES_MAX && SMALL_BYTES_MAX < ORDINARY_BYTES_MAX);
// A response repeats the client's names, in which each byte that is not UTF-8 becomes three.
const _: () =
    assert!(3 * SMALL_REQUEST_BYTES_MAX < ANSWER_BYTES_MAX && GROUP_RECORD_BYTES_MAX < ANSWER_BYTES_MAX);
const _: () = assert!(PRODUCE_PARTITIONS_MAX <= REQUEST_ITEMS_MAX);
const _: () = assert!(REQUEST_ITEMS_MAX <= FETCH_SESSION_PARTITIONS_MAX);
const _: () = assert!(AUTO_CREATED_TOPICS_MAX < CREATED_PARTITIONS_MAX);
const _: () = assert!(CREATED_PARTITIONS_MAX <= PARTITIONS_MAX as usize);
const _: () = assert!(PARTITIONS_MAX as usize <= CLUSTER_PARTITIONS_MAX);
const _: () =
    assert!(MEMBER_METADATA_MAX < GROUP_RECORD_BYTES_MAX && ASSIGNMENT_BYTES_MAX < GROUP_RECORD_BYTES_MAX);
const _: () = assert!(MEMBER_METADATA_MAX < SMALL_REQUEST_BYTES_MAX);
// Member ids are made of a client's name and a uuid, and must still fit a string of the protocol. A byte that is
// not UTF-8 becomes three.
const _: () = assert!(3 * HEADER_BYTES_MAX + 64 < i16::MAX as usize);
const _: () = assert!(GROUP_ID_MAX + 64 < i16::MAX as usize);
const _: () = assert!(FRAME_MS_MAX < IDLE_MS_MAX && FETCH_WAIT_MS_MAX <= IDLE_MS_MAX);
const _: () = assert!(HTTP_ANSWER_MS_MAX < HTTP_SILENCE_MS_MAX);
const _: () = assert!(RETIRE_MS_MAX + (LINGER_MS as u64) < DRAIN_MS_MAX);
const _: () = assert!(LINGER_MS < CLOSE_MS_MAX && (LINGER_MS as u64) < DRAIN_MS_MAX);

/// Connections in all and from one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    pub total: usize,
    pub per_ip: usize,
}

/// Half of the files that the process may open are for connections; one address may hold half of those.
pub fn connection_limits(files_max: u64) -> ConnectionLimits {
    let total = usize::try_from(files_max / 2).unwrap_or(usize::MAX).clamp(64, 1_000_000);
    ConnectionLimits { total, per_ip: total / 2 }
}

/// The HTTP listener gets a sixteenth of the files, so that many HTTP connections take none from Kafka's clients.
pub fn http_connections() -> usize {
    usize::try_from(files_max() / 16).unwrap_or(usize::MAX).clamp(64, HTTP_CONNECTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_follow_the_machine() {
        assert_eq!(connection_limits(20_000), ConnectionLimits { total: 10_000, per_ip: 5_000 });
        assert_eq!(connection_limits(10).total, 64);
    }
}
