"""Engines read and filter every type, before and after a fill and a merge.

Each commit has one value of each type, so a wrong bound makes an engine skip a file, and the filter then lacks its rows.
"""

import pytest

from cases.support import engines
from cases.support.lake_truth import one_broker
from cases.support.lake_types import TOPIC, UPKEEP, check_pyiceberg, check_sql, stages
from cases.support.spark import Spark
from cases.support.trino import Trino


@pytest.mark.case("lake types: DuckDB and PyIceberg read and filter every type")
@pytest.mark.limit(180)
def test_in_duckdb(context):
    with one_broker(context, UPKEEP) as broker:
        for count in stages(broker):
            d = engines.attached(broker.http)
            check_sql("DuckDB", lambda query, d=d: d.execute(query).fetchall(), count)
            check_pyiceberg(engines.catalog(broker.http).load_table(f"lipno.{TOPIC}"), count)
        query = f"SELECT sum(item.qty) FROM (SELECT unnest(items__list) AS item FROM lake.lipno.{TOPIC} WHERE n < 4)"
        assert d.execute(query).fetchone() == (3.5,)


def in_engine(context, name, start):
    with one_broker(context, UPKEEP) as broker, start(context, broker.http) as engine:
        for count in stages(broker):
            if name == "Spark":
                engine.ask(f"REFRESH TABLE lake.lipno.{TOPIC}")
            check_sql(name, engine.rows, count)


@pytest.mark.case("lake types: Spark reads and filters every type")
@pytest.mark.needs("spark")
@pytest.mark.limit(400)
@pytest.mark.full
def test_in_spark(context):
    in_engine(context, "Spark", Spark)


@pytest.mark.case("lake types: Trino reads and filters every type")
@pytest.mark.needs("trino")
@pytest.mark.limit(400)
@pytest.mark.full
def test_in_trino(context):
    in_engine(context, "Trino", Trino)
