"""Each client produces 10,000 records, and each reads what every client produced: bytes, keys, headers, order.

Five codecs, null and empty keys and values, duplicate headers, binary, timestamps. The producing cases also read
their own back; the reading cases wait for the others' topics.
"""

import pytest

from cases.support import records
from cases.support.clients import kcat, produce
from cases.support.corpora import SEED, producing, read_java, sent_by, topic, without_time
from cases.support.driver import MODULES, module_of

pytestmark = pytest.mark.cold_reads

# Each codec with and without an idempotent producer.
IDEMPOTENT = {"confluent-kafka": ("lz4",), "kafka-python": ("none", "zstd"), "aiokafka": ("gzip", "snappy")}


def create(context, name, partitions):
    from confluent_kafka.admin import AdminClient, NewTopic

    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    # The records have old times, and other cases read them many minutes later.
    for f in admin.create_topics([NewTopic(name, partitions, 1, config={"retention.ms": "-1"})]).values():
        f.result(30)


@pytest.mark.case("produce: {client}")
@pytest.mark.writes_corpus
@pytest.mark.parametrize("client", MODULES)
def test_produce_python(context, client):
    with producing(context, client):
        module = module_of(client)
        context.version(f"{client} {module.version()}")
        create(context, topic(client), records.PARTITIONS)
        sent = sent_by(client)
        produce(module, context.bootstrap, topic(client), sent, IDEMPOTENT[client])
        difference = records.differences(sent, module.consume(context.bootstrap, topic(client)))
        assert not difference, difference


@pytest.mark.case("produce: java")
@pytest.mark.needs("java")
@pytest.mark.writes_corpus
def test_produce_java(context):
    with producing(context, "java"):
        context.version(f"kafka-clients {context.java('version')['version']}")
        create(context, topic("java"), records.PARTITIONS)
        sent = sent_by("java")
        for codec, part in records.slices():
            path = context.work / f"{codec}.bin"
            records.save(path, sent[part])
            properties = {"compression.type": codec, "linger.ms": 5, "enable.idempotence": codec != "zstd"}
            context.java("produce", bootstrap=context.bootstrap, topic=topic("java"), file=str(path), properties=properties)
        got = read_java(context, topic("java"), {})
        difference = records.differences(sent, got)
        assert not difference, difference


@pytest.mark.case("produce: kcat")
@pytest.mark.needs("kcat")
@pytest.mark.writes_corpus
def test_produce_kcat(context):
    with producing(context, "kcat"):
        context.version(kcat.version())
        create(context, topic("kcat"), records.PARTITIONS)
        kcat.produce(context.bootstrap, topic("kcat"), kcat.corpus(SEED["kcat"]))
        compare_kcat(context, "kcat")


def compare_kcat(context, client):
    sent = without_time(client, sent_by(client))
    form = kcat.FORMAT.replace("%T", "0") if client == "kcat" else kcat.FORMAT
    for p, rows in records.by_partition(sent).items():
        want = b"".join(kcat.shown(o, r) for o, r in enumerate(rows))
        got = kcat.consume(context.bootstrap, topic(client), p, form)
        if got != want:
            at = next((i for i, (a, b) in enumerate(zip(got, want, strict=False)) if a != b), min(len(got), len(want)))
            raise AssertionError(
                f"{topic(client)}-{p}: {len(got)} bytes instead of {len(want)}, they part at {at}: "
                f"{got[max(0, at - 60) : at + 60]!r} instead of {want[max(0, at - 60) : at + 60]!r}"
            )


def consume_with(context, corpora, read):
    for client in corpora:
        difference = records.differences(
            without_time(client, sent_by(client)), without_time(client, read(context, topic(client)))
        )
        assert not difference, f"{topic(client)}: {difference}"
    context.note(f"{len(corpora) * records.COUNT:,} records of {len(corpora)} clients")


@pytest.mark.case("consume: {client} reads every client's")
@pytest.mark.parametrize("client", MODULES)
def test_consume_python(context, client, corpora):
    consume_with(context, corpora, lambda _, name: module_of(client).consume(context.bootstrap, name))


@pytest.mark.case("consume: java reads every client's")
@pytest.mark.needs("java")
def test_consume_java(context, corpora):
    consume_with(context, corpora, lambda c, name: read_java(c, name, {}))


@pytest.mark.case("consume: java, read_committed and small fetches")
@pytest.mark.needs("java")
@pytest.mark.usefixtures("corpora")
def test_consume_java_small(context):
    small = {
        "isolation.level": "read_committed",
        "max.partition.fetch.bytes": 1000,
        "fetch.max.bytes": 3000,
        "max.poll.records": 100,
    }
    difference = records.differences(sent_by("java"), read_java(context, topic("java"), small))
    assert not difference, difference


@pytest.mark.case("consume: kcat reads every client's")
@pytest.mark.needs("kcat")
def test_consume_kcat(context, corpora):
    for client in corpora:
        compare_kcat(context, client)


@pytest.mark.case("large: records of a megabyte, in five codecs")
def test_large_records(context):
    """Random bytes do not compress: each batch is as large as its record, and larger than a fetch asks for."""
    import random

    from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
    from confluent_kafka.admin import AdminClient, NewTopic
    from kafka import KafkaConsumer
    from kafka import TopicPartition as KafkaPythonPartition

    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    topic = NewTopic("corpus-large", 1, 1, config={"max.message.bytes": "6000000"})
    admin.create_topics([topic])["corpus-large"].result(30)
    r = random.Random(9)
    sent = [r.randbytes(n) for n in (1_000_000, 5_000_000, 10, 3_000_000)]
    for codec in records.CODECS:
        p = Producer({"bootstrap.servers": context.bootstrap, "compression.type": codec, "message.max.bytes": 10_000_000})
        failed = []
        for value in sent:
            p.produce("corpus-large", value=value, on_delivery=lambda e, _: failed.append(e) if e else None)
        assert p.flush(60) == 0 and not failed, failed
    want = sent * len(records.CODECS)
    # At least one batch comes whatever the limits are: both clients ask for less than a record.
    c = Consumer(
        {
            "bootstrap.servers": context.bootstrap,
            "group.id": "large",
            "max.partition.fetch.bytes": 100_000,
            "fetch.max.bytes": 10_000_000,
            "enable.auto.commit": False,
        }
    )
    c.assign([TopicPartition("corpus-large", 0, OFFSET_BEGINNING)])
    got = [m.value() for m in c.consume(len(want), timeout=60)]
    c.close()
    assert got == want, "confluent-kafka"
    k = KafkaConsumer(
        bootstrap_servers=context.bootstrap,
        enable_auto_commit=False,
        max_partition_fetch_bytes=1000,
        fetch_max_bytes=2000,
    )
    k.assign([KafkaPythonPartition("corpus-large", 0)])
    k.seek_to_beginning()
    got = []
    while len(got) < len(want):
        got += [m.value for some in k.poll(10_000).values() for m in some]
    k.close()
    assert got == want, "kafka-python"


@pytest.mark.case("topics: one is deleted and made again under its producer")
def test_made_again(context):
    """New topic id, new log: a client goes on without a restart, and sees nothing of the old records."""
    from confluent_kafka import Consumer, Producer
    from confluent_kafka.admin import AdminClient, NewTopic

    name = "corpus-again"
    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    admin.create_topics([NewTopic(name, 1, 1)])[name].result(30)
    p = Producer({"bootstrap.servers": context.bootstrap, "topic.metadata.refresh.interval.ms": 500})
    for i in range(10):
        p.produce(name, value=b"old-%d" % i)
    assert p.flush(30) == 0
    admin.delete_topics([name])[name].result(30)
    assert name not in admin.list_topics(timeout=30).topics
    admin.create_topics([NewTopic(name, 1, 1)])[name].result(30)
    failed = []
    for i in range(10):
        p.produce(name, value=b"new-%d" % i, on_delivery=lambda e, _: failed.append(e) if e else None)
    assert p.flush(60) == 0 and not failed, failed
    c = Consumer({"bootstrap.servers": context.bootstrap, "group.id": "again", "auto.offset.reset": "earliest"})
    c.subscribe([name])
    got = [m.value() for m in c.consume(10, timeout=30)]
    c.close()
    assert got == [b"new-%d" % i for i in range(10)], got
