"""The lake's features on mirrored topics, whose logs have skips and whose records are older than their copies."""

import json
import re
import time
from datetime import UTC, datetime, timedelta

import pytest
from confluent_kafka import Producer

from cases.commands.program import Lipno
from cases.mirrors import mirroring, sources
from cases.mirrors.mirroring import QUICK, Proxy, wait_copied, wait_state, whole
from cases.support import latest, published, registry, schemas, sql
from cases.support.arranging import AT_ONCE, arranged
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.lake_glue import with_glue
from cases.support.topics import create, send, wait_for_lake

DAYS = 20
RECORDS_A_DAY = 10_000
FIRST_DAY = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.case("mirrors: a state table and an arranged one of aborted and committed changes are in S3 and Glue")
@pytest.mark.needs("minio")
@pytest.mark.limit(180)
def test_features(context: Context) -> None:
    source = Broker(context.binary, context.work / "source", [*QUICK, "lake.mode=off"])

    with source, with_glue(context, *QUICK, AT_ONCE) as (target, glue, port):
        create(source.bootstrap, "stock")
        configs = ["--topic-config=lake.latest=true", "--topic-config=lake.partition.by=day(kafka_timestamp)"]
        Lipno.at(context, target)("mirror", "add", "m", "--from", source.bootstrap, *configs)

        producer = mirroring.transactional(source.bootstrap, "shop")
        for turn in range(6):
            producer.begin_transaction()
            producer.produce("stock", json.dumps({"n": turn}), "kettle")
            producer.produce("stock", json.dumps({"n": 10 + turn}) if turn == 0 else None, f"mug {turn // 4}")
            assert producer.flush(60) == 0
            end = producer.abort_transaction if turn in (1, 2, 3, 5) else producer.commit_transaction
            end(60)
        wait_copied(source.bootstrap, target.bootstrap, "stock")

        arranged(target, "stock")
        latest.apply(target, "stock")
        assert latest.state(target, "stock", "kafka_key, n") == [(b"kettle", 4), (b"mug 0", 10)]
        published.wait_published(target, "stock")
        assert published.column(glue.catalog(port), "stock", "kafka_offset") == [0, 1, 12, 13]
        target.lake_command("verify", "stock")


def scanned_rows(connection: sql.Connection, query: str) -> float:
    plan = str(sql.rows(connection, f"EXPLAIN ANALYZE {query}"))
    (found,) = re.findall(r"page_index_rows_pruned=[^→]*→ ([\d.]+) ?(K?) matched", plan)
    return float(found[0]) * (1000 if found[1] else 1)


@pytest.mark.case("mirrors: a query of one day of a backlog reads little more than that day")
@pytest.mark.limit(180)
def test_backlog_by_time(context: Context) -> None:
    source = Broker(context.binary, context.work / "source", [*QUICK, "lake.mode=off", "sql.listeners="])

    with source, sql.sql_broker(context, *QUICK) as target, sql.connect(sql.port_of(target)) as connection:
        create(source.bootstrap, "orders", retention_ms=-1)
        producer = Producer({"bootstrap.servers": source.bootstrap, "queue.buffering.max.messages": 0})
        for number in range(DAYS * RECORDS_A_DAY):
            at = FIRST_DAY + timedelta(days=number / RECORDS_A_DAY)
            producer.produce("orders", b'{"n": %d}' % number, timestamp=round(at.timestamp() * 1000))
        assert producer.flush(60) == 0

        Lipno.at(context, target)("mirror", "add", "m", "--from", source.bootstrap)
        wait_copied(source.bootstrap, target.bootstrap, "orders")
        wait_for_lake(target.lake_command, "orders")

        query = "SELECT sum(n) FROM orders WHERE kafka_timestamp >= '2026-01-08' AND kafka_timestamp < '2026-01-09'"
        assert sql.one(connection, query) == sum(range(7 * RECORDS_A_DAY, 8 * RECORDS_A_DAY))
        assert RECORDS_A_DAY <= scanned_rows(connection, query) <= 5 * RECORDS_A_DAY


@pytest.mark.case("mirrors: Avro rows are typed although their schema comes later")
@pytest.mark.limit(240)
def test_late_schema(context: Context) -> None:
    proxy = Proxy()
    # The checksum keeps the schema out, and no other record.
    proxy.forge = lambda key, answer: whole(key, answer.replace(b"amount", b"amounT"))

    with sources.lipno_behind(context, proxy) as source, Broker(context.binary, context.work / "b", QUICK) as target:
        schema = schemas.record("Sale", amount="long")
        key, value = registry.of_confluent("sales-value", 1, 1, json.dumps(schema))
        create(source.bootstrap, "_schemas", cleanup_policy="compact")
        schemas.send_pairs(source.bootstrap, "_schemas", [(json.dumps(key).encode(), json.dumps(value).encode())])
        create(source.bootstrap, "sales")
        send(source.bootstrap, "sales", [schemas.framed(1, schemas.avro(schema, {"amount": n})) for n in range(10)])

        lipno = Lipno.at(context, target)
        lipno("mirror", "add", "m", "--from", proxy.address)
        wait_copied(source.bootstrap, target.bootstrap, "sales")
        wait_state(lipno, "_schemas", "failing")
        # Longer than a table waits for a registry that does not know an id.
        time.sleep(70 if context.full else 0)

        proxy.forge = whole
        wait_copied(source.bootstrap, target.bootstrap, "_schemas")
        schemas.settled(target, "sales")
        assert schemas.select(target, "sales", "amount, kafka_error") == [(n, None) for n in range(10)]
