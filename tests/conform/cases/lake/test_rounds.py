"""When a topic's waiting records are committed."""

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.lake_cluster import world
from cases.support.lake_usage import PartitionFeed
from cases.support.published import metric
from cases.support.schemas import status
from cases.support.topics import alter, create, send


@pytest.mark.case("lake rounds: a quiet table commits seldom, but not a busy one, and its live table is fresh")
def test_rare_commits(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", ["lake.commit.interval.ms=100"]) as broker:
        create(broker.bootstrap, "t", 3)
        create(broker.bootstrap, "usual", 3)
        feed = PartitionFeed(broker, "t", 3)
        usual = PartitionFeed(broker, "usual", 3)
        feed.commit()

        alter(broker.bootstrap, "t", lake_commit_quiet_interval_ms="3600000")
        usual.commit()
        feed.send()
        for _ in range(3):
            usual.commit()
        assert status(broker, "t")["rows"] == 3
        assert engines.attached(broker.http).execute("SELECT count(*) FROM lake.lipno_live.t").fetchone() == (6,)

        feed.commit(padding=300_000)


@pytest.mark.case("lake rounds: a partition goes on when its log is trimmed past a range that fails")
def test_trimmed_failure(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", ["lake.commit.interval.ms=100"]) as broker:
        create(broker.bootstrap, "t", lake_bad_records="suspend", lake_value_format="json")
        send(broker.bootstrap, "t", [b"broken"])
        wait_for("the suspension", lambda: metric(broker, "lipno_lake_errors_total") > 0)
        send(broker.bootstrap, "t", [b'{"n": 1}'])

        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        for deleted in admin.delete_records([TopicPartition("t", 0, 1)]).values():
            deleted.result(30)
        wait_for(lambda: f"the row: {status(broker, 't')}", lambda: status(broker, "t")["rows"] == 1)


@pytest.mark.case("lake rounds: a busy partition of any broker ends the quiet interval of all")
def test_busy_elsewhere(context: Context) -> None:
    with world(context, "shared folder", own=["lake.commit.interval.ms=500"]) as (cluster, _):
        first = cluster.brokers[0]
        topic = NewTopic("t", 3, replica_assignment=[[1], [2], [3]])
        admin = AdminClient({"bootstrap.servers": first.bootstrap})
        admin.create_topics([topic])["t"].result(30)
        feed = PartitionFeed(first, "t", 3)
        feed.commit()
        alter(first.bootstrap, "t", lake_commit_quiet_interval_ms="3600000")
        feed.send()
        producer = Producer({"bootstrap.servers": first.bootstrap})

        def have_quiet_ones_rows() -> bool:
            producer.produce("t", b"x" * 300_000, partition=1)
            assert producer.flush(30) == 0
            offsets = first.lake_command("offsets", "t")["offsets"]
            return bool(offsets["0"] == offsets["2"] == 2)

        wait_for("the rows of the quiet partitions", have_quiet_ones_rows, 30)
