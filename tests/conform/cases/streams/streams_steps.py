"""Random steps of the members of a streams group, and of tools around it."""

import random
from dataclasses import dataclass, field
from typing import Any

from cases.streams.beside import Pair, Side, create
from cases.streams.wire import Fields, codes

MISSING_SOURCE, WRONGLY_PARTITIONED, MISSING_INTERNAL = 1, 2, 3
# The member without an endpoint. Kafka fails on endpoints while the sources are missing or wrong.
UNQUERIED = "first"
NO_TASKS: Fields = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}


def topology(app: str) -> Fields:
    """A stream gets a new key, is joined with a table, gets a new key again, and is counted."""
    parts = [
        {"SubtopologyId": "0", "SourceTopics": [f"{app}-stream"], "RepartitionSinkTopics": [f"{app}-by-key"]},
        {
            "SubtopologyId": "1",
            "SourceTopics": [f"{app}-table"],
            "RepartitionSourceTopics": [{"Name": f"{app}-by-key"}],
            "RepartitionSinkTopics": [f"{app}-by-value"],
            "CopartitionGroups": [{"SourceTopics": [0], "RepartitionSourceTopics": [0]}],
        },
        {
            "SubtopologyId": "2",
            "RepartitionSourceTopics": [{"Name": f"{app}-by-value"}],
            "StateChangelogTopics": [{"Name": f"{app}-counts", "TopicConfigs": [{"Key": "cleanup.policy", "Value": "compact"}]}],
        },
    ]
    return {"Subtopologies": parts}


def joining(app: str, member: str) -> Fields:
    """Each member is a process of its own."""
    endpoint = None if member == UNQUERIED else {"Host": member, "Port": 1}
    facts = {"RebalanceTimeoutMs": 300_000, "ProcessId": member, "UserEndpoint": endpoint}
    return {"GroupId": app, "MemberId": member, "Topology": topology(app), **facts, **NO_TASKS}


def count(tasks: list[Fields]) -> int:
    return sum(len(of["Partitions"]) for of in tasks)


@dataclass
class Thread:
    instance: str | None
    epoch: int = 0
    tasks: Fields = field(default_factory=lambda: NO_TASKS)
    statuses: list[int] = field(default_factory=list)
    endpoints_epoch: int = 0
    endpoints: list[Fields] = field(default_factory=list)


class App(Side):
    def __init__(self, address: str, group: str) -> None:
        super().__init__(address, group)
        self.threads: dict[str, Thread] = {}

    def send(self, member: str, **changes: Any) -> Fields:
        thread = self.threads.get(member, Thread(None, 1))
        fields = {"GroupId": self.group, "MemberId": member, **thread.tasks} if thread.epoch else joining(self.group, member)
        fields |= {"MemberEpoch": thread.epoch, "InstanceId": thread.instance, "EndpointInformationEpoch": thread.endpoints_epoch}
        return self.wire("StreamsGroupHeartbeat", 0, **fields | changes)

    def beat(self, member: str, **changes: Any) -> int:
        thread, answer = self.threads[member], self.send(member, **changes)
        if not answer["ErrorCode"]:
            thread.epoch, thread.endpoints_epoch = answer["MemberEpoch"], answer["EndpointInformationEpoch"]
            thread.statuses = sorted(status["StatusCode"] for status in answer["Status"])
            if answer["ActiveTasks"] is not None:
                thread.tasks = {name: answer[name] for name in NO_TASKS}
            if answer["PartitionsByUserEndpoint"] is not None:
                thread.endpoints = answer["PartitionsByUserEndpoint"]
        return int(answer["ErrorCode"])

    def join(self, member: str, instance: str | None = None, is_repeated: bool = False) -> int:
        self.threads[member] = Thread(instance)
        if is_repeated:
            self.send(member)
        if code := self.beat(member):
            del self.threads[member]
        return code

    def leave(self, member: str, epoch: int = -1) -> tuple[int, int]:
        answer = self.send(member, MemberEpoch=epoch, Topology=None)
        self.threads.pop(member, None)
        return answer["ErrorCode"], answer["MemberEpoch"]

    def lose_answer(self, member: str) -> None:
        """The member goes on if it may, and else joins again. Both must end in a whole assignment."""
        self.send(member)
        instance = self.threads[member].instance
        assert self.beat(member) in (0, 110)
        assert not instance or self.leave(member) == (0, -1)
        assert self.join(member, instance) == 0

    def settled(self) -> Fields:
        """After a few rounds of heartbeats."""
        errors = {self.beat(member) for _ in range(4) for member in self.threads}
        group = self.wire("StreamsGroupDescribe", 0, GroupIds=[self.group])["Groups"][0]
        threads = self.threads.values()
        active = [count(thread.tasks["ActiveTasks"]) for thread in threads]
        # Kafka does not tell the others when a member with an endpoint has left.
        queried = [{of["UserEndpoint"]["Host"]: count(of["ActivePartitions"]) for of in thread.endpoints} for thread in threads]
        alive = [{host: count for host, count in known.items() if host in self.threads} for known in queried]
        return {
            "errors": errors - {0},
            "state": group["GroupState"],
            "members": sorted(member["MemberId"] for member in group["Members"]),
            "statuses": [thread.statuses for thread in threads],
            "active": sum(active),
            "idle": active.count(0),
            "standby": sum(count(thread.tasks["StandbyTasks"]) for thread in threads),
            "hosts": [sorted(known) for known in alive],
            "queried": [] if UNQUERIED in self.threads else [sum(known.values()) for known in alive],
        }

    def internal_topics(self) -> dict[str, int]:
        topics = self.wire("Metadata", 12, Topics=None)["Topics"]
        return {topic["Name"]: len(topic["Partitions"]) for topic in topics if topic["Name"].startswith(f"{self.group}-")}

    def grow(self, topic: str, partitions: int) -> list[int]:
        topics = [{"Name": f"{self.group}-{topic}", "Count": partitions, "Assignments": None}]
        return codes(self.wire("CreatePartitions", 3, Topics=topics, TimeoutMs=60_000))

    def refused(self, member: str, is_join: bool, **changes: Any) -> int:
        if is_join:
            return int(self.wire("StreamsGroupHeartbeat", 0, **joining(self.group, "stranger") | changes)["ErrorCode"])
        return int(self.send(member, **changes)["ErrorCode"])

    def commit_as(self, member: str, ahead: int, version: int) -> tuple[list[int], object]:
        epoch = self.threads[member].epoch + ahead
        return self.commit(f"{self.group}-stream", member, epoch, version), self.committed(member, epoch)

    def intrude(self) -> list[list[int]]:
        """Members of the other types of groups try to join."""
        me = {"GroupId": self.group, "MemberId": "IntruderIntruderIntrud", "SubscribedTopicNames": ["any"]}
        classic = {"SessionTimeoutMs": 10_000, "ProtocolType": "consumer", "Protocols": [{"Name": "range", "Metadata": b""}]}
        return [
            codes(self.wire("ShareGroupHeartbeat", 1, **me)),
            codes(self.wire("ConsumerGroupHeartbeat", 1, **me, RebalanceTimeoutMs=1000, TopicPartitions=[])),
            codes(self.wire("JoinGroup", 9, GroupId=self.group, **classic)),
        ]


def mistakes(app: str) -> list[tuple[bool, Fields]]:
    """Whether it is in a join, and what a heartbeat has wrong."""

    def only(**part: Any) -> Fields:
        return {"Topology": {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [f"{app}-stream"], **part}]}}

    in_joins: list[Fields] = [
        *({name: ""} for name in ("GroupId", "MemberId", "InstanceId", "RackId")),
        {"RebalanceTimeoutMs": -1},
        {"Topology": None},
        {"ActiveTasks": None},
        {"StandbyTasks": [{"SubtopologyId": "0", "Partitions": [0]}]},
        {"Topology": topology(app) | {"Epoch": 1}},
        only(),
        only(SourceTopics=["__consumer_offsets"]),
        only(SourceTopics=["no/name"]),
        only(SourceTopicRegex=["any.*"]),
        only(StateChangelogTopics=[{"Name": f"{app}-counts", "Partitions": 2}]),
    ]
    later: list[Fields] = [
        *({"MemberEpoch": epoch} for epoch in (-3, 10_000)),
        {"MemberEpoch": -2, "InstanceId": None},
        {"MemberId": "stranger"},
        {"MemberId": "stranger", "MemberEpoch": -1},
        {"GroupId": f"{app}-unknown"},
        {"GroupId": f"{app}-unknown", "MemberEpoch": -1},
        {"InstanceId": "stranger"},
        {"Topology": topology(app)},
        {"StandbyTasks": None},
        {"ActiveTasks": [{"SubtopologyId": "9", "Partitions": [0]}]},
        {"StandbyTasks": [{"SubtopologyId": "2", "Partitions": [99]}]},
    ]
    return [*((True, one) for one in in_joins), *((False, one) for one in later)]


def settle(pair: Pair[App], status: int | None = None) -> None:
    def is_due(seen: Fields) -> bool:
        if status:
            return all(status in statuses for statuses in seen["statuses"])
        return seen["state"] in ("Stable", "Empty") and not seen["errors"]

    pair.soon("settled", App.settled, is_due)


def step(pair: Pair[App], rng: random.Random, fresh: str) -> None:
    app, threads = pair.lipno.group, pair.lipno.threads
    member = rng.choice(sorted(threads))
    instance = threads[member].instance
    match rng.randrange(10):
        case 0 | 1 if len(threads) < 4:
            is_static = rng.random() < 0.4
            pair.same(f"{fresh} joins", App.join, fresh, fresh if is_static else None, not is_static and rng.random() < 0.5)
            if rng.random() < 0.5:
                pair.do(lambda side: side.lose_answer(member))
        case 2 if len(threads) > 1:
            pair.same(f"{member} leaves", App.leave, member)
            pair.same(f"{member} leaves again", App.leave, member)
        case 3 if instance:
            pair.same(f"a twin of {member} joins", App.join, fresh, instance)
            pair.same(f"{member} leaves for now", App.leave, member, -2)
            pair.same(f"{fresh} takes its place", App.join, fresh, instance)
            pair.same(f"{member} is back", App.refused, member, False, InstanceId=instance)
        case 4 | 5:
            ahead, version = rng.choice([0, 0, 1]), rng.choice([8, 9, 9])
            pair.same(f"{member} commits {ahead} epochs ahead in version {version}", App.commit_as, member, ahead, version)
        case 6:
            pair.same("a tool commits", App.commit, f"{app}-stream")
            pair.same("a tool deletes an offset", App.delete_offset, f"{app}-{rng.choice(['stream', 'by-key', 'counts'])}")
            pair.same("a tool deletes the group", App.delete)
        case 7:
            pair.same("other members", App.intrude)
        case _:
            pair.same("listed", App.listed)
            pair.same("described", App.described)
    settle(pair)


def run(pair: Pair[App], rng: random.Random, steps: int) -> None:
    app = pair.lipno.group
    streamed, joined = rng.randint(2, 5), rng.randint(2, 5)
    pair.do(lambda side: create(side.wire, f"{app}-stream", streamed))
    if rng.random() < 0.5:
        pair.same("a classic group's commit", App.commit, f"{app}-stream")

    pair.same("the first joins", App.join, UNQUERIED)
    settle(pair, MISSING_SOURCE)
    pair.do(lambda side: create(side.wire, f"{app}-table", joined))
    settle(pair)
    pair.soon("topics", App.internal_topics)
    for is_join, changes in mistakes(app):
        pair.same(f"the mistake {changes}", App.refused, UNQUERIED, is_join, **changes)

    for number in range(steps):
        step(pair, rng, f"thread-{number}")

    members = sorted(pair.lipno.threads)
    pair.same("a wish to shut down", App.beat, members[0], ShutdownApplication=True)
    settle(pair)
    for member in members:
        pair.same(f"{member} leaves", App.leave, member)

    pair.same("the first joins again", App.join, UNQUERIED)
    settle(pair)
    pair.same("more partitions", App.grow, rng.choice(["stream", "table"]), 6)
    settle(pair, WRONGLY_PARTITIONED)
    pair.same("the last leaves", App.leave, UNQUERIED)
    pair.same("listed when empty", App.listed)
    pair.same("a tool's commit", App.commit, f"{app}-table")
    pair.same("the offsets", App.committed)
    if rng.random() < 0.5:
        pair.same("other members when empty", App.intrude)
        pair.same("described afterwards", App.described)
        pair.same("the offsets afterwards", App.committed)
    else:
        pair.same("deleted", App.delete)
        pair.same("listed when deleted", App.listed)
        pair.same("the offsets when deleted", App.committed)
