"""Data folders of released versions, `tests/compat/*.tar.zst`: today's broker opens each whole and goes on with it.

A folder names files below `/tmp/lipno-<version>`, so a case has a /tmp of its own. `compat_world.py` says what is in one.
"""

import urllib.request

import pytest
from confluent_kafka import Consumer, Producer

from cases.support import compat_world as world
from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.compat import ARCHIVES, NEEDS, WITH_COLUMNS, check_groups, check_logs, check_tables, ended, go_on, opened, read
from cases.support.topics import send, wait_for_lake
from cases.support.truth import Held


@pytest.mark.case("compat: the data of {name} opens whole")
@pytest.mark.needs(*NEEDS)
@pytest.mark.parametrize("name", ARCHIVES)
def test_opens(context, name):
    broker = opened(context, name)
    with broker:
        check_groups(broker)
        check_logs(broker)
        check_tables(broker)
        if name in WITH_COLUMNS:
            Held(broker, list(old_tables(name).values()), sent=True).check()
            check_kept(broker)
        go_on(broker)
        # And once more, after a stop in order.
        ended(context, broker)
        broker.start()
        assert len(read(broker, "plain", 3)) == 1001
        ended(context, broker)
    context.note(f"{sum(len(sent) for _, _, sent in world.TOPICS.values()):,} records")


def old_tables(name=""):
    out = {t.topic: t for t in world.old_tables()}
    if name == "f2c0137":
        # That version no longer made a second column for what did not fit the first.
        del out["old_prices"].columns["price__2"]
        out["old_days"].columns = {"due": ["2026-01-02", "soon", "2026-01-03"]}
    for t in out.values():
        t.lies_in((0, n) for n in range(sum(map(len, t.commits))))
    return out


@pytest.mark.case("compat: the columns of {name} become complete")
@pytest.mark.needs(*NEEDS)
@pytest.mark.parametrize("name", [name for name in ARCHIVES if name in WITH_COLUMNS])
def test_columns(context, name):
    """The plain columns of the first release's tables are complete once rows come."""
    with opened(context, name) as broker:
        old = old_tables()
        more = list(world.more_rows())
        if name == "f2c0137":
            del more[0].columns["price__2"]
        for t in more:
            t.lies_in(old[t.topic].places)
        held = Held(broker, more, sent=True)
        held.send(0)
        held.check()
        ended(context, broker)
    context.note(f"{len(old)} tables")


def check_kept(broker):
    d = engines.attached(broker.http)
    assert d.execute("SELECT sum(a), count(*) FROM lake.lipno.letters").fetchone() == (3, 2)
    assert d.execute("SELECT kafka_offset, kafka_value FROM lake.lipno.letters_dlq").fetchall() == [(1, b"broken")]
    (gone,) = (t["table"] for t in broker.lake_command("status")["tables"] if t["table"].startswith("gone"))
    assert d.execute(f"SELECT sum(n), count(*) FROM lake.lipno.{gone}").fetchone() == (45, 10)


@pytest.mark.case("compat: values that 2ddc4c7 read in another way are no faults, and a rebuild reads them anew")
@pytest.mark.needs(*NEEDS)
def test_earlier_rules(context):
    with opened(context, "2ddc4c7") as broker:

        def verified(topic):
            assert broker.lake_command("verify", topic)["ok"]
            query = f'SELECT "at" IS NULL, n FROM lake.lipno.{topic} ORDER BY kafka_offset'
            return engines.attached(broker.http).execute(query).fetchall()

        for table in old_tables():
            assert broker.lake_command("verify", table)["ok"]
        for topic in world.ODD_TOPICS:
            send(broker.bootstrap, topic, world.ODD)
            wait_for_lake(broker.lake_command, topic)
            assert verified(topic) == [(False, 1.5), (False, None), (True, 1e25)]
            broker.lake_command("rebuild", topic)
            assert verified(topic) == [(False, 1.5), (True, 1e25), (True, 1e25)]
        ended(context, broker)


# What the first release answered, with the status of a table that is there.
ROUTES = {
    "/healthz": 200,
    "/readyz": 200,
    "/metrics": 200,
    "/v1/config": 200,
    "/v1/namespaces": 200,
    "/v1/namespaces/lipno/tables": 200,
    "/v1/namespaces/lipno/tables/kept": 200,
    "/lake/v1/topics": 200,
    "/lake/v1/topics/kept": 200,
    "/lake/v1/topics/kept/verify": 200,
    "/lake/v1/topics/kept/offsets": 200,
    "/lake/v1/topics/kept/snapshot?partition=0&offset=0": 200,
}
# Those that show without anything going wrong or getting old.
METRICS = """
lipno_connections lipno_consumer_lag lipno_lake_commit_seconds lipno_lake_files_total lipno_lake_lag lipno_lake_rows_total
lipno_log_size_bytes lipno_request_seconds lipno_sync_round_seconds lipno_topic_bytes_in_total lipno_topic_bytes_out_total
lipno_topic_records_in_total lipno_topic_records_out_total
"""


@pytest.mark.case("compat: routes and metrics of the first release")
def test_routes_and_metrics(context):
    with Broker(context.binary, context.work / "broker", ["lake.commit.interval.ms=500"]) as broker:
        p = Producer({"bootstrap.servers": broker.bootstrap})
        p.produce("kept", value=b'{"id": 1}')
        assert p.flush(30) == 0
        c = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
        c.subscribe(["kept"])
        assert wait_for("the record", lambda: c.poll(0.2)).error() is None
        c.commit(asynchronous=False)
        c.close()
        wait_for("its row", lambda: broker.lake_command("status", "kept")["tables"][0]["rows"] == 1)

        def get(path):
            with urllib.request.urlopen(f"http://{broker.http}{path}", timeout=30) as answer:
                return answer.status, answer.read().decode()

        for path, status in ROUTES.items():
            assert get(path)[0] == status, path
        shown = get("/metrics")[1]
        missing = [name for name in METRICS.split() if name not in shown]
        assert not missing, missing
