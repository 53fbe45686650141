"""How fast values with schemas become rows, and changes reach a state table. It notes figures and asserts no time."""

import functools
import json
import random
import statistics
import time
from collections.abc import Callable, Iterable
from typing import Any

import fastavro
import pytest
from confluent_kafka import Producer

from cases.schemas.random_schemas import message_class
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.engines import attached
from cases.support.schemas import avro, framed, record, register, status
from cases.support.speed import cpu_of
from cases.support.topics import alter, create, send, wait_for_lake

ROUNDS = 5
KEYS = 1_000_000
COMMIT_S = 1


def optimised(context: Context) -> Broker:
    return Broker(context.values["released_broker"], context.work / "broker", [f"lake.commit.interval.ms={COMMIT_S * 1000}"])


def cpu_until(broker: Broker, work: Callable[[], object]) -> float:
    before = cpu_of(broker.process.pid)
    work()
    return float(cpu_of(broker.process.pid) - before)


@pytest.mark.case("schemas: figures of the flights as JSON and Avro and Protobuf")
@pytest.mark.needs("released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_formats(context: Context) -> None:
    # The example's package is on the path once `engines` is imported.
    from flights.data import TEXT, flights

    texts = [value for _, _, value in flights()]
    rows: list[dict[str, Any]] = [json.loads(text) for text in texts]
    schema = record(**{name: ["null", "string" if name in TEXT else "long"] for name in rows[0]})
    fields = (f"optional {'string' if name in TEXT else 'sint64'} {name} = {n};" for n, name in enumerate(rows[0], 1))
    proto = f'syntax = "proto3"; message Flight {{ {" ".join(fields)} }}'
    message, parsed = message_class(context.work, proto, "Flight"), fastavro.parse_schema(schema)
    formats = {
        "JSON": (None, texts),
        "AVRO": (schema, [avro(parsed, row) for row in rows]),
        "PROTOBUF": (proto, [b"\0" + message(**row).SerializeToString() for row in rows]),
    }
    seconds: dict[str, list[float]] = {kind: [] for kind in formats}
    with optimised(context) as b:
        for turn in range(ROUNDS):
            for kind, (text, payloads) in formats.items():
                topic = f"{kind.lower()}{turn}"
                create(b.bootstrap, topic, lake_mode="off")
                schema_id = text and register(b, f"{topic}-value", text, kind)
                send(b.bootstrap, topic, [framed(schema_id, p) for p in payloads] if schema_id else payloads)
                seconds[kind].append(cpu_until(b, functools.partial(convert, b, topic, len(rows))))
    speeds = {kind: len(rows) / statistics.median(all_) for kind, all_ in seconds.items()}
    context.note(", ".join(f"{kind} {v:,.0f} rows a CPU-second ({v / speeds['JSON']:.2f}x)" for kind, v in speeds.items()))


def convert(broker: Broker, topic: str, count: int) -> None:
    alter(broker.bootstrap, topic, lake_mode="copy")
    table = wait_for_lake(broker.lake_command, topic)
    assert table["rows"] == count and table["columns"] == 20, table


def envelope(name: str, fields: dict[str, Any]) -> dict[str, Any]:
    def typed(field: str, kind: Any) -> dict[str, Any]:
        return (envelope(field, kind) if isinstance(kind, dict) else {"type": kind}) | {"optional": True, "field": field}

    return {"type": "struct", "name": name, "fields": [typed(field, kind) for field, kind in fields.items()]}


ROW = {"id": "int64", "customer": "string", "price": "double", "quantity": "int32", "status": "string"}
SOURCE = {"connector": "string", "ts_us": "int64", "db": "string", "table": "string", "txId": "int64", "lsn": "int64"}
KEY, VALUE = (
    '{"schema":' + json.dumps(envelope(name, fields), separators=(",", ":")) + ',"payload":%s}'
    for name, fields in (("Key", {"id": "int64"}), ("Envelope", {"before": ROW, "after": ROW, "source": SOURCE, "op": "string"}))
)


def change(producer: Producer, key: int, lsn: int) -> None:
    row = {"id": key, "customer": f"customer {key % 9973}", "price": lsn % 10_000 / 100, "quantity": lsn % 7, "status": "paid"}
    source = {
        "connector": "postgresql",
        "ts_us": 1_800_000_000_000_000 + lsn,
        "db": "shop",
        "table": "t",
        "txId": lsn,
        "lsn": lsn,
    }
    while len(producer) > 50_000:
        producer.poll(0.01)
    producer.produce(
        "t", VALUE % json.dumps({"before": None, "after": row, "source": source, "op": "u"}), KEY % f'{{"id":{key}}}'
    )


@pytest.mark.case("latest: figures of a million rows")
@pytest.mark.needs("released")
@pytest.mark.limit(900)
@pytest.mark.full
@pytest.mark.alone
def test_state(context: Context) -> None:
    with optimised(context) as b:
        create(b.bootstrap, "t", 3, lake_value_format="connect")
        producer = Producer({"bootstrap.servers": b.bootstrap, "compression.type": "lz4"})

        def load() -> None:
            alter(b.bootstrap, "t", lake_latest="true")
            wait_for("all changes", lambda: status(b, "t").get("latest", {}).get("lag_offsets") == 0, 300)

        def speed(keys: Iterable[int], first_lsn: int) -> float:
            """The state table waits until the topic's table has the changes, so that only its own work is counted."""
            alter(b.bootstrap, "t", lake_latest="false")
            for lsn, key in enumerate(keys, first_lsn):
                change(producer, key, lsn)
            assert producer.flush(120) == 0
            wait_for_lake(b.lake_command, "t", 300)
            return KEYS / cpu_until(b, load)

        inserts, updates = speed(range(KEYS), 1), speed(random.Random(1).choices(range(KEYS), k=KEYS), KEYS + 1)
        behind = []
        # Each turn changes keys in every file, right after a run, which is the worst moment.
        for turn in range(2, ROUNDS + 2):
            for n in range(1000):
                change(producer, n * (KEYS // 1000), turn * KEYS + n + 1)
            assert producer.flush(60) == 0
            began, query = (
                time.monotonic(),
                f"SELECT count(*) FROM lake.lipno.t_latest WHERE kafka_change_position > {turn * KEYS}",
            )
            while attached(b.http).execute(query).fetchone() != (1000,):
                time.sleep(0.2)
            behind.append(time.monotonic() - began)
        assert b.lake_command("verify", "t")["latest"]["rows"] == KEYS
    context.note(f"{inserts:,.0f} inserts and {updates:,.0f} updates of random keys a CPU-second")
    context.note(f"at most {max(behind):.1f} s behind, with commits every {COMMIT_S} s")
