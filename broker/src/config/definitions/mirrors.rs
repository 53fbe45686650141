//! The table of broker configs for mirrors; part of `broker::BROKER_DEFINITIONS`.

use super::kinds::{flag, long};
use super::{Allowed, Definition};

pub(super) static MIRRORS: &[Definition] = &[
    long(
        "mirror.sync.interval.ms",
        "5000",
        Allowed::Range(100, 3_600_000),
        "How often a mirror looks for the source's new topics and partitions, and copies its group offsets. Configs and ACLs follow \
         every sixth time.",
    ),
    long(
        "mirror.max.bytes.per.second",
        "33554432",
        Allowed::Range(1024, i64::MAX),
        "How fast this broker copies the backlogs of all mirrors. What the source gains meanwhile comes on top, so a busy topic \
         still catches up.",
    ),
    flag(
        "mirror.aws.iam.enable",
        "false",
        "Let mirrors log in at Amazon MSK with this broker's AWS keys. The token names no cluster, so whoever may add a mirror can \
         get one and use it at any cluster that those keys reach.",
    ),
];
