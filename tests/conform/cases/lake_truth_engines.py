"""Spark and Trino find in the columns what DuckDB and PyIceberg do: all truths, and what is sent at random. Only with --full."""

from itertools import chain

from . import lake_random, s3
from .case import case
from .lake_spark import Spark
from .lake_trino import Trino, of_s3
from .lake_truth import one_broker
from .truth import Held
from .truths import LISTS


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
    with lake_random.world(context.binary, on) as broker:
        run = lake_random.Run(broker, seed=100)
        found = run.faults(is_read=False)
        assert not found, lake_random.told(run, found, on)
        with start(context, broker) as engine:
            rows = reader(engine, quote)
            for t in run.topics:
                wrong = list(lake_random.by_engine(t, lake_random.Engines(broker), rows))
                assert not wrong, f"{name} {t.name}: {wrong[:3]}"
        context.note(f"{sum(len(t.values) for t in run.topics):,} rows on {on}")


@case("lake truth: all of it in Spark", needs=["spark"], full=True, limit=300)
def in_spark(context):
    truths(context, "Spark", Spark, "`")


@case("lake truth: all of it in Trino", needs=["trino"], full=True, limit=300)
def in_trino(context):
    truths(context, "Trino", Trino, '"')


@case("lake random: Spark finds what was sent, on S3", needs=["spark"], full=True, limit=300)
def random_in_spark(context):
    at_random(context, "Spark", lambda c, broker: Spark(c, broker.http, **s3.own_of(broker)), "`", "S3")


@case("lake random: Spark with Iceberg 1.5 finds what was sent, on a folder", needs=["spark"], full=True, limit=300)
def random_in_old_spark(context):
    at_random(context, "Spark", lambda c, broker: Spark(c, broker.http, "old_spark_command"), "`", "a folder")


@case("lake random: Trino finds what was sent, on S3", needs=["trino"], full=True, limit=300)
def random_in_trino(context):
    def start(c, broker):
        (port,) = (s.rsplit(":", 1)[1] for s in broker.settings if s.startswith("lake.s3.endpoint="))
        return Trino(c, broker.http, **of_s3(port, s3.READER))

    at_random(context, "Trino", start, '"', "S3")
