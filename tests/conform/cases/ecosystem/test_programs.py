"""Programs that are built on Kafka, as they are: a Streams application and Connect workers, while broker and program are killed.

Both live on what a broker promises: compacted topics for their state, groups of their own, transactions. Each runs on one
broker, and on three of which each is away in turn.
"""

import json
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.feed import Feed
from cases.support.ports import free_port
from cases.support.programs import AFTER_A_KILL, Program, Tail, create, read, replicas_of

pytestmark = pytest.mark.cold_reads

WORDS = ["lake", "log", "river", "table", "segment", "offset", "raft"]


# Ends brokers and starts them again, and calls its argument whenever clients must be able to go on.
Restarts = Callable[[Callable[[], object]], None]
# Runs a program with a context, the brokers' addresses and the topics' number of replicas.
Job = Callable[[Context, str, int, Restarts], None]


def on_one(context: Context, job: Job) -> None:
    with Broker(context.binary, context.work / "broker") as broker:

        def restart(goes_on: Callable[[], object]) -> None:
            broker.kill()
            broker.start()
            goes_on()

        job(context, broker.bootstrap, 1, restart)


def on_three(context: Context, job: Job) -> None:
    with Cluster(context.binary, context.work) as cluster:
        job(context, cluster.bootstrap, 3, lambda goes_on: cluster.restarts(goes_on, context.full))
        found = replicas_of(cluster.bootstrap)
        assert all(n == {3} for n in found.values()), found


def streams(context: Context, bootstrap: str, replicas: int, restarts: Restarts) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    create(admin, "lines", 3, replicas)
    create(admin, "counts", 3, replicas)
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    said = Counter(dict.fromkeys(WORDS, 0))
    tail = Tail(bootstrap, "counts", 3)

    def say(numbers):
        for i in numbers:
            line = [WORDS[(i * j + j) % len(WORDS)] for j in range(1, 4)]
            said.update(line)
            producer.produce("lines", key=str(i), value=" ".join(line))
        producer.poll(0)

    def reach(wanted):
        wait_for(lambda: f"the counts {wanted}: {tail.keys}", lambda: tail.counts() >= wanted, 90)

    def goes_on():
        reach(Counter({word: said[word] + 10 for word in WORDS}))

    with Program(context, "WordCount", bootstrap, "words", "lines", "counts", context.work / "state") as app:
        with Feed(say, each=2, pause=0.05):
            goes_on()
            restarts(goes_on)
            app.kill()
            app.start()
            goes_on()
        assert producer.flush(60) == 0
        reach(said)
    got = {word: [] for word in WORDS}
    for word, n in read(bootstrap, "counts", 3):
        got[word.decode()].append(int(n))
    # Each count once and in order: nothing was counted twice, and nothing left out.
    wrong = {w: n for w, n in got.items() if n != list(range(1, said[w] + 1))}
    assert not wrong, {w: (said[w], len(n), n[:50]) for w, n in wrong.items()}
    log = "words-counts-changelog"
    described = admin.describe_configs([ConfigResource(ResourceType.TOPIC, log)])
    policy = next(iter(described.values())).result(30)["cleanup.policy"].value
    assert policy == "compact", policy
    context.note(f"{said.total():,} words")


WORKER = {
    **AFTER_A_KILL,
    "group.id": "connect",
    "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    "config.storage.topic": "connect-configs",
    "offset.storage.topic": "connect-offsets",
    "status.storage.topic": "connect-status",
    "exactly.once.source.support": "enabled",
    "offset.flush.interval.ms": 500,
    # A shorter start: else it looks through all classes for connectors.
    "plugin.discovery": "service_load",
}


def connect(context: Context, bootstrap: str, replicas: int, restarts: Restarts) -> None:
    work = context.work
    port = free_port()
    worker = {**WORKER, "bootstrap.servers": bootstrap, "listeners": f"http://127.0.0.1:{port}"}
    worker |= {f"{what}.storage.replication.factor": replicas for what in ("config", "offset", "status")}
    (work / "worker.properties").write_text("".join(f"{k}={v}\n" for k, v in worker.items()))
    source, sink = work / "in.txt", work / "out.txt"
    lines = []

    def write(numbers):
        new = [f"line {i}" for i in numbers]
        lines.extend(new)
        with source.open("a") as f:
            f.write("".join(f"{line}\n" for line in new))

    def rest(path, body=None):
        url = f"http://127.0.0.1:{port}{path}"
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=20) as r:
                return json.load(r)
        except urllib.error.URLError, OSError, ValueError:
            return None

    def running():
        all_of = [rest(f"/connectors/{name}/status") for name in ("source", "sink")]
        return all(s and s["tasks"] and s["tasks"][0]["state"] == "RUNNING" for s in all_of)

    def reach(count):
        """The sink reads only what is committed, so its file shows how far both have come."""
        due = {f"line {i}" for i in range(count)}
        wait_for(
            lambda: f"{count} lines in the sink's file: {[rest(f'/connectors/{name}/status') for name in connectors]}",
            lambda: sink.exists() and due <= set(sink.read_text().splitlines()),
            120,
        )

    def goes_on():
        reach(len(lines) + 10)

    source.touch()
    create(AdminClient({"bootstrap.servers": bootstrap}), "copied", 1, replicas)
    connectors = {
        "source": {
            "connector.class": "FileStreamSource",
            "file": str(source),
            "topic": "copied",
            "exactly.once.support": "required",
        },
        "sink": {
            "connector.class": "FileStreamSink",
            "file": str(sink),
            "topics": "copied",
            "consumer.override.isolation.level": "read_committed",
        },
    }
    with Program(context, "org.apache.kafka.connect.cli.ConnectDistributed", work / "worker.properties") as app:
        app.wait_for("answer of the worker", lambda: rest("/connectors") is not None, 90)
        for name, config in connectors.items():
            body = {"name": name, "config": {**config, "tasks.max": "1"}}
            wait_for(f"the {name} to be taken", lambda b=body: rest("/connectors", b), 60)
        wait_for("the connectors to run", running, 60)
        with Feed(write, each=2, pause=0.05):
            goes_on()
            restarts(goes_on)
            app.kill()
            app.start()
            goes_on()
        reach(len(lines))
        # The worker's HTTP server does not end with its standard input.
        app.kill()
    got = [v.decode() for _, v in read(bootstrap, "copied", 1)]
    twice = [line for line, n in Counter(got).items() if n > 1]
    assert got == lines, (len(got), len(lines), twice[:10])
    context.note(f"{len(lines):,} lines")


@pytest.mark.case("programs: Kafka Streams counts exactly once through kills")
@pytest.mark.needs("java")
@pytest.mark.limit(240)
@pytest.mark.full
def test_streams_on_one(context: Context) -> None:
    on_one(context, streams)


@pytest.mark.case("programs: Kafka Streams counts exactly once on three brokers through restarts")
@pytest.mark.needs("java")
@pytest.mark.limit(240)
def test_streams_on_three(context: Context) -> None:
    on_three(context, streams)


@pytest.mark.case("programs: Kafka Connect copies files through kills")
@pytest.mark.needs("java")
@pytest.mark.limit(300)
@pytest.mark.full
def test_connect_on_one(context: Context) -> None:
    on_one(context, connect)


@pytest.mark.case("programs: Kafka Connect copies files on three brokers through restarts")
@pytest.mark.needs("java")
@pytest.mark.limit(300)
@pytest.mark.full
def test_connect_on_three(context: Context) -> None:
    on_three(context, connect)
