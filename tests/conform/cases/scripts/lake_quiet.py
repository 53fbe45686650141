"""What quiet topics cost: `cargo xtask bench-lake --quiet [bills | metadata | thousand | creation]...`.

Measures, asserts nothing. Settings are the defaults, unless a row names another. `--faster N` divides all intervals of the bills
by N, for a quick look.
"""

import argparse
import json
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Producer

from cases.support import figures
from cases.support.broker import Broker, wait_for
from cases.support.lake_usage import JobUsage, counted_minio, monthly_dollars
from cases.support.topics import create, get
from cases.support.trickle import TopicGroup, brokers_of, create_group, reading, trickling, watch

DELAY_SECONDS = 0.03
COLD = {"remote.storage.enable": "true"}
# The defaults that `--faster` divides.
INTERVALS_MS = {
    "lake.commit.interval.ms": 60_000,
    "lake.upkeep.interval.ms": 600_000,
    "lake.orphan.age.ms": 86_400_000,
    "lake.saves.interval.ms": 2_000,
    "lake.saves.offsets.interval.ms": 60_000,
    "log.retention.check.interval.ms": 300_000,
}
# A quiet table is merged every 40 minutes and swept every hour. The first pass of maintenance does both, and does not count.
BILL_WARM_UP_SECONDS = 720
BILL_SECONDS = 3_600
RARE_COMMITS_MS = 900_000
COMMITS = 1_100


@dataclass(frozen=True)
class Bill:
    what: str
    by_job: JobUsage
    dollars: float


def bill(options: argparse.Namespace, folder: Path, count: int, is_rare: bool) -> Bill:
    faster = options.faster
    config = COLD | ({"lake.commit.quiet.interval.ms": str(RARE_COMMITS_MS // faster)} if is_rare else {})
    group = TopicGroup("cold", 100, 6, faster / 5, config)
    intervals = [f"{name}={ms // faster}" for name, ms in INTERVALS_MS.items() if faster > 1]

    with (
        counted_minio(options.minio, folder, DELAY_SECONDS / faster) as store,
        brokers_of(options.broker, folder, count, [*store.settings, *intervals]) as brokers,
    ):
        create_group(brokers, group)
        with trickling(brokers, [group]):
            watch(brokers, BILL_WARM_UP_SECONDS / faster)
            store.take()
            before = JobUsage.of(brokers)
            watch(brokers, BILL_SECONDS / faster)
            by_job = JobUsage.of(brokers).since(before)
            requests = Counter(request.kind for request in store.take())

    what = f"100 cold topics with 6 partitions and a record every 5 s, brokers: {count}"
    return Bill(what + (", a commit every 15 minutes" if is_rare else ""), by_job, monthly_dollars(requests, BILL_SECONDS))


def bills(options: argparse.Namespace, folder: Path) -> None:
    """Side by side, because they mostly wait."""
    with ProcessPoolExecutor(3) as pool:
        kinds = [(1, False), (3, False), (3, True)]
        for running in [pool.submit(bill, options, folder / str(n), *kind) for n, kind in enumerate(kinds)]:
            found = running.result()
            found.by_job.show(BILL_SECONDS)
            figures.write(options.out, "Lipno", found.what, [("requests", found.dollars, "$/month")])


def version_of(broker: Broker, topic: str) -> tuple[int, int]:
    """The rows and the version of a topic's table."""
    status, _, body = get(broker.http, f"/lake/v1/topics/{topic}")
    table = json.loads(body)["tables"][0] if status == 200 else {"rows": 0, "version": 0}
    return table["rows"], table["version"]


def metadata(options: argparse.Namespace, folder: Path) -> None:
    """The commits follow each other within minutes, so the table keeps all of their snapshots."""
    with (
        counted_minio(options.minio, folder, 0) as store,
        Broker(options.broker, folder / "broker", [*store.settings, "lake.commit.interval.ms=100"]) as broker,
    ):
        create(broker.bootstrap, "t")
        producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 0})
        for number in range(1, COMMITS + 1):
            store.take()
            producer.produce("t", reading(number))
            assert producer.flush(30) == 0
            wait_for("the commit", lambda rows=number: version_of(broker, "t")[0] == rows)
            time.sleep(1 if number >= COMMITS - 1 else 0)

        written = sum(request.sent_bytes for request in store.take() if "/metadata/" in request.path)
    figures.write(options.out, "Lipno", f"commit {COMMITS:,} of a table", [("metadata written", written / 1e3, "KB")])


def thousand(options: argparse.Namespace, folder: Path) -> None:
    cpu_seconds = {}
    for mode in ("off", "copy"):
        group = TopicGroup("t", 1_000, 3, 1, {"lake.mode": mode})
        with Broker(options.broker, folder / mode) as broker:
            create_group([broker], group)
            with trickling([broker], [group]):
                before = JobUsage.of([broker])
                used = watch([broker], 200 / options.faster)
                JobUsage.of([broker]).since(before).show(200)

        cpu_seconds[mode] = used.cpu_seconds
        files = [path.stat().st_size for path in broker.lake.rglob("*") if path.is_file()]
        metrics = [("CPU", used.cpu_seconds, "s"), ("peak memory", max(used.memory_mib), "MiB")]
        metrics += [("files", len(files), "files"), ("lake", sum(files) / 1e6, "MB")]
        figures.write(options.out, "Lipno", f"1,000 topics with 3 partitions and a record a second, lake.mode={mode}", metrics)

    ratio = cpu_seconds["copy"] / cpu_seconds["off"]
    figures.write(options.out, "Lipno", "those topics with tables, over without", [("CPU", ratio, "x")])


def creation(options: argparse.Namespace, folder: Path) -> None:
    seconds = {}
    with Broker(options.broker, folder / "broker") as broker:
        for group in (TopicGroup("first", 1_000, 3, 0), TopicGroup("more", 4_000, 3, 0)):
            began = time.monotonic()
            create_group([broker], group)
            seconds[group.prefix] = time.monotonic() - began

    metrics = [("the first 1,000", seconds["first"], "s"), ("4,000 more", seconds["more"], "s")]
    metrics += [("those over the first", seconds["more"] / seconds["first"], "x")]
    figures.write(options.out, "Lipno", "creating topics with 3 partitions and a table", metrics)


ROWS: dict[str, Callable[[argparse.Namespace, Path], None]] = {
    "bills": bills,
    "metadata": metadata,
    "thousand": thousand,
    "creation": creation,
}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("rows", nargs="*", default=list(ROWS))
    parser.add_argument("--broker", required=True)
    parser.add_argument("--minio", required=True)
    parser.add_argument("--faster", type=int, default=1)
    parser.add_argument("--out", type=Path)
    options = parser.parse_args()

    for row in options.rows:
        with tempfile.TemporaryDirectory(prefix="lipno-bench-") as folder:
            ROWS[row](options, Path(folder))


if __name__ == "__main__":
    main()
