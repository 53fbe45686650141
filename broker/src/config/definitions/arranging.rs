//! The table of topic configs that partition and sort a table; part of `topic::DEFINITIONS`.

use super::Allowed::{PartitionBy, Range, SortBy};
use super::Definition;
use super::kinds::{MAX, int, long, word};

pub(super) static OF_TOPICS: &[Definition] = &[
    long(
        "lake.arrange.interval.ms",
        "3600000",
        Range(0, MAX),
        "How long rows wait before they are partitioned and sorted, unless 256 MiB of one day wait.",
    ),
    word(
        "lake.partition.by",
        "",
        PartitionBy,
        "Up to four columns that partition the table, each alone or in year, month, day, hour, bucket or truncate: \
         `day(event_time), country, bucket(16, id)`.",
    ),
    int(
        "lake.partition.max",
        "1000",
        Range(1, 10_000),
        "The most partitions that get files of their own from the records of one day. The rows of the others share files.",
    ),
    word(
        "lake.sort.by",
        "",
        SortBy,
        "Up to eight columns that sort the rows in each file: `customer, event_time desc`.",
    ),
];
