"""Records that only the lake has outlast an upgrade from a real release, and the loss of all but a copy of the bucket."""

import json
import os
import shutil
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.careless.lakes import BucketLake, Buckets, CloudLake
from cases.cold.replays import Replays, counts, replay, value_of
from cases.support import compat, s3, stores
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, QUICK, cold, restore, wait_released
from cases.support.context import Context
from cases.support.lake_cluster import wait_for_writers
from cases.support.lake_faults import PARTITIONS, TOPIC, Load, check
from cases.support.schemas import expect, settled, status

FLIGHTS = 336_776
SECRET = {"LIPNO_CLUSTER_SECRET": "the secret of this cluster"}


def create_cold(cluster: Cluster, topic: str) -> None:
    wait_for_writers(cluster.brokers[0], [1, 2, 3])
    configs = {key.replace("_", "."): value for key, value in COLD.items()}
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic(topic, PARTITIONS, 3, config=configs)])[topic].result(60)


def wait_for_releases(broker: Broker, load: Load) -> None:
    """Returns when more is released than was sent so far."""
    wanted = load.sent + 500
    wait_for(lambda: f"a release: {status(broker, TOPIC)}", lambda: cold(broker, TOPIC).get("cold_offsets", 0) > wanted, 120)


@pytest.mark.case("cold: an older cluster with released records is upgraded under load")
@pytest.mark.needs("minio", "OLDER_LIPNO")
@pytest.mark.limit(300)
@pytest.mark.full
def test_upgraded(context: Context) -> None:
    """`OLDER_LIPNO` names the program of b4b8c98a or a later release."""
    context.allow_lost_connections()
    context.allow_warning("REQTMOUT|GETPID|METADATA", "brokers are stopped on purpose")
    older = os.environ["OLDER_LIPNO"].split(os.pathsep)[-1]
    # Both programs merge files and remove unused ones meanwhile.
    upkeep = ["lake.upkeep.interval.ms=2000", "lake.orphan.age.ms=2000", "lake.snapshot.retention.ms=1000"]

    with s3.minio(context) as minio:
        settings = [*QUICK, *upkeep, "lake.commit.interval.ms=1000", *BucketLake(Buckets(minio), "upgraded").settings]
        with Cluster(older, context.work, settings, envs=[SECRET] * 3) as cluster:
            first = cluster.brokers[0]
            create_cold(cluster, TOPIC)
            load = Load(cluster.bootstrap, 300, value_of)
            replays = Replays(cluster.bootstrap, load)
            try:
                wait_for_releases(first, load)
                for broker in cluster.brokers:
                    assert broker.stop() == 0
                    broker.binary = context.binary
                    broker.start()
                    cluster.wait_whole()
                    wait_for_releases(first, load)
            finally:
                replays.stopping.set()
                acked = load.stop()

            replays.join()
            assert replays.count and not replays.failure, replays.failure
            wait_released(first, TOPIC, len(acked))
            replay(cluster.bootstrap, counts(acked), 120)
            check(first, acked)

        # The saves of both programs are one line.
        restore(first)
        first.start()
        with first:
            replay(first.bootstrap, counts(acked), 120)
    context.note(f"{len(acked):,} records, {replays.count + 2} replays")


def send_flights(bootstrap: str) -> list[tuple[int, int, bytes, bytes]]:
    """Returns partition, offset, key and value of each, in the order in which readers give them."""
    from flights.data import flights

    sent = []
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "queue.buffering.max.messages": FLIGHTS})
    for place, (_, carrier, value) in enumerate(flights(1)):
        offset, partition = divmod(place, PARTITIONS)
        producer.produce("flights", value, carrier, partition)
        sent.append((partition, offset, carrier.encode(), value))

    assert producer.flush(300) == 0
    return sorted(sent)


@stores.case("cold: the flights come back from a copy of the bucket", pytest.mark.full)
@pytest.mark.limit(400)
@pytest.mark.full
def test_flights_from_copy(context: Context, store: stores.Store, folder: str) -> None:
    original = CloudLake(store, "original")
    settings = ["lake.commit.interval.ms=2000", "log.retention.check.interval.ms=500"]
    with Cluster(context.binary, Path(folder), [*settings, *original.settings], envs=[SECRET] * 3) as cluster:
        first = cluster.brokers[0]
        create_cold(cluster, "flights")
        sent = send_flights(cluster.bootstrap)
        expect(len(sent), FLIGHTS)
        wait_for("the rows", lambda: status(first, "flights")["rows"] == len(sent), 300)
        settled(first, "flights")
        wait_released(first, "flights", len(sent))

    copy = CloudLake(store, "copy")
    original.copy_to(copy, original.keys())
    original.remove(original.keys())
    store.drop(original.name)
    for broker in cluster.brokers[1:]:
        shutil.rmtree(broker.data)

    first.settings = ["peer.listener=127.0.0.1:0", *settings, *copy.settings]
    first.log = context.work / "restored.log"
    report = restore(first, "--from", copy.url)
    expect([topic["lost_offsets"] for topic in report["topics"] if topic["name"] == "flights"], [0])

    first.start()
    with first:
        consumed = compat.read(first, "flights", PARTITIONS)
        assert [(r.partition, offset, r.key, r.value) for offset, r in consumed] == sent

        rows = "SELECT kafka_partition, kafka_offset, kafka_key, kafka_value FROM lake.lipno.flights ORDER BY 1, 2"
        assert store.in_duckdb(first.http, rows) == sent
        miles = sum(json.loads(value)["distance"] for *_, value in sent)
        expect(store.in_duckdb(first.http, "SELECT sum(distance) FROM lake.lipno.flights"), [(miles,)])
    context.note(f"{len(sent):,} flights")
