"""The lake of three brokers: each dies at every named step, under load; no row is lost or twice.

`LAKE_KILLS` sets how many deaths at a step each campaign has. Without it, each step has one; with --full there are 500.
The campaign on S3 uses MinIO if it is installed, because it is slow with moto.
"""

import contextlib
import json
import os
import random
import time
from collections import Counter

import pytest
from confluent_kafka import ElectionType, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import clouds, s3, stores
from cases.support.broker import Broker, wait_for
from cases.support.context import Context, logger
from cases.support.lake_cluster import wait_for_writers, world
from cases.support.lake_faults import PAD, PARTITIONS, STEPS, TOPIC, Load, check, in_duckdb

WIDENED = 20
# Deaths in one cluster. Each commit and each `verify` costs more as the table grows, so one long round would take hours.
ROUND = 6 * len(STEPS)
KILLS = int(os.environ.get("LAKE_KILLS", "0"))


def widened(n):
    """The name and value of a field that has whole numbers first, and later fractions in one partition."""
    return f"w{n // 6_000 % WIDENED}", n + 0.5 if n % 6_000 > 3_000 and n % PARTITIONS == n // 6_000 % PARTITIONS else n


def value_of(n):
    name, value = widened(n)
    return json.dumps({"n": n, name: value, "pad": PAD})


def die_at(broker, order, admin):
    """Restarts the broker with the order to die at a step, and gives it its partitions back until it has."""
    broker.kill()
    broker.crash_at = order
    broker.start()
    broker.crash_at = None
    until = time.monotonic() + 150
    while broker.process.poll() is None:
        assert time.monotonic() < until, f"the broker never came to {order}"
        partitions = [TopicPartition(TOPIC, p) for p in range(PARTITIONS)]
        # It is not in sync yet, or has just died.
        with contextlib.suppress(KafkaException, TimeoutError):
            admin.elect_leaders(ElectionType.PREFERRED, partitions).result(2)
        time.sleep(0.2)
    assert broker.process.returncode == -9, f"it ended with {broker.process.returncode}"
    broker.process.stdout.close()


def goes_on(broker):
    """The table gets all that is written from now on, while a broker is dead."""

    def offsets():
        return broker.lake_command("offsets", TOPIC)["offsets"]

    wait_for("the first rows", lambda: broker.lake_command("status", TOPIC)["tables"][0]["rows"] > 0)
    before = offsets()
    wait_for(
        lambda: f"more rows of each partition than {before}: {broker.lake_command('status', TOPIC)}",
        lambda: sum(to > before.get(p, 0) for p, to in offsets().items()) == PARTITIONS,
    )


def check_columns(broker, sent, cloud):
    """Each typed column has every value, whichever broker widened it."""
    wanted: Counter[str] = Counter()
    for name, value in map(widened, range(sent)):
        wanted[name] += value
    (found,) = in_duckdb(broker, f"SELECT {', '.join(f'sum({name})' for name in wanted)} FROM lake.lipno.{TOPIC}", cloud)
    assert list(found) == list(wanted.values()), (found, wanted)


def one_round(context, on, replicas, kills, r):
    """So many deaths in a new cluster; the rows of its table."""
    stand_in = clouds.started(context, on) if on in clouds.CLOUDS else contextlib.nullcontext()
    with stand_in as cloud, world(context, cloud or on, context.values["minio"]) as (cluster, _):
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "logger": logger("librdkafka")})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, replicas)])[TOPIC].result(30)
        load = Load(cluster.bootstrap, 400, value_of)
        try:
            for n in range(kills):
                step, (victim, other) = STEPS[n % len(STEPS)], (cluster.brokers[(n + i) % 3] for i in (0, 1))
                if on == "private folder" and step != "local-release":
                    victim = cluster.brokers[0]
                die_at(victim, f"{step}:{r.randrange(1, 4)}", admin)
                # Otherwise it is back before anybody has noticed.
                if on != "private folder" and n % 2 == 0:
                    goes_on(other)
                victim.start()
                cluster.wait_whole()
                if n % len(STEPS) == len(STEPS) // 2:
                    assert other.lake_command("verify", TOPIC)["ok"]
        except BaseException:
            load.stopping.set()
            raise
        acked = load.stop()
        rows = check(cluster.brokers[0], acked, cloud)
        check_columns(cluster.brokers[0], load.sent, cloud)
        for broker in cluster.brokers[1:]:
            assert broker.lake_command("verify", TOPIC)["ok"]
        return rows


def campaign(context, on, replicas):
    kills, r = KILLS or (500 if context.full else len(STEPS)), random.Random(context.seed(7))
    rows = sum(one_round(context, on, replicas, min(ROUND, kills - done), r) for done in range(0, kills, ROUND))
    context.note(f"{kills} kills at steps, {rows:,} rows")


campaign_limit = pytest.mark.limit(300 + 30 * KILLS, full=300 + 30 * (KILLS or 500))


# With two replicas, each broker lacks a partition: `verify` reads that one from another broker.
@pytest.mark.case("lake cluster: killed at every named step, shared folder")
@pytest.mark.soak
@campaign_limit
def test_kills_on_shared_folder(context):
    campaign(context, "shared folder", 2)


@pytest.mark.case("lake cluster: killed at every named step, private folder")
@pytest.mark.soak
@campaign_limit
def test_kills_on_private_folder(context):
    campaign(context, "private folder", 3)


@pytest.mark.case("lake cluster: killed at every named step, S3")
@pytest.mark.soak
@campaign_limit
def test_kills_on_s3(context):
    campaign(context, "S3", 3)


@pytest.mark.case("lake cluster: killed at every named step, {on}")
@pytest.mark.parametrize("on", clouds.variants(pytest.mark.soak))
@campaign_limit
def test_kills_on_cloud(context: Context, on: str) -> None:
    campaign(context, on, 3)


@stores.case(
    "lake cluster: a broker whose store only looks like the cluster's writes nothing and says so", pytest.mark.full, s3_needs=()
)
def test_look_alike(context: Context, on: str, cloud: clouds.CloudStore | None) -> None:
    with world(context, cloud or on) as (cluster, moto), contextlib.ExitStack() as stack:
        original = cloud or stores.S3Store(moto)
        copy = stack.enter_context(clouds.started(context, on)) if cloud else stores.S3Store(s3.Moto())
        stack.callback(copy.stop)
        claim = "cluster/lipno/_lipno-cluster.json"
        copy.write(claim, original.read(claim))
        third: Broker = cluster.brokers[2]
        right = third.settings
        third.stop()
        third.settings = [*right, *copy.access()]
        third.start()
        why = wait_for("the reason", lambda: third.lake_command("status")["store_error"])
        assert "broker 3 writes no tables" in why and "a file that it has just written" in why, why
        wait_for_writers(third, [1, 2])
        third.stop()
        assert {k for k in copy.names() if "_lipno-" not in k} == set()
        third.settings = right
        third.start()
        wait_for_writers(third, [1, 2, 3])
