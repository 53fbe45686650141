"""Writes tables, finds their files and repairs them."""

import contextlib
import json
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from cases.support.broker import Broker, wait_for
from cases.support.cold import QUICK
from cases.support.context import Context
from cases.support.schemas import settled, status

NO_UPKEEP = "lake.upkeep.interval.ms=3600000"
SWEEPS = ("lake.upkeep.interval.ms=300", "lake.orphan.age.ms=1000")


def own_broker(context: Context, *settings: str) -> Broker:
    context.allow_lost_connections()
    return Broker(context.binary, context.work / "broker", [*QUICK, *settings])


@contextlib.contextmanager
def stopped(broker: Broker, *settings: str) -> Iterator[None]:
    """Files are changed while no job reads them, and no cache hides the change."""
    assert broker.stop() == 0
    yield
    broker.settings += settings
    broker.start()


def write(broker: Broker, topic: str, numbers: Iterable[float], partitions: int = 1) -> None:
    """Returns when the table has the records. Each partition gets one batch."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 10_000})
    producer.list_topics(topic, timeout=30)
    for n in numbers:
        producer.produce(topic, json.dumps({"n": n, "k": int(n) % 2}).encode(), partition=int(n) % partitions)
    assert producer.flush(60) == 0
    settled(broker, topic)


def write_tens(broker: Broker, topic: str, count: int) -> None:
    for first in range(0, count, 10):
        write(broker, topic, range(first, first + 10))


def consumed(broker: Broker, topic: str, partitions: int = 1, start: int = OFFSET_BEGINNING) -> list[float]:
    configs = {"group.id": "repair", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 20}
    numbers: list[float] = []
    ended = set()
    with contextlib.closing(Consumer({"bootstrap.servers": broker.bootstrap, **configs})) as consumer:
        consumer.assign([TopicPartition(topic, partition, start) for partition in range(partitions)])
        while len(ended) < partitions:
            message = consumer.poll(40)
            assert message is not None, f"nothing after {numbers}: {status(broker, topic)}"
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                ended.add(message.partition())
            else:
                numbers.append(json.loads(message.value() or b"")["n"])
    return sorted(numbers)


def repair(broker: Broker, topic: str, *words: str) -> dict[str, Any]:
    report = broker.lake_command("repair", topic, "--yes", *words)
    assert report["outcome"] == "done", report
    again = broker.lake_command("repair", report["new_topic"] or topic)
    assert again["outcome"] == "whole", again
    return dict(report)


def file_of(table: Path, start: int, end: int) -> Path:
    (path,) = table.glob(f"data/*/kp=00000/{start:020}-{end:020}-*.parquet")
    return path


def with_other_ending(path: Path, digits: str) -> Path:
    return path.with_name(f"{path.stem[:-8]}{digits}.parquet")


def wait_for_sweep(sound: Path) -> None:
    orphan = shutil.copyfile(sound, with_other_ending(sound, "00000000"))
    wait_for("a sweep", lambda: not orphan.exists())
