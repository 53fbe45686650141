"""The audit log as a table: DuckDB says who did what, on one broker and on three."""

import json
import time
from typing import Any

import pytest
from confluent_kafka import KafkaError, Producer

from cases.support.broker import wait_for
from cases.support.clients import confluent
from cases.support.context import Context
from cases.support.engines import connect
from cases.support.records import PARTITIONS
from cases.support.secured import Secured, ask, secured, url

TEXTS = ("kind", "principal", "address", "listener", "api", "operation", "resource_type", "resource", "result", "detail")
COLUMNS = {"time": "TIMESTAMP WITH TIME ZONE", "broker": "BIGINT", **dict.fromkeys(TEXTS, "VARCHAR"), "count": "BIGINT"}


def write(s: Secured, topic: str, partitions: int) -> set[int]:
    """The error codes that alice gets for a record in each of the first partitions."""
    codes: set[int] = set()
    producer = Producer({"bootstrap.servers": s.bootstrap, "log_level": 0, **confluent.secured(s.security("alice"))})
    for partition in range(partitions):
        producer.produce(topic, b"1", partition=partition, on_delivery=lambda e, _: codes.add(e.code() if e else 0))
    assert producer.flush(60) == 0
    return codes


def who_did_what(context: Context, brokers: int) -> None:
    began = time.time()
    with secured(context, "SCRAM-SHA-512", "lake.commit.interval.ms=500", brokers=brokers) as s:
        s.create("payments", "salaries")
        s.allow(("WRITE", "TOPIC", "payments"), ("DESCRIBE", "TOPIC", "salaries"), ("DESCRIBE", "BROKER", "kafka-cluster"))
        wait_for(
            "the rights", lambda: all(ask(url(b, "/metrics"), s.both, "alice", s.passwords["alice"])[0] == 200 for b in s.brokers)
        )
        # After a refusal, librdkafka fails the records of the topic's other partitions with a code of its own.
        codes = (write(s, "payments", PARTITIONS), write(s, "salaries", 1))
        assert codes == ({0}, {KafkaError.TOPIC_AUTHORIZATION_FAILED}), codes
        for broker in s.brokers:
            assert ask(url(broker, "/metrics"), s.both, "alice", s.password(f"nobody at {broker.http}"))[0] == 401
        table = url(s.brokers[0], "/v1/namespaces/lipno/tables/_lipno_audit")
        assert ask(table, s.both, "alice", s.passwords["alice"])[0] == 403
        d = connect()

        def query(sql: str) -> list[tuple[Any, ...]]:
            status, body = ask(table, s.both, "admin", s.passwords["admin"])
            if status == 404:
                return []
            d.execute(f"CREATE OR REPLACE VIEW audit AS FROM iceberg_scan('{json.loads(body)['metadata-location']}')")
            # A table gets its typed columns with its first rows.
            return list(d.execute(sql).fetchall()) if d.execute("SELECT 1 FROM audit LIMIT 1").fetchall() else []

        def gives(sql: str, *rows: tuple[Any, ...]) -> None:
            wait_for(lambda: f"{sql}: {query(sql)}", lambda: sorted(query(sql)) == list(rows))

        gives(
            "SELECT DISTINCT resource, principal, address, result FROM audit WHERE operation = 'Write'",
            ("payments", "User:alice", "127.0.0.1", "allowed"),
            ("salaries", "User:alice", "127.0.0.1", "denied"),
        )
        gives(
            "SELECT api, sum(count) FROM audit WHERE kind = 'change' AND principal = 'User:admin' GROUP BY ALL",
            ("CreateAcls", 3),
            ("CreateTopics", 2),
        )
        gives(
            "SELECT broker, sum(count) FROM audit WHERE kind = 'login' AND result = 'failed' GROUP BY ALL",
            *((n + 1, 1) for n in range(brokers)),
        )
        gives(
            "SELECT DISTINCT principal, result FROM audit WHERE resource = '_lipno_audit' AND operation = 'Read'",
            ("User:admin", "allowed"),
            ("User:alice", "denied"),
        )
        assert {c[0]: c[1] for c in query("DESCRIBE audit") if not c[0].startswith("kafka_")} == COLUMNS
        [(errors, first, last)] = query("SELECT count(kafka_error), epoch(min(time)), epoch(max(time)) FROM audit")
        assert errors == 0 and began <= first <= last <= time.time(), (errors, began, first, last)


@pytest.mark.case("audit: SQL on the table of one broker")
@pytest.mark.needs("openssl")
@pytest.mark.full
def test_on_one_broker(context: Context) -> None:
    who_did_what(context, brokers=1)


@pytest.mark.case("audit: SQL on the table of three brokers")
@pytest.mark.needs("openssl")
def test_on_three_brokers(context: Context) -> None:
    who_did_what(context, brokers=3)
