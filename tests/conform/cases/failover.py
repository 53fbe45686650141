"""Every client library on three brokers while each is killed in turn: the last columns of docs/use/clients.md.

A driver ends at an error that its library cannot retry, and that fails the case. Each must make progress while the broker is
away, so leaders and coordinators have to move.
"""

import contextlib

from confluent_kafka import Producer

from . import groups, programs
from .broker import wait_for
from .case import Context, case
from .clients import kcat
from .cluster import Cluster
from .drivers import CLIENTS, Driver
from .feed import Feed
from .matrix import PARTITIONS, create, in_order, numbered, say

# The others run with --full.
IN_THE_GATE = ("java-4", "confluent-kafka")
SETTINGS = ["lake.mode=off", "group.consumer.min.heartbeat.interval.ms=500", "group.consumer.heartbeat.interval.ms=500"]


@contextlib.contextmanager
def cluster_with(context, *topics):
    """A cluster that has these topics on all brokers, and a context that names it."""
    with Cluster(context.binary, context.work, SETTINGS) as cluster:
        own = Context({**context.values, "bootstrap": cluster.bootstrap})
        own.versions = context.versions
        create(own, *topics, replicas=3)
        yield cluster, own


class Progress:
    """How far a member has read in each partition, while drivers must stay alive."""

    def __init__(self, member, *others):
        self.member, self.drivers = member, (member, *others)

    def counts(self):
        for d in self.drivers:
            assert d.process.poll() is None, f"{d.shown} gave up: {d.errors.read_text(errors='replace')[-2000:]}"
        got = groups.consumed([self.member])
        return [len(set(got[p])) for p in range(PARTITIONS)]

    def reach(self, wanted):
        wait_for(lambda: f"{wanted} records of each partition: {self.counts()}", lambda: min(self.counts()) >= wanted)


def check_numbers(cluster, topic, n):
    rows = {p: [] for p in range(PARTITIONS)}
    for key, value in programs.read(cluster.bootstrap, topic, PARTITIONS):
        rows[int(key)].append(int(value))
    in_order(rows, dict.fromkeys(rows, n))


def through_kills(cluster, progress, send):
    """Feeds numbers while each broker is away; how many there were."""
    feed = Feed(send, each=1, pause=0.1)
    try:
        progress.reach(5)
        # Only what is fed after the kill proves that the others took over.
        cluster.each_away(lambda: progress.reach(feed.count + 5))
    finally:
        n = feed.stop()
    progress.reach(n)
    return n


def produce_and_consume(context, name, options=None):
    """An idempotent producer and a member of a group, both of this library."""
    with (
        cluster_with(context, "numbers") as (cluster, own),
        Driver(own, name, "produce", topic="numbers") as producer,
        Driver(own, name, "member", topic="numbers", group="readers", options=options or {}) as member,
    ):
        progress = Progress(member, producer)
        n = through_kills(
            cluster, progress, lambda some: say(producer, [numbered(p, i) for i in some for p in range(PARTITIONS)])
        )
        producer.leave()
        member.leave()
        check_numbers(cluster, "numbers", n)


def copy(context, name):
    """A topic is copied in transactions, offsets within."""
    arguments = {"topic": "source", "to": "target", "group": "copying", "id": "copying", "pause": 20}
    with (
        cluster_with(context, "source", "target") as (cluster, own),
        Driver(own, name, "copy", options=CLIENTS[name].copying, **arguments) as copier,
        # librdkafka reads only what is committed.
        Driver(own, "confluent-kafka", "member", topic="target", group="readers") as reader,
    ):
        p = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})

        def send(some):
            for i in some:
                for partition in range(PARTITIONS):
                    p.produce("source", b"%d" % i, b"%d" % partition, partition)
            p.poll(0)

        n = through_kills(cluster, Progress(reader, copier), send)
        copier.leave()
        check_numbers(cluster, "target", n)


SCENARIOS = {"failover": produce_and_consume, "exactly once through failovers": copy}

for _name, _client in CLIENTS.items():
    for _what, _run in SCENARIOS.items():
        case(f"client: {_name}: {_what}", needs=_client.needs, full=_name not in IN_THE_GATE, limit=180)(
            lambda context, n=_name, r=_run: r(context, n)
        )


@case("groups: the consumer protocol through failovers", limit=180)
def consumer_protocol(context):
    produce_and_consume(context, "confluent-kafka", groups.CONSUMER)


@case("client: kcat: failover", needs=["kcat"], full=True, limit=180)
def kcat_goes_on(context: Context) -> None:
    """kcat reads its input in blocks, so it runs once for each broker that is away."""
    with cluster_with(context, "numbers") as (cluster, _):
        sent: list[bytes] = []

        def write_and_read() -> None:
            sent.append(b"%d\n" % len(sent))
            for partition in range(PARTITIONS):
                where = ("-b", cluster.bootstrap, "-t", "numbers", "-p", str(partition))
                kcat.run("-P", "-E", "-X", "enable.idempotence=true", *where, stdin=sent[-1], quiet=False)
                assert kcat.run("-C", "-E", "-e", "-q", *where, quiet=False) == b"".join(sent)

        cluster.each_away(write_and_read)
