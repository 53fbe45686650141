"""A partition that several threads convert, and a table whose manifests are too large to be read for each commit."""

import json
from collections.abc import Iterator

import pytest

from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.clients import confluent
from cases.support.cold import COLD, QUICK, wait_released
from cases.support.context import Context
from cases.support.lake_usage import PartitionFeed
from cases.support.measuring import BATCHES
from cases.support.schemas import select, settled, status
from cases.support.topics import alter, create, own_broker, send, wait_for_lake

RECORDS = 110_000
PARTITIONS = 300


def changing_records() -> Iterator[bytes]:
    """110 MB, in whose later pieces a number gets a fraction, a field appears, and a record is broken."""
    for n in range(1, RECORDS):
        fields = {"n": n, "price": n + 0.5 if n == 90_000 else n, "padding": "x" * 1_000}
        yield b"broken" if n == 60_000 else json.dumps(fields | ({"late": n} if n >= 70_000 else {})).encode()


@pytest.mark.case("lake: a backlog of one partition is converted in pieces, whose columns differ")
def test_pieces(context: Context) -> None:
    with own_broker(context, "lake.convert.threads=3", "lake.upkeep.interval.ms=3600000") as broker:
        create(broker.bootstrap, "t", lake_bad_records="dlq")
        send(broker.bootstrap, "t", [b'{"n": 0, "price": 0}'])
        wait_for_lake(broker.lake_command, "t")
        alter(broker.bootstrap, "t", lake_commit_interval_ms="3600000")
        send(broker.bootstrap, "t", changing_records(), **BATCHES)
        alter(broker.bootstrap, "t", lake_commit_interval_ms="100")
        settled(broker, "t")

        numbers = [n for n in range(RECORDS) if n != 60_000]
        wanted = [(n, n, n + 0.5 if n == 90_000 else n, n if n >= 70_000 else None) for n in numbers]
        assert select(broker, "t", "kafka_offset, n, price, late") == wanted
        assert select(broker, "t_dlq", "kafka_offset") == [(60_000,)]
        assert broker.lake_command("verify", "t")["ok"]
        context.note(f"{status(broker, 't')['files']} files")


@pytest.mark.case("lake: a new table's backlog begins with one piece, so that threads can share the rest")
@pytest.mark.release
def test_first_piece(context: Context) -> None:
    with own_broker(context, "lake.convert.threads=3", "lake.upkeep.interval.ms=3600000") as broker:
        create(broker.bootstrap, "t", lake_mode="off")
        send(broker.bootstrap, "t", changing_records(), **BATCHES)
        alter(broker.bootstrap, "t", lake_mode="copy")
        settled(broker, "t")

        snapshots = engines.catalog(broker.http).load_table("lipno.t").snapshots()
        first_rows = next(rows for snapshot in snapshots if (rows := int(snapshot.summary["added-records"] or 0)))
        assert first_rows < RECORDS / 2

        wanted = [(None if n == 60_000 else n, n if n >= 70_000 else None) for n in range(1, RECORDS)]
        assert select(broker, "t", "n, late") == wanted
        assert broker.lake_command("verify", "t")["ok"]


@pytest.mark.case("lake: readers of changes and consumers get all rows of a table with large manifests")
@pytest.mark.release
def test_large_manifests(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, "lake.upkeep.interval.ms=3600000"]) as broker:
        history = {"lake_snapshot_retention_ms": 1_000, "lake_snapshots_min": 2, "lake_snapshot_hourly_days": 0}
        create(broker.bootstrap, "t", PARTITIONS, **COLD, **history, lake_commit_quiet_bytes=0)
        feed = PartitionFeed(broker, "t", PARTITIONS)
        for _ in range(7):
            feed.commit()

        # Small commits have the manifests merged, and the history cut several times.
        feed.partitions = 1
        roots: set[int] = set()

        def has_two_large_roots() -> bool:
            feed.commit()
            table = engines.catalog(broker.http).load_table("lipno.t")
            for root in (s for s in table.snapshots() if "lipno.root" in s.summary.additional_properties):
                if any("-m1000000" in manifest.manifest_path for manifest in root.manifests(table.io)):
                    roots.add(root.snapshot_id)
            # In one process, whose cache of manifests has those of the earlier roots.
            assert sum(task.file.record_count for task in table.incremental_append_scan().plan_files()) == feed.rows
            return len(roots) >= 2

        wait_for("two roots with twins", has_two_large_roots, 120)
        wait_released(broker, "t", feed.rows)
        assert broker.stop() == 0
        broker.start()
        numbers = [json.loads(record.value)["n"] for record in confluent.consume(broker.bootstrap, "t", PARTITIONS)]
        assert sorted(numbers) == list(range(feed.rows))
        assert broker.lake_command("verify", "t")["ok"]
