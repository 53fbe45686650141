"""kafka-python."""

import threading
import time
from collections.abc import Callable
from typing import Any

import kafka
from kafka import ConsumerRebalanceListener, KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType
from kafka.structs import OffsetAndMetadata

from cases.support import records
from cases.support.clients import keywords
from cases.support.records import Record

ERROR = kafka.errors.KafkaError
SECONDS = 60
# What every client of this process adds to its configs. The driver fills it from `secured`.
LOGIN: dict[str, Any] = {}
secured = keywords


def version():
    return kafka.__version__


class Sender:
    """A producer with one codec; `send` returns when all is acknowledged."""

    def __init__(self, bootstrap, codec, idempotent):
        self.producer = KafkaProducer(
            bootstrap_servers=bootstrap,
            **LOGIN,
            compression_type=None if codec == "none" else codec,
            enable_idempotence=idempotent,
            linger_ms=5,
        )

    def send(self, topic, rows):
        sent = [
            self.producer.send(
                topic,
                value=r.value,
                key=r.key,
                partition=r.partition,
                timestamp_ms=r.timestamp,
                headers=list(r.headers),
            )
            for r in rows
        ]
        self.producer.flush(60)
        for f in sent:
            f.get(60)

    def close(self):
        self.producer.close()


def offsets_at(bootstrap, topic, partitions, time):
    """partition -> the first offset with this timestamp or a later one."""
    c = KafkaConsumer(bootstrap_servers=bootstrap, **LOGIN, enable_auto_commit=False)
    found = c.offsets_for_times({TopicPartition(topic, p): time for p in range(partitions)})
    c.close()
    return {p.partition: o.offset for p, o in found.items()}


def consume(bootstrap, topic, partitions=records.PARTITIONS, start=None, count=None):
    """`count` records from the offsets `start` on, or all from the beginning."""
    c = KafkaConsumer(
        bootstrap_servers=bootstrap,
        **LOGIN,
        enable_auto_commit=False,
        auto_offset_reset="earliest",
        isolation_level="read_committed",
    )
    all_partitions = [TopicPartition(topic, p) for p in range(partitions)]
    c.assign(all_partitions)
    c.seek_to_beginning()
    for p, offset in (start or {}).items():
        c.seek(TopicPartition(topic, p), offset)
    if count is None:
        count = sum(c.end_offsets(all_partitions).values())
    out = []
    while len(out) < count:
        for got in c.poll(10_000, max_records=min(2000, count - len(out))).values():
            out.extend(Record(m.partition, m.timestamp, m.key, m.value, tuple(m.headers)) for m in got)
    c.close()
    return out


def _subscribe(consumer, topic, listener=None):
    consumer.subscribe([topic], listener=listener)
    # kafka-python 3.0.12 joins at once, and a second time when its metadata has come; if a poll's time-out ends in
    # that second join, its assignment is lost and the group is stuck. With the metadata first there is one join.
    while not consumer._coordinator._metadata_snapshot:
        time.sleep(0.01)


class Member(ConsumerRebalanceListener):
    """A group member for `cases.support.driver`."""

    def __init__(self, bootstrap, topic, group, options, event):
        self.event = event
        self.stop = threading.Event()
        self.topic = topic
        self.consumer = KafkaConsumer(
            bootstrap_servers=bootstrap,
            **LOGIN,
            group_id=group,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            session_timeout_ms=6000,
            heartbeat_interval_ms=1000,
            **options,
        )

    def on_partitions_revoked(self, revoked):
        self.event(event="revoked", partitions=sorted(p.partition for p in revoked))

    def on_partitions_assigned(self, assigned):
        self.event(event="assigned", partitions=sorted(p.partition for p in assigned))

    def on_partitions_lost(self, lost):
        self.event(event="lost", partitions=sorted(p.partition for p in lost))

    def run(self):
        c = self.consumer
        _subscribe(c, self.topic, self)
        while not self.stop.is_set():
            got = c.poll(100)
            for p, some in sorted(got.items()):
                self.event(event="records", partition=p.partition, first=some[0].offset, count=len(some))
            if got:
                try:
                    c.commit({p: OffsetAndMetadata(some[-1].offset + 1, "", -1) for p, some in got.items()})
                except kafka.errors.CommitFailedError as e:
                    # A rebalance came between: whoever has the partition now reads these again.
                    self.event(event="commit failed", text=str(e))
            self.event(event="has", partitions=sorted(p.partition for p in c.assignment()))
        c.close()


class Copier:
    """Reads, writes and commits offsets in one transaction; the calls are those of Java's client, and so are the rules."""

    def __init__(self, bootstrap, topic, to, group, transactional_id, options):
        self.to = to
        self.producer = KafkaProducer(bootstrap_servers=bootstrap, **LOGIN, transactional_id=transactional_id, **options)
        self.producer.init_transactions()
        self.consumer = KafkaConsumer(
            bootstrap_servers=bootstrap,
            **LOGIN,
            group_id=group,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            isolation_level="read_committed",
            session_timeout_ms=6000,
            heartbeat_interval_ms=1000,
        )
        _subscribe(self.consumer, topic)

    def poll(self):
        return [m for some in self.consumer.poll(200, max_records=50).values() for m in some]

    def begin(self):
        self.producer.begin_transaction()

    def send(self, rows):
        self.sent = [self.producer.send(self.to, value=m.value, key=m.key, partition=m.partition) for m in rows]

    def commit(self):
        # The library itself can commit although a batch was refused.
        for sent in self.sent:
            sent.get(SECONDS)
        c = self.consumer
        at = {p: OffsetAndMetadata(c.position(p), "", -1) for p in c.assignment()}
        self.producer.send_offsets_to_transaction(at, c.group_metadata())
        self.producer.commit_transaction()

    def is_fatal(self, e):
        return isinstance(e, (kafka.errors.ProducerFencedError, kafka.errors.InvalidProducerEpochError))

    def abort(self):
        self.producer.abort_transaction()
        for p in self.consumer.assignment():
            self.consumer.seek(p, self.consumer.committed(p) or 0)

    def close(self):
        self.consumer.close()
        self.producer.close()


def admin(bootstrap, topic, filled, event):
    a = KafkaAdminClient(bootstrap_servers=bootstrap, **LOGIN)

    def resource(configs):
        return [ConfigResource(ConfigResourceType.TOPIC, topic, configs)]

    def seen(step):
        partitions = len(a.describe_topics([topic])[0]["partitions"])
        found = a.describe_configs(resource({"retention.ms": None}))
        event(event=step, partitions=partitions, retention=found["topic"][topic]["retention.ms"]["value"])

    a.create_topics({topic: {"num_partitions": 2, "replication_factor": 1, "configs": {"retention.ms": "3600000"}}})
    seen("created")
    a.create_partitions({topic: 4})
    seen("grown")
    a.alter_configs(resource({"retention.ms": "7200000"}))
    seen("altered")
    event(event="groups", groups=[g["group_id"] for g in a.list_groups()])
    first = a.delete_records({TopicPartition(filled, 0): 5})
    event(event="cut", first=first[TopicPartition(filled, 0)]["low_watermark"])
    a.delete_topics([topic])
    event(event="deleted", topics=a.list_topics())
    a.close()


def acls(bootstrap: str, topic: str, event: Callable[..., None]) -> None:
    a, k = KafkaAdminClient(bootstrap_servers=bootstrap, **LOGIN), kafka.admin

    def of(principal: str | None) -> kafka.admin.ACLFilter:
        anything = k.ResourcePatternFilter(k.ResourceType.ANY, None, k.ACLResourcePatternType.ANY)
        return k.ACLFilter(principal, None, k.ACLOperation.ANY, k.ACLPermissionType.ANY, anything)

    topics = k.ResourcePattern(k.ResourceType.TOPIC, topic, k.ACLResourcePatternType.PREFIXED)
    a.create_acls([k.ACL("User:alice", "*", k.ACLOperation.WRITE, k.ACLPermissionType.ALLOW, topics)])
    for kind, found in (("listed", a.describe_acls(of(None))[0]), ("deleted", a.delete_acls([of("User:bob")])[0][1])):
        for e in found:
            r = e.resource_pattern
            event(
                event=kind,
                acl=[r.resource_type, r.resource_name, r.pattern_type, e.principal, e.host, e.operation, e.permission_type],
            )
    a.close()
