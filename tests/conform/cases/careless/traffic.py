"""The clients of a sequence: a producer that never rests, and consumers that ask for certain records."""

import contextlib
import threading
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from cases.careless.judge import Acked, BrokenRule, Judge, Ledger, runs
from cases.support.background import Background

# Only a failing sequence waits this long.
PATIENCE_S = 90
# A consumer waits this long before the operator looks at the status again.
READ_S = 4
PAUSE_S = 0.08
# While a step drags on, the load becomes a trickle. Otherwise a busy machine would get ever more files, and ever slower.
BRISK_S = 2
TRICKLE_S = 4
# Brokers die and refuse records all the time here, so the clients' logs say nothing new.
CLIENT = {"log_level": 0, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200}


class Load:
    """Sends a record to each partition in turn. All have one key, so a compaction by mistake would show."""

    def __init__(self, bootstrap: str, partitions: dict[str, int], judge: Judge, owed: Ledger) -> None:
        self.partitions = partitions
        self.judge = judge
        self.owed = owed
        self.producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "message.timeout.ms": 10_000, **CLIENT})
        self.hurry()
        self.stopping = threading.Event()
        self.thread = Background(self.run)

    def hurry(self) -> None:
        self.brisk_until = time.monotonic() + BRISK_S

    def delivered(self, error: object, message: Any) -> None:
        if not error:
            record = Acked(message.topic(), message.partition(), message.offset(), message.value())
            self.judge.acked.add([record])
            self.owed.add([record])

    def run(self) -> None:
        sent_at = 0.0
        while not self.stopping.wait(PAUSE_S):
            self.producer.poll(0)
            if self.brisk_until < time.monotonic() < sent_at + TRICKLE_S:
                continue

            sent_at = time.monotonic()
            for topic, count in list(self.partitions.items()):
                for partition in range(count):
                    # The client refuses a partition that a step has taken away. Nothing is acknowledged, so nothing is owed.
                    with contextlib.suppress(KafkaException):
                        self.producer.produce(topic, self.judge.new_value(), b"key", partition, on_delivery=self.delivered)

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()
        self.producer.poll(0)
        self.producer.purge()
        self.producer.flush(0)
        del self.producer


@contextlib.contextmanager
def consumer(bootstrap: str) -> Iterator[Consumer]:
    own = {"group.id": "judge", "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "earliest"}
    config = {"bootstrap.servers": bootstrap, "check.crcs": True, "fetch.wait.max.ms": 50, "fetch.error.backoff.ms": 100}
    with contextlib.closing(Consumer({**CLIENT, **own, **config})) as opened:
        yield opened


def unserved(bootstrap: str, records: set[Acked]) -> set[Acked]:
    """The records that a consumer does not get at their offsets for now. It seeks past offsets that it does not want."""
    waiting = set(records)
    with consumer(bootstrap) as reader:
        while waiting:
            first_runs = {(run[0].topic, run[0].partition): run for run in reversed(runs(waiting))}.values()
            reader.assign([TopicPartition(run[0].topic, run[0].partition, run[0].offset) for run in first_runs])

            until = time.monotonic() + READ_S
            while any(record in waiting for run in first_runs for record in run):
                if time.monotonic() > until:
                    return waiting
                for m in reader.consume(1000, 0.05):
                    if not m.error():
                        waiting.discard(Acked(m.topic(), m.partition(), m.offset(), m.value()))
    return waiting


def read_topic(bootstrap: str, topic: str) -> set[Acked]:
    found: set[Acked] = set()
    until = time.monotonic() + PATIENCE_S
    with consumer(bootstrap) as reader:
        unfinished = set(reader.list_topics(topic, PATIENCE_S).topics[topic].partitions)
        reader.assign([TopicPartition(topic, partition, 0) for partition in unfinished])

        while unfinished:
            if time.monotonic() > until:
                raise BrokenRule(f"{topic} cannot be read to its end")
            for m in reader.consume(1000, 0.05):
                if not m.error():
                    found.add(Acked(topic, m.partition(), m.offset(), m.value()))
                elif m.error().name() == "_PARTITION_EOF":
                    unfinished.discard(m.partition())
    return found
