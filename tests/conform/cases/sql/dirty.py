"""Small tables with what real topics have: nulls, zeros, duplicates, text that is no number, and keys without a partner."""

import datetime
import random
from decimal import Decimal
from typing import NamedTuple

from psycopg.types.string import TextLoader

from cases.support.arranging import arranged
from cases.support.broker import Broker
from cases.support.sql import SALES, WORDS, Connection, Row, Table

PARTITION_COLUMNS = {"sales": "country", "customers": "segment"}
NULL_SHARE = 0.12
CODES = ["17", "250", "0", "007", "4", "-5", "1.5", " 12 ", "", "unknown", "1,234", "99999999999", "2026-03-01", "https://a.cz/b"]
DOCUMENTS = [
    '{"n": 9, "items": [{"sku": "x", "q": 1}, {"sku": "y"}], "in": {"ok": true}}',
    '{"n": 10, "items": [{"sku": "x", "q": 0}], "list": [1, "tea", null]}',
    '{"list": [1, "tea", null], "items": [{"q": 0, "sku": "x"}], "n": 10.0}',
    '{"n": 100, "items": [], "in": {"ok": false, "why": null}}',
    '{"n": "many", "list": [], "in": {}}',
    '{"n": null, "items": [{"sku": null, "q": 3}], "list": [[2], "ž\\n"]}',
    '{"n": -2.5, "list": "none", "in": true}',
    "{}",
]
# The changes of summer time in New York and Prague, and the ends of a year and of a long month.
MOMENTS = ["2026-03-08T07Z", "2026-03-29T01Z", "2026-10-25T01Z", "2026-11-01T06Z", "2026-01-01T00Z", "2026-01-31T12Z"]


class Servers(NamedTuple):
    """Connections that have the same rows. `unoptimised` is to `lipno-sql` too, with the optional rules off."""

    ours: Connection
    unoptimised: Connection
    theirs: Connection


def with_nulls(r: random.Random, values: Row) -> Row:
    return tuple(None if r.random() < NULL_SHARE else value for value in values)


def moment(r: random.Random) -> datetime.datetime:
    near = datetime.datetime.fromisoformat(r.choice(MOMENTS))
    hours = r.choice([0, 0.5, -0.5, 1, 23, 24, -24, 25, r.randrange(-60, 60), r.randrange(2_000)])
    microseconds = r.choice([0, 0, 0, 500_000, r.randrange(10**9)])

    return near + datetime.timedelta(hours=hours, microseconds=microseconds)


def sale(r: random.Random) -> Row:
    values = (
        r.randrange(20),
        r.choice(["CZ", "CZ", "DE", "US"]),
        r.choice(WORDS),
        r.choice([0, 1, r.randrange(-3, 20), r.randrange(8)]),
        Decimal(r.choice([0, 250, 1_000, r.randrange(-500, 500), r.randrange(99_999)])).scaleb(-2),
        r.choice([0.0, 0.5, 1.5, 2.5, -2.5, r.randrange(7_200) / 8]),
        r.randrange(16) / 16,
        r.random() < 0.6,
        moment(r),
        moment(r).replace(tzinfo=None),
        moment(r).date(),
        r.choices(["new", "gift", "b b", 'q"', "", None], k=r.randrange(4)),
        {"city": r.choice(["Brno", "Köln", None]), "zip": r.choice([0, 9, 100, 60_200, None])},
        r.choice(DOCUMENTS),
        r.randbytes(r.randrange(4)),
        r.choice([0, 2**63 - 1, -(2**63) + 1, 2**53 + 1, r.randrange(10**15)]),
        r.choice(CODES),
    )
    return with_nulls(r, values)


def sales(r: random.Random) -> list[Row]:
    """`id` orders all rows: it is unique, and null once."""
    values = [sale(r) for _ in range(130)]
    values += r.choices(values, k=24)

    # Groups, and a whole file, in which every aggregate has only nulls.
    width = len(values[0])
    values += [(customer, "JP", *[None] * (width - 2)) for customer in (20, 20, 21, None)]
    values += [(None,) * width] * 2
    r.shuffle(values)

    return [(number, *row) for number, row in zip([None, *range(len(values) - 1)], values, strict=True)]


def customers(r: random.Random) -> list[Row]:
    values = [with_nulls(r, (n, r.choice(WORDS), r.choice(["shop", "person"]), moment(r).date())) for n in range(3, 26)]
    return [*values, *values[:3], (None,) * 4]


def fill(broker: Broker, servers: Servers) -> None:
    """Gives both servers the tables, and waits until ours has them in files."""
    r = random.Random(1)
    tables = [
        Table("sales", f"{SALES}; code string", sales(r)),
        Table("customers", "id int; name string; segment string; since date", customers(r)),
    ]
    for table in tables:
        assert all(None in column for column in zip(*table.values, strict=True)), table.name
        table.produce(broker.bootstrap, partitions=3, lake_partition_by=PARTITION_COLUMNS[table.name])
        table.insert(servers.theirs)

    for table in tables:
        layout = arranged(broker, table.name)
        assert layout["partitions"] >= 3 and layout["arranged_files"] >= 3, layout


def keep_texts(connection: Connection) -> None:
    """Python's own types have no infinity, take a month for 30 days, and take JSON's true for 1."""
    for name in ("date", "time", "timestamp", "timestamptz", "interval", "jsonb"):
        connection.adapters.register_loader(name, TextLoader)
