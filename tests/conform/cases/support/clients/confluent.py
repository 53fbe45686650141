"""confluent-kafka (librdkafka), the newest and 2.0.2."""

import threading
import time
from collections.abc import Callable
from typing import Any

import confluent_kafka
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AclBindingFilter, AdminClient, ConfigResource, NewPartitions, NewTopic

from cases.support import records
from cases.support.context import logger
from cases.support.records import Record

ERROR = KafkaException
SECONDS = 60
# What every client of this process adds to its configs. The driver fills it from `secured`.
LOGIN: dict[str, Any] = {}


def version():
    return f"{confluent_kafka.__version__} (librdkafka {confluent_kafka.libversion()[0]})"


def secured(security: dict[str, str]) -> dict[str, Any]:
    """A driver's argument `security`, as configs of librdkafka."""
    trust = {"ssl.ca.location": security["ca"]}
    if pem := security.get("certificate"):
        return {**trust, "security.protocol": "SSL", "ssl.certificate.location": pem, "ssl.key.location": pem}
    if url := security.get("token_url"):
        return {
            **trust,
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": url,
            "sasl.oauthbearer.client.id": security["user"],
            "sasl.oauthbearer.client.secret": security["password"],
        }
    return {
        **trust,
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": security["mechanism"],
        "sasl.username": security["user"],
        "sasl.password": security["password"],
    }


class Sender:
    """A producer with one codec; `send` returns when all is acknowledged."""

    def __init__(self, bootstrap, codec, idempotent):
        self.producer = Producer(
            {
                "bootstrap.servers": bootstrap,
                **LOGIN,
                "compression.type": codec,
                "enable.idempotence": idempotent,
                "linger.ms": 5,
                "logger": logger("librdkafka"),
            }
        )

    def send(self, topic, rows):
        p, failed = self.producer, []
        for r in rows:
            while True:
                try:
                    p.produce(
                        topic,
                        value=r.value,
                        key=r.key,
                        partition=r.partition,
                        timestamp=r.timestamp,
                        headers=list(r.headers),
                        on_delivery=lambda e, m: failed.append(e) if e else None,
                    )
                    break
                except BufferError:
                    p.poll(0.1)
        left = p.flush(SECONDS)
        assert left == 0 and not failed, f"{left} unsent, errors {failed[:3]}"

    def close(self):
        self.producer.flush(SECONDS)


def offsets_at(bootstrap, topic, partitions, time):
    """partition -> the first offset with this timestamp or a later one."""
    c = Consumer({"bootstrap.servers": bootstrap, **LOGIN, "group.id": f"confluent-{topic}"})
    found = c.offsets_for_times([TopicPartition(topic, p, time) for p in range(partitions)], timeout=SECONDS)
    c.close()
    return {p.partition: p.offset for p in found}


def consume(bootstrap, topic, partitions=records.PARTITIONS, start=None, count=None):
    """`count` records from the offsets `start` on, or all from the beginning."""
    c = Consumer(
        {
            "bootstrap.servers": bootstrap,
            **LOGIN,
            "group.id": f"confluent-{topic}",
            "enable.auto.commit": False,
            "logger": logger("librdkafka"),
        }
    )
    c.assign([TopicPartition(topic, p, start[p] if start else OFFSET_BEGINNING) for p in range(partitions)])
    if count is None:
        count = sum(c.get_watermark_offsets(TopicPartition(topic, p), timeout=30)[1] for p in range(partitions))
    out = []
    while len(out) < count:
        for m in c.consume(min(1000, count - len(out)), timeout=10):
            assert not m.error(), m.error()
            headers = tuple((k, v) for k, v in m.headers() or ())
            out.append(Record(m.partition(), m.timestamp()[1], m.key(), m.value(), headers))
    c.close()
    return out


class Member:
    """A group member for `cases.support.driver`: joins, hands out events, commits after each poll."""

    def __init__(self, bootstrap, topic, group, options, event):
        self.event = event
        self.stop = threading.Event()
        config = {
            "bootstrap.servers": bootstrap,
            **LOGIN,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "session.timeout.ms": 6000,
            "heartbeat.interval.ms": 1000,
            "logger": logger("librdkafka"),
            "error_cb": self._failed,
            **options,
        }
        self.consumer = Consumer({k: v for k, v in config.items() if v is not None})
        self.topic = topic
        self.uncommitted: dict[int, int] = {}
        self.is_cooperative = options.get("partition.assignment.strategy") == "cooperative-sticky"

    def _failed(self, error):
        # As a message a fatal error has a code of its own and is not marked.
        fatal = error.fatal() or error.name() == "_FATAL"
        self.event(event="error", text=error.str(), fatal=fatal)
        return fatal

    def _named(self, name):
        def told(consumer, partitions):
            if name == "revoked":
                self._commit()
            if name != "assigned":
                for p in partitions:
                    self.uncommitted.pop(p.partition, None)
            self.event(event=name, partitions=sorted(p.partition for p in partitions))

        return told

    def _commit(self) -> None:
        """A cooperative member reads on while it joins, and until it has joined, its commits are refused, by Kafka too.

        They are made after the next poll, or when their partition is revoked.
        """
        if not self.uncommitted:
            return
        offsets = [TopicPartition(self.topic, p, offset) for p, offset in self.uncommitted.items()]
        try:
            self.consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException as e:
            if self.is_cooperative and e.args[0].name() in ("ILLEGAL_GENERATION", "REBALANCE_IN_PROGRESS"):
                return
            raise
        self.uncommitted.clear()

    def run(self):
        c = self.consumer
        c.subscribe(
            [self.topic],
            on_assign=self._named("assigned"),
            on_revoke=self._named("revoked"),
            on_lost=self._named("lost"),
        )
        while not self.stop.is_set():
            got = {}
            for m in c.consume(500, timeout=0.1):
                if m.error():
                    if self._failed(m.error()):
                        return
                    continue
                got.setdefault(m.partition(), []).append(m.offset())
            for p, offsets in sorted(got.items()):
                self.event(event="records", partition=p, first=offsets[0], count=len(offsets))
                self.uncommitted[p] = offsets[-1] + 1
            self._commit()
            self.event(event="has", partitions=sorted(p.partition for p in c.assignment()))
        c.close()


def _retried(call, *arguments):
    """librdkafka says which errors of a transaction are to be tried again as they are."""
    while True:
        try:
            return call(*arguments)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def committed(consumer: Consumer, partitions: list[TopicPartition]) -> list[TopicPartition]:
    """A coordinator can move at any time. librdkafka then looks for the new one, but leaves it to its caller to ask again."""
    until = time.monotonic() + SECONDS
    while True:
        try:
            return consumer.committed(partitions, SECONDS)
        except KafkaException as e:
            if e.args[0].code() != KafkaError.NOT_COORDINATOR or time.monotonic() > until:
                raise
            time.sleep(0.1)


class Copier:
    """Reads, writes and commits offsets in one transaction, as librdkafka's own example does."""

    def __init__(self, bootstrap, topic, to, group, transactional_id, options):
        self.to = to
        log = logger("librdkafka")
        config = {"bootstrap.servers": bootstrap, **LOGIN, "transactional.id": transactional_id, "logger": log}
        self.producer = Producer({**config, **options})
        _retried(self.producer.init_transactions, SECONDS)
        self.consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                **LOGIN,
                "group.id": group,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "session.timeout.ms": 6000,
                "logger": log,
            }
        )
        self.consumer.subscribe([topic])

    def poll(self):
        # An error here is a connection's: librdkafka goes on by itself.
        return [m for m in self.consumer.consume(50, timeout=0.2) if not m.error()]

    def begin(self):
        self.producer.begin_transaction()

    def send(self, rows):
        for m in rows:
            self.producer.produce(self.to, value=m.value(), key=m.key(), partition=m.partition())

    def commit(self):
        c = self.consumer
        at = c.position(c.assignment())
        _retried(self.producer.send_offsets_to_transaction, at, c.consumer_group_metadata(), SECONDS)
        _retried(self.producer.commit_transaction, SECONDS)

    def is_fatal(self, e):
        return not e.args[0].txn_requires_abort()

    def abort(self):
        _retried(self.producer.abort_transaction, SECONDS)
        for p in committed(self.consumer, self.consumer.assignment()):
            self.consumer.seek(TopicPartition(p.topic, p.partition, p.offset if p.offset >= 0 else OFFSET_BEGINNING))

    def close(self):
        self.consumer.close()


def admin_client(bootstrap: str) -> AdminClient:
    # Warnings and worse: it also tells of partitions that were added, and of its end while it still hands out a result.
    return AdminClient({"bootstrap.servers": bootstrap, **LOGIN, "log_level": 4})


def admin(bootstrap, topic, filled, event):
    a = admin_client(bootstrap)
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)

    def done(futures):
        return next(iter(futures.values())).result(SECONDS)

    def seen(step):
        partitions = len(a.list_topics(topic, timeout=SECONDS).topics[topic].partitions)
        event(event=step, partitions=partitions, retention=done(a.describe_configs([resource]))["retention.ms"].value)

    done(a.create_topics([NewTopic(topic, 2, 1, config={"retention.ms": "3600000"})]))
    seen("created")
    done(a.create_partitions([NewPartitions(topic, 4)]))
    seen("grown")
    # The call that both versions have.
    done(a.alter_configs([ConfigResource(ConfigResource.Type.TOPIC, topic, set_config={"retention.ms": "7200000"})]))
    seen("altered")
    event(event="groups", groups=[g.id for g in a.list_groups(timeout=SECONDS)])
    if hasattr(a, "delete_records"):
        event(event="cut", first=done(a.delete_records([TopicPartition(filled, 0, 5)])).low_watermark)
    done(a.delete_topics([topic]))
    event(event="deleted", topics=list(a.list_topics(timeout=SECONDS).topics))


def acls_of(principal: str | None) -> AclBindingFilter:
    return AclBindingFilter("ANY", None, "ANY", principal, None, "ANY", "ANY")


def on_the_wire(a: AclBinding) -> list[int | str]:
    return [
        a.restype.value,
        a.name,
        a.resource_pattern_type.value,
        a.principal,
        a.host,
        a.operation.value,
        a.permission_type.value,
    ]


def acls(bootstrap: str, topic: str, event: Callable[..., None]) -> None:
    a = admin_client(bootstrap)
    write, bobs = AclBinding("TOPIC", topic, "PREFIXED", "User:alice", "*", "WRITE", "ALLOW"), acls_of("User:bob")
    a.create_acls([write])[write].result(SECONDS)
    for acl in a.describe_acls(acls_of(None)).result(SECONDS):
        event(event="listed", acl=on_the_wire(acl))
    for acl in a.delete_acls([bobs])[bobs].result(SECONDS):
        event(event="deleted", acl=on_the_wire(acl))
