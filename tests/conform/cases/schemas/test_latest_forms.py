"""State tables of other forms than Debezium's, what they cannot know, and tables that an older release has harmed."""

import json
import os
import time
from typing import Any

import pyarrow.parquet as pq
import pytest
from confluent_kafka import KafkaException, Producer

from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.lake_truth import one_broker
from cases.support.latest import FAST, MERGING, Pair, apply, send_change, state
from cases.support.published import metric, shown
from cases.support.schemas import expect, framed, register, select, status, types
from cases.support.topics import alter, create


def dms(operation: str, key: int, price: str = "9.50") -> Pair:
    about = {
        "timestamp": "2026-03-01T10:00:00.000001Z",
        "record-type": "data",
        "operation": operation,
        "partition-key-type": "primary-key",
        "schema-name": "shop",
        "table-name": "orders",
    }
    return b"%d" % key, json.dumps({"data": {"id": key, "price": price}, "metadata": about}).encode()


def canal(kind: str, *keys: int) -> Pair:
    message = {
        "database": "shop",
        "table": "orders",
        "type": kind,
        "isDdl": False,
        "es": 1_790_000_000_000,
        "pkNames": ["id"],
        "mysqlType": {"id": "bigint(20) unsigned", "price": "decimal(10,2)", "at": "datetime(3)", "day": "date"},
        "data": [{"id": str(key), "price": "9.50", "at": "2026-03-01 10:00:00.123", "day": "2026-03-01"} for key in keys],
    }
    return None, json.dumps(message).encode()


@pytest.mark.case("latest: DMS and Canal are followed, and what is left out is named with its cure")
@pytest.mark.limit(180)
def test_forms(context: Context) -> None:
    with one_broker(context, *FAST) as b:
        create(b.bootstrap, "canal", **MERGING)
        apply(b, "canal", canal("INSERT", 1, 2**64 - 1), canal("DELETE", 1))
        found = state(b, "canal", 'id::text, price::text, "at"::text, day::text, kafka_error')
        expect(found, [(str(2**64 - 1), "9.50", "2026-03-01 10:00:00.123", "2026-03-01", None)])

        create(b.bootstrap, "dms", lake_columns="data.price decimal(10,2), *", **MERGING)
        apply(b, "dms", dms("load", 1), dms("load", 2), dms("load", 3))
        latest = apply(b, "dms", dms("update", 1, "100.25"), dms("delete", 2))
        expect((latest["envelopes"], latest["warnings"], status(b, "dms")["warning"]), (["dms"], [], None))
        expect(state(b, "dms", "id, price::text"), [(1, "100.25"), (3, "9.50")])

        expect(apply(b, "dms", dms("upsert", 4))["unknown_operations"], 1)
        assert status(b, "dms")["warning"] and '"upsert"' in shown(b, "lake", "status", "dms")
        assert '"upsert"' in shown(b, "lake", "verify", "dms")
        wait_for("the metric", lambda: metric(b, 'lipno_lake_latest_warnings{topic="dms"}') == 1)

        alter(b.bootstrap, "dms", lake_latest_envelope="none")
        wait_for("the envelopes as rows", lambda: "metadata_operation" in types(b, "dms_latest"))
        expect(state(b, "dms", "metadata_operation"), [("update",), ("delete",), ("load",), ("upsert",)])
        expect(apply(b, "dms")["warnings"], [])

        for command in ("verify", "rebuild"):
            assert "a table of the topic dms" in json.dumps(b.lake_command(command, "dms_latest", code=2))


def connect(types: dict[str, str], payload: dict[str, Any]) -> bytes:
    """An insert of Debezium's with Connect's schema."""

    def struct(name: str, fields: dict[str, str]) -> dict[str, Any]:
        return {"field": name, "type": "struct", "fields": [{"field": field, "type": kind} for field, kind in fields.items()]}

    fields = [struct("after", types), struct("source", {"lsn": "int64"}), {"field": "op", "type": "string"}]
    event = {"after": payload, "source": {"lsn": payload["id"]}, "op": "c"}
    return json.dumps({"schema": {"type": "struct", "fields": fields}, "payload": event}).encode()


@pytest.mark.case("latest: columns have the types of lake.columns and of JSON Schemas, and rare fields have one")
@pytest.mark.limit(180)
def test_columns(context: Context) -> None:
    with one_broker(context, *FAST) as b:
        create(b.bootstrap, "named", lake_value_format="connect", **MERGING)
        columns = {"id": "int32", "price": "string"}
        apply(b, "named", *((b"%d" % n, connect(columns, {"id": n, "price": p})) for n, p in enumerate(["9.50", "100.25"], 1)))
        alter(b.bootstrap, "named", lake_columns="after.price decimal(10,2), *")
        wait_for("the type", lambda: types(b, "named_latest").get("price") == "DECIMAL(10,2)")
        expect(select(b, "named_latest", "max(price)::text", "1"), [("100.25",)])

        create(b.bootstrap, "rare", **MERGING)
        rows = [{"id": n, "gone_on": "2026-03-01" if n == 500 else None, "never": None, "__deleted": "false"} for n in range(999)]
        apply(b, "rare", *((b"%d" % n, json.dumps(row).encode()) for n, row in enumerate(rows)))
        apply(b, "rare", (b"1", json.dumps(rows[1] | {"added": 7}).encode()))
        expect(select(b, "rare_latest", "count(*), count(gone_on), count(never), sum(added)", "1"), [(999, 1, 0, 7)])

        create(b.bootstrap, "titled", **MERGING)
        data = "org.apache.kafka.connect.data"
        fields = {
            "price": {"type": "number", "title": f"{data}.Decimal", "connect.parameters": {"scale": "2"}},
            "t": {"type": "integer", "title": f"{data}.Timestamp"},
            "d": {"type": "integer", "title": f"{data}.Date"},
        }
        schema_id = register(b, "titled-value", {"type": "object", "properties": fields}, "JSON")
        apply(b, "titled", (b"a", framed(schema_id, b'{"price": 12345678901234567.25, "t": 200001011200, "d": 2000}')))
        found = state(b, "titled", "price::text, epoch_ms(t), d::text, kafka_error")
        expect(found, [("12345678901234567.25", 200001011200, "1975-06-24", None)])

        for topic in ("named", "rare", "titled"):
            b.lake_command("verify", topic)


@pytest.mark.case("latest: a key that has moved stays deleted while a transaction holds its old partition back")
@pytest.mark.limit(180)
def test_held_back(context: Context) -> None:
    with one_broker(context, *FAST) as b:
        create(b.bootstrap, "t", 2, lake_latest="true")
        other = Producer({"bootstrap.servers": b.bootstrap, "transactional.id": "other"})
        other.init_transactions(60)
        other.begin_transaction()
        other.produce("t", b'{"n": 0}', b"held", partition=0)
        assert other.flush(60) == 0

        producer = Producer({"bootstrap.servers": b.bootstrap})
        for partition, key, value in [(0, "gone", "1"), (0, "moved", "1"), (1, "gone", None), (1, "moved", "2")]:
            producer.produce("t", value and f'{{"n": {value}}}', key, partition=partition)
            assert producer.flush(60) == 0
        wait_for("the newer changes", lambda: status(b, "t").get("latest", {}).get("rows") == 1)

        other.commit_transaction(60)
        apply(b, "t")
        expect(state(b, "t", "kafka_key_text, n"), [("held", 0), ("moved", 2)])
        b.lake_command("verify", "t")


@pytest.mark.case("latest: a rebuild mends it when retention has emptied its topic's table")
@pytest.mark.limit(180)
def test_expired(context: Context) -> None:
    with one_broker(context, *FAST, "log.retention.check.interval.ms=200", expects="the state table of t") as b:
        create(b.bootstrap, "t", retention_ms=1000, segment_ms=500, lake_retention_ms=2000, **MERGING)
        apply(b, "t", *((b"%02d" % n, b'{"n": %d}' % n) for n in range(100)))
        expect(apply(b, "t", (b"01", b'{"n": -1}'), (b"02", None))["delete_files"], 1)
        wait_for("no rows", lambda: status(b, "t")["rows"] == 0)

        for file in b.lake.glob("lipno/t__latest*/data/*.parquet"):
            if "file_path" in pq.read_schema(file).names:
                file.unlink()
        # A broker that has read the deletes still knows them.
        b.kill()
        b.start()
        b.lake_command("verify", "t", code=1)
        b.lake_command("rebuild", "t")

        latest = apply(b, "t")
        assert latest["has_gaps"] and latest["kept_rows"] > 0, latest
        expect(state(b, "t", "n"), [(0,), (-1,), *zip(range(3, 100))])


@pytest.mark.case("latest: the new configs wait for all brokers to know them")
@pytest.mark.limit(120)
def test_level(context: Context) -> None:
    with one_broker(context, *FAST, "level.max=10") as b:
        with pytest.raises(KafkaException, match="needs metadata level 11"):
            create(b.bootstrap, "t", **MERGING)

        create(b.bootstrap, "t", lake_latest="true")
        (warning,) = apply(b, "t", dms("insert", 1))["warnings"]
        assert "lake.latest.envelope=dms" in warning and "data_id" in types(b, "t_latest")


def harm(b: Broker) -> dict[str, list[tuple[Any, ...]]]:
    """Sends what older releases get wrong. Returns the source's ids and numbers, by topic."""
    for topic in ("second", "shards", "late", "renamed"):
        create(b.bootstrap, topic, 2, lake_latest="true")

    for position, (op, row) in enumerate([("c", {"id": 1, "n": 1}), ("t", None), ("c", {"id": 2, "n": 2})], 1):
        send_change(b, "second", 0, op=op, row=row, file="binlog.000001", pos=position)

    for key, shard in enumerate("ab"):
        send_change(b, "shards", 0, op="c", row={"id": key, "n": key}, table=shard, lsn=key + 1)
    send_change(b, "shards", 0, op="t", row=None, table="a", lsn=3)

    send_change(b, "late", 0, op="c", row={"id": 2, "n": 2}, lsn=1)
    send_change(b, "late", 0, op="d", row={"id": 1}, lsn=3)
    apply(b, "late")
    send_change(b, "late", 1, op="c", row={"id": 1, "n": 1}, lsn=2)

    for position, name in enumerate(("old_id", "id"), 1):
        send_change(b, "renamed", 0, op="u", row={name: 1, "n": position}, lsn=position)
    return {"second": [(2, 2)], "shards": [(1, 1)], "late": [(2, 2)], "renamed": [(1, 2)]}


@pytest.mark.case("latest: after an upgrade, verify finds the harm that a release has done and rebuild mends it")
@pytest.mark.needs("OLDER_LIPNO")
@pytest.mark.limit(240)
@pytest.mark.full
def test_harmed(context: Context) -> None:
    with Broker(os.environ["OLDER_LIPNO"].split(os.pathsep)[-1], context.work / "broker", FAST) as b:
        wanted = harm(b)
        create(b.bootstrap, "dms", lake_latest="true")
        apply(b, "dms", dms("insert", 1), dms("insert", 2), dms("delete", 1))
        for topic, rows in wanted.items():
            apply(b, topic)
            assert len(select(b, f"{topic}_latest", "*", "1")) != len(rows), f"the release has not harmed {topic}"

        b.kill()
        b.binary = str(context.binary)
        b.start()
        for topic, rows in wanted.items():
            assert b.lake_command("verify", topic, code=1)["latest"]["different"] > 0
            b.lake_command("rebuild", topic)
            apply(b, topic)
            expect(state(b, topic, "id, n"), rows)
            b.lake_command("verify", topic)

        assert "lake.latest.envelope=dms" in b.lake_command("verify", "dms")["latest"]["warnings"][0]
        assert apply(b, "dms", dms("insert", 3))["warnings"] and "data_id" in types(b, "dms_latest")
        alter(b.bootstrap, "dms", lake_latest_envelope="dms")
        wait_for("the source's columns", lambda: "id" in types(b, "dms_latest"))
        expect(state(b, "dms", "id"), [(2,), (3,)])


@pytest.mark.case("latest: a column that is added within a millisecond of an older change is not taken for dropped")
def test_added_at_once(context: Context) -> None:
    def flattened(name: str, payload: dict[str, int]) -> bytes:
        fields = [{"field": field, "type": "int32", "optional": True} for field in payload]
        return json.dumps({"schema": {"type": "struct", "name": f"shop.t.{name}", "fields": fields}, "payload": payload}).encode()

    with one_broker(context, *FAST) as b:
        create(b.bootstrap, "t", 2, **MERGING)
        producer = Producer({"bootstrap.servers": b.bootstrap})
        now_ms = int(time.time() * 1000)

        def send(row: dict[str, int], partition: int, sent_ms: int) -> None:
            producer.produce("t", flattened("Value", row), flattened("Key", {"id": row["id"]}), partition, timestamp=sent_ms)
            assert producer.flush(30) == 0

        send({"id": 1}, 0, now_ms - 10)
        send({"id": 2}, 1, now_ms)
        send({"id": 3, "added": 7}, 0, now_ms)
        apply(b, "t")
        expect(state(b, "t", "id, added"), [(1, None), (2, None), (3, 7)])

        send({"id": 4, "added": 8}, 1, now_ms + 10)
        apply(b, "t")
        expect(state(b, "t", "sum(added) OVER ()")[0], (15,))

        # It is dropped, and comes back.
        send({"id": 5}, 1, now_ms + 20)
        send({"id": 6}, 1, now_ms + 30)
        send({"id": 7, "added": 9}, 0, now_ms + 30)
        apply(b, "t")
        expect([row for row in state(b, "t", "id, added") if row[1]], [(7, 9)])
