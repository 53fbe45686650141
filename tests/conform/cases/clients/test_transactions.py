"""Transactions by each client: commit, abort, offsets within, a fenced zombie.

One scenario, in the words of a small interface; each client says how it does it. What was committed is read by
librdkafka with `read_committed`.
"""

import asyncio
import threading
import time

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import wait_for

pytestmark = pytest.mark.cold_reads

PARTITIONS = 2
SECONDS = 60


def create(context, name):
    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    for f in admin.create_topics([NewTopic(name, PARTITIONS, 1)]).values():
        f.result(30)


def read(context, topic, isolation):
    """(partition, value) of a whole topic, and how many records each partition's end says there are."""
    c = Consumer(
        {
            "bootstrap.servers": context.bootstrap,
            "group.id": f"reads-{topic}",
            "isolation.level": isolation,
            "enable.partition.eof": True,
            "enable.auto.commit": False,
        }
    )
    c.assign([TopicPartition(topic, p, 0) for p in range(PARTITIONS)])
    rows, ended, until = [], set(), time.monotonic() + SECONDS
    while len(ended) < PARTITIONS:
        assert time.monotonic() < until, f"{topic} was not read to its end: {rows}"
        m = c.poll(1)
        if m is None:
            continue
        if m.error():
            assert m.error().name() == "_PARTITION_EOF", m.error()
            ended.add(m.partition())
        else:
            rows.append((m.partition(), m.value().decode()))
    c.close()
    return sorted(rows)


def committed(context, topic):
    return [v for _, v in read(context, topic, "read_committed")]


class Librdkafka:
    """confluent-kafka: the flow before transaction.version 2."""

    fenced = KafkaException

    def __init__(self, context, transactional_id):
        self.bootstrap = context.bootstrap
        self.p = Producer({"bootstrap.servers": context.bootstrap, "transactional.id": transactional_id})
        self.p.init_transactions(SECONDS)

    def begin(self):
        self.p.begin_transaction()

    def send(self, topic, values):
        for i, v in enumerate(values):
            self.p.produce(topic, value=v.encode(), partition=i % PARTITIONS)
        self.p.flush(SECONDS)

    def offsets(self, group, topic, offset):
        c = Consumer({"bootstrap.servers": self.bootstrap, "group.id": group})
        at = [TopicPartition(topic, p, offset) for p in range(PARTITIONS)]
        self.p.send_offsets_to_transaction(at, c.consumer_group_metadata(), SECONDS)
        c.close()

    def commit(self):
        self.p.commit_transaction(SECONDS)

    def abort(self):
        self.p.abort_transaction(SECONDS)

    def close(self):
        pass


class KafkaPython:
    def __init__(self, context, transactional_id):
        import kafka
        from kafka import KafkaProducer

        self.kafka = kafka
        self.fenced = kafka.errors.KafkaError
        self.p = KafkaProducer(bootstrap_servers=context.bootstrap, transactional_id=transactional_id)
        self.p.init_transactions()

    def begin(self):
        self.p.begin_transaction()

    def send(self, topic, values):
        for f in [self.p.send(topic, v.encode(), partition=i % PARTITIONS) for i, v in enumerate(values)]:
            f.get(SECONDS)

    def offsets(self, group, topic, offset):
        from kafka.structs import OffsetAndMetadata

        at = {self.kafka.TopicPartition(topic, p): OffsetAndMetadata(offset, "", -1) for p in range(PARTITIONS)}
        self.p.send_offsets_to_transaction(at, group)

    def commit(self):
        self.p.commit_transaction()

    def abort(self):
        self.p.abort_transaction()

    def close(self):
        self.p.close(timeout=5)


class Aiokafka:
    def __init__(self, context, transactional_id):
        from aiokafka import AIOKafkaProducer
        from aiokafka.errors import KafkaError

        self.fenced = KafkaError
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

        async def start():
            p = AIOKafkaProducer(bootstrap_servers=context.bootstrap, transactional_id=transactional_id)
            await p.start()
            return p

        self.p = self.wait(start())

    def wait(self, future):
        return asyncio.run_coroutine_threadsafe(future, self.loop).result(SECONDS)

    def begin(self):
        self.wait(self.p.begin_transaction())

    def send(self, topic, values):
        for i, v in enumerate(values):
            self.wait(self.p.send_and_wait(topic, v.encode(), partition=i % PARTITIONS))

    def offsets(self, group, topic, offset):
        from aiokafka import TopicPartition as At

        at = {At(topic, p): offset for p in range(PARTITIONS)}
        self.wait(self.p.send_offsets_to_transaction(at, group))

    def commit(self):
        self.wait(self.p.commit_transaction())

    def abort(self):
        self.wait(self.p.abort_transaction())

    def close(self):
        self.wait(self.p.stop())
        self.loop.call_soon_threadsafe(self.loop.stop)


class JavaError(Exception):
    pass


class Java:
    """Kafka's own client: transaction.version 2."""

    fenced = JavaError

    def __init__(self, context, transactional_id):
        self.context = context
        self.id = f"{transactional_id}-{time.monotonic_ns()}"
        self.call("open", properties={"transactional.id": transactional_id})

    def call(self, what, **arguments):
        a = self.context.java("txn", bootstrap=self.context.bootstrap, id=self.id, what=what, **arguments)
        if a["error"] != "none":
            raise JavaError(f"{a['error']}: {a['text']}")

    def begin(self):
        self.call("begin")

    def send(self, topic, values):
        self.call("send", topic=topic, values=values, partitions=PARTITIONS)

    def offsets(self, group, topic, offset):
        self.call("offsets", group=group, topic=topic, offset=offset, partitions=PARTITIONS)

    def commit(self):
        self.call("commit")

    def abort(self):
        self.call("abort")

    def close(self):
        self.call("close")


def group_offsets(context, group, topic):
    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    from confluent_kafka import ConsumerGroupTopicPartitions

    asked = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, p) for p in range(PARTITIONS)])
    found = admin.list_consumer_group_offsets([asked])[group].result(SECONDS)
    return [t.offset for t in found.topic_partitions]


def scenario(context, client, name):
    topic, group = f"txn-{name}", f"txn-group-{name}"
    create(context, topic)
    p = client(context, f"txn-{name}")
    p.begin()
    p.send(topic, ["a0", "a1", "a2"])
    assert committed(context, topic) == [], "nothing of an open transaction is read"
    assert len(read(context, topic, "read_uncommitted")) == 3
    p.commit()
    wait_for("the commit", lambda: committed(context, topic) == ["a0", "a2", "a1"])
    p.begin()
    p.send(topic, ["b0", "b1"])
    p.offsets(group, topic, 1)
    p.abort()
    p.begin()
    p.send(topic, ["c0", "c1"])
    p.offsets(group, topic, 2)
    p.commit()
    wanted = ["a0", "a2", "c0", "a1", "c1"]
    wait_for("the second commit", lambda: committed(context, topic) == wanted)
    wait_for("the offsets", lambda: group_offsets(context, group, topic) == [2, 2])
    # A second producer of the id fences the first, whose transaction goes.
    p.begin()
    p.send(topic, ["zombie0", "zombie1"])
    q = client(context, f"txn-{name}")
    try:
        p.commit()
        raise AssertionError("a fenced producer committed")
    except p.fenced as e:
        context.note(f"fenced: {str(e)[:100]}")
    q.begin()
    q.send(topic, ["d0"])
    q.commit()
    wanted = ["a0", "a2", "c0", "d0", "a1", "c1"]
    wait_for("the third commit", lambda: committed(context, topic) == wanted)
    q.close()
    return topic


@pytest.mark.case("transactions: librdkafka")
@pytest.mark.limit(180)
def test_librdkafka(context):
    scenario(context, Librdkafka, "librdkafka")


@pytest.mark.case("transactions: kafka-python")
@pytest.mark.limit(180)
def test_kafka_python(context):
    context.allow_warning("fenced|Fenced|INVALID_PRODUCER_EPOCH|InvalidProducerEpoch|ProducerFenced", "a case fences it")
    context.allow_warning("[Cc]oncurrent", "the fence's own abort is under way")
    scenario(context, KafkaPython, "kafka-python")


@pytest.mark.case("transactions: aiokafka")
@pytest.mark.limit(180)
def test_aiokafka(context):
    context.allow_warning("fenced|Fenced|ProducerFenced|InvalidProducerEpoch", "a case fences it")
    scenario(context, Aiokafka, "aiokafka")


@pytest.mark.case("transactions: java")
@pytest.mark.needs("java")
@pytest.mark.limit(180)
def test_java(context):
    scenario(context, Java, "java")
