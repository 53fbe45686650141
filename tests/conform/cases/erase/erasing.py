"""What the cases of erasure share: brokers and their files, people's records, and what must hold afterwards."""

import contextlib
import itertools
import json
import re
import shutil
import socket
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from cases.commands.program import Lipno, consumed
from cases.support import engines, marks, programs, s3
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import QUICK
from cases.support.context import Context
from cases.support.lake_cluster import wait_for_writers
from cases.support.schemas import expect
from cases.support.topics import get, wait_for_lake

Receipt = dict[str, Any]
SETTINGS = [*QUICK, "log.roll.ms=3600000", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
OTHERS = [b"anna", b"ben", b"cleo"]


class Held(NamedTuple):
    """A record as a consumer gets it."""

    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: tuple[Any, ...]

    def has(self, mark: bytes) -> bool:
        return mark in (self.key or b"") + (self.value or b"")


@dataclass
class Site:
    """One broker or three, and their lake."""

    context: Context
    folder: Path
    brokers: list[Broker]
    cluster: Cluster | None = None
    store_port: int | None = None
    # The case has done harm that a broker logs as an error.
    expects_errors: bool = False
    # The bucket's objects by their ETags, so that a search need not fetch thousands of them again.
    fetched: dict[str, bytes] = field(default_factory=dict)

    @property
    def first(self) -> Broker:
        return self.brokers[0]

    @property
    def bootstrap(self) -> str:
        return ",".join(broker.address for broker in self.brokers)

    @property
    def lipno(self) -> Lipno:
        return Lipno.at(self.context, self.first)

    def create(self, topic: str, partitions: int = 1, /, **configs: str) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        programs.create(admin, topic, partitions, len(self.brokers), **configs)
        wait_for(f"all brokers know {topic}", lambda: all(knows(broker, topic) for broker in self.brokers))

    def send(self, topic: str, pairs: Iterable[tuple[bytes | None, bytes | None]], **configs: Any) -> None:
        producer = Producer({"bootstrap.servers": self.bootstrap, "linger.ms": 50, **configs})
        for key, value in pairs:
            producer.produce(topic, value, key, headers=[("by", key)])
        assert producer.flush(60) == 0

    def commit(self, topic: str, pairs: Iterable[tuple[bytes | None, bytes | None]], **configs: Any) -> None:
        self.send(topic, pairs, **configs)
        wait_for_lake(self.first.lake_command, topic)

    def held(self, topic: str, isolation: str = "read_committed") -> list[Held]:
        messages: list[Any] = consumed(
            {"bootstrap.servers": self.bootstrap, "check.crcs": True, "isolation.level": isolation}, topic
        )
        found = (
            Held(m.partition(), m.offset(), m.timestamp()[1], m.key(), m.value(), tuple(m.headers() or ())) for m in messages
        )
        return sorted(found, key=lambda record: record[:2])

    def rows(self, table: str) -> list[tuple[Any, ...]]:
        """All columns, by DuckDB. PyIceberg must find the same offsets."""
        duckdb = engines.attached(self.first.http, s3.secret_of(self.first))
        rows = duckdb.execute(
            f"SELECT kafka_partition, kafka_offset, t::VARCHAR FROM lake.lipno.{table} t ORDER BY ALL"
        ).fetchall()

        loaded = engines.catalog(self.first.http, **s3.own_of(self.first)).load_table(f"lipno.{table}")
        places = loaded.scan(selected_fields=("kafka_partition", "kafka_offset")).to_arrow().to_pylist()
        expect(sorted((place["kafka_partition"], place["kafka_offset"]) for place in places), [row[:2] for row in rows])
        return list(rows)

    def wait_for_expiry(self, table: str) -> None:
        """Only one engine watches, because two that read one after the other may see the table before and after it."""
        duckdb = engines.attached(self.first.http, s3.secret_of(self.first))
        wait_for("the rows to expire", lambda: not duckdb.execute(f"SELECT kafka_offset FROM lake.lipno.{table}").fetchall())
        expect(self.rows(table), [])

    def objects(self) -> Iterator[tuple[str, bytes]]:
        if self.store_port is None:
            return
        client = s3.client(self.store_port, s3.READER)
        for page in client.get_paginator("list_objects_v2").paginate(Bucket=s3.BUCKET):
            for listed in page.get("Contents", ()):
                etag = listed["ETag"]
                with contextlib.suppress(client.exceptions.NoSuchKey):
                    if etag not in self.fetched:
                        answer = client.get_object(Bucket=s3.BUCKET, Key=listed["Key"])
                        etag = answer["ETag"]
                        self.fetched[etag] = answer["Body"].read()
                    yield listed["Key"], self.fetched[etag]

    def having(self, mark: bytes) -> list[str]:
        """Searches the data folders, the brokers' logs, their unnamed files and the lake."""
        running = [broker.process.pid for broker in self.brokers if broker.process.poll() is None]
        unnamed = itertools.chain.from_iterable(map(marks.unnamed_files, running))
        return marks.having(mark, itertools.chain(marks.files_below(self.folder), unnamed, self.objects()))

    def erase(self, topic: str, *words: str | Path) -> Receipt:
        receipt = dict(self.lipno.json("erase", "--topic", topic, *words, "--yes"))
        assert receipt["done"], receipt
        return receipt

    def verify(self, *topics: str) -> None:
        for topic in topics:
            assert self.first.lake_command("verify", topic)["ok"], topic


def knows(broker: Broker, topic: str) -> bool:
    return topic in AdminClient({"bootstrap.servers": broker.address}).list_topics(timeout=30).topics


@contextlib.contextmanager
def site(context: Context, brokers: int = 1, in_minio: bool = False, *more: str, wrong: str = "") -> Iterator[Site]:
    """A broker may warn, because the cases kill some, but none may log an error."""
    context.allow_lost_connections()
    env = {"CRASH_TEST_WRONG": wrong}

    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        store = stack.enter_context(s3.minio(context)) if in_minio else None
        lake = [*s3.settings(store.port, "lake"), *store.settings] if store else [f"lake.url={folder}/lake", "lake.shared=true"]
        settings = [*SETTINGS, *lake, *more]

        cluster = Cluster(context.binary, folder, settings, envs=[env] * 3) if brokers > 1 else None
        running = cluster.brokers if cluster else [Broker(context.binary, folder / "a", settings, env)]
        for broker in running:
            stack.callback(shutil.copy, broker.log, context.work / f"broker-{broker.folder.name}.log")
            stack.enter_context(broker)
        if cluster and "lake.shared=false" not in more:
            wait_for_writers(running[0], [1, 2, 3])

        at = Site(context, folder, running, cluster, store.port if store else None)
        yield at
        errors = [line for broker in running for line in broker.complaints() if " WARN " not in line]
        assert not errors or (at.expects_errors and "panicked" not in str(errors)), errors[:5]


def restart(at: Site, crash_at: str | None) -> None:
    for broker in at.brokers:
        broker.kill()
        broker.crash_at = crash_at
        broker.start()
        broker.crash_at = None
        if at.cluster:
            at.cluster.wait_whole()


def begin(broker: Broker, topic: str, request: dict[str, Any]) -> None:
    """The broker may die before it answers."""
    host, port = broker.http.split(":")
    body = json.dumps(request)
    head = f"POST /erasures/v1/topics/{topic} HTTP/1.1\r\nHost: {broker.http}\r\nContent-Length: {len(body)}\r\n\r\n"
    with socket.create_connection((host, int(port)), 60) as connection, contextlib.suppress(ConnectionError):
        connection.sendall((head + body).encode())
        answer = connection.recv(1024)
        assert not answer or answer.startswith(b"HTTP/1.1 200"), answer


def receipts(broker: Broker) -> list[Receipt]:
    """The newest first; none while the broker cannot say."""
    try:
        status, _, body = get(broker.http, "/erasures/v1")
    except OSError:
        return []
    return list(json.loads(body)["erasures"]) if status == 200 else []


def orders(people: Iterable[bytes], first: int = 0) -> list[tuple[bytes, bytes]]:
    """A record for each, which names the person in its key and in its value."""
    return [(person, json.dumps({"user": person.decode(), "n": n}).encode()) for n, person in enumerate(people, first)]


def among_others(mark: bytes, times: int = 3) -> list[tuple[bytes, bytes]]:
    return orders([OTHERS[0], mark, *OTHERS[1:]] * times)


def without(mark: bytes, records: list[Held]) -> list[Held]:
    return [record for record in records if not record.has(mark)]


def offsets_in(receipt: Receipt) -> list[tuple[int, int]]:
    ranges = receipt["offsets"].items()
    return sorted(
        (int(partition), offset) for partition, own in ranges for first, last in own for offset in range(first, last + 1)
    )


def lacking_places(names: list[str], places: dict[str, str]) -> list[str]:
    """The places, given as patterns, in which none of these files is."""
    return [place for place, pattern in places.items() if not any(re.search(pattern, name) for name in names)]
