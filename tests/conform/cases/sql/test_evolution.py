"""Views and scheduled tables last while producers change their fields, rows come late, and analysts alter them."""

import json
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from confluent_kafka import Producer

from cases.sql.marts import column, notices
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.sql import Connection, connect, one, port_of, refused, rows, sql_broker
from cases.support.topics import send

APPEND = "WITH (mode = 'append')"
# A column's value in the first run, and one of a wider type in the second.
WIDENINGS = [
    ("1", "3000000000"),
    ("1", "2.5::numeric"),
    ("9223372036854775807", "2.5::numeric"),
    ("1", "2.5::float8"),
    ("1", "'x'::text"),
    ("1.5::numeric(3,1)", "123.456::numeric(6,3)"),
    ("1.5::numeric(3,1)", "2.25::float8"),
    ("1.5::real", "0.1::float8"),
    ("true", "'x'::text"),
    ("date '2026-01-01'", "timestamp '2026-01-02 03:04'"),
    ("date '2026-01-01'", "'x'::text"),
    ("timestamp '2026-01-01 01:00'", "timestamptz '2026-01-02 03:04+00'"),
    ("ARRAY[1]", "ARRAY[2.5::float8]"),
]


@dataclass
class Mart:
    broker: Broker
    c: Connection

    def send(self, topic: str, **fields: object) -> None:
        send(self.broker.bootstrap, topic, [json.dumps(fields)])

    def refresh(self, *names: str) -> None:
        for name in names:
            self.c.execute(f"REFRESH MATERIALIZED VIEW {name}")


@pytest.fixture
def mart(context: Context) -> Iterator[Mart]:
    context.allow_warning("a run of the scheduled table|runs of scheduled tables fail", "some are made to fail")
    with sql_broker(context, "lake.commit.interval.ms=300") as broker, connect(port_of(broker)) as c:
        yield Mart(broker, c)


def with_the_producer(mart: Mart) -> None:
    c = mart.c
    mart.send("prices", price=10, day="2026-01-01")
    c.execute("CREATE MATERIALIZED VIEW replaced AS SELECT price, day FROM prices")
    c.execute(f"CREATE MATERIALIZED VIEW appended {APPEND} AS SELECT price, day FROM prices")

    mart.send("prices", price=10.5, day="2026-01-02T03:04:00")
    mart.refresh("replaced", "appended")

    old, new = (10, "2026-01-01"), (10.5, "2026-01-02T03:04:00")
    for table, wanted in {"replaced": [old, new], "appended": [old, new], "replaced_history": [old, old, new]}.items():
        assert rows(c, f"SELECT price, day FROM {table} ORDER BY 1") == wanted, table


def each_type(mart: Mart) -> None:
    c = mart.c
    narrow, wide = (", ".join(f"{pair[side]} AS c{n}" for n, pair in enumerate(WIDENINGS)) for side in (0, 1))
    c.execute(f"CREATE VIEW source AS SELECT {narrow}")
    c.execute("CREATE MATERIALIZED VIEW typed AS TABLE source")
    # The first run is in a file of the old types by then.
    wait_for("the lake has the run", lambda: rows(c, 'TABLE "typed_history@lake"'))

    c.execute(f"CREATE OR REPLACE VIEW source AS SELECT {wide}")
    mart.refresh("typed")

    types = one(c, "SELECT " + ", ".join(f"pg_typeof({new})::text" for _, new in WIDENINGS))
    widened = ", ".join(f"({old})::{ty}" for (old, _), ty in zip(WIDENINGS, types, strict=True))
    history = rows(c, "SELECT * FROM typed_history ORDER BY run_at")
    assert [row[:-1] for row in history] == [one(c, f"SELECT {widened}"), one(c, "TABLE source")]

    c.execute("ALTER MATERIALIZED VIEW typed RENAME TO moved")
    assert rows(c, "SELECT * FROM moved_history ORDER BY run_at") == history
    assert rows(c, "TABLE moved") == rows(c, "TABLE source")


def never_at_a_loss(mart: Mart) -> None:
    c = mart.c
    c.execute("CREATE MATERIALIZED VIEW huge AS SELECT 1e27::numeric(38,0) AS n")

    refused(c, "CREATE OR REPLACE MATERIALIZED VIEW huge AS SELECT 1.5::numeric(38,20) AS n", "22003")
    refused(c, "CREATE OR REPLACE MATERIALIZED VIEW huge AS SELECT (1 / g)::text AS n FROM generate_series(0, 1) g", "22012")
    assert column(c, "TABLE huge_history") == [10**27]


@pytest.mark.case("sql: scheduled tables widen and keep their history")
def test_widening(mart: Mart) -> None:
    with_the_producer(mart)
    never_at_a_loss(mart)
    each_type(mart)


def altered(mart: Mart) -> None:
    c = mart.c
    c.execute("CREATE MATERIALIZED VIEW total AS SELECT 1 AS n, 'a' AS gone")
    c.execute("CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT true AS added, 2 AS n")
    refused(c, "CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT 1 / (g - 1) AS n FROM generate_series(1, 2) g", "22012")
    refused(c, "ALTER MATERIALIZED VIEW total SET (mode = 'append')", "0A000")
    assert one(c, "TABLE total") == (True, 2) and not notices(c, "TABLE total")

    c.execute("ALTER MATERIALIZED VIEW total SET (every = '1 second')")
    wait_for("a run by the clock", lambda: one(c, "SELECT count(*) FROM total_history") > 2)
    c.execute("ALTER MATERIALIZED VIEW total RESET (every)")
    assert rows(c, "SELECT DISTINCT n, gone, added FROM total_history ORDER BY 1") == [(1, "a", None), (2, None, True)]


def goes_on(mart: Mart) -> None:
    """In the mode append, neither a new query nor a new name makes it read a row again."""
    c = mart.c
    mart.send("events", n=1)
    c.execute(f"CREATE MATERIALIZED VIEW seen {APPEND} AS SELECT n FROM events")

    mart.send("events", n=2)
    c.execute("CREATE OR REPLACE MATERIALIZED VIEW seen AS SELECT n * 10 AS n FROM events")
    c.execute("ALTER MATERIALIZED VIEW seen RENAME TO noted")

    mart.send("events", n=3)
    mart.refresh("noted")
    assert column(c, "TABLE noted") == [1, 20, 30]


def failing(mart: Mart) -> None:
    c = mart.c
    c.execute("CREATE MATERIALIZED VIEW ratio AS SELECT 6 / sum(n) AS n FROM events")
    c.execute("CREATE VIEW through AS TABLE ratio; CREATE MATERIALIZED VIEW built AS TABLE through")
    readers = ["TABLE ratio", "TABLE ratio_history", "TABLE through", "TABLE built"]

    mart.send("events", n=-6)
    refused(c, "REFRESH MATERIALIZED VIEW ratio", "22012")
    for sql in readers:
        assert notices(c, sql).count("out of date") == 1, sql

    mart.send("events", n=1)
    mart.refresh("ratio")
    assert not any(notices(c, sql) for sql in readers)


def late_rows(mart: Mart) -> None:
    c = mart.c
    mart.send("orders", buyer=2)
    mart.send("buyers", id=1)
    joined = "SELECT buyer FROM orders JOIN buyers ON id = buyer"
    aged = "SELECT buyer FROM orders WHERE kafka_timestamp < now() - interval '1 hour'"

    assert "partner" in notices(c, f"CREATE MATERIALIZED VIEW hasty {APPEND} AS {joined}")
    assert "current time" in notices(c, f"CREATE MATERIALIZED VIEW aged {APPEND} AS {aged}")
    assert not notices(c, f"CREATE MATERIALIZED VIEW patient WITH (mode = 'append', wait = '1 hour') AS {joined}")

    mart.send("buyers", id=2)
    mart.refresh("patient")
    assert column(c, "TABLE patient") == []

    c.execute("ALTER MATERIALIZED VIEW patient SET (wait = '1 second', every = '1 second')")
    wait_for("the row that has waited", lambda: rows(c, "TABLE patient"))
    mart.refresh("patient")
    assert column(c, "TABLE patient") == [2]


def new_fields(mart: Mart) -> None:
    c = mart.c
    queries = {
        "outer_name": "SELECT sale FROM sales WHERE EXISTS (SELECT 1 FROM refunds WHERE of_sale = sale)",
        "joined": "SELECT customer FROM sales JOIN refunds ON of_sale = sale",
        "through_view": "SELECT customer FROM sales JOIN starred ON of_sale = sale",
        "through_cte": "WITH r AS (SELECT * FROM refunds) SELECT customer FROM sales JOIN r ON of_sale = sale",
        "grouped": "SELECT of_sale AS customer FROM refunds GROUP BY customer",
        "by_nature": "SELECT of_sale FROM refunds NATURAL JOIN (SELECT sale AS of_sale, customer FROM sales) s",
        "beside_star": "SELECT of_sale AS customer, * FROM refunds ORDER BY customer",
        "aliased": "SELECT customer FROM (SELECT *, of_sale AS customer FROM refunds) r",
    }
    for sale in (1, 2, 3):
        mart.send("sales", sale=sale, customer=sale)
    mart.send("refunds", of_sale=1, amount=5)

    c.execute("CREATE VIEW starred AS SELECT * FROM refunds")
    c.execute(f"CREATE MATERIALIZED VIEW stored AS {queries['joined']}")
    for name, query in queries.items():
        c.execute(f"CREATE VIEW {name} AS {query}")

    mart.send("refunds", of_sale=2, amount=2.5, sale=2, customer=9)
    mart.refresh("stored")

    listed = dict(rows(c, "SELECT column_name, data_type FROM information_schema.columns WHERE table_name = 'starred'"))
    assert listed["amount"] == one(c, "SELECT pg_typeof(amount)::text FROM starred LIMIT 1") and "sale" in listed
    for name in ("stored", *queries):
        assert column(c, f"TABLE {name}") == [1, 2], name


def renamed_source(mart: Mart) -> None:
    """A renamed table's rows are in a new topic. Its readers must not append them again."""
    c = mart.c
    c.execute(f"CREATE TABLE origin AS SELECT 1 AS n; CREATE MATERIALIZED VIEW follower {APPEND} AS TABLE origin")

    # One row is still unread when the table moves.
    c.execute("INSERT INTO origin VALUES (2)")
    mart.refresh("follower")
    c.execute("INSERT INTO origin VALUES (3)")

    assert "mode append reads origin" in notices(c, "ALTER TABLE origin RENAME TO aside")
    c.execute("ALTER TABLE aside RENAME TO origin")
    mart.refresh("follower")
    assert column(c, "TABLE follower") == [1, 2, 3]

    c.execute("ALTER TABLE origin RENAME TO final; INSERT INTO final VALUES (4)")
    c.execute("CREATE OR REPLACE MATERIALIZED VIEW follower AS TABLE final")
    assert column(c, "TABLE follower") == [1, 2, 3, 4]

    assert "mode append reads final" in notices(c, "TRUNCATE final")
    assert "another first table" in notices(c, "CREATE OR REPLACE MATERIALIZED VIEW follower AS SELECT n FROM events")


def in_a_schema(mart: Mart) -> None:
    c = mart.c
    c.execute("CREATE SCHEMA own; CREATE MATERIALIZED VIEW own.runs AS SELECT 1 AS n; CREATE TABLE outside AS SELECT 1 AS n")
    refused(c, "TABLE own_runs", "42P01")

    c.execute("SET search_path = own; DROP TABLE IF EXISTS outside; RESET search_path")
    assert column(c, "TABLE outside") == [1]


@pytest.mark.case("sql: marts outlast new queries and failures and late rows and new fields")
@pytest.mark.release
@pytest.mark.limit(300)
def test_lasting(mart: Mart) -> None:
    altered(mart)
    goes_on(mart)
    failing(mart)
    late_rows(mart)
    new_fields(mart)
    renamed_source(mart)
    in_a_schema(mart)


@pytest.mark.case("sql: a writer that dies in its commit does not stop later changes")
def test_dead_writer(mart: Mart) -> None:
    mart.c.execute("CREATE TABLE early (n int)")

    # What a process leaves that is killed just before it ends the transaction of an INSERT.
    own = {"transactional.id": "lipno-sql-early", "transaction.timeout.ms": 600_000}
    dead = Producer({"bootstrap.servers": mart.broker.bootstrap, **own})
    dead.init_transactions()
    dead.begin_transaction()
    dead.produce("early", '{"n": 1}')
    dead.produce("_lipno_sql", "{}", "run/early")
    assert dead.flush() == 0

    mart.c.execute("CREATE TABLE late AS SELECT count(*) AS n FROM early")
    assert column(mart.c, "TABLE late") == [0]
