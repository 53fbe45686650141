"""Clients of librdkafka that write without a pause and note when they are acknowledged: records, transactions and offsets.

Invariant: each goes on through every error that an application could go on through, and ends at any other.
"""

import itertools
import json
import threading
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from . import programs
from .drivers import CLIENTS
from .matrix import PARTITIONS, in_order

# Beside the defaults, with which a client waits long before it asks another broker.
IMPATIENT = {"socket.timeout.ms": 2000, "socket.connection.setup.timeout.ms": 2000, "topic.metadata.refresh.interval.ms": 1000}
# More than one packet.
PADDING = "x" * 3000


class Probe(threading.Thread):
    """Does `step` with 0, 1, 2... until it is stopped. A step returns whether it was acknowledged."""

    def __init__(self, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.acknowledged: list[float] = []
        self.stopping = threading.Event()
        self.error: Exception | None = None
        self.steps = 0

    def step(self, n: int) -> bool:
        raise NotImplementedError

    def check(self, bootstrap: str) -> None:
        """After `stop`: the cluster has what was acknowledged, and nothing else."""
        raise NotImplementedError

    def run(self) -> None:
        try:
            while not self.stopping.wait(0.05):
                if self.step(self.steps):
                    self.acknowledged.append(time.monotonic())
                self.steps += 1
        except Exception as e:
            self.error = e

    def count(self) -> int:
        assert not self.error, f"{self.name} gave up: {self.error!r}"
        return len(self.acknowledged)

    def stop(self) -> None:
        self.stopping.set()
        self.join(120)
        assert not self.is_alive() and self.count(), f"{self.name} does not end"

    def longest_pause(self, since: float) -> float:
        times = [since, *(t for t in self.acknowledged if t > since), time.monotonic()]
        return max(b - a for a, b in itertools.pairwise(times))


def send(producer: Producer, topic: str, n: int, told: Callable[..., None] | None = None) -> None:
    for partition in range(PARTITIONS):
        value = json.dumps({"n": n, "padding": PADDING})
        producer.produce(topic, value, b"%d" % partition, partition, on_delivery=told)


def numbers(bootstrap: str, topic: str) -> dict[int, list[int]]:
    """The committed records of each partition."""
    rows: dict[int, list[int]] = {p: [] for p in range(PARTITIONS)}
    for key, value in programs.read(bootstrap, topic, PARTITIONS):
        rows[int(key)].append(json.loads(value)["n"])
    return rows


class Records(Probe):
    """An idempotent producer, with a topic of its name."""

    def __init__(self, name: str, configs: dict[str, Any]) -> None:
        super().__init__(name)
        self.producer = Producer({**configs, "enable.idempotence": True})

    def step(self, n: int) -> bool:
        errors: list[object] = []
        send(self.producer, self.name, n, lambda error, _: errors.append(error))
        self.producer.flush()
        assert errors == [None] * PARTITIONS, errors
        return True

    def check(self, bootstrap: str) -> None:
        in_order(numbers(bootstrap, self.name), dict.fromkeys(range(PARTITIONS), self.steps))


class Transactions(Probe):
    """It aborts every fifth transaction while its records may still be on their way."""

    def __init__(self, name: str, configs: dict[str, Any]) -> None:
        super().__init__(name)
        self.producer = Producer({**configs, **CLIENTS["confluent-kafka"].copying, "transactional.id": name})
        self.producer.init_transactions(60)
        self.committed: list[int] = []

    @staticmethod
    def insist(end: Callable[[], None]) -> bool:
        """False if the transaction must be aborted."""
        while True:
            try:
                end()
                return True
            except KafkaException as e:
                if e.args[0].txn_requires_abort():
                    return False
                if not e.args[0].retriable():
                    raise

    def step(self, n: int) -> bool:
        self.producer.begin_transaction()
        send(self.producer, self.name, n)
        if n % 5 == 4:
            # An abort that overtakes librdkafka's first AddPartitionsToTxn is fatal, with Kafka, too.
            self.producer.flush()
            send(self.producer, self.name, n)
            self.producer.flush(0.05)
        elif self.insist(self.producer.commit_transaction):
            self.committed.append(n)
            return True
        # librdkafka neither sends nor drops a batch that fails on its way during an abort, until it is asked to abort again.
        assert self.insist(lambda: self.producer.abort_transaction(1))
        return False

    def check(self, bootstrap: str) -> None:
        for partition, got in numbers(bootstrap, self.name).items():
            odd = sorted(set(got) ^ set(self.committed))
            assert got == self.committed, f"{self.name}-{partition} differs from what was committed in {odd[:10]}"


class Member(Probe):
    """The only member of a group, which reads what `Records` writes. After a rebalance it may get records again."""

    def __init__(self, name: str, configs: dict[str, Any], topic: str) -> None:
        super().__init__(name)
        self.consumer = Consumer({**configs, "group.id": name, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([topic])
        self.next = dict.fromkeys(range(PARTITIONS), 0)

    def step(self, n: int) -> bool:
        before = min(self.next.values())
        for m in self.consumer.consume(1000, 0):
            if m.error():
                assert not m.error().fatal(), m.error()
                continue
            due, found = self.next[m.partition()], json.loads(m.value())["n"]
            assert found <= due, f"partition {m.partition()} has {found} where {due} was due"
            self.next[m.partition()] = max(due, found + 1)
        return min(self.next.values()) > before

    def check(self, bootstrap: str) -> None:
        self.consumer.close()


class Offsets(Probe):
    """A group that commits ever higher offsets of `topic`."""

    def __init__(self, name: str, configs: dict[str, Any], topic: str) -> None:
        super().__init__(name)
        self.consumer = Consumer({**configs, "group.id": name})
        self.topic, self.last = topic, -1

    def step(self, n: int) -> bool:
        try:
            self.consumer.commit(offsets=[TopicPartition(self.topic, 0, n)], asynchronous=False)
        except KafkaException as e:
            if e.args[0].fatal():
                raise
            return False
        self.last = n
        return True

    def check(self, bootstrap: str) -> None:
        (found,) = self.consumer.committed([TopicPartition(self.topic, 0)], 60)
        assert self.last <= found.offset < self.steps, f"{self.name} has {found.offset} after {self.last} was acknowledged"
