//! The metric series of things that come and go: topics, partitions, groups.
//!
//! They are computed at each scrape, so a deleted topic or group leaves no series and no state behind.
//!
//! Invariant: the lines of one metric are contiguous.
//!
//! Called by the HTTP listener.

use crate::cluster::status::Status;
use crate::cluster::troubles;
use crate::import::{ImportState, ImportStatus};
use crate::mirror::Mirrors;
use crate::mirror::status::{TopicProgress, missed};
use crate::sql::{Sql, State};
use lake::jobs::publish::CatalogKind;
use lake::jobs::publish::status::lag_ms;
use lake::service::state::LakeService;
use lake::service::status::keys_without_column;
use lake::table::columns::of_table;
use lake::table::lake::Lake;
use lipno_broker::broker::Broker;
use lipno_broker::lake::space;
use lipno_broker::metrics::table::{self, Metric};
use lipno_broker::replicas::Dir;
use lipno_broker::topics::TopicEntry;
use metadata::{MirrorStage, MirroredTopic};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::dir::Trouble;
use tiering::columns::Columns;
use tiering::usage::{LakeJob, RequestKind};

type Pick = fn(&TopicEntry) -> &AtomicU64;

const TOPIC_COUNTERS: [(&Metric, Pick); 4] = [
    (&table::TOPIC_BYTES_IN, |t| &t.counters.bytes_in),
    (&table::TOPIC_RECORDS_IN, |t| &t.counters.records_in),
    (&table::TOPIC_BYTES_OUT, |t| &t.counters.bytes_out),
    (&table::TOPIC_RECORDS_OUT, |t| &t.counters.records_out),
];

/// Brokers, partitions and the quorum.
pub fn cluster(out: &mut String, broker: &Broker) {
    let image = broker.metadata.image();
    let quorum = broker.metadata.quorum();
    let s = Status::of(broker.me, &image, &quorum);
    let rack = broker.config.rack.as_deref().unwrap_or_default();
    table::BROKER_INFO.begin(out);
    table::BROKER_INFO.line(out, &[&s.cluster_id, &s.node_id.to_string(), rack], 1);
    table::CLOCK.single(out, broker.clock.now().wall_ms as f64 / 1000.0);
    table::VOTERS.single(out, s.voters);
    table::VOTERS_HEARD.single(out, quorum.members.iter().filter(|m| m.is_voter && m.is_alive).count());
    let live = s.brokers.iter().filter(|m| m.state == "live").count();
    table::PARTITIONS_UNDER_REPLICATED.single(out, s.partitions.under_replicated);
    table::PARTITIONS_UNDER_MIN_ISR.single(out, s.partitions.under_min_isr);
    table::PARTITIONS_OFFLINE.single(out, s.partitions.offline);
    table::PARTITIONS_MOVING.single(out, s.partitions.moving);
    table::PARTITIONS_LED.single(out, s.brokers.iter().find(|m| m.id == s.node_id).map_or(0, |m| m.leaders));
    table::REPLICAS_OFFLINE
        .single(out, broker.replicas.locals().iter().filter_map(|r| r.why_offline()).count());
    table::CONTROLLER.single(out, u8::from(s.controller == Some(s.node_id)));
    table::BROKERS_LIVE.single(out, live);
    table::BROKERS_MISSING.single(out, s.brokers.len() - live);
    table::METADATA_QUORUM.single(out, u8::from(s.is_current));
    // A broker that has never heard a controller has waited since its start.
    let age_ms = broker.metadata.controller_silent_ms().min(broker.clock.mono_ms().unsigned_abs());
    table::METADATA_AGE.single(out, age_ms as f64 / 1000.0);
    let found = troubles::all(&image, &broker.metadata.liveness());
    table::TROUBLES.begin(out);
    for kind in troubles::KINDS {
        let own = found.iter().filter(|t| t.broker == broker.me && t.is(*kind));
        table::TROUBLES.line(out, &[kind.word], own.map(|t| t.count).sum::<usize>());
    }
    table::ACL_DENIALS.single(out, broker.replicas.authorizer.denials());
    table::METADATA_TERM.single(out, s.term);
    table::METADATA_VERSION.single(out, s.metadata_version);
    table::METADATA_CHECKSUM.single(out, if image.is_alone() { 0 } else { image.checksum() });
}

/// Space and troubles of each log dir.
pub fn disks(out: &mut String, broker: &Broker) {
    let of = |dir: &Arc<Dir>| {
        let (free, size) = space::bytes(&dir.path).unzip();
        let is = |trouble| Some(u64::from(dir.health.trouble() == Some(trouble)));
        (dir.path.display().to_string(), [size, free, is(Trouble::Full), is(Trouble::Slow)])
    };
    let dirs: Vec<_> = broker.replicas.dirs().iter().map(of).collect();
    let metrics = [&table::LOG_DIR_SIZE, &table::LOG_DIR_FREE, &table::LOG_DIR_FULL, &table::LOG_DIR_SLOW];
    for (at, metric) in metrics.into_iter().enumerate() {
        metric.begin(out);
        for (path, n) in dirs.iter().filter_map(|(path, values)| Some((path, (*values.get(at)?)?))) {
            metric.line(out, &[path], n);
        }
    }
}

/// The lag of the followers of the partitions that this broker leads.
pub fn followers(out: &mut String, all: &[Arc<TopicEntry>]) {
    table::FOLLOWER_LAG.begin(out);
    for t in all {
        for p in t.locals() {
            for follower in p.followers() {
                let ends = p.ends();
                let lag = (ends.log_end - follower.end.max(ends.log_start)).max(0);
                let labels = [&*t.name, &p.id.partition.0.to_string(), &follower.id.0.to_string()];
                table::FOLLOWER_LAG.line(out, &labels, lag);
            }
        }
    }
}

/// What went through each topic.
pub fn topics(out: &mut String, all: &[Arc<TopicEntry>]) {
    for (metric, pick) in TOPIC_COUNTERS {
        metric.begin(out);
        for t in all {
            metric.line(out, &[&t.name], pick(t).load(Ordering::Relaxed));
        }
    }
}

/// The size of each log, and the lake's lag behind it.
pub fn partitions(out: &mut String, broker: &Broker, all: &[Arc<TopicEntry>]) {
    table::LOG_SIZE.begin(out);
    for t in all {
        for p in t.locals() {
            table::LOG_SIZE.line(out, &[&t.name, &p.id.partition.0.to_string()], p.reader().size());
        }
    }
    table::LAKE_LAG.begin(out);
    let image = broker.metadata.image();
    for t in all {
        for p in t.locals() {
            let Some(n) = lake::table::progress::lag(&image, t, p) else { continue };
            table::LAKE_LAG.line(out, &[&t.name, &p.id.partition.0.to_string()], n);
        }
    }
}

/// Typed columns of each table, and what they lack.
pub fn columns(out: &mut String, broker: &Broker, lake: &Lake, all: &[Arc<TopicEntry>]) {
    let image = broker.metadata.image();
    let tables: Vec<_> = all.iter().filter_map(|t| Some((t, of_table(image.lake.get(&t.id)?)))).collect();
    type Count = fn(&Lake, &TopicEntry, &Columns) -> usize;
    let series: [(&Metric, Count); 3] = [
        (&table::LAKE_COLUMNS, |_, _, c| c.living_roots().count()),
        (&table::LAKE_COLUMNS_INCOMPLETE, |_, _, c| c.living().filter(|c| c.is_open).count()),
        (&table::LAKE_KEYS_WITHOUT_COLUMN, keys_without_column),
    ];
    for (metric, count) in series {
        metric.begin(out);
        for (topic, columns) in &tables {
            metric.line(out, &[&topic.name], count(lake, topic, columns));
        }
    }
}

/// What each job of the lake has cost since the start.
pub fn lake_usage(out: &mut String) {
    table::LAKE_REQUESTS.begin(out);
    for job in LakeJob::ALL {
        for kind in RequestKind::ALL {
            table::LAKE_REQUESTS.line(out, &[job.word(), kind.word()], job.requests(*kind));
        }
    }

    table::LAKE_REQUEST_BYTES.begin(out);
    for job in LakeJob::ALL {
        table::LAKE_REQUEST_BYTES.line(out, &[job.word(), "sent"], job.sent_bytes());
        table::LAKE_REQUEST_BYTES.line(out, &[job.word(), "received"], job.received_bytes());
    }

    table::LAKE_CPU.begin(out);
    for job in LakeJob::ALL {
        table::LAKE_CPU.line(out, &[job.word()], job.cpu_time().as_secs_f64());
    }
}

/// How far the entries of this broker's tables in outer catalogs are behind.
pub fn published(out: &mut String, broker: &Broker, lake: &LakeService) {
    table::LAKE_PUBLISH_LAG.begin(out);
    for kind in [CatalogKind::Glue, CatalogKind::Rest] {
        table::LAKE_PUBLISH_LAG.line(out, &[kind.word()], lag_ms(broker, &lake.outers, kind) as f64 / 1000.0);
    }
}

/// How far this broker's state tables are behind, and how many warnings they have.
pub fn latest(out: &mut String, broker: &Broker, lake: &LakeService, all: &[Arc<TopicEntry>]) {
    let health_of = |topic: &TopicEntry| lake::jobs::latest::health(broker, &lake.latest, topic.id);
    let kept = Vec::from_iter(all.iter().filter_map(|topic| Some((topic, health_of(topic)?))));

    table::LAKE_LATEST_LAG.begin(out);
    for (topic, health) in &kept {
        table::LAKE_LATEST_LAG.line(out, &[&topic.name], health.lag_ms as f64 / 1000.0);
    }

    table::LAKE_LATEST_WARNINGS.begin(out);
    for (topic, health) in &kept {
        table::LAKE_LATEST_WARNINGS.line(out, &[&topic.name], health.warnings as f64);
    }
}

pub fn sql(out: &mut String, sql: &Sql) {
    let (state, restarts) = (sql.state(), sql.restarts.load(Ordering::Relaxed));
    let up = u64::from(matches!(state, State::Up(_)));
    for (metric, value) in [
        (&table::SQL_UP, up),
        (&table::SQL_RESTARTS, restarts),
        (&table::SQL_FAILING, sql.failing().len() as u64),
    ] {
        metric.begin(out);
        if !matches!(state, State::Off(_)) {
            metric.line(out, &[], value);
        }
    }
}

pub(crate) fn imports(out: &mut String, imports: &[ImportStatus]) {
    table::IMPORT_FILES.begin(out);
    for import in imports {
        let counts = [
            ("loaded", import.files_loaded),
            ("waiting", import.files_waiting),
            ("refused", import.files_refused),
        ];
        for (state, count) in counts {
            table::IMPORT_FILES.line(out, &[&import.name, state], count);
        }
    }

    table::IMPORT_FAILING.begin(out);
    for import in imports {
        table::IMPORT_FAILING.line(out, &[&import.name], u8::from(import.state == ImportState::Failing));
    }
}

pub(crate) fn mirrors(out: &mut String, broker: &Broker, mirrors: &Mirrors) {
    let image = broker.metadata.image();
    let reports = mirrors.here();
    let topics = image.mirrors.keys().flat_map(|name| image.topics_of_mirror(name));
    let topics = Vec::from_iter(topics.filter(|(topic, _)| topic.mirrored_by().is_some()));

    let mut write =
        |metric: &table::Metric, value: &dyn Fn(&MirroredTopic, Option<&TopicProgress>) -> Option<f64>| {
            metric.begin(out);
            for (topic, mirrored) in &topics {
                let progress =
                    reports.get(&mirrored.mirror).and_then(|report| report.topics.get(&topic.name));
                if let Some(value) = value(mirrored, progress) {
                    metric.line(out, &[&mirrored.mirror, &topic.name], value);
                }
            }
        };
    write(&table::MIRROR_LAG, &|_, progress| Some(progress?.lag? as f64));
    write(&table::MIRROR_LAG_SECONDS, &|_, progress| Some(progress?.lag_ms? as f64 / 1000.0));
    write(&table::MIRROR_MISSED, &|mirrored, _| Some(missed(mirrored) as f64));
    write(&table::MIRROR_PAUSED, &|mirrored, _| {
        Some(u8::from(image.mirrors.get(&mirrored.mirror)?.is_paused).into())
    });
    write(&table::MIRROR_FAILING, &|mirrored, progress| {
        let is_stopped = matches!(mirrored.stage, MirrorStage::Stopped(_));
        Some(u8::from(is_stopped || progress.is_some_and(|progress| progress.trouble.is_some())).into())
    });
}

/// How far the groups that are coordinated here are behind, in the partitions that have a replica here.
pub async fn groups(out: &mut String, broker: &Broker) {
    table::SHARE_SESSIONS.single(out, broker.share_groups.session_count());

    let Ok(all) = broker.groups.all_offsets().await else { return };
    let metric = &table::CONSUMER_LAG;
    metric.begin(out);
    for (group, offsets) in all {
        for (topic, partition, o) in offsets {
            let Some(replica) = broker.replicas.local(&topic, partition) else { continue };
            let ends = replica.ends();
            // Some clients commit what ListOffsets takes: -1 for the end, -2 for the beginning.
            let next = if o.offset == -1 { ends.high_watermark } else { o.offset.max(replica.first()) };
            let lag = (ends.high_watermark - next).max(0);
            metric.line(out, &[&group, &topic, &partition.to_string()], lag);
        }
    }
}
