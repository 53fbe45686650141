"""The quotas on request time, on new and deleted partitions, and on new connections."""

import struct
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from cases.commands.program import Lipno
from cases.quotas.metered import Connection, set_quota, string, waited_ms
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.tools import TOPICS, has, same

THROTTLING_QUOTA_EXCEEDED = 89


@pytest.mark.case("quotas: request_percentage pauses a busy client for a second at most, and no other")
def test_request_time(context: Context, broker: Broker) -> None:
    # Its credit is 0.1 ms of work.
    set_quota(context, broker, "busy", request_percentage=0.001)
    with Connection(broker.address, "busy") as busy, Connection(broker.address, "calm") as calm:
        for _ in range(2):
            began = time.monotonic()
            told_ms = wait_for("a throttle time", busy.api_versions)
            assert told_ms <= 1_000
            same(calm.api_versions(), 0)
            assert busy.api_versions() is not None
            assert time.monotonic() - began >= (told_ms - 2) / 1_000
    assert waited_ms(broker, "request_percentage") > 0


@pytest.mark.case("quotas: requests before a login count for nobody")
def test_before_login(context: Context) -> None:
    users = context.work / "users"
    users.touch(0o600)
    users.write_text("admin=a password\n")
    settings = ["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN"]
    with Broker(context.binary, context.work / "broker", [*settings, f"bootstrap.user.file={users}"]) as broker:
        owner = Lipno(context, ["--http", broker.http, "--data-dir", broker.data])
        owner("quota", "set", "--each-user", "request_percentage=0.001")
        for _ in range(50):
            with Connection(broker.address) as stranger:
                same(stranger.api_versions(), 0)

        with Connection(broker.address) as admin:
            login = b"\0admin\0a password"
            same(admin.ask(17, 1, string("PLAIN"))[:2], b"\0\0")
            same(admin.ask(36, 0, struct.pack(">i", len(login)) + login)[:2], b"\0\0")
            wait_for("a throttle time", admin.api_versions)


@pytest.mark.case("quotas: controller_mutation_rate refuses changes of partitions or pauses older clients")
@pytest.mark.needs("java")
def test_mutations(context: Context, broker: Broker) -> None:
    lipno = Lipno.at(context, broker)
    lipno("quota", "set", "--each-user", "controller_mutation_rate=0.01")

    def topics(*words: str, code: int = 0) -> str:
        return str(context.tool(TOPICS, "--bootstrap-server", broker.bootstrap, *words, code=code))

    def refusal(key: int, version: int, body: bytes) -> int:
        """The error of a flexible request for one topic of five letters. The throttle time must say when to try again."""
        with Connection(broker.address) as connection:
            answer = connection.ask(key, version, b"\0\2" + body)[1:]
        assert int.from_bytes(answer[:4]) > 0
        return int.from_bytes(answer[11:13])

    began = time.monotonic()
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic("rehearsed", 100, 1)], validate_only=True)["rehearsed"].result(30)
    topics("--create", "--topic", "large", "--partitions", "20")
    has(topics("--create", "--topic", "small", code=1), "controller_mutation_rate is used up")

    timeout = struct.pack(">i", 30_000)
    create = b"\6small" + struct.pack(">ih", 1, 1) + b"\1\1\0" + timeout + b"\0\0"
    grow = b"\6large" + struct.pack(">i", 21) + b"\0\0" + timeout + b"\0\0"
    delete = b"\6large" + timeout + b"\0"
    same([refusal(19, 6, create), refusal(37, 3, grow), refusal(20, 5, delete)], [THROTTLING_QUOTA_EXCEEDED] * 3)

    has(lipno("topic", "create", "small", code=2), "controller_mutation_rate is used up")
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    assert producer.list_topics("implied", 30).topics["implied"].error is not None
    same({name: len(topic.partitions) for name, topic in admin.list_topics(timeout=30).topics.items()}, {"large": 20})

    # What is owed now takes two seconds.
    lipno("quota", "set", "--each-user", "controller_mutation_rate=10")
    producer.produce("implied", b"at last")
    assert producer.flush(60) == 0
    assert time.monotonic() - began > 1.5

    # librdkafka's versions do not know the refusal, so its requests pass and its connection is paused.
    set_quota(context, broker, "old", controller_mutation_rate=10)
    lipno("quota", "remove", "--each-user")
    old = AdminClient({"bootstrap.servers": broker.bootstrap, "client.id": "old"})
    began = time.monotonic()
    old.create_topics([NewTopic("first", 120, 1)])["first"].result(60)
    old.create_topics([NewTopic("second", 1, 1)])["second"].result(60)
    assert time.monotonic() - began > 1.5


@pytest.mark.case("quotas: connection_creation_rate closes the new connections of one address")
def test_connections(context: Context, broker: Broker) -> None:
    Lipno.at(context, broker)("quota", "set", "--for-ip", "127.0.0.2", "connection_creation_rate=1")

    def is_served(source: str) -> bool:
        with Connection(broker.address, source=source) as connection:
            return connection.api_versions() is not None

    began = time.monotonic()
    with Connection(broker.address, source="127.0.0.2") as old:
        served = 1
        while is_served("127.0.0.2"):
            served += 1
            assert served <= 11 + time.monotonic() - began
        assert served >= 10
        same(old.api_versions(), 0)

    assert all(is_served("127.0.0.1") for _ in range(30))
    wait_for("the next connection", lambda: is_served("127.0.0.2"))
    assert waited_ms(broker, "connection_creation_rate", "ip=127.0.0.2") > 0
