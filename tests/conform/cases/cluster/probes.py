"""Clients of librdkafka that write without a pause and note when they are acknowledged: records, transactions and offsets.

Invariants: each goes on through every error that an application could go on through, and ends at any other; what it does and sees
is in the history.
"""

import itertools
import json
import threading
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

from cases.cluster.history import History, Seen
from cases.support import programs
from cases.support.clients.confluent import committed
from cases.support.drivers import CLIENTS
from cases.support.matrix import PARTITIONS, in_order

# Beside the defaults, with which a client waits long before it asks another broker.
IMPATIENT = {"socket.timeout.ms": 2000, "socket.connection.setup.timeout.ms": 2000, "topic.metadata.refresh.interval.ms": 1000}
# More than one packet.
PADDING = "x" * 3000


class Probe(threading.Thread):
    """Does `step` with 0, 1, 2... until it is stopped. A step returns whether it was acknowledged."""

    def __init__(self, name: str, history: History) -> None:
        super().__init__(name=name, daemon=True)
        self.history = history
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

    def numbers(self, bootstrap: str) -> dict[int, list[int]]:
        """The committed records of each partition of the topic of its name."""
        begun = time.monotonic()
        records = [seen(m) for m in programs.messages(bootstrap, self.name, PARTITIONS)]
        self.history.add(begun, "poll", "ok", self.history.reads(self.name, records, 0))
        return {p: [r.number for r in records if r.partition == p] for p in range(PARTITIONS)}


def send(producer: Producer, topic: str, n: int, told: Callable[..., None] | None = None) -> None:
    for partition in range(PARTITIONS):
        value = json.dumps({"n": n, "padding": PADDING})
        producer.produce(topic, value, b"%d" % partition, partition, on_delivery=told)


def seen(m: Message) -> Seen:
    """Its value is a number, or JSON that has one."""
    value = json.loads(m.value())
    return Seen(m.partition(), m.offset(), value if isinstance(value, int) else value["n"], m.value())


class Records(Probe):
    """An idempotent producer, with a topic of its name."""

    def __init__(self, name: str, history: History, configs: dict[str, Any]) -> None:
        super().__init__(name, history)
        self.producer = Producer({**configs, "enable.idempotence": True})

    def step(self, n: int) -> bool:
        begun = time.monotonic()
        reports: list[Message] = []
        send(self.producer, self.name, n, lambda _, m: reports.append(m))
        self.producer.flush()
        errors = [m.error() for m in reports]
        assert errors == [None] * PARTITIONS, errors
        self.history.add(begun, "send", "ok", [self.history.send(self.name, m.partition(), n, m.offset()) for m in reports])
        return True

    def check(self, bootstrap: str) -> None:
        in_order(self.numbers(bootstrap), dict.fromkeys(range(PARTITIONS), self.steps))


class Timed(Probe):
    """An idempotent producer of which only the pauses count."""

    def __init__(self, name: str, topic: str, configs: dict[str, Any]) -> None:
        super().__init__(name, History([]))
        self.topic, self.producer = topic, Producer({**configs, "enable.idempotence": True})

    def step(self, n: int) -> bool:
        errors: list[object] = []
        for partition in range(PARTITIONS):
            self.producer.produce(self.topic, b"", partition=partition, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        return errors == [None] * PARTITIONS


class Transactions(Probe):
    """It aborts every fifth transaction while its records may still be on their way."""

    def __init__(self, name: str, history: History, configs: dict[str, Any]) -> None:
        super().__init__(name, history)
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
        begun, is_committed = time.monotonic(), self.transact(n)
        sends = [self.history.send(self.name, p, n, None) for p in range(PARTITIONS)]
        self.history.add(begun, "txn", "ok" if is_committed else "fail", sends)
        return is_committed

    def transact(self, n: int) -> bool:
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
        for partition, got in self.numbers(bootstrap).items():
            odd = sorted(set(got) ^ set(self.committed))
            assert got == self.committed, f"{self.name}-{partition} differs from what was committed in {odd[:10]}"


class Member(Probe):
    """The only member of a group, which reads what `Records` writes. After a rebalance it may get records again."""

    def __init__(self, name: str, history: History, configs: dict[str, Any], topic: str) -> None:
        super().__init__(name, history)
        self.consumer = Consumer({**configs, "group.id": name, "auto.offset.reset": "earliest"})
        self.topic, self.next = topic, dict.fromkeys(range(PARTITIONS), 0)
        self.consumer.subscribe([topic], on_assign=self.assigned)
        self.rebalances: list[str] = []

    def assigned(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.rebalances += [f"b{self.history.key(self.topic, p.partition)}" for p in partitions]

    def step(self, n: int) -> bool:
        begun, before = time.monotonic(), min(self.next.values())
        # One at a time, because the records of one call of `consume` may be from both sides of a rebalance.
        while (m := self.consumer.poll(0)) is not None:
            if m.error():
                assert not m.error().fatal(), m.error()
                continue
            due, r = self.next[m.partition()], seen(m)
            assert r.number <= due, f"partition {r.partition} has {r.number} where {due} was due"
            self.next[r.partition] = max(due, r.number + 1)
            self.history.add(begun, "poll", "ok", [*self.rebalances, *self.history.reads(self.topic, [r])])
            begun, self.rebalances = time.monotonic(), []
        return min(self.next.values()) > before

    def check(self, bootstrap: str) -> None:
        self.consumer.close()


class Offsets(Probe):
    """A group that commits ever higher offsets of `topic`."""

    def __init__(self, name: str, history: History, configs: dict[str, Any], topic: str) -> None:
        super().__init__(name, history)
        self.consumer = Consumer({**configs, "group.id": name})
        self.topic, self.last = topic, -1

    def step(self, n: int) -> bool:
        begun, commit = time.monotonic(), [f"c0/{self.history.key(self.topic, 0)}@{n}"]
        try:
            self.consumer.commit(offsets=[TopicPartition(self.topic, 0, n)], asynchronous=False)
        except KafkaException as e:
            if e.args[0].fatal():
                raise
            self.history.add(begun, "poll", "info", commit)
            return False
        self.history.add(begun, "poll", "ok", commit)
        self.last = n
        return True

    def check(self, bootstrap: str) -> None:
        begun, (found,) = time.monotonic(), committed(self.consumer, [TopicPartition(self.topic, 0)])
        self.history.add(begun, "debug", "ok", [f"g0/{self.history.key(self.topic, 0)}@{found.offset}"])
        assert self.last <= found.offset < self.steps, f"{self.name} has {found.offset} after {self.last} was acknowledged"
