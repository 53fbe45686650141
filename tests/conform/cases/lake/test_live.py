"""Live tables of one broker, rule by rule. `test_live_load.py` has them under load, on three brokers and in S3."""

import contextlib
import json
import os
import shutil
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from cases.support import engines, s3
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.lake_truth import one_broker
from cases.support.live import TABLES, column
from cases.support.topics import alter, create, delete, get, send

# Only a load can cause a commit after a table's first rows.
NEVER = "lake.commit.interval.ms=3600000"


def records(*numbers: float, **more: Any) -> list[bytes]:
    return [json.dumps({"n": n, **more}).encode() for n in numbers]


def load(broker: Broker, table: str) -> dict[str, Any]:
    status, _, body = get(broker.http, f"{TABLES}/{table}")
    assert status == 200, (status, body)
    return dict(json.loads(body))


def rows(broker: Broker, table: str) -> int:
    (snapshot,) = load(broker, table)["metadata"]["snapshots"]
    return int(snapshot["summary"]["total-records"])


def refused(broker: Broker, table: str, reason: str) -> None:
    status, _, body = get(broker.http, f"{TABLES}/{table}")
    message = json.loads(body)["error"]["message"] if status != 200 else ""
    assert status == 503 and reason in message and f"lipno.{table}" in message, (status, body[:500])
    assert reason in status_of(broker, table)["live_error"]


def status_of(broker: Broker, topic: str) -> dict[str, Any]:
    answer = json.loads(get(broker.http, "/lake/v1/topics")[2])
    return next(dict(t) for t in answer["tables"] if t["topic"] == topic)


def objects(broker: Broker, table: str, pattern: str = "*") -> set[Path]:
    return set((broker.lake / "lipno" / table / "live").glob(pattern))


@pytest.mark.case("live tables: each record at once, and nothing is written unless something is new")
def test_at_once(context: Context) -> None:
    with one_broker(context, NEVER) as broker:
        # The topic is made by its first record, and has no table yet.
        send(broker.bootstrap, "t", records(1))
        assert column(broker, "t") == [1]
        version = status_of(broker, "t")["version"]
        send(broker.bootstrap, "t", records(2))
        catalog = engines.catalog(broker.http)
        assert catalog.list_namespaces() == [("lipno",), ("lipno_live",)]
        assert catalog.list_tables("lipno_live") == [("lipno_live", "t")] and catalog.table_exists("lipno_live.t")
        assert not objects(broker, "t"), "listing converts nothing"
        assert (column(broker, "t"), column(broker, "t", namespace="lipno")) == ([1, 2], [1])
        first, stored = load(broker, "t"), objects(broker, "t")
        assert json.loads(Path(first["metadata-location"].removeprefix("file://")).read_text()) == first["metadata"]
        assert load(broker, "t") == first and objects(broker, "t") == stored
        tag = get(broker.http, f"{TABLES}/t")[1]["etag"]
        assert get(broker.http, f"{TABLES}/t", **{"If-None-Match": tag})[0] == 304

        # A transaction of DuckDB that began before the record came.
        d = engines.attached(broker.http)
        d.execute("BEGIN; SELECT * FROM lake.lipno.t")
        send(broker.bootstrap, "t", records(3))
        assert d.execute("SELECT sum(n) FROM lake.lipno_live.t").fetchone() == (6,)
        assert get(broker.http, f"{TABLES}/t", **{"If-None-Match": tag})[0] == 200
        table = catalog.load_table("lipno_live.t")
        assert table.metadata_location != first["metadata-location"]
        assert table.current_snapshot().summary["lipno.offsets"] == "0:3" and not table.history()
        assert len(objects(broker, "t", "*.parquet")) == 2, "only the new record is converted"
        assert status_of(broker, "t")["version"] == version

        shutil.rmtree(broker.lake / "lipno/t/live")
        assert column(broker, "t") == [1, 2, 3]
        send(broker.bootstrap, "t", records(4.5, 5, more="x"))
        assert column(broker, "t", "(n, more)") == [(1, None), (2, None), (3, None), (4.5, "x"), (5, "x")]
        assert column(broker, "t", namespace="lipno") == [1, 2, 3, 4.5, 5], "only a commit gives columns"
        assert broker.lake_command("verify", "t")["ok"]


@pytest.mark.case("live tables: transactions, bad records, many loads, and what is refused")
def test_rules(context: Context) -> None:
    with one_broker(context, NEVER, "lake.live.interval.ms=0", "lake.live.wait.ms=25000", expects="cannot be loaded") as broker:
        create(broker.bootstrap, "t", lake_bad_records="dlq")
        assert column(broker, "t", "kafka_offset") == []
        send(broker.bootstrap, "t", [*records(1, 2), b"{"])
        assert column(broker, "t") == [1, 2]
        p = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "live"})
        p.init_transactions(30)
        wanted = [1, 2]
        for n, end in ((10, p.abort_transaction), (20, p.commit_transaction)):
            p.begin_transaction()
            p.produce("t", records(n)[0])
            p.flush(30)
            send(broker.bootstrap, "t", records(n + 1))
            assert column(broker, "t") == wanted, "an open transaction holds back what follows it"
            end(30)
            wanted += [n, n + 1] if n == 20 else [n + 1]
            wait_for("the marker", lambda: column(broker, "t") == wanted)
        send(broker.bootstrap, "t", [b"["])
        assert column(broker, "t") == wanted
        assert column(broker, "t_dlq", "kafka_value") == [b"{", b"["]

        # Each load has its own record, although others are being converted.
        def write_and_load(n: int) -> None:
            offsets = []
            plain.produce("t", records(n)[0], on_delivery=lambda _, m: offsets.append(m.offset()))
            wait_for("the acknowledgement", lambda: plain.poll(0.01) >= 0 and offsets)
            assert int(load(broker, "t")["metadata"]["properties"]["lipno.offsets"].split(":")[1]) > offsets[0]

        plain, version = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 0}), status_of(broker, "t")["version"]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(write_and_load, range(100, 260)))
        assert sorted(column(broker, "t")) == [*wanted, *range(100, 260)]
        wait_for("many live files cause a commit", lambda: status_of(broker, "t")["version"] > version)

        create(broker.bootstrap, "large", lake_commit_bytes=1 << 30, segment_bytes=1 << 30)
        send(broker.bootstrap, "large", [b"first"])
        assert rows(broker, "large") == 1
        before = objects(broker, "large")
        send(broker.bootstrap, "large", [b"x" * 900_000] * 80)
        assert rows(broker, "large") == 81 and objects(broker, "large") <= before, "so much is committed instead"
        send(broker.bootstrap, "large", [b"x" * 900_000] * 80, **{"compression.type": "zstd"})
        assert rows(broker, "large") == 161 and objects(broker, "large") <= before, "also if it is small in the log"

        alter(broker.bootstrap, "t", lake_bad_records="suspend")
        send(broker.bootstrap, "t", [b"}"])
        refused(broker, "t", "lake.bad.records=suspend")
        alter(broker.bootstrap, "t", lake_bad_records="raw", lake_mode="off")
        refused(broker, "t", "lake.mode is off")
        alter(broker.bootstrap, "t", lake_mode="copy")
        assert rows(broker, "t") == len(wanted) + 161 and status_of(broker, "t")["live_error"] is None
        assert b'lipno_lake_live_loads_total{result="failed"} 2' in get(broker.http, "/metrics")[2]


@pytest.mark.case("live tables: old objects are deleted after a kill, and all with their table")
def test_old_objects(context: Context) -> None:
    with one_broker(context, NEVER, "lake.upkeep.interval.ms=100", "lake.orphan.age.ms=1") as broker:
        create(broker.bootstrap, "t", lake_on_topic_delete="drop")
        for n in (1, 2):
            send(broker.bootstrap, "t", records(n))
            assert rows(broker, "t") == n
        old = objects(broker, "t")
        send(broker.bootstrap, "t", records(3))
        assert rows(broker, "t") == 3
        young = objects(broker, "t") - old
        assert old and young
        broker.kill()
        foreign = broker.lake / "lipno/t/live/notes.txt"
        foreign.touch()
        for paths, minutes in ((old | {foreign}, 71), (young, 60)):
            for path in paths:
                os.utime(path, (time.time() - 60 * minutes,) * 2)
        broker.start()
        wait_for("old objects go", lambda: not objects(broker, "t") & old)
        assert objects(broker, "t") == young | {foreign}
        assert column(broker, "t") == [1, 2, 3]
        delete(broker.bootstrap, "t")
        wait_for("the table goes", lambda: not (broker.lake / "lipno/t").exists())
        assert get(broker.http, f"{TABLES}/t")[0] == 404


@contextlib.contextmanager
def behind_proxy(context: Context, *settings: str, **more: Any) -> Iterator[tuple[Broker, s3.Proxy]]:
    with contextlib.ExitStack() as stack:
        moto = s3.Moto()
        stack.callback(moto.stop)
        proxy = s3.Proxy(moto.port)
        stack.callback(proxy.stop)
        yield stack.enter_context(one_broker(context, NEVER, *settings, *s3.settings(proxy.port, "live"), **more)), proxy


@pytest.mark.case("live tables: a store that is away gives an error, never older rows")
def test_store_away(context: Context) -> None:
    with behind_proxy(context, expects="cannot be loaded") as (broker, proxy):
        send(broker.bootstrap, "t", records(1))
        assert column(broker, "t") == [1]
        proxy.trouble = s3.Trouble("503", method="PUT")
        send(broker.bootstrap, "t", records(2))
        refused(broker, "t", "store does not answer")
        proxy.trouble = None
        assert column(broker, "t") == [1, 2]


@pytest.mark.case("live tables: records that the cleaner removes during a load come from their commit")
def test_overtaken(context: Context) -> None:
    settings = ("log.cleaner.backoff.ms=50", "lake.live.wait.ms=25000")
    with behind_proxy(context, *settings) as (broker, proxy), ThreadPoolExecutor(1) as pool:
        create(broker.bootstrap, "t", cleanup_policy="compact", segment_ms=1, min_cleanable_dirty_ratio=0.01)
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        for n in range(1, 6):
            producer.produce("t", records(n)[0], "key")
            assert producer.flush(30) == 0
            wait_for("the first row", lambda: status_of(broker, "t")["rows"])
        has_planned, is_cleaned = threading.Event(), threading.Event()

        # A load reads the committed metadata after it has made its plan, and before it reads the log.
        def hold_once(method: str, path: str) -> None:
            if method == "GET" and path.endswith(".metadata.json") and not has_planned.is_set():
                has_planned.set()
                is_cleaned.wait(60)

        proxy.before = hold_once
        loaded = pool.submit(rows, broker, "t")
        assert has_planned.wait(30)
        alter(broker.bootstrap, "t", lake_commit_interval_ms="100")
        wait_for("the cleaner", lambda: first_offset(broker, "t") > 1)
        is_cleaned.set()
        assert loaded.result() == 5


def first_offset(broker: Broker, topic: str) -> int:
    """That of the first record which a consumer gets."""
    with contextlib.closing(Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "none"})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        return int(consumer.poll(30).offset())


@pytest.mark.case("live tables: a load that needs a wider column does not wait for the store once for each small file")
def test_many_small_files(context: Context) -> None:
    with behind_proxy(context, "lake.upkeep.interval.ms=3600000") as (broker, proxy):
        create(broker.bootstrap, "t", lake_commit_interval_ms=100)
        for n in range(1, 11):
            send(broker.bootstrap, "t", records(n))
            wait_for("the row", lambda n=n: status_of(broker, "t")["rows"] == n)
        # No read of a file gets its answer before all were asked for.
        together = threading.Barrier(10)

        def gather(method: str, path: str) -> None:
            if method == "GET" and path.endswith(".parquet"):
                together.wait(30)
                proxy.before = lambda *_: None

        proxy.before = gather
        send(broker.bootstrap, "t", records(0.5))
        assert rows(broker, "t") == 11 and not together.broken
        assert column(broker, "t") == [*range(1, 11), 0.5]
