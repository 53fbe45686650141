"""A compacted topic as its clients see it: the newest record of each key, at its old offset, and no client stalls where
everything is gone.

What compaction removes is covered by empty batches. The last record is in the newest segment, which is never compacted:
who has read it has passed everything else.
"""

import asyncio

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import Broker, wait_for
from cases.support.clients import kcat
from cases.support.corpora import read_java

TOPIC = "compacted"
KEYS = 40
COUNT = 40_000
END = b"the end"


def sent():
    """Offset -> key and value: few keys, now and then one that never comes again, and some that are deleted."""
    out = []
    for n in range(COUNT):
        key = b"once-%d" % n if n % 997 == 0 else b"key-%d" % (n % KEYS)
        out.append((key, b"%08d" % n + b"x" * 100))
    out += [(b"key-%d" % n, None) for n in range(3)]
    # Enough to close the segment that has the last of them.
    out += [(b"filler", b"y" * 1000) for _ in range(1500)]
    return [*out, (b"end", END)]


def read_confluent(context):
    c = Consumer({"bootstrap.servers": context.bootstrap, "group.id": "compacted", "enable.auto.commit": False})
    c.assign([TopicPartition(TOPIC, 0, 0)])
    out = []
    while not out or out[-1][2] != END:
        for m in c.consume(1000, timeout=0.2):
            assert not m.error(), m.error()
            out.append((m.offset(), m.key(), m.value()))
    c.close()
    return out


def read_kafka_python(context):
    import kafka

    c = kafka.KafkaConsumer(bootstrap_servers=context.bootstrap, enable_auto_commit=False)
    tp = kafka.TopicPartition(TOPIC, 0)
    c.assign([tp])
    c.seek_to_beginning(tp)
    out = []
    for m in c:
        out.append((m.offset, m.key, m.value))
        if m.value == END:
            break
    c.close()
    return out


def read_aiokafka(context):
    import aiokafka

    async def go():
        c = aiokafka.AIOKafkaConsumer(bootstrap_servers=context.bootstrap)
        await c.start()
        tp = aiokafka.TopicPartition(TOPIC, 0)
        c.assign([tp])
        await c.seek_to_beginning(tp)
        out = []
        while not out or out[-1][2] != END:
            m = await c.getone()
            out.append((m.offset, m.key, m.value))
        await c.stop()
        return out

    return asyncio.run(go())


def read_kcat(context):
    lines = kcat.run(
        "-b", context.bootstrap, "-C", "-t", TOPIC, "-p", "0", "-o", "beginning", "-e", "-f", "%o %k %S %s\n", quiet=False
    )
    rows = [line.split(b" ", 3) for line in lines.splitlines()]
    return [(int(o), k, None if size == b"-1" else v) for o, k, size, v in rows]


@pytest.mark.case("compaction: the newest of each key, read by every client")
@pytest.mark.needs("java", "kcat")
def test_newest_of_each_key(context):
    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    config = {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"}
    admin.create_topics([NewTopic(TOPIC, 1, 1, config=config)])[TOPIC].result(30)
    all_sent = sent()
    p = Producer({"bootstrap.servers": context.bootstrap, "enable.idempotence": True, "batch.num.messages": 50})
    for key, value in all_sent:
        while True:
            try:
                p.produce(TOPIC, key=key, value=value, partition=0)
                break
            except BufferError:
                p.poll(0.1)
    assert p.flush(60) == 0
    newest = {key: offset for offset, (key, _) in enumerate(all_sent)}

    def compacted():
        got = read_confluent(context)
        return len(got) < 3_000 and got

    got = wait_for("a compacted log", compacted)
    assert all(all_sent[offset] == (key, value) for offset, key, value in got), "a record changed or moved"
    missing = {k for k, offset in newest.items() if all_sent[offset][1] is not None} - {k for _, k, _ in got}
    assert not missing, missing
    last = {key: offset for offset, key, _ in got}
    stale = {k: o for k, o in last.items() if o != newest[k]}
    assert not stale, stale
    for read in (read_kafka_python, read_aiokafka, read_kcat):
        seen = read(context)
        assert set(seen) <= set(got) and {k for _, k, _ in seen} == set(last), read.__name__
    seen = [(r.key, r.value) for r in read_java(context, TOPIC, {})]
    assert {k for k, _ in seen} == set(last), "java"
    # A record without a key could never go.
    errors = []
    p = Producer({"bootstrap.servers": context.bootstrap})
    p.produce(TOPIC, value=b"no key", on_delivery=lambda e, _: errors.append(e))
    p.flush(30)
    assert errors[0].name() == "INVALID_RECORD", errors
    try:
        for f in admin.delete_records([TopicPartition(TOPIC, 0, 5)]).values():
            f.result(30)
        raise AssertionError("records of a compacted topic were deleted")
    except KafkaException as e:
        assert e.args[0].name() == "POLICY_VIOLATION", e


def codecs_of(path):
    """The codecs of the batches in a segment."""
    raw, at, out = path.read_bytes(), 0, set()
    while length := int.from_bytes(raw[at + 8 : at + 12], "big"):
        out.add(int.from_bytes(raw[at + 21 : at + 23], "big") & 7)
        at += 12 + length
    return sorted(out)


@pytest.mark.case("produce: the broker's time, codec and bound on old records")
def test_stored_forms(context):
    import time

    from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME

    with Broker(context.binary, context.work / "broker", ["lake.mode=off"]) as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        configs = {
            "forms.stamped": {"message.timestamp.type": "LogAppendTime"},
            "forms.packed": {"compression.type": "gzip", "compression.gzip.level": "9"},
            "forms.plain": {"compression.type": "uncompressed"},
            "forms.young": {"message.timestamp.before.max.ms": "3600000"},
        }
        for name, config in configs.items():
            admin.create_topics([NewTopic(name, 1, 1, config=config)])[name].result(30)
        before = int(time.time() * 1000)
        told = []
        for codec in ("none", "lz4", "zstd"):
            p = Producer({"bootstrap.servers": broker.bootstrap, "compression.type": codec, "enable.idempotence": True})
            for name in configs:
                for n in range(100):
                    # Long ago: all but the one that minds take it.
                    p.produce(
                        name,
                        key=b"k%d" % n,
                        value=b"v" * 200,
                        timestamp=1_000_000_000_000,
                        on_delivery=lambda e, m: told.append((m.topic(), e and e.name())),
                    )
            assert p.flush(60) == 0
        # Of a batch with several bad records librdkafka tells no more than that, with any broker.
        refusals = {("forms.young", "INVALID_TIMESTAMP"), ("forms.young", "INVALID_RECORD")}
        refused = {t for t in told if t[1]}
        assert refused and refused <= refusals and ("forms.young", None) not in told, set(told)
        told.clear()
        p = Producer({"bootstrap.servers": broker.bootstrap})
        p.produce("forms.young", b"v", timestamp=1_000_000_000_000, on_delivery=lambda e, _: told.append(e and e.name()))
        assert p.flush(60) == 0 and told == ["INVALID_TIMESTAMP"], told
        for name in ("forms.stamped", "forms.packed", "forms.plain"):
            c = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "forms", "enable.auto.commit": False})
            c.assign([TopicPartition(name, 0, 0)])
            got = []
            while len(got) < 300:
                got += c.consume(300, timeout=0.5)
            assert [m.key() for m in got] == [b"k%d" % n for n in range(100)] * 3 and not any(m.error() for m in got), name
            kind, stamp = got[0].timestamp()
            if name == "forms.stamped":
                assert kind == TIMESTAMP_LOG_APPEND_TIME and before <= stamp <= time.time() * 1000, (kind, stamp)
                found = c.offsets_for_times([TopicPartition(name, 0, before)], timeout=30)
                assert found[0].offset == 0, found
            else:
                assert stamp == 1_000_000_000_000, stamp
            c.close()
        codecs = sorted(c for c in map(codecs_of, broker.data.glob("logs/*-0/*.log")) if c)
        # The producer's own, gzip alone, none at all; and the group's topic is not there.
        assert codecs == [[0], [0, 3, 4], [1]], codecs
