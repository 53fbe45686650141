"""`lipno-sql` gives the answers of a real PostgreSQL that has the same rows: names, types, values, order and errors.

Doubles and quotients are equal to 12 digits. Sums of `real` are equal to 5, because PostgreSQL adds them in that type.
"""

import datetime
import math
import os
import re
from decimal import Decimal
from typing import Any

import psycopg
import pytest

from cases.sql.grammar import Grammar
from cases.sql.tpch import tpch
from cases.support.context import Context
from cases.support.paths import CONFORM
from cases.support.sql import Connection, Row, Table, connect, port_of, postgres, sql_broker

STATEMENTS = CONFORM / "sql/statements.sql"
ZONES = ["UTC", "Europe/Prague", "America/New_York"]
REFUSED = "0A000"
FLOAT4 = 700
# Names and types, and rows; or an error's code and text.
Answer = tuple[list[tuple[str, int]], list[Row]] | tuple[str, str]


def answer(connection: Connection, sql: str, is_binary: bool = False) -> Answer:
    try:
        cursor = connection.execute(sql, binary=is_binary)
        return [(c.name, c.type_code) for c in cursor.description or ()], cursor.fetchall()
    except psycopg.Error as e:
        assert e.sqlstate, f"{sql}: {e}"
        return e.sqlstate, str(e)


def plain(value: Any) -> Any:
    """Python takes two times in one zone for equal if their clocks are."""
    return value.astimezone(datetime.UTC) if isinstance(value, datetime.datetime) and value.tzinfo else value


def order(row: Row) -> str:
    return repr([f"{float(v) + 0.0:.5g}" if isinstance(v, float | Decimal) else plain(v) for v in row]) + repr(
        [f"{float(v) + 0.0:.10g}" for v in row if isinstance(v, float | Decimal)]
    )


def is_same(ours: Any, theirs: Any, oid: int) -> bool:
    # What has few digits is no quotient, and must be exact.
    is_quotient = (
        isinstance(ours, Decimal)
        and isinstance(theirs, Decimal)
        and max(len(str(v).partition(".")[2]) for v in (ours, theirs)) > 8
    )
    if is_quotient or (isinstance(ours, float) and isinstance(theirs, float)):
        return math.isclose(ours, theirs, rel_tol=1e-5 if oid == FLOAT4 else 1e-12, abs_tol=1e-13)
    return bool(plain(ours) == plain(theirs))


def difference(sql: str, ours: Answer, theirs: Answer) -> str | None:
    if isinstance(ours[0], str) or isinstance(theirs[0], str):
        return None if ours[0] == theirs[0] else f"{str(ours)[:300]}, and PostgreSQL has {str(theirs)[:200]}"
    if ours[0] != theirs[0]:
        return f"the columns {[pair for pair in zip(ours[0], theirs[0], strict=False) if pair[0] != pair[1]] or ours[0]}"
    is_ordered = re.search(r"order by [^()]*$", sql, re.IGNORECASE)
    both = [list(own[1]) if is_ordered else sorted(own[1], key=order) for own in (ours, theirs)]
    if len(both[0]) != len(both[1]):
        return f"{len(both[0])} rows, and PostgreSQL has {len(both[1])}"
    for a, b in zip(*both, strict=True):
        if wrong := [(name, x, y) for x, y, (name, oid) in zip(a, b, ours[0], strict=True) if not is_same(x, y, oid)]:
            return f"{wrong[:3]} in {str(b)[:200]}"
    return None


def report(context: Context, wrong: list[tuple[str, str]]) -> None:
    text = "\n".join(f"{sql}\n    {why}" for sql, why in wrong)
    (context.work / "differences.txt").write_text(text)
    assert not wrong, f"{text[:5000]}\n{len(wrong)} statements have other answers than PostgreSQL's"


def set_zone(zone: str, *connections: Connection) -> None:
    for connection in connections:
        connection.execute(f"SET TIME ZONE '{zone}'")


@pytest.mark.case("sql: the statements of BI tools have PostgreSQL's answers")
@pytest.mark.needs("postgres")
@pytest.mark.limit(300)
def test_statements(context: Context, both: tuple[Connection, Connection]) -> None:
    all_, wrong = [line for line in STATEMENTS.read_text().splitlines() if not line.startswith("--")], []
    ours, theirs = both
    for zone, is_binary in zip(ZONES[:2], (False, True), strict=True):
        set_zone(zone, ours, theirs)
        found = ((sql, difference(sql, answer(ours, sql, is_binary), answer(theirs, sql, is_binary))) for sql in all_)
        wrong += [(sql, f"in {zone}: {why}") for sql, why in found if why and sql not in dict(wrong)]
    # PostgreSQL's own rounding gives a constant a correlation.
    sql = "SELECT DISTINCT corr(i, 0.1::float8) OVER (ORDER BY i ROWS 5 PRECEDING) FROM generate_series(1, 10) i"
    wrong += [(sql, f"{row}") for row in ours.execute(sql) if row != (None,)]
    report(context, wrong)
    context.note(f"{len(all_)} statements")


@pytest.mark.case("sql: random statements have PostgreSQL's answers")
@pytest.mark.needs("postgres")
@pytest.mark.limit(300, full=3600)
def test_random_ones(context: Context, both: tuple[Connection, Connection]) -> None:
    first = int(os.environ.get("LIPNO_SEED", "0"))
    count, wrong, refusals, failing = 5_000 if context.full else 120, [], [], 0
    context.allow_warning("was not answered", "the report below has the statement")
    ours, theirs = both
    for seed in range(first, first + count):
        sql, zone = Grammar(seed).statement(), ZONES[seed % len(ZONES)]
        set_zone(zone, ours, theirs)
        found, wanted = answer(ours, sql), answer(theirs, sql)
        if isinstance(wanted[0], str):
            # Whether a row overflows before or after a filter is up to the plan.
            failing += 1
        elif found[0] == REFUSED:
            refusals.append(f"{found[1]}\n    {sql}")
        elif why := difference(sql, found, wanted):
            wrong.append((sql, f"seed {seed} in {zone}: {why}"))
    (context.work / "refusals.txt").write_text("\n".join(refusals))
    report(context, wrong)
    assert len(refusals) <= count // 20 and failing <= count // 20, (failing, refusals[:5])
    context.note(f"{count} statements, {len(refusals)} refused by name, {failing} fail in PostgreSQL")


@pytest.mark.case("sql: the 22 queries of TPC-H have PostgreSQL's answers")
@pytest.mark.needs("postgres")
@pytest.mark.limit(400)
@pytest.mark.full
def test_of_tpch(context: Context) -> None:
    d, columns, queries = tpch(0.05)
    with sql_broker(context) as broker, postgres(context) as theirs, connect(port_of(broker)) as ours:
        for name, own in columns.items():
            table = Table(name, own, d.execute(f"FROM {name}").fetchall())
            table.produce(broker.bootstrap, lake_format="typed", lake_commit_interval_ms=1000)
            table.insert(theirs)
        theirs.execute(
            "CREATE INDEX ON lineitem (l_partkey); CREATE INDEX ON lineitem (l_orderkey); CREATE INDEX ON orders (o_custkey)"
        )
        answers = [(sql, answer(ours, sql), answer(theirs, sql)) for sql in queries]
    assert len(answers) == 22 and sum(isinstance(wanted[1], list) and bool(wanted[1]) for *_, wanted in answers) >= 21
    report(context, [(sql, why) for sql, found, wanted in answers if (why := difference(sql, found, wanted))])
