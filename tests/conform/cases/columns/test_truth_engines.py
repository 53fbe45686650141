"""Spark and Trino find in the columns what DuckDB and PyIceberg do: all truths, and what is sent at random. Only with --full."""

from itertools import chain

import pytest

from cases.columns import random_runs
from cases.columns.truths import LISTS
from cases.support import s3
from cases.support.lake_truth import one_broker
from cases.support.spark import Spark
from cases.support.trino import Trino, of_s3
from cases.support.truth import Held


def reader(engine, quote):
    """Rows of an engine that answers in JSON."""

    def rows(topic, names):
        columns = ", ".join(f"{quote}{name}{quote}" for name in names)
        found = engine.rows(f"SELECT {columns} FROM lake.lipno.{topic}")
        return [dict(zip(names, map(plain, row), strict=True)) for row in found]

    return rows


def plain(value):
    return bytes.fromhex(value["hex"]) if isinstance(value, dict) else value


def truths(context, name, start, quote):
    with one_broker(context) as broker:
        held = Held(broker, list(chain.from_iterable(listed() for listed in LISTS.values())))
        with start(context, broker.http) as engine:
            held.check({name: reader(engine, quote)})
        context.note(f"{len(held.truths)} topics")


def at_random(context, name, start, quote, on):
    """What a random run leaves, read once by this engine."""
    with random_runs.world(context.binary, on) as broker:
        run = random_runs.Run(broker, seed=100)
        found = run.faults(is_read=False)
        assert not found, random_runs.told(run, found, on)
        with start(context, broker) as engine:
            rows = reader(engine, quote)
            for t in run.topics:
                wrong = list(random_runs.by_engine(t, random_runs.Engines(broker), rows))
                assert not wrong, f"{name} {t.name}: {wrong[:3]}"
        context.note(f"{sum(len(t.values) for t in run.topics):,} rows on {on}")


@pytest.mark.case("lake truth: all of it in Spark")
@pytest.mark.needs("spark")
@pytest.mark.limit(300)
@pytest.mark.full
def test_in_spark(context):
    truths(context, "Spark", Spark, "`")


@pytest.mark.case("lake truth: all of it in Trino")
@pytest.mark.needs("trino")
@pytest.mark.limit(300)
@pytest.mark.full
def test_in_trino(context):
    truths(context, "Trino", Trino, '"')


@pytest.mark.case("lake random: Spark finds what was sent, on S3")
@pytest.mark.needs("spark")
@pytest.mark.limit(300)
@pytest.mark.full
def test_random_in_spark(context):
    at_random(context, "Spark", lambda c, broker: Spark(c, broker.http, **s3.own_of(broker)), "`", "S3")


@pytest.mark.case("lake random: Spark with Iceberg 1.5 finds what was sent, on a folder")
@pytest.mark.needs("spark")
@pytest.mark.limit(300)
@pytest.mark.full
def test_random_in_old_spark(context):
    at_random(context, "Spark", lambda c, broker: Spark(c, broker.http, "old_spark_command"), "`", "a folder")


@pytest.mark.case("lake random: Trino finds what was sent, on S3")
@pytest.mark.needs("trino")
@pytest.mark.limit(300)
@pytest.mark.full
def test_random_in_trino(context):
    def start(c, broker):
        (port,) = (s.rsplit(":", 1)[1] for s in broker.settings if s.startswith("lake.s3.endpoint="))
        return Trino(c, broker.http, **of_s3(port, s3.READER))

    at_random(context, "Trino", start, '"', "S3")
