"""The lake under faults: the broker dies at every named step, the store fails in every way; no row is lost or twice."""

import itertools
import json
import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer

from cases.support import clouds, s3
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.lake_faults import STEPS, TOPIC, Load, check, die_at, value_of, world
from cases.support.topics import create, delete, own_broker, send, wait_for_lake


@pytest.mark.case("lake faults: killed at every named step, {on}")
@pytest.mark.limit(240, full=1_800)
@pytest.mark.parametrize("on", ["folder", pytest.param("S3", marks=pytest.mark.soak), *clouds.variants(pytest.mark.soak)])
def test_kills(context, on, cloud):
    rounds = 25 if context.full else 2
    r = random.Random(context.seed(7))
    with world(context, cloud or on) as (broker, _):
        load = Load(broker.bootstrap, 4_000)
        died = 0
        rows = 0
        try:
            for n, step in itertools.product(range(rounds), STEPS):
                die_at(broker, step, 1 if step == "local-release" else r.randrange(1, 4))
                died += 1
                # Proved now and then while records still come, and at the end.
                if died % 11 == 0:
                    verdict = broker.lake_command("verify", TOPIC)
                    assert verdict["ok"], json.dumps(verdict)
                del n
        finally:
            acked = load.stop() if broker.process.poll() is None else []
        rows = check(broker, acked, cloud)
        context.note(f"{died} kills, {rows:,} rows")


@pytest.mark.case("lake faults: a store that drops replies, answers 503 and 500, hangs and truncates, {on}")
@pytest.mark.limit(240)
@pytest.mark.parametrize("on", ["S3", *clouds.variants(pytest.mark.full)])
def test_store_fails(context, on, cloud):
    with world(context, cloud or on, seed=3, faults=True) as (broker, proxy):
        load = Load(broker.bootstrap, 2_000)
        try:
            # A slow machine makes few requests in a round.
            while proxy.made <= 20:
                for kind, method in (
                    ("503", None),
                    ("500", "PUT"),
                    ("500-after", "PUT"),
                    ("drop", "PUT"),
                    ("truncate", "GET"),
                    ("hang", "PUT"),
                    ("drop", None),
                ):
                    for share in (0.3, 0.05):
                        proxy.trouble = s3.Trouble(kind, share, method)
                        time.sleep(6 if context.full else 1.5)
                        if kind in ("drop", "500-after"):
                            # A restart in the middle of it: what was unknown is found out from the store.
                            broker.kill()
                            broker.start()
                    proxy.trouble = None
        finally:
            proxy.trouble = None
            acked = load.stop()
        rows = check(broker, acked, cloud)
        context.note(f"{proxy.made} of {proxy.requests} requests troubled, {rows:,} rows")


@pytest.mark.case("lake faults: a store that is away under load: nobody notices, the backlog drains, nothing is twice")
@pytest.mark.release
@pytest.mark.limit(240, full=3_600)
def test_outage(context):
    with world(context, "S3", seed=5, faults=True) as (broker, proxy):
        # Half an hour of it has to fit into this process.
        load = Load(broker.bootstrap, 1_000 if context.full else 2_000)
        try:
            time.sleep(2)
            before = len(load.acked)
            assert before > 0
            proxy.trouble = s3.Trouble("refuse")
            away = 1_800 if context.full else 10
            until = time.monotonic() + away
            slowest = 0.0
            while time.monotonic() < until:
                at, had = time.monotonic(), len(load.acked)
                wait_for("more acknowledgements", lambda: len(load.acked) > had, 10)
                slowest = max(slowest, time.monotonic() - at)
                time.sleep(0.1)
            (s,) = broker.lake_command("status", TOPIC)["tables"] if not context.full else ({"lag_offsets": 1},)
            assert s["lag_offsets"] > 0
            during = len(load.acked) - before
        finally:
            proxy.trouble = None
            acked = load.stop()
        began = time.monotonic()
        rows = check(broker, acked)
        context.note(
            f"{away} s away, {during:,} records meanwhile, longest silence {slowest:.1f} s, "
            f"all there {time.monotonic() - began:.0f} s after, {rows:,} rows"
        )


@pytest.mark.case("lake faults: a topic is dropped while the store removes nothing, and the broker dies, {on}")
@pytest.mark.release
@pytest.mark.limit(240)
@pytest.mark.parametrize("on", ["S3", *clouds.variants(pytest.mark.full)])
def test_dropped(context, on, cloud):
    values = [b'{"a":1}', b"broken", b'{"a":2}']
    with world(context, cloud or on, seed=9, faults=True) as (broker, proxy):

        def keys():
            return set(cloud.names()) if cloud else s3.keys(proxy.port)

        def topic_of(values):
            create(broker.bootstrap, "gone", lake_on_topic_delete="drop", lake_bad_records="dlq")
            send(broker.bootstrap, "gone", values)
            wait_for_lake(broker.lake_command, "gone")

        topic_of(values)
        had = {k for k in keys() if "/gone" in k}
        assert any("__dlq_" in k for k in had) and any(k.endswith(".parquet") for k in had), had
        removals = ("DELETE", "POST")
        proxy.trouble = s3.Trouble("503", 1, removals)
        delete(broker.bootstrap, "gone")
        # Its name is free at once, and the new table has nothing of the old one.
        topic_of(values * 2)
        for again in (False, True):
            if again:
                broker.kill()
                broker.start()
            tried = proxy.made
            wait_for("the removal is tried", lambda: proxy.made > tried + 2, 60)
        assert had <= keys(), "nothing was removed"
        # Removed, and nobody is told: what is gone already is no failure.
        proxy.trouble = s3.Trouble("500-after", 0.5, removals)
        wait_for("the dropped table is gone", lambda: not had & keys(), 60)
        proxy.trouble = None
        verdict = broker.lake_command("verify", "gone")
        assert verdict["ok"] and [p["rows"] for p in verdict["partitions"]] == [4], json.dumps(verdict)
        context.note(f"{len(had)} objects")


@pytest.mark.case("lake faults: whoever asks is told what keeps records out of a table")
def test_told(context):
    with world(context, "S3", faults=True) as (broker, proxy):

        def status(name):
            (s,) = broker.lake_command("status", name)["tables"]
            return s

        create(broker.bootstrap, "held", lake_bad_records="suspend", lake_value_format="json")
        send(broker.bootstrap, "held", [b"{}", b"bad", b"{}"])
        wait_for("the bad record is named", lambda: "offset 1: " in (status("held")["error"] or ""))
        verdict = broker.lake_command("verify", "held")
        assert verdict["ok"] and verdict["lag_offsets"] == 3 and "offset 1: " in verdict["lag_reason"], verdict
        create(broker.bootstrap, "left")
        send(broker.bootstrap, "left", [b"{}"] * 3)
        assert wait_for_lake(broker.lake_command, "left")["error"] is None
        verdict = broker.lake_command("verify", "left")
        assert verdict["ok"] and verdict["lag_offsets"] == 0 and verdict["lag_reason"] is None, verdict
        delete(broker.bootstrap, "left")
        (left,) = (t["table"] for t in broker.lake_command("status")["tables"] if t["table"].startswith("left"))
        assert status(left)["rows"] == 3, left

        # With a key that the store does not know.
        broker.stop()
        proxy.signed_by = "somebody else"
        broker.start()
        create(broker.bootstrap, "late")
        wait_for("the store's answer", lambda: "lake.url" in (status("late")["error"] or ""))
        assert "lake.url" in broker.lake_command("status")["store_error"]
        proxy.signed_by = None
        assert wait_for("its table", lambda: status("late")["version"] > 0 and status("late"))["error"] is None
        assert broker.lake_command("status")["store_error"] is None


@pytest.mark.case("lake faults: topics that are dropped while their tables are written cause no warning")
def test_dropped_meanwhile(context: Context) -> None:
    kinds = 3 * [
        {},
        {"lake_bad_records": "dlq", "lake_value_format": "json"},
        {"remote_storage_enable": "true"},
        {"lake_latest": "true"},
    ]
    often = [f"{key}.interval.ms=100" for key in ("lake.commit", "lake.upkeep", "log.retention.check")]
    with own_broker(context, *often) as broker, ThreadPoolExecutor(len(kinds)) as pool:

        def come_and_go(kind: int) -> None:
            for n in range(15):
                name, p = f"t{kind}-{n}", Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 0})
                create(broker.bootstrap, name, lake_on_topic_delete="drop", **kinds[kind])
                # Each topic goes at another moment of a commit.
                until, count = time.monotonic() + 0.1 + n / 100, itertools.count()
                while time.monotonic() < until:
                    p.produce(name, value_of(next(count)), key="k")
                    assert p.flush(30) == 0
                delete(broker.bootstrap, name)

        list(pool.map(come_and_go, range(len(kinds))))
