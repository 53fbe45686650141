"""A tool that copies all configs of a topic from Kafka succeeds, and a value that Lipno would not heed is refused."""

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.topics import create

# Every topic config of Apache Kafka 4.4.0 with its default, from `LogConfig.configKeys()`.
KAFKA_DEFAULTS = {
    "cleanup.policy": "delete",
    "compression.gzip.level": "-1",
    "compression.lz4.level": "9",
    "compression.type": "producer",
    "compression.zstd.level": "3",
    "delete.retention.ms": "86400000",
    "errors.deadletterqueue.group.enable": "false",
    "file.delete.delay.ms": "60000",
    "flush.messages": "9223372036854775807",
    "flush.ms": "9223372036854775807",
    "follower.replication.throttled.replicas": "",
    "index.interval.bytes": "4096",
    "leader.replication.throttled.replicas": "",
    "local.retention.bytes": "-2",
    "local.retention.ms": "-2",
    "max.compaction.lag.ms": "9223372036854775807",
    "max.decompressed.message.bytes": "2147483639",
    "max.message.bytes": "1048588",
    "message.timestamp.after.max.ms": "3600000",
    "message.timestamp.before.max.ms": "9223372036854775807",
    "message.timestamp.type": "CreateTime",
    "min.cleanable.dirty.ratio": "0.5",
    "min.compaction.lag.ms": "0",
    "min.insync.replicas": "1",
    "preallocate": "false",
    "remote.copy.lag.bytes": "-1",
    "remote.copy.lag.ms": "0",
    "remote.log.copy.disable": "false",
    "remote.log.delete.on.disable": "false",
    "remote.storage.enable": "false",
    "retention.bytes": "-1",
    "retention.ms": "604800000",
    "segment.bytes": "1073741824",
    "segment.index.bytes": "10485760",
    "segment.jitter.ms": "0",
    "segment.ms": "604800000",
    "unclean.leader.election.enable": "false",
}
UNSUPPORTED = {
    "max.decompressed.message.bytes": "1000",
    "remote.copy.lag.ms": "60000",
}


def described(broker: Broker, topic: str) -> dict[str, str]:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    resource = ConfigResource(ResourceType.TOPIC, topic)
    entries = admin.describe_configs([resource])[resource].result(30)
    return {name: entries[name].value or "" for name in KAFKA_DEFAULTS}


@pytest.mark.case("configs: those of a topic in Kafka 4.4 are taken at their defaults")
def test_kafkas_defaults(context: Context) -> None:
    settings = ["log.remote.copy.lag.ms=60000", "max.decompressed.message.bytes=1000"]
    with Broker(context.binary, context.work / "broker", settings) as broker:
        create(broker.bootstrap, "copied", **KAFKA_DEFAULTS)
        create(broker.bootstrap, "plain")
        assert described(broker, "copied") == described(broker, "plain") == KAFKA_DEFAULTS

        for name, value in UNSUPPORTED.items():
            try:
                create(broker.bootstrap, "refused", **{name: value})
                raise AssertionError(f"{name}={value} was taken")
            except KafkaException as e:
                assert e.args[0].name() == "INVALID_CONFIG" and "because" in e.args[0].str(), e

        for setting in settings:
            assert any(setting in line and "ignored" in line for line in broker.complaints()), broker.complaints()
