"""Random requests of streams groups and share groups, with lost responses and repeats, get the answers of Apache Kafka 4.4.

Error codes, statuses, numbers of tasks, and acquired offsets with their delivery counts are compared. Epochs are not, nor which
member gets which task.
"""

import contextlib
import random

import pytest

from cases.mirrors.sources import NEWEST, SMALL, serving
from cases.streams import share_steps, streams_steps
from cases.streams.beside import Pair
from cases.support.apache_kafka import kafka
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.ports import free_port

# No session and no lock ends by itself.
BOTH = {
    "group.streams.num.standby.replicas": 1,
    "group.streams.initial.rebalance.delay.ms": 0,
    **{f"group.{kind}.{bound}session.timeout.ms": 600_000 for kind in ("share", "streams") for bound in ("", "max.")},
    **{f"group.share.{bound}record.lock.duration.ms": 600_000 for bound in ("", "max.")},
}
THEIRS = {
    **{f"share.coordinator.state.topic.{what}": 1 for what in ("num.partitions", "replication.factor", "min.isr")},
    **{f"group.{kind}.assignment.interval.ms": 0 for kind in ("share", "streams")},
    **{f"{who}.append.linger.ms": 0 for who in ("controller.quorum", "group.coordinator", "share.coordinator")},
}


@pytest.mark.case("streams: random requests of streams groups and share groups get Kafka's answers")
@pytest.mark.soak
@pytest.mark.needs("java")
@pytest.mark.limit(240, full=1800)
def test_random_requests(context: Context) -> None:
    port, compared = free_port(), 0
    settings = ["lake.mode=off", *(f"{name}={value}" for name, value in BOTH.items())]
    with (
        Broker(context.binary, context.work / "broker", settings) as broker,
        serving(kafka(context, port, NEWEST, more=SMALL | BOTH | THEIRS), port) as address,
    ):
        first = context.seed(0)
        for seed in range(first, first + (30 if context.full else 2)):
            apps = Pair(*(streams_steps.App(at, f"app{seed}") for at in (address, broker.bootstrap)))
            with contextlib.closing(apps.kafka), contextlib.closing(apps.lipno):
                streams_steps.run(apps, random.Random(seed), 25)

            queues = Pair(*(share_steps.Queue(at, f"queue{seed}") for at in (address, broker.bootstrap)))
            with contextlib.closing(queues.kafka), contextlib.closing(queues.lipno):
                share_steps.run(queues, random.Random(seed), 100)
            compared += len(apps.steps) + len(queues.steps)
        assert not broker.complaints()
    context.note(f"{compared:,} comparisons")
