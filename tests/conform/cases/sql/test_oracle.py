"""`lipno-sql` gives the answers of a real PostgreSQL that has the same rows: names, types, values, order and errors.

Doubles and quotients are equal to 12 digits. Sums of `real` are equal to 5, because PostgreSQL adds them in that type.
"""

import datetime
import itertools
import math
import os
import re
from collections.abc import Iterable
from decimal import Decimal
from pathlib import Path
from typing import Any

import psycopg
import pytest

from cases.sql.dirty import Servers
from cases.sql.grammar import ALL_FORMS, Grammar
from cases.sql.tpch import tpch
from cases.support.context import Context
from cases.support.paths import CONFORM, ROOT
from cases.support.sql import Connection, Row, Table, connect, port_of, postgres, refused, sql_broker

STATEMENTS = CONFORM / "sql/statements.sql"
DIRTY_STATEMENTS = CONFORM / "sql/dirty.sql"
REFERENCE = ROOT / "docs/reference/sql.md"
# PostgreSQL lacks the first, and the others act on sessions.
WITHOUT_ORACLE = {"lipno_record_matches", "pg_cancel_backend", "pg_terminate_backend"}
# Each of these statements adds a second to the case's time limit.
CHOSEN_COUNT = int(os.environ.get("LIPNO_STATEMENTS", "0"))
REFUSED_SHARE = 0.02
ZONES = ["UTC", "Europe/Prague", "America/New_York"]
REFUSED = "0A000"
# What PostgreSQL answers and `lipno-sql` does not, by a word that the refusal must have.
UNSUPPORTED = {
    "SYMMETRIC": "SELECT count(*) FROM sales WHERE qty BETWEEN SYMMETRIC 11 AND 2",
    "EXCLUDE": "SELECT sum(qty) OVER (ORDER BY id ROWS 1 PRECEDING EXCLUDE CURRENT ROW) FROM sales",
    "inet": "SELECT '10.1.2.3'::inet",
    "format": "SELECT format('%5s', country) FROM sales",
}
FLOAT4 = 700
FLOAT8_ARRAY = 1022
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


def rounded(value: Any, digits: int) -> Any:
    if isinstance(value, list | tuple):
        return [rounded(element, digits) for element in value]

    # What is zero but for rounding errors must sort as zero, or other rows would be compared.
    return f"{round(float(value), 13) + 0.0:.{digits}g}" if isinstance(value, float | Decimal) else plain(value)


def order(row: Row) -> str:
    return repr([rounded(row, 5), rounded(row, 14)])


def is_same(ours: Any, theirs: Any, oid: int) -> bool:
    if isinstance(ours, list) and isinstance(theirs, list) and oid == FLOAT8_ARRAY:
        return len(ours) == len(theirs) and all(is_same(a, b, oid) for a, b in zip(ours, theirs, strict=True))

    # What has few digits is no quotient, and must be exact.
    is_quotient = (
        isinstance(ours, Decimal)
        and isinstance(theirs, Decimal)
        and max(len(str(v).partition(".")[2]) for v in (ours, theirs)) > 8
    )
    if is_quotient or (isinstance(ours, float) and isinstance(theirs, float)):
        return math.isclose(ours, theirs, rel_tol=1e-5 if oid == FLOAT4 else 1e-12, abs_tol=1e-13)
    return bool(plain(ours) == plain(theirs))


def is_identical(ours: Iterable[object], theirs: Iterable[object], is_ordered: bool) -> bool:
    """Most answers are, and this is much faster than a comparison of each value."""
    a = list(map(repr, ours))
    b = list(map(repr, theirs))

    return a == b if is_ordered else sorted(a) == sorted(b)


def difference(sql: str, ours: Answer, theirs: Answer) -> str | None:
    if isinstance(ours[0], str) or isinstance(theirs[0], str):
        return None if ours[0] == theirs[0] else f"{str(ours)[:300]}, and PostgreSQL has {str(theirs)[:200]}"
    if ours[0] != theirs[0]:
        return f"the columns {[pair for pair in zip(ours[0], theirs[0], strict=False) if pair[0] != pair[1]] or ours[0]}"
    is_ordered = re.search(r"order by [^()]*$", sql, re.IGNORECASE)
    if is_identical(ours[1], theirs[1], bool(is_ordered)):
        return None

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


def statements_in(file: Path) -> list[str]:
    return [line for line in file.read_text().splitlines() if not line.startswith("--")]


def our_answers(servers: Servers, sql: str, is_binary: bool = False) -> dict[str, Answer]:
    """By the state of the optional rules."""
    on = answer(servers.ours, sql, is_binary)
    off = answer(servers.unoptimised, sql, is_binary)

    return {"on and off": on} if on == off else {"on": on, "off": off}


def differences(sql: str, found: dict[str, Answer], wanted: Answer) -> str:
    return "; ".join(f"rules {rules}: {why}" for rules, ours in found.items() if (why := difference(sql, ours, wanted)))


def wrong_ones(servers: Servers, statements: list[str]) -> list[tuple[str, str]]:
    """Runs each statement in two zones, once with answers as text and once in binary."""
    wrong: dict[str, str] = {}
    for zone, is_binary in zip(ZONES[:2], (False, True), strict=True):
        set_zone(zone, *servers)
        for sql in statements:
            if why := differences(sql, our_answers(servers, sql, is_binary), answer(servers.theirs, sql, is_binary)):
                wrong.setdefault(sql, f"in {zone}: {why}")

    return list(wrong.items())


@pytest.mark.case("sql: the statements of BI tools have PostgreSQL's answers")
@pytest.mark.needs("postgres")
@pytest.mark.limit(300)
def test_statements(context: Context, both: tuple[Connection, Connection]) -> None:
    ours, theirs = both
    statements = statements_in(STATEMENTS)
    with connect(ours.info.port) as unoptimised:
        unoptimised.execute("SET enable_optimizer = off")
        wrong = wrong_ones(Servers(ours, unoptimised, theirs), statements)

    # PostgreSQL's own rounding gives a constant a correlation.
    sql = "SELECT DISTINCT corr(i, 0.1::float8) OVER (ORDER BY i ROWS 5 PRECEDING) FROM generate_series(1, 10) i"
    wrong += [(sql, f"{row}") for row in ours.execute(sql) if row != (None,)]

    report(context, wrong)
    context.note(f"{len(statements)} statements")


@pytest.mark.case("sql: statements over dirty rows have PostgreSQL's answers")
@pytest.mark.release
@pytest.mark.needs("postgres")
@pytest.mark.limit(300)
def test_dirty_statements(context: Context, dirty: Servers) -> None:
    statements = statements_in(DIRTY_STATEMENTS)
    # A statement with a slip in it would fail alike in both servers, and show nothing.
    for sql in statements:
        dirty.theirs.execute(sql)

    report(context, wrong_ones(dirty, statements))
    for word, sql in UNSUPPORTED.items():
        refused(dirty.ours, sql, REFUSED, word)
    context.note(f"{len(statements)} statements")


@pytest.mark.case("sql: random statements have PostgreSQL's answers")
@pytest.mark.soak
@pytest.mark.needs("postgres")
@pytest.mark.limit(300 + CHOSEN_COUNT, full=3600 + CHOSEN_COUNT)
def test_random_ones(context: Context, dirty: Servers) -> None:
    count = CHOSEN_COUNT or (5_000 if context.full else 200)
    context.allow_warning("was not answered", "the report below has the statement")

    seeds = itertools.count(context.seed(0))
    wrong = []
    refusals = []
    answered = 0
    failing = 0
    while answered < count:
        seed = next(seeds)
        sql = Grammar(seed).statement()
        zone = ZONES[seed % len(ZONES)]
        set_zone(zone, *dirty)

        wanted = answer(dirty.theirs, sql)
        if isinstance(wanted[0], str):
            # PostgreSQL lacks some full joins, and may itself move a cast before its condition.
            failing += 1
            assert failing <= count // 20, f"too many statements fail in PostgreSQL, such as {sql}: {wanted}"
            continue

        answered += 1
        found = our_answers(dirty, sql)
        if reasons := [ours[1] for ours in found.values() if ours[0] == REFUSED]:
            refusals.append(f"{reasons[0]}\n    seed {seed}: {sql}")
        if why := differences(sql, {rules: ours for rules, ours in found.items() if ours[0] != REFUSED}, wanted):
            wrong.append((sql, f"seed {seed} in {zone}: {why}"))

    (context.work / "refusals.txt").write_text("\n".join(refusals))
    report(context, wrong)
    assert len(refusals) < count * REFUSED_SHARE, (len(refusals), refusals[:5])
    context.note(f"{count} statements, {len(refusals)} refused by name; {failing} more fail in PostgreSQL")


@pytest.mark.case("sql: the oracle's statements have every function of the reference")
def test_coverage() -> None:
    table = REFERENCE.read_text().partition("\n## Functions\n")[2].partition("\n## ")[0]
    # What begins or ends with `_` is a part of other names.
    names = {name.lower() for name in re.findall(r"`([A-Za-z][\w ]*[A-Za-z0-9])(?:\([^`]*)?`", table)}
    assert len(names) > 100, names

    used = "\n".join([ALL_FORMS, *statements_in(STATEMENTS), *statements_in(DIRTY_STATEMENTS)]).lower()
    missing = [name for name in sorted(names - WITHOUT_ORACLE) if not re.search(rf"\b(jsonb?_)?{name}\b", used)]
    assert not missing, missing


@pytest.mark.case("sql: the 22 queries of TPC-H have PostgreSQL's answers")
@pytest.mark.needs("postgres")
@pytest.mark.limit(400)
@pytest.mark.full
def test_of_tpch(context: Context) -> None:
    d, columns, queries = tpch(context, 0.05)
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
