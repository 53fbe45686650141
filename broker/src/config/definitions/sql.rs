//! The table of broker configs for `lipno-sql`; part of `broker::BROKER_DEFINITIONS`.

use super::kinds::{int, long, text};
use super::{Allowed, Definition};

pub(super) static SQL: &[Definition] = &[
    int(
        "sql.connections.per.user",
        "128",
        Allowed::Range(1, 256),
        "How many of the 256 connections of one lipno-sql a user may have. It binds neither super users nor a broker without logins.",
    ),
    int(
        "sql.objects.per.user",
        "500",
        Allowed::Range(0, 1000),
        "How many of the cluster's 1,000 SQL views, tables and schemas one user may create. It binds neither super users nor a \
         broker without logins.",
    ),
    text(
        "sql.listeners",
        "127.0.0.1:5433",
        "Address at which lipno-sql serves PostgreSQL's protocol, if that program lies beside the broker's. Empty: it is not \
         started. Any but a loopback address needs TLS, with the certificate of the HTTP port or else of a listener.",
    ),
    long(
        "sql.memory.bytes",
        "",
        Allowed::Range(32 << 20, i64::MAX),
        "Memory for the sorts, joins and groupings of all queries. Empty: a quarter of the machine's or the cgroup's, 2 GiB at most.",
    ),
    text(
        "sql.spill.dir",
        "",
        "Folder to which SQL queries spill beyond sql.memory.bytes. Empty: the system's for temporary files.",
    ),
    long(
        "sql.spill.bytes",
        "10737418240",
        Allowed::Range(0, i64::MAX),
        "The most bytes that SQL queries spill to sql.spill.dir.",
    ),
    int(
        "sql.queries.max",
        "4",
        Allowed::Range(1, 1024),
        "SQL queries of tables that run at once; 64 more wait.",
    ),
    long(
        "sql.statement.timeout.ms",
        "600000",
        Allowed::Range(1, 3_000_000),
        "The longest that a statement or a scheduled run may take. A session's statement_timeout can only lower it.",
    ),
];
