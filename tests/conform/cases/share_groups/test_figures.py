"""The broker's CPU time for records that pass through a share group, beside Apache Kafka.

SHARE_RECORDS sets the size of a pass with 500 records in a fetch. With 1 in a fetch, a pass has a twentieth of that.
"""

import contextlib
import os
import statistics
import time

import pytest

from cases.share_groups.members import FRANZ, NEEDS, Queues
from cases.support import figures
from cases.support.apache_kafka import measured_kafka
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.speed import cpu_of

RECORDS = int(os.environ.get("SHARE_RECORDS", "1000000"))
# The records of a pass, by the records in a fetch.
PASSES = {500: RECORDS, 1: RECORDS // 20}
MEMBERS = 4
# The first two warm the broker up.
ROUNDS = 5


def cpu_seconds(queues: Queues, pid: int, in_fetch: int) -> float:
    """For a million records of 100 bytes. Their batches are as large as a fetch."""
    topic = f"jobs-{in_fetch}"
    share = PASSES[in_fetch] // MEMBERS
    queues.create(topic, MEMBERS)
    producer = queues.producer(batch_num_messages=in_fetch, linger_ms=100, queue_buffering_max_messages=0)
    for n in range(share * MEMBERS):
        producer.produce(topic, bytes(100), partition=n // share)
    assert producer.flush(600) == 0

    def one_pass(group: str) -> float:
        queues.configure(group)
        arguments = {"bootstrap": queues.bootstrap, "topic": topic, "group": group, "count": in_fetch}
        before = cpu_of(pid)
        with contextlib.ExitStack() as running:
            members = [running.enter_context(Driver(queues.context, FRANZ, "drain", **arguments)) for _ in range(MEMBERS)]

            def drained() -> int:
                time.sleep(0.1)
                return sum(event["count"] for member in members for event in member.of("drained"))

            wait_for("all records", lambda: drained() >= share * MEMBERS, 600)
            for member in members:
                member.leave()
        return (cpu_of(pid) - before) * 1e6 / (share * MEMBERS)

    return statistics.median([one_pass(f"{topic}-{turn}") for turn in range(ROUNDS)][2:])


@pytest.mark.case("share: figures of CPU time beside Apache Kafka")
@pytest.mark.needs(*NEEDS)
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.limit(1800)
def test_cpu(context: Context, folder: str) -> None:
    with Broker(figures.program(context), folder, ["lake.mode=off"]) as broker:
        ours = {in_fetch: cpu_seconds(Queues(context, broker.address), broker.process.pid, in_fetch) for in_fetch in PASSES}

    one_replica = {f"share.coordinator.state.topic.{name}": 1 for name in ("replication.factor", "min.isr")}
    with measured_kafka(context, more=one_replica) as peer:
        theirs = {in_fetch: cpu_seconds(Queues(context, peer.address), peer.pid, in_fetch) for in_fetch in PASSES}

    for system, found in (("Lipno", ours), ("Kafka", theirs)):
        metrics = [(f"{in_fetch} in a fetch", seconds, "CPU-s") for in_fetch, seconds in found.items()]
        figures.note(context, "a million records through a share group", *metrics, system=system)
