"""The console's SQL page in Chromium, and its search of messages through SQL."""

import json

import pytest
from confluent_kafka import Producer
from playwright.sync_api import expect

from cases.support import topics
from cases.support.broker import Broker
from cases.support.browser import NEEDS, WAIT_MS, Console, browser, call, get
from cases.support.context import Context
from cases.support.registry import Api, framed, record
from cases.support.sql import connect, open_shop, port_of, rows, sql_broker

BY_COUNTRY = "SELECT country, sum(price) AS revenue, count(*) FROM sales WHERE country IS NOT NULL GROUP BY 1 ORDER BY 1"
BY_WEEK = "SELECT date_trunc('week', sold) AS week, is_paid, sum(price) FROM sales WHERE is_paid IS NOT NULL GROUP BY 1, 2"


def run(c: Console, sql: str) -> None:
    c.fill(Statement=sql)
    c.click("Run")


def editor(c: Console) -> None:
    box = c.page.get_by_role("textbox", name="Statement")
    box.fill("")
    # Each piece is typed, and then completed to this word.
    for typed, word in [("sel", "SELECT"), (" 1 FROM sal", "sales"), (" s WHERE s.pri", "price")]:
        box.press_sequentially(typed)
        expect(c.page.get_by_role("option", selected=True)).to_contain_text(word, timeout=WAIT_MS)
        if word == "price":
            c.inspect("sql-completion")
        box.press("Tab")
    expect(box).to_have_value("SELECT 1 FROM sales s WHERE s.price")
    assert c.page.locator(".editor .keyword").all_inner_texts() == ["SELECT", "FROM", "WHERE"]

    c.open("sql")
    c.page.reload()
    c.click(BY_COUNTRY)
    expect(box).to_have_value(BY_COUNTRY)


def long_statement(c: Console) -> None:
    """No URL has room for it."""
    run(c, f"SELECT count(*) WHERE 7000001 IN ({', '.join(map(str, range(7_000_000, 7_006_500)))})")
    c.lists("Result", [0], [["1"]])


def table_pages(c: Console, broker: Broker) -> None:
    run(c, "CREATE MATERIALIZED VIEW ones WITH (every = '1 hour') AS SELECT 1 AS one; REFRESH MATERIALIZED VIEW ones")
    c.says("Done: REFRESH")
    c.open("topics/ones/table")
    c.says("Rows of the last run1")
    c.says("Rows of all runs2")
    c.says("SELECT 1 AS one")
    c.lists("Rows", [0], [["1"]])
    c.inspect("scheduled")

    topics.create(broker.bootstrap, "people", lake_latest="true", lake_commit_interval_ms=300)
    moves = [{"key": "ada", "value": json.dumps({"city": city})} for city in ("Brno", "Praha")]
    assert call(broker, "POST", "topics/people/messages", {"messages": moves})[0] == 200
    c.click("Tables")
    c.click("people_latest")
    c.lists("Rows", [0], [["Praha"]])
    c.click("Open in SQL")
    c.says("1 row ·")
    assert not [t for t in get(broker, "topics")["topics"]["items"] if t["name"].startswith("_")]


@pytest.mark.case("sql: the console's page has a result and a chart and CSV")
@pytest.mark.release
@pytest.mark.needs(*NEEDS)
@pytest.mark.limit(300)
def test_page(context: Context) -> None:
    with open_shop(context, "lake.commit.interval.ms=500") as (broker, port), browser(context) as b, connect(port) as direct:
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
        editor(c)
        if context.full:
            long_statement(c)
            table_pages(c, broker)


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
        assert call(broker, "POST", "sql?read=true", {"sql": "SELECT 1"})[1]["rows"] == [["1"]]
        assert call(broker, "POST", "sql?read=true", change)[1]["failure"]["code"] == "25006"
    with sql_broker(context, "http.hosts=lake.example.com") as broker:
        assert call(broker, "GET", "sql?sql=SELECT+1")[0] == call(broker, "POST", "sql", change)[0] == passed_on(broker) == 403
        assert call(broker, "POST", "sql?read=true", {"sql": "SELECT 1"})[0] == 403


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
            cursor, all_, used_sql = "older_0.50000_1.50000_2.50000", [], False
            while True:
                page = get(broker, f"topics/hay/messages?search=o%27needle.&limit=5&cursor={cursor}{more}")
                all_, cursor, used_sql = all_ + page["messages"], page["next"], used_sql or page["used_sql"]
                if not page["offsets_left"]:
                    return sorted(map(json.dumps, all_)), used_sql

        (by_sql, used_sql), by_log = found(""), found("&log=true")
        assert used_sql and len(by_sql) == 12 and by_log == (by_sql, False), (used_sql, len(by_sql), len(by_log[0]))

        # The bytes of this message lack the text, which only its schema has.
        schema = record("R", status={"type": "enum", "name": "S", "symbols": ["DECLINED"]})
        producer.produce("hay", framed(Api(broker).register("hay-value", schema), b"\0"), partition=0)
        assert producer.flush(60) == 0
        page = get(broker, "topics/hay/messages?search=declined&limit=1&cursor=older_0.50000_1.50000_2.50000")
        assert [m["offset"] for m in page["messages"]] == [40_000] and not page["used_sql"], page
