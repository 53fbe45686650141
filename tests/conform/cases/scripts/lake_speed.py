"""What the lake costs and how fresh it is: `cargo xtask bench-lake [--full] [--out FILE]`.

Measures, asserts nothing: how long a record takes to be a row for DuckDB, what a commit costs in requests and time, what
a thousand idle topics cost. The figures are printed and added to FILE.
"""

import argparse
import tempfile
import time
import urllib.request
from functools import partial
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import engines, figures, s3
from cases.support.broker import Broker, wait_for
from cases.support.speed import cpu_of, freshness, memory, percentile, percentiles
from cases.support.topics import create, send, wait_for_lake


def metrics(broker):
    with urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=20) as answer:
        lines = [line for line in answer.read().decode().splitlines() if line and line[0] != "#"]
    return {line.rsplit(" ", 1)[0]: float(line.rsplit(" ", 1)[1]) for line in lines}


def newest_of(broker):
    """Looks with DuckDB through the catalog, fresh each time, as a dashboard does."""
    held = []

    def newest():
        held[:] = held or [engines.attached(broker.http)]
        try:
            return held[0].execute("SELECT max(n) FROM lake.lipno.fresh").fetchone()[0]
        except Exception:
            # Not a column yet.
            held.clear()
            return None

    return newest


def commits(broker, count, requests=None):
    """One small commit after the other: requests of each, and time from the cut of its range to the new version."""
    create(broker.bootstrap, "commits", lake_commit_interval_ms=100)
    send(broker.bootstrap, "commits", [b'{"a":1}'])
    wait_for_lake(broker.lake_command, "commits")
    asked, times = [], []
    key = "lipno_lake_commit_seconds"
    for _ in range(count):
        had, m = requests and requests(), metrics(broker)
        send(broker.bootstrap, "commits", [b'{"a":1}'])
        wait_for("the commit", lambda m=m: metrics(broker)[f"{key}_count"] > m[f"{key}_count"])
        # Copies for readers without a catalog come after it.
        time.sleep(0.3)
        n = metrics(broker)
        done = n[f"{key}_count"] - m[f"{key}_count"]
        times.append((n[f"{key}_sum"] - m[f"{key}_sum"]) * 1000 / done)
        if requests:
            asked.append((requests() - had) / done)
    out = {"commits": count, "p50_ms": percentile(times, 50), "p99_ms": percentile(times, 99)}
    return {**out, "requests": percentile(asked, 50), "requests_mean": sum(asked) / len(asked)} if requests else out


def idle(context, topics, mode, seconds):
    """A broker with so many topics, none of which gets a record: its processor time and memory."""
    with tempfile.TemporaryDirectory(prefix="lipno-bench-") as folder:
        with Broker(context.broker, folder, [f"lake.mode={mode}"]) as broker:
            admin = AdminClient({"bootstrap.servers": broker.bootstrap})
            for at in range(0, topics, 200):
                new = [NewTopic(f"t{n}", 1, 1) for n in range(at, min(topics, at + 200))]
                for done in admin.create_topics(new).values():
                    done.result(60)
            if mode == "copy":
                # Not asked by `status`, which reads every table's metadata into memory.
                hints = broker.lake / "lipno"
                wait_for("all tables", lambda: len(list(hints.glob("*/metadata/version-hint.text"))) == topics, 600)
            time.sleep(5)
            before = cpu_of(broker.process.pid)
            time.sleep(seconds)
            return {"cpu_percent": (cpu_of(broker.process.pid) - before) / seconds * 100, "memory": memory(broker)}


def main():
    p = argparse.ArgumentParser()
    p.add_argument("--broker", required=True)
    p.add_argument("--out", type=Path)
    p.add_argument("--full", action="store_true")
    context = p.parse_args()
    seconds, count, topics = (20, 40, 1_000) if context.full else (10, 10, 200)
    interval = ["lake.commit.interval.ms=1000"]
    told = partial(figures.write, context.out, "Lipno")
    with tempfile.TemporaryDirectory(prefix="lipno-bench-") as folder, Broker(context.broker, folder, interval) as broker:
        create(broker.bootstrap, "fresh")
        what = "from produce to a row in DuckDB through the catalog, with commits each second"
        told(what, percentiles(freshness(broker.bootstrap, newest_of(broker), seconds)))
        told("a commit of one record to a folder", percentiles(commits(broker, count)))
    moto = s3.Moto()
    proxy = s3.Proxy(moto.port)
    try:
        settings = interval + s3.settings(proxy.port, "speed")
        with tempfile.TemporaryDirectory(prefix="lipno-bench-") as folder, Broker(context.broker, folder, settings) as broker:
            # Empty looks of the broker into its store would be counted, too; there are none between two commits.
            requests = commits(broker, count, lambda: proxy.requests)["requests"]
            told("a commit of one record to S3", [("requests, median", requests, "")])
    finally:
        proxy.stop()
        moto.stop()
    off, on = (idle(context, topics, mode, seconds) for mode in ("off", "copy"))
    costs = [
        ("CPU of a core", on["cpu_percent"], "%"),
        ("CPU of a core without tables", off["cpu_percent"], "%"),
        ("memory for each table", (on["memory"] - off["memory"]) / topics / 1024, "KiB"),
    ]
    told(f"{topics:,} idle topics with tables", costs)


if __name__ == "__main__":
    main()
