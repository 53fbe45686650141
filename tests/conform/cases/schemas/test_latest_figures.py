"""What state tables cost, from a thousand changes to many millions of keys. It notes figures and asserts no time."""

import itertools
import json
import os
import random
import shutil
import statistics
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import duckdb
import pytest
from confluent_kafka import Producer

from cases.support import engines, figures
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.published import metric
from cases.support.schemas import expect, status
from cases.support.speed import cpu_of, memory
from cases.support.topics import alter, create, wait_for_lake

ROUNDS = 5
KEYS = 1_000_000
MANY_KEYS = int(os.environ.get("LIPNO_KEYS", "30000000"))
CHANGES_A_SECOND = 5_000
# Deletes are folded in once so large a part of a file's rows is dead.
WORN = 1 / 32
SCANS = {"one column": "sum(cents)", "all four": "sum(id), max(customer), sum(cents), max(status)"}


@contextmanager
def optimised(context: Context, commit_s: int) -> Iterator[Broker]:
    folder = context.work / "broker"
    try:
        with Broker(context.values["released_broker"], folder, [f"lake.commit.interval.ms={commit_s * 1000}"]) as broker:
            yield broker
    finally:
        shutil.rmtree(folder / "data")


def latest(broker: Broker, topic: str) -> dict[str, Any]:
    return dict(status(broker, topic).get("latest", {}))


def catch_up(broker: Broker, topic: str) -> None:
    wait_for_lake(broker.lake_command, topic, 1800)
    while latest(broker, topic).get("lag_offsets") != 0:
        expect(status(broker, topic)["error"], None)
        time.sleep(0.2)


def cpu_of_state_table(broker: Broker, topic: str) -> float:
    """The state table has waited until the topic's table has the changes, so that only its own work is counted."""
    wait_for_lake(broker.lake_command, topic, 1800)
    before = cpu_of(broker.process.pid)
    alter(broker.bootstrap, topic, lake_latest="true")
    catch_up(broker, topic)
    return float(cpu_of(broker.process.pid) - before)


def send_rows(broker: Broker, topic: str, ids: str, turn: int = 0) -> None:
    """Sends a plain record for each `id` of this query. Keys are random, and a row takes about 50 bytes in a file."""
    lines = broker.folder / "lines"
    value = f"""'{{"id":' || id || ',"customer":"customer ' || id % 9973 || '","cents":' || hash(id, {turn}) % 100000
        || ',"status":"paid"}}'"""
    copy = f"COPY (SELECT printf('%016x', hash(id)) || '|' || {value} FROM ({ids})) TO '{lines}'"
    duckdb.execute(f"{copy} (HEADER false, QUOTE '', DELIMITER ';')")

    subprocess.run(["kcat", "-b", broker.bootstrap, "-P", "-t", topic, "-K|", "-z", "lz4", "-l", lines], check=True)
    lines.unlink()


def load(broker: Broker, topic: str, keys: int) -> None:
    for first in range(0, keys, 5_000_000):
        send_rows(broker, topic, f"SELECT range AS id FROM range({first}, {min(keys, first + 5_000_000)})")


def update(broker: Broker, topic: str, keys: int, count: int, turn: int) -> None:
    send_rows(broker, topic, f"SELECT (hash(range + {turn * 10**9}) % {keys})::bigint AS id FROM range({count})", turn)


def state_files(broker: Broker, topic: str) -> set[Path]:
    return {file for file in broker.lake.glob(f"lipno/{topic}__latest*/**/*") if file.is_file()}


def scan_ratios(broker: Broker, topic: str, before: int, after: int) -> list[figures.Metric]:
    """DuckDB's time for each scan of one snapshot over that of another, by the medians of alternating passes."""
    lake = engines.attached(broker.http)

    def seconds(columns: str, snapshot: int) -> float:
        began = time.monotonic()
        lake.execute(f"SELECT {columns} FROM lake.lipno.{topic}_latest AT (VERSION => {snapshot})").fetchall()
        return time.monotonic() - began

    ratios = []
    for name, columns in SCANS.items():
        passes = [(seconds(columns, before), seconds(columns, after)) for _ in range(ROUNDS)]
        slow, fast = map(statistics.median, zip(*passes, strict=True))
        ratios.append((name, slow / fast, "x"))
    return ratios


def snapshots(broker: Broker, topic: str) -> list[Any]:
    return list(engines.catalog(broker.http).load_table(f"lipno.{topic}_latest").snapshots())


def deletes_of(snapshot: Any) -> int:
    return int(snapshot.summary.get("total-position-deletes") or 0)


@pytest.mark.case("latest: figures of plain records")
@pytest.mark.needs("released", "kcat")
@pytest.mark.limit(900)
@pytest.mark.full
@pytest.mark.alone
def test_plain(context: Context) -> None:
    with optimised(context, 1) as b:
        seconds: dict[int, list[float]] = {KEYS // 10: [], KEYS: []}
        for turn, keys in itertools.product(range(3), seconds):
            topic = f"t{turn}_{keys}"
            create(b.bootstrap, topic, lake_latest_write_mode="merge-on-read")
            load(b, topic, keys)
            seconds[keys].append(cpu_of_state_table(b, topic))
        few, many = map(statistics.median, seconds.values())
        figures.note(context, "a first load", ("100,000 keys", few, "CPU-s"), ("a million", many, "CPU-s"))

        older = state_files(b, topic)
        table_bytes = sum(file.stat().st_size for file in older)
        update(b, topic, KEYS, 1_000, 1)
        catch_up(b, topic)
        written = sum(file.stat().st_size for file in state_files(b, topic) - older)
        sizes = [("written, with all metadata", written / 1e6, "MB"), ("the table", table_bytes / 1e6, "MB")]
        figures.note(context, "1,000 updates of a million rows", *sizes)

        for turn in range(2, 2 + ROUNDS):
            update(b, topic, KEYS, int(KEYS * WORN * 0.95 / ROUNDS), turn)
            catch_up(b, topic)
        worn = snapshots(b, topic)[-1]
        alter(b.bootstrap, topic, lake_latest_write_mode="copy-on-write")
        wait_for("the deletes are folded in", lambda: latest(b, topic)["deletes"] == 0)
        ratios = scan_ratios(b, topic, worn.snapshot_id, snapshots(b, topic)[-1].snapshot_id)
        figures.note(context, f"DuckDB's scan of that table with {deletes_of(worn) / KEYS:.0%} of deletes, over none", *ratios)


@dataclass
class Peaks:
    """The most that a broker has shown while they were watched."""

    lag_s: float = 0
    memory: int = 0
    ended: threading.Event = field(default_factory=threading.Event)


@contextmanager
def watched(broker: Broker) -> Iterator[Peaks]:
    peaks = Peaks()

    def watch() -> None:
        while not peaks.ended.wait(0.2):
            peaks.memory = max(peaks.memory, memory(broker))
            peaks.lag_s = max(peaks.lag_s, metric(broker, 'lipno_lake_latest_lag_seconds{topic="t"}', 0))

    watcher = Background(watch)
    try:
        yield peaks
    finally:
        peaks.ended.set()
        watcher.join()


@dataclass
class SentChanges:
    count: int
    seconds: float


def change_until_folded(broker: Broker) -> SentChanges:
    """Sends changes at the full rate until upkeep has written every row again."""
    first_files = {file.name for file in state_files(broker, "t") if file.stat().st_size > 10e6}
    began = time.monotonic()
    for second in itertools.count(1):
        update(broker, "t", MANY_KEYS, CHANGES_A_SECOND, second + 1)
        if second % 10 == 0:
            listed = engines.catalog(broker.http).load_table("lipno.t_latest").inspect.data_files()["file_path"]
            if first_files.isdisjoint(Path(path).name for path in listed.to_pylist()):
                break
        time.sleep(max(0, began + second - time.monotonic()))

    return SentChanges(second * CHANGES_A_SECOND, time.monotonic() - began)


@pytest.mark.case("latest: figures of many keys")
@pytest.mark.needs("released", "kcat")
@pytest.mark.limit(3600)
@pytest.mark.full
@pytest.mark.alone
def test_many_keys(context: Context) -> None:
    with optimised(context, 10) as b:
        create(b.bootstrap, "t", 3, lake_latest_write_mode="merge-on-read", retention_bytes=2**30)
        load(b, "t", MANY_KEYS)
        wait_for_lake(b.lake_command, "t", 1800)
        with watched(b) as peaks:
            seconds = cpu_of_state_table(b, "t")
        rows_written = sum(int(snapshot.summary["added-records"]) for snapshot in snapshots(b, "t"))
        costs = [("CPU", seconds, "CPU-s"), ("memory", peaks.memory >> 20, "MiB")]
        figures.note(context, f"a first load of {MANY_KEYS:,} keys", *costs, ("each row written", rows_written / MANY_KEYS, "x"))

        # This skips most of the quiet time before deletes are folded in.
        update(b, "t", MANY_KEYS, int(MANY_KEYS * WORN * 0.8), 1)
        catch_up(b, "t")
        before = cpu_of(b.process.pid)
        with watched(b) as peaks:
            sent = change_until_folded(b)
            catch_up(b, "t")
        figures.note(
            context,
            "changes to these, until upkeep has written all files again",
            ("rate", sent.count / sent.seconds, "1/s"),
            ("behind the topic's table, at most", peaks.lag_s, "s"),
            ("memory", peaks.memory >> 20, "MiB"),
            ("CPU", (cpu_of(b.process.pid) - before) / sent.seconds, "cores"),
        )
        expect(engines.attached(b.http).execute("SELECT count(*) FROM lake.lipno.t_latest").fetchall(), [(MANY_KEYS,)])

        history = snapshots(b, "t")
        worn = max(history, key=deletes_of)
        ratios = scan_ratios(b, "t", worn.snapshot_id, history[0].snapshot_id)
        share = deletes_of(worn) / MANY_KEYS
        figures.note(context, f"DuckDB's scan of that table at its most deletes, {share:.0%}, over none", *ratios)


def envelope(name: str, fields: dict[str, Any]) -> dict[str, Any]:
    def typed(field: str, kind: Any) -> dict[str, Any]:
        return (envelope(field, kind) if isinstance(kind, dict) else {"type": kind}) | {"optional": True, "field": field}

    return {"type": "struct", "name": name, "fields": [typed(field, kind) for field, kind in fields.items()]}


ROW = {"id": "int64", "customer": "string", "price": "double", "quantity": "int32", "status": "string"}
SOURCE = {"connector": "string", "ts_us": "int64", "db": "string", "table": "string", "txId": "int64", "lsn": "int64"}
KEY, VALUE = (
    '{"schema":' + json.dumps(envelope(name, fields), separators=(",", ":")) + ',"payload":%s}'
    for name, fields in (("Key", {"id": "int64"}), ("Envelope", {"before": ROW, "after": ROW, "source": SOURCE, "op": "string"}))
)


def change(producer: Producer, key: int, lsn: int) -> None:
    row = {"id": key, "customer": f"customer {key % 9973}", "price": lsn % 10_000 / 100, "quantity": lsn % 7, "status": "paid"}
    source = {
        "connector": "postgresql",
        "ts_us": 1_800_000_000_000_000 + lsn,
        "db": "shop",
        "table": "t",
        "txId": lsn,
        "lsn": lsn,
    }
    while len(producer) > 50_000:
        producer.poll(0.01)
    producer.produce(
        "t", VALUE % json.dumps({"before": None, "after": row, "source": source, "op": "u"}), KEY % f'{{"id":{key}}}'
    )


@pytest.mark.case("latest: figures of Debezium's events with copy-on-write")
@pytest.mark.needs("released")
@pytest.mark.limit(900)
@pytest.mark.full
@pytest.mark.alone
def test_events(context: Context) -> None:
    with optimised(context, 1) as b:
        create(b.bootstrap, "t", 3, lake_value_format="connect")
        producer = Producer({"bootstrap.servers": b.bootstrap, "compression.type": "lz4"})

        def speed(keys: Iterable[int], first_lsn: int) -> float:
            alter(b.bootstrap, "t", lake_latest="false")
            for lsn, key in enumerate(keys, first_lsn):
                change(producer, key, lsn)
            assert producer.flush(120) == 0
            return KEYS / cpu_of_state_table(b, "t")

        inserts, updates = speed(range(KEYS), 1), speed(random.Random(1).choices(range(KEYS), k=KEYS), KEYS + 1)
        behind = []
        # Each turn changes keys in every file, right after a run, which is the worst moment.
        for turn in range(2, ROUNDS + 2):
            for n in range(1000):
                change(producer, n * (KEYS // 1000), turn * KEYS + n + 1)
            assert producer.flush(60) == 0
            began, query = (
                time.monotonic(),
                f"SELECT count(*) FROM lake.lipno.t_latest WHERE kafka_change_position > {turn * KEYS}",
            )
            while engines.attached(b.http).execute(query).fetchone() != (1000,):
                time.sleep(0.2)
            behind.append(time.monotonic() - began)
        assert b.lake_command("verify", "t")["latest"]["rows"] == KEYS
    speeds = [("inserts", inserts, "rows/CPU-s"), ("updates of random keys", updates, "rows/CPU-s")]
    lag = ("behind with commits each second, at most", max(behind), "s")
    figures.note(context, "Debezium's events with copy-on-write", *speeds, lag)
