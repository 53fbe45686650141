"""Engines query live tables while clients produce, abort, compact and delete, columns become wider and leaders are killed.

Each result must have all that a `read_committed` consumer could read before the query, and must equal the same rows of the table
once everything is committed. The brokers have their default settings for the lake. Only the short form waits longer
than `lake.live.wait.ms` does by default, because it shares two cores with many other tests.
"""

import pytest

from cases.support import engines, s3
from cases.support.context import Context
from cases.support.live_load import COLUMNS, QUERY, TOPIC, Offsets, Row, offsets_in, place, prove
from cases.support.spark import Spark
from cases.support.trino import Trino, of_s3
from cases.support.variants import BROKERS, JVM_ENGINES, variant

# An unoptimised broker needs a core of its own to commit and widen within the default of `lake.live.wait.ms`.
pytestmark = pytest.mark.alone_if_full

PLACES = [
    variant("one broker", "folder"),
    variant("one broker", "S3", full=True),
    variant("three brokers", "private folder", full=True),
    variant("three brokers", "shared folder", full=True),
    variant("three brokers", "S3", full=True),
]


@pytest.mark.case("live tables under load: DuckDB and PyIceberg, {size}, {on}")
@pytest.mark.limit(200)
@pytest.mark.parametrize(("size", "on"), PLACES)
def test_in_python(context: Context, size: str, on: str) -> None:
    with place(context, BROKERS[size], on) as (brokers, whole, _):
        d = engines.attached(brokers[0].http, s3.secret_of(brokers[0]))
        catalog = engines.catalog(brokers[0].http, **s3.own_of(brokers[0]))

        def pyiceberg() -> tuple[list[Row], Offsets]:
            table = catalog.load_table(f"lipno_live.{TOPIC}")
            rows = table.scan(selected_fields=COLUMNS).to_arrow().select(COLUMNS).to_pylist()
            return [tuple(row.values()) for row in rows], offsets_in(table.current_snapshot().summary["lipno.offsets"])

        prove(context, brokers, [lambda: (d.execute(QUERY.format("lipno_live")).fetchall(), {}), pyiceberg], whole)


@pytest.mark.case("live tables under load: {name}, {size}, {on}")
@pytest.mark.limit(200)
@pytest.mark.full
@pytest.mark.parametrize(("size", "on"), PLACES)
@pytest.mark.parametrize("name", JVM_ENGINES)
def test_in_java(context: Context, name: str, size: str, on: str) -> None:
    with place(context, BROKERS[size], on) as (brokers, whole, port):
        first = brokers[0]
        kind, own = (Spark, s3.own_of(first)) if name == "Spark" else (Trino, of_s3(port, s3.READER) if port else {})
        with kind(context, first.http, **own) as started:
            prove(context, brokers, [lambda: (list(map(tuple, started.rows(QUERY.format("lipno_live")))), {})], whole)
            travel = {"Spark": "TIMESTAMP AS OF now()", "Trino": "FOR TIMESTAMP AS OF now() - INTERVAL '1' SECOND"}[name]
            started.refused(f"{QUERY.format('lipno_live')} {travel}", "napshot" if name == "Spark" else "No version history")
