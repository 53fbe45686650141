"""Tables seen by Apache Spark through the broker's catalog, vectorised and row by row, in a folder and S3. Only with --full."""

import json

import pytest

from cases.engines.typed_fields import FIELDS, plain_field, predicates, typed_values
from cases.support import engines, records, s3
from cases.support.broker import wait_for
from cases.support.clients import confluent, produce
from cases.support.corpora import sent_by, topic, without_time
from cases.support.spark import Spark
from cases.support.sql_process import NOT_NULL, conditions, plain, record_of
from cases.support.time_travel import check_times, paused, three_days
from cases.support.topics import command_of, compare, create, own_broker, send, wait_for_lake

VIEWS = (
    *("snapshots", "history", "refs", "files", "entries", "manifests", "partitions", "all_data_files"),
    *("metadata_log_entries", "data_files", "all_entries", "all_manifests"),
)


def rows_of_spark(spark, table, headers):
    """Rows as those of the other engines. Spark reads in batches of columns only what has no lists in it."""
    columns = [c for c in engines.COLUMNS if headers or c != "kafka_headers"]
    query = f"SELECT {', '.join(columns)} FROM lake.lipno.{table} ORDER BY 1, 2"
    return [record_of(r if headers else [*r[:-1], [], r[-1]]) for r in spark.rows(query)]


def check_table(spark, table, sent):
    """Every row in both ways of reading; counts, and what Spark answers from metadata alone."""
    bare = [r._replace(headers=()) for r in sent]
    spark.set(vectorised=True)
    plan = spark.one(f"EXPLAIN SELECT kafka_key, kafka_value FROM lake.lipno.{table}")
    assert "ColumnarToRow" in plan, plan
    compare(rows_of_spark(spark, table, False), bare, f"Spark {table}, vectorised")
    spark.set(vectorised=False)
    plan = spark.one(f"EXPLAIN SELECT kafka_key, kafka_value FROM lake.lipno.{table}")
    assert "ColumnarToRow" not in plan, plan
    compare(rows_of_spark(spark, table, True), sent, f"Spark {table}")
    spark.set(vectorised=True)
    where = f"FROM lake.lipno.{table}"
    assert spark.one(f"SELECT count(*) {where}") == len(sent)
    first, last = spark.one(f"SELECT min(kafka_append_time), max(kafka_append_time) {where}")
    for condition, wanted in conditions(sent, first, last, "timestamp_micros({})".format):
        found = spark.one(f"SELECT count(*) {where} WHERE {condition}")
        assert found == wanted, f"Spark {table}: {found} rows instead of {wanted} where {condition}"
    same_aggregates(
        spark,
        table,
        ["kafka_partition", "kafka_offset", "kafka_timestamp", "kafka_append_time", "kafka_producer_id", "kafka_error"],
    )


def same_aggregates(spark, table, columns):
    """What the manifests say of a column is what its rows say."""
    for c in columns:
        query = f"SELECT min({c}), max({c}), count({c}), count(*) FROM lake.lipno.{table}"
        spark.set(pushed=True)
        of_metadata = spark.one(query)
        spark.set(pushed=False)
        of_rows = spark.one(query)
        spark.set(pushed=True)
        assert of_metadata == of_rows, f"Spark {table}.{c}: {of_metadata} instead of {of_rows}"


@pytest.mark.case("spark: reads every client's records through the catalog")
@pytest.mark.needs("spark")
@pytest.mark.full
def test_corpora(context, corpora):
    with Spark(context, context.http) as spark:
        for client in corpora:
            name = topic(client)
            wait_for_lake(command_of(context), name)
            check_table(spark, name.replace("-", "_"), without_time(client, sent_by(client)))
        context.version(f"Spark {spark.one('SELECT version()').split()[0]}")
    context.note(f"{len(corpora) * records.COUNT:,} rows in two ways")


@pytest.mark.case("spark: the same on S3, with large values")
@pytest.mark.needs("spark")
@pytest.mark.full
def test_on_s3(context, moto):
    with own_broker(context, *s3.settings(moto.port, "ring/lake"), "message.max.bytes=8000000") as broker:
        create(broker.bootstrap, "corpus", records.PARTITIONS)
        sent = records.corpus(12)
        produce(confluent, broker.bootstrap, "corpus", sent)
        create(broker.bootstrap, "large")
        values = [b"", b"x" * 5_000_000, None, b"y" * 4_999_999 + b"z", b"\x00"]
        send(broker.bootstrap, "large", values, **{"message.max.bytes": 8_000_000})
        for name in ("corpus", "large"):
            wait_for_lake(broker.lake_command, name)
        for endpoint in s3.endpoints(broker, moto.port):
            with Spark(context, broker.http, **endpoint.own) as spark:
                check_table(spark, "corpus", sent)
                for vectorised in (True, False):
                    spark.set(vectorised=vectorised)
                    found = spark.rows("SELECT kafka_value FROM lake.lipno.large ORDER BY kafka_offset")
                    assert [plain(v) for (v,) in found] == values, f"vectorised: {vectorised}"
        context.note(f"{len(sent):,} rows and 5 MB values")


def literal(name, value):
    if name == "s":
        return "'{}'".format(value.replace("\\", "\\\\").replace("'", "\\'"))
    if name == "d":
        return f"date '{value}'"
    if name == "t":
        return f"timestamp_micros({plain_field(name, value)})"
    if name == "l":
        # The smallest of them is no literal of Spark's.
        return f"cast('{value}' AS bigint)"
    return f"{value!r}D" if name == "f" else str(value).lower()


def check_typed(spark, sent, what, predicates_vectorised):
    names = list(FIELDS)
    wanted = [[o["i"], *(plain_field(n, o.get(n)) for n in names), o["o"]["k"]] for o in sent]
    for vectorised in (not predicates_vectorised, predicates_vectorised):
        spark.set(vectorised=vectorised)
        found = spark.rows(f"SELECT i, {', '.join(names)}, o_k FROM lake.lipno.typed ORDER BY kafka_offset")
        assert len(found) == len(wanted), f"{what}: {len(found)} rows, not {len(wanted)}"
        for f, w in zip(found, wanted, strict=True):
            assert f == w, f"{what}, vectorised {vectorised}: {f} instead of {w}"
    # Files, row groups and pages are left out by their bounds: never one that has such a row.
    for n in names:
        for condition, holds in predicates(n, literal, "startswith"):
            count = sum(holds(o.get(n)) for o in sent)
            found = spark.one(f"SELECT count(*) FROM lake.lipno.typed WHERE {n} {condition}")
            assert found == count, f"{what}: {found} rows instead of {count} where {n} {condition}"
    same_aggregates(spark, "typed", ["i", *names, "o_k"])


@pytest.mark.case("spark: typed columns, predicates, time travel, merged files; writes are refused")
@pytest.mark.needs("spark")
@pytest.mark.full
def test_typed(context):
    with own_broker(context, "lake.upkeep.interval.ms=1000") as broker:
        create(broker.bootstrap, "typed")
        create(broker.bootstrap, "empty")
        create(broker.bootstrap, "dead", lake_bad_records="dlq")
        send(broker.bootstrap, "dead", [b'{"a":1}', b"broken", b'{"a":2}'])
        sent = []
        for n in range(5):
            # Every commit has values of its own, so that bounds leave files out.
            values = typed_values(200 if n == 0 else 3, len(sent))
            send(broker.bootstrap, "typed", [json.dumps(v).encode() for v in values])
            sent += values
            wait_for_lake(broker.lake_command, "typed")
        first = broker.lake_command("snapshot", "typed", "--partition", "0", "--offset", "0")
        with Spark(context, broker.http) as spark:
            check_typed(spark, sent, "five files", predicates_vectorised=True)
            travelled = spark.one(f"SELECT count(*) FROM lake.lipno.typed VERSION AS OF {first['snapshot_id']}")
            assert travelled == first["offsets"]["0"] == 200, (travelled, first)
            for view in VIEWS:
                assert spark.rows(f"SELECT * FROM lake.lipno.typed.{view}"), view
            for _ in range(6):
                values = typed_values(3, len(sent))
                send(broker.bootstrap, "typed", [json.dumps(v).encode() for v in values])
                sent += values
                wait_for_lake(broker.lake_command, "typed")
            replaced = "SELECT count(*) FROM lake.lipno.typed.snapshots WHERE operation = 'replace'"
            wait_for("a merge", lambda: spark.one(replaced), 60)
            check_typed(spark, sent, "merged", predicates_vectorised=False)
            assert spark.one(f"SELECT count(*) FROM lake.lipno.typed VERSION AS OF {first['snapshot_id']}") == 200
            assert spark.one("SELECT count(*), max(kafka_offset) FROM lake.lipno.empty") == [0, None]
            assert spark.one("SELECT sum(a), count(*) FROM lake.lipno.dead") == [3, 2]
            (dead,) = spark.rows("SELECT kafka_offset, kafka_value, kafka_error FROM lake.lipno.dead_dlq")
            assert dead[0] == 1 and plain(dead[1]) == b"broken" and "JSON object" in dead[2], dead
            tables = sorted(t for _, t, _ in spark.rows("SHOW TABLES IN lake.lipno"))
            assert tables == ["dead", "dead_dlq", "empty", "typed"], tables
            files = sorted(broker.lake.rglob("*"))
            for write in (
                f"INSERT INTO lake.lipno.empty ({NOT_NULL}) SELECT 0, 0L, current_timestamp(), 0, array()",
                "DELETE FROM lake.lipno.typed",
                "ALTER TABLE lake.lipno.typed ADD COLUMN q int",
            ):
                spark.refused(write, "read-only")
            for write in ("DROP TABLE lake.lipno.typed", "CREATE TABLE lake.lipno.z (a int)", "CREATE NAMESPACE lake.zz"):
                spark.refused(write, "Server does not support endpoint|read-only")
            spark.refused("SELECT * FROM lake.lipno.none", "TABLE_OR_VIEW_NOT_FOUND")
            left = [f for f in sorted(broker.lake.rglob("*")) if f not in files and f.is_file()]
            context.note(f"{len(sent)} rows, {len(left)} files of refused writes are left")
        for name in ("typed", "dead", "empty"):
            assert broker.lake_command("verify", name)["ok"]


def read_changes(context, command):
    """Streams and incremental reads: the same rows in whatever way."""
    with own_broker(context, "lake.upkeep.interval.ms=1000") as broker, Spark(context, broker.http, command) as spark:
        table, streams = "lake.lipno.changes", {}

        def stream(checkpoint, *options):
            return [n for (n,) in spark.rows(" ".join(["STREAM", table, "n", str(context.work / checkpoint), *options]))]

        def read(feed, held):
            if held is None:
                # Each starts anew: at once, and a file at a time.
                name = f"stream-{len(streams)}"
                found = streams[name] = stream(name)
                by_file = stream(f"{name}-by-file", "streaming-max-files-per-micro-batch=25")
                assert sorted(found) == sorted(by_file), (len(found), len(by_file))
                return sorted(found)
            later = sorted(n for (n,) in spark.rows(f"READ {table} n start-snapshot-id={held}"))
            # The first stream goes on where it was.
            assert sorted(stream("stream-0")) == later
            assert sorted(stream("stream-0-by-file", "streaming-max-files-per-micro-batch=1")) == later
            return later

        # A first query takes Spark seconds.
        spark.rows("SHOW NAMESPACES IN lake")
        paused(context, broker, read, 30)


@pytest.mark.case("spark: streams and incremental reads go on after a pause, and start anew with all rows")
@pytest.mark.needs("spark")
@pytest.mark.full
def test_changes(context):
    read_changes(context, "spark_command")


@pytest.mark.case("spark: the same with Iceberg 1.5")
@pytest.mark.needs("spark")
@pytest.mark.full
def test_changes_old(context):
    read_changes(context, "old_spark_command")


@pytest.mark.case("spark: Iceberg 1.5 reads every column in batches")
@pytest.mark.needs("spark")
@pytest.mark.full
def test_old(context, lake_broker):
    create(lake_broker.bootstrap, "corpus", records.PARTITIONS)
    sent = records.corpus(13)
    produce(confluent, lake_broker.bootstrap, "corpus", sent)
    create(lake_broker.bootstrap, "typed")
    values = typed_values(3_000, 0)
    send(lake_broker.bootstrap, "typed", [json.dumps(v).encode() for v in values])
    for name in ("corpus", "typed"):
        wait_for_lake(lake_broker.lake_command, name)
    with Spark(context, lake_broker.http, "old_spark_command") as spark:
        check_table(spark, "corpus", sent)
        check_typed(spark, values, "one file", predicates_vectorised=True)
        for table in ("corpus", "typed"):
            for column, kind, _ in spark.rows(f"DESCRIBE lake.lipno.{table}"):
                # The list of headers is read row by row, and so is what comes after the columns.
                if column.startswith(("kafka_", "o_")) and column != "kafka_headers":
                    plan = spark.one(f"EXPLAIN SELECT {column} FROM lake.lipno.{table}")
                    assert "ColumnarToRow" in plan, plan
                    assert len(spark.rows(f"SELECT {column} FROM lake.lipno.{table}")) > 0, (column, kind)
        context.version(f"Spark {spark.one('SELECT version()').split()[0]}")


@pytest.mark.case("spark: a table of three days is found by time")
@pytest.mark.needs("spark", "cc")
@pytest.mark.full
def test_by_time(context):
    for command in ("spark_command", "old_spark_command"):
        with three_days(context) as (broker, times), Spark(context, broker.http, command) as spark:
            query = "SELECT count(*) FROM lake.lipno.days TIMESTAMP AS OF '{}'"
            check_times(lambda at: spark.one(query.format(at)), times)
