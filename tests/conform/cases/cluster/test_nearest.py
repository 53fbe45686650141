"""Consumers with `client.rack` read from the follower in their rack, and from the leader while that one cannot serve."""

import re
import subprocess
import urllib.request

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import groups
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.matrix import PARTITIONS, in_order
from cases.support.paths import ROOT
from cases.support.progress import Progress
from cases.support.variants import of_client

FAULTS = ROOT / "tests/cluster/faults.c"
SETTINGS = [
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
    "replica.lag.time.max.ms=3000",
    "log.dir.slow.sync.ms=2000",
    "offsets.topic.num.partitions=1",
    "lake.mode=off",
]
STEP = 50
# They do not ask the leader again when their follower is dead, until their own timer ends: after 30 and 5 minutes.
WAITS_FOR_ITS_FOLLOWER = ("franz-go", "librdkafka-2.0.2")


def counters(broker: Broker) -> list[str]:
    page = urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=30).read().decode()
    return re.findall(r'lipno_topic_bytes_out_total\{topic="numbers"\} (\d+)', page)


def bytes_out(broker: Broker) -> int:
    (count,) = counters(broker)
    return int(count)


@pytest.mark.case("nearest replica: {name}")
@pytest.mark.needs("cc")
@pytest.mark.limit(180)
@pytest.mark.parametrize(
    "name",
    [
        of_client("java-4"),
        of_client("confluent-kafka"),
        of_client("franz-go"),
        of_client("java-3.9", full=True),
        of_client("librdkafka-2.0.2", full=True),
    ],
)
def test_reads_nearby(context: Context, name: str) -> None:
    """Broker 1 leads and broker 3 is near. Its disk is full for a while, so that it runs but falls behind."""
    library, full = context.work / "faults.so", context.work / "full"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, FAULTS, "-ldl"], check=True)
    envs = [{"LIPNO_BROKER_RACK": f"r{n}"} for n in (1, 2, 3)]
    envs[2] |= {"LD_PRELOAD": str(library), "SHIM_DIR": str(context.work)}
    with Cluster(context.binary, context.work, SETTINGS, envs=envs) as cluster:
        leader, _, near = cluster.brokers
        config = {"bootstrap.servers": leader.bootstrap, "log_level": 0}
        admin, producer = AdminClient(config), Producer({**config, "enable.idempotence": True})
        topic = NewTopic("numbers", PARTITIONS, replica_assignment=[[1, 2, 3]] * PARTITIONS)
        admin.create_topics([topic])["numbers"].result(30)
        # A broker can hear of the topic after another one has answered CreateTopics.
        wait_for("each broker counts the topic's bytes", lambda: all(counters(b) for b in cluster.brokers))
        count = 0
        with Driver(context, name, "member", bootstrap=leader.bootstrap, topic="numbers", group="g", rack="r3") as member:

            def served_by() -> list[Broker]:
                """Sends more and waits until it is read; the brokers that gave out records meanwhile."""
                nonlocal count
                before = {b: bytes_out(b) for b in cluster.brokers}
                for n in range(count, count + STEP):
                    for partition in range(PARTITIONS):
                        producer.produce("numbers", b"%d" % n, partition=partition)
                count += STEP
                assert producer.flush(60) == 0
                Progress(member).reach(count)
                return [b for b, n in before.items() if bytes_out(b) > n]

            wait_for("only the follower serves", lambda: served_by() == [near])
            full.touch()
            wait_for("only the leader serves", lambda: served_by() == [leader])
            full.unlink()
            cluster.wait_whole()
            wait_for("only the follower serves again", lambda: served_by() == [near])
            near.kill()
            for partition in range(PARTITIONS):
                producer.produce("numbers", b"%d" % count, partition=partition)
            assert producer.flush(60) == 0
            if name not in WAITS_FOR_ITS_FOLLOWER:
                Progress(member).reach(count + 1)
            near.start()
            Progress(member).reach(count + 1)
            member.leave()
        got = groups.consumed([member])
        in_order({p: got[p] for p in range(PARTITIONS)}, dict.fromkeys(range(PARTITIONS), count + 1))
