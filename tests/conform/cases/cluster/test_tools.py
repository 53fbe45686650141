"""Kafka's tools for clusters, unmodified, on four brokers: reassignments with throttles, elections, the quorum, unregistering."""

import base64
import contextlib
import json
import random
import re
import uuid
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import programs
from cases.support.broker import wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.tools import CONFIGS, T, has, rows, same

REASSIGN = T + "reassign.ReassignPartitionsCommand"
SETTINGS = ["lake.mode=off", "auto.leader.rebalance.enable=false"]
# Bytes a second. With the first, a partition of `VALUES` takes longer than a case may.
SLOW, FAST = "1000", "100000000"
VALUES = [random.Random(n).randbytes(10_000) for n in range(200)]


class Operator:
    """Somebody with Kafka's tools and a cluster."""

    def __init__(self, context: Context, cluster: Cluster) -> None:
        self.context, self.cluster = context, cluster
        self.bootstrap = cluster.brokers[1].bootstrap
        self.admin = AdminClient({"bootstrap.servers": self.bootstrap})

    def run(self, name: str, *args: str, code: int = 0) -> str:
        return self.context.tool(name, "--bootstrap-server", self.bootstrap, *args, code=code)

    def cluster_tool(self, *args: str, code: int = 0) -> str:
        return self.context.tool(T + "ClusterTool", *args, "--bootstrap-server", self.bootstrap, code=code)

    def file(self, content: dict) -> str:
        path = self.context.work / "tool.json"
        path.write_text(json.dumps(content))
        return str(path)

    def reassign(self, plan: dict, *args: str, code: int = 0) -> str:
        return self.run(REASSIGN, "--reassignment-json-file", self.file(plan), *args, code=code)

    def verify(self, plan: dict) -> str:
        """Waits until no move is listed; what --verify says then."""
        wait_for("the moves to end", lambda: "No partition reassignments found" in self.run(REASSIGN, "--list"))
        self.cluster.wait_whole()
        return self.reassign(plan, "--verify")

    def create(self, topic: str, *replicas: list[int]) -> None:
        """A topic with these replicas of its partitions, and `VALUES` in each, a batch each."""
        self.admin.create_topics([NewTopic(topic, len(replicas), replica_assignment=list(replicas))])[topic].result(30)
        p = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "batch.num.messages": 1})
        for partition in range(len(replicas)):
            for value in VALUES:
                p.produce(topic, value, b"%d" % partition, partition)
        assert p.flush(60) == 0

    def sees(self, topic: str, *wanted: tuple[int, list[int]]) -> None:
        """Waits until the partitions have these leaders and replicas, and checks their records."""

        def found() -> tuple:
            partitions = self.admin.list_topics(topic, timeout=30).topics[topic].partitions
            return tuple((p.leader, p.replicas) for _, p in sorted(partitions.items()))

        wait_for(lambda: f"{wanted}: {found()}", lambda: found() == wanted)
        records = programs.read(self.bootstrap, topic, len(wanted))
        for partition in range(len(wanted)):
            assert [value for key, value in records if int(key) == partition] == VALUES, (topic, partition)

    def throttles(self) -> str:
        """The lines of kafka-configs that name a throttle, of all brokers and topics."""
        said = "".join(self.run(CONFIGS, "--describe", "--entity-type", kind) for kind in ("brokers", "topics"))
        return "\n".join(line for line in said.splitlines() if "throttled" in line)


def plan_of(topic: str, *replicas: list[int]) -> dict:
    return {"version": 1, "partitions": [{"topic": topic, "partition": p, "replicas": r} for p, r in enumerate(replicas)]}


@contextlib.contextmanager
def four_brokers(context: Context) -> Iterator[Operator]:
    with Cluster(context.binary, context.work, SETTINGS) as cluster:
        cluster.add()
        cluster.wait_whole()
        yield Operator(context, cluster)


@pytest.mark.case("tools: kafka-reassign-partitions on a cluster")
@pytest.mark.needs("java")
@pytest.mark.limit(180)
def test_reassign(context: Context) -> None:
    with four_brokers(context) as o:
        o.create("moved", [1, 2], [2, 1])
        o.create("stays", [1, 2])
        topics = o.file({"version": 1, "topics": [{"topic": "moved"}]})
        said = o.run(REASSIGN, "--generate", "--topics-to-move-json-file", topics, "--broker-list", "3,4")
        current, proposed = (json.loads(line) for line in said.splitlines() if line.startswith("{"))
        same([p["replicas"] for p in current["partitions"]], [[1, 2], [2, 1]])
        targets = [p["replicas"] for p in proposed["partitions"]]
        same([sorted(to) for to in targets], [[3, 4], [3, 4]])

        has(o.reassign(proposed, "--execute", "--throttle", SLOW), "Successfully started partition reassignments for moved-0")
        has(o.throttles(), "leader.replication.throttled.rate=1000 ", "follower.replication.throttled.replicas=0:3,0:4,1:3,1:4")
        other = plan_of("stays", [3, 2])
        has(o.reassign(other, "--execute", code=1), "there is an existing partition assignment")
        has(o.reassign(other, "--execute", "--additional", "--throttle", SLOW), "Successfully started")
        has(o.run(REASSIGN, "--list"), "moved-0: ", "moved-1: ", "stays-0: replicas: 3,2,1. adding: 3. removing: 1.")
        has(o.reassign(proposed, "--verify"), "Reassignment of partition moved-0 is still in progress")

        has(o.reassign(other, "--cancel", "--preserve-throttles"), "Successfully cancelled partition reassignment for: stays-0")
        o.sees("stays", (1, [1, 2]))
        # All this time the throttle has held the others back.
        listed = o.run(REASSIGN, "--list")
        assert "moved-0" in listed and "moved-1" in listed and "stays" not in listed, listed

        has(o.reassign(proposed, "--execute", "--additional", "--throttle", FAST), "throttle limit was set to 100000000 B/s")
        has(o.verify(proposed), "moved-0 is completed", "moved-1 is completed", "Clearing broker-level throttles")
        o.sees("moved", *((to[0], to) for to in targets))
        has(o.reassign(plan_of("stays", [1, 2]), "--verify"), "Clearing topic-level throttles on topic stays")
        wait_for(o.throttles, lambda: not o.throttles())

        more = plan_of("stays", [1, 2, 3])
        has(o.reassign(more, "--execute", "--disallow-replication-factor-change", code=1), "replication factor")
        o.reassign(more, "--execute")
        has(o.verify(more), "stays-0 is completed")
        o.sees("stays", (1, [1, 2, 3]))


def elect(o: Operator) -> None:
    """Another order of the same replicas changes no leader, until the tool says so."""
    o.create("led", [1, 2, 4], [2, 4, 3])
    turned = plan_of("led", [2, 1, 4], [4, 2, 3])
    o.reassign(turned, "--execute")
    o.verify(turned)
    o.sees("led", (1, [2, 1, 4]), (2, [4, 2, 3]))
    election = (T + "LeaderElectionCommand", "--election-type", "preferred")
    one = (*election, "--topic", "led", "--partition", "0")
    has(o.run(*one), "Successfully completed leader election (PREFERRED) for partitions led-0")
    o.sees("led", (2, [2, 1, 4]), (2, [4, 2, 3]))
    has(o.run(*one), "Valid replica already elected for partitions led-0")
    has(o.run(*election, "--all-topic-partitions"), "for partitions led-1")
    o.sees("led", (2, [2, 1, 4]), (4, [4, 2, 3]))


def check_members(o: Operator, observers: list[int]) -> None:
    """The tools show the brokers that `lipno cluster status` does."""
    status = o.cluster.statuses()[1]
    same(o.cluster_tool("cluster-id"), f"Cluster ID: {status['cluster_id']}\n")
    endpoints = sorted(row[:3] for row in rows(o.cluster_tool("list-endpoints"))[1:])
    same(endpoints, [[str(n), *b.address.split(":")] for n, b in enumerate(o.cluster.brokers, 1)])
    quorum = (T + "MetadataQuorumCommand", "describe")
    said = dict(re.findall(r"(\w+): +(.*)", o.run(*quorum, "--status")))
    same((said["ClusterId"], said["LeaderId"]), (status["cluster_id"], str(status["controller"])))
    same(
        [sorted(m["id"] for m in json.loads(said[key])) for key in ("CurrentVoters", "CurrentObservers")], [[1, 2, 3], observers]
    )
    roles = {**dict.fromkeys([1, 2, 3], "Follower"), status["controller"]: "Leader", **dict.fromkeys(observers, "Observer")}

    def replication() -> dict:
        return {int(row[0]): (row[3], row[-1]) for row in rows(o.run(*quorum, "--replication"))[1:]}

    wait_for(lambda: f"{roles} without lag: {replication()}", lambda: replication() == {n: ("0", r) for n, r in roles.items()})


def exchange_votes(o: Operator) -> None:
    """The controller loses its vote to broker 4, and gets it back when that one is down."""
    quorum, old = T + "MetadataQuorumCommand", o.cluster.statuses()[1]["controller"]
    meta, fourth = (o.cluster.brokers[old - 1].data / "raft/meta.properties").read_text(), o.cluster.brokers[3]
    dashed = re.findall(r"directory.id=(.*)", meta)[0]
    directory = base64.urlsafe_b64encode(uuid.UUID(dashed).bytes).decode().rstrip("=")
    # As in docs/operate/cluster.md.
    folder = o.context.work / "voter"
    folder.mkdir()
    (folder / "meta.properties").write_text(meta.replace(dashed, "A" * 22))
    config = folder / "controller.properties"
    listener = "controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://127.0.0.1:9093"
    config.write_text(f"process.roles=controller\nnode.id={old}\nmetadata.log.dir={folder}\n{listener}\n")
    add = (quorum, "--command-config", str(config), "add-controller")

    def remove(node: int, code: int) -> str:
        return o.run(quorum, "remove-controller", f"--controller-id={node}", f"--controller-directory-id={directory}", code=code)

    def voters() -> set[int]:
        return {b["id"] for b in o.cluster.status(o.cluster.brokers[1])["brokers"] if b["role"] != "learner"}

    o.run(*add, code=1)
    has(o.context.last_error, "DuplicateVoterException", f"broker {old} votes already")
    remove(old % 3 + 1, 1)
    has(o.context.last_error, "VoterNotFoundException", "has no directory")
    has(remove(old, 0), "Removed", f"controller {old} with directory id {directory}")
    wait_for("another controller", lambda: {s["controller"] for s in o.cluster.statuses()}.isdisjoint({old, None}))
    same(voters(), {1, 2, 3, 4} - {old})
    o.run(*add, code=1)
    has(o.context.last_error, "all voters are well")
    fourth.kill()
    # librdkafka keeps waiting for the controller that it has once been told of, which may be the dead broker.
    survivor = {"bootstrap.servers": o.cluster.brokers[0].bootstrap}
    wait_for("a living controller", lambda: AdminClient(survivor).list_topics(timeout=30).controller_id in (1, 2, 3))
    o.admin = AdminClient(survivor)
    o.create("counted", [1, 2, 3])
    has(o.run(*add), f"Added controller {old}")
    wait_for("the old voters", lambda: voters() == {1, 2, 3})
    fourth.start()
    o.cluster.wait_whole()


@pytest.mark.case("tools: kafka-leader-election, -metadata-quorum, -cluster on a cluster")
@pytest.mark.needs("java")
@pytest.mark.limit(180)
def test_members(context: Context) -> None:
    with four_brokers(context) as o:
        check_members(o, observers=[4])
        exchange_votes(o)
        elect(o)
        same(o.cluster_tool("unregister", "--id", "4"), "Broker 4 is no longer registered.\n")
        assert o.cluster.brokers[3].process.wait(60) == 0
        o.cluster.brokers.pop()
        o.cluster.wait_whole()
        check_members(o, observers=[])
        o.sees("led", (2, [2, 1, 3]), (1, [1, 2, 3]))
        o.cluster_tool("unregister", "--id", "4", code=1)
        has(context.last_error, "there is no broker 4")
        o.cluster_tool("unregister", "--id", "3", code=1)
        has(context.last_error, "only 2 brokers would remain")
