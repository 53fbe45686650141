"""aiokafka."""

import asyncio
import threading
from typing import Any

import aiokafka
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.coordinator.assignors.range import RangePartitionAssignor

from cases.support import records
from cases.support.clients import keywords
from cases.support.records import Record

ERROR = aiokafka.errors.KafkaError
SECONDS = 60
# What every client of this process adds to its configs. The driver fills it from `secured`.
LOGIN: dict[str, Any] = {}
secured = keywords


def version():
    return aiokafka.__version__


class Loop:
    """An event loop on a thread of its own, for callers that wait."""

    def __init__(self):
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def wait(self, future):
        return asyncio.run_coroutine_threadsafe(future, self.loop).result(SECONDS)


async def _started(kind, *arguments, **options):
    # A client belongs to the loop in which it is made.
    client = kind(*arguments, **LOGIN, **options)
    await client.start()
    return client


class Sender(Loop):
    """A producer with one codec; `send` returns when all is acknowledged."""

    def __init__(self, bootstrap, codec, idempotent):
        super().__init__()
        options = {"compression_type": None if codec == "none" else codec, "enable_idempotence": idempotent}
        self.producer = self.wait(_started(AIOKafkaProducer, bootstrap_servers=bootstrap, linger_ms=5, **options))

    def send(self, topic, rows):
        self.wait(self._send(topic, rows))

    async def _send(self, topic, rows):
        sent = [
            await self.producer.send(
                topic,
                value=r.value,
                key=r.key,
                partition=r.partition,
                timestamp_ms=r.timestamp,
                headers=list(r.headers),
            )
            for r in rows
        ]
        await asyncio.gather(*sent)

    def close(self):
        self.wait(self.producer.stop())


def offsets_at(bootstrap, topic, partitions, time):
    """partition -> the first offset with this timestamp or a later one."""

    async def find():
        c = await _started(AIOKafkaConsumer, bootstrap_servers=bootstrap)
        try:
            found = await c.offsets_for_times({TopicPartition(topic, p): time for p in range(partitions)})
            return {p.partition: o.offset for p, o in found.items()}
        finally:
            await c.stop()

    return asyncio.run(find())


def consume(bootstrap, topic, partitions=records.PARTITIONS, start=None, count=None):
    """`count` records from the offsets `start` on, or all from the beginning."""
    return asyncio.run(_consume(bootstrap, topic, partitions, start, count))


async def _consume(bootstrap, topic, partitions, start, count):
    options = {"enable_auto_commit": False, "auto_offset_reset": "earliest", "isolation_level": "read_committed"}
    c = await _started(AIOKafkaConsumer, bootstrap_servers=bootstrap, **options)
    try:
        all_partitions = [TopicPartition(topic, p) for p in range(partitions)]
        c.assign(all_partitions)
        await c.seek_to_beginning()
        for p, offset in (start or {}).items():
            c.seek(TopicPartition(topic, p), offset)
        if count is None:
            count = sum((await c.end_offsets(all_partitions)).values())
        out = []
        while len(out) < count:
            for got in (await c.getmany(timeout_ms=10_000, max_records=min(2000, count - len(out)))).values():
                out.extend(Record(m.partition, m.timestamp, m.key, m.value, tuple(m.headers)) for m in got)
        return out
    finally:
        await c.stop()


class Member(ConsumerRebalanceListener):
    """A group member for `cases.support.driver`."""

    def __init__(self, bootstrap, topic, group, options, event):
        self.arguments = (bootstrap, topic, group, options)
        self.event = event
        self.stop = threading.Event()

    async def on_partitions_revoked(self, revoked):
        self.event(event="revoked", partitions=sorted(p.partition for p in revoked))

    async def on_partitions_assigned(self, assigned):
        self.event(event="assigned", partitions=sorted(p.partition for p in assigned))

    def run(self):
        asyncio.run(self._run())

    async def _run(self):
        bootstrap, topic, group, options = self.arguments
        c = AIOKafkaConsumer(
            bootstrap_servers=bootstrap,
            group_id=group,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            session_timeout_ms=6000,
            heartbeat_interval_ms=1000,
            # Its own default is round-robin alone; range is what all libraries know.
            partition_assignment_strategy=(RangePartitionAssignor,),
            **LOGIN,
            **options,
        )
        await c.start()
        c.subscribe([topic], listener=self)
        try:
            while not self.stop.is_set():
                got = await c.getmany(timeout_ms=100, max_records=500)
                for p, some in sorted(got.items()):
                    self.event(event="records", partition=p.partition, first=some[0].offset, count=len(some))
                if got:
                    try:
                        await c.commit({p: some[-1].offset + 1 for p, some in got.items()})
                    except aiokafka.errors.KafkaError as e:
                        self.event(event="commit failed", text=repr(e))
                self.event(event="has", partitions=sorted(p.partition for p in c.assignment()))
        finally:
            await c.stop()


class Copier(Loop):
    """Reads, writes and commits offsets in one transaction, as aiokafka's own example does."""

    def __init__(self, bootstrap, topic, to, group, transactional_id, options):
        super().__init__()
        self.to, self.group = to, group
        config = {"bootstrap_servers": bootstrap, "transactional_id": transactional_id, **options}
        self.producer = self.wait(_started(AIOKafkaProducer, **config))
        self.consumer = self.wait(
            _started(
                AIOKafkaConsumer,
                topic,
                bootstrap_servers=bootstrap,
                group_id=group,
                auto_offset_reset="earliest",
                enable_auto_commit=False,
                isolation_level="read_committed",
                session_timeout_ms=6000,
            )
        )

    def poll(self):
        got = self.wait(self.consumer.getmany(timeout_ms=200, max_records=50))
        self.at = {p: some[-1].offset + 1 for p, some in got.items()}
        return [m for some in got.values() for m in some]

    def begin(self):
        self.wait(self.producer.begin_transaction())

    def send(self, rows):
        self.sent = [self.wait(self.producer.send(self.to, value=m.value, key=m.key, partition=m.partition)) for m in rows]

    async def _acknowledged(self) -> None:
        """The library itself commits although a batch was refused."""
        for result in await asyncio.gather(*self.sent, return_exceptions=True):
            if isinstance(result, BaseException):
                raise result

    def commit(self):
        self.wait(self._acknowledged())
        self.wait(self.producer.send_offsets_to_transaction(self.at, self.group))
        self.wait(self.producer.commit_transaction())

    def is_fatal(self, e):
        # It never asks for another epoch, so the gap that a refused batch leaves in its sequences stays.
        errors = aiokafka.errors
        return isinstance(e, errors.ProducerFenced | errors.UnknownProducerId | errors.OutOfOrderSequenceNumber)

    def abort(self):
        self.wait(self.producer.abort_transaction())
        self.wait(self._rewind())

    async def _rewind(self):
        for p in self.consumer.assignment():
            self.consumer.seek(p, await self.consumer.committed(p) or 0)

    def close(self):
        self.wait(self.consumer.stop())
        self.wait(self.producer.stop())


def admin(bootstrap, topic, filled, event):
    asyncio.run(_admin(bootstrap, topic, filled, event))


async def _admin(bootstrap, topic, filled, event):
    a = await _started(AIOKafkaAdminClient, bootstrap_servers=bootstrap)

    def resource(configs=None):
        return [ConfigResource(ConfigResourceType.TOPIC, topic, configs)]

    async def seen(step):
        partitions = len((await a.describe_topics([topic]))[0]["partitions"])
        _, _, _, _, found = (await a.describe_configs(resource()))[0].resources[0]
        event(event=step, partitions=partitions, retention={c[0]: c[1] for c in found}["retention.ms"])

    await a.create_topics([NewTopic(topic, 2, 1, topic_configs={"retention.ms": "3600000"})])
    await seen("created")
    await a.create_partitions({topic: NewPartitions(4)})
    await seen("grown")
    await a.alter_configs(resource({"retention.ms": "7200000"}))
    await seen("altered")
    event(event="groups", groups=[g[0] for g in await a.list_consumer_groups()])
    cut = await a.delete_records({TopicPartition(filled, 0): RecordsToDelete(5)})
    event(event="cut", first=cut[TopicPartition(filled, 0)])
    await a.delete_topics([topic])
    event(event="deleted", topics=await a.list_topics())
    await a.close()
