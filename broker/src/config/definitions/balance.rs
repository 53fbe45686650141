//! The table of broker configs for the balancer; part of `broker::BROKER_DEFINITIONS`.

use super::Allowed::{OneOf, Range};
use super::Definition;
use super::kinds::{MAX, flag, int, long, word};
use crate::limits::INTERVAL_MS_MAX;

pub(super) static BALANCE: &[Definition] = &[
    word(
        "cluster.rebalance",
        "",
        OneOf(&["", "all", "leaders", "off"]),
        "What the cluster balances by itself: replicas and leaders, only leaders, or nothing. Without a value it is off in a cluster \
         that a release without a balancer has made, and all in any other. The controller's value counts.",
    ),
    flag(
        "cluster.rebalance.assigned.enable",
        "false",
        "Also even out topics whose brokers an operator has named, at their creation or in a reassignment.",
    ),
    long(
        "cluster.rebalance.dead.ms",
        "900000",
        Range(1_000, INTERVAL_MS_MAX),
        "How long a broker is away before its replicas are made again on others.",
    ),
    int(
        "cluster.rebalance.full.percent",
        "80",
        Range(20, 100),
        "Replicas leave a disk that is so full, until it has ten points less. Evening out fills no disk beyond that lower mark.",
    ),
    long(
        "cluster.rebalance.min.bytes",
        "1073741824",
        Range(0, MAX),
        "How many bytes a broker must be off its share, beside 20 %, before replicas move for it. A new broker is filled anyway.",
    ),
    long(
        "cluster.rebalance.patience.ms",
        "600000",
        Range(1_000, INTERVAL_MS_MAX),
        "How long a broker must be off its share before anything moves. A new broker waits half as long, and a partition that has \
         moved rests 36 times as long.",
    ),
];
