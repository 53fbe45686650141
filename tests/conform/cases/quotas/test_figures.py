"""How closely clients keep their quotas, beside Apache Kafka, and what a throttled client costs its neighbour."""

import contextlib
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

import pytest
from confluent_kafka import Consumer, TopicPartition

from cases.quotas.metered import CONSUME, PRODUCE, USUAL_IDS, hand_over, numbered, set_quota, waited_ms
from cases.support import figures
from cases.support.apache_kafka import answers, kafka
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.measuring import latencies, p99
from cases.support.ports import free_port
from cases.support.tools import CONFIGS
from cases.support.topics import create, send

pytestmark = [pytest.mark.full, pytest.mark.alone]

QUOTA = 500_000
RECORD_BYTES = 5_000
# Records in a batch of the consumers' topic, and in one step of a producer.
STEP = 20
# Kafka's windows let up to eleven seconds' worth pass at once.
BURST_SECONDS = 15
MINUTE = 60

# The records that a client has moved so far.
Count = Callable[[], int]


@contextlib.contextmanager
def in_background(step: Callable[[], object]) -> Iterator[None]:
    is_over = threading.Event()

    def repeat() -> None:
        while not is_over.is_set():
            step()

    work = Background(repeat)
    try:
        yield
    finally:
        is_over.set()
        work.join()


@contextlib.contextmanager
def producing(context: Context, address: str, client: str) -> Iterator[Count]:
    rows = numbered(STEP, RECORD_BYTES)
    with Driver(context, client, "produce", bootstrap=address, topic="in") as driver:
        with in_background(lambda: hand_over(driver, rows)):
            yield lambda: STEP * len(driver.of("sent"))


@contextlib.contextmanager
def consuming(context: Context, address: str, client: str) -> Iterator[Count]:
    if client != "confluent-kafka":
        with Driver(context, client, "consume", bootstrap=address, topic="out", partitions=1, count=1_000_000) as driver:
            yield lambda: len(driver.of("record"))
        return

    # Its driver tells of records only at the end.
    consumer = Consumer({"bootstrap.servers": address, "group.id": "g", "enable.auto.commit": False})
    consumer.assign([TopicPartition("out", 0, 0)])
    counts: list[int] = []
    with contextlib.closing(consumer), in_background(lambda: counts.append(len(consumer.consume(1_000, 0.05)))):
        yield lambda: sum(counts)


def percents_off(context: Context, address: str) -> dict[str, float]:
    """Six clients run at once, each on a meter of its own. Only the bytes of values count here."""
    create(address, "in")
    create(address, "out")
    backlog = 3 * MINUTE * QUOTA // RECORD_BYTES
    send(address, "out", [bytes(RECORD_BYTES)] * backlog, **{"client.id": "filler", "batch.num.messages": STEP})
    quotas = f"{PRODUCE}={QUOTA},{CONSUME}={QUOTA}"
    context.tool(CONFIGS, "--bootstrap-server", address, "--alter", "--client-defaults", "--add-config", quotas)

    with contextlib.ExitStack() as running:
        counts = {
            f"{client} {role}": running.enter_context(start(context, address, client))
            for client in USUAL_IDS
            for role, start in (("producer", producing), ("consumer", consuming))
        }
        wait_for("all clients", lambda: all(count() for count in counts.values()))
        time.sleep(BURST_SECONDS)

        began = time.monotonic()
        before = {name: count() for name, count in counts.items()}
        time.sleep(MINUTE)
        allowed = QUOTA * (time.monotonic() - began) / RECORD_BYTES
        return {name: 100 * ((count() - before[name]) / allowed - 1) for name, count in counts.items()}


@pytest.mark.case("quotas: figures of each client's rate beside Apache Kafka")
@pytest.mark.needs("java", "go")
@pytest.mark.limit(600)
def test_rates(context: Context, folder: str) -> None:
    with Broker(figures.program(context), folder, ["lake.mode=off"]) as broker:
        ours = percents_off(context, broker.bootstrap)

    port = free_port()
    with kafka(context, port, "newest_java_command") as peer:
        peer.wait_for("Kafka to answer", lambda: answers(port), 120)
        theirs = percents_off(context, f"127.0.0.1:{port}")
        peer.kill()

    for system, found in (("Lipno", ours), ("Kafka", theirs)):
        metrics = [(name, abs(off), "%") for name, off in found.items()]
        figures.note(context, "how far a minute's rate is off the quota of 500 kB/s", *metrics, system=system)
    assert all(abs(off) <= 10 for off in ours.values()), ours


@contextlib.contextmanager
def flooding(address: str, client_id: str) -> Iterator[None]:
    """kcat sends lines of 1 kB as fast as it may."""
    command = ["kcat", "-P", "-b", address, "-t", "flood", "-X", f"client.id={client_id}"]
    with subprocess.Popen(["yes", "x" * 1_000], stdout=subprocess.PIPE) as lines:
        with subprocess.Popen(command, stdin=lines.stdout) as producer:
            try:
                # Until its queue is full, it takes a core of its own.
                time.sleep(2)
                yield
            finally:
                producer.kill()
                lines.kill()


@pytest.mark.case("quotas: figures of a throttled client's neighbour")
@pytest.mark.needs("kcat")
@pytest.mark.limit(600)
def test_neighbour(context: Context, folder: str) -> None:
    with Broker(figures.program(context), folder, ["lake.mode=off"]) as broker:
        create(broker.bootstrap, "hot")
        create(broker.bootstrap, "flood", retention_bytes=100_000_000, segment_bytes=100_000_000)

        alone, beside = [], []
        for turn in range(7):
            alone.append(p99(latencies(broker.address, 5)))
            set_quota(context, broker, f"held-{turn}", producer_byte_rate=1_000_000)
            with flooding(broker.address, f"held-{turn}"):
                beside.append(p99(latencies(broker.address, 5)))
        assert waited_ms(broker, PRODUCE) > 0

        # Last, because the disk stays slow after it.
        with flooding(broker.address, "free"):
            unheld = p99(latencies(broker.address, 5))

    print("alone", alone, "beside", beside)
    figures.note(
        context,
        "a producer's p99",
        ("alone", statistics.median(alone), "ms"),
        ("beside a flood that is held to 1 MB/s", statistics.median(beside), "ms"),
        ("beside a flood without a quota", unheld, "ms"),
    )
