"""Many topics that each get records at a steady rate, and what their brokers use meanwhile."""

import contextlib
import itertools
import json
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import Broker
from cases.support.cluster import Cluster
from cases.support.speed import cpu_of, memory

TOPICS_A_REQUEST = 250
TICK_SECONDS = 0.02


@dataclass(frozen=True)
class TopicGroup:
    prefix: str
    topics: int
    partitions: int
    # Of each topic.
    records_a_second: float
    config: dict[str, str] = field(default_factory=dict)

    def names(self) -> list[str]:
        return [f"{self.prefix}{number}" for number in range(self.topics)]


@contextlib.contextmanager
def brokers_of(binary: str, folder: Path, count: int, settings: Sequence[str]) -> Iterator[list[Broker]]:
    """One broker, or a cluster of three."""
    if count == 1:
        with Broker(binary, folder / "broker", settings) as broker:
            yield [broker]
    else:
        with Cluster(binary, folder, settings) as cluster:
            yield cluster.brokers


def create_group(brokers: Sequence[Broker], group: TopicGroup) -> None:
    admin = AdminClient({"bootstrap.servers": brokers[0].bootstrap})
    topics = [NewTopic(name, group.partitions, len(brokers), config=group.config) for name in group.names()]
    for start in range(0, len(topics), TOPICS_A_REQUEST):
        for made in admin.create_topics(topics[start : start + TOPICS_A_REQUEST], request_timeout=120).values():
            made.result()


def reading(number: int) -> bytes:
    """Some 70 bytes of JSON."""
    return json.dumps({"id": number, "sensor": f"s-{number % 97}", "value": number % 1013 / 10, "is_ok": number % 7 > 0}).encode()


def records_of(group: TopicGroup) -> Iterator[tuple[str, int, bytes]]:
    """Topic, partition and value without an end: each topic in turn, and in it each partition in turn."""
    names = group.names()
    for number in itertools.count():
        yield names[number % group.topics], number // group.topics % group.partitions, reading(number)


@contextlib.contextmanager
def trickling(brokers: Sequence[Broker], groups: Sequence[TopicGroup]) -> Iterator[None]:
    """Sends the groups' records for as long as the block lasts. Fails if one was not acknowledged."""
    failures: list[object] = []
    config = {"delivery.report.only.error": True, "on_delivery": lambda error, _: failures.append(error)}
    producer = Producer({"bootstrap.servers": brokers[0].bootstrap, "queue.buffering.max.messages": 2_000_000, **config})
    is_over = threading.Event()

    def send() -> None:
        began = time.monotonic()
        streams = [records_of(group) for group in groups]
        sent = [0] * len(groups)
        while not is_over.wait(TICK_SECONDS):
            for index, group in enumerate(groups):
                due = int((time.monotonic() - began) * group.records_a_second * group.topics)
                for topic, partition, value in itertools.islice(streams[index], due - sent[index]):
                    producer.produce(topic, value, partition=partition)
                sent[index] = due
            producer.poll(0)

    sender = threading.Thread(target=send)
    sender.start()
    try:
        yield
    finally:
        is_over.set()
        sender.join()
    assert producer.flush(120) == 0 and not failures, failures[:3]


@dataclass(frozen=True)
class ProcessUsage:
    cpu_seconds: float
    # Of the broker that has the most, once a second.
    memory_mib: list[float]


def watch(brokers: Sequence[Broker], seconds: float) -> ProcessUsage:
    """Waits, and returns what the brokers have used meanwhile."""
    before = sum(cpu_of(broker.process.pid) for broker in brokers)
    memory_mib = []
    until = time.monotonic() + seconds
    while (left := until - time.monotonic()) > 0:
        time.sleep(min(1.0, left))
        memory_mib.append(max(memory(broker) for broker in brokers) / 2**20)
    return ProcessUsage(sum(cpu_of(broker.process.pid) for broker in brokers) - before, memory_mib)
