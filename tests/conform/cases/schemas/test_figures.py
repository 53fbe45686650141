"""How fast values with schemas become rows. It notes figures and asserts no time."""

import functools
import json
from collections.abc import Callable
from typing import Any

import fastavro
import pytest

from cases.schemas.random_schemas import message_class
from cases.support import figures
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.schemas import avro, framed, record, register
from cases.support.speed import cpu_of
from cases.support.topics import alter, create, send, wait_for_lake

ROUNDS = 5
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
    for turn in range(ROUNDS):
        speeds = [(f"as {kind}", len(rows) / passes[turn], "rows/CPU-s") for kind, passes in seconds.items()]
        figures.note(context, "the flights become a table", *speeds)


def convert(broker: Broker, topic: str, count: int) -> None:
    alter(broker.bootstrap, topic, lake_mode="copy")
    table = wait_for_lake(broker.lake_command, topic)
    assert table["rows"] == count and table["columns"] == 20, table
