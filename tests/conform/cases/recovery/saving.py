"""A broker that saves its state in the lake, and what it holds."""

import contextlib
import json
import random
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from cases.support.broker import Broker, wait_for
from cases.support.cold import QUICK
from cases.support.context import Context
from cases.support.schemas import expect
from cases.support.topics import create

Report = dict[str, Any]
SECRET = "cluster.secret=the secret of this cluster"
NO_UPKEEP = "lake.upkeep.interval.ms=3600000"


@contextlib.contextmanager
def saving_broker(context: Context, *settings: str) -> Iterator[Broker]:
    context.allow_lost_connections()
    work = context.work
    with Broker(
        context.binary, work / "broker", [*QUICK, SECRET, "lake.saves=true", f"lake.url={work}/lake", *settings]
    ) as broker:
        yield broker


def run_rehearsal(broker: Broker, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [word.replace(str(broker.data), str(broker.folder / "unused")) for word in broker.command()]
    return subprocess.run([*command, "restore", *flags], capture_output=True, text=True, timeout=120)


def rehearse(broker: Broker, *flags: str) -> Report:
    return dict(json.loads(run_rehearsal(broker, "--json", *flags).stdout))


def by_topic(report: Report, field: str) -> dict[str, Any]:
    return {topic["name"]: topic[field] for topic in report.get("topics", [])}


def save_all(broker: Broker) -> None:
    """Returns when a save has all that the tables have now."""
    name = f"mark{random.getrandbits(32)}"
    create(broker.bootstrap, name, lake_mode="off")
    wait_for("a save", lambda: name in by_topic(rehearse(broker), "fate"))


def consumed(broker: Broker, topic: str, partitions: int = 1) -> list[bytes | None]:
    consumer = Consumer(
        {
            "bootstrap.servers": broker.bootstrap,
            "group.id": "reader",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
        }
    )
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(partitions)])
    values = []
    while partitions:
        message = consumer.poll(60)
        assert message is not None, f"{topic} cannot be read to its end"
        if error := message.error():
            expect(error.code(), KafkaError._PARTITION_EOF)
            partitions -= 1
        else:
            values.append(message.value())
    consumer.close()
    return values


def contents(folder: Path) -> dict[Path, bytes]:
    return {file.relative_to(folder): file.read_bytes() for file in folder.rglob("*") if file.is_file()}
