"""What archives hold from format 17 on: a quota, a share group with records in each state, and a streams group with a member."""

import contextlib

from cases.commands.program import Lipno
from cases.share_groups.members import LIBRDKAFKA, Queues, work
from cases.streams.beside import create, insist
from cases.streams.streams_steps import App
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.schemas import expect
from cases.support.tools import has
from cases.support.topics import wait_for_lake

QUEUE = "jobs"
APP = "counter"
# What the archive's consumer has said of each record. The released ones wait for their second delivery.
VERDICTS = ["accept", "accept", "release", "accept", "reject", "release"]
PARTITIONS = 2
# The topology has three subtopologies.
TASKS = 3 * PARTITIONS


def active_tasks(app: App) -> int:
    (group,) = insist(app.wire, "StreamsGroupDescribe", 0, GroupIds=[APP])["Groups"]
    return sum(len(of["Partitions"]) for member in group["Members"] for of in member["Assignment"]["ActiveTasks"])


def write_streams(coordinator: Broker) -> None:
    """Its member never leaves."""
    with contextlib.closing(App(coordinator.address, APP)) as app:
        for topic in ("stream", "table"):
            create(app.wire, f"{APP}-{topic}", PARTITIONS)
        assert app.join("only") == 0
        wait_for("the tasks", lambda: app.beat("only") == 0 and active_tasks(app) == TASKS)


def write(context: Context, broker: Broker) -> None:
    Lipno.at(context, broker)("quota", "set", "--for-client-id", "held", "producer_byte_rate=123456")

    queues = Queues(context, broker)
    queues.create(QUEUE, retention_ms="-1")
    queues.configure(QUEUE)
    queues.send(QUEUE, VERDICTS)
    with queues.member(LIBRDKAFKA, QUEUE, QUEUE) as member:
        expect(len(work(member, len(VERDICTS), lambda delivery: delivery.value)), len(VERDICTS))
    wait_for_lake(broker.lake_command, QUEUE)

    write_streams(broker)


def check(context: Context, broker: Broker, is_restored: bool) -> None:
    """Call it first, while the member of the streams group is still within its session."""
    if not is_restored:
        with contextlib.closing(App(broker.address, APP)) as app:
            expect(active_tasks(app), TASKS)
            assert app.join("only") == 0, "the topology is the same"

    has(Lipno.at(context, broker)("quota", "list", "--json"), "held", "123456")

    # A save has only the oldest record that is not finished.
    released = [offset for offset, verdict in enumerate(VERDICTS) if verdict == "release"]
    wanted = list(range(released[0], len(VERDICTS))) if is_restored else released
    with Queues(context, broker).member(LIBRDKAFKA, QUEUE, QUEUE) as member:
        delivered = sorted(work(member, len(wanted)))
    expect([delivery.offset for delivery in delivered], wanted)
    assert all((delivery.count == 1) == is_restored for delivery in delivered), delivered
