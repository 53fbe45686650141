"""A cluster's life with real clients: the first release's folder grows to three brokers, and three brokers are upgraded.

An upgrade begins with the last release's program, which OLDER_LIPNO names, or with today's, held back by `level.max`.
"""

import json
import os
from collections import Counter

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import compat, engines, programs
from cases.support import compat_world as world
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.drivers import CLIENTS, Driver
from cases.support.feed import Feed
from cases.support.matrix import PARTITIONS, create, numbered, say
from cases.support.progress import Progress, check_numbers
from cases.support.registry import of_confluent
from cases.support.schemas import avro, expect, framed, record, select, send_pairs, settled, types
from cases.support.topics import create as create_alone
from cases.support.topics import wait_for_lake

# A level before moves of replicas, closed topics, types and schemas.
HELD_BACK = "level.max=2"
# The highest level that the last release supports.
RELEASED_LEVEL = 9
DELETED_ROWS = 300


def in_transaction(broker: Broker, name: str) -> Producer:
    """A producer that has written its name to `pending`, and has not committed."""
    # It knows of one broker, and has to hear of the others before that one is gone.
    settings = {"topic.metadata.refresh.interval.ms": 100, "transaction.timeout.ms": 300_000}
    p = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": name, **settings})
    p.init_transactions(60)
    p.begin_transaction()
    p.produce("pending", name, partition=0)
    assert p.flush(60) == 0
    return p


@pytest.mark.case("compat: the data of a93799e grows to three brokers and outlasts the first")
@pytest.mark.needs(*compat.NEEDS)
@pytest.mark.limit(240)
def test_grows(context: Context) -> None:
    with compat.opened(context, "a93799e") as first:
        create_alone(first.bootstrap, "pending")
        kept, dropped = in_transaction(first, "committed"), in_transaction(first, "aborted")
        with Cluster(context.binary, context.work, compat.SETTINGS, first) as cluster:
            found = programs.replicas_of(cluster.bootstrap)
            assert found == {t: {3} for t in [*world.TOPICS, "pending", "__consumer_offsets", "__transaction_state"]}, found
            # Any broker's catalog has the tables.
            second = cluster.brokers[1]
            compat.check_tables(second)
            first.kill()
            wait_for("the others to lead", lambda: has_taken_over(cluster, second))
            compat.check_groups(second)
            compat.check_logs(second)
            assert compat.read(second, "pending", 1) == []
            kept.commit_transaction(60)
            dropped.abort_transaction(60)
            wait_for("the commit", lambda: [r.value for _, r in compat.read(second, "pending", 1)] == [b"committed"])
            first.start()
            cluster.wait_whole()
            compat.go_on(second)
            wait_for_lake(first.lake_command, "pending")
            verdict = first.lake_command("verify", "pending")
            assert verdict["ok"] and sum(p["rows"] for p in verdict["partitions"]) == 1, verdict


def has_taken_over(cluster: Cluster, witness: Broker) -> bool:
    status = cluster.status(witness)
    return status["brokers"][0]["leaders"] == 0 and status["partitions"]["offline"] == 0 and status["is_current"]


def fill_and_delete(cluster: Cluster, topic: str) -> None:
    """The deletion follows the last acknowledgement at once, so the table lacks rows then."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic(topic, PARTITIONS, 3, config={"lake.commit.interval.ms": "3600000"})])[topic].result(30)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for n in range(DELETED_ROWS):
        producer.produce(topic, b"%d" % n, partition=n % PARTITIONS)
    assert producer.flush(60) == 0
    admin.delete_topics([topic], operation_timeout=60)[topic].result(90)


def bring_back(cluster: Cluster, deleted: str) -> None:
    """A level rises with its first use, and a repair uses one that the last release lacks."""
    first = cluster.brokers[0]
    # At the earliest levels a table forgets its deleted topic's name.
    (table,) = (t["table"] for t in first.lake_command("status")["tables"] if t["table"].startswith(deleted))
    report = first.lake_command("repair", table, "--as", "back", "--yes")
    assert report["outcome"] == "done", report
    wait_for("a level above the release's", lambda: all(s["level"] > RELEASED_LEVEL for s in cluster.statuses()))

    values = [found.value for _, found in compat.read(first, "back", PARTITIONS)]
    assert Counter(values) == Counter(b"%d" % n for n in range(DELETED_ROWS)), values


def add_typed(cluster: Cluster, stage: int) -> None:
    """Values that early levels read by other rules, in each partition. The table takes them and equals its log."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for n in range(3 * PARTITIONS):
        amount = [str(n), f'"{n}"', str(10**20)][n // PARTITIONS]
        producer.produce("typed", f'{{"amount":{amount},"items":[{stage}],"new{stage}":0.5}}', partition=n % PARTITIONS)
    assert producer.flush(60) == 0
    wait_for_lake(cluster.brokers[0].lake_command, "typed")
    verdict = cluster.brokers[0].lake_command("verify", "typed")
    assert sum(p["rows"] for p in verdict["partitions"]) == 3 * PARTITIONS * (stage + 1), verdict


class AvroTopics:
    """Topics of a Confluent registry's users, who have it keep `_schemas` in this cluster."""

    FORMS = ("raw+typed", "typed")
    SCHEMA = record(n="long")

    def __init__(self, cluster: Cluster, is_held_back: bool) -> None:
        self.is_held_back = is_held_back
        self.cluster, self.count, self.topics = cluster, 0, [f"avro{n}" for n in range(len(self.FORMS))]
        new = [NewTopic(name, 1, 3, config={"lake.format": form}) for name, form in zip(self.topics, self.FORMS, strict=True)]
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        for done in admin.create_topics([*new, NewTopic("_schemas", 1, 3, config={"cleanup.policy": "compact"})]).values():
            done.result(30)
        versions = (of_confluent(f"{topic}-value", 1, 7, json.dumps(self.SCHEMA)) for topic in self.topics)
        send_pairs(cluster.bootstrap, "_schemas", [(json.dumps(k).encode(), json.dumps(v).encode()) for k, v in versions])

    def value(self, n: int) -> bytes:
        return framed(7, avro(self.SCHEMA, {"n": n}))

    def add(self, has_columns: bool) -> None:
        """One more record in each. All rows or none of them have the schema's column."""
        self.count, first = self.count + 1, self.cluster.brokers[0]
        for topic, form in zip(self.topics, self.FORMS, strict=True):
            send_pairs(self.cluster.bootstrap, topic, [(None, self.value(self.count - 1))])
            settled(first, topic)

            # `typed` keeps the bytes only in a table that began without the schema.
            has_bytes = form != "typed" or self.is_held_back
            expect(select(first, topic, "kafka_value"), [(self.value(n) if has_bytes else None,) for n in range(self.count)])
            found = {name: kind for name, kind in types(first, topic).items() if not (has_columns and name == "value_rest")}
            expect(found, {"n": "BIGINT"} if has_columns else {})
            if has_columns:
                expect(select(first, topic, "n"), [(n,) for n in range(self.count)])
            first.lake_command("verify", topic)


def upgrade(context: Context, cluster: Cluster, goes_on) -> None:
    """One broker after the other, as docs/operate/cluster.md says it. Until the last one, the level stays within what the
    older brokers support. A topic is deleted at each stage."""
    is_held_back = HELD_BACK in cluster.settings
    with_schemas = AvroTopics(cluster, is_held_back)
    for stage, broker in enumerate(cluster.brokers):
        fill_and_delete(cluster, f"brief{stage}")
        with_schemas.add(has_columns=not is_held_back)
        add_typed(cluster, stage)
        levels = [s["level"] for s in cluster.statuses()]
        assert max(levels) <= (2 if is_held_back else RELEASED_LEVEL), levels
        assert broker.stop() == 0
        goes_on()
        broker.binary, broker.settings = context.binary, [s for s in broker.settings if s != HELD_BACK]
        broker.start()
        cluster.wait_whole()
    wait_for("the new level", lambda: all(s["level"] > 2 for s in cluster.statuses()))
    fill_and_delete(cluster, "brief3")
    wait_for("the level of closed topics", lambda: all(s["level"] > 3 for s in cluster.statuses()))

    with_schemas.add(has_columns=True)
    add_typed(cluster, 3)
    cluster.brokers[0].lake_command("rebuild", "typed")
    total = engines.attached(cluster.brokers[0].http).execute("SELECT sum(amount) FROM lake.lipno_live.typed").fetchone()
    assert total == (4 * (sum(range(2 * PARTITIONS)) + PARTITIONS * 10**20),), total

    def left() -> list[int]:
        return [t["rows"] for t in cluster.brokers[0].lake_command("status")["tables"] if t["table"].startswith("brief")]

    wait_for(lambda: f"the deleted topics' rows: {left()}", lambda: left() == [DELETED_ROWS] * 4)
    bring_back(cluster, "brief0")
    cluster.binary, cluster.settings = context.binary, [s for s in cluster.settings if s != HELD_BACK]


@pytest.mark.case("cluster: a rolling upgrade under load, and replicas move afterwards")
@pytest.mark.needs("java")
@pytest.mark.limit(240)
@pytest.mark.full
def test_rolling_upgrade(context: Context) -> None:
    """librdkafka produces, and Java copies that in transactions."""
    older = os.environ.get("OLDER_LIPNO")
    settings = ["lake.commit.interval.ms=500", *([] if older else [HELD_BACK])]
    with Cluster(older or context.binary, context.work, settings) as cluster:
        own = Context({**context.values, "bootstrap": cluster.bootstrap})
        create(own, "source", "target", "typed", replicas=3)
        copying = {"topic": "source", "to": "target", "group": "copying", "id": "copying", "pause": 20}
        with (
            Driver(own, "confluent-kafka", "produce", topic="source") as producer,
            Driver(own, "java-4", "copy", options=CLIENTS["java-4"].copying, **copying) as copier,
            Driver(own, "confluent-kafka", "member", topic="target", group="readers") as reader,
        ):
            progress = Progress(reader, producer, copier)
            with Feed(lambda some: say(producer, [numbered(p, i) for i in some for p in range(PARTITIONS)]), 5, 0.05) as feed:

                def goes_on() -> None:
                    progress.reach(feed.count + 10)

                goes_on()
                upgrade(context, cluster, goes_on)
                cluster.add()
                shares = cluster.command("rebalance")["brokers"]
                assert all(share["replicas"] > 0 for share in shares) and len(shares) == 4, shares
                goes_on()
            progress.reach(feed.count)
            producer.leave()
            copier.leave()
        for topic in ("source", "target"):
            check_numbers(cluster, topic, feed.count)
            wait_for_lake(cluster.brokers[0].lake_command, topic)
            verdict = cluster.brokers[0].lake_command("verify", topic)
            assert verdict["ok"] and sum(p["rows"] for p in verdict["partitions"]) == feed.count * PARTITIONS, verdict
    context.note(f"from {older or HELD_BACK}, {feed.count * PARTITIONS:,} records")
