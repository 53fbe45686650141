"""Compacted partitions that get few records: segments close by age, and what compaction leaves stalls no consumer."""

import base64
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.drivers import run
from cases.support.topics import create, wait_for_lake

TOPIC = "quiet"
SECRET = b"a value that must be erased"
SETTINGS = ["log.cleaner.backoff.ms=200"]


def write(bootstrap: str, records: list[tuple[bytes, bytes | None]], pause_seconds: float = 0) -> None:
    """Each record is a batch of its own."""
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": bootstrap, "message.max.bytes": 2_000_000})
    for key, value in records:
        time.sleep(pause_seconds)
        producer.produce(TOPIC, key=key, value=value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(60) == 0 and not any(errors), errors


def is_erased(broker: Broker, kept: bytes) -> bool:
    """Whether the broker's segments have the value `kept`, and not the secret."""
    try:
        stored = b"".join(path.read_bytes() for path in broker.data.glob("logs/*/*.log"))
    except FileNotFoundError:
        # A file was renamed or compacted meanwhile.
        return False
    return kept in stored and SECRET not in stored


@pytest.mark.case("compaction: every replica keeps max.compaction.lag.ms without a further record")
@pytest.mark.limit(240)
def test_without_a_further_record(context: Context) -> None:
    with Cluster(context.binary, context.work, [*SETTINGS, "lake.commit.interval.ms=3600000"]) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        config = {"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"}
        admin.create_topics([NewTopic(TOPIC, 1, 3, config=config)])[TOPIC].result(30)
        del admin
        cluster.wait_whole()

        def erase(kept: bytes) -> None:
            write(cluster.bootstrap, [(b"a", SECRET), (b"b", kept), (b"a", None)])
            wait_for("the value to leave all disks", lambda: all(is_erased(broker, kept) for broker in cluster.brokers))

        erase(b"the first round")
        # Only a table's first commit comes early by itself.
        erase(b"the second round")

        wait_for_lake(cluster.brokers[0].lake_command, TOPIC)
        cluster.brokers[0].lake_command("verify", TOPIC)


@pytest.mark.case("compaction: one record after segment.ms closes the segment")
def test_one_further_record(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", SETTINGS) as broker:
        create(broker.bootstrap, TOPIC, cleanup_policy="compact", segment_ms=1000, min_cleanable_dirty_ratio=0)
        write(broker.bootstrap, [(b"a", SECRET), (b"a", None)])
        write(broker.bootstrap, [(b"b", b"one more")], pause_seconds=1.1)
        wait_for("the value to leave the disk", lambda: is_erased(broker, b"one more"))


@pytest.mark.case("compaction: kafkajs gets past removed records to one above its fetch size")
@pytest.mark.needs("node")
def test_past_removed_records(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*SETTINGS, "lake.mode=off", "message.max.bytes=2000000"]) as broker:
        create(broker.bootstrap, TOPIC, cleanup_policy="compact", segment_ms=100, min_cleanable_dirty_ratio=0)
        records: list[tuple[bytes, bytes | None]] = [(b"a", SECRET), (b"a", b"x" * 1_200_000), (b"b", b"1"), (b"c", b"the last")]
        write(broker.bootstrap, records, pause_seconds=0.2)
        wait_for("the first record to go", lambda: is_erased(broker, b"the last"))

        events = run(context, "kafkajs", "consume", bootstrap=broker.bootstrap, topic=TOPIC, partitions=1, count=3)
        assert [base64.b64decode(event["key"]) for event in events if event["event"] == "record"] == [b"a", b"b", b"c"]
