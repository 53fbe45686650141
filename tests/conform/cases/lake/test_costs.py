"""What quiet topics cost in a bucket, counted by a proxy before it, and that the savings change no rows."""

import gzip
import json
import random
from collections import Counter
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from pyiceberg.table import StaticTable

from cases.support import engines, s3
from cases.support.broker import Broker, wait_for
from cases.support.clients import confluent
from cases.support.clock import clock_of
from cases.support.cold import COLD, QUICK, restore, wait_released
from cases.support.context import Context
from cases.support.lake_cluster import wait_for_writers
from cases.support.lake_usage import (
    CountingProxy,
    JobUsage,
    PartitionFeed,
    SeenRequest,
    compressed_table,
    counted_minio,
    replay_of_shared_files,
)
from cases.support.published import metric
from cases.support.schemas import status
from cases.support.topics import alter, create, wait_for_lake
from cases.support.trickle import TopicGroup, brokers_of, create_group

NO_UPKEEP = "lake.upkeep.interval.ms=3600000"
ROUNDS = 4


@pytest.fixture
def store(context: Context) -> Iterator[CountingProxy]:
    with counted_minio(context.values["minio"], context.work, 0) as counting:
        yield counting


def requests_of_commit(store: CountingProxy, feed: PartitionFeed) -> list[SeenRequest]:
    """Those for the table's objects, up to its hint. Meanwhile nobody asks for the status, which reads the metadata."""
    seen: list[SeenRequest] = []

    def has_hint() -> bool:
        seen.extend(request for request in store.take() if f"lipno/{feed.topic}/" in request.path)
        return any(request.kind == "put" and request.path.endswith("version-hint.text") for request in seen)

    store.take()
    feed.send()
    wait_for(lambda: f"the hint after {seen}", has_hint)
    return seen


@pytest.mark.case("lake costs: the requests of a small commit to a cold topic, brokers: {count}")
@pytest.mark.needs("minio")
@pytest.mark.parametrize("count", [1, 3])
def test_small_commit(context: Context, store: CountingProxy, count: int) -> None:
    context.allow_lost_connections()
    with brokers_of(context.binary, context.work, count, [*store.settings, "lake.commit.interval.ms=1500", NO_UPKEEP]) as brokers:
        wait_for_writers(brokers[0], list(range(1, count + 1)))
        create_group(brokers, TopicGroup("t", 1, 6, 0, {"remote.storage.enable": "true"}))
        feed = PartitionFeed(brokers[0], "t0", 6)

        # The first ones also create the table, and read its hint.
        rounds = [requests_of_commit(store, feed) for _ in range(1 + ROUNDS)][2:]
        feed.commit()

        # On a busy machine a round may fall apart into two commits, but what creeps in is in all of them.
        counts = [Counter(request.kind for request in seen) for seen in rounds]
        assert {"put": 6, "get": 1} in counts, rounds
        assert status(brokers[0], "t0")["files"] < feed.rows / 2
        assert sum(used["put"] for used in JobUsage.of(brokers).jobs.values()) >= 6 * ROUNDS

        rows = engines.attached(brokers[0].http, s3.secret_of(brokers[0])).execute("SELECT n FROM lake.lipno.t0 ORDER BY n")
        assert [n for (n,) in rows.fetchall()] == list(range(feed.rows))
        assert brokers[0].lake_command("verify", "t0")["ok"]


@pytest.mark.case("lake costs: a replay fetches shared files once")
@pytest.mark.needs("minio")
def test_replay(context: Context, store: CountingProxy) -> None:
    found = replay_of_shared_files(context.binary, context.work / "broker", store, partitions=16, commits=4)
    assert found.fetched_bytes <= 1.5 * found.table_bytes, found


def expect_all_records(broker: Broker, feed: PartitionFeed) -> None:
    assert broker.lake_command("verify", "t")["ok"]
    numbers = [json.loads(record.value)["n"] for record in confluent.consume(broker.bootstrap, "t", feed.partitions)]
    assert sorted(numbers) == list(range(feed.rows))


def begin_merging_own_files(broker: Broker, planted: str = "") -> PartitionFeed:
    """Makes a cold table of 21 files, in which a partition's own alternate with shared ones. Then merges begin."""
    # A sealed segment is committed at once, which would make one more file.
    create(broker.bootstrap, "t", 16, **COLD | {"segment_ms": "3600000", "local_retention_ms": "3600000"})
    feed = PartitionFeed(broker, "t", 16)
    # The shared files are of a larger size class, and too few for a merge. So only the small files of partition 0 are merged.
    for _ in range(7):
        # No commit begins until all partitions have their record, so that these make one file.
        alter(broker.bootstrap, "t", lake_commit_interval_ms="3600000")
        feed.send(1, 25_000)
        alter(broker.bootstrap, "t", lake_commit_interval_ms="100")
        wait_for("the commit", lambda: status(broker, "t")["rows"] == feed.rows)
        feed.commit(only=[0])
        feed.commit(only=[0])

    alter(broker.bootstrap, "t", segment_ms="500", **COLD)
    wait_released(broker, "t", feed.rows)
    assert status(broker, "t")["files"] == 21

    assert broker.stop() == 0
    broker.settings.remove(NO_UPKEEP)
    broker.env = {"CRASH_TEST_WRONG": planted}
    broker.start()
    return feed


def wait_merged(broker: Broker) -> None:
    wait_for("the merges", lambda: status(broker, "t")["files"] <= 10 or broker.complaints())


@pytest.mark.case("lake costs: a partition's own files between shared ones are merged, and consumers get all records")
def test_own_files_between_shared_ones(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, NO_UPKEEP]) as broker:
        feed = begin_merging_own_files(broker)
        wait_merged(broker)
        assert not broker.complaints()
        expect_all_records(broker, feed)


@pytest.mark.case("lake costs: a cold table refuses a merged file that claims the offsets of others")
def test_wider_file_is_refused(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, NO_UPKEEP]) as broker:
        feed = begin_merging_own_files(broker, "MergeAcrossSharedFiles")
        wait_for("the refusal", lambda: "cover offsets that the replaced ones did not" in broker.log_text())
        expect_all_records(broker, feed)


@pytest.mark.case("lake costs: verify finds a merged file that claims the offsets of others")
def test_wider_file_is_found(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, NO_UPKEEP]) as broker:
        begin_merging_own_files(broker, "WiderFileCommitted")
        wait_merged(broker)
        assert not broker.lake_command("verify", "t", code=1)["ok"]


@pytest.mark.case("lake random: partitions are quiet, busy and idle beside merges")
@pytest.mark.full
@pytest.mark.limit(600)
def test_random_activity(context: Context) -> None:
    chance = random.Random(context.seed(3))
    with Broker(context.binary, context.work / "broker", QUICK) as broker:
        create(broker.bootstrap, "t", 12, **COLD)
        feed = PartitionFeed(broker, "t", 12)
        # Each pattern lasts until its files are merged.
        for _ in range(10):
            lone = [chance.randrange(12)]
            several = chance.sample(range(12), chance.choice([2, 8, 12]))
            lone_padding = chance.choice([0, 0, 20_000, 300_000])
            padding = chance.choice([0, 40_000, 150_000])
            for _ in range(15):
                feed.commit(chance.randint(1, 2), padding, several)
                feed.commit(chance.randint(1, 2), lone_padding, lone)

        wait_released(broker, "t", feed.rows)
        assert not broker.complaints()
        expect_all_records(broker, feed)


@pytest.mark.case("lake costs: a search by time opens few of the shared files")
@pytest.mark.release
@pytest.mark.needs("minio")
def test_search_by_time(context: Context, store: CountingProxy) -> None:
    with Broker(context.binary, context.work / "broker", [*store.settings, *QUICK, NO_UPKEEP]) as broker:
        create(broker.bootstrap, "t", 4, **COLD)
        feed = PartitionFeed(broker, "t", 4)
        for _ in range(30):
            feed.commit()
        wait_released(broker, "t", feed.rows)
        times = [record.timestamp for record in confluent.consume(broker.bootstrap, "t", 1)]

        for offset in (0, 17, 29):
            assert broker.stop() == 0
            broker.start()
            store.take()
            consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g"})
            (found,) = consumer.offsets_for_times([TopicPartition("t", 0, times[offset])], 30)
            consumer.close()
            opened = {request.path for request in store.take() if request.path.endswith(".parquet")}
            assert found.offset == offset and len(opened) <= 8, (offset, found, opened)


@pytest.mark.case("lake costs: a search by time is exact after a clock was far ahead")
@pytest.mark.needs("cc")
def test_search_after_wrong_clock(context: Context) -> None:
    ahead = {"LD_PRELOAD": clock_of(context), "RING_CLOCK_SECONDS": "3000"}
    with Broker(context.binary, context.work / "broker", [*QUICK, NO_UPKEEP, "lake.cold.read.always=true"], ahead) as broker:
        create(broker.bootstrap, "t", 2, **COLD, lake_commit_interval_ms=1_000)
        producer = Producer({"bootstrap.servers": broker.bootstrap})

        def commit(*partitions: int) -> None:
            for partition in partitions:
                producer.produce("t", b"{}", partition=partition)
            assert producer.flush(60) == 0
            wait_for_lake(broker.lake_command, "t")

        # The shared file has partition 0's first record, later times than its second, and higher offsets of partition 1.
        commit(0, *[1] * 10)
        context.allow_lost_connections()
        assert broker.stop() == 0
        broker.env = {}
        broker.start()
        commit(0)

        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g"})
        assert consumer.offsets_for_times([TopicPartition("t", 0, 1)], 30)[0].offset == 0
        consumer.close()


@pytest.mark.case("lake costs: DuckDB, PyIceberg, a restart and a restore read compressed metadata")
@pytest.mark.release
@pytest.mark.needs("minio")
def test_compressed_metadata(context: Context, store: CountingProxy) -> None:
    with Broker(context.binary, context.work / "broker", [*store.settings, *QUICK, NO_UPKEEP]) as broker:
        feed = compressed_table(broker, **COLD)

        def check() -> None:
            table = engines.catalog(broker.http, **s3.own_of(broker)).load_table("lipno.t")
            assert table.metadata_location.endswith(".gz.metadata.json")
            by_file = StaticTable.from_metadata(table.metadata_location, s3.of_reader(store.port))
            assert sorted(by_file.scan().to_arrow()["n"].to_pylist()) == list(range(feed.rows))

            duckdb = engines.attached(broker.http, s3.secret_of(broker))
            for relation in ("lake.lipno.t", "lake.lipno_live.t", f"iceberg_scan('{table.location()}')"):
                count = f"SELECT count(DISTINCT n) FROM {relation}"
                wait_for(relation, lambda count=count: duckdb.execute(count).fetchone() == (feed.rows,))
            assert broker.lake_command("verify", "t")["ok"]

        check()
        wait_released(broker, "t", feed.rows)
        broker.kill()
        restore(broker)
        broker.start()
        feed.commit()
        check()
        assert [json.loads(record.value)["n"] for record in confluent.consume(broker.bootstrap, "t", 1)][:3] == [0, 1, 2]
        assert metric(broker, "lipno_cold_read_bytes_total") > 0

        # Without its property, the table is like one of an earlier release.
        assert broker.stop() == 0
        bucket = s3.client(store.port, s3.READER)
        for key in (key for key in s3.keys(store.port) if key.endswith(".gz.metadata.json")):
            metadata = json.loads(gzip.decompress(bucket.get_object(Bucket=s3.BUCKET, Key=key)["Body"].read()))
            del metadata["properties"]["lipno.metadata.may-compress"]
            bucket.put_object(Bucket=s3.BUCKET, Key=key, Body=gzip.compress(json.dumps(metadata).encode()))
        broker.start()
        feed.commit()
        assert ".gz." not in status(broker, "t")["metadata"]
