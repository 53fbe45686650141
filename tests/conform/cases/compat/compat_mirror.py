"""What archives hold from format 16 on: a paused mirror with a copied and a promoted topic, and the data folder of its source."""

from pathlib import Path

from cases.commands.program import Lipno
from cases.mirrors import mirroring
from cases.support.broker import Broker, wait_for
from cases.support.compat import Opened
from cases.support.context import Context
from cases.support.schemas import expect, select
from cases.support.topics import create, send, wait_for_lake

SOURCE_SETTINGS = [*mirroring.QUICK, "lake.mode=off", "sql.listeners=", "transaction.state.log.num.partitions=1"]
TOPICS = ("copied", "moved")
# Each topic has a committed transaction of five records, and an aborted one.
VALUES = [b'{"n": %d}' % n for n in range(5)]
NEXT_OFFSET = 12
GROUP_OFFSET = 3


def source_of(binary: str, logs: Path, root: Path) -> Broker:
    return Opened(binary, logs / "source", root / "source", SOURCE_SETTINGS)


def write(context: Context, broker: Broker, root: Path) -> None:
    lipno = Lipno.at(context, broker)
    with source_of(broker.binary, broker.folder, root) as source:
        producer = mirroring.transactional(source.bootstrap, "shop")
        for topic in TOPICS:
            create(source.bootstrap, topic, retention_ms="-1")
            mirroring.transaction(producer, topic, VALUES, commits=True)
            mirroring.transaction(producer, topic, VALUES, commits=False)
            mirroring.commit(source.bootstrap, "mirrored", topic, GROUP_OFFSET)

        lipno("mirror", "add", "old", "--from", source.bootstrap)
        mirroring.wait_copied(source.bootstrap, broker.bootstrap, *TOPICS)
        lipno("mirror", "promote", "old", "moved")
        wait_for("the group", lambda: mirroring.committed(broker.bootstrap, "mirrored", "copied").offset == GROUP_OFFSET)
        lipno("mirror", "pause", "old")

    for topic in TOPICS:
        wait_for_lake(broker.lake_command, topic)


def check(context: Context, broker: Broker, root: Path) -> None:
    lipno = Lipno.at(context, broker)
    expect(
        {topic: status["state"] for topic, status in mirroring.status(lipno).items()}, {"copied": "paused", "moved": "promoted"}
    )

    with source_of(broker.binary, context.work, root) as source:
        lipno("mirror", "alter", "old", "--from", source.bootstrap)
        lipno("mirror", "resume", "old")
        send(source.bootstrap, "copied", [b"next"])
        send(broker.bootstrap, "moved", [b"next"])
        mirroring.wait_copied(source.bootstrap, broker.bootstrap, "copied")

        # The stored offset still has the mark by which a mirror may replace it.
        mirroring.commit(source.bootstrap, "mirrored", "copied", NEXT_OFFSET)
        wait_for("the group", lambda: mirroring.committed(broker.bootstrap, "mirrored", "copied").offset == NEXT_OFFSET)
        lipno("mirror", "pause", "old")

    wanted = [*enumerate(VALUES), (NEXT_OFFSET, b"next")]
    for topic in TOPICS:
        expect([(record.offset, record.value) for record in mirroring.seen(broker.bootstrap, topic)], wanted)
        wait_for_lake(broker.lake_command, topic)
        expect(select(broker, topic, "kafka_offset, kafka_value"), wanted)
