"""Tables of topics with schemas, as these change, as their registry goes away, and in each way that a value can name one."""

import contextlib
import datetime
import decimal
import functools
import json
import threading
import uuid
import zlib
from collections.abc import Iterator

import boto3
import pytest
from confluent_kafka import Producer

from cases.schemas.random_schemas import message_class
from cases.support import s3
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.front import Answer, Front, Request
from cases.support.glue import REGION, Glue
from cases.support.lake_truth import one_broker
from cases.support.registry import Api
from cases.support.schemas import Writer, avro, expect, framed, record, register, select, send_pairs, settled, status, types
from cases.support.topics import alter, create, send, wait_for_lake

UPKEEP = "lake.upkeep.interval.ms=200"
FAST = ("lake.commit.interval.ms=300", UPKEEP)
WAITS = "rows wait|another schema"
V1 = record(n="int", name="string")


def commit(broker: Broker, topic: str, *values: bytes | None) -> None:
    send(broker.bootstrap, topic, values)
    settled(broker, topic)


@pytest.mark.case("schemas: no change of a schema stops a table")
@pytest.mark.limit(180)
def test_changes(context: Context) -> None:
    with one_broker(context, UPKEEP) as b:
        create(b.bootstrap, "t")
        items = lambda **fields: {"type": "array", "items": record("Item", **fields)}  # noqa: E731
        v1 = Writer(b, "t", record(n="int", name="string", items=items(qty="int")))
        commit(b, "t", v1(n=1, name="a", items=[{"qty": 1}]), None)
        expect(types(b, "t"), {"n": "INTEGER", "name": "VARCHAR", "items": "STRUCT(qty INTEGER)[]"})
        v2 = Writer(b, "t", record(n="long", title="string", items=items(qty="double", sku="string")))
        commit(b, "t", v2(n=2**40, title="b", items=[{"qty": 0.5, "sku": "x"}]), v1(n=3, name="c", items=[]))
        wanted = [
            (1, "a", None, [{"qty": 1.0, "sku": None}], str(v1.id)),
            (None, None, None, None, None),
            (2**40, None, "b", [{"qty": 0.5, "sku": "x"}], str(v2.id)),
            (3, "c", None, [], str(v1.id)),
        ]
        expect(select(b, "t", "n, name, title, items, kafka_schema_id"), wanted)
        node = record(n="string", items="boolean", next=["null", "R"])
        v3 = Writer(b, "t", node)
        commit(b, "t", v3(n="x", items=True, next={"n": "y", "items": False, "next": None}), v1(n=4, name="d", items=[]) + b"!")
        expect(select(b, "t", "n"), [("1",), (None,), (str(2**40),), ("3",), ("x",), (None,)])
        *_, (items_text, inner, _), (_, _, error) = select(b, "t", "items, next, kafka_error")
        expect((items_text, json.loads(inner)["n"]), ("true", "y"))
        assert "schema" in error, error
        b.lake_command("verify", "t")
        b.lake_command("rebuild", "t")
        b.lake_command("verify", "t")
        expect(select(b, "t", "n")[:3], [("1",), (None,), (str(2**40),)])


@pytest.mark.case("schemas: rows that were bytes get columns and keep their bytes")
@pytest.mark.limit(180)
def test_older_rows(context: Context) -> None:
    with one_broker(context, UPKEEP) as b:
        # The schema is under another subject, so at first the leading zero proves nothing.
        w = Writer(b, "elsewhere", V1)
        create(b.bootstrap, "t", lake_format="typed", lake_bad_records="drop")
        values = [w(n=1, name="a"), b"\xff stray", w(n=2, name="b"), b"\xff another"]
        commit(b, "t", *values[:2])
        expect(types(b, "t"), {})
        assert "lake.value.format=registry" in status(b, "t")["warning"]
        register(b, "t-value", V1)
        commit(b, "t", *values[2:])
        expect(select(b, "t", "n, kafka_value"), list(zip((1, None, 2, None), values, strict=True)))
        b.lake_command("verify", "t")

        # A new table follows its configs, but keeps a value whose schema is missing.
        create(b.bootstrap, "fresh", lake_format="typed", lake_bad_records="drop")
        register(b, "fresh-value", V1)
        commit(b, "fresh", values[0])
        commit(b, "fresh", b"\xff stray")
        commit(b, "fresh", framed(99, b"\x02\x02a"))
        expect(select(b, "fresh", "kafka_offset, n, kafka_value"), [(0, 1, None), (2, None, framed(99, b"\x02\x02a"))])
        b.lake_command("verify", "fresh")

        # A topic that moves from JSON to Avro goes on filling its columns.
        create(b.bootstrap, "moved")
        commit(b, "moved", b'{"user": {"name": "a"}}')
        commit(b, "moved", Writer(b, "moved", record(user=record("User", name="string")))(user={"name": "b"}))
        expect(select(b, "moved", "user_name"), [("a",), ("b",)])
        b.lake_command("verify", "moved")

        # Columns that the user names later are filled from the schemas.
        create(b.bootstrap, "named", lake_format="raw")
        register(b, "named-value", V1)
        commit(b, "named", values[0])
        alter(b.bootstrap, "named", lake_format="raw+typed", lake_columns="n long")
        commit(b, "named", values[2])
        expect(select(b, "named", "n, kafka_error"), [(1, None), (2, None)])
        b.lake_command("verify", "named")


@pytest.mark.case("schemas: keys and Connect's envelope and JSON Schema and named schemas")
@pytest.mark.limit(180)
def test_other_ways(context: Context) -> None:
    with one_broker(context, UPKEEP) as b:
        create(b.bootstrap, "keyed")
        key, value = Writer(b, "keyed", record("K", id="long"), "key"), Writer(b, "keyed", V1)
        send_pairs(b.bootstrap, "keyed", [(key(id=7), value(n=1, name="a")), (key(id=8) + b"!", value(n=2, name="b"))])
        settled(b, "keyed")
        expect(select(b, "keyed", "kafka_key_id, n, kafka_error LIKE 'key%'"), [(7, 1, None), (None, 2, True)])

        create(b.bootstrap, "compacted", cleanup_policy="compact")
        for n, policy in enumerate(("compact", "delete")):
            alter(b.bootstrap, "compacted", cleanup_policy=policy)
            send_pairs(b.bootstrap, "compacted", [(b"k%d" % n, b'{"n": 1}'), (b'{"id": %d}' % n, b'{"n": 2}')])
            settled(b, "compacted")
        expect(select(b, "compacted", "kafka_key_text, kafka_key_id"), [("k0", None), (None, 0), ("k1", None), (None, 1)])

        create(b.bootstrap, "connect", lake_value_format="connect")
        price = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}, "field": "price"}
        day = {"type": "int32", "name": "io.debezium.time.Date", "field": "day"}
        envelope = {"schema": {"type": "struct", "fields": [price, day]}, "payload": {"price": "BNI=", "day": 1}}
        commit(b, "connect", json.dumps(envelope).encode())
        expect(select(b, "connect", "price, day"), [(decimal.Decimal("12.34"), datetime.date(1970, 1, 2))])
        commit(b, "connect", b'{"schema":null,"payload":{"count":3}}')
        expect(select(b, "connect", "count, kafka_error"), [(None, None), (3, None)])

        create(b.bootstrap, "described")
        schema = {"type": "object", "properties": {"code": {"type": "string"}, "sum": {"type": "number"}}}
        commit(
            b, "described", framed(register(b, "described-value", schema, "JSON"), b'{"code": "2026-01-01", "sum": 1, "x": 2}')
        )
        expect(types(b, "described"), {"code": "VARCHAR", "sum": "DOUBLE", "x": "BIGINT"})

        # Plain Protobuf follows the newest version, also in older rows; the rows from before it was named stay as they are.
        old, new = ('syntax = "proto3"; message M { int64 n = 1; ' + more + " }" for more in ("", "string name = 2;"))
        message = message_class(context.work, new, "M")
        register(b, "m", old, "PROTOBUF")
        for topic, form in (("plain", "raw+typed"), ("typed", "typed")):
            create(b.bootstrap, topic, lake_format=form)
            commit(b, topic, b'{"n": 1}')
            alter(b.bootstrap, topic, lake_value_schema="m")
            commit(b, topic, message(n=2, name="b").SerializeToString())
        register(b, "m", new, "PROTOBUF")

        def has_new_field(topic: str) -> bool:
            commit(b, topic, message(name="c").SerializeToString())
            return "name" in types(b, topic)

        for topic in ("plain", "typed"):
            wait_for("the new version", functools.partial(has_new_field, topic))
            expect(select(b, topic, "n, name")[:3], [(1, None), (2, "b"), (0, "c")])

        # Plain Avro is read by the version that was named when it was appended.
        versions = record(n="long"), record(name="string", n="long")
        for schema in versions:
            register(b, "a", schema)
        create(b.bootstrap, "bare", lake_value_schema="a:1", message_timestamp_type="LogAppendTime")
        commit(b, "bare", avro(versions[0], {"n": 1}))
        alter(b.bootstrap, "bare", lake_value_schema="a:2")
        commit(b, "bare", avro(versions[1], {"name": "b", "n": 2}))
        b.lake_command("rebuild", "bare")
        expect(select(b, "bare", "n, name"), [(1, None), (2, "b")])
        for topic in ("keyed", "compacted", "connect", "described", "plain", "typed", "bare"):
            b.lake_command("verify", topic)


@contextlib.contextmanager
def outside(context: Context) -> Iterator[tuple[Broker, str, threading.Event]]:
    """Another registry, the config that names it, and the switch that makes a proxy answer in its place."""
    is_away = threading.Event()
    with Broker(context.binary, context.work / "registry") as registry:

        def answer(request: Request) -> Answer:
            return (404, b"<html>no such site</html>") if is_away.is_set() else request.forward(int(registry.http.split(":")[1]))

        front = Front(answer)
        yield registry, f"lake.schema.registry.url={front.url}", is_away
        front.stop()


@pytest.mark.case("schemas: rows wait for a registry that is away and verify needs none")
@pytest.mark.limit(180)
def test_away(context: Context) -> None:
    with outside(context) as (registry, url, is_away), one_broker(context, UPKEEP, url, expects=WAITS) as b:
        v1, v2 = Writer(registry, "t", V1), Writer(registry, "t", record(n="int", more="long"))
        create(b.bootstrap, "t", lake_bad_records="drop")
        create(b.bootstrap, "numbered")
        commit(b, "t", v1(n=1, name="a"))
        is_away.set()
        b.stop()
        b.start()
        commit(b, "t", v1(n=2, name="b"))
        b.lake_command("verify", "t")
        # A key that is a number begins like an id, and its table has no use for a registry.
        send_pairs(b.bootstrap, "numbered", [((7).to_bytes(8), b'{"n": 1}')])
        settled(b, "numbered")
        send(b.bootstrap, "t", [v2(n=3, more=4)])
        wait_for("the reason", lambda: f"schema id {v2.id}" in (status(b, "t")["error"] or ""))
        expect(select(b, "t", "n"), [(1,), (2,)])
        is_away.clear()
        settled(b, "t")
        expect(select(b, "t", "n, more"), [(1, None), (2, None), (3, 4)])

        # A rebuild needs none either, when the config no longer names one.
        b.stop()
        b.settings.remove(url)
        b.start()
        b.lake_command("rebuild", "t")
        expect(select(b, "t", "n, more"), [(1, None), (2, None), (3, 4)])


@pytest.mark.case("schemas: a rebuild finds a deleted schema in any of many files")
@pytest.mark.release
@pytest.mark.limit(180)
def test_deleted(context: Context) -> None:
    with one_broker(context, "lake.commit.interval.ms=100") as b:
        create(b.bootstrap, "t")
        usual, rare = Writer(b, "t", V1), Writer(b, "t", record(n="int", more="long"))
        # New rows look for a schema in at most 128 files, and the second oldest is the first that they skip.
        commit(b, "t", usual(n=0, name="a"))
        commit(b, "t", rare(n=1, more=2))
        producer = Producer({"bootstrap.servers": b.bootstrap})

        def has_many_files() -> bool:
            producer.produce("t", usual(n=2, name="b"))
            return bool(status(b, "t")["files"] > 128)

        wait_for("many files", has_many_files, 120)
        assert producer.flush(60) == 0
        settled(b, "t")
        for how in ("", "?permanent=true"):
            Api(b).ok("DELETE", f"/subjects/t-value/versions/2{how}")
        b.stop()
        b.start()
        assert b.lake_command("rebuild", "t")["replaced"] > 128
        expect(select(b, "t", "n, more, kafka_error")[:3], [(0, None, None), (1, 2, None), (2, None, None)])
        b.lake_command("verify", "t")


def reason_or_rows(context: Context, env: dict[str, str]) -> list[tuple[object, ...]] | None:
    """The rows that a record with a new id becomes during an outage; `None` if it waits."""
    with outside(context) as (registry, url, is_away), Broker(context.binary, context.work / "broker", [*FAST, url], env) as b:
        topic = "planted" if env else "sound"
        v1, v2 = Writer(registry, topic, V1), Writer(registry, topic, record(n="int", **{topic: "long"}))
        create(b.bootstrap, topic)
        commit(b, topic, v1(n=1, name="a"))
        is_away.set()
        send(b.bootstrap, topic, [v2(n=2, **{topic: 3})])
        seen = wait_for("a reason or a row", lambda: (s := status(b, topic))["error"] or (s["rows"] == 2 and s))
        if isinstance(seen, str):
            is_away.clear()
            settled(b, topic)
            return None
        return select(b, topic, "n")


@pytest.mark.case("schemas: the wrong rule that an outage is no schema is found")
@pytest.mark.limit(180)
def test_planted(context: Context) -> None:
    expect(reason_or_rows(context, {}), None)
    expect(reason_or_rows(context, {"CRASH_TEST_WRONG": "OutageIsNoSchema"}), [(1,), (None,)])


@pytest.mark.case("schemas: after a long outage rows are bytes and get their columns later")
@pytest.mark.limit(180)
def test_long_away(context: Context) -> None:
    with (
        outside(context) as (registry, url, is_away),
        one_broker(context, UPKEEP, url, "lake.schema.wait.ms=500", expects=WAITS) as b,
    ):
        v1, v2 = Writer(registry, "t", V1), Writer(registry, "t", record(n="int", more="long"))
        create(b.bootstrap, "t", lake_bad_records="drop")
        commit(b, "t", v1(n=1, name="a"))
        is_away.set()
        send(b.bootstrap, "t", [v1(n=2, name="b"), v2(n=3, more=4)])
        table = wait_for_lake(b.lake_command, "t")
        assert "n" in table["columns_incomplete"] and "registry" in table["warning"], table
        expect(select(b, "t", "n"), [(1,), (None,), (None,)])
        is_away.clear()
        settled(b, "t")
        expect(select(b, "t", "n, more"), [(1, None), (2, None), (3, 4)])
        # The table's configs count as before.
        commit(b, "t", b"\xff stray", v1(n=4, name="d"))
        expect(select(b, "t", "n")[3:], [(4,)])
        b.lake_command("verify", "t")


@pytest.mark.case("schemas: Glue's format and three brokers with a lake in S3")
@pytest.mark.release
@pytest.mark.limit(240)
def test_in_s3(context: Context, moto: s3.Moto) -> None:
    glue = Glue(moto.port)
    try:
        client = boto3.client("glue", endpoint_url=f"http://127.0.0.1:{moto.port}", region_name=REGION, **s3.KEYS)
        made = client.create_schema(SchemaName="s", DataFormat="AVRO", Compatibility="NONE", SchemaDefinition=json.dumps(V1))
        version, payload = uuid.UUID(made["SchemaVersionId"]).bytes, avro(V1, {"n": 1, "name": "a"})
        settings = [*s3.settings(moto.port, "lake"), "lake.schema.glue=true", f"lake.glue.endpoint={glue.front.url}"]
        with Cluster(context.binary, context.work, [*settings, "lake.commit.interval.ms=300", UPKEEP]) as cluster:
            b = cluster.brokers[1]
            create(b.bootstrap, "glued")
            commit(b, "glued", b"\3\0" + version + payload, b"\3\5" + version + zlib.compress(payload))
            expect(select(b, "glued", "n, name"), [(1, "a"), (1, "a")])
            create(b.bootstrap, "t", 6)
            for n, schema in enumerate((V1, record(n="long", name="string", more="boolean"))):
                w = Writer(cluster.brokers[2 * n], "t", schema)
                send_pairs(b.bootstrap, "t", [(b"%d" % k, w(n=k, name="a", more=True)) for k in range(30 * n, 30 * n + 30)])
                settled(b, "t")
            expect(select(b, "t", "n, more", "n"), [(k, k >= 30 or None) for k in range(60)])
            for topic in ("glued", "t"):
                b.lake_command("verify", topic)
    finally:
        glue.stop()
