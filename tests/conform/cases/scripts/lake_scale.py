"""How the lake's costs grow: `cargo xtask bench-lake --scale [backlog | replay | age]...`. Measures, asserts nothing."""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

from confluent_kafka import Consumer, TopicPartition

from cases.scripts.lake_convert import orders, table_of
from cases.support import figures
from cases.support.broker import Broker, wait_for
from cases.support.clock import DAY, clock_of
from cases.support.cold import COLD, QUICK, wait_released
from cases.support.lake_usage import counted_minio, replay_of_shared_files
from cases.support.measuring import BATCHES, cpu
from cases.support.topics import alter, create, delete, get, send, wait_for_lake

BACKLOG_ORDERS = 500_000
BACKLOG_REPEATS = 6
BACKLOG_PASSES = 3
FILES_A_DAY = 1_000
REPEATS = 50
# So many large records begin an aged table, so that no read ahead reaches its made-up files.
FIRST_RECORDS = 100
NO_UPKEEP = "lake.upkeep.interval.ms=3600000"


def seconds_to_convert(broker: Broker, values: list[bytes]) -> float:
    create(broker.bootstrap, "orders", lake_mode="off", lake_on_topic_delete="drop")
    for _ in range(BACKLOG_REPEATS):
        send(broker.bootstrap, "orders", values, **BATCHES)
    os.sync()

    began = time.monotonic()
    alter(broker.bootstrap, "orders", lake_mode="copy")
    while table_of(broker, "orders")["rows"] < BACKLOG_REPEATS * len(values):
        time.sleep(0.1)
    seconds = time.monotonic() - began
    delete(broker.bootstrap, "orders")
    return seconds


def backlog(options: argparse.Namespace, folder: Path) -> None:
    """One partition with 1 GB of JSON. The broker begins on one core or on two, and so sees only those."""
    values = list(orders(BACKLOG_ORDERS))
    megabytes = BACKLOG_REPEATS * sum(map(len, values)) / 1e6
    cores = sorted(os.sched_getaffinity(0))
    speeds: dict[int, list[float]] = {1: [], 2: []}

    for turn, count in enumerate([1, 2] * BACKLOG_PASSES):
        os.sched_setaffinity(0, cores[:count])
        with Broker(options.broker, folder / str(turn), ["lake.commit.interval.ms=1000"]) as broker:
            os.sched_setaffinity(0, cores)
            speeds[count].append(megabytes / seconds_to_convert(broker, values))

    one, two = (statistics.median(passes) for passes in speeds.values())
    metrics = [("on one core", one, "MB/s"), ("on two", two, "MB/s"), ("two over one", two / one, "x")]
    figures.write(options.out, "Lipno", "a partition's backlog of 1 GB of JSON becomes a table", metrics)


def replay(options: argparse.Namespace, folder: Path) -> None:
    with counted_minio(options.minio, folder, 0.03) as store:
        found = replay_of_shared_files(options.broker, folder / "broker", store, partitions=64, commits=24)
    metrics = [("fetched, over the table's size", found.fetched_bytes / found.table_bytes, "x"), ("GETs", found.requests, "")]
    figures.write(options.out, "Lipno", "a replay of 64 quiet partitions from S3", metrics)


def restart(broker: Broker, settings: list[str], env: dict[str, str]) -> None:
    assert broker.stop() == 0
    broker.settings = settings
    broker.env = env
    broker.start()


def commit(broker: Broker, values: list[bytes]) -> None:
    rows = table_of(broker, "t")["rows"]
    send(broker.bootstrap, "t", values, **BATCHES)
    wait_for("the commit", lambda: table_of(broker, "t")["rows"] == rows + len(values))


def make_aged_table(options: argparse.Namespace, broker: Broker, files: int) -> None:
    """Leaves the broker stopped, with a cold topic whose first and last files are real."""
    settings = [*QUICK, NO_UPKEEP]
    shim = clock_of(SimpleNamespace(work=broker.folder))
    restart(broker, settings, {"LD_PRELOAD": shim, "RING_CLOCK_SECONDS": str(-files // FILES_A_DAY * DAY)})
    create(broker.bootstrap, "t", **COLD, lake_format="raw", message_timestamp_after_max_ms=2**62)
    wait_for_lake(broker.lake_command, "t")
    commit(broker, [b"first" * 100_000] * FIRST_RECORDS)

    restart(broker, settings, {})
    commit(broker, [b"x"] * (files - 2))
    commit(broker, [b"last"])
    wait_released(broker, "t", FIRST_RECORDS + files - 1)
    metadata = json.loads(get(broker.http, "/v1/namespaces/lipno/tables/t")[2])["metadata-location"]
    assert broker.stop() == 0
    subprocess.run([options.age, metadata.removeprefix("file://")], check=True)


def costs_of_aged_table(broker: Broker) -> dict[str, float]:
    """The CPU milliseconds of the whole process for each step."""
    costs = {}

    def measure(name: str, step: Callable[[], object], times: int = 1) -> None:
        before = cpu(broker)
        for _ in range(times):
            step()
        costs[name] = 1_000 * (cpu(broker) - before) / times

    def load_live() -> None:
        send(broker.bootstrap, "t", [b"live"])
        assert get(broker.http, "/v1/namespaces/lipno_live/tables/t")[0] == 200

    def commit_one(then_seconds: float = 0) -> None:
        """The hint follows the commit's save, and looking at it costs the broker nothing."""
        hint = broker.lake / "lipno/t/metadata/version-hint.text"
        before = hint.read_text()
        send(broker.bootstrap, "t", [b"new"])
        wait_for("the commit", lambda: hint.read_text() != before)
        time.sleep(then_seconds)

    def read_first() -> None:
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g", "queued.min.messages": 1})
        consumer.assign([TopicPartition("t", 0, 0)])
        assert consumer.consume(1, 60)[0].offset() == 0
        consumer.close()

    saves = ["lake.commit.interval.ms=100", "lake.saves.interval.ms=100"]
    broker.settings = [*saves, NO_UPKEEP]
    broker.start()
    commit_one(5)
    costs["start, until 5 s after the first commit"] = 1_000 * cpu(broker)
    measure("the first cold record", read_first)
    measure("a commit with its save", commit_one, REPEATS)
    measure("a status", lambda: table_of(broker, "t"), REPEATS)
    alter(broker.bootstrap, "t", lake_commit_interval_ms="3600000")
    measure("a live load", load_live, REPEATS)

    alter(broker.bootstrap, "t", lake_commit_interval_ms="100")
    restart(broker, [*saves, "lake.upkeep.interval.ms=1000", "lake.verify.sample.rows=0"], {})
    time.sleep(5)
    measure("a commit and a pass of maintenance", lambda: commit_one(1), 10)
    return costs


def age(options: argparse.Namespace, folder: Path) -> None:
    for files in (100_000, 1_000_000):
        with Broker(options.broker, folder / str(files)) as broker:
            make_aged_table(options, broker, files)
            metrics = [(name, ms, "CPU-ms") for name, ms in costs_of_aged_table(broker).items()]
            print(*broker.complaints()[:3], sep="\n")
        figures.write(options.out, "Lipno", f"a cold topic whose table has {files:,} files, in a folder", metrics)


ROWS: dict[str, Callable[[argparse.Namespace, Path], None]] = {"backlog": backlog, "replay": replay, "age": age}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("rows", nargs="*", default=list(ROWS))
    parser.add_argument("--broker", required=True)
    parser.add_argument("--minio", required=True)
    parser.add_argument("--age", required=True, help="the example `age` of lipno-tiering")
    parser.add_argument("--out", type=Path)
    options = parser.parse_args()

    for row in options.rows:
        with tempfile.TemporaryDirectory(prefix="lipno-bench-") as folder:
            ROWS[row](options, Path(folder))


if __name__ == "__main__":
    main()
