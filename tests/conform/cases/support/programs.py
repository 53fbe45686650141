"""Runs programs that are built on Kafka, and reads what they write."""

import signal
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Self

from confluent_kafka import Consumer, Message, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import wait_for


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


# A worker that was killed is missed soon, and so are its tasks' members and transactions, for which the next one waits.
AFTER_A_KILL = {
    "consumer.session.timeout.ms": 6000,
    "consumer.heartbeat.interval.ms": 1000,
    "producer.transaction.timeout.ms": 20000,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 1000,
    "scheduled.rebalance.max.delay.ms": 0,
}
