"""What people look at a cluster with, and manage it: the calls of Kafbat UI, AKHQ, Redpanda Console and Terraform's provider.

Each is replayed with the library that the tool has, from what its source sends: which calls, in which order, with which
options, and what it makes of the answers. A case checks what the tool would show, and that it would show no error.
"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cases.support.broker import Broker, wait_for
from cases.support.drivers import Driver, run
from cases.support.paths import CONFORM
from cases.support.programs import create

SOURCE = CONFORM / "java" / "Uis.java"


@contextmanager
def cluster(context) -> Iterator[Broker]:
    """A broker with a topic of 40 records, a group that has read half of them and one with a member."""
    with Broker(context.binary, context.work / "broker") as broker:
        create(AdminClient({"bootstrap.servers": broker.bootstrap}), "orders", 2, retention_ms="3600000")
        producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True})
        for i in range(40):
            producer.produce("orders", f'{{"order": {i}}}', str(i), i % 2)
        assert producer.flush(30) == 0
        # Without a word about the broker's end.
        del producer
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "shop"})
        consumer.commit(offsets=[TopicPartition("orders", p, 10) for p in range(2)], asynchronous=False)
        consumer.close()
        with Driver(context, "confluent-kafka", "member", bootstrap=broker.bootstrap, topic="orders", group="till") as till:
            wait_for("the member to have read all", lambda: sum(e["count"] for e in till.of("records")) == 40)
            yield broker
            till.leave()
        assert not broker.complaints(), broker.complaints()


def pages(context, ui, broker):
    command = [*context.values["old_java_command"], SOURCE, ui, broker.bootstrap]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stderr[-4000:]
    assert not done.stderr, done.stderr[-4000:]
    return json.loads(done.stdout)


# A state, members, their partitions and the lag.
GROUPS = {"shop": ["Empty", 0, 0, 20], "till": ["Stable", 1, 2, 0]}


def check(shown, want):
    """Compares what is shown; of the sizes only that each topic has one is known."""
    sizes = shown.pop("sizes")
    assert sizes.keys() == {"orders", "__consumer_offsets"} and min(sizes.values()) > 0, sizes
    wrong = {k: (shown.get(k), want.get(k)) for k in shown.keys() | want.keys() if shown.get(k) != want.get(k)}
    assert not wrong, f"shown and wanted: {wrong}"


@pytest.mark.case("uis: Kafbat UI's pages and forms")
@pytest.mark.needs("java")
def test_kafbat(context):
    with cluster(context) as broker:
        shown = pages(context, "kafbat", broker)
    assert shown.pop("messages")["orders"] == 40
    check(
        shown,
        {
            # Kafka 4.3, the newest that it knows. Without a version it would change configs in an old way.
            "version": "level 30",
            "operations": 7,
            "deletes topics": "true",
            "acls": "SecurityDisabledException",
            "brokers": 1,
            "quorum leader": 1,
            "groups": GROUPS,
            "made": [3, "delete", "6000000"],
            "copy is equal": True,
            "producers": 2,
            "quotas": 0,
            "first after all were deleted": {"0": 20, "1": 20},
            "a deleted topic": "UnknownTopicOrPartitionException",
            "reset": True,
            "deletes a live group": "GroupNotEmptyException",
            "deletes a live group's offsets": "GroupSubscribedToTopicException",
            "groups left": ["till"],
        },
    )


@pytest.mark.case("uis: AKHQ's pages and forms")
@pytest.mark.release
@pytest.mark.needs("java")
def test_akhq(context):
    with cluster(context) as broker:
        shown = pages(context, "akhq", broker)
    assert shown.pop("messages")["orders"] == 40
    check(
        shown,
        {
            "brokers": 1,
            "broker configs": True,
            "groups": GROUPS,
            "acls": "SecurityDisabledException",
            "newest": 5,
            "set": {"cleanup.policy": "delete", "retention.ms": "5000000"},
            "altered": ["2000000", "604800000"],
            "reset": 3,
            "offsets left": 0,
        },
    )


@pytest.mark.case("uis: Redpanda Console's pages and forms")
@pytest.mark.needs("go")
def test_console(context):
    with cluster(context) as broker:
        events = run(context, "franz-go", "console", bootstrap=broker.bootstrap, topic="orders", group="shop")
    shown = next(e for e in events if e["event"] == "shown")
    # Guessed from which requests there are, so only of a cluster that serves all of some version is it right.
    del shown["version"]
    check(
        shown,
        {
            "event": "shown",
            "missing": [],
            "brokers": 1,
            "is controller": True,
            "broker configs": True,
            "policies": {"__consumer_offsets": "compact", "orders": "delete"},
            "records": 40,
            "retention": "3600000",
            "groups": GROUPS,
            "authorizer is off": True,
            "quotas, users, moves": [0, 0, 0],
            "made": [1, 1, True],
            "altered": ["6000000", "delete"],
            "reset": 0,
        },
    )


# As people write them who spell every config out: many have Kafka's default, and a few only one value here.
WRITTEN = {
    "cleanup.policy": "compact,delete",
    "compression.type": "producer",
    "delete.retention.ms": "86400000",
    "file.delete.delay.ms": "60000",
    "flush.messages": "9223372036854775807",
    "flush.ms": "9223372036854775807",
    "index.interval.bytes": "4096",
    "max.compaction.lag.ms": "9223372036854775807",
    "max.message.bytes": "1048588",
    "message.timestamp.type": "CreateTime",
    "min.cleanable.dirty.ratio": "0.5",
    "min.compaction.lag.ms": "0",
    "min.insync.replicas": "1",
    "preallocate": "false",
    "retention.bytes": "-1",
    "retention.ms": "-1",
    "segment.bytes": "1073741824",
    "segment.index.bytes": "10485760",
    "segment.jitter.ms": "0",
    "segment.ms": "604800000",
    "unclean.leader.election.enable": "false",
    "lake.mode": "copy",
}


@pytest.mark.case("uis: Terraform's provider for Kafka finds what it wrote")
@pytest.mark.needs("go")
def test_terraform(context):
    events = run(context, "sarama", "terraform", topic="terraformed", configs=WRITTEN)
    states = {e["event"]: e for e in events}
    updated = {**WRITTEN, "max.message.bytes": "3000000"}
    del updated["retention.ms"]
    for event, partitions, configs in (("created", 2, WRITTEN), ("updated", 3, updated)):
        got = states[event]
        assert (got["partitions"], got["replicas"]) == (partitions, 1), got
        differ = {k: (got["configs"].get(k), configs.get(k)) for k in got["configs"].keys() | configs.keys()}
        differ = {k: pair for k, pair in differ.items() if pair[0] != pair[1]}
        assert not differ, f"{event}: found and written: {differ}"
