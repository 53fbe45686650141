"""kill -9 on both sides of a mirror, under a producer of transactions and under Kafka Streams."""

import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from cases.commands.program import Lipno
from cases.mirrors import mirroring, sources
from cases.mirrors.mirroring import QUICK, Proxy, ends, seen
from cases.support import cold, programs, schemas
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.feed import Feed
from cases.support.programs import Program, Tail
from cases.support.tools import has
from cases.support.topics import create, send, wait_for_lake

WORDS = ["lake", "log", "river", "table", "segment"]


def keep_writing(bootstrap: str, is_over: threading.Event) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "writer", "log_level": 0, "linger.ms": 1})
    producer.init_transactions(60)

    for turn in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count()):
        mirroring.transaction(producer, "orders", [b"%d of %d" % (n, turn) for n in range(20)], commits=turn % 4 != 0)
        time.sleep(0.02)


def follow_through_kills(
    context: Context, source: str, cluster: Cluster, victims: Sequence[Broker | Program], wait_source: Callable[[], None]
) -> None:
    chance = random.Random(context.seed(1))
    is_over = threading.Event()
    writer = Background(lambda: keep_writing(source, is_over))
    wait_for("the first records", lambda: sum(ends(source, "orders")) > 200)
    Lipno.at(context, cluster.brokers[1])("mirror", "add", "m", "--from", source)

    for victim in victims:
        time.sleep(chance.random())
        victim.kill()
        time.sleep(chance.random())
        victim.start()
        cluster.wait_whole()
        wait_source()

    is_over.set()
    writer.join()
    lipno = Lipno.at(context, cluster.brokers[2])
    lipno("mirror", "promote", "m", "orders")
    wanted = seen(source, "orders")
    assert seen(cluster.bootstrap, "orders") == wanted
    has(lipno("mirror", "verify", "m"), f"orders: {len(wanted)} records are the same")

    send(cluster.bootstrap, "orders", [b"written here"])
    wait_for_lake(cluster.brokers[0].lake_command, "orders")
    assert schemas.status(cluster.brokers[0], "orders")["rows"] == len(wanted) + 1
    context.note(f"{len(victims)} kills, {len(wanted):,} records")


@pytest.mark.case("mirrors: kills of three brokers and of their cold source")
@pytest.mark.limit(240, full=3600)
def test_cold_source(context: Context) -> None:
    context.allow_lost_connections()
    source = Broker(context.binary, context.work / "source", [*QUICK, *cold.QUICK, "transaction.state.log.num.partitions=1"])

    with source, Cluster(context.binary, context.work, QUICK) as cluster:
        create(source.bootstrap, "orders", 3, **cold.COLD)
        everybody = [*cluster.brokers, source]
        victims = random.Random(context.seed(1)).choices(everybody, k=200) if context.full else everybody
        follow_through_kills(context, source.bootstrap, cluster, victims, lambda: None)


@pytest.mark.case("mirrors: three brokers follow three of Kafka 4.4 while each is killed")
@pytest.mark.needs("java")
@pytest.mark.limit(600)
@pytest.mark.full
def test_three_kafkas(context: Context) -> None:
    context.allow_lost_connections()

    with sources.three_kafkas(context) as source, Cluster(context.binary, context.work, QUICK) as cluster:
        programs.create(AdminClient({"bootstrap.servers": source.bootstrap}), "orders", 6, 3)
        victims: list[Broker | Program] = [*source.brokers, *cluster.brokers, *source.brokers]
        follow_through_kills(context, source.bootstrap, cluster, victims, source.wait_whole)


def restart(broker: Broker) -> None:
    broker.kill()
    broker.start()


def count_words(context: Context, bootstrap: str, said: Counter[str], meanwhile: Callable[[], object]) -> None:
    """Runs the job under load, and kills it in the midst of its work."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    tail = Tail(bootstrap, "counts", 3)

    def say(numbers: range) -> None:
        for number in numbers:
            line = [WORDS[number * step % len(WORDS)] for step in range(1, 4)]
            said.update(line)
            producer.produce("lines", key=str(number), value=" ".join(line))
        producer.poll(0)

    def goes_on() -> None:
        wanted = Counter({word: said[word] + 10 for word in WORDS})
        wait_for(lambda: f"the counts {wanted}: {tail.keys}", lambda: tail.counts() >= wanted, 90)

    job = Program(context, "WordCount", bootstrap, "words", "lines", "counts", context.work / "state")
    with job, Feed(say, each=2, pause=0.05):
        goes_on()
        meanwhile()
        goes_on()
        job.kill()
    assert producer.flush(60) == 0


def move(context: Context, source: str, target: Broker, said: Counter[str], *flags: str) -> None:
    """The target is killed during the copy, during the promotion, and after it."""

    def begin_copy() -> None:
        Lipno.at(context, target)("mirror", "add", "move", "--from", source, *flags)
        time.sleep(1)
        restart(target)

    count_words(context, source, said, begin_copy)

    interrupted = Lipno.at(context, target).start("mirror", "promote", "move", "--all")
    time.sleep(2)
    restart(target)
    interrupted.communicate(timeout=100)

    has(Lipno.at(context, target)("mirror", "promote", "move", "--all"), "words-counts-changelog")
    restart(target)
    Lipno.at(context, target)("mirror", "remove", "move", "--yes")


@pytest.mark.case("mirrors: Kafka Streams counts exactly once while it moves from Kafka to two Lipnos and back")
@pytest.mark.needs("java")
@pytest.mark.limit(600)
@pytest.mark.full
def test_streams(context: Context) -> None:
    context.allow_lost_connections()
    said: Counter[str] = Counter()

    with Broker(context.binary, context.work / "a", QUICK) as first, Broker(context.binary, context.work / "b", QUICK) as second:
        with sources.kafka_behind(context, Proxy()) as source:
            create(source, "lines", 3)
            create(source, "counts", 3)
            move(context, source, first, said)
        move(context, first.bootstrap, second, said)
        move(context, second.bootstrap, first, said, "--adopt")

        tail = Tail(first.bootstrap, "counts", 3)
        with Program(context, "WordCount", first.bootstrap, "words", "lines", "counts", context.work / "state"):
            wait_for(lambda: f"the counts {said}: {tail.keys}", lambda: tail.counts() >= said, 90)

        results = programs.read(first.bootstrap, "counts", 3)
        for word in WORDS:
            assert [int(count) for key, count in results if key == word.encode()] == list(range(1, said[word] + 1)), word
    context.note(f"{said.total():,} words")
