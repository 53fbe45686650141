"""Programs that are built on Kafka, as they are: a Streams application and Connect workers, while broker and program are killed.

Both live on what a broker promises: compacted topics for their state, groups of their own, transactions. Each runs on one
broker, and on three of which each is away in turn.
"""

import json
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Self

from confluent_kafka import Consumer, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, ResourceType

from .broker import Broker, wait_for
from .case import Context, case
from .cluster import Cluster
from .feed import Feed
from .ports import free_port

WORDS = ["lake", "log", "river", "table", "segment", "offset", "raft"]


class Program:
    """A JVM of its own that ends when its standard input closes, or by kill -9."""

    def __init__(self, context, name, *args, java="java_command"):
        self.command = [*context.values[java], name, *map(str, args)]
        self.log = (context.work / f"{name.rsplit('.', 1)[-1]}.log").open("ab")
        self.process = None
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=self.log, stderr=subprocess.STDOUT)

    def wait_for(self, what: str, condition: Callable[[], object], seconds: float) -> None:
        """As `broker.wait_for`, but it fails as soon as the program has ended, and says what the program was doing."""

        def holds() -> object:
            assert self.process.poll() is None, f"no {what}: exit code {self.process.returncode}\n{self.said()}"
            return condition()

        wait_for(lambda: f"{what}\n{self.said()}\n{self.threads()}", holds, seconds)

    def said(self) -> str:
        """The end of its log."""
        return Path(self.log.name).read_text(errors="replace")[-3000:]

    def threads(self) -> str:
        """Where those of its threads stand that start a program of Kafka."""
        before = Path(self.log.name).stat().st_size
        self.process.send_signal(signal.SIGQUIT)
        time.sleep(3)
        dump = Path(self.log.name).read_bytes()[before:].decode(errors="replace").split("\n\n")
        return "\n".join("\n".join(t.splitlines()[:16]) for t in dump if t.startswith(('"main"', '"DistributedHerder')))

    def kill(self):
        self.process.kill()
        self.process.wait(30)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.stdin.close()
            try:
                self.process.wait(20)
            except subprocess.TimeoutExpired:
                self.kill()
        self.log.close()


def create(admin, name, partitions, replicas=1, **config):
    topic = NewTopic(name, partitions, replicas, config={k.replace("_", "."): v for k, v in config.items()})
    admin.create_topics([topic])[name].result(30)


def read(bootstrap, topic, partitions):
    """Key and value of all `messages`."""
    return [(m.key(), m.value()) for m in messages(bootstrap, topic, partitions)]


def messages(bootstrap: str, topic: str, partitions: int) -> list[Message]:
    """All committed records of a topic, in the order of each partition."""
    c = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "reader",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
        }
    )
    c.assign([TopicPartition(topic, p, 0) for p in range(partitions)])
    out, left = [], set(range(partitions))
    until = time.monotonic() + 30
    while left and time.monotonic() < until:
        for m in c.consume(500, timeout=0.2):
            if m.error():
                left.discard(m.partition())
            else:
                out.append(m)
    c.close()
    return out


class Tail:
    """The committed records of a topic that still grows. It shows progress; `read` is for the judgement."""

    def __init__(self, bootstrap: str, topic: str, partitions: int) -> None:
        settings = {"bootstrap.servers": bootstrap, "group.id": "reader", "isolation.level": "read_committed"}
        self.consumer = Consumer({**settings, "enable.auto.commit": False})
        self.consumer.assign([TopicPartition(topic, p, 0) for p in range(partitions)])
        self.keys: Counter[str] = Counter()

    def counts(self) -> Counter[str]:
        """How often each key has come so far."""
        self.keys.update(m.key().decode() for m in self.consumer.consume(10_000, timeout=0.1) if not m.error())
        return self.keys


def replicas_of(bootstrap: str) -> dict[str, set[int]]:
    """For each topic, how many replicas its partitions have."""
    topics = AdminClient({"bootstrap.servers": bootstrap}).list_topics(timeout=30).topics
    return {name: {len(p.replicas) for p in t.partitions.values()} for name, t in topics.items()}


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


# A worker that was killed is missed soon, and so are its tasks' members and transactions, for which the next one waits.
AFTER_A_KILL = {
    "consumer.session.timeout.ms": 6000,
    "consumer.heartbeat.interval.ms": 1000,
    "producer.transaction.timeout.ms": 20000,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 1000,
    "scheduled.rebalance.max.delay.ms": 0,
}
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
        except (urllib.error.URLError, OSError, ValueError):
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


for _what, _job, _limit in (("Kafka Streams counts exactly once", streams, 240), ("Kafka Connect copies files", connect, 300)):
    case(f"programs: {_what} through kills", needs=["java"], limit=_limit, full=True)(partial(on_one, job=_job))
    case(f"programs: {_what} on three brokers through restarts", needs=["java"], limit=_limit)(partial(on_three, job=_job))
