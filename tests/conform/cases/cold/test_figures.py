"""The figures of cold topics, with a lake in a folder, beside Apache Kafka with tiered storage in a folder.

The records are the flights of `nycflights13` as JSON. `OLDER_LIPNO` names the program that topics which are not cold are
compared with.
"""

import csv
import io
import json
import math
import os
import socket
import statistics
import struct
import subprocess
import tempfile
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, OffsetSpec

from cases.support import figures
from cases.support.apache_kafka import answers
from cases.support.broker import wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, restore, wait_released
from cases.support.context import Context
from cases.support.lake_cluster import wait_for_writers
from cases.support.measuring import BATCHES, PASSES, SETTINGS, cpu, latencies, p99, released, timed
from cases.support.paths import ROOT
from cases.support.ports import free_port
from cases.support.programs import Program
from cases.support.topics import create, csv_rows, send, typed, wait_for_lake

TURNS, TURN_S = 8, 2
LIMITED = "Lipno with a limit of 100 MB/s"
# After this time the broker has dropped the windows that were read.
FORGOTTEN_S = 2.5
SEGMENTS = {**COLD, "segment_bytes": 16 << 20}
median = statistics.median


def flights() -> list[bytes]:
    return [
        json.dumps({k: typed(v) for k, v in row.items()}).encode() for row in csv.DictReader(io.StringIO(csv_rows("flights.csv")))
    ]


def fetch(address: str, topic: str, start: int, end: int, rate: float = math.inf) -> int:
    """Fetches partition 0 as a consumer with default sizes does, but decodes no record. Returns the bytes of its batches.

    `rate`: the most bytes a second that it takes.
    """
    host, port = address.split(":")
    name, total, answer = struct.pack(">h", len(topic)) + topic.encode(), 0, bytearray(4 << 20)
    with socket.create_connection((host, int(port)), 60) as s, s.makefile("rb") as f:
        began = time.monotonic()
        while start < end:
            if (early := began + total / rate - time.monotonic()) > 0:
                time.sleep(early)
            body = (
                struct.pack(">hhihiiiibi", 1, 4, 0, -1, -1, 500, 1, 50 << 20, 0, 1)
                + name
                + struct.pack(">iiqi", 1, 0, start, 1 << 20)
            )
            s.sendall(struct.pack(">i", len(body)) + body)
            size = f.readinto(memoryview(answer)[: int.from_bytes(f.read(4))])
            at = 16 + len(name)
            (code,) = struct.unpack_from(">h", answer, at + 4)
            assert code in (0, 6), f"error {code} at {start}"
            at += 30
            while at + 61 <= size and at + 12 + (length := struct.unpack_from(">i", answer, at + 8)[0]) <= size:
                start = struct.unpack_from(">q", answer, at)[0] + struct.unpack_from(">i", answer, at + 23)[0] + 1
                at, total = at + 12 + length, total + 12 + length
    return total


def replays(pool: ProcessPoolExecutor, address: str, topics: list[str], end: int) -> float:
    """MB/s of all together."""
    time.sleep(FORGOTTEN_S)
    began = time.monotonic()
    total = sum(f.result() for f in [pool.submit(fetch, address, topic, 0, end) for topic in topics])
    return total / 1e6 / (time.monotonic() - began)


def replay_for(address: str, topic: str, end: int, seconds: float) -> float:
    """Returns MB/s. The topic on disk is read about as fast as a table, to show what a replay costs without any decoding."""
    began, total = time.monotonic(), 0
    while time.monotonic() < began + seconds:
        total += fetch(address, topic, 0, end, 200e6 if topic == "disk" else math.inf)
    return total / 1e6 / (time.monotonic() - began)


def beside_producer(context: Context, pool: ProcessPoolExecutor, sides: dict[str, str], topics: list[str], end: int) -> None:
    """The p99 of all turns together. They are short and alternate, because a shared machine's p99 drifts within seconds."""
    seen: dict[tuple[str, str], list[float]] = {}
    rates: dict[tuple[str, str], list[float]] = {}
    kinds = {"nothing": [], "one replay": topics[:1], "four replays": topics, "a consumer of the log at 200 MB/s": ["disk"]}
    for turn in range(TURNS):
        for side, address in sides.items():
            if side != "Kafka":
                set_rate(address, "100000000" if side == LIMITED else None)
            for what, read in list(kinds.items())[:: (-1) ** turn]:
                running = [pool.submit(replay_for, address, topic, end, TURN_S) for topic in read]
                seen.setdefault((side, what), []).extend(latencies(address, TURN_S))
                rates.setdefault((side, what), []).append(sum(replay.result() for replay in running))
                # The last windows are read ahead meanwhile.
                latencies(address, 0.3)
    for (side, what), all_ms in seen.items():
        rate = [("read meanwhile", median(rates[side, what]), "MB/s")] if "replay" in what else []
        if side != LIMITED:
            figures.note(context, f"produce beside {what}", ("p99", p99(all_ms), "ms"), *rate, system=side)
        elif rate:
            figures.note(context, f"produce beside {what}, with a limit of 100 MB/s", ("p99", p99(all_ms), "ms"), *rate)


def set_rate(address: str, rate: str | None) -> None:
    how = AlterConfigOpType.SET if rate else AlterConfigOpType.DELETE
    entry = ConfigEntry("remote.log.manager.fetch.max.bytes.per.second", rate, incremental_operation=how)
    admin = AdminClient({"bootstrap.servers": address})
    for done in admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=[entry])]).values():
        done.result(30)


def size_of(folder: Path, pattern: str) -> int:
    return sum(file.stat().st_size for file in folder.rglob(pattern) if file.is_file())


def tiered(folder: Path) -> dict[str, Any]:
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": "FolderStorage",
        "rsm.config.dir": folder,
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1,
        "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
        "remote.log.manager.task.interval.ms": 500,
        "log.retention.check.interval.ms": 500,
        "log.initial.task.delay.ms": 100,
    }


def kafka(context: Context, port: int) -> Program:
    """The peer of the benchmarks, with tiered storage."""
    settings = [f"{name}={value}" for name, value in tiered(context.work / "remote").items()]
    start = [f"{ROOT}/benches/peers/kafka/start", "--print-command", str(port), f"{context.work}/kafka-1", *settings]
    env = {**os.environ, "CONTROLLER_PORT": str(free_port())}
    *java, jars, name, properties = subprocess.check_output(start, env=env, text=True).splitlines()
    classes = context.values["java_command"][-1].split(":")[0]
    # It gets a session as Lipno has, because Linux shares the cores among sessions.
    context.values["peer_command"] = ["setsid", *java, f"{classes}:{jars}"]
    return Program(context, name, properties, java="peer_command")


@pytest.mark.case("cold: figures: replays and bytes beside Kafka")
@pytest.mark.needs("java", "released")
@pytest.mark.limit(900)
@pytest.mark.full
@pytest.mark.alone
def test_beside_kafka(context: Context) -> None:
    values, port, topics = flights(), free_port(), ["a", "b", "c", "d"]
    # The last two segments may stay on disk.
    end = len(values) * 7 // 10
    # With more room, a replay would get the windows that the one before it has read.
    cache = f"lake.read.cache.bytes={128 << 20}"
    with (
        ProcessPoolExecutor(4) as pool,
        released(context, cache) as ours,
        kafka(context, port) as peer,
    ):
        list(pool.map(abs, range(4)))
        wait_for("Kafka to answer", lambda: answers(port), 90)
        sides = {"Lipno": ours.bootstrap, "Kafka": f"127.0.0.1:{port}"}
        for address in sides.values():
            create(address, "hot")
            create(address, "disk")
            send(address, "disk", values, **{"batch.size": 16_384})
            create(address, "zstd", **{**SEGMENTS, "local_retention_ms": -2, "segment_bytes": 1 << 30})
            send(address, "zstd", values, **{"compression.type": "zstd"})
            for topic in topics:
                create(address, topic, **SEGMENTS)
                # Java's default. With large batches, Kafka would read much of the batch before each one that is asked for.
                send(address, topic, values, **{"batch.size": 16_384})
        for topic in topics:
            wait_released(ours, topic, end)
            logs = context.work / "kafka-1" / "log" / f"{topic}-0"
            wait_for("Kafka's release", lambda logs=logs: min(int(f.stem) for f in logs.glob("*.log")) >= end, 180)
        os.sync()
        for n in range(PASSES + 1):
            for side, address in sides.items():
                time.sleep(FORGOTTEN_S)
                first_ms = 1_000 * timed(partial(fetch, address, "d", n * 50_000 + 7, n * 50_000 + 8))
                one = ("one replay", replays(pool, address, topics[:1], end), "MB/s")
                four = ("four at once", replays(pool, address, topics, end), "MB/s")
                # The first pass warms both up.
                if n > 0:
                    figures.note(context, "reading 82 MB of cold records", ("the first", first_ms, "ms"), one, four, system=side)
        beside_producer(context, pool, {**sides, LIMITED: ours.bootstrap}, topics, end)
        table, segments = (
            size_of(ours.folder / "lake/lipno/zstd", "*.parquet"),
            size_of(context.work / "kafka-1/log/zstd-0", "*.log"),
        )
        peer.kill()
    stored = "flights that were produced with zstd, as a log and as a table"
    figures.note(context, stored, ("stored", (segments + table) / 1e6, "MB"), system="Kafka")
    figures.note(context, stored, ("stored", table / 1e6, "MB"))


def cost(context: Context, values: list[bytes], program: str | None = None, **configs: Any) -> float:
    """CPU seconds for a gigabyte that is produced, converted and fetched."""
    with released(context, "lake.commit.interval.ms=2000", program=program) as b:
        create(b.bootstrap, "t", **configs)
        before = cpu(b)
        send(b.bootstrap, "t", values, **BATCHES)
        if configs.get("lake_mode") != "off":
            wait_for_lake(b.lake_command, "t")
        total = fetch(b.bootstrap, "t", 0, len(values))
        return (cpu(b) - before) / total * 1e9


@pytest.mark.case("cold: figures: CPU of the proof and of topics that are not cold")
@pytest.mark.needs("released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_processor(context: Context) -> None:
    values, older = flights(), os.environ.get("OLDER_LIPNO")
    kinds: dict[str, dict[str, Any]] = {"off": {"lake_mode": "off"}, "copy": {}, "cold": {"remote_storage_enable": "true"}}
    kinds |= {"older off": {"program": older, "lake_mode": "off"}, "older copy": {"program": older}} if older else {}
    kinds = {kind: kinds[kind] for kind in ("older off", "off", "older copy", "copy", "cold") if kind in kinds}
    # Many short passes in both directions, and ratios within a pass, because a shared machine's speed drifts by more than 5 %.
    passes = [{kind: cost(context, values, **kinds[kind]) for kind in list(kinds)[:: (-1) ** n]} for n in range(16)]
    names = {"off": "without a table", "copy": "with one", "cold": "of a cold topic"}
    for each in passes:
        figures.note(context, "CPU of produce and fetch", *[(name, each[kind], "CPU-s/GB") for kind, name in names.items()])
    for kind in ("off", "copy") if older else ():
        context.note(f"{kind} over older {median(p[kind] / p[f'older {kind}'] for p in passes):.3f}")


@pytest.mark.case("cold: figures: restore of 1000 topics")
@pytest.mark.needs("released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_many_topics(context: Context) -> None:
    names, configs = [f"t{n}" for n in range(1_000)], {"remote.storage.enable": "true"}
    with released(context) as b:
        admin, producer = AdminClient({"bootstrap.servers": b.bootstrap}), Producer({"bootstrap.servers": b.bootstrap})
        for done in admin.create_topics([NewTopic(name, 1, 1, config=configs) for name in names]).values():
            done.result(120)
        for name in names:
            producer.produce(name, b'{"n": 1}')
        assert producer.flush(120) == 0
        del admin, producer

        def is_saved() -> bool:
            tables = b.lake_command("status")["tables"]
            return sum(t["rows"] == 1 and t["cold"]["unsaved_offsets"] == 0 for t in tables) == len(names)

        wait_for("all saves", is_saved, 300)
        seconds = []
        for _ in range(PASSES):
            b.kill()
            b.data.rename(tempfile.mkdtemp(dir=b.folder))
            b.data.mkdir()
            seconds.append(timed(lambda: (restore(b), b.start(), fetch(b.bootstrap, names[-1], 0, 1))))
        for took in seconds:
            figures.note(context, "restore of 1,000 topics", ("until the first cold record", took, "s"))


def move(cluster: Cluster, admin: AdminClient, words: list[str], wanted: dict[int, int]) -> None:
    """Runs a command, and returns when clients are told that each broker has so many replicas, all of them in sync."""

    def shares() -> Counter[int]:
        partitions = admin.list_topics("t", 30).topics["t"].partitions.values()
        return Counter(broker for p in partitions if len(p.replicas) == 3 for broker in p.isrs)

    cluster.command(*words)
    wait_for(lambda: f"{wanted}: {shares()}", lambda: shares() == wanted)


def moves(context: Context, values: list[bytes], gigabytes: float) -> None:
    """A record is 300 flights, so that the history is there in minutes."""
    large = [b"\n".join(values[at : at + 300]) for at in range(0, len(values), 300)]
    count = int(gigabytes * 1e9 / len(large[0]))
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        settings = [*SETTINGS, f"lake.url={folder}/lake", "lake.shared=true", "lake.commit.interval.ms=60000"]
        with Cluster(context.values["released_broker"], Path(folder), settings) as c, ProcessPoolExecutor(1) as pool:
            wait_for_writers(c.brokers[0], [1, 2, 3])
            admin, configs = AdminClient({"bootstrap.servers": c.bootstrap}), {"remote.storage.enable": "true"}
            admin.create_topics([NewTopic("t", 48, 3, config=configs)])["t"].result(60)
            send(c.bootstrap, "t", (large[n % len(large)] for n in range(count)), **{"compression.type": "zstd"})
            wait_for_lake(c.brokers[0].lake_command, "t", 1_500)
            stop = Path(folder) / "stop"
            load = pool.submit(produce_until, c.bootstrap, values[:30_000], stop)
            try:
                time.sleep(10)
                add = timed(c.add) + timed(partial(move, c, admin, ["rebalance"], {1: 36, 2: 36, 3: 36, 4: 36}))
                drain = timed(partial(move, c, admin, ["drain", "2"], {1: 48, 3: 48, 4: 48}))
            finally:
                stop.touch()
            ends = admin.list_offsets({TopicPartition("t", p): OffsetSpec.latest() for p in range(48)})
            assert sum(end.result(30).offset for end in ends.values()) <= count + load.result()
    what = f"48 partitions with {gigabytes:g} GB of history, and 5 MB/s produced"
    figures.note(context, what, ("add a broker", add, "s"), ("drain one", drain, "s"))


def produce_until(bootstrap: str, values: list[bytes], stop: Path) -> int:
    """5 MB/s. Returns the number of records."""
    p, sent, size, began = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True}), 0, 0, time.monotonic()
    while not stop.exists():
        while size < 5e6 * (time.monotonic() - began):
            value = values[sent % len(values)]
            p.produce("t", value, partition=sent // 100 % 48)
            sent, size = sent + 1, size + len(value)
        p.poll(0)
        time.sleep(0.01)
    assert p.flush(60) == 0
    return sent


@pytest.mark.case("cold: figures: a broker is added and another is drained")
@pytest.mark.needs("released")
@pytest.mark.limit(1_200)
@pytest.mark.full
@pytest.mark.alone
def test_add_and_drain(context: Context) -> None:
    values = flights()
    for gigabytes in os.environ.get("COLD_HISTORY_GB", "0.2,20").split(","):
        moves(context, values, float(gigabytes))
