"""Views and scheduled tables: what they show, and that kill -9 in any phase of a run doubles and loses no row."""

import datetime
import json
import queue
import subprocess
import threading

import pytest
from confluent_kafka.admin import AdminClient

from cases.sql.marts import consumed
from cases.sql.standalone import Process, alone
from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.front import Answer, Front, Request
from cases.support.lake_cluster import world
from cases.support.sql import ANY_PORT, PATIENT, Connection, connect, one, open_shop, port_of, refused, rows, sql_broker, use_sql
from cases.support.topics import create, delete, send
from cases.support.variants import variant

TYPED = "id, item, qty, price, weight, share, is_paid, sold, packed, due, tags, address, raw, big"


def views(c: Connection) -> None:
    c.execute("CREATE VIEW big (n, what) AS SELECT id, item, price FROM sales WHERE price > 900 -- the end")
    c.execute("CREATE VIEW bigger AS SELECT * FROM big WHERE price > 950")
    assert rows(c, "SELECT n, what FROM bigger ORDER BY 1") == rows(c, "SELECT id, item FROM sales WHERE price > 950 ORDER BY 1")
    assert rows(c, "SELECT viewname FROM pg_views WHERE schemaname = 'public' ORDER BY 1") == [("big",), ("bigger",)]
    refused(c, "CREATE VIEW big AS SELECT 1", "42P07")
    refused(c, "CREATE VIEW sales AS SELECT 1", "42P07")
    refused(c, "CREATE VIEW twice AS SELECT id, id FROM sales", "42701")
    refused(c, "CREATE OR REPLACE VIEW big AS SELECT * FROM bigger", "0A000", "itself")
    refused(c, "DROP MATERIALIZED VIEW big", "42809")
    c.execute("CREATE OR REPLACE VIEW big AS SELECT 1 AS n, 'x' AS what, 999 AS price")
    assert rows(c, "SELECT * FROM bigger") == [(1, "x", 999)]
    c.execute("DROP VIEW IF EXISTS big, never")
    refused(c, "SELECT * FROM bigger", "42P01", '"big"')


def copies(c: Connection, broker: Broker) -> None:
    columns = f"""{TYPED}, sold - packed AS "Took Long", sold::time AS clock, price / 4 AS quarter, qty::int2 AS small,
        ARRAY[due, NULL] AS days, kafka_offset"""
    c.execute(f"CREATE MATERIALIZED VIEW copy AS SELECT {columns} FROM sales")
    found, wanted = (c.execute(f"SELECT {what} FROM {table} ORDER BY id") for what, table in (("*", "copy"), (columns, "sales")))
    assert [(d.name, d.type_display) for d in found.description] == [(d.name, d.type_display) for d in wanted.description]
    for got, row in zip(found, wanted, strict=True):
        assert got == row, (got, row)
    d = engines.attached(broker.http)
    assert d.execute("SELECT count(*), sum(price), count(kafka_error) FROM lake.lipno_live.copy").fetchone() == (
        *one(c, "SELECT count(*), sum(price) FROM sales"),
        0,
    )
    refused(c, "CREATE MATERIALIZED VIEW bad AS SELECT 1 / (qty - qty) FROM sales", "22012")
    refused(c, "CREATE MATERIALIZED VIEW bad AS SELECT 'NaN'::float8", "22003")
    refused(c, "CREATE MATERIALIZED VIEW bad WITH (mode = 'append') AS SELECT count(*) FROM sales", "0A000")
    refused(c, "CREATE MATERIALIZED VIEW bad WITH (evry = '1 hour') AS SELECT 1", "22023", "every")
    refused(c, "CREATE MATERIALIZED VIEW bad AS SELECT * FROM pg_tables", "0A000")
    refused(c, "SELECT * FROM bad", "42P01")
    refused(c, """CREATE MATERIALIZED VIEW bad WITH (mode = 'append') AS SELECT id FROM "sales@lake\"""", "0A000")
    c.execute("CREATE MATERIALIZED VIEW taken AS SELECT 1")
    delete(broker.bootstrap, "taken")
    assert one(c, "SELECT count(*) FROM lipno_schedules WHERE name = 'taken'") == 1
    create(broker.bootstrap, "taken")
    refused(c, "REFRESH MATERIALIZED VIEW taken", "58000", "not the one")
    c.execute("DROP MATERIALIZED VIEW taken")
    assert consumed(broker.bootstrap, "taken") == []
    c.execute("DROP MATERIALIZED VIEW copy; CREATE MATERIALIZED VIEW copy AS SELECT 'other' AS id")
    assert rows(c, "SELECT * FROM copy") == [("other",)] and one(c, "SELECT count(*) FROM copy_history") == 1


def wider(c: Connection, broker: Broker) -> None:
    send(broker.bootstrap, "Pay.Day", ['{"price": 10}'])
    refused(c, 'SELECT * FROM "Pay.Day"', "42P01", 'is "pay_day"')
    c.execute("CREATE MATERIALIZED VIEW paid AS SELECT *, 7 AS last FROM pay_day")
    c.execute("CREATE MATERIALIZED VIEW summed AS SELECT sum(price) FROM pay_day")
    send(broker.bootstrap, "Pay.Day", ['{"price": 2, "new": 3}'])
    c.execute("REFRESH MATERIALIZED VIEW paid")
    assert rows(c, "SELECT price, last FROM paid ORDER BY 1") == [(2, 7), (10, 7)]
    send(broker.bootstrap, "Pay.Day", ['{"price": 0.5}'])
    c.execute("REFRESH MATERIALIZED VIEW summed")
    assert one(c, "SELECT * FROM summed") == 12.5
    send(broker.bootstrap, "Pay.Day", ['{"price": 0.5}'])
    c.execute("REFRESH MATERIALIZED VIEW summed")
    assert one(c, "SELECT * FROM summed") == 13


def marts(c: Connection, broker: Broker) -> None:
    def status() -> str:
        return subprocess.run([broker.binary, "cluster", "status", "--http", broker.http], capture_output=True, text=True).stdout

    create(broker.bootstrap, "orders")
    send(broker.bootstrap, "orders", ['{"amount": 5}'])
    c.execute(
        "CREATE MATERIALIZED VIEW total WITH (every = '1 second') AS SELECT sum(amount) FROM orders HAVING sum(amount) <> 0"
    )
    assert rows(c, "SELECT * FROM total") == [(5,)]
    for amount, wanted in ((-5, []), (7, [(7,)])):
        send(broker.bootstrap, "orders", [f'{{"amount": {amount}}}'])
        wait_for("the next run", lambda wanted=wanted: rows(c, "SELECT * FROM total") == wanted)
    runs = rows(c, "SELECT sum, run_at FROM total_history ORDER BY run_at")
    assert [(r["sum"], datetime.datetime.fromisoformat(str(r["run_at"]))) for r in consumed(broker.bootstrap, "total")][
        : len(runs)
    ] == runs
    c.execute("CREATE MATERIALIZED VIEW parts WITH (every = '1 second') AS SELECT sum(70 / amount) FROM orders")
    send(broker.bootstrap, "orders", ['{"amount": 0}'])
    wait_for("the failure", lambda: one(c, "SELECT error FROM lipno_schedules WHERE name = 'parts'") == "division by zero")
    wait_for(lambda: f"a note in {status()}", lambda: "runs of scheduled tables fail" in status())
    assert rows(c, "SELECT * FROM parts") == [(10,)]
    c.execute("DROP MATERIALIZED VIEW parts, total")
    wait_for("no note", lambda: "scheduled" not in status())
    assert not {"parts", "total"} & set(AdminClient({"bootstrap.servers": broker.bootstrap}).list_topics(timeout=30).topics)


@pytest.mark.case("sql: views and scheduled tables")
@pytest.mark.limit(300)
def test_on_one(context: Context) -> None:
    context.allow_warning(
        "a run of the scheduled table|runs of scheduled tables fail", "some are made to fail, or dropped while they run"
    )
    with open_shop(context) as (broker, port), connect(port) as c:
        views(c)
        copies(c, broker)
        wider(c, broker)
        marts(c, broker)


# The requests of a run with two batches of rows, by their API keys and in their order.
PHASES = [(22, 1), (0, 1), (24, 1), (0, 2), (0, 3), (24, 2), (0, 4), (26, 1)]
PAD = "x" * 10_000


class Trap:
    """A proxy that stops at one request of a run: before the broker gets it, or after the broker has done it."""

    def __init__(self, http: str) -> None:
        self.port, self.lock = int(http.rpartition(":")[2]), threading.Lock()
        self.phase: tuple[int, int, bool] | None = None
        self.counts: dict[int, int] = {}
        self.sprung, self.release = queue.Queue[None](), queue.Queue[None]()

    def answer(self, request: Request) -> Answer:
        request.headers["host"], hit = f"127.0.0.1:{self.port}", None
        if request.path.startswith("/sql/v1/kafka"):
            with self.lock:
                key = int.from_bytes(request.body[:2])
                self.counts = {22: 1} if key == 22 else self.counts | {key: self.counts.get(key, 0) + 1}
                if self.phase and self.phase[:2] == (key, self.counts[key]):
                    hit, self.phase = self.phase, None
        answer = None if hit and not hit[2] else request.forward(self.port)
        if hit:
            self.sprung.put(None)
            self.release.get()
        return None if hit else answer


def kills(context: Context, broker: Broker, mode: str) -> None:
    trap, sent = Trap(broker.http), 0
    front, name = Front(trap.answer), f"by_{mode}"

    def more() -> None:
        nonlocal sent
        send(broker.bootstrap, "numbers", [json.dumps({"n": n, "mode": mode}) for n in range(sent, sent + 40)])
        sent += 40

    more()
    process = Process(context, front.url)
    try:
        query = f"SELECT n, repeat('x', {len(PAD)}) AS pad FROM numbers WHERE mode = '{mode}'"
        query += "" if mode == "append" else " ORDER BY n DESC LIMIT 40"
        with connect(process.port) as c:
            c.execute(f"CREATE MATERIALIZED VIEW {name} WITH (every = '1 second', mode = '{mode}') AS {query}")
        for key, count in PHASES:
            for is_done in (False, True):
                process.kill()
                more()
                trap.phase = (key, count, is_done)
                process = Process(context, front.url)
                trap.sprung.get(timeout=120)
                process.kill()
                trap.release.put(None)
        # Two at once, which fence each other.
        process = Process(context, front.url)
        with alone(context, broker.http) as second, connect(second.port) as c:
            more()
            wait_for("the last rows", lambda: one(c, f"SELECT max(n) FROM {name}") == sent - 1)
            assert rows(c, f"SELECT n FROM {name} ORDER BY n") == [
                (n,) for n in range(0 if mode == "append" else sent - 40, sent)
            ]
            values = consumed(broker.bootstrap, name)
            c.execute(f"DROP MATERIALIZED VIEW {name}")
        if mode == "append":
            assert sorted(int(str(v["n"])) for v in values) == list(range(sent))
        else:
            runs = {v["run_at"] for v in values}
            assert len({(v["run_at"], v["n"]) for v in values}) == len(values) == 40 * len(runs)
    finally:
        process.kill()
        front.stop()


@pytest.mark.case("sql: kill -9 in each phase of a scheduled run doubles and loses no row")
@pytest.mark.limit(400)
def test_killed(context: Context) -> None:
    with sql_broker(context, "sql.listeners=") as broker:
        create(broker.bootstrap, "numbers", 3)
        for mode in ("append", "replace"):
            kills(context, broker, mode)
    context.note(f"{4 * len(PHASES)} kills")


@pytest.mark.case("sql: three brokers run a scheduled table once while each is killed in turn: {on}")
@pytest.mark.limit(400)
@pytest.mark.parametrize("on", ["private folder", variant("S3", full=True)])
def test_on_three(context: Context, on: str) -> None:
    use_sql(context)
    with world(context, on, own=[ANY_PORT, PATIENT]) as (cluster, _):
        sent = 0

        def more() -> None:
            nonlocal sent
            alive = [b for b in cluster.brokers if b.process.poll() is None]
            send(",".join(b.address for b in alive), "numbers", [f'{{"n": {n}}}' for n in range(sent, sent + 100)])
            sent += 100

        def has_all(broker: Broker) -> bool:
            with connect(port_of(broker)) as c:
                return bool(one(c, "SELECT count(*) FROM copied") >= sent)

        more()
        with connect(port_of(cluster.brokers[1])) as c:
            c.execute("CREATE MATERIALIZED VIEW copied WITH (every = '1 second', mode = 'append') AS SELECT n FROM numbers")
        cluster.each_away(more)
        for broker in cluster.brokers:
            wait_for("all rows", lambda broker=broker: has_all(broker), 120)
        assert sorted(int(str(v["n"])) for v in consumed(cluster.bootstrap, "copied")) == list(range(sent))
        # A topic that is made again begins at offset 0.
        delete(cluster.bootstrap, "numbers")
        cluster.wait_forgotten("numbers")
        more()
        wait_for("the new topic's rows", lambda: len(consumed(cluster.bootstrap, "copied")) == sent, 120)
