"""Arranged tables as others see them: the console, REST catalogs, the names of `<table>_log`, and engines on rarer types."""

import json
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from typing import Any

import pytest

from cases.support import engines, published, s3, sql
from cases.support.arranging import AT_ONCE, arranged, objects, verify
from cases.support.broker import Broker, wait_for
from cases.support.browser import NEEDS, browser
from cases.support.context import Context
from cases.support.latest import apply, has_below
from cases.support.rest_catalog import WAYS, with_catalog
from cases.support.schemas import expect, settled, status
from cases.support.topics import alter, create, delete, own_broker, send

MARKUP = "<img src=x>"
PRICES = [Decimal(text) for text in ("-99999.99", "-10.00", "-0.51", "-0.50", "-0.01", "0.00", "0.49", "1.28", "10.65")]
TIMES = [datetime.fromisoformat(text) for text in ("1969-12-31T23:59:59.999999", "1970-01-01", "2031-05-06T07:08:09.000001")]
RARER: dict[str, list[Any]] = {
    "price": PRICES,
    "total": PRICES,
    "big": [price * 10**20 for price in PRICES],
    "paid": [True, False],
    "seen": TIMES,
    "n": [-(2**30), -1, 7],
}
RARER_TYPES = "id long, price decimal(9,2), total decimal(18,2), big decimal(38,2), paid boolean, seen timestamp, n int"
RARER_SPECS = ("price, paid", "truncate(50, price)", "bucket(4, price)", "big", "truncate(50, big)", "bucket(4, big)")
RARER_SPECS_TOO = ("seen", "day(seen)", "bucket(4, seen)", "truncate(10, n)", "bucket(4, n)", "truncate(50, total)")
# DuckDB reads the 32 bits of such a constant as 64, and fails with an internal error unless the others happen to fit.
NOT_FOR_DUCKDB = "truncate(50, price)"


@pytest.mark.case("lake arranged: the console lists partitions and what waits")
@pytest.mark.release
@pytest.mark.needs(*NEEDS)
def test_in_console(context: Context) -> None:
    with own_broker(context, AT_ONCE) as broker, browser(context) as b:
        create(broker.bootstrap, "t", lake_partition_by="k")
        send(broker.bootstrap, "t", objects(*({"k": k} for k in ["a"] * 3 + [MARKUP] * 2 + [None])))
        arranged(broker, "t")
        alter(broker.bootstrap, "t", lake_partition_by="absent")
        send(broker.bootstrap, "t", objects({"k": "a"}))
        settled(broker, "t")
        c = b.console(broker, "topics/t/table")
        c.says("Arranging waits, because")
        c.says("· 1 file")
        rows = wait_for("the partitions", lambda: sorted(row[:3] for row in c.rows("Partitions")))
        assert all(row in rows for row in ([f"k={MARKUP}", "2", "1"], ["k=a", "3", "1"], ["k=null", "1", "1"])), rows
        assert not c.page.locator("main img").count()
        c.inspect("arranged")


@pytest.mark.case("lake arranged: the log table is renamed and dropped with its topic's table")
def test_log_names(context: Context) -> None:
    with own_broker(context, AT_ONCE, "lake.upkeep.interval.ms=300") as b:

        def names() -> set[str]:
            return {name for *_, name in engines.catalog(b.http).list_tables("lipno")}

        for topic, fate in (("kept", "keep"), ("dropped", "drop")):
            create(b.bootstrap, topic, lake_partition_by="k", lake_latest="true", lake_on_topic_delete=fate)
            apply(b, topic, (b"a", b'{"k": 1}'))
            arranged(b, topic)
            assert f"{topic}_log" in names()
            assert {status(b, f"{topic}_{kind}")["table"] for kind in ("log", "latest")} == {topic}
        kept = f"kept__{b.lake_command('status', 'kept')['tables'][0]['topic_id'][:8]}"
        for topic in ("kept", "dropped"):
            delete(b.bootstrap, topic)
        wait_for(names, lambda: names() == {kept, f"{kept}_latest", f"{kept}_log"})
        wait_for("the files go", lambda: not any(has_below(table, "*.parquet") for table in b.lake.glob("lipno/dropped*")))
        expect(engines.attached(b.http).execute(f"SELECT kafka_key FROM lake.lipno.{kept}_log").fetchall(), [(b"a",)])


@pytest.mark.case("lake arranged: a REST catalog that takes {way} follows its specs")
@pytest.mark.needs("minio", "java")
@pytest.mark.full
@pytest.mark.parametrize("way", WAYS)
def test_in_rest_catalog(context: Context, way: str) -> None:
    with with_catalog(context, way, AT_ONCE) as (b, outer):
        create(b.bootstrap, "t")
        duck = engines.attached(outer.open.url.removeprefix("http://"), s3.secret(outer.s3_port, s3.READER))
        for turn, spec in enumerate(("k", "bucket(2, n)", "k")):
            alter(b.bootstrap, "t", lake_partition_by=spec, lake_sort_by="n desc" if turn else "k")
            send(b.bootstrap, "t", objects(*({"k": n % 2, "n": n} for n in range(4 * turn, 4 * turn + 4))))
            arranged(b, "t")
            published.wait_published(b, "t")
            odd = list(range(1, 4 * turn + 4, 2))
            found = outer.catalog().load_table(f"{published.SHOP}.t").scan("k = 1").to_arrow()
            expect(sorted(found["n"].to_pylist()), odd)
            expect(duck.execute(f"SELECT sum(n) FROM lake.{published.SHOP}.t WHERE k = 1").fetchone(), (sum(odd),))


def literal(value: Any) -> str:
    return f"TIMESTAMP '{value}'" if isinstance(value, datetime) else str(value)


def rarer(broker: Broker, engines_by_name: dict[str, Callable[[str], list[Any]]]) -> None:
    """Each spec gets a table of its own, so that a failure names it."""
    rows = [{"id": n} | {name: all_of[n % len(all_of)] for name, all_of in RARER.items()} for n in range(18)]
    values = [json.dumps(row, default=lambda v: v.isoformat() if isinstance(v, datetime) else f"{v:f}").encode() for row in rows]
    wrong = []
    for number, spec in enumerate(RARER_SPECS + RARER_SPECS_TOO):
        create(broker.bootstrap, f"t{number}", lake_columns=RARER_TYPES, lake_partition_by=spec)
        send(broker.bootstrap, f"t{number}", values)
        arranged(broker, f"t{number}")
        verify(broker, f"t{number}")
        able = {engine: ask for engine, ask in engines_by_name.items() if (engine, spec) != ("DuckDB", NOT_FOR_DUCKDB)}
        for name, value in (
            (name, value) for name, all_of in RARER.items() if name in spec.replace("truncate", "") for value in all_of
        ):
            for operator, method in (("=", "__eq__"), ("<=", "__le__"), (">=", "__ge__")):
                query = f"SELECT id FROM {{}}t{number} WHERE {name} {operator} {literal(value)}"
                wanted = [(row["id"],) for row in rows if getattr(row[name], method)(value)]
                wrong += [(engine, spec, query) for engine, ask in able.items() if sorted(map(tuple, ask(query))) != wanted]
    assert not wrong, wrong


@pytest.mark.case("lake arranged: DuckDB and lipno-sql prune rightly by decimals and booleans and local times")
@pytest.mark.limit(300)
@pytest.mark.full
def test_rarer_types(context: Context) -> None:
    with sql.sql_broker(context, "lake.commit.interval.ms=100", AT_ONCE) as b, sql.connect(sql.port_of(b)) as connection:
        duck = engines.attached(b.http)
        rarer(
            b,
            {
                "DuckDB": lambda query: duck.execute(query.format("lake.lipno.")).fetchall(),
                "lipno-sql": lambda query: sql.rows(connection, query.format("")),
            },
        )
