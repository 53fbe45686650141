"""Kafka Streams with `group.protocol=streams`, and the tools that look at its group."""

import contextlib
import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from cases.commands.program import Lipno
from cases.streams import beside
from cases.streams.streams_steps import MISSING_INTERNAL, App
from cases.streams.wire import Wire, codes
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.feed import Feed
from cases.support.programs import Program, Tail, create, read, replicas_of

KINDS = {"lake": "water", "river": "water", "log": "wood", "raft": "wood", "table": "wood", "offset": "number", "epoch": "time"}
WORDS = list(KINDS)
# A killed instance is missed soon.
QUICK = [
    *(f"group.streams.{bound}heartbeat.interval.ms=500" for bound in ("", "min.")),
    *(f"group.streams.{bound}session.timeout.ms=6000" for bound in ("", "min.")),
    "group.streams.initial.rebalance.delay.ms=500",
    "lake.mode=off",
]
STREAMS_GROUPS = "org.apache.kafka.tools.streams.StreamsGroupCommand"


class Lines:
    """Says words in the topic `lines`, and knows what `counts` must get for them."""

    def __init__(self, bootstrap: str, replicas: int, key_of: Callable[[str], str]) -> None:
        self.bootstrap, self.key_of = bootstrap, key_of
        admin = AdminClient({"bootstrap.servers": bootstrap})
        # The table has fewer partitions, so the two repartition topics differ.
        for topic, partitions in {"lines": 3, "kinds": 2, "counts": 3}.items():
            create(admin, topic, partitions, replicas)

        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "partitioner": "murmur2"})
        for word, kind in KINDS.items():
            self.producer.produce("kinds", key=word, value=kind, timestamp=1)
        assert self.producer.flush(60) == 0
        self.said = Counter(dict.fromkeys(map(key_of, WORDS), 0))
        self.tail = Tail(bootstrap, "counts", 3)

    def say(self, numbers: range) -> None:
        for number in numbers:
            line = [WORDS[(number * place + place) % len(WORDS)] for place in range(1, 4)]
            self.said.update(map(self.key_of, line))
            self.producer.produce("lines", key=str(number), value=" ".join(line))
        self.producer.poll(0)

    def reach(self, more: int = 0) -> None:
        wanted = Counter({key: count + more for key, count in self.said.items()})
        wait_for(lambda: f"the counts {wanted}: {self.tail.keys}", lambda: self.tail.counts() >= wanted, 120)

    def judge(self) -> None:
        """Each count once and in order: nothing was counted twice, and nothing left out."""
        assert self.producer.flush(60) == 0
        self.reach()
        counts = read(self.bootstrap, "counts", 3)
        for key, said in self.said.items():
            assert [int(count) for counted, count in counts if counted.decode() == key] == list(range(1, said + 1)), key


def wait_queried(app: Program, hosts: dict[str, str]) -> None:
    """Until each instance has last said that it would query these hosts."""

    def last_said() -> dict[str, str]:
        return dict(re.findall(r"(?m)^(\w+) queries \[(.*)\]$", Path(app.log.name).read_text(errors="replace")))

    wait_for(lambda: f"the hosts {hosts}: {last_said()}", lambda: hosts.items() <= last_said().items(), 120)


def look_with_tools(context: Context, bootstrap: str, lipno: Lipno) -> None:
    def tool(*words: str) -> str:
        return str(context.tool(STREAMS_GROUPS, "--bootstrap-server", bootstrap, *words))

    assert tool("--list").split() == ["words"]
    wait_for("a stable group", lambda: "Stable" in tool("--describe", "--group", "words", "--state"))
    members = tool("--describe", "--group", "words", "--members")
    assert "ACTIVE:" in members and "StreamThread-2" in members, members
    assert "words-counts-repartition" in tool("--describe", "--group", "words", "--offsets")

    assert re.search(r"words .*streams", lipno("group", "list"))
    described = lipno("group", "describe", "words")
    assert "lines" in described and "words-counts-repartition" in described, described


def join_and_count(context: Context, brokers: list[Broker], restart: Callable[[Callable[[], object]], None]) -> None:
    bootstrap = ",".join(broker.bootstrap for broker in brokers)
    lines = Lines(bootstrap, len(brokers), KINDS.__getitem__)
    both = "ann with standbys, bob with standbys"

    with (
        Program(context, "JoinCount", bootstrap, "join", "ann", context.work / "ann") as ann,
        Program(context, "JoinCount", bootstrap, "join", "bob", context.work / "bob") as bob,
    ):
        wait_queried(ann, {"ann": both, "bob": both})
        with Feed(lines.say, each=1, pause=0.1):
            lines.reach(5)
            restart(lambda: lines.reach(5))
            bob.kill()
            wait_queried(ann, {"ann": "ann"})
            lines.reach(5)
            if context.full:
                bob.start()
                wait_queried(ann, {"ann": both, "bob": both})
                ann.kill()
                lines.reach(5)
        lines.judge()
    context.note(f"{lines.said.total():,} words")


@pytest.mark.case("streams: a join is counted exactly once with a standby while one of three brokers and an instance are killed")
@pytest.mark.needs("java")
@pytest.mark.limit(300)
def test_join_on_three(context: Context) -> None:
    context.allow_lost_connections()
    with Cluster(context.binary, context.work, [*QUICK, "group.streams.num.standby.replicas=1"]) as cluster:

        def kill_coordinator(goes_on: Callable[[], object]) -> None:
            with contextlib.closing(Wire(cluster.brokers[0].bootstrap)) as wire:
                found = beside.insist(wire, "FindCoordinator", 4, CoordinatorKeys=["join"])
            coordinator = cluster.brokers[found["Coordinators"][0]["NodeId"] - 1]
            coordinator.kill()
            goes_on()
            coordinator.start()
            cluster.wait_whole()

        def end_each(goes_on: Callable[[], object]) -> None:
            cluster.restarts(goes_on, True)

        join_and_count(context, cluster.brokers, end_each if context.full else kill_coordinator)
        assert all(replicas == {3} for replicas in replicas_of(cluster.bootstrap).values())


@pytest.mark.case("streams: a join is counted exactly once with a standby while its only broker and the instances are killed")
@pytest.mark.needs("java")
@pytest.mark.limit(300)
@pytest.mark.full
def test_join_on_one(context: Context) -> None:
    context.allow_lost_connections()
    with Broker(context.binary, context.work / "broker", [*QUICK, "group.streams.num.standby.replicas=1"]) as broker:

        def restart(goes_on: Callable[[], object]) -> None:
            broker.kill()
            broker.start()
            goes_on()

        join_and_count(context, [broker], restart)
        assert not broker.complaints()


@pytest.mark.case("streams: a word count moves from a classic group to a streams group and back")
@pytest.mark.release
@pytest.mark.needs("java")
@pytest.mark.limit(300)
def test_there_and_back(context: Context) -> None:
    context.allow_lost_connections()
    settings = [*QUICK, "offsets.topic.num.partitions=1", "log.roll.ms=500"]
    settings += ["log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0", "log.cleaner.delete.retention.ms=0"]
    with Broker(context.binary, context.work / "broker", settings) as broker:
        lines, lipno = Lines(broker.bootstrap, 1, str), Lipno.at(context, broker)

        def listed() -> list[tuple[str, str, str]]:
            with contextlib.closing(beside.Side(broker.bootstrap, "words")) as group:
                return group.listed()

        for protocol in ("classic", "streams", "classic"):
            lines.say(range(20))
            arguments = [broker.bootstrap, "words", "lines", "counts", context.work / "state", f"group.protocol={protocol}"]
            with Program(context, "WordCount", *arguments):
                lines.reach()
                if protocol == "streams":
                    look_with_tools(context, broker.bootstrap, lipno)
            wait_for("an empty group", lambda: listed()[0][2] == "Empty")

            compact_offsets(broker)
            broker.kill()
            broker.start()
            assert [(kind, state) for kind, _, state in listed()] == [(protocol, "Empty")]
        lines.judge()
        assert not broker.complaints()


def compact_offsets(broker: Broker) -> None:
    """Returns when what `__consumer_offsets` has now is compacted, and its tombstones are gone."""
    with contextlib.closing(beside.Side(broker.bootstrap, "filler")) as filler:

        def is_compact() -> bool:
            filler.commit("lines")
            records = [record for record in read(broker.bootstrap, "__consumer_offsets", 1) if b"words" in record[0]]
            return 0 < len(dict(records)) == len(records) and all(value is not None for _, value in records)

        wait_for("compaction", is_compact)


@pytest.mark.case("streams: the tools reset and delete a group once it is empty")
@pytest.mark.needs("java")
def test_empty_group(context: Context) -> None:
    with (
        Broker(context.binary, context.work / "broker", QUICK) as broker,
        contextlib.closing(App(broker.bootstrap, "app")) as app,
    ):
        lipno = Lipno.at(context, broker)

        def tool(*words: str) -> str:
            return str(context.tool(STREAMS_GROUPS, "--bootstrap-server", broker.bootstrap, "--group", "app", *words))

        def come_and_go() -> None:
            assert app.join("member") == 0
            wait_for("all tasks", lambda: app.settled()["active"] == 6)
            assert app.commit("app-stream", "member", app.threads["member"].epoch) == []
            assert app.leave("member") == (0, -1)

        for source in ("app-stream", "app-table"):
            beside.create(app.wire, source, 2)
        come_and_go()
        reset = tool("--reset-offsets", "--input-topic", "app-stream:0", "--to-earliest", "--execute")
        assert reset.split()[-4:] == ["app", "app-stream", "0", "0"], reset
        tool("--delete-offsets", "--input-topic", "app-stream")
        assert app.committed() == ([], [])
        tool("--delete")
        assert app.listed() == []

        come_and_go()
        lipno("group", "reset", "app", "--topic", "app-table", "--to", "earliest", "--yes")
        assert app.committed() == ([], ["app-stream", "app-table"])
        assert app.listed() == [("streams", "streams", "Empty")]
        lipno("group", "delete", "app", "--yes")
        assert (app.listed(), app.committed()) == ([], ([], []))


def check_create_right(context: Context, name: str, env: dict[str, str]) -> None:
    open_but_for_acls = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]
    everybody = {"Principal": "User:*", "Host": "*"}
    all_, create_, deny, allow = 2, 5, 2, 3
    on = [{"ResourceType": 2, "ResourceName": "app-", "ResourcePatternType": 4}]
    on += [{"ResourceType": 4, "ResourceName": "kafka-cluster", "ResourcePatternType": 3}]

    with (
        Broker(context.binary, context.work / name, [*QUICK, *open_but_for_acls], env) as broker,
        contextlib.closing(App(broker.bootstrap, "app")) as app,
    ):
        for source in ("app-stream", "app-table"):
            beside.create(app.wire, source, 2)
        rules = [{"Operation": all_, "PermissionType": allow}, {"Operation": create_, "PermissionType": deny}]
        assert not codes(app.wire("CreateAcls", 3, Creations=[where | everybody | rule for where in on for rule in rules]))

        assert app.join("member") == 0
        statuses = {status["StatusCode"]: status["StatusDetail"] for status in app.send("member")["Status"]}
        assert sorted(app.internal_topics()) == ["app-stream", "app-table"], "made without the right"
        assert "cannot be created" in statuses[MISSING_INTERNAL], statuses

        topics_denied = {"ResourceTypeFilter": 2, "ResourceNameFilter": "app-", "PatternTypeFilter": 4, **rules[1]}
        assert not codes(app.wire("DeleteAcls", 3, Filters=[topics_denied | {"PrincipalFilter": None, "HostFilter": None}]))
        wait_for("all tasks", lambda: app.settled()["active"] == 6)
        assert len(app.internal_topics()) == 5


@pytest.mark.case("streams: internal topics are created only with the right to")
def test_create_right(context: Context) -> None:
    check_create_right(context, "broker", {})
    with pytest.raises(AssertionError, match="made without the right"):
        check_create_right(context, "wrong", {"CRASH_TEST_WRONG": "InternalTopicsWithoutRight"})
