"""A load that aborts, compacts and widens, and the proof that readers of live tables get each record once."""

import contextlib
import itertools
import json
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from confluent_kafka import IsolationLevel, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from cases.support import engines, s3
from cases.support.broker import Broker, wait_for
from cases.support.context import Context, logger
from cases.support.lake_cluster import world
from cases.support.lake_truth import one_broker
from cases.support.topics import alter, get

TOPIC = "busy"
PARTITIONS = 6
WRITING_SECONDS = 2
# Each has whole numbers until its turn comes.
WIDENED = ("a", "b", "c")
COLUMNS = ("kafka_partition", "kafka_offset", "n", *WIDENED)
QUERY = f"SELECT {', '.join(COLUMNS)} FROM lake.{{}}.{TOPIC}"
DEFAULTS = ["lake.commit.interval.ms=60000", "log.cleaner.backoff.ms=200"]

Row = tuple[Any, ...]
Offsets = dict[int, int]
# Gives the live table's rows, and the snapshot's offsets if the engine shows them.
Engine = Callable[[], tuple[list[Row], Offsets]]


def offsets_in(text: str) -> Offsets:
    return {int(p): int(to) for p, to in (pair.split(":") for pair in text.split(",") if pair)}


class Clients:
    """A plain and a transactional producer. Records that will be aborted have a negative `n`."""

    def __init__(self, bootstrap: str) -> None:
        self.config = {"bootstrap.servers": bootstrap, "logger": logger("producer"), "enable.idempotence": True}
        self.numbers, self.widened, self.stop = itertools.count(1), 0, threading.Event()
        self.written: set[int] = set()
        self.until = 0.0

    def go_on(self) -> None:
        """They write for a while from now. Without pauses, slow queries would meet ever more files, and get slower still."""
        self.until = time.monotonic() + WRITING_SECONDS

    def turns(self, pause: float) -> Iterator[None]:
        while not self.stop.wait(pause):
            if time.monotonic() < self.until:
                yield

    def send(self, producer: Producer, sign: int = 1) -> int:
        n = next(self.numbers)
        value = {name: n + 0.5 if at < self.widened and n % 7 == 0 else n for at, name in enumerate(WIDENED)}
        producer.produce(TOPIC, json.dumps({"n": sign * n, **value}), str(n % 50))
        return n

    def plain(self) -> None:
        producer = Producer(self.config)
        for _ in self.turns(0.01):
            self.written.add(self.send(producer))
            producer.poll(0)
        assert producer.flush(60) == 0

    def transactions(self) -> None:
        producer, r = Producer({**self.config, "transactional.id": "live"}), random.Random(1)
        producer.init_transactions(60)
        for _ in self.turns(0.05):
            sign = r.choice((1, -1))
            producer.begin_transaction()
            numbers = [self.send(producer, sign) for _ in range(4)]
            assert producer.flush(60) == 0
            self.stop.wait(r.random() / 10)
            (producer.commit_transaction if sign > 0 else producer.abort_transaction)(60)
            self.written.update(numbers if sign > 0 else ())


def readable(bootstrap: str) -> Offsets:
    def ask() -> Offsets:
        # A new client, because an old one keeps asking a leader that is dead.
        admin = AdminClient({"bootstrap.servers": bootstrap, "logger": logger("admin")})
        asked = {TopicPartition(TOPIC, p): OffsetSpec.latest() for p in range(PARTITIONS)}
        try:
            answers = admin.list_offsets(asked, isolation_level=IsolationLevel.READ_COMMITTED, request_timeout=2)
            return {p.partition: answer.result().offset for p, answer in answers.items()}
        except KafkaException:
            return {}

    return dict(wait_for("the partitions' ends", ask))


def judge(results: list[tuple[Offsets, list[Row], Offsets]], final: list[Row]) -> None:
    for n, (before, rows, told) in enumerate(results):
        ends = told or {p: max([to, *(row[1] + 1 for row in rows if row[0] == p)]) for p, to in before.items()}
        assert all(ends.get(p, 0) >= to for p, to in before.items()), f"it ends at {ends}, before {before}"
        wanted = [row for row in final if row[1] < ends.get(row[0], 0)]
        places = [row[:2] for row in sorted(set(rows) ^ set(wanted))]
        assert sorted(rows) == wanted, f"query {n}, from {before} to {told}: {len(rows)} rows of {len(wanted)}, at {places}"


def prove(context: Context, brokers: list[Broker], queries: list[Engine], whole: Callable[[], None]) -> None:
    """`brokers[0]` has the catalog. `whole` waits until any broker may be lost."""
    first, bootstrap = brokers[0], ",".join(b.bootstrap for b in brokers)
    admin = AdminClient({"bootstrap.servers": bootstrap, "logger": logger("admin")})
    config = {"cleanup.policy": "compact,delete", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01"}
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, len(brokers), config=config)])[TOPIC].result(30)
    clients, results = Clients(bootstrap), []
    # Each query reads all files, and each step adds some, so slow readers get fewer: those of moto, and the JVMs.
    is_slow = s3.own_of(first) or len(queries) == 1
    steps = (3 if context.full else 2) if is_slow else (20 if context.full else 4)

    def query(engine: Engine) -> None:
        before = readable(first.bootstrap)
        try:
            results.append((before, *engine()))
        except Exception as e:
            # Spark loads a table again before it runs a query, and ends the query if a column has become wider in between.
            assert "type has changed from BIGINT to DOUBLE" in str(e), e

    def load() -> Offsets:
        status, _, body = get(first.http, f"/v1/namespaces/lipno_live/tables/{TOPIC}")
        assert status in (200, 503), body
        return offsets_in(json.loads(body)["metadata"]["properties"]["lipno.offsets"]) if status == 200 else {}

    def has_begun() -> bool:
        clients.go_on()
        return len(load()) == PARTITIONS

    with ThreadPoolExecutor(2 + len(queries)) as pool:
        producers = [pool.submit(clients.plain), pool.submit(clients.transactions)]
        try:
            wait_for("the first rows", has_begun)
            for turn in range(len(WIDENED)):
                dead = brokers[turn % len(brokers)] if turn % len(brokers) else None
                if dead:
                    clients.go_on()
                    dead.kill()
                    wait_for("new leaders", load)
                for step in range(steps):
                    clients.widened += step == steps // 2
                    clients.go_on()
                    list(pool.map(query, queries))
                if dead:
                    dead.start()
                    whole()
                committed = first.lake_command("offsets", TOPIC)["offsets"]
                for done in admin.delete_records([TopicPartition(TOPIC, int(p), to) for p, to in committed.items()]).values():
                    # Leaders may be moving back.
                    with contextlib.suppress(KafkaException):
                        done.result(60)
        finally:
            clients.stop.set()
        for producer in producers:
            producer.result()
    alter(bootstrap, TOPIC, lake_commit_interval_ms="100")
    d = engines.attached(first.http, s3.secret_of(first))
    wait_for(
        "all is committed", lambda: d.execute(f"SELECT count(*) FROM lake.lipno.{TOPIC}").fetchone()[0] >= len(clients.written)
    )
    final = sorted(d.execute(QUERY.format("lipno")).fetchall())
    assert sorted(row[2] for row in final) == sorted(clients.written)
    assert len(results) >= (steps * len(queries) - 1) * len(WIDENED)
    judge(results, final)
    context.note(f"{len(results)} queries, {len(final):,} rows")


@contextlib.contextmanager
def place(context: Context, count: int, on: str, *more: str) -> Iterator[tuple[list[Broker], Callable[[], None], int | None]]:
    """The brokers, what waits until they are whole, and the port of their S3."""
    settings = [*DEFAULTS, *([] if context.full else ["lake.live.wait.ms=25000"]), *more]
    if count > 1:
        with world(context, on, own=settings) as (cluster, moto):
            yield cluster.brokers, cluster.wait_whole, moto.port if moto else None
        return
    with contextlib.ExitStack() as stack:
        moto = s3.Moto() if on == "S3" else None
        if moto:
            stack.callback(moto.stop)
        broker = stack.enter_context(one_broker(context, *settings, *(s3.settings(moto.port, "live") if moto else ())))
        yield [broker], lambda: None, moto.port if moto else None
