"""Every client library through the same scenarios: `client: NAME: SCENARIO`, the cells of docs/use/clients.md.

The drivers (drivers.py) do what a scenario asks of them; what came of it is judged here, by the newest librdkafka. What
kills a broker has one of its own.
"""

import time
from typing import Self

from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from . import groups, programs, records
from .broker import Broker, wait_for
from .case import Context, case
from .clients import confluent, kcat
from .drivers import CLIENTS, Driver, run
from .feed import Feed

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


def produce(context, name):
    topic = f"client-produce-{name}"
    create(context, topic)
    sent, batches = corpus(context, name)
    with Driver(context, name, "produce", topic=topic) as d:
        for codec, rows in batches:
            d.say(codec=codec, records=[records.to_json(r) for r in rows])
        d.leave(60)
        assert not d.complaints(), d.complaints()[:10]
    same(name, sent, confluent.consume(context.bootstrap, topic))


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


def resume(context, name):
    """A member goes on where another client's commits stand, within each partition, and the next one where it stopped."""
    with groups.Group(context, name, f"resume-{name}") as g:
        g.produce(50)
        at = {p: 7 * p for p in range(groups.PARTITIONS)}
        wanted = [TopicPartition(g.topic, p, offset) for p, offset in at.items()]
        g.admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(g.name, wanted)])[g.name].result(30)
        for stop in (50, 80):
            m = g.start()

            def done():
                got = groups.consumed([m])
                return {p: sorted(o) for p, o in got.items()} == {p: list(range(at[p], stop)) for p in at}

            wait_for(lambda: f"offsets {at} to {stop}: {groups.consumed([m])}", done)
            m.leave()
            assert done(), groups.consumed([m])
            assert g.committed() == dict.fromkeys(at, stop), g.committed()
            at = dict.fromkeys(at, stop)
            g.produce(30)
        g.check_quiet()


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


def idempotent(context, name):
    """A producer whose broker is killed while it sends; then it is killed, and a second one goes on behind it."""
    with OwnBroker(context, "numbers") as own, Driver(own.context, name, "produce", topic="numbers") as first:
        feed = Feed(lambda some: say(first, [numbered(p, n) for n in some for p in range(PARTITIONS)]))
        for _ in range(5 if context.full else 1):
            own.grows("numbers")
            own.restart()
        own.grows("numbers")
        first.crash()
        feed.stop()
        acknowledged = sum(e["count"] for e in first.of("sent")) // PARTITIONS
        # What the broker had from the dead producer is in the log by then.
        time.sleep(1)
        there = own.numbers("numbers")
        in_order(there, {p: len(n) for p, n in there.items()})
        assert all(len(n) >= acknowledged for n in there.values()), (acknowledged, {p: len(n) for p, n in there.items()})
        n = feed.count + 100
        with Driver(own.context, name, "produce", topic="numbers") as second:
            say(second, [numbered(p, i) for p in there for i in range(len(there[p]), n)])
            second.leave()
        in_order(own.numbers("numbers"), dict.fromkeys(there, n))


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


def copy(context, name, options=None, kills=1, pause=20):
    """A topic is copied in transactions, offsets within, while the broker and the copying program are killed."""
    with OwnBroker(context, "source", "target") as own:
        p = Producer({"bootstrap.servers": own.broker.bootstrap, "enable.idempotence": True})

        def send(some):
            for n in some:
                for partition in range(PARTITIONS):
                    p.produce("source", b"%d" % n, b"%d" % partition, partition)
            p.poll(0)

        feed = Feed(send, each=2)
        copying = Copying(own, name, CLIENTS[name].copying if options is None else options, pause)

        def grows():
            wanted = own.ends("target") + 100
            copying.until(lambda: f"the target to grow to {wanted}: {own.ends('target')}", lambda: own.ends("target") >= wanted)

        try:
            for _ in range(4 if context.full else kills):
                grows()
                own.restart()
                grows()
                copying.driver.crash()
                copying.begin()
            grows()
            n = feed.stop()
            assert p.flush(60) == 0
            in_order(own.numbers("source"), dict.fromkeys(range(PARTITIONS), n))

            def lengths():
                return {q: len(rows) for q, rows in own.numbers("target").items()}

            copying.until(lambda: f"{n} of each partition: {lengths()}", lambda: all(m >= n for m in lengths().values()))
            copying.driver.leave()
        finally:
            copying.driver.end()
        in_order(own.numbers("target"), dict.fromkeys(range(PARTITIONS), n))
        if copying.gave_up:
            context.note(f"started anew {len(copying.gave_up)} times: {copying.gave_up[0][:150]}")


def admin(context, name):
    """Each step's answer, as the library gives it."""
    topic, filled, group = f"client-admin-{name}", f"client-filled-{name}", f"client-group-{name}"
    create(context, filled)
    sender = confluent.Sender(context.bootstrap, "none", idempotent=True)
    sender.send(filled, [numbered(0, n) for n in range(10)])
    wanted = ConsumerGroupTopicPartitions(group, [TopicPartition(filled, 0, 1)])
    reference = AdminClient({"bootstrap.servers": context.bootstrap})
    reference.alter_consumer_group_offsets([wanted])[group].result(30)
    said = {e.pop("event"): e for e in run(context, name, "admin", topic=topic, filled=filled)}
    hour, two = "3600000", "7200000"
    assert said["created"] == {"partitions": 2, "retention": hour}, said
    assert said["grown"] == {"partitions": 4, "retention": hour}, said
    assert said["altered"] == {"partitions": 4, "retention": two}, said
    assert group in said["groups"]["groups"], said
    assert "admin" in CLIENTS[name].lacks or said["cut"] == {"first": 5}, said
    assert topic not in said["deleted"]["topics"] and filled in said["deleted"]["topics"], said


SCENARIOS = {
    "produce": produce,
    "consume": consume,
    "a group of three": lambda context, name: groups.come_and_go(name)(context),
    "commit and resume": resume,
    "seek by time": seek,
    "idempotent through kills": idempotent,
    "exactly once through kills": copy,
    "admin": admin,
}

# What `check` leaves to --full: the other scenarios have most of it.
ONLY_FULL = ("commit and resume", "idempotent through kills")
# The next two cases are gaps of the libraries, which take a minute to show.
APART = ("kafka-python", "exactly once through kills")

for _name, _client in CLIENTS.items():
    for _what, _run in SCENARIOS.items():
        if (_name, _what) != APART:
            case(f"client: {_name}: {_what}", needs=_client.needs, full=_what in ONLY_FULL)(
                lambda context, n=_name, r=_run: r(context, n)
            )


@case("client: kafka-python: exactly once through kills", full=True)
def copy_kafka_python(context):
    # It hangs if the broker goes between two requests of a transaction: with longer pauses one of four kills hits that.
    copy(context, "kafka-python", kills=4, pause=100)


@case("client: confluent-kafka: exactly once through kills, with its defaults", full=True)
def copy_with_defaults(context):
    copy(context, "confluent-kafka", options={})


@case("client: kcat: seek by time", needs=["kcat"])
def seek_kcat(context):
    topic, n, at = "client-seek-kcat", 300, 100
    create(context, topic)
    sender = confluent.Sender(context.bootstrap, "lz4", idempotent=True)
    sender.send(topic, [numbered(0, i)._replace(timestamp=records.BASE_TIMESTAMP + i) for i in range(n)])
    start = f"s@{records.BASE_TIMESTAMP + at}"
    got = kcat.run("-C", "-q", "-e", "-b", context.bootstrap, "-t", topic, "-p", "0", "-o", start, "-f", "%s\n")
    assert [int(line) for line in got.split()] == list(range(at, n)), got[:100]
