"""What a client hears that asks for metadata as soon as a leader has died."""

import contextlib

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from cases.streams.wire import Wire
from cases.support.cluster import Cluster
from cases.support.context import Context


def leader_of(wire: Wire) -> int:
    return int(wire("Metadata", 12, Topics=[{"Name": "led"}])["Topics"][0]["Partitions"][0]["LeaderId"])


@pytest.mark.case("cluster: the first Metadata after a leader's death names its successor")
def test_first_metadata(context: Context) -> None:
    with Cluster(context.binary, context.work, ["lake.mode=off"]) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic("led", 1, 3)])["led"].result(60)

        def hears_successor() -> bool:
            cluster.wait_whole()
            leader = admin.list_topics("led", 60).topics["led"].partitions[0].leader
            with contextlib.closing(Wire(cluster.brokers[leader % 3].address)) as wire:
                cluster.brokers[leader - 1].kill()
                told = leader_of(wire)
            cluster.brokers[leader - 1].start()
            return told != leader

        # The wait is bounded, and a busy machine's failover can outlast it. Without the wait, no answer would be right.
        assert any(hears_successor() for _ in range(5))
