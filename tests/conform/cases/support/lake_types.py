"""A table with every type, and what engines must read of it."""

import json

from cases.support.broker import wait_for
from cases.support.topics import alter, create, send, wait_for_lake

TOPIC = "types"
UPKEEP = "lake.upkeep.interval.ms=200"
# Twice as many files as a merge needs.
ROWS = 20
# Each column's type in lake.columns and in SQL, and its values in ascending order.
TYPES = {
    "d1": ("decimal(1,0)", "DECIMAL(1,0)", ["-9", "0", "9"]),
    "d9": ("decimal(9,2)", "DECIMAL(9,2)", ["-9999999.99", "1.28", "9999999.99"]),
    "d18": ("decimal(18,4)", "DECIMAL(18,4)", ["-0.0129", "0.0256", "99999999999999.9999"]),
    "d38": ("decimal(38,0)", "DECIMAL(38,0)", ["-" + "9" * 38, "255", "9" * 38]),
    "i": ("int", "INTEGER", ["-2147483648", "256", "2147483647"]),
    "f": ("float", "REAL", ["-0.5", "0.25", "16777216"]),
    "t": ("timestamp", "TIMESTAMP", ["1969-12-31 23:59:59", "2026-03-01 10:00:00", "9999-12-31 23:59:59"]),
}
NAMED = [f"{name} {kind}" for name, (kind, _, _) in TYPES.items()]
NAMED += ["b binary", "s struct<p: decimal(9,2), l: list<int>>", "m map<string, decimal(9,2)>", "*"]
# Conditions on bytes and containers, each with the number of the value that it finds.
INSIDE = {
    "DuckDB": {"b = from_hex('01ff')": 1, "s.p > 1.5": 2, "s.l[1] = 1": 1, "m['k'] = 2": 2, "items__list[1].qty = 0": 0},
    "Spark": {"b = unhex('01ff')": 1, "s.p > 1.5": 2, "s.l[0] = 1": 1, "m['k'] = 2": 2, "items__list[0].qty = 0": 0},
}
INSIDE["Trino"] = INSIDE["DuckDB"]


def record(n, **item):
    at = n % 3
    value = {name: values[at] for name, (_, _, values) in TYPES.items()}
    value |= {"b": ["AP8=", "Af8=", ""][at], "s": {"p": at, "l": [at, None]}, "m": {"k": at}}
    return json.dumps({"n": n, **value, "items": [{"sku": f"a{n}", "qty": at}, item]}).encode()


def filters(count):
    """Each comparison of a column with one of its values, and the rows that it finds."""
    for name, (_, _, values) in TYPES.items():
        for at, value in enumerate(values):
            for sign, holds in (("=", at.__eq__), (">", at.__lt__), ("<=", at.__ge__)):
                yield name, sign, value, [n for n in range(count) if holds(n % 3)]


def check_sql(engine, rows, count, namespace="lipno"):
    def found(condition):
        return sorted(n for (n,) in rows(f"SELECT n FROM lake.{namespace}.{TOPIC} WHERE {condition}"))

    for name, sign, value, wanted in filters(count):
        # Spark's TIMESTAMP has a zone.
        kind = "TIMESTAMP_NTZ" if (engine, name) == ("Spark", "t") else TYPES[name][1]
        condition = f"{name} {sign} CAST('{value}' AS {kind})"
        assert found(condition) == wanted, (engine, condition, found(condition))
    for condition, at in INSIDE[engine].items():
        assert found(condition) == list(range(at, count, 3)), (engine, condition, found(condition))


def check_pyiceberg(table, count):
    for name, sign, value, wanted in filters(count):
        literal = {"t": f"'{value.replace(' ', 'T')}'", "f": value, "i": value}.get(name, f"'{value}'")
        found = table.scan(row_filter=f"{name} {sign} {literal}", selected_fields=("n",)).to_arrow()["n"].to_pylist()
        assert sorted(found) == wanted, ("PyIceberg", name, sign, value, found)
    for row in table.scan().to_arrow().to_pylist():
        at = row["n"] % 3
        found = row["s"], row["m"], row["b"], row["items__list"][0]["qty"], str(row["d38"])
        assert found == ({"p": at, "l": [at, None]}, [("k", at)], [b"\0\xff", b"\1\xff", b""][at], at, TYPES["d38"][2][at]), row


def stages(broker):
    """Yields the number of rows after the first commits, after a fill, and after a merge."""

    def commit(n, **item):
        send(broker.bootstrap, TOPIC, [record(n, **item)])
        return wait_for_lake(broker.lake_command, TOPIC)

    create(broker.bootstrap, TOPIC, lake_columns="n long, *")
    commit(0)
    # The first row gets its types by a fill.
    alter(broker.bootstrap, TOPIC, lake_columns=", ".join(["n long", *NAMED]))
    commit(1)
    commit(2)
    yield 3
    commit(3, qty=0.5, more=[True])
    yield 4
    for n in range(4, ROWS):
        commit(n)
    wait_for("small files are merged", lambda: wait_for_lake(broker.lake_command, TOPIC)["files"] < ROWS)
    yield ROWS
    broker.lake_command("verify", TOPIC)
