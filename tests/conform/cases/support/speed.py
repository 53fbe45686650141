"""Measures a broker's processor time, and how fresh its tables are."""

import json
import os
import threading
import time
from pathlib import Path

from confluent_kafka import Producer

from cases.support.background import Background
from cases.support.broker import wait_for

TICKS = os.sysconf("SC_CLK_TCK")


def percentile(values, p):
    values = sorted(values)
    return values[min(len(values) - 1, int(len(values) * p / 100))]


def cpu_of(pid):
    """User and system time of a process, in seconds."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def memory(broker):
    return memory_of(broker.process.pid)


def memory_of(pid: int) -> int:
    """Resident memory that belongs to nobody else, in bytes."""
    text = Path(f"/proc/{pid}/status").read_text()
    return next(int(line.split()[1]) for line in text.splitlines() if line.startswith("RssAnon")) * 1024


def freshness(bootstrap, newest, seconds):
    """Milliseconds from produce() to the end of the first query that shows the record, from when the table is there.

    `newest` asks an engine for the largest number in the table, or says None if there is none yet.
    """
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0})
    sent, stop = [], threading.Event()

    def produce():
        due = time.monotonic()
        while not stop.is_set():
            producer.produce("fresh", value=json.dumps({"n": len(sent)}).encode())
            sent.append(time.monotonic())
            producer.poll(0)
            due += 0.01
            time.sleep(max(0, due - time.monotonic()))

    thread = Background(produce)
    took = []
    try:
        wait_for("the first row", lambda: newest() is not None, 120)
        # What came while the table was made has waited for that.
        first = seen = len(sent)
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            began = time.monotonic()
            n, now = newest(), time.monotonic()
            if n is not None and n + 1 > seen:
                took += [(now - at) * 1000 for at in sent[seen : n + 1]]
                seen = n + 1
            time.sleep(max(0, 0.05 - (now - began)))
    finally:
        stop.set()
        thread.join()
        producer.flush(10)
    assert took, f"no row after the first {first}"
    return {"records": len(took), "p50_ms": percentile(took, 50), "p99_ms": percentile(took, 99), "max_ms": max(took)}


def percentiles(of: dict[str, float]) -> list[tuple[str, float, str]]:
    return [(p, of[f"{p}_ms"], "ms") for p in ("p50", "p99")]
