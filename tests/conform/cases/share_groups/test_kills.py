"""Three libraries share a queue while brokers are killed. SHARE_KILLS sets how many."""

import contextlib
import itertools
import os
import random
import statistics
import threading
import time
from collections import defaultdict
from dataclasses import dataclass
from functools import partial

import pytest

from cases.commands.program import Lipno, consumed
from cases.share_groups.members import LIBRARIES, NEEDS, Delivery, Member, Queues, as_written
from cases.support import figures
from cases.support.background import Background
from cases.support.broker import wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context

pytestmark = pytest.mark.needs(*NEEDS)

PARTITIONS = 3
LIMIT = 5
WORDS = ["accept"] * 17 + ["retry", "reject", "release"]
Place = tuple[int, int]


@dataclass
class Handled:
    delivery: Delivery
    verdict: str
    polled_at: float
    # When the broker confirmed the verdict, if it did.
    confirmed_at: float | None


class Load:
    """A producer and some members, each in a thread."""

    def __init__(self, queues: Queues, members: list[Member], words: list[str]) -> None:
        self.handled: list[Handled] = []
        self.stops_sending = threading.Event()
        self.stops_working = threading.Event()
        self.sender = Background(lambda: self.send(queues, words))
        self.workers = [Background(partial(self.work, member)) for member in members]

    def send(self, queues: Queues, words: list[str]) -> None:
        producer = queues.producer()
        choices = random.Random(1)
        for n in itertools.count():
            producer.produce("jobs", f"{choices.choice(words)} {n}", partition=n % PARTITIONS)
            producer.poll(0)
            if self.stops_sending.wait(0.01):
                break
        assert producer.flush(60) == 0

    def work(self, member: Member) -> None:
        while not self.stops_working.is_set():
            if polled := member.poll():
                polled_at = time.monotonic()
                verdicts = [as_written(delivery) for delivery in polled]
                outcomes = member.acknowledge(verdicts)
                now = time.monotonic()
                for delivery, verdict in zip(polled, verdicts, strict=True):
                    self.handled.append(
                        Handled(delivery, verdict, polled_at, now if outcomes.get(delivery.partition) == "" else None)
                    )

    def wait_going(self, since: float) -> dict[int, float]:
        """Waits for a confirmed delivery from each partition. Returns how long after `since` they were polled."""
        found: dict[int, float] = {}
        seen = len(self.handled)

        def has_all() -> bool:
            for worker in [self.sender, *self.workers]:
                if worker.outcome.done():
                    worker.join()
            for one in self.handled[seen:]:
                if one.confirmed_at and one.polled_at > since:
                    found.setdefault(one.delivery.partition, one.polled_at - since)
            return len(found) == PARTITIONS

        wait_for(lambda: f"deliveries from all partitions: {found}", has_all, 90)
        return found

    def stop(self) -> None:
        self.stops_sending.set()
        self.stops_working.set()
        for worker in self.workers:
            worker.join()


def judge(handled: list[Handled], sent: set[Place], letters: dict[Place, int]) -> None:
    """`letters`: the delivery counts in the dead letters."""
    history = defaultdict(list)
    for one in handled:
        history[one.delivery.partition, one.delivery.offset].append(one)

    for place in sorted(sent):
        all_of = history[place]
        verdicts = {one.verdict for one in all_of}
        # A delivery counts even if its response is lost, so a record may reach its limit unseen.
        assert "accept" in verdicts or place in letters, f"{place} is lost: {all_of}"
        assert "reject" in verdicts or letters.get(place, LIMIT) == LIMIT, f"{place} was given up early: {all_of}"
        assert all(one.delivery.count <= LIMIT for one in all_of), all_of

        for final in (one for one in all_of if one.confirmed_at and one.verdict != "release"):
            # A library may hand out an earlier delivery late, from its buffer.
            later = [one for one in all_of if one.polled_at > final.confirmed_at and one.delivery.count >= final.delivery.count]
            assert not later, f"{place} came again after {final}: {later}"


@pytest.mark.case("share groups: kills leave no record unfinished, and none comes again after a confirmed accept")
@pytest.mark.limit(240, full=7200)
def test_kills(context: Context, cluster: Cluster) -> None:
    context.allow_lost_connections()
    kills = int(os.environ.get("SHARE_KILLS", "500" if context.full else "3"))
    choices = random.Random(context.seed(1))
    queues = Queues(context, *cluster.brokers)
    queues.create("jobs", PARTITIONS)
    queues.create("dlq.jobs", errors_deadletterqueue_group_enable="true")
    queues.configure("g", errors_deadletterqueue_topic_name="dlq.jobs", share_record_lock_duration_ms="15000")

    def lag() -> int:
        return int(Lipno.at(context, cluster.brokers[0]).json("group", "describe", "g")["lag"])

    with contextlib.ExitStack() as running:
        members = [running.enter_context(queues.member(library, "g", "jobs", may_complain=True)) for library in LIBRARIES]
        load = Load(queues, members, WORDS)
        running.callback(load.stop)
        load.wait_going(0)
        for turn in range(kills):
            broker = cluster.brokers[turn] if turn < 3 else choices.choice(cluster.brokers)
            broker.kill()
            # Some come back before the others have taken over.
            if turn < 3 or choices.random() < 0.7:
                load.wait_going(time.monotonic())
            broker.start()
            cluster.wait_whole()

        load.stops_sending.set()
        load.sender.join()
        wait_for("all records to be finished", lambda: lag() == 0, 120)

    sent = {(message.partition(), message.offset()) for message in consumed(queues.configs, "jobs")}
    letters = {}
    for letter in consumed(queues.configs, "dlq.jobs"):
        facts = {name.removeprefix("__dlq.errors."): value for name, value in letter.headers()}
        letters[int(facts["partition"]), int(facts["offset"])] = int(facts["delivery.count"])
    judge(load.handled, sent, letters)
    context.note(f"{kills} kills, {len(sent)} records, {len(load.handled)} deliveries, {len(letters)} dead letters")


@pytest.mark.case("share: figures of the pause after a leader is killed")
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.limit(600)
def test_pause(context: Context) -> None:
    context.allow_lost_connections()
    with Cluster(figures.program(context), context.work) as cluster:
        queues = Queues(context, *cluster.brokers)
        queues.create("jobs", PARTITIONS)

        for library in LIBRARIES:
            pauses = []
            with queues.member(library, library, "jobs", may_complain=True) as member:
                load = Load(queues, [member], ["accept"])
                for partition in range(PARTITIONS):
                    load.wait_going(time.monotonic())
                    # Otherwise franz-go has just asked for metadata after the last kill, and waits 5 s before it asks again.
                    time.sleep(6)
                    leader = queues.admin.list_topics("jobs", 60).topics["jobs"].partitions[partition].leader
                    broker = cluster.brokers[leader - 1]
                    broker.kill()
                    pauses.append(max(load.wait_going(time.monotonic()).values()))
                    broker.start()
                    cluster.wait_whole()
                load.stop()
                load.sender.join()
            metrics = [("median", statistics.median(pauses), "s"), ("longest", max(pauses), "s")]
            figures.note(context, f"from kill -9 of a leader to the next delivery to {library}", *metrics)
