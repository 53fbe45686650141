"""Every client library through the same scenarios: `client: NAME: SCENARIO`, the cells of docs/use/clients.md.

The drivers (drivers.py) do what a scenario asks of them; what came of it is judged here, by the newest librdkafka. What
kills a broker has one of its own.
"""

import time
from collections.abc import Callable

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cases.support import groups, records
from cases.support.broker import wait_for
from cases.support.clients import confluent, kcat
from cases.support.context import Context
from cases.support.drivers import CLIENTS, Driver, run
from cases.support.feed import Feed
from cases.support.matrix import PARTITIONS, Copying, OwnBroker, consume, corpus, create, in_order, numbered, same, say, seek
from cases.support.variants import of_client

pytestmark = pytest.mark.cold_reads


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


SCENARIOS: dict[str, Callable[[Context, str], None]] = {
    "produce": produce,
    "consume": consume,
    "a group of three": groups.come_and_go,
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


def is_full(name: str, what: str) -> bool:
    """In the gate, only the newer version of a library goes through the slow scenarios."""
    is_older = name in ("java-3.9", "librdkafka-2.0.2")
    return what in ONLY_FULL or (is_older and what in ("a group of three", "exactly once through kills"))


@pytest.mark.case("client: {name}: {what}")
@pytest.mark.parametrize(
    ("name", "what"),
    [of_client(name, what, full=is_full(name, what)) for name in CLIENTS for what in SCENARIOS if (name, what) != APART],
)
def test_scenario(context: Context, name: str, what: str) -> None:
    SCENARIOS[what](context, name)


@pytest.mark.case("client: kafka-python: exactly once through kills")
@pytest.mark.full
def test_copy_kafka_python(context):
    # It hangs if the broker goes between two requests of a transaction: with longer pauses one of four kills hits that.
    copy(context, "kafka-python", kills=4, pause=100)


@pytest.mark.case("client: confluent-kafka: exactly once through kills, with its defaults")
@pytest.mark.full
def test_copy_with_defaults(context):
    copy(context, "confluent-kafka", options={})


@pytest.mark.case("client: kcat: seek by time")
@pytest.mark.needs("kcat")
def test_seek_kcat(context):
    topic, n, at = "client-seek-kcat", 300, 100
    create(context, topic)
    sender = confluent.Sender(context.bootstrap, "lz4", idempotent=True)
    sender.send(topic, [numbered(0, i)._replace(timestamp=records.BASE_TIMESTAMP + i) for i in range(n)])
    start = f"s@{records.BASE_TIMESTAMP + at}"
    got = kcat.run("-C", "-q", "-e", "-b", context.bootstrap, "-t", topic, "-p", "0", "-o", start, "-f", "%s\n")
    assert [int(line) for line in got.split()] == list(range(at, n)), got[:100]
