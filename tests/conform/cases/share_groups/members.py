"""Members of share groups in three libraries, which a case steps through polls and acknowledgements.

librdkafka runs in the case's process. Java and franz-go are drivers with the operation `share` (group; count: the most records
of a fetch, in the mode `record_limit`). The line `{}` polls once and is answered with `polled`. The line `{"verdicts": [...]}`
acknowledges all records of that poll, and is answered with `acknowledged`, which has each partition's error or "".
franz-go's operation `drain` accepts all that it gets, and tells how many (`drained`).
"""

import contextlib
import json
import queue
import signal
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Protocol

from confluent_kafka import AcknowledgeType, Message, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

from cases.support.broker import Broker, wait_for
from cases.support.clients import confluent
from cases.support.context import Context, logger
from cases.support.drivers import Driver

JAVA, LIBRDKAFKA, FRANZ = "java-4", "confluent-kafka", "franz-go"
LIBRARIES = (JAVA, LIBRDKAFKA, FRANZ)
NEEDS = ("java", "go")
# The broker's settings for cases that wait for a lock's end or a new assignment.
BRIEF = [
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
]


@dataclass(frozen=True, order=True)
class Delivery:
    partition: int
    offset: int
    count: int
    value: str


class Member(Protocol):
    def poll(self) -> list[Delivery]: ...

    def acknowledge(self, verdicts: list[str]) -> dict[int, str]: ...


class DrivenMember(Driver):
    def _read(self) -> None:
        for line in self.process.stdout:
            self.events.append(event := json.loads(line))
            if event["event"] != "client":
                self.answers.put(event)
        self.answers.put({"event": "ended"})

    def __init__(self, context: Context, library: str, **arguments: Any) -> None:
        self.answers: queue.Queue[dict[str, Any]] = queue.Queue()
        super().__init__(context, library, "share", **arguments)

    def ask(self, **line: object) -> dict[str, Any]:
        self.say(**line)
        answer = self.answers.get(timeout=100)
        assert answer["event"] != "ended", f"{self.shown}: {self.errors.read_text(errors='replace')[-3000:]}"
        return answer

    def poll(self) -> list[Delivery]:
        return [Delivery(*record) for record in self.ask()["records"]]

    def acknowledge(self, verdicts: list[str]) -> dict[int, str]:
        return {int(partition): error for partition, error in self.ask(verdicts=verdicts)["outcomes"].items()}


class LibrdkafkaMember:
    def __init__(self, configs: dict[str, Any], topic: str) -> None:
        self.consumer = ShareConsumer({**configs, "share.acknowledgement.mode": "explicit", "logger": logger("librdkafka")})
        self.consumer.subscribe([topic])
        self.held: list[Message] = []

    def poll(self) -> list[Delivery]:
        self.held = list(self.consumer.poll(0.2))
        assert not any(m.error() for m in self.held), [m.error() for m in self.held]
        return [Delivery(m.partition(), m.offset(), m.delivery_count(), m.value().decode()) for m in self.held]

    def acknowledge(self, verdicts: list[str]) -> dict[int, str]:
        for message, verdict in zip(self.held, verdicts, strict=True):
            self.consumer.acknowledge(message, AcknowledgeType[verdict.upper()])
        return {at.partition: str(error or "") for at, error in self.consumer.commit_sync().items()}


def accept(_: Delivery) -> str:
    return "accept"


def as_written(delivery: Delivery) -> str:
    """A value begins with its verdict. `retry` is released once, and then accepted."""
    word = delivery.value.split()[0]
    return word if word != "retry" else "release" if delivery.count == 1 else "accept"


def first_poll(member: Member) -> list[Delivery]:
    return wait_for("records", member.poll)


def work(member: Member, count: int, judge: Callable[[Delivery], str] = accept) -> list[Delivery]:
    """Takes at least so many deliveries. All acknowledgements must be confirmed."""
    seen: list[Delivery] = []
    while len(seen) < count:
        polled = wait_for(lambda: f"{count} deliveries, but {len(seen)}: {seen[-20:]}", member.poll)
        outcomes = member.acknowledge([judge(delivery) for delivery in polled])
        assert outcomes == dict.fromkeys((delivery.partition for delivery in polled), ""), outcomes
        seen += polled
    return seen


def values(deliveries: Iterable[Delivery]) -> list[str]:
    return [delivery.value for delivery in sorted(deliveries)]


class Queues:
    """The brokers of a case, as their clients see them."""

    def __init__(self, context: Context, *brokers: Broker | str, login: dict[str, str] | None = None) -> None:
        context.allow_warning('The share consumer is in "Preview"', "librdkafka says so at each start")
        self.context = context
        self.replicas = len(brokers)
        self.bootstrap = ",".join(broker if isinstance(broker, str) else broker.address for broker in brokers)
        self.configs = self.configs_of(login)
        self.admin = AdminClient(self.configs)

    def configs_of(self, login: dict[str, str] | None) -> dict[str, Any]:
        return {"bootstrap.servers": self.bootstrap, **(confluent.secured(login) if login else {})}

    def create(self, topic: str, partitions: int = 1, /, **configs: str) -> None:
        new = NewTopic(topic, partitions, self.replicas, config=dotted(configs))
        self.admin.create_topics([new])[topic].result(60)

    def configure(self, group: str, **configs: str) -> None:
        """The group begins at the earliest record, unless the configs say otherwise."""
        wanted = dotted({"share_auto_offset_reset": "earliest", **configs})
        entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in wanted.items()]
        resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
        self.admin.incremental_alter_configs([resource])[resource].result(60)

    def producer(self, **configs: object) -> Producer:
        return Producer({**self.configs, "enable.idempotence": True, **dotted(configs)})

    def send(self, topic: str, texts: Iterable[str], partition: int = 0, **fields: Any) -> None:
        """As one batch, if they fit."""
        producer = self.producer(linger_ms=1000)
        producer.list_topics(topic, 60)
        failures: list[object] = []
        for text in texts:
            producer.produce(topic, text, partition=partition, on_delivery=lambda error, _: failures.append(error), **fields)
        assert producer.flush(60) == 0 and not any(failures), failures

    @contextlib.contextmanager
    def member(self, library: str, group: str, topic: str, *, may_complain: bool = False, **arguments: Any) -> Iterator[Member]:
        """It leaves in good order."""
        if library == LIBRDKAFKA:
            member = LibrdkafkaMember({**self.configs_of(arguments.get("security")), "group.id": group}, topic)
            with member.consumer:
                yield member
            return

        with DrivenMember(self.context, library, bootstrap=self.bootstrap, group=group, topic=topic, **arguments) as driven:
            yield driven
            # Only a case's own `crash` excuses an end without leaving.
            if driven.process.poll() != -signal.SIGKILL or not may_complain:
                driven.leave(60)
            assert may_complain or not driven.complaints(), f"{driven.shown} complains: {driven.complaints()[:10]}"


def dotted(configs: dict[str, Any]) -> dict[str, Any]:
    return {name.replace("_", "."): value for name, value in configs.items()}
