"""A bucket that refuses some requests for good: puts without a checksum, deletes, or a step of one of the lake's jobs."""

import contextlib
import re
from collections.abc import Callable, Iterator

import pytest
from confluent_kafka import Producer

from cases.support import s3, stores
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, QUICK, values, wait_released
from cases.support.context import Context
from cases.support.front import Answer, Request
from cases.support.lake_cluster import wait_for_writers
from cases.support.published import numbers
from cases.support.schemas import expect, settled, status
from cases.support.topics import alter, create, delete, send, wait_for_lake

DENIED = 403, b"<Error><Code>AccessDenied</Code></Error>"


@contextlib.contextmanager
def behind(context: Context, on: str, rule: Callable[[Request], Answer], *settings: str) -> Iterator[tuple[Broker, stores.Store]]:
    with stores.started(context, on) as store:
        proxy = s3.Proxy(store.port)
        proxy.rule = rule
        own = [*QUICK, *store.settings("lake", f"127.0.0.1:{proxy.port}"), *settings]
        with Broker(context.binary, context.work / f"broker-{store.port}", own) as broker:
            yield broker, store
        proxy.stop()


def goes_on(broker: Broker, commits: int) -> None:
    create(broker.bootstrap, "t", **COLD)
    for n in range(commits):
        send(broker.bootstrap, "t", numbers(n))
        wait_released(broker, "t", n + 1)
    expect(values(broker, "t"), numbers(*range(commits)))


@pytest.mark.case("refusals: puts get the checksum that a bucket asks for, and no other")
@pytest.mark.needs("minio")
def test_checksums(context: Context) -> None:
    def with_store(wanted: set[str], message: str) -> None:
        def rule(request: Request) -> Answer:
            signed = set(re.findall(r"content-md5|x-amz-checksum-\w+", request.headers["authorization"]))
            refusal = 400, f"<Error><Code>InvalidRequest</Code><Message>{message}</Message></Error>".encode()
            return refusal if request.method == "PUT" and signed != wanted else None

        with behind(context, "S3", rule) as (broker, _):
            expect(broker.lake_command("status")["store_error"], None)
            goes_on(broker, 1)

    with_store(set(), "Unsupported header")
    with_store({"x-amz-checksum-sha256"}, "Content-MD5 OR x-amz-checksum- HTTP header is required for Object Lock")
    with_store({"content-md5"}, "Missing required header for this request: Content-Md5")


@stores.case("refusals: commits, saves and releases go on while deletes are denied", pytest.mark.full)
def test_no_deletes(context: Context, on: str) -> None:
    is_denied = True

    def rule(request: Request) -> Answer:
        if not (is_denied and stores.is_removal(request)):
            return None
        if not request.path.endswith("?delete"):
            return DENIED
        keys = re.findall(b"<Key>.*?</Key>", request.body)
        errors = b"".join(b"<Error>%b<Code>AccessDenied</Code><Message>No</Message></Error>" % key for key in keys)
        return 200, b"<DeleteResult>%b</DeleteResult>" % errors

    with behind(context, on, rule, "lake.orphan.age.ms=1000") as (broker, _):
        assert "files cannot be removed" in broker.lake_command("status")["store_error"]
        goes_on(broker, 70 if context.full else 4)
        assert "cannot be saved" not in broker.log_text()
        expect(status(broker, "t")["error"], None)

        # So few commits may leave nothing to remove, but a dropped table does.
        is_denied = False
        create(broker.bootstrap, "gone", lake_on_topic_delete="drop")
        send(broker.bootstrap, "gone", numbers(0))
        wait_for_lake(broker.lake_command, "gone")
        delete(broker.bootstrap, "gone")
        wait_for("a delete succeeds", lambda: not broker.lake_command("status")["store_error"])


class Failing:
    """Denies the requests that match `pattern`, and notes the puts that it lets through meanwhile."""

    def __init__(self) -> None:
        self.pattern = ""
        self.denials = 0
        self.stored: list[str] = []

    def rule(self, request: Request) -> Answer:
        path = stores.key_of(request.path)
        if self.pattern and re.fullmatch(self.pattern, f"{request.method} {path}"):
            self.denials += 1
            return DENIED
        if self.pattern and request.method == "PUT":
            self.stored.append(path)
        return None

    @contextlib.contextmanager
    def leaves_nothing(self, store: stores.Store, pattern: str, left: str) -> Iterator[None]:
        """The block starts a job that fails. Files of its later attempts whose names match `left` must go."""
        self.denials = 0
        self.pattern = pattern
        yield
        wait_for(f"a failure of {pattern}", lambda: self.denials)
        self.stored.clear()
        files = wait_for("another attempt", lambda: {path for path in self.stored[:] if re.search(left, path)})
        denials = self.denials
        wait_for("its failure", lambda: self.denials > denials)
        wait_for(f"the removal of {files}", lambda: files.isdisjoint(store.names()), 30)
        self.pattern = ""


@stores.case("refusals: a job that keeps failing leaves no files", pytest.mark.full)
@pytest.mark.release
@pytest.mark.limit(240)
def test_no_piles(context: Context, on: str) -> None:
    failing = Failing()
    commits = r"PUT .*/metadata/snap-.*"
    with behind(context, on, failing.rule, "lake.upkeep.interval.ms=3600000") as (broker, store):
        producer = Producer({"bootstrap.servers": broker.bootstrap})

        def produce(n: float) -> None:
            producer.produce("t", *numbers(n), b"key")
            assert producer.flush(30) == 0

        create(broker.bootstrap, "t", **COLD)
        for n in range(10):
            produce(n)
            wait_released(broker, "t", 0)
            settled(broker, "t")

        # A conversion, a commit and a fill.
        for value, pattern, left in ((10, r"GET .*\.parquet", "parquet$"), (11, commits, "avro$"), (0.5, commits, "parquet$")):
            with failing.leaves_nothing(store, pattern, left):
                produce(value)
            settled(broker, "t")

        with failing.leaves_nothing(store, commits, "parquet$"):
            alter(broker.bootstrap, "t", lake_latest="true")
        wait_for("the state table", lambda: status(broker, "t").get("latest", {}).get("is_outdated") is False)

        # A merge.
        context.allow_lost_connections()
        broker.stop()
        broker.settings.pop()
        with failing.leaves_nothing(store, commits, "parquet$"):
            broker.start()
        wait_for("the merge", lambda: status(broker, "t")["files"] < 10)

        with failing.leaves_nothing(store, r"PUT .*/t[^/]*log[^/]*/.*\.parquet", "parquet$"):
            alter(broker.bootstrap, "t", lake_sort_by="n", lake_arrange_interval_ms="1000")

        expect(values(broker, "t"), numbers(*range(12), 0.5))
        assert broker.lake_command("verify", "t")["ok"]


@stores.case("refusals: three brokers share a bucket that denies deletes", pytest.mark.full)
@pytest.mark.full
def test_shared_without_deletes(context: Context, store: stores.Store) -> None:
    proxy = s3.Proxy(store.port)
    proxy.rule = lambda request: DENIED if stores.is_removal(request) else None
    cluster = Cluster(context.binary, context.work, [*QUICK, *store.settings("lake", f"127.0.0.1:{proxy.port}")])
    try:
        wait_for_writers(cluster.brokers[0], [1, 2, 3])
        goes_on(cluster.brokers[0], 3)
        for broker in cluster.brokers:
            assert "files cannot be removed" in broker.lake_command("status")["store_error"]
    finally:
        cluster.kill()


@stores.case("refusals: saves that keep failing leave no pile of parts", pytest.mark.full)
def test_failing_saves(context: Context, on: str) -> None:
    refused = 0

    def rule(request: Request) -> Answer:
        nonlocal refused
        is_save = request.method == "PUT" and bool(re.search(r"_lipno-saves/lipno/\d{20}$", stores.key_of(request.path)))
        refused += is_save
        return DENIED if is_save else None

    with behind(context, on, rule, "lake.saves=true") as (broker, store):
        wait_for("six attempts", lambda: refused >= 6)
        broker.kill()
        assert len([key for key in store.names() if "/parts/" in key]) <= 1
