"""An erasure goes on after a kill at each of its steps, under load, in each kind of topic."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest
from confluent_kafka import Producer

from cases.erase.erasing import Held, Site, begin, receipts, restart, site, without
from cases.mirrors.mirroring import wait_copied
from cases.support import records
from cases.support.arranging import arranged
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.cold import COLD, wait_released
from cases.support.context import Context
from cases.support.feed import Feed
from cases.support.latest import MERGING
from cases.support.marks import new_mark
from cases.support.schemas import Writer, expect, record
from cases.support.topics import alter, wait_for_lake
from cases.support.variants import variant

TOPIC = "orders"
STEPS = ["counted", "segment", "disks", "file", "table", "history", "swept"]
SETTINGS = ["lake.commit.interval.ms=2000", "log.cleaner.backoff.ms=500", "mirror.sync.interval.ms=200"]
KINDS = {
    "cold": {**COLD, "lake_latest": "true"},
    "compacted": {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": "0", **MERGING},
    "arranged": {**COLD, "lake_partition_by": "user", "lake_sort_by": "n", "lake_arrange_interval_ms": "2000"},
    "Avro": {},
    "mirrored": {},
}


@dataclass
class Orders:
    """A topic of one kind. Each record has its own number, and its own key unless it is of a person who is to be erased."""

    kind: str
    at: Site
    # Where producers write: the site itself, or the source of its mirror.
    origin: Site
    write_avro: Writer | None = None
    count: int = 0
    acknowledged: list[bytes] = field(default_factory=list)

    def produce(self, producer: Producer, user: bytes, **more: Any) -> None:
        self.count += 1
        fields = {"user": user.decode(), "n": self.count}
        value = self.write_avro(**fields) if self.write_avro else json.dumps(fields).encode()
        has_own_key = user in (b"load", b"other") or self.write_avro
        producer.produce(TOPIC, value, b"%d" % self.count if has_own_key else user, **more)

    def request(self, mark: bytes) -> dict[str, Any]:
        return {"where": {"user": [mark.decode()]}} if self.write_avro else {"keys": [mark.decode()]}

    def wait_for_table(self) -> None:
        if self.origin is not self.at:
            wait_copied(self.origin.bootstrap, self.at.bootstrap, TOPIC)
        wait_for_lake(self.at.first.lake_command, TOPIC)

    def fill(self, people: list[bytes]) -> None:
        """Each codec has a transaction that is aborted, and one that is committed."""
        for codec in records.CODECS:
            producer = Producer(
                {"bootstrap.servers": self.origin.bootstrap, "transactional.id": "shop", "compression.type": codec}
            )
            producer.init_transactions(60)
            for end in (producer.abort_transaction, producer.commit_transaction):
                producer.begin_transaction()
                for person in people * 2:
                    self.produce(producer, person)
                    self.produce(producer, b"other")
                assert producer.flush(60) == 0
                end(60)
        self.wait_for_table()

    def send_load(self, producer: Producer, count: int) -> None:
        def on_delivery(error: object, message: Any) -> None:
            if not error:
                self.acknowledged.append(message.value())

        for _ in range(count):
            self.produce(producer, b"load", on_delivery=on_delivery)
        producer.poll(0)

    def held_before_load(self) -> list[Held]:
        """Compaction may take all but the last record of a key at any time."""
        found = without(b"load", self.at.held(TOPIC))
        if self.kind != "compacted":
            return found
        last = {held.key: held for held in found}
        return [held for held in found if last[held.key] is held]


@contextlib.contextmanager
def filled(at: Site, kind: str, people: list[bytes]) -> Iterator[Orders]:
    with contextlib.ExitStack() as stack:
        orders = Orders(kind, at, at)
        if kind == "mirrored":
            source = stack.enter_context(Broker(at.context.binary, at.context.work / "source", ["lake.mode=off"]))
            orders.origin = Site(at.context, source.folder, [source])
        orders.origin.create(TOPIC, 3, segment_ms="2000", **KINDS[kind])
        if kind == "mirrored":
            at.lipno("mirror", "add", "old", "--from", orders.origin.bootstrap)
        if kind == "Avro":
            orders.write_avro = Writer(at.first, TOPIC, record(user="string", n="long"))

        orders.fill(people)
        if kind == "arranged":
            arranged(at.first, TOPIC)
        if kind in ("cold", "arranged"):
            # Some records are only in the table, and others also in the logs.
            wait_released(at.first, TOPIC)
            alter(at.bootstrap, TOPIC, local_retention_ms="3600000")
            orders.fill(people)
        yield orders


def erase_through_kills(at: Site, request: dict[str, Any]) -> int:
    """Starts each broker again that dies meanwhile, and returns how many did."""
    before = len(receipts(at.first))
    # A start waits for a quorum, while further brokers may die.
    starts: dict[Broker, Background] = {}
    begin(at.first, TOPIC, request)

    def is_done() -> bool:
        for broker in at.brokers:
            if broker not in starts and broker.process.poll() is not None:
                expect(broker.process.returncode, -9)
                broker.process.stdout.close()
                starts[broker] = Background(broker.start)

        found = receipts(at.first)
        return len(found) > before and found[0]["done"]

    wait_for(lambda: f"the receipt: {receipts(at.first)[:1]}", is_done, 150)
    for start in starts.values():
        start.join()
    return len(starts)


@pytest.mark.case("erase: goes on after a kill at each step, under load, {kind}, {where}")
@pytest.mark.limit(300, full=1200)
@pytest.mark.parametrize(
    ("kind", "where"),
    [
        ("cold", "one broker and a folder"),
        *(variant(kind, "three brokers and MinIO", needs=["minio"], full=True) for kind in KINDS),
    ],
)
def test_kills(context: Context, kind: str, where: str) -> None:
    is_three = where.startswith("three")
    steps = STEPS if context.full else STEPS[::3]
    people = {step: new_mark() for step in steps}
    with site(context, 3 if is_three else 1, is_three, *SETTINGS) as at, filled(at, kind, list(people.values())) as orders:
        wanted = orders.held_before_load()
        producer = Producer({"bootstrap.servers": orders.origin.bootstrap, "enable.idempotence": True, "log_level": 0})

        sent = 0
        for step, mark in people.items():
            # The load pauses for the search, or a slow search would leave ever more files for the next.
            with Feed(lambda numbers: orders.send_load(producer, len(numbers)), each=3, pause=0.05) as feed:
                restart(at, f"erase-{step}")
                assert erase_through_kills(at, orders.request(mark)) > 0, f"no broker came to the step {step}"
            sent += feed.count

            expect(at.having(mark), [])
            wanted = without(mark, wanted)
        assert producer.flush(120) == 0
        orders.wait_for_table()

        found = at.held(TOPIC)
        expect(orders.held_before_load(), wanted)
        expect(len(orders.acknowledged), sent)
        expect(sorted(held.value or b"" for held in found if held.has(b"load")), sorted(orders.acknowledged))
        expect([row[:2] for row in at.rows(TOPIC)], [held[:2] for held in found])
        expect([at.having(mark) for mark in people.values()], [[]] * len(people))
        at.verify(TOPIC)
        if kind == "mirrored":
            at.lipno("mirror", "verify", "old")
        context.note(f"{len(steps)} steps beside {sent} records")
