"""The way to try clients against tables that the manual gives: `lake.cold.read.always`, and nothing else."""

import urllib.request

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.topics import alter, create, send

TOPIC = "tried"
# Longer than a read of a table waits for its offset; with --full, longer than a fetch waits for such a read.
WAIT_SECONDS = 7
FULL_WAIT_SECONDS = 35


def commit_interval(broker: Broker) -> str:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    resource = ConfigResource(ResourceType.TOPIC, TOPIC)
    return str(admin.describe_configs([resource])[resource].result(30)["lake.commit.interval.ms"].value)


@pytest.mark.case("cold: with lake.cold.read.always commits are quick, and waiting for one is no failure")
def test_waiting_for_a_commit(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", ["lake.cold.default=true", "lake.cold.read.always=true"]) as broker:
        create(broker.bootstrap, TOPIC)
        usual_interval = commit_interval(broker)
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": TOPIC, "enable.auto.commit": False})
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        send(broker.bootstrap, TOPIC, [b"first"])
        assert wait_for("the first record", lambda: consumer.poll(0.1)).value() == b"first"

        alter(broker.bootstrap, TOPIC, lake_commit_interval_ms="3600000")
        send(broker.bootstrap, TOPIC, [b"second"])
        assert consumer.poll(FULL_WAIT_SECONDS if context.full else WAIT_SECONDS) is None
        with urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=30) as metrics:
            assert "lipno_cold_read_errors_total 0" in metrics.read().decode().splitlines()
        assert not [line for line in broker.complaints() if "cannot be read" in line]

        assert usual_interval == "250"
        alter(broker.bootstrap, TOPIC, lake_commit_interval_ms=usual_interval)
        assert wait_for("the second record", lambda: consumer.poll(0.1)).value() == b"second"
        consumer.close()
