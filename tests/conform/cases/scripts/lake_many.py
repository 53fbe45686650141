"""How long very many quiet partitions or topics take to be in their tables, and what that costs: one record each.

`python -m cases.scripts.lake_many BROKER partitions|topics [N] [SETTING=VALUE ...]`. Measures, asserts nothing. The last line
of each run has the seconds since the last acknowledgement, the broker's processor time since then, and the data files.
"""

import json
import os
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import Broker

TICKS = os.sysconf("SC_CLK_TCK")


def processor(broker):
    """Seconds of processor time that the broker has used."""
    fields = Path(f"/proc/{broker.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def lag(broker):
    """Records that are not in their tables."""
    with urllib.request.urlopen(f"http://{broker.http}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith("lipno_lake_lag{"))


def main(binary, kind, n="10000", *settings):
    n = int(n)
    with tempfile.TemporaryDirectory(prefix="lipno-many-") as folder, Broker(binary, folder, settings) as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        of_topics = kind == "topics"
        topics = [NewTopic(f"t{i}", 1, 1) for i in range(n)] if of_topics else [NewTopic("t", n, 1)]
        for at in range(0, len(topics), 1_000):
            for made in admin.create_topics(topics[at : at + 1_000], request_timeout=100).values():
                made.result()
        producer = Producer({"bootstrap.servers": broker.bootstrap, "queue.buffering.max.messages": 1_000_000})
        for i in range(n):
            topic, partition = (f"t{i}", 0) if of_topics else ("t", i)
            producer.produce(topic, json.dumps({"n": i}).encode(), partition=partition)
        assert producer.flush(120) == 0
        began, used = time.monotonic(), processor(broker)
        while lag(broker) > 0:
            time.sleep(1)
        seconds, used = time.monotonic() - began, processor(broker) - used
        files = sum(1 for _ in Path(folder).rglob("*.parquet"))
        print(f"{n:,} {kind}: {seconds:.0f} s, {used:.1f} CPU-s ({used / n * 1000:.2f} ms each), {files:,} files")


if __name__ == "__main__":
    main(*sys.argv[1:])
