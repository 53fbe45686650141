"""Producers and consumers are held to their bytes a second, and lose nothing."""

import contextlib
import json
import re
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from cases.commands.program import Lipno, consumed
from cases.quotas.metered import CONSUME, PRODUCE, USUAL_IDS, Allowance, Connection, hand_over, numbered, set_quota, waited_ms
from cases.support import drivers, groups, programs, records
from cases.support.broker import Broker, wait_for
from cases.support.clients import confluent
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.drivers import CLIENTS, Driver
from cases.support.ports import free_port
from cases.support.records import Record
from cases.support.tools import same
from cases.support.topics import create, send
from cases.support.variants import of_client

QUOTA = 20_000
# Below the session of franz-go, which sends no heartbeat while it waits.
TOLD_MS_MAX = 30_000


def fill(broker: Broker, topic: str, batches: int, size: int, partitions: int = 1) -> None:
    """Makes a topic whose batches have one record each."""
    create(broker.bootstrap, topic, partitions)
    producer = Producer({"bootstrap.servers": broker.bootstrap, "client.id": "filler", "batch.num.messages": 1})
    for number in range(batches):
        producer.produce(topic, b"%08d" % number + bytes(size - 8), partition=number % partitions)
    assert producer.flush(60) == 0


def complaints(driver: Driver) -> list[str]:
    """kafka-python warns of each wait, and of a fetch that it has begun too early."""
    return [line for line in driver.complaints() if not re.search("throttled by broker|Node paused", line)]


def produce_held(context: Context, broker: Broker, client: str) -> list[Record]:
    """Sends seven seconds' worth, in steps of half a second."""
    rows = numbered(140, 1_000, records.PARTITIONS)
    step = 10
    allowance = Allowance(QUOTA, step * 1_000)
    with Driver(context, client, "produce", bootstrap=broker.bootstrap, topic=client) as producer:
        for first in range(0, len(rows), step):
            hand_over(producer, rows[first : first + step])
        producer.leave(90)
        allowance.check(len(rows) * 1_000)
        same(complaints(producer), [])
    return rows


def consume_held(context: Context, broker: Broker, client: str, rows: list[Record]) -> None:
    allowance = Allowance(QUOTA, QUOTA)
    wanted = {"topic": client, "partitions": records.PARTITIONS, "count": len(rows)}
    with Driver(context, client, "consume", bootstrap=broker.bootstrap, **wanted) as consumer:
        consumer.leave(90)
        allowance.check(len(rows) * 1_000)
        same(complaints(consumer), [])

    found = [records.from_json(event) for event in consumer.of("record")]
    same(records.by_partition(found), records.by_partition(rows))


@pytest.mark.case("quotas: Java, librdkafka and franz-go are held, and lose nothing")
@pytest.mark.needs("java", "go")
def test_libraries(context: Context, broker: Broker) -> None:
    def held(client: str) -> None:
        producer_id, consumer_id = USUAL_IDS[client]
        create(broker.bootstrap, client, records.PARTITIONS)
        set_quota(context, broker, producer_id, producer_byte_rate=QUOTA)
        rows = produce_held(context, broker, client)
        set_quota(context, broker, consumer_id, consumer_byte_rate=QUOTA)
        consume_held(context, broker, client, rows)
        assert waited_ms(broker, PRODUCE, f"client-id={producer_id}") > 0, client
        assert waited_ms(broker, CONSUME, f"client-id={consumer_id}") > 0, client

    with ThreadPoolExecutor() as pool:
        list(pool.map(held, USUAL_IDS))


@pytest.mark.case("quotas: {client} is held by the default of users")
@pytest.mark.parametrize("client", [of_client(name, full=True) for name in CLIENTS if name not in USUAL_IDS])
def test_other_libraries(context: Context, broker: Broker, client: str) -> None:
    lipno = Lipno.at(context, broker)
    create(broker.bootstrap, client, records.PARTITIONS)
    lipno("quota", "set", "--each-user", f"{PRODUCE}={QUOTA}")
    rows = produce_held(context, broker, client)
    lipno("quota", "set", "--each-user", f"{CONSUME}={QUOTA}")
    consume_held(context, broker, client, rows)
    assert waited_ms(broker, PRODUCE) > 0 and waited_ms(broker, CONSUME) > 0


@pytest.mark.case("quotas: a producer without acks is held, and loses nothing when it leaves")
def test_without_acks(context: Context, broker: Broker) -> None:
    create(broker.bootstrap, "t")
    set_quota(context, broker, "hasty", producer_byte_rate=QUOTA)
    values = [row.value for row in numbered(80, 1_000)]

    allowance = Allowance(QUOTA, 10_000)
    send(broker.bootstrap, "t", values, **{"client.id": "hasty", "acks": 0, "batch.num.messages": 10})
    wait_for("all records", lambda: len(programs.read(broker.bootstrap, "t", 1)) == len(values))
    allowance.check(80_000)
    same([value for _, value in programs.read(broker.bootstrap, "t", 1)], values)


@pytest.mark.case("quotas: ten consumers on one meter all advance, in all partitions")
def test_shared_meter(context: Context, broker: Broker) -> None:
    fill(broker, "t", 200, 20_000, partitions=2)
    set_quota(context, broker, "shared", consumer_byte_rate=100_000)
    allowance = Allowance(100_000, 10 * 100_000)
    # A response has one batch of one partition.
    settings = {"bootstrap.servers": broker.bootstrap, "client.id": "shared", "group.id": "g", "enable.auto.commit": False}
    consumers = [Consumer(settings | {"max.partition.fetch.bytes": 1_000}) for _ in range(10)]
    counts = [[0, 0] for _ in consumers]
    for consumer in consumers:
        consumer.assign([TopicPartition("t", partition, 0) for partition in range(2)])

    def have_all_advanced() -> bool:
        for consumer, count in zip(consumers, counts, strict=True):
            for message in consumer.consume(100, 0):
                partition = message.partition() or 0
                assert message.error() is None and message.offset() == count[partition], message.error()
                count[partition] += 1
        allowance.check(20_000 * sum(map(sum, counts)))
        return min(map(min, counts)) >= 2

    wait_for(lambda: f"two records of each partition: {counts}", have_all_advanced)
    assert waited_ms(broker, CONSUME) > 0
    for consumer in consumers:
        consumer.close()


@pytest.mark.case("quotas: a new consumer is told of its meter's debt, and a change of the quota never prolongs that")
def test_debt(context: Context, broker: Broker) -> None:
    fill(broker, "t", 1, 29_000)
    set_quota(context, broker, "app", consumer_byte_rate=1_000)
    with Connection(broker.address, "app") as first, Connection(broker.address, "app") as second:
        fetched = first.fetch("t")
        assert len(fetched.batches) > 29_000 and 0 < fetched.throttle_ms < TOLD_MS_MAX

        told = second.fetch("t")
        assert not told.batches and 0 < told.throttle_ms <= fetched.throttle_ms

        set_quota(context, broker, "app", consumer_byte_rate=1)
        with Connection(broker.address, "app") as third:
            assert 0 < third.fetch("t").throttle_ms <= told.throttle_ms

        set_quota(context, broker, "app", consumer_byte_rate=1_000_000)
        wait_for("records at the higher quota", lambda: second.fetch("t").batches, 20)


@pytest.mark.case("quotas: open connections fall back to the default, which also holds a client without an id")
def test_fallback(context: Context, broker: Broker) -> None:
    lipno = Lipno.at(context, broker)
    fill(broker, "t", 1, 100_000)
    set_quota(context, broker, "<default>", consumer_byte_rate=1)
    set_quota(context, broker, "app", consumer_byte_rate=10**9)

    with Connection(broker.address, "app") as app, Connection(broker.address) as nameless:
        same([app.fetch("t").throttle_ms, nameless.fetch("t").throttle_ms], [0, 0])
        lipno("quota", "set", "--each-client-id", f"{CONSUME}=1")
        same(app.fetch("t").throttle_ms, 0)
        lipno("quota", "remove", "--for-client-id", "app")
        same([app.fetch("t").throttle_ms, nameless.fetch("t").throttle_ms], [TOLD_MS_MAX] * 2)

        # Both would wait for an hour.
        lipno("quota", "remove", "--each-client-id")
        same([app.fetch("t").throttle_ms, nameless.fetch("t").throttle_ms], [0, 0])


@pytest.mark.case("quotas: paused clients do not delay a stop")
def test_stop(context: Context, broker: Broker) -> None:
    context.allow_lost_connections()
    fill(broker, "t", 1, 100_000)
    set_quota(context, broker, "app", consumer_byte_rate=1, producer_byte_rate=1)
    send(broker.bootstrap, "t", [bytes(10_000)], **{"client.id": "app"})

    before_ms = waited_ms(broker, PRODUCE)
    held = Producer({"bootstrap.servers": broker.bootstrap, "client.id": "app", "log_level": 0})
    held.produce("t", b"held")
    wait_for("the second producer's wait", lambda: waited_ms(broker, PRODUCE) > before_ms)
    with Connection(broker.address, "app") as app:
        assert app.fetch("t").throttle_ms > 0
        same(broker.stop(), 0)
    assert not broker.complaints(), broker.complaints()

    held.purge()
    broker.start()
    same(len(programs.read(broker.bootstrap, "t", 1)), 2)


@pytest.mark.case("quotas: {client} is handed a minute's worth at once, and stores each record once")
@pytest.mark.parametrize("client", [of_client(name, full=True) for name in USUAL_IDS])
def test_backlog(context: Context, broker: Broker, client: str) -> None:
    create(broker.bootstrap, "t", records.PARTITIONS)
    rows = numbered(6_000, 1_000, records.PARTITIONS)
    Lipno.at(context, broker)("quota", "set", "--each-user", f"{PRODUCE}=100KB")

    allowance = Allowance(100_000, 1 << 20)
    with Driver(context, client, "produce", bootstrap=broker.bootstrap, topic="t") as producer:
        hand_over(producer, rows)
        producer.leave(150)
        allowance.check(6_000_000)
        same(complaints(producer), [])
    same(records.by_partition(confluent.consume(broker.bootstrap, "t")), records.by_partition(rows))


@pytest.mark.case("quotas: a Java consumer joins others whose debt outlasts its request timeout")
@pytest.mark.needs("java")
@pytest.mark.full
def test_late_consumer(context: Context, broker: Broker) -> None:
    fill(broker, "t", 1, 10_000)
    Lipno.at(context, broker)("quota", "set", "--each-user", f"{CONSUME}=1000")
    with contextlib.ExitStack() as running:
        # Each adds ten seconds to the debt, and again when its own wait is over.
        others = [running.enter_context(Connection(broker.address)) for _ in range(5)]
        for other in others:
            other.fetch("t", 1)
        pool = ThreadPoolExecutor(len(others))

        def keep_fetching(other: Connection) -> None:
            while True:
                other.fetch("t")

        for other in others:
            pool.submit(keep_fetching, other)
        running.callback(broker.kill)

        events = drivers.run(context, "java-4", "consume", 100, bootstrap=broker.bootstrap, topic="t", partitions=1, count=1)
        assert [event["offset"] for event in events if event["event"] == "record"] == [0]


@pytest.mark.case("quotas: a member of {client} keeps its partitions through waits beyond its session")
@pytest.mark.parametrize("client", [of_client(name, full=True) for name in ("java-4", "confluent-kafka")])
def test_member(context: Context, broker: Broker, client: str) -> None:
    """franz-go does not, because its heartbeats wait behind its fetch."""
    create(broker.bootstrap, "t")
    # Each batch costs more than eight seconds, and the drivers' sessions last six.
    for batch in range(3):
        send(broker.bootstrap, "t", [b"%d" % (batch * 800 + n) for n in range(800)], **{"linger.ms": 1_000})
    Lipno.at(context, broker)("quota", "set", "--each-user", f"{CONSUME}=1000")

    with Driver(context, client, "member", bootstrap=broker.bootstrap, topic="t", group="g") as member:
        wait_for("all records", lambda: len(groups.consumed([member])[0]) >= 2_400, 120)
        assert len(member.of("assigned")) == 1 and not member.of("lost") and not member.of("revoked"), member.of("has")
        same(len(groups.consumed([member])[0]), 2_400)
        member.leave()
    assert waited_ms(broker, CONSUME) > 12_000


def stays_open_in_pause(context: Context, name: str, env: dict[str, str]) -> bool:
    """Whether a silent connection outlasts twice the idle time. With a planted bug it gets longer to be closed."""
    with Broker(context.binary, context.work / name, env=env) as broker:
        fill(broker, "t", 1, 100_000)
        set_quota(context, broker, "app", consumer_byte_rate=1_000)
        broker.stop()
        broker.settings = ["connections.max.idle.ms=2000"]
        broker.start()

        with Connection(broker.address, "app") as app:
            assert app.fetch("t").throttle_ms > 0
            app.socket.settimeout(30 if env else 4)
            try:
                return app.socket.recv(1) != b""
            except TimeoutError:
                return True


@pytest.mark.case("quotas: a paused connection is not closed as idle")
def test_idle(context: Context) -> None:
    assert stays_open_in_pause(context, "right", {})
    assert not stays_open_in_pause(context, "wrong", {"CRASH_TEST_WRONG": "PausedConnectionIsIdle"})


@pytest.mark.case("quotas: followers have none, and records by HTTP count at their leader")
def test_cluster(context: Context, cluster: Cluster) -> None:
    lipno = Lipno.at(context, cluster.brokers[0])
    lipno("topic", "create", "t", "--partitions", "1", "--set", "min.insync.replicas=3")
    lipno("quota", "set", "--each-user", f"{CONSUME}=1")
    lipno("quota", "set", "--each-client-id", f"{CONSUME}=1")
    for _ in range(3):
        send(cluster.bootstrap, "t", [bytes(500_000)])
    assert not any(waited_ms(broker) for broker in cluster.brokers)
    lipno("quota", "remove", "--each-user")
    lipno("quota", "remove", "--each-client-id")

    def post(broker: Broker, size: int) -> int:
        """The seconds of Retry-After; 0 if the record is stored."""
        request = urllib.request.Request(f"http://{broker.http}/topics/t", bytes(size), {"Content-Type": "image/png"})
        try:
            with urllib.request.urlopen(request, timeout=60):
                return 0
        except urllib.error.HTTPError as refusal:
            answer = json.load(refusal)
            assert refusal.code == 429 and "quota" in answer["message"] and answer["offsets"][0]["error_code"] == 2, answer
            return int(refusal.headers["Retry-After"])

    set_quota(context, cluster.brokers[0], "lipno-http", producer_byte_rate=1_000)
    for broker in cluster.brokers:
        Lipno.at(context, broker)("quota", "list")
    assert post(cluster.brokers[0], 500_000) == 0
    assert all(300 < post(broker, 10) <= 500 for broker in cluster.brokers)

    # A short wait is spent in the request.
    set_quota(context, cluster.brokers[0], "lipno-http", producer_byte_rate=400_000)
    wait_for("the higher quota", lambda: post(cluster.brokers[1], 20) == 0)
    sizes = [len(message.value() or b"") for message in consumed({"bootstrap.servers": cluster.bootstrap}, "t")]
    same(sizes, [500_000] * 4 + [20])


@pytest.mark.case("quotas: lipno produce and consume outlast long waits {way}")
@pytest.mark.parametrize("way", ["at a listener", "at the HTTP port"])
@pytest.mark.full
def test_own_commands(context: Context, broker: Broker, way: str) -> None:
    fill(broker, "full", 2, 900_000)
    create(broker.bootstrap, "empty")
    if way == "at the HTTP port":
        broker.stop()
        broker.settings = [f"advertised.listeners=PLAINTEXT://127.0.0.1:{free_port()}"]
        broker.start()

    lipno = Lipno.at(context, broker)
    lipno("quota", "set", "--each-user", f"{PRODUCE}=13000", f"{CONSUME}=13000")
    lines = "".join(f"{n}{'x' * 900_000}\n" for n in range(2))

    began = time.monotonic()
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(lipno.records, "full")
        lipno("produce", "empty", "--compression", "none", stdin=lines)
        assert time.monotonic() - began > 55
        same([record["offset"] for record in reading.result()], [0, 1])

    lipno("quota", "remove", "--each-user")
    assert lipno("consume", "empty") == lines
