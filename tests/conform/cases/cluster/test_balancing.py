"""A cluster that balances itself under load: a fourth broker is filled, and a dead broker's replicas are made again."""

import random
import re
import time
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from cases.support import figures, programs
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.feed import Feed
from cases.support.matrix import PARTITIONS, create, numbered, say
from cases.support.measuring import latencies, p99
from cases.support.progress import Progress, check_numbers
from cases.support.variants import of_client

# All brokers are on one disk, which other programs may have filled.
SETTINGS = ["lake.mode=off", "cluster.rebalance.patience.ms=4000", "cluster.rebalance.full.percent=100"]
# The partitions of `sized` have so many values each.
SIZES = [1 + index * 37 % 100 for index in range(40)]
VALUE = random.Random(1).randbytes(20_000)


def fill(cluster: Cluster, times: int = 1) -> None:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic("sized", len(SIZES), 3)])["sized"].result(30)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for partition, size in enumerate(SIZES):
        for _ in range(size * times):
            producer.produce("sized", VALUE, b"%d" % partition, partition)
    assert producer.flush(120) == 0


def set_for_all(cluster: Cluster, name: str, value: str) -> None:
    """By Kafka's API, for each broker, because librdkafka cannot name the default of all."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for number in range(1, len(cluster.brokers) + 1):
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("broker", str(number), incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result(30)


def holders(broker: Broker) -> list[list[int]]:
    """The replicas of each partition of `sized`, as a Kafka client is told them."""
    topic = AdminClient({"bootstrap.servers": broker.bootstrap}).list_topics("sized", timeout=30).topics["sized"]
    return [partition.replicas for _, partition in sorted(topic.partitions.items())]


def shares(cluster: Cluster) -> list[float]:
    """What each broker has of `sized`, over its share."""
    all_holders = holders(cluster.brokers[0])
    share = 3 * sum(SIZES) / len(cluster.brokers)
    held = (sum(size for size, ids in zip(SIZES, all_holders, strict=True) if number in ids) for number in range(1, 5))
    return [round(size / share, 2) for size in held]


def is_even(cluster: Cluster) -> bool:
    is_at_rest = all(len(ids) == 3 for ids in holders(cluster.brokers[0]))
    return is_at_rest and all(0.85 <= share <= 1.15 for share in shares(cluster))


class Copy(NamedTuple):
    partition: int
    why: str


def copies(cluster: Cluster) -> list[Copy]:
    """Of `sized`. They are taken from the logs, because a controller's own list ends with its term."""
    logs = "".join(broker.log_text() for broker in cluster.brokers)
    found = re.findall(r"balancer: a replica of sized-(\d+) moves from broker \d to \d, because (.*)", logs)
    return [Copy(int(partition), why) for partition, why in found]


def stop_balancing(cluster: Cluster) -> None:
    set_for_all(cluster, "cluster.rebalance", "off")
    wait_for("the moves to end", lambda: all(len(ids) == 3 for ids in holders(cluster.brokers[0])))
    cluster.wait_whole()


def check_sized(broker: Broker) -> None:
    found = [int(key) for key, value in programs.read(broker.bootstrap, "sized", len(SIZES)) if value == VALUE]
    assert [found.count(partition) for partition in range(len(SIZES))] == SIZES


def copied_over_least(cluster: Cluster) -> float:
    """No byte can reach the new broker without being copied once."""
    copied = sum(SIZES[move.partition] for move in copies(cluster))
    return copied / sum(size for size, ids in zip(SIZES, holders(cluster.brokers[0]), strict=True) if 4 in ids)


@pytest.mark.case("balancing: a fourth broker gets its share by itself, under the load of {client}")
@pytest.mark.parametrize(
    "client", [of_client("confluent-kafka"), of_client("java-4", full=True), of_client("franz-go", full=True)]
)
@pytest.mark.limit(240)
def test_fourth_broker(context: Context, client: str) -> None:
    with Cluster(context.binary, context.work, SETTINGS) as cluster:
        own = Context({**context.values, "bootstrap": cluster.bootstrap})
        fill(cluster)
        create(own, "live", replicas=3)
        with (
            Driver(own, client, "produce", topic="live") as producer,
            Driver(own, client, "member", topic="live", group="readers") as reader,
        ):
            progress = Progress(reader, producer)
            with Feed(lambda some: say(producer, [numbered(p, i) for i in some for p in range(PARTITIONS)]), 5, 0.1) as feed:
                progress.reach(10)
                cluster.add()
                wait_for(lambda: f"even shares: {shares(cluster)}, {cluster.command('balance')}", lambda: is_even(cluster), 120)
            progress.reach(feed.count)
            producer.leave()

        assert cluster.command("balance")["mode"] == "all"
        stop_balancing(cluster)
        check_numbers(cluster, "live", feed.count)
        check_sized(cluster.brokers[3])
        moves = copies(cluster)
        assert all("of its share" in move.why for move in moves), moves

        assert 0 < copied_over_least(cluster) <= 1.5, moves


@pytest.mark.case("balancing: figures of a fourth broker that is filled")
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.limit(900)
def test_figures(context: Context, folder: str) -> None:
    with Cluster(figures.program(context), Path(folder), SETTINGS) as cluster:
        fill(cluster, 20)
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic("hot", 1, 3)])["hot"].result(30)
        # The first pass lets the disk calm down.
        at_rest = [p99(latencies(cluster.bootstrap, 15)) for _ in range(2)][-1]

        def wait_even() -> None:
            # Seldom, because each look costs the brokers and the producer's process time.
            while not is_even(cluster):
                time.sleep(1)

        cluster.add()
        wait_for("the first move", lambda: copies(cluster))
        filling = Background(wait_even)
        beside = p99(latencies(cluster.bootstrap, 600, filling.outcome.done))
        filling.join()
        stop_balancing(cluster)

        figures.note(
            context,
            "a fourth broker gets its share of 800 MB in three copies",
            ("bytes copied, over the least possible", 100 * copied_over_least(cluster), "%"),
            ("a producer's p99 before", at_rest, "ms"),
            ("its p99 meanwhile", beside, "ms"),
        )


@pytest.mark.case("balancing: a dead broker's replicas are made again, once balancing is on")
@pytest.mark.release
@pytest.mark.limit(240)
def test_dead_broker(context: Context) -> None:
    with Cluster(context.binary, context.work, [*SETTINGS, "cluster.rebalance=off", "cluster.rebalance.dead.ms=3000"]) as cluster:
        fill(cluster)
        cluster.add()
        cluster.wait_whole()
        first = cluster.brokers[0]
        assert cluster.command("balance")["mode"] == "off"

        set_for_all(cluster, "cluster.rebalance", "all")
        cluster.brokers[2].kill()
        wait_for(
            lambda: f"no replica on broker 3: {holders(first)}", lambda: all(set(ids) == {1, 2, 4} for ids in holders(first)), 120
        )
        assert any("broker 3 has been away" in move.why for move in copies(cluster)), copies(cluster)
        check_sized(cluster.brokers[3])

        cluster.brokers[2].start()
        wait_for("the returned broker to be filled", lambda: any(3 in ids for ids in holders(first)))
        stop_balancing(cluster)
