"""`lipno-sql` skips the files that cannot match, and no others."""

import math
import operator
import re
from collections.abc import Callable
from typing import Any

import pytest

from cases.support.arranging import AT_ONCE, arranged
from cases.support.context import Context
from cases.support.schemas import Writer, expect, record
from cases.support.sql import Connection, connect, one, port_of, rows, sql_broker
from cases.support.topics import create, send

# The bounds of a file have only 16 characters of a text.
PREFIX = "a customer with the number "
COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq,
    "<>": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def files_read(connection: Connection, query: str) -> int:
    """A plan names at most five files."""
    return len(set(re.findall(r"\w+\.parquet", str(rows(connection, f"EXPLAIN {query}")))))


@pytest.mark.case("sql: files are skipped by partitions of text and bytes and booleans")
def test_by_partitions(context: Context) -> None:
    text, data = f"s = '{PREFIX}1'", r"b = '\x01'"
    specs = [("s", text), ("bucket(2, s)", text), ("b", data), ("bucket(2, b)", data), ("paid", "paid"), ("paid", "NOT paid")]
    with sql_broker(context, "lake.commit.interval.ms=100", AT_ONCE) as b, connect(port_of(b)) as c:
        for number, (spec, _) in enumerate(specs):
            create(b.bootstrap, f"t{number}", lake_partition_by=spec)
            value = Writer(b, f"t{number}", record(s="string", b="bytes", paid="boolean"))
            send(b.bootstrap, f"t{number}", [value(s=f"{PREFIX}{n}", b=bytes([n]), paid=n == 1) for n in range(4)])
        found = []
        for number, (spec, condition) in enumerate(specs):
            assert arranged(b, f"t{number}")["partitions"] > 1, spec
            query = f"SELECT s FROM t{number} WHERE {condition}"
            expect(sorted(rows(c, query)), [(f"{PREFIX}{n}",) for n in ((0, 2, 3) if "NOT" in condition else (1,))])
            found.append((spec, condition, files_read(c, query)))
        expect(found, [(spec, condition, 1) for spec, condition in specs])


def rank(number: float) -> tuple[bool, float]:
    """As PostgreSQL orders floats."""
    return (True, 0.0) if math.isnan(number) else (False, number)


@pytest.mark.case("sql: NaN is the largest number although the bounds of files leave it out")
def test_nan(context: Context) -> None:
    # A file for each list. Processors give the NaN of a failed operation a sign.
    files = [[50.0, 60.0], [1.0, 2.0, math.nan], [3.0, -math.nan], [-0.0]]
    sent = [(k, x) for k, numbers in enumerate(files) for x in numbers]
    with sql_broker(context, "lake.commit.interval.ms=100", AT_ONCE) as b, connect(port_of(b)) as c:
        create(b.bootstrap, "t", lake_partition_by="k", lake_sort_by="x")
        value = Writer(b, "t", record(id="int", k="int", x="double", y="float"))
        send(b.bootstrap, "t", [value(id=n, k=k, x=x, y=x) for n, (k, x) in enumerate(sent)])
        arranged(b, "t")
        wrong = []
        for limit, (name, holds) in ((limit, test) for limit in (0.0, 2.0, 100.0, math.nan) for test in COMPARISONS.items()):
            wanted = {
                f"x {name} '{limit}'": [holds(rank(x), rank(limit)) for _, x in sent],
                f"NOT y {name} '{limit}'": [not holds(rank(x), rank(limit)) for _, x in sent],
                f"'{limit}' {name} x": [holds(rank(limit), rank(x)) for _, x in sent],
            }
            for condition, each in wanted.items():
                if sorted(rows(c, f"SELECT id FROM t WHERE {condition}")) != [(n,) for n, is_in in enumerate(each) if is_in]:
                    wrong.append(condition)
        expect(wrong, [])
        found = [one(c, f"SELECT {what}::text FROM t") for what in ("max(x)", "max(y)", "min(x)", "count(DISTINCT x)")]
        expect(found, ["NaN", "NaN", "-0", "7"])
        expect(rows(c, "SELECT id FROM t ORDER BY x DESC, id LIMIT 3"), [(4,), (6,), (1,)])
        expect([files_read(c, f"SELECT id FROM t WHERE {condition}") for condition in ("x = 55", "x < 2.5")], [1, 2])
