//! The table of broker configs for cold topics and saves; part of `broker::BROKER_DEFINITIONS`.

use super::Allowed::Range;
use super::Definition;
use super::kinds::{MAX, flag, long};

pub(super) static COLD: &[Definition] = &[
    flag(
        "lake.cold.default",
        "false",
        "Give new topics remote.storage.enable=true, unless they set it or a config that forbids it.",
    ),
    flag(
        "lake.cold.read.always",
        "false",
        "For trying clients out: serve every record of a cold topic from its table, even while a disk has it. A record can then \
         be read only once it is committed to the table, so the default of lake.commit.interval.ms becomes 250.",
    ),
    long(
        "lake.read.cache.bytes",
        "",
        Range(1 << 20, MAX),
        "Memory for records that were read from tables for consumers. Empty: 5 % of the memory, from 64 MiB to 1 GiB.",
    ),
    flag(
        "lake.saves",
        "false",
        "Save the cluster's metadata and group offsets in the lake, for `lipno restore`. The first cold topic switches saves on, \
         too. Once on, they stay on.",
    ),
    long(
        "lake.saves.interval.ms",
        "2000",
        Range(1, 60_000),
        "The least time between two saves of the cluster's metadata in the lake.",
    ),
    long(
        "lake.saves.offsets.interval.ms",
        "60000",
        Range(1, 3_600_000),
        "How often group offsets are saved in the lake. A cluster that was replaced finds that out within this time.",
    ),
    long(
        "lake.saves.stop.wait.ms",
        "5000",
        Range(0, 3_600_000),
        "With lake.saves or cold topics, how long a clean stop waits for the last commits and the last save. With 0 it makes none.",
    ),
    long(
        "remote.log.manager.fetch.max.bytes.per.second",
        "9223372036854775807",
        Range(1, MAX),
        "Bytes a second that this broker reads from tables for consumers, counted without compression. The default is no limit.",
    ),
];
