"""Random steps of the members of a share group on one partition, and of tools around it."""

import random
from typing import Any

from kafka.record.default_records import DefaultRecordBatchBuilder

from cases.streams.beside import Pair, Side, create
from cases.streams.wire import Fields, Wire, codes
from cases.support.broker import wait_for

# UUIDs in base64, as Java's share consumer makes them.
MEMBERS = [f"{name:_<21}A" for name in ("ann", "bob", "cem")]
ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
OPENS, CLOSES = 0, -1
DELIVERIES_MAX = 5
# The delivery count of each offset.
Lent = dict[int, int]


class Queue(Side):
    def __init__(self, address: str, group: str) -> None:
        super().__init__(address, group)
        self.topic = create(self.wire, group, 1)
        self.wires = {member: Wire(address) for member in MEMBERS}
        self.epochs = dict.fromkeys(MEMBERS, 0)
        self.turns = dict.fromkeys(MEMBERS, OPENS)
        self.drained: Lent = {}
        self.released: set[int] = set()

    def produce(self, count: int) -> None:
        batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
        for offset in range(count):
            batch.append(offset, None, None, b"job", [])
        topics = [{"Name": self.group, "PartitionData": [{"Records": batch.build()}]}]
        assert not codes(self.wire("Produce", 9, Acks=-1, TimeoutMs=60_000, TopicData=topics))

    def heartbeat(self, member: str, **changes: Any) -> Fields:
        fields = {"GroupId": self.group, "MemberId": member, "MemberEpoch": self.epochs[member]}
        return self.wire("ShareGroupHeartbeat", 1, **fields | {"SubscribedTopicNames": [self.group]} | changes)

    def join(self, member: str) -> None:
        def is_assigned() -> bool:
            answer = self.heartbeat(member)
            assert not codes(answer), answer
            self.epochs[member] = answer["MemberEpoch"]
            return bool(answer["Assignment"] and answer["Assignment"]["TopicPartitions"])

        wait_for(f"{member}'s assignment", is_assigned)

    def refused(self, member: str, **changes: Any) -> list[int]:
        return codes(self.heartbeat(member, **changes))

    def in_session(self, api: str, member: str, batches: list[Fields], turn: int | None = None, **fields: Any) -> Fields:
        turn = self.turns[member] if turn is None else turn
        topics = [{"TopicId": self.topic, "Partitions": [{"AcknowledgementBatches": batches}]}]
        answer = self.wires[member](api, 2, GroupId=self.group, MemberId=member, ShareSessionEpoch=turn, Topics=topics, **fields)
        if not answer["ErrorCode"]:
            self.turns[member] = turn + 1
        return answer

    def fetch(
        self, member: str, most: int, is_exact: bool = False, wait_ms: int = 0, turn: int | None = None
    ) -> tuple[list[int], Lent]:
        sizes = {"MaxRecords": most, "BatchSize": most, "MinBytes": 1, "MaxWaitMs": wait_ms, "ShareAcquireMode": int(is_exact)}
        answer = self.in_session("ShareFetch", member, [], turn, **sizes)
        ranges = [one for topic in answer["Responses"] for data in topic["Partitions"] for one in data["AcquiredRecords"]]
        lent = {offset: one["DeliveryCount"] for one in ranges for offset in range(one["FirstOffset"], one["LastOffset"] + 1)}
        self.released -= lent.keys()
        return codes(answer), lent

    def drain(self, member: str) -> Lent:
        """All that it has got since `drained` was cleared."""
        while lent := self.fetch(member, 500)[1]:
            self.drained |= lent
        return dict(sorted(self.drained.items()))

    def acknowledge(self, member: str, batches: list[tuple[int, int, list[int]]], turn: int | None = None) -> list[int]:
        sent = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types} for first, last, types in batches]
        renews = any(RENEW in types for _, _, types in batches)
        return codes(self.in_session("ShareAcknowledge", member, sent, turn, IsRenewAck=renews))

    def offsets(self) -> list[tuple[int, int]]:
        """Start and lag."""
        answer = self.wire("DescribeShareGroupOffsets", 1, Groups=[{"GroupId": self.group, "Topics": None}])
        return [(one["StartOffset"], one["Lag"]) for topic in answer["Groups"][0]["Topics"] for one in topic["Partitions"]]

    def reset(self, start: int, topic: str | None = None, partition: int = 0) -> list[int]:
        topics = [{"TopicName": topic or self.group, "Partitions": [{"PartitionIndex": partition, "StartOffset": start}]}]
        return codes(self.wire("AlterShareGroupOffsets", 0, GroupId=self.group, Topics=topics))

    def forget(self, topic: str | None = None) -> list[int]:
        return codes(self.wire("DeleteShareGroupOffsets", 0, GroupId=self.group, Topics=[{"TopicName": topic or self.group}]))

    def close(self) -> None:
        super().close()
        for wire in self.wires.values():
            wire.close()


def fetch(pair: Pair[Queue], held: dict[str, Lent], member: str, most: int, is_exact: bool) -> None:
    ours = pair.lipno.fetch(member, most, is_exact)
    theirs = pair.kafka.fetch(member, most, is_exact, 10_000 if ours[1] else 20)
    if theirs[1] and not ours[1]:
        # A new session gets nothing before the partition's state is stored once more.
        ours = pair.lipno.fetch(member, most, is_exact, 10_000)
    pair.judge(f"{member} fetches {'exactly' if is_exact else 'about'} {most}", theirs, ours)
    held[member] |= ours[1]


def acknowledge(pair: Pair[Queue], rng: random.Random, held: dict[str, Lent], member: str) -> None:
    first = last = rng.choice(sorted(held[member]))
    while last + 1 in held[member] and rng.random() < 0.8:
        last += 1
    # Records that keep failing are lent in other portions than Kafka's, so only a closed session releases them.
    may_release = all(held[member][offset] < 3 for offset in range(first, last + 1))
    types = rng.choices([ACCEPT, RELEASE, REJECT, RENEW], [4, 4 * may_release, 1, 1], k=rng.choice([1, last - first + 1]))

    batches = [(first, last, types)]
    assert not pair.same(f"{member} acknowledges {batches}", Queue.acknowledge, member, batches)
    for offset in range(first, last + 1):
        kind = types[(offset - first) % len(types)]
        if kind != RENEW:
            del held[member][offset]
        if kind == RELEASE:
            pair.lipno.released.add(offset)
    if rng.random() < 0.2:
        pair.same("again, as if the answer was lost", lambda side: side.acknowledge(member, batches, side.turns[member] - 1))
    if rng.random() < 0.2 and RENEW not in types:
        pair.same("again, in the next turn", Queue.acknowledge, member, batches)


def err(pair: Pair[Queue], rng: random.Random, held: dict[str, Lent], member: str) -> None:
    foreign = [offset for other in MEMBERS if other != member for offset in sorted(held[other])]
    offset = rng.choice(foreign or [9_000])
    wrong = [[(offset, offset, [ACCEPT])], [(9_000, 9_001, [ACCEPT])], [(offset, offset - 1, [ACCEPT])], [(offset, offset, [9])]]
    wrong += [[(offset, offset + 2, [ACCEPT, ACCEPT])], [(offset, offset, [])], [(5, 6, [ACCEPT]), (1, 2, [ACCEPT])]]
    batches = rng.choice(wrong)
    pair.same(f"{member} errs with {batches}", Queue.acknowledge, member, batches)
    pair.same("a wrong turn", Queue.fetch, member, 1, turn=9_000)


def reopen(pair: Pair[Queue], held: dict[str, Lent], member: str) -> None:
    """Kafka releases the records of a closed session after it has answered."""
    pair.same(f"{member} closes its session", Queue.acknowledge, member, [], CLOSES)
    pair.same("a turn without a session", Queue.fetch, member, 1, turn=1)
    pair.do(lambda side: side.drained.clear())
    released = {offset for offset, count in held[member].items() if count < DELIVERIES_MAX}
    held[member] = pair.soon(f"{member} takes all", lambda side: side.drain(member), lambda lent: released <= lent.keys())


def around(pair: Pair[Queue], when: str) -> None:
    pair.same(f"listed {when}", Queue.listed)
    pair.same(f"described {when}", Queue.described)
    pair.same(f"a commit {when}", Queue.commit, pair.lipno.group)
    pair.same(f"committed offsets {when}", Queue.committed)
    pair.same(f"an offset's deletion {when}", Queue.delete_offset, pair.lipno.group)
    pair.same(f"an unknown topic is forgotten {when}", Queue.forget, "unknown")


def run(pair: Pair[Queue], rng: random.Random, steps: int) -> None:
    held: dict[str, Lent] = {member: {} for member in MEMBERS}
    pair.same("offsets without a group", Queue.offsets)
    pair.same("forgetting without a group", Queue.forget)
    pair.same("the first reset", Queue.reset, 0)
    for member in MEMBERS:
        pair.kafka.join(member)
        pair.lipno.join(member)
        pair.same(f"{member} opens its session", Queue.fetch, member, 1, wait_ms=20)

    mistakes: list[Fields] = [{"MemberEpoch": 9_000}, {"MemberEpoch": -2}, {"MemberId": "stranger"}, {"MemberId": ""}]
    mistakes += [{"GroupId": ""}, {"GroupId": "unknown"}, {"RackId": ""}, {"MemberEpoch": 0, "SubscribedTopicNames": []}]
    for changes in mistakes:
        pair.same(f"the mistake {changes}", Queue.refused, MEMBERS[0], **changes)
    around(pair, "with members")
    for label, tool in {"a reset": lambda side: side.reset(0), "forgetting": Queue.forget, "a deletion": Queue.delete}.items():
        pair.same(f"{label} with members", tool)

    for _ in range(steps):
        member, choice = rng.choice(MEMBERS), rng.randrange(20)
        if choice < 3:
            pair.same("a batch", Queue.produce, rng.randint(1, 8))
        elif choice < 11 and held[member]:
            acknowledge(pair, rng, held, member)
        elif choice < 17:
            # Kafka rounds released records up to those that were first lent together, and Lipno to a batch of the log.
            fetch(pair, held, member, rng.randint(1, 10), rng.random() < 0.3 or bool(pair.lipno.released))
        elif choice < 19:
            err(pair, rng, held, member)
        else:
            reopen(pair, held, member)
    pair.soon("the lag", lambda side: [lag for _, lag in side.offsets()])

    for member in MEMBERS:
        pair.same(f"{member} leaves", Queue.refused, member, MemberEpoch=-1)
        pair.same(f"{member} leaves again", Queue.refused, member, MemberEpoch=-1)
    around(pair, "without members")
    pair.same("a reset of an unknown topic", Queue.reset, 0, "unknown")
    pair.same("a reset of an unknown partition", Queue.reset, 0, None, 7)
    pair.same("a reset", Queue.reset, 0)
    pair.soon("offsets after the reset", Queue.offsets)
    pair.same("forgetting", Queue.forget)
    pair.same("forgetting again", Queue.forget)
    pair.same("offsets when forgotten", Queue.offsets)
    pair.same("deleted", Queue.delete)
    pair.same("listed when deleted", Queue.listed)
