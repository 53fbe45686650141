//! The table of metrics: name, kind, labels and meaning of each.
//!
//! Invariant: each metric is defined once, here. /metrics, its help texts and docs/reference/metrics.md are generated from the
//! table, and `http_test` compares a running broker's page with it. Names follow Prometheus' rules: base units, `_total` for
//! counters.

use metrics::{Counter, Gauge, Label, counter, describe_counter, describe_gauge, gauge};
use std::borrow::Cow;
use std::fmt::{Display, Write as _};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Kind {
    /// Prometheus' word for it.
    pub fn word(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

macro_rules! table {
    ($($id:ident: $kind:ident $name:literal [$($label:literal)*] $help:literal;)*) => {
        $(pub static $id: Metric = Metric { name: $name, kind: Kind::$kind, labels: &[$($label),*], help: $help };)*
        /// Every metric.
        pub static ALL: &[&Metric] = &[$(&$id),*];
    };
}

table! {
    CONNECTIONS: Gauge "lipno_connections" []
        "Open connections of Kafka clients";
    CONNECTIONS_REFUSED: Counter "lipno_connections_refused_total" []
        "Connections that were closed at once because a limit on connections was reached";
    REQUEST_MEMORY_WAITS: Counter "lipno_request_memory_waits_total" []
        "Large requests that waited, because their client or all clients held their share of queued.max.request.bytes";
    REQUEST_MEMORY_CUT_OFF: Counter "lipno_request_memory_cut_off_total" []
        "Connections that were closed because they held too much of queued.max.request.bytes, or held it too long while others waited";
    QUOTA_WAITS: Counter "lipno_quota_wait_milliseconds_total" ["quota" "entity"]
        "Time for which connections were paused, or told to come again, because of a quota; the entity is the one that it was set for";
    STATE_REFUSED: Counter "lipno_state_refused_total" ["kind"]
        "Requests that were refused because the memory for groups, transactions or producers is full";
    HTTP_REFUSED: Counter "lipno_http_refused_total" ["limit"]
        "Times that the HTTP port closed a slow client because it had no free `connections`, answered 503 because a sender had its share of `requests`, `jobs` or unsent `answers`, or refused or cut something for its `size`";
    LOGINS: Counter "lipno_logins_total" ["listener" "result"]
        "SASL logins; the result is ok, failed, or renewed for a re-authentication";
    REQUEST_SECONDS: Histogram "lipno_request_seconds" ["api"]
        "Time from the arrival of a request to its response, by Kafka API";
    SYNC_ROUND_SECONDS: Histogram "lipno_sync_round_seconds" []
        "Duration of a sync of a log dir to disk; acks=all waits for one";
    FETCH_COLD: Counter "lipno_fetch_cold_total" []
        "Fetches whose records were not in memory and had to be read from disk";
    CONSUMER_LAG: Gauge "lipno_consumer_lag" ["group" "topic" "partition"]
        "Records between a group's committed offset, or a share group's oldest unfinished record, and the high watermark";
    BALANCER_MOVES: Counter "lipno_balancer_moves_total" ["goal"]
        "Moves that this broker has begun as the controller; the goal is racks, dead_broker, full_disk, traffic, bytes, count or taken_back";
    SHARE_SESSIONS: Gauge "lipno_share_sessions" []
        "Members of share groups that fetch from this broker";
    DEAD_LETTERS: Counter "lipno_dead_letters_total" ["topic"]
        "Letters that share groups have written to a dead-letter topic";
    DEAD_LETTERS_DROPPED: Counter "lipno_dead_letters_dropped_total" []
        "Waiting letters that a reset, a deletion or a change of their group's config has dropped; the log names the group";
    SHARE_MISSED: Counter "lipno_share_missed_offsets_total" []
        "Offsets that were deleted before a share group had finished them; the log names the group";
    TOPIC_BYTES_IN: Counter "lipno_topic_bytes_in_total" ["topic"]
        "Bytes of record batches produced to a topic";
    TOPIC_RECORDS_IN: Counter "lipno_topic_records_in_total" ["topic"]
        "Records produced to a topic";
    TOPIC_BYTES_OUT: Counter "lipno_topic_bytes_out_total" ["topic"]
        "Bytes of record batches fetched from a topic; each fetch counts";
    TOPIC_RECORDS_OUT: Counter "lipno_topic_records_out_total" ["topic"]
        "Records fetched from a topic; each fetch counts";
    LOG_SIZE: Gauge "lipno_log_size_bytes" ["topic" "partition"]
        "Size of a partition's log";
    LOG_DIR_SIZE: Gauge "lipno_log_dir_size_bytes" ["dir"]
        "Size of the file system of a log dir, without what is kept for root";
    LOG_DIR_FREE: Gauge "lipno_log_dir_free_bytes" ["dir"]
        "Free space on the file system of a log dir";
    LOG_DIR_FULL: Gauge "lipno_log_dir_full" ["dir"]
        "1 from a write that found no space until the disk has had room for a while";
    LOG_DIR_SLOW: Gauge "lipno_log_dir_slow" ["dir"]
        "1 from a sync that took log.dir.slow.sync.ms until the disk has been fast for a while";
    LOG_DAMAGE: Counter "lipno_log_damage_total" ["remedy"]
        "Damaged ranges of logs: `mended` with another replica's batches, `copied` with the whole log, `released` to the table, or `lost`";
    TROUBLES: Gauge "lipno_troubles" ["kind"]
        "Partitions, tables, disks, links or clocks of this broker that `lipno cluster status` complains of";
    BROKER_INFO: Gauge "lipno_broker_info" ["cluster_id" "node_id" "rack"]
        "Always 1; the labels say who this broker is";
    CLOCK: Gauge "lipno_clock_seconds" []
        "This broker's wall clock, since 1970";
    PARTITIONS_UNDER_REPLICATED: Gauge "lipno_partitions_under_replicated" []
        "Partitions of the cluster with a replica that is not in sync; every broker reports all";
    PARTITIONS_UNDER_MIN_ISR: Gauge "lipno_partitions_under_min_isr" []
        "Partitions of the cluster with fewer live replicas in sync than acks=all needs; every broker reports all";
    PARTITIONS_OFFLINE: Gauge "lipno_partitions_offline" []
        "Partitions of the cluster without a leader; every broker reports all";
    PARTITIONS_MOVING: Gauge "lipno_partitions_moving" []
        "Partitions of the cluster whose replicas are being moved or added; every broker reports all";
    PARTITIONS_LED: Gauge "lipno_partitions_led" []
        "Partitions that this broker leads";
    REPLICAS_OFFLINE: Gauge "lipno_replicas_offline" []
        "Replicas on this broker whose log has failed";
    FOLLOWER_LAG: Gauge "lipno_follower_lag" ["topic" "partition" "follower"]
        "Records of a partition that this broker leads which a follower has not confirmed as synced";
    RACK_BYTES: Counter "lipno_rack_bytes_total" ["traffic" "rack"]
        "Bytes of record batches that this broker got by `replication`, or sent to a consumer's `fetch`; the other end's rack is the `same`, an `other`, or `unknown`";
    ISR_SHRINKS: Counter "lipno_isr_shrinks_total" []
        "Replicas that left the in-sync replicas of partitions that this broker leads";
    ISR_EXPANDS: Counter "lipno_isr_expands_total" []
        "Replicas that joined the in-sync replicas of partitions that this broker leads";
    ELECTIONS: Counter "lipno_leader_elections_total" []
        "Times that this broker became the leader of a partition in a cluster";
    UNCLEAN_ELECTIONS: Counter "lipno_unclean_leader_elections_total" []
        "Partitions whose leader this broker became although it may lack acknowledged records";
    CONTROLLER: Gauge "lipno_controller" []
        "1 on the broker that leads the metadata quorum, 0 on the others";
    BROKERS_LIVE: Gauge "lipno_brokers_live" []
        "Brokers of the cluster that serve";
    BROKERS_MISSING: Gauge "lipno_brokers_missing" []
        "Brokers of the cluster that are stopped, starting or not heard";
    METADATA_QUORUM: Gauge "lipno_metadata_quorum" []
        "1 while this broker is in contact with the leader of the metadata quorum, 0 while its metadata may be old";
    VOTERS: Gauge "lipno_voters" []
        "Brokers that vote on the metadata; a majority of them is needed";
    VOTERS_HEARD: Gauge "lipno_voters_heard" []
        "Voters of the metadata quorum that this broker hears, itself included";
    METADATA_TERM: Gauge "lipno_metadata_term" []
        "Raft's term; it grows with each election of a controller";
    METADATA_VERSION: Gauge "lipno_metadata_version" []
        "Changes of the metadata that this broker has applied";
    METADATA_CHECKSUM: Gauge "lipno_metadata_checksum" []
        "Checksum of the metadata; brokers at the same version have the same, and a single broker has 0";
    LAKE_LAG: Gauge "lipno_lake_lag" ["topic" "partition"]
        "Records below the high watermark that are not in the topic's table yet";
    LAKE_ERRORS: Counter "lipno_lake_errors_total" []
        "Failures while writing to the lake; each write is retried";
    LAKE_ROWS: Counter "lipno_lake_rows_total" ["topic"]
        "Rows committed to a topic's table";
    LAKE_FILES: Counter "lipno_lake_files_total" ["topic"]
        "Data files committed to a topic's table";
    LAKE_COMMIT_SECONDS: Histogram "lipno_lake_commit_seconds" []
        "Time from the choice of a range of records to its commit in the table";
    LAKE_REQUESTS: Counter "lipno_lake_requests_total" ["job" "kind"]
        "Requests that a job of this broker has sent to the lake's bucket; the kind is `put`, `list`, `get` (with HEAD) or `delete`";
    LAKE_REQUEST_BYTES: Counter "lipno_lake_request_bytes_total" ["job" "direction"]
        "Bytes that a job of this broker has `sent` to the lake's bucket, or `received` from it";
    LAKE_CPU: Counter "lipno_lake_cpu_seconds_total" ["job"]
        "CPU time of a job of the lake, without that of its network connections and its syncs";
    LAKE_LIVE_LOADS: Counter "lipno_lake_live_loads_total" ["result"]
        "Loads of live tables that this broker was asked for; the result is ok or failed";
    LAKE_LIVE_SECONDS: Histogram "lipno_lake_live_load_seconds" []
        "Time from a request to load a live table to its answer";
    LAKE_LIVE_OBJECTS: Counter "lipno_lake_live_objects_total" []
        "Objects that this broker wrote for live tables; in S3, each is a PUT request";
    LAKE_LIVE_BYTES: Counter "lipno_lake_live_bytes_total" []
        "Bytes that this broker wrote for live tables";
    LAKE_PUBLISH_LAG: Gauge "lipno_lake_publish_lag_seconds" ["catalog"]
        "Age of the oldest commit of this broker's tables that `glue` or the `rest` catalog lacks; 0 without such a catalog";
    LAKE_LATEST_LAG: Gauge "lipno_lake_latest_lag_seconds" ["topic"]
        "For how long a state table that this broker keeps has lacked a commit of its topic's table";
    LAKE_LATEST_WARNINGS: Gauge "lipno_lake_latest_warnings" ["topic"]
        "Reasons why a state table that this broker keeps is likely to differ from its source; `lipno lake status` has their cures";
    COLD_READ_BYTES: Counter "lipno_cold_read_bytes_total" []
        "Bytes of record batches that this broker made from tables for consumers";
    COLD_READ_ERRORS: Counter "lipno_cold_read_errors_total" []
        "Failed reads of cold records from tables; each is retried while a consumer waits for it";
    COLD_READ_WAIT: Gauge "lipno_cold_read_wait_seconds" []
        "Age of the oldest unfinished read of cold records that a consumer waits for";
    COLD_READS_THROTTLED: Gauge "lipno_cold_reads_throttled" []
        "Reads from tables that wait because of remote.log.manager.fetch.max.bytes.per.second";
    COLD_CACHE_BYTES: Gauge "lipno_cold_cache_bytes" []
        "Memory of record batches that were read from tables for consumers, up to lake.read.cache.bytes";
    COLD_DISK_BYTES: Gauge "lipno_cold_disk_bytes" []
        "Bytes that this broker's replicas of cold topics have on disk";
    COLD_UNSAVED_BYTES: Gauge "lipno_cold_unsaved_bytes" []
        "Bytes of cold topics on this broker that no save in the lake covers yet: they cannot leave the disk, and a restore would lose them";
    UNARRANGED_BYTES: Gauge "lipno_lake_unarranged_bytes" []
        "Bytes of data files that wait to be partitioned and sorted, in the tables that this broker owns";
    ARRANGING_WAITS: Gauge "lipno_lake_arranging_stalled_tables" []
        "Tables of this broker whose rows cannot be partitioned and sorted now; lipno lake status says why";
    SAVE_AGE: Gauge "lipno_save_age_seconds" []
        "Time since the cluster's metadata was last saved in the lake; 0 without saves";
    SQL_UP: Gauge "lipno_sql_up" []
        "1 while this broker's lipno-sql serves, 0 if it should and does not; absent if the broker runs none";
    SQL_RESTARTS: Counter "lipno_sql_restarts_total" []
        "Times that this broker's lipno-sql has ended by itself or was killed";
    SQL_FAILING: Gauge "lipno_sql_failing_tables" []
        "Scheduled tables of the cluster whose last run has failed, as this broker's lipno-sql knows";
    IMPORT_FILES: Gauge "lipno_import_files" ["import" "state"]
        "Files of an import that are `loaded`, `waiting` to be loaded, or `refused` because they are bad or have changed; only on the broker that runs the imports";
    IMPORT_RECORDS: Counter "lipno_import_records_total" ["import"]
        "Records that this broker has loaded for an import";
    IMPORT_FAILING: Gauge "lipno_import_failing" ["import"]
        "1 while an import cannot read its source or write its topic";
    MIRROR_LAG: Gauge "lipno_mirror_lag_offsets" ["mirror" "topic"]
        "Offsets that the source has and this broker's partitions of the topic lack; absent while that is unknown";
    MIRROR_LAG_SECONDS: Gauge "lipno_mirror_lag_seconds" ["mirror" "topic"]
        "For how long the oldest record that this broker has not copied has waited, at most; absent while that is unknown";
    MIRROR_FAILING: Gauge "lipno_mirror_failing" ["mirror" "topic"]
        "1 while a topic is stopped, or this broker cannot copy a partition of it";
    MIRROR_PAUSED: Gauge "lipno_mirror_paused" ["mirror" "topic"]
        "1 while a topic's mirror is paused; the same on all brokers";
    MIRROR_MISSED: Counter "lipno_mirror_missed_offsets_total" ["mirror" "topic"]
        "Offsets that the source deleted before they were copied; the same on all brokers";
    LAKE_FOREIGN_COMMITS: Counter "lipno_lake_foreign_commits_total" []
        "Commits that somebody made through Glue or the REST catalog, and that this broker has undone";
    LAKE_KEYS: Counter "lipno_lake_vended_keys_total" ["result"]
        "Temporary S3 credentials for single tables that this broker has asked STS for; the result is ok or failed";
    LAKE_COLUMNS: Gauge "lipno_lake_columns" ["topic"]
        "Typed columns of a topic's table";
    LAKE_COLUMNS_INCOMPLETE: Gauge "lipno_lake_columns_incomplete" ["topic"]
        "Columns of a topic's table in which older rows still lack values";
    LAKE_KEYS_WITHOUT_COLUMN: Gauge "lipno_lake_keys_without_column" ["topic"]
        "Fields of a topic's records that got no column because of lake.columns.max";
    LAKE_COMPACTED_FILES: Counter "lipno_lake_compacted_files_total" []
        "Data files that were merged into larger ones";
    LAKE_EXPIRED_FILES: Counter "lipno_lake_expired_files_total" []
        "Data files removed from tables because of lake.retention.ms";
    LAKE_SWEPT_OBJECTS: Counter "lipno_lake_swept_objects_total" []
        "Files deleted from the lake because nothing referenced them";
    LAKE_SWEPT_BYTES: Counter "lipno_lake_swept_bytes_total" []
        "Bytes of files deleted from the lake because nothing referenced them";
    LAKE_SAMPLED_ROWS: Counter "lipno_lake_sampled_rows_total" []
        "Rows of tables that were compared with the log during maintenance";
    LAKE_SAMPLED_FAULTS: Gauge "lipno_lake_sampled_faults" []
        "Rows since the start that were missing, duplicated or different when maintenance compared tables with the log; anything but 0 is a defect";
    ACL_DENIALS: Counter "lipno_acl_denials_total" []
        "Times that ACLs refused a right, or would have in a dry run; the audit log says which and to whom";
    METADATA_AGE: Gauge "lipno_metadata_age_seconds" []
        "Time since this broker last heard the controller; its users and ACLs may be as old";
    TLS_EXPIRY: Gauge "lipno_tls_expiry_seconds" ["listener"]
        "Time until the listener's certificate expires";
    TLS_RELOAD_FAILED: Gauge "lipno_tls_reload_failed" ["listener"]
        "1 while changed files of certificates cannot be used, so that the old ones stay; the log says why";
    TLS_RELOADS: Counter "lipno_tls_reloads_total" ["listener"]
        "Times that changed files of certificates were taken into use";
    TLS_HANDSHAKES_FAILED: Counter "lipno_tls_handshakes_failed_total" ["listener"]
        "TLS handshakes of clients that failed";
    AUDIT_EVENTS: Counter "lipno_audit_events_total" []
        "Events of the audit log";
    AUDIT_DROPPED: Counter "lipno_audit_dropped_total" ["place"]
        "Events that are missing in the audit log's `file` or in its `topic`, or that both only count, because their sender had used up its `share` or the `queue` was full";
    AUDIT_USES: Counter "lipno_audit_crowded_uses_total" ["fate"]
        "First reads and writes of a topic while their sender's share of the audit log or its queue was full: their audit row was `shortened`, or they were `refused`";
}

/// Escapes a label's value for use between quotes.
fn escaped(value: &str) -> Cow<'_, str> {
    if !value.contains(['\\', '"', '\n']) {
        return Cow::Borrowed(value);
    }
    Cow::Owned(value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

impl Metric {
    fn labels_of(&self, values: &[&str]) -> Vec<Label> {
        self.labels.iter().zip(values).map(|(name, value)| Label::new(*name, value.to_string())).collect()
    }

    /// The counter's handle, with a value for each label.
    pub fn counter(&'static self, values: &[&str]) -> Counter {
        counter!(self.name, self.labels_of(values))
    }

    /// The gauge's handle, with a value for each label.
    pub fn gauge(&'static self, values: &[&str]) -> Gauge {
        gauge!(self.name, self.labels_of(values))
    }

    /// Begins the metric's lines in Prometheus' text.
    pub fn begin(&self, out: &mut String) {
        // Writing to a String cannot fail.
        let _ = writeln!(out, "# HELP {0} {1}\n# TYPE {0} {2}", self.name, self.help, self.kind.word());
    }

    /// The labels as they appear between braces.
    pub fn pairs(&self, values: &[&str]) -> String {
        let pairs =
            self.labels.iter().zip(values).map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
        pairs.collect::<Vec<_>>().join(",")
    }

    /// Writes the header and the value of a metric without labels.
    pub fn single(&self, out: &mut String, n: impl Display) {
        self.begin(out);
        let _ = writeln!(out, "{} {n}", self.name);
    }

    /// One line, with a value for each label. It is left out of a full page, because clients choose how many series there are.
    pub fn line(&self, out: &mut String, values: &[&str], n: impl Display) {
        if out.len() < crate::limits::METRICS_BYTES_MAX {
            let _ = writeln!(out, "{}{{{}}} {n}", self.name, self.pairs(values));
        }
    }
}

/// Gives the recorder the help texts of what it renders.
pub fn describe() {
    for m in ALL {
        match m.kind {
            Kind::Counter => describe_counter!(m.name, m.help),
            Kind::Gauge => describe_gauge!(m.name, m.help),
            Kind::Histogram => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_can_be_a_label() {
        assert_eq!(
            CONSUMER_LAG.pairs(&["g", "plain.name-1", "0"]),
            "group=\"g\",topic=\"plain.name-1\",partition=\"0\""
        );
        assert_eq!(escaped("a\"b\\c\nd"), "a\\\"b\\\\c\\nd");
    }

    #[test]
    fn a_full_page_takes_no_more_series() {
        let (mut page, group) = (" ".repeat(crate::limits::METRICS_BYTES_MAX - 1), "g".repeat(4_096));
        (0..1_000).for_each(|_| CONSUMER_LAG.line(&mut page, &[&group, "t", "0"], 1));
        assert_eq!(page.trim_start().lines().count(), 1);
    }

    #[test]
    fn names_follow_prometheus_rules() {
        for m in ALL {
            assert_eq!(m.name.ends_with("_total"), m.kind == Kind::Counter, "{}", m.name);
            assert!(m.name.starts_with("lipno_") && !m.help.ends_with('.'), "{}", m.name);
        }
    }
}
