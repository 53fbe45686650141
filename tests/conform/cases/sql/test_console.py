"""The console's SQL page in Chromium, and its search of messages through SQL."""

import json

import pytest
from confluent_kafka import Producer

from cases.support import topics
from cases.support.broker import Broker
from cases.support.browser import NEEDS, Console, browser, call, get
from cases.support.context import Context
from cases.support.sql import connect, open_shop, port_of, rows, sql_broker

BY_COUNTRY = "SELECT country, sum(price) AS revenue, count(*) FROM sales WHERE country IS NOT NULL GROUP BY 1 ORDER BY 1"
BY_WEEK = "SELECT date_trunc('week', sold) AS week, is_paid, sum(price) FROM sales WHERE is_paid IS NOT NULL GROUP BY 1, 2"


def run(c: Console, sql: str) -> None:
    c.fill(Statement=sql)
    c.click("Run")


@pytest.mark.case("sql: the console's page has a result and a chart and CSV")
@pytest.mark.needs(*NEEDS)
@pytest.mark.limit(300)
def test_page(context: Context) -> None:
    with open_shop(context) as (broker, port), browser(context) as b, connect(port) as direct:
        c = b.console(broker, "sql")
        c.says("customers")
        c.inspect("sql-empty")
        c.page.get_by_text("sales", exact=True).click()
        c.says("timestamptz")
        c.click("Show rows")
        c.says("100 rows")
        run(c, BY_COUNTRY)
        c.lists("Result", [0, 1, 2], [list(map(str, row)) for row in rows(direct, BY_COUNTRY)])
        c.inspect("sql-rows")
        c.click("Chart")
        c.page.locator("rect.bar").nth(9).wait_for()
        c.inspect("sql-bars")
        run(c, BY_WEEK)
        c.page.locator("polyline").nth(1).wait_for()
        c.inspect("sql-lines")
        c.click("Rows")
        run(
            c,
            """SELECT '<img src=x onerror=alert(1)>' AS "<b>", '=1+1' AS f, -1 AS n, 9007199254740993 AS big, NULL AS nothing""",
        )
        c.lists("Result", [0, 3], [["<img src=x onerror=alert(1)>", "9007199254740993"]])
        assert (
            c.download("Download CSV").decode("utf-8-sig").splitlines()[1]
            == '"<img src=x onerror=alert(1)>","\'=1+1",-1,9007199254740993,'
        )
        run(c, "SELECT generate_series(1, 1500)")
        c.says("The first 1,000 rows")
        assert len(c.download("Download CSV").splitlines()) == 1501
        run(c, "SELECT prize FROM sales")
        c.says('Did you mean "price"?')
        c.inspect("sql-error")
        run(c, "SELECT count(*) FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b WHERE a + b < 0")
        c.click("Stop")
        c.says("The query was stopped")
        # A link may come from anybody.
        c.open("sql?q=CREATE VIEW linked AS SELECT 1")
        c.says("only read")
        assert not rows(direct, "SELECT * FROM pg_views WHERE viewname = 'linked'")
        c.click("Run")
        c.says("Done: CREATE VIEW")


@pytest.mark.case("sql: the console refuses what its configs forbid")
@pytest.mark.limit(200)
def test_forbidden(context: Context) -> None:
    def passed_on(broker: Broker) -> int:
        return int(topics.get(broker.http, "/sql/v1/kafka", "POST")[0])

    change = {"sql": "CREATE VIEW v AS SELECT 1"}
    with sql_broker(context, "console.read.only=true") as broker:
        port_of(broker)
        assert get(broker, "sql?sql=SELECT+1")["rows"] == [["1"]]
        assert call(broker, "POST", "sql", change)[0] == passed_on(broker) == 403
    with sql_broker(context, "http.hosts=lake.example.com") as broker:
        assert call(broker, "GET", "sql?sql=SELECT+1")[0] == call(broker, "POST", "sql", change)[0] == passed_on(broker) == 403


@pytest.mark.case("sql: a search of messages goes on in the table and finds what the log has")
@pytest.mark.limit(400)
def test_search(context: Context) -> None:
    with sql_broker(context, "lake.commit.interval.ms=1000") as broker:
        topics.create(broker.bootstrap, "hay", 3)
        producer = Producer({"bootstrap.servers": broker.bootstrap, "queue.buffering.max.messages": 200_000})
        needles: list[dict[str, object]] = [
            {"value": b"\xff O'Needle."},
            {"key": "o'NEEDLE.", "value": ""},
            {"headers": {"h": "o'needle."}, "value": "x"},
        ]
        for n in range(120_000):
            producer.produce("hay", partition=n % 3, **(needles[n // 10_000 % 3] if n % 10_000 == 0 else {"value": "o'needles"}))
        assert producer.flush(120) == 0
        topics.wait_for_lake(broker.lake_command, "hay")
        port_of(broker)

        def found(more: str) -> tuple[list[str], bool]:
            cursor, all_, used_sql = "older_0.40000_1.40000_2.40000", [], False
            while True:
                page = get(broker, f"topics/hay/messages?search=o%27needle.&limit=5&cursor={cursor}{more}")
                all_, cursor, used_sql = all_ + page["messages"], page["next"], used_sql or page["used_sql"]
                if not page["offsets_left"]:
                    return sorted(map(json.dumps, all_)), used_sql

        (by_sql, used_sql), by_log = found(""), found("&log=true")
        assert used_sql and len(by_sql) == 12 and by_log == (by_sql, False), (used_sql, len(by_sql), len(by_log[0]))
