"""The figures of arranging, with a lake in a folder. The records are made-up events of 50 countries, one in a hundred late."""

import os
import random
import shutil
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from pyiceberg.io.pyarrow import PyArrowFileIO

from cases.support import engines, figures
from cases.support.arranging import AT_ONCE, arranged, verify
from cases.support.broker import Broker, wait_for
from cases.support.clock import DAY, clock_of
from cases.support.context import Context
from cases.support.measuring import BATCHES, PASSES, cpu, latencies, p99, released, timed
from cases.support.schemas import expect, status
from cases.support.speed import memory
from cases.support.topics import alter, create, send, wait_for_lake

LAYOUT = {"lake_partition_by": "day(event_time), country", "lake_sort_by": "customer"}
# Without merges, so that DuckDB and Lipno begin with the same files.
SETTINGS = [AT_ONCE, "lake.upkeep.interval.ms=3600000"]
# The disk is slow for some seconds after a load. The time without arranging is about as long as that with it.
SETTLED_S, ALONE_S = 4, 12
# A busy host makes any p99 ten times as long, with or without arranging. Such turns are repeated, and the calmest ones count.
STOLEN_MAX = 0.005
MIDNIGHT = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
EVENT = b'{"id":%d,"event_time":"%sT%02d:%02d:%02dZ","country":"C%02d","customer":%d,"amount":%d.%02d,"note":"%s"}'


def events(count: int, days_back: int = 0, note_bytes: int = 100) -> Iterator[bytes]:
    """Some 120 bytes each, and their notes. Late ones are up to three days late."""
    r, days = random.Random(days_back), [str((MIDNIGHT - timedelta(days_back + late)).date()).encode() for late in range(4)]
    for n in range(count):
        bits, second = r.getrandbits(64), n * DAY // count
        day = days[0 if bits % 100 else 1 + (bits >> 8) % 3]
        values = ((bits >> 16) % 50, (bits >> 24) % 100_000, (bits >> 44) % 500, (bits >> 54) % 100)
        yield EVENT % (
            n,
            day,
            second // 3600,
            second // 60 % 60,
            second % 60,
            *values,
            r.randbytes(note_bytes // 2).hex().encode(),
        )


def load(broker: Broker, topic: str, values: Iterable[bytes]) -> None:
    create(broker.bootstrap, topic, 4)
    send(broker.bootstrap, topic, values, **BATCHES)
    wait_for_lake(broker.lake_command, topic, 600)
    os.sync()


def arrange(broker: Broker, topic: str, layout: dict[str, str] = LAYOUT) -> dict[str, Any]:
    """Gives the topic a layout, and returns when all rows have it."""

    def step_after(version: int) -> Any:
        found = status(broker, topic).get("arranged")
        return found and found["arranged_files"] and (found["version"] > version or not found["waiting_files"]) and found

    alter(broker.bootstrap, topic, **layout)
    found: dict[str, Any] = {"version": 0, "waiting_files": 1}
    # One wait for each commit, because their number grows with the table.
    while found["waiting_files"]:
        found = wait_for(lambda: f"arranging: {status(broker, topic)}", partial(step_after, found["version"]), 300)
    return found


def begin_arranging(broker: Broker, topic: str) -> Callable[[], bool]:
    """Gives the topic a layout. The result tells whether the first arranged files are committed."""
    # The folder tells of the commit, because asking the broker would be a load too. The first commit only has the layout.
    versions = partial((broker.folder / "lake/lipno" / topic).glob, "metadata/0*.json")
    known = len(list(versions()))
    alter(broker.bootstrap, topic, **LAYOUT)
    return lambda: len(list(versions())) >= known + 2


def arrange_quietly(broker: Broker, topic: str) -> None:
    wait_for("the commit", begin_arranging(broker, topic), 300)
    arranged(broker, topic)


def growth(broker: Broker, work: Callable[[], object]) -> float:
    """By how many MiB the work makes a new process of the broker grow, at most."""
    assert broker.stop() == 0
    broker.start()
    before = most = memory(broker)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(work)
        while not running.done():
            most = max(most, memory(broker))
            time.sleep(0.005)
        running.result()
    return float(most - before) / (1 << 20)


def files(broker: Broker, topic: str, condition: str = "true") -> dict[str, int]:
    """The files that PyIceberg reads, with their sizes."""
    tasks = engines.catalog(broker.http).load_table(f"lipno.{topic}").scan(condition).plan_files()
    return {PyArrowFileIO.parse_location(task.file.file_path)[2]: task.file.file_size_in_bytes for task in tasks}


@pytest.mark.case("lake arranged: figures: bytes read for a country and a day")
@pytest.mark.needs("released", "cc")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_bytes_read(context: Context) -> None:
    shim, days = clock_of(context), 30
    with released(context, *SETTINGS, "lake.commit.interval.ms=500") as b:
        create(b.bootstrap, "t", 4, message_timestamp_after_max_ms=2 * days * DAY * 1000, retention_ms=-1)
        for back in reversed(range(days)):
            assert b.stop() == 0
            b.env = {"LD_PRELOAD": shim, "RING_CLOCK_SECONDS": str(-back * DAY)}
            b.start()
            send(b.bootstrap, "t", events(100_000, back), **BATCHES)
            wait_for_lake(b.lake_command, "t")
        start, end = ((MIDNIGHT - timedelta(back)).isoformat() for back in (15, 14))
        condition = f"country = 'C07' AND event_time >= '{start}' AND event_time < '{end}'"

        def look(when: str) -> list[int]:
            read, whole = files(b, "t", condition), files(b, "t")
            share = sum(read.values()) / sum(whole.values())
            size = ("size", sum(whole.values()) / 1e6, "MB")
            share_read = ("read for one country and day", 100 * share, "%")
            figures.note(context, f"a table of 30 days, {when}", share_read, size, ("files", len(whole), ""))
            found = engines.catalog(b.http).load_table("lipno.t").scan(condition, ("id",)).to_arrow()
            return sorted(found["id"].to_pylist())

        before = look("before arranging")
        arrange(b, "t")
        assert look("arranged") == before and before


@pytest.mark.case("lake arranged: figures: time beside DuckDB")
@pytest.mark.needs("released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_speed(context: Context) -> None:
    what = "a million events of 220 bytes are arranged; Lipno takes one core, DuckDB two"
    with released(context, *SETTINGS) as b:
        duck, out = engines.connect(), b.folder / "duckdb"
        for topic in (f"t{n}" for n in range(PASSES)):
            load(b, topic, events(1_000_000))
            rows = f"SELECT *, event_time::DATE AS day FROM read_parquet({list(files(b, topic))}, hive_partitioning = false)"
            options = "PARTITION_BY (day, country), FORMAT parquet, COMPRESSION zstd"
            copy = f"COPY ({rows} ORDER BY day, country, customer) TO '{out}' ({options})"
            before = time.process_time()
            took = ("time", timed(partial(duck.execute, copy)), "s")
            figures.note(context, what, took, ("CPU", time.process_time() - before, "CPU-s"), system="DuckDB")
            shutil.rmtree(out)
            before = cpu(b)
            took = ("time", timed(partial(arrange_quietly, b, topic)), "s")
            figures.note(context, what, took, ("CPU", cpu(b) - before, "CPU-s"))


class Turn(NamedTuple):
    stolen: float
    """The share of the processors' time that the host gave to other virtual machines."""
    alone_ms: list[float]
    meanwhile_ms: list[float]


def ticks() -> tuple[int, int]:
    """Of all processors so far: those that were stolen, and all."""
    kinds = [int(count) for count in Path("/proc/stat").read_text().split()[1:9]]
    return kinds[-1], sum(kinds)


def turn(broker: Broker, topic: str, values: list[bytes]) -> Turn:
    """Produces without arranging, and then until the arranged files are committed."""
    load(broker, topic, values)
    latencies(broker.bootstrap, SETTLED_S)
    before, alone = ticks(), latencies(broker.bootstrap, ALONE_S)
    meanwhile = latencies(broker.bootstrap, 300, begin_arranging(broker, topic))
    stolen, passed = (now - then for now, then in zip(ticks(), before, strict=True))
    assert any(broker.folder.glob(f"lake/lipno/{topic}/data/*/by=*/*.parquet")), "the turn ended before the work began"
    arranged(broker, topic)
    return Turn(stolen / passed, alone, meanwhile)


def with_held_up(all_ms: list[float]) -> list[float]:
    """Adds the requests that a producer of one each millisecond would have sent during each stall."""
    return [ms - n for ms in all_ms for n in range(max(1, int(ms)))]


@pytest.mark.case("lake arranged: figures: p99 of produce")
@pytest.mark.needs("released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_beside_producer(context: Context) -> None:
    values = list(events(1_000_000))
    turns: list[Turn] = []
    with released(context, *SETTINGS) as b:
        create(b.bootstrap, "hot", lake_mode="off")
        while sum(t.stolen <= STOLEN_MAX for t in turns) < PASSES and len(turns) < 3 * PASSES:
            turns.append(turn(b, f"t{len(turns)}", values))
    calmest = sorted(turns)[:PASSES]
    alone, meanwhile = [ms for t in calmest for ms in t.alone_ms], [ms for t in calmest for ms in t.meanwhile_ms]
    for when, all_ms in (("without arranging", alone), ("while they are arranged", meanwhile)):
        corrected = ("p99 corrected for coordinated omission", p99(with_held_up(all_ms)), "ms")
        figures.note(context, f"durable produce {when}", ("p99", p99(all_ms), "ms"), corrected, ("longest", max(all_ms), "ms"))
    context.note("turns: " + ", ".join(f"{p99(t.meanwhile_ms):.2f}/{p99(t.alone_ms):.2f} ({t.stolen:.1%} stolen)" for t in turns))


@pytest.mark.case("lake arranged: figures: memory at 1 and 10 GB and with a million values")
@pytest.mark.needs("released")
@pytest.mark.limit(3600)
@pytest.mark.full
@pytest.mark.alone
def test_bounds(context: Context) -> None:
    for what, count, note_bytes, layout in (
        ("a million values", 1_000_000, 100, {"lake_partition_by": "id"}),
        ("1 GB", 1_000_000, 880, LAYOUT),
        ("1 GB in files of the largest size", 1_000_000, 880, {"lake_sort_by": "customer"}),
        ("10 GB", 10_000_000, 880, LAYOUT),
    ):
        with released(context, *SETTINGS, "log.retention.bytes=1") as b:
            load(b, "t", events(count, 0, note_bytes))
            began = time.monotonic()
            mib = growth(b, partial(arrange, b, "t", layout))
            table = status(b, "t")
            took = ("time", time.monotonic() - began, "s")
            figures.note(context, f"arranging {what}", ("CPU", cpu(b), "CPU-s"), took, ("the broker grows by", mib, "MiB"))
            expect(table["rows"], count)
            assert mib <= 256, mib
            if "id" in layout.values():
                assert table["arranged"]["partitions"] > 0 and table["files"] <= 1_002, table
                verify(b, "t")
