"""What the scenarios of client libraries are made of."""

import time
from typing import Self

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from cases.support import groups, programs, records
from cases.support.broker import Broker, wait_for
from cases.support.clients import confluent
from cases.support.context import Context
from cases.support.drivers import CLIENTS, Driver, run

PARTITIONS = records.PARTITIONS
# A broker that was killed says that it cut off what was not whole.
AFTER_A_KILL = "torn bytes"


def create(context, *topics, replicas=1):
    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    for f in admin.create_topics([NewTopic(t, PARTITIONS, replicas) for t in topics]).values():
        f.result(30)


def corpus(context, name):
    """Records that the library can express, and (codec, records) of its codecs."""
    c = CLIENTS[name]
    count = records.COUNT if context.full else 500
    rows = records.corpus(7, c.both_null, c.null_header_values, count)
    return rows, [(codec, rows[part]) for codec, part in records.slices(count, c.codecs)]


def same(name, sent, got):
    if not CLIENTS[name].headers_in_order:
        sent, got = ([r._replace(headers=tuple(sorted(r.headers, key=lambda h: h[0]))) for r in rows] for rows in (sent, got))
    difference = records.differences(sent, got)
    assert not difference, difference


def read(events):
    return [records.from_json(e) for e in events if e["event"] == "record"]


def consume(context, name):
    """All codecs, and of transactions only what was committed."""
    topic = f"client-consume-{name}"
    create(context, topic)
    sent, batches = corpus(context, name)
    for codec, rows in batches:
        sender = confluent.Sender(context.bootstrap, codec, idempotent=True)
        sender.send(topic, rows)
        sender.close()
    p = Producer({"bootstrap.servers": context.bootstrap, "transactional.id": topic})
    p.init_transactions(30)
    for value, end in ((b"aborted", p.abort_transaction), (b"committed", p.commit_transaction)):
        p.begin_transaction()
        for partition in range(PARTITIONS):
            p.produce(topic, value, b"", partition, timestamp=records.BASE_TIMESTAMP)
        p.flush(30)
        end(30)
    last = [records.Record(q, records.BASE_TIMESTAMP, b"", b"committed", ()) for q in range(PARTITIONS)]
    got = run(context, name, "consume", topic=topic, partitions=PARTITIONS, count=len(sent) + len(last))
    same(name, sent + last, read(got))


def seek(context, name):
    """Record i has the time i: offset i / 3 in partition i % 3."""
    topic, n, at = f"client-seek-{name}", 300, 100
    create(context, topic)
    base = records.BASE_TIMESTAMP
    rows = [records.Record(i % PARTITIONS, base + i, b"", b"%d" % i, ()) for i in range(n)]
    sender = confluent.Sender(context.bootstrap, CLIENTS[name].codecs[-1], idempotent=True)
    sender.send(topic, rows)
    got = run(context, name, "consume", topic=topic, partitions=PARTITIONS, count=n - at, time=base + at)
    start = next(e for e in got if e["event"] == "start")["offsets"]
    first = {str(r.partition): int(r.value) // PARTITIONS for r in reversed(rows[at : at + PARTITIONS])}
    assert start == first, (start, first)
    same(name, rows[at:], read(got))


class OwnBroker:
    """A broker to be killed, with a context that names it."""

    def __init__(self, context, *topics, settings=()):
        self.broker = Broker(context.binary, context.work / "broker", settings)
        self.context = Context({**context.values, "bootstrap": self.broker.bootstrap})
        self.context.versions = context.versions
        if topics:
            create(self.context, *topics)
        self.ask_anew()

    def __enter__(self) -> Self:
        return self

    def ask_anew(self):
        self.admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})

    def restart(self):
        self.broker.kill()
        # Long enough for every client to find nobody there.
        time.sleep(0.5)
        self.broker.start()
        # A librdkafka that lost its only broker forgets all leaders for a moment, and this call is not tried again.
        self.ask_anew()

    def ends(self, topic):
        """How much a topic's partitions have, committed or not."""
        asked = {TopicPartition(topic, p): OffsetSpec.latest() for p in range(PARTITIONS)}
        return sum(f.result(30).offset for f in self.admin.list_offsets(asked).values())

    def grows(self, topic, by=100):
        """Waits until a topic has grown, so that what comes next finds its writer at work."""
        wanted = self.ends(topic) + by
        wait_for(lambda: f"{topic} to grow to {wanted}: {self.ends(topic)}", lambda: self.ends(topic) >= wanted)

    def numbers(self, topic):
        """partition -> the numbers that its committed records have."""
        out = {p: [] for p in range(PARTITIONS)}
        for key, value in programs.read(self.broker.bootstrap, topic, PARTITIONS):
            out[int(key)].append(int(value))
        return out

    def __exit__(self, kind, *_):
        code = self.broker.stop()
        bad = [line for line in self.broker.complaints() if AFTER_A_KILL not in line]
        assert kind or (code == 0 and not bad), (code, bad[:5])


def numbered(partition, n):
    return records.Record(partition, records.BASE_TIMESTAMP, b"%d" % partition, b"%d" % n, ())


def say(driver, rows):
    driver.say(codec="none", records=[records.to_json(r) for r in rows])


def in_order(rows, ends):
    """Each partition has 0, 1, 2... up to its end, once."""
    for p, got in rows.items():
        if got != list(range(ends[p])):
            at = next((i for i, n in enumerate(got) if i != n), len(got))
            twice = groups.repeats(got)
            raise AssertionError(f"partition {p}: {len(got)} of {ends[p]}, from {at} on {got[at:][:10]}, twice: {twice}")


class Copying:
    """A copying driver, and who starts it anew when its library gives up, as the libraries' documentation wants it."""

    def __init__(self, own, name, options, pause):
        self.own, self.name, self.options, self.pause = own, name, options, pause
        self.driver = None
        self.gave_up = []
        self.begin()

    def begin(self):
        arguments = {"topic": "source", "to": "target", "group": "copying", "id": "copying", "pause": self.pause}
        self.driver = Driver(self.own.context, self.name, "copy", options=self.options, **arguments)

    def watch(self):
        code = self.driver.process.poll()
        if code is not None:
            said = self.driver.errors.read_text(errors="replace").splitlines()[-1:]
            self.gave_up.append(f"exit {code}: {said}")
            assert len(self.gave_up) <= 5, f"it gives up again and again: {self.gave_up}"
            self.begin()

    def until(self, what, condition):
        def watched():
            self.watch()
            return condition()

        wait_for(what, watched)
