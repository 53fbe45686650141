"""Random schemas and values give the rows that fastavro and Python's protobuf read from the same bytes, in every engine."""

import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from cases.schemas.random_schemas import ROWS, Random, Sample, avro_sample, compare, of_duckdb, proto_sample
from cases.support import engines, sql
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.schemas import expect, framed, register, settled
from cases.support.spark import Spark
from cases.support.topics import create, send
from cases.support.trino import Trino


def leaves(value: Any, path: tuple[str | int, ...] = ()) -> Iterator[tuple[tuple[str | int, ...], Any]]:
    """The integers, texts and booleans in structs and in the first elements of lists, which all engines show alike."""
    if isinstance(value, dict):
        for key, one in value.items():
            yield from leaves(one, (*path, key))
    elif isinstance(value, list) and value:
        yield from leaves(value[0], (*path, 0))
    elif isinstance(value, int | str):
        yield path, value


def column_of(who: str, path: tuple[str | int, ...]) -> str:
    if who == "lipno-sql":
        return f"to_jsonb({path[0]}) #>> '{{{','.join(map(str, path[1:]))}}}'"
    return "t" + "".join(f"[{int(who == 'Trino')}]" if step == 0 else f".{step}" for step in path)


def compare_leaves(who: str, table: str, sample: Sample, rows: Callable[[str], list[Any]]) -> None:
    for offset, row in enumerate(sample.rows[:3]):
        wanted = dict(leaves(row))
        if wanted:
            columns = ", ".join(column_of(who, path) for path in wanted)
            (found,) = rows(f"SELECT {columns} FROM {table} t WHERE kafka_offset = {offset}")
            # Some engines give decimals, or all that is in JSON, as text.
            texts = [[str(value).lower() for value in values] for values in (found, wanted.values())]
            assert texts[0] == texts[1], (who, found, wanted, sample.schema)


def samples(context: Context, broker: Broker, count: int) -> dict[str, Sample]:
    seed = context.seed(random.randrange(2**32) if context.full else 1)
    context.note(f"seed {seed}, {2 * count} schemas")
    r, made = Random(seed), {}
    for n in range(count):
        made |= {f"avro{n}": avro_sample(r), f"proto{n}": proto_sample(r, context.work)}
    for topic, sample in made.items():
        create(broker.bootstrap, topic)
        schema_id = register(broker, f"{topic}-value", sample.schema, sample.kind)
        send(broker.bootstrap, topic, [framed(schema_id, payload) for payload in sample.payloads])
    return made


@pytest.mark.case("schemas: random Avro and Protobuf in DuckDB and PyIceberg and lipno-sql")
@pytest.mark.limit(240, full=1200)
def test_in_duckdb(context: Context) -> None:
    with sql.sql_broker(context, "lake.commit.interval.ms=300") as broker, sql.connect(sql.port_of(broker)) as connection:
        for topic, sample in samples(context, broker, 100 if context.full else 6).items():
            settled(broker, topic)
            compare("DuckDB", sample, of_duckdb(broker, f"lipno.{topic}"))
            compare("PyIceberg", sample, engines.catalog(broker.http).load_table(f"lipno.{topic}").scan().to_arrow())
            compare_leaves("lipno-sql", topic, sample, lambda query: sql.rows(connection, query))
            broker.lake_command("verify", topic)


@pytest.mark.case("schemas: random Avro and Protobuf in live tables")
@pytest.mark.limit(180, full=600)
def test_live(context: Context) -> None:
    with sql.sql_broker(context, "lake.commit.interval.ms=3600000") as broker:
        for topic, sample in samples(context, broker, 30 if context.full else 2).items():
            compare("DuckDB", sample, of_duckdb(broker, f"lipno_live.{topic}"))


def in_engine(context: Context, start: Callable[[Context, str], Any]) -> None:
    with sql.sql_broker(context, "lake.commit.interval.ms=300") as broker, start(context, broker.http) as engine:
        for topic, sample in samples(context, broker, 15).items():
            settled(broker, topic)
            expect(len(engine.rows(f"SELECT * FROM lake.lipno.{topic}")), ROWS)
            compare_leaves(engine.NAME, f"lake.lipno.{topic}", sample, engine.rows)


@pytest.mark.case("schemas: random Avro and Protobuf in Spark")
@pytest.mark.needs("spark")
@pytest.mark.limit(400)
@pytest.mark.full
def test_in_spark(context: Context) -> None:
    in_engine(context, Spark)


@pytest.mark.case("schemas: random Avro and Protobuf in Trino")
@pytest.mark.needs("trino")
@pytest.mark.limit(400)
@pytest.mark.full
def test_in_trino(context: Context) -> None:
    in_engine(context, Trino)
