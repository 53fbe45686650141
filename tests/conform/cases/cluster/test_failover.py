"""Every client library on three brokers while each is killed in turn: the last columns of docs/use/clients.md.

A driver ends at an error that its library cannot retry, and that fails the case. Each must make progress while the broker is
away, so leaders and coordinators have to move.
"""

import contextlib

import pytest
from confluent_kafka import Producer

from cases.support import groups
from cases.support.clients import kcat
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.drivers import CLIENTS, Driver
from cases.support.feed import Feed
from cases.support.matrix import PARTITIONS, create, numbered, say
from cases.support.progress import Progress, check_numbers
from cases.support.variants import of_client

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


@pytest.mark.case("client: {name}: {what}")
@pytest.mark.limit(180)
@pytest.mark.parametrize("what", SCENARIOS)
@pytest.mark.parametrize("name", [of_client(name, full=name not in IN_THE_GATE) for name in CLIENTS])
def test_scenario(context: Context, name: str, what: str) -> None:
    SCENARIOS[what](context, name)


@pytest.mark.case("groups: the consumer protocol through failovers")
@pytest.mark.limit(180)
def test_consumer_protocol(context):
    produce_and_consume(context, "confluent-kafka", groups.CONSUMER)


@pytest.mark.case("client: kcat: failover")
@pytest.mark.needs("kcat")
@pytest.mark.limit(180)
@pytest.mark.full
def test_kcat_goes_on(context: Context) -> None:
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
