"""How soon a large streams group has its tasks, beside Apache Kafka. Members send heartbeats without a pause."""

import contextlib
import statistics
import time
from typing import NamedTuple

import pytest

from cases.streams import beside
from cases.streams.streams_steps import App, count
from cases.support import figures
from cases.support.apache_kafka import measured_kafka
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.speed import cpu_of

MEMBERS = 100
# The topology has three tasks for each.
PARTITIONS = 334
WARM_UP_ROUNDS = 7
ROUNDS = 5
# Kafka would otherwise assign only once a second.
AT_ONCE = {"group.streams.initial.rebalance.delay.ms": 0, "group.streams.assignment.interval.ms": 0}


class Cost(NamedTuple):
    ms: float
    cpu_ms: float


def settle(app: App) -> None:
    even = 3 * PARTITIONS // len(app.threads)
    while True:
        assert not any(app.beat(member) for member in app.threads)
        active = [count(thread.tasks["ActiveTasks"]) for thread in app.threads.values()]
        if sum(active) == 3 * PARTITIONS and min(active) >= even - 3:
            return


def cost(address: str, pid: int) -> Cost:
    """From one member with all tasks, until all members have their share."""
    newcomers = [f"member-{number}" for number in range(1, MEMBERS)]
    rounds = []
    with contextlib.closing(App(address, "app")) as app:
        for source in ("app-stream", "app-table"):
            beside.create(app.wire, source, PARTITIONS)
        wait_for("the coordinator", lambda: app.join("member-0") == 0)

        for _ in range(WARM_UP_ROUNDS + ROUNDS):
            settle(app)
            began = time.monotonic()
            before = cpu_of(pid)
            assert not any(app.join(member) for member in newcomers)
            settle(app)
            rounds.append(Cost(1000 * (time.monotonic() - began), 1000 * (cpu_of(pid) - before)))

            for member in newcomers:
                app.leave(member)
    return Cost(*map(statistics.median, zip(*rounds[WARM_UP_ROUNDS:], strict=True)))


@pytest.mark.case("streams: figures of a group of 100 members beside Apache Kafka")
@pytest.mark.needs("java")
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.limit(900)
def test_settling(context: Context, folder: str) -> None:
    settings = ["lake.mode=off", "write.caching=true", "group.streams.initial.rebalance.delay.ms=0"]
    with Broker(figures.program(context), folder, settings) as broker:
        ours = cost(broker.address, broker.process.pid)
    with measured_kafka(context, more=AT_ONCE) as peer:
        theirs = cost(peer.address, peer.pid)

    for system, found in (("Lipno", ours), ("Kafka", theirs)):
        metrics = [("until stable", found.ms, "ms"), ("CPU", found.cpu_ms, "ms")]
        figures.note(context, "100 members of a streams group share 1,002 tasks", *metrics, system=system)
