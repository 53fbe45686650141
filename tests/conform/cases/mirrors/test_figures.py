"""What a mirror costs beside MirrorMaker 2 into Kafka, with tables off. Both follow one Kafka 4.4, in turn."""

import contextlib
import json
import random
import re
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cases.commands.program import Lipno
from cases.mirrors import sources
from cases.mirrors.mirroring import Proxy, ends, wait_state
from cases.support import figures
from cases.support.apache_kafka import kafka
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.measuring import PASSES, cpu, released, timed
from cases.support.ports import free_port
from cases.support.programs import Program
from cases.support.topics import create, get, send

PARTITIONS = 6
PASS_BYTES = 250_000_000
IDLE_PARTITIONS = 1_000
IDLE_SECONDS = 30
ZSTD = {"compression.type": "zstd", "linger.ms": 20}
PEER = "MirrorMaker 2"


@dataclass
class Copier:
    system: str
    bootstrap: str
    processes: list[subprocess.Popen[Any]]

    def cpu_seconds(self) -> float:
        return sum(time.clock_gettime((~process.pid << 3) | 2) for process in self.processes)


def as_in_production(context: Context) -> None:
    """The other cases' JVMs start quickly, and never get their best code."""
    for name in ("java_command", sources.NEWEST):
        slow = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
        context.values[name] = [word.replace("-Xmx768m", "-Xmx1g") for word in context.values[name] if word not in slow]


@contextlib.contextmanager
def mirror_maker(context: Context, source: str, topics: str) -> Iterator[Copier]:
    port = free_port()
    own_topics = (
        "checkpoints.topic",
        "heartbeats.topic",
        "offset-syncs.topic",
        "config.storage",
        "offset.storage",
        "status.storage",
    )
    settings = {
        "clusters": "old,new",
        "old.bootstrap.servers": source,
        "new.bootstrap.servers": f"127.0.0.1:{port}",
        "old->new.enabled": "true",
        "old->new.topics": topics,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "sync.group.offsets.enabled": "true",
        "new.producer.compression.type": "zstd",
        "replication.factor": 1,
        **{f"{name}.replication.factor": 1 for name in own_topics},
    }
    file = context.work / "mm2.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    target = kafka(context, port, sources.NEWEST, node=2, more=sources.SMALL)
    with (
        sources.serving(target, port) as address,
        Program(context, "org.apache.kafka.connect.mirror.MirrorMaker", file) as worker,
    ):
        yield Copier(PEER, address, [worker.process, target.process])
        worker.kill()


@contextlib.contextmanager
def mirror(context: Context, source: str, topics: str) -> Iterator[Copier]:
    with released(context, "lake.mode=off", "mirror.max.bytes.per.second=1000000000") as broker:
        Lipno.at(context, broker)("mirror", "add", "old", "--from", source, "--topics", topics)
        yield Copier("Lipno", broker.bootstrap, [broker.process])


def orders() -> list[bytes]:
    chance = random.Random(1)

    def order(number: int) -> bytes:
        items = [{"sku": chance.randbytes(8).hex(), "amount": chance.randrange(10_000) / 100} for _ in range(8)]
        return json.dumps({"id": number, "country": chance.choice(["CZ", "AT", "PL"]), "items": items}).encode()

    return [order(number) for number in range(50_000)]


def stored_bytes(context: Context, topic: str) -> int:
    return sum(file.stat().st_size for file in context.work.glob(f"kafka-1/log/{topic}-*/*.log"))


def cpu_for_a_gigabyte(context: Context, source: str, topic: str, copier: Copier, values: list[bytes]) -> float:
    before_bytes = stored_bytes(context, topic)
    before_seconds = copier.cpu_seconds()
    while stored_bytes(context, topic) < before_bytes + PASS_BYTES:
        send(source, topic, values, **ZSTD)

    wanted = ends(source, topic)
    while ends(copier.bootstrap, topic) != wanted:
        time.sleep(1)
    return (copier.cpu_seconds() - before_seconds) * 1e9 / (stored_bytes(context, topic) - before_bytes)


def cpu_when_produced(context: Context, values: list[bytes]) -> list[float]:
    """For a GB of the same batches, which a producer sends to Lipno itself."""
    with released(context, "lake.mode=off") as broker:
        create(broker.bootstrap, "orders", PARTITIONS)
        costs = []
        for _ in range(PASSES):
            before_bytes = bytes_in(broker)
            before_seconds = cpu(broker)
            while bytes_in(broker) < before_bytes + PASS_BYTES:
                send(broker.bootstrap, "orders", values, **ZSTD)
            costs.append((cpu(broker) - before_seconds) * 1e9 / (bytes_in(broker) - before_bytes))
    return costs


def bytes_in(broker: Broker) -> float:
    page = get(broker.http, "/metrics")[2].decode()
    return sum(map(float, re.findall(r'^lipno_\w*bytes_in\w*\{topic="orders"\} (\S+)', page, re.MULTILINE)))


def delays_ms(source: str, topic: str, copier: Copier) -> list[float]:
    """From each ack until a waiting consumer of the copy has the record, at 100 records a second."""
    count = 1_000
    producer = Producer({"bootstrap.servers": source, "linger.ms": 0, "socket.nagle.disable": True})
    consumer = Consumer({"bootstrap.servers": copier.bootstrap, "group.id": "delays", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, ends(copier.bootstrap, topic)[0])])
    arrived: list[float] = []

    def consume() -> None:
        while len(arrived) < count:
            assert consumer.poll(60) is not None
            arrived.append(time.monotonic())

    reader = Background(consume)
    acked: list[float] = []
    for _ in range(count):
        producer.produce(topic, b"x" * 100, partition=0)
        assert producer.flush(30) == 0
        acked.append(time.monotonic())
        time.sleep(0.01)

    reader.join()
    consumer.close()
    return [1_000 * (there - here) for here, there in zip(acked, arrived, strict=True)][100:]


Start = Callable[[Context, str, str], contextlib.AbstractContextManager[Copier]]
STARTS: dict[str, Start] = {"MirrorMaker": mirror_maker, "Lipno": mirror}


@pytest.mark.case("mirrors: figures of CPU and delay with {system}")
@pytest.mark.needs("released", "java")
@pytest.mark.limit(900)
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.parametrize("system", STARTS)
def test_cpu_and_delay(context: Context, system: str) -> None:
    as_in_production(context)
    values = orders()

    with sources.kafka_behind(context, Proxy()) as source:
        create(source, "orders", PARTITIONS)
        with STARTS[system](context, source, "orders") as copier:
            wait_for("the copy", lambda: ends(copier.bootstrap, "orders"), 180)

            # The first pass of each kind warms the JVMs up.
            costs = [cpu_for_a_gigabyte(context, source, "orders", copier, values) for _ in range(PASSES + 1)]
            passes = [delays_ms(source, "orders", copier) for _ in range(PASSES + 1)]

    for cost in costs[1:]:
        figures.note(context, "a GB of zstd batches is copied", ("CPU", cost, "CPU-s/GB"), system=copier.system)
    for delays in passes[1:]:
        metrics = [("p50", statistics.median(delays), "ms"), ("p99", statistics.quantiles(delays, n=100)[-1], "ms")]
        figures.note(context, "from the source's ack to a consumer of the copy", *metrics, system=copier.system)


@pytest.mark.case("mirrors: figures of the same batches from a producer")
@pytest.mark.needs("released")
@pytest.mark.limit(100)
@pytest.mark.full
@pytest.mark.alone
def test_produced(context: Context) -> None:
    for cost in cpu_when_produced(context, orders()):
        figures.note(context, "a GB of those batches is produced instead", ("CPU", cost, "CPU-s/GB"))


@pytest.mark.case("mirrors: figures of a thousand idle partitions with {system}")
@pytest.mark.needs("released", "java")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.parametrize("system", STARTS)
def test_idle(context: Context, system: str) -> None:
    proxy = Proxy()

    with sources.kafka_behind(context, proxy) as source:
        topics = [f"idle-{number}" for number in range(IDLE_PARTITIONS // 10)]
        for topic in topics:
            create(source, topic, 10)

        with STARTS[system](context, proxy.address, "idle-.*") as copier:
            admin = AdminClient({"bootstrap.servers": copier.bootstrap})
            wait_for("the copies", lambda: set(topics) <= admin.list_topics(timeout=30).topics.keys(), 180)
            time.sleep(IDLE_SECONDS)

            before_requests = proxy.requests.total()
            before_seconds = copier.cpu_seconds()
            time.sleep(IDLE_SECONDS)
            requests = (proxy.requests.total() - before_requests) / IDLE_SECONDS
            share = 100 * (copier.cpu_seconds() - before_seconds) / IDLE_SECONDS

    metrics = [("requests to the source", requests, "a second"), ("CPU of a core", share, "%")]
    figures.note(context, f"{IDLE_PARTITIONS:,} idle partitions", *metrics, system=copier.system)


@pytest.mark.case("mirrors: figures of a promotion")
@pytest.mark.needs("released", "java")
@pytest.mark.limit(300)
@pytest.mark.full
@pytest.mark.alone
def test_promotion(context: Context) -> None:
    with sources.kafka_behind(context, Proxy()) as source, released(context, "lake.mode=off") as broker:
        lipno = Lipno.at(context, broker)
        topics = [f"quiet-{number}" for number in range(PASSES)]
        for topic in topics:
            create(source, topic, PARTITIONS)
            send(source, topic, [b"x"] * 100)
        lipno("mirror", "add", "old", "--from", source)

        for topic in topics:
            wait_state(lipno, topic, "following", lag=0)

            def promote_and_write(topic: str = topic) -> None:
                lipno("mirror", "promote", "old", topic)
                send(broker.bootstrap, topic, [b"x"])

            figures.note(context, "promote of a quiet topic", ("until a write is acknowledged", timed(promote_and_write), "s"))
