"""Consumers that read a cold topic from its start, again and again."""

import contextlib
import json
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from cases.support.context import logger
from cases.support.lake_faults import PAD, PARTITIONS, TOPIC, Load


def value_of(n: int) -> str:
    return json.dumps({"n": n, "pad": PAD})


def replay(bootstrap: str, ends: list[int], seconds: float) -> None:
    """Reads each partition from its beginning up to these offsets. Record n is at offset n / 3 of partition n % 3."""
    config = {"group.id": "replay", "enable.auto.commit": False, "auto.offset.reset": "error", "logger": logger("librdkafka")}
    due, until = [0] * PARTITIONS, time.monotonic() + seconds
    with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500, **config})) as c:
        c.assign([TopicPartition(TOPIC, p, OFFSET_BEGINNING) for p in range(PARTITIONS)])
        while any(at < end for at, end in zip(due, ends, strict=True)):
            assert time.monotonic() < until, f"the reader is at {due} of {ends}"
            for m in c.consume(10_000, 0.5):
                assert not m.error(), m.error()
                p = m.partition()
                assert (m.offset(), m.value()) == (due[p], value_of(due[p] * PARTITIONS + p).encode()), (p, due[p], m.offset())
                due[p] += 1


class Replays(threading.Thread):
    """Reads all that was acknowledged, again and again."""

    def __init__(self, bootstrap: str, load: Load) -> None:
        super().__init__(daemon=True)
        self.bootstrap, self.load, self.stopping = bootstrap, load, threading.Event()
        self.count, self.failure = 0, ""
        self.start()

    def run(self) -> None:
        try:
            while not self.stopping.wait(2):
                replay(self.bootstrap, counts(list(self.load.acked)), 600)
                self.count += 1
        except AssertionError as e:
            self.failure = str(e)


def counts(acked: list[tuple[int, int, bytes]]) -> list[int]:
    return [sum(partition == p for partition, *_ in acked) for p in range(PARTITIONS)]
