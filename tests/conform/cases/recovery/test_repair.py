"""`lipno lake repair`: tables lose objects of each kind, and deleted topics come back."""

import contextlib
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cases.recovery.repairing import (
    NO_UPKEEP,
    SWEEPS,
    consumed,
    file_of,
    own_broker,
    repair,
    stopped,
    wait_for_sweep,
    write,
    write_tens,
)
from cases.support import stores
from cases.support.arranging import AT_ONCE, arranged, verify
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, QUICK, cold, restore
from cases.support.context import Context
from cases.support.lake_cluster import wait_for_writers
from cases.support.latest import apply, state
from cases.support.schemas import expect, select, settled, status
from cases.support.secured import ask, secured, url
from cases.support.topics import alter, create, delete, send, wait_for_lake


def released(broker: Broker, topic: str) -> None:
    wait_for(lambda: f"the release: {status(broker, topic)}", lambda: cold(broker, topic)["disk_offsets"] == 0)


def delete_below(broker: Broker, topic: str, offset: int) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    for done in admin.delete_records([TopicPartition(topic, 0, offset)]).values():
        done.result(30)


def has_rows(broker: Broker, topic: str, numbers: Iterable[float]) -> None:
    expect([n for (n,) in select(broker, topic, "n", "n")], sorted(numbers))
    verify(broker, topic)


def has(broker: Broker, topic: str, numbers: Iterable[float], partitions: int = 1) -> None:
    """Both a consumer and an engine get each of them once."""
    wanted = sorted(numbers)
    expect(consumed(broker, topic, partitions), wanted)
    has_rows(broker, topic, wanted)


def remove(folder: Path, pattern: str) -> None:
    paths = list(folder.glob(pattern))
    assert paths, f"no {pattern} in {folder}"
    for path in paths:
        shutil.rmtree(path) if path.is_dir() else path.unlink()


def delete_topic(broker: Broker, topic: str) -> None:
    delete(broker.bootstrap, topic)

    def is_gone() -> bool:
        return all(topic not in (table["topic"], table.get("waits_for")) for table in broker.lake_command("status")["tables"])

    wait_for("the end of its log", is_gone)


@pytest.mark.case("repair: metadata of each kind is lost after merges, a fill and a rebuild")
@pytest.mark.limit(240)
def test_lost_metadata(context: Context) -> None:
    with own_broker(context) as b:
        table = b.lake / "lipno/t"
        create(b.bootstrap, "t", **COLD)
        write_tens(b, "t", 80)
        wait_for("a merge", lambda: status(b, "t")["files"] < 8)
        write(b, "t", [80.5])
        b.lake_command("rebuild", "t")
        numbers = [*range(80), 80.5]
        expect(b.lake_command("repair", "t")["outcome"], "whole")

        for lost in ("metadata/*-m0.avro", "metadata/snap-*", "metadata/0*.json", "metadata"):
            released(b, "t")
            with stopped(b, NO_UPKEEP):
                remove(table, lost)
            files = set(table.rglob("*.parquet"))
            version = status(b, "t")["version"]
            plan = b.lake_command("repair", "t")
            expect((plan["outcome"], plan["rows"], plan["kept"]), ("planned", len(numbers), []))
            expect(status(b, "t")["version"], version)
            wait_for("the advice", lambda: "lipno lake repair t" in str(status(b, "t")["error"]))

            repair(b, "t")
            expect(set(table.rglob("*.parquet")), files)
            numbers.append(len(numbers))
            write(b, "t", numbers[-1:])
            has(b, "t", numbers)
            expect(status(b, "t")["error"], None)

        # The oldest files are left, whose column is not the wider one.
        released(b, "t")
        with stopped(b):
            remove(table, f"data/*/*/{0:020}-{8:019}?-*")
        repair(b, "t")
        has(b, "t", numbers)


@pytest.mark.case("repair: a lost file costs only its offsets, and can come back after the gap was accepted")
@pytest.mark.limit(180)
def test_accepted_gap(context: Context) -> None:
    with own_broker(context) as b:
        table = b.lake / "lipno/t"
        create(b.bootstrap, "t", **COLD)
        write_tens(b, "t", 50)
        released(b, "t")
        lost = file_of(table, 20, 30)
        damaged = file_of(table, 0, 10)
        content = lost.read_bytes()
        with stopped(b, *SWEEPS):
            lost.unlink()
            damaged.write_bytes(b"PAR1!!!!" + damaged.read_bytes()[8:])
        expect(consumed(b, "t", start=30), list(range(30, 50)))

        refused = b.lake_command("repair", "t", "--yes", code=1)
        expect([(gap["start"], gap["end"]) for gap in refused["missing"]], [(0, 10), (20, 30)])
        repair(b, "t", "--accept-gaps")
        write(b, "t", [50])
        released(b, "t")
        has(b, "t", [*range(10, 20), *range(30, 51)])

        sound = file_of(table, 10, 20)
        b.lake_command("rebuild", "t")
        has(b, "t", [*range(10, 20), *range(30, 51)])
        lost.write_bytes(content)
        wait_for_sweep(next(sound.parent.glob(f"{50:020}-*.parquet")))
        assert lost.exists() and damaged.exists()
        expect(repair(b, "t")["gaps_closed"], [{"partition": 0, "start": 20, "end": 30}])
        has(b, "t", range(10, 51))


@pytest.mark.case("repair: shared files come from the log, or leave gaps")
@pytest.mark.limit(180)
def test_shared_files(context: Context) -> None:
    with own_broker(context, NO_UPKEEP, "lake.commit.interval.ms=1000") as b:
        create(b.bootstrap, "logged", 16, **COLD | {"local_retention_ms": "-2"})
        create(b.bootstrap, "t", 16, **COLD)
        for first in (0, 32, 64):
            for topic in ("logged", "t"):
                write(b, topic, range(first, first + 32), 16)
        released(b, "t")
        with stopped(b):
            min(b.lake.glob("lipno/logged/data/*/kp=many/*")).unlink()
            last = max(b.lake.glob("lipno/t/data/*/kp=many/*"))
            lost = pq.ParquetFile(last).read()["n"].to_pylist()
            last.unlink()

        with contextlib.closing(Consumer({"bootstrap.servers": b.bootstrap, "group.id": "repair"})) as consumer:
            expect(consumer.offsets_for_times([TopicPartition("t", 0, 1)], 30)[0].offset, 0)
        assert repair(b, "logged")["from_log"]
        has(b, "logged", range(96), 16)

        remove(b.lake, "lipno/t/metadata")
        expect(repair(b, "t", "--accept-gaps")["missing_offsets"], len(lost))
        has(b, "t", set(range(96)) - set(lost), 16)


@pytest.mark.case("repair: expired rows and deleted records stay away")
@pytest.mark.limit(180)
def test_deleted_rows(context: Context) -> None:
    with own_broker(context) as b:
        create(b.bootstrap, "expired", lake_retention_ms=1)
        write(b, "expired", range(10))
        wait_for("the expiry", (b.lake / "lipno/expired/expired-offsets.text").exists)
        alter(b.bootstrap, "expired", lake_retention_ms="-1")
        write(b, "expired", range(10, 20))
        create(b.bootstrap, "t", **COLD)
        write_tens(b, "t", 20)
        delete_below(b, "t", 15)
        with stopped(b):
            remove(b.lake, "lipno/*/metadata")

        expect(repair(b, "expired")["files"]["expired"], 1)
        has_rows(b, "expired", range(10, 20))
        repair(b, "t")
        expect(consumed(b, "t"), list(range(15, 20)))

        delete_topic(b, "t")
        repair(b, "t")
        expect(consumed(b, "t"), list(range(15, 20)))
        b.lake_command("history", "t")
        has(b, "t", range(20))


@pytest.mark.case("repair: arranged tables, with and without ordered copies")
@pytest.mark.full
@pytest.mark.limit(240)
def test_arranged_tables(context: Context) -> None:
    with own_broker(context, AT_ONCE) as b:
        for topic, configs in (("t", COLD), ("plain", {})):
            create(b.bootstrap, topic, lake_partition_by="k", **configs)
            write_tens(b, topic, 20)
            arranged(b, topic)
        released(b, "t")
        delete_below(b, "plain", 20)

        for lost in ("lipno/t/data/*/by=*", "lipno/t__log*", "lipno/t*/metadata"):
            with stopped(b):
                remove(b.lake, "lipno/t/data/*/kp=*")
                remove(b.lake, lost)
            repair(b, "t")
            arranged(b, "t")
            has(b, "t", range(20))

        with stopped(b):
            remove(b.lake, "lipno/plain/data/*/kp=*")
            file = min(b.lake.glob("lipno/plain/data/*/by=*/*"))
            gone = pq.ParquetFile(file).read()["n"].to_pylist()
            file.unlink()
        expect(repair(b, "plain", "--accept-gaps")["missing_offsets"], len(gone))
        has_rows(b, "plain", set(range(20)) - set(gone))

        delete_topic(b, "t")
        repair(b, "t", "--as", "back")
        has(b, "back", range(20))


@pytest.mark.case("repair: dead letters and a state table")
@pytest.mark.limit(180)
def test_tables_beside(context: Context) -> None:
    with own_broker(context) as b:
        create(b.bootstrap, "t", lake_bad_records="dlq", lake_value_format="json")
        for values in ([b'{"n": 0}', b"bad"], [b"worse"], [b'{"n": 3}'], [b"worst"]):
            send(b.bootstrap, "t", values)
            wait_for_lake(b.lake_command, "t")
        create(b.bootstrap, "people", lake_latest="true")
        apply(b, "people", (b"ann", b'{"n": 1}'), (b"bob", b'{"n": 2}'), (b"ann", b'{"n": 3}'))

        for lost in ("lipno/t__dlq*/data", "lipno/t*/metadata"):
            with stopped(b):
                remove(b.lake, lost)
            repair(b, "t")
            has_rows(b, "t", [0, 3])
            expect(select(b, "t_dlq", "kafka_offset"), [(1,), (2,), (4,)])
            delete_below(b, "t", 5)

        # The replaced file still has the rows that became dead letters.
        create(b.bootstrap, "rebuilt", lake_value_format="json")
        with stopped(b):
            remove(b.lake, "lipno/people__latest*/metadata")
        send(b.bootstrap, "rebuilt", [b'{"n": 0}', b"bad", b'{"n": 2}', b"worse"])
        settled(b, "rebuilt")
        alter(b.bootstrap, "rebuilt", lake_bad_records="dlq")
        b.lake_command("rebuild", "rebuilt")
        delete_below(b, "rebuilt", 4)
        with stopped(b):
            remove(b.lake, "lipno/rebuilt*/metadata")
        expect(repair(b, "rebuilt")["dead_letters"], 2)
        has_rows(b, "rebuilt", [0, 2])

        expect(b.lake_command("repair", "people", "--yes")["outcome"], "done")
        apply(b, "people")
        expect(state(b, "people", "n"), [(3,), (2,)])


@pytest.mark.case("repair: files of another history are kept and left out, and lost+found becomes a topic")
@pytest.mark.limit(180)
def test_another_history(context: Context) -> None:
    lake = context.work / "lake"
    table = lake / "lipno/t"
    with own_broker(context, f"lake.url={lake}") as b:
        create(b.bootstrap, "t", **COLD)
        write(b, "t", range(10))
        released(b, "t")
        with stopped(b):
            saves = shutil.copytree(lake / "_lipno-saves", context.work / "saves")
        write(b, "t", range(100, 110))
        with stopped(b):
            remove(lake, "_lipno-saves")
            shutil.move(saves, lake / "_lipno-saves")
            restore(b)
        write(b, "t", range(10, 20))
        released(b, "t")

        aside = file_of(lake / "lost+found/lipno/t", 10, 20)
        repair(b, "t", "--lost-and-found", "--as", "found")
        b.lake_command("rebuild", "found")
        has(b, "found", range(100, 110))

        own = file_of(table, 10, 20)
        with stopped(b, *SWEEPS):
            stray = Path(shutil.copy(aside, own.parent))
            moved = Path(shutil.move(file_of(table, 0, 10), aside.parent))
            remove(table, "metadata")
        report = repair(b, "t")
        expect({kept["file"] for kept in report["kept"]}, {f"file://{aside}", f"file://{stray}"})
        has(b, "t", range(20))
        wait_for_sweep(own)
        assert stray.exists() and aside.exists() and moved.exists()


@pytest.mark.case("repair: after a restore from a copy that lacks old objects")
@pytest.mark.limit(180)
def test_restored_copy(context: Context) -> None:
    lake = context.work / "lake"
    copy = context.work / "copy"
    with own_broker(context, f"lake.url={lake}", NO_UPKEEP) as b:
        for topic, configs in (("plain", {}), ("t", COLD)):
            create(b.bootstrap, topic, **configs)
            write_tens(b, topic, 70)
        released(b, "t")
        with stopped(b):
            shutil.move(lake, copy)
            min(copy.glob("lipno/t/metadata/*-m0.avro"), key=lambda path: path.stat().st_mtime).unlink()
            file_of(copy / "lipno/plain", 0, 10).unlink()
            b.settings.append(f"lake.url={copy}")
            restore(b)

        wait_for("the status names the loss", lambda: "is missing" in str(status(b, "plain").get("error")))
        repair(b, "t")
        has(b, "t", range(70))
        repair(b, "plain", "--accept-gaps")
        has(b, "plain", range(10, 70))


@pytest.mark.case("repair: a deleted topic with transactions comes back, also beside a new one of its name")
@pytest.mark.limit(180)
def test_deleted_topic(context: Context) -> None:
    with own_broker(context) as b:
        create(b.bootstrap, "t", 3)
        producer = Producer({"bootstrap.servers": b.bootstrap, "transactional.id": "repair"})
        producer.init_transactions(30)
        for n in range(6):
            producer.begin_transaction()
            producer.produce("t", b'{"n": %d}' % n, partition=0)
            producer.flush(30)
            (producer.abort_transaction if n % 2 else producer.commit_transaction)(30)
            wait_for_lake(b.lake_command, "t")
        delete_below(b, "t", 1)
        repair(b, "t", "--as", "twin")
        expect(consumed(b, "twin", 3), [2, 4])
        delete_topic(b, "t")
        create(b.bootstrap, "t")
        write(b, "t", [9])
        alter(b.bootstrap, "t", lake_commit_interval_ms="3600000")
        send(b.bootstrap, "t", [b'{"n": 10}'])
        assert "lacks the newest 1 offsets" in str(repair(b, "t", "--live", "--as", "newer")["notes"])
        expect(consumed(b, "newer"), [9])

        for name in ("t", "__consumer_offsets", "a/b"):
            b.lake_command("repair", "t", "--as", name, "--yes", code=2)
        expect(b.lake_command("repair", "t", "--as", "back")["outcome"], "planned")
        repair(b, "t", "--as", "back")
        write(b, "back", [6, 7, 8], 3)
        b.kill()
        b.start()
        expect(consumed(b, "back", 3), [2, 4, 6, 7, 8])
        expect(select(b, "back", "kafka_offset", "n"), [(0,), (4,), (8,), (12,), (0,), (0,)])
        verify(b, "back")


@stores.case("repair: through each of three brokers in {on}", pytest.mark.full)
@pytest.mark.release
@pytest.mark.limit(240)
def test_three_brokers(context: Context, store: stores.Store) -> None:
    context.allow_lost_connections()
    settings = [*QUICK, *store.settings("repair")]
    with Cluster(context.binary, context.work, settings) as cluster:
        first, second, third = cluster.brokers
        wait_for_writers(first, [1, 2, 3])
        create(first.bootstrap, "t", 3, **COLD)
        for turn, broker in enumerate(cluster.brokers):
            write(first, "t", range(6 * turn, 6 * turn + 6), 3)
            released(first, "t")
            for key in store.names():
                if "/t/metadata/" in key:
                    store.remove(key)
            repair(broker, "t")
        expect(consumed(second, "t", 3), list(range(18)))
        expect(store.in_duckdb(second.http, "SELECT n FROM lake.lipno.t ORDER BY n"), [(n,) for n in range(18)])
        verify(second, "t")

        delete_topic(first, "t")
        cluster.wait_forgotten("t")
        repair(third, "t", "--as", "back")
        write(first, "back", range(18, 24), 3)
        cluster.wait_whole()
        first.kill()
        expect(consumed(second, "back", 3), list(range(24)))
        first.start()


@pytest.mark.case("repair: a topic comes back only with Read on the old name and Create on the new")
@pytest.mark.needs("openssl")
@pytest.mark.limit(180)
def test_rights(context: Context) -> None:
    with secured(context, "SCRAM-SHA-256", "lake.commit.interval.ms=200", brokers=3) as s:
        s.create("open", "secret")
        producer = Producer(s.configs())
        for topic in ("open", "secret"):
            producer.produce(topic, b"1")
        assert producer.flush(60) == 0
        admin = AdminClient(s.configs())
        for done in admin.delete_topics(["open", "secret"]).values():
            done.result(60)
        s.allow(("READ", "TOPIC", "open"), ("ALTER", "TOPIC", "secret"), ("CREATE", "TOPIC", "mine"))

        def answer(old: str, new: str) -> tuple[int, bytes]:
            return ask(url(s.brokers[0], f"/lake/v1/topics/{old}/repair?as={new}"), s.both, "alice", s.passwords["alice"])

        wait_for("the end of its log", lambda: answer("open", "mine")[0] == 200)
        by_folder = answer("mine", "mine&from-folder=lipno/secret")
        expect(by_folder[0], 403)
        ((code, _),) = {answer("secret", "mine"), answer("open", "theirs"), answer("absent", "mine")}
        expect(code, 403)

        password = s.folder / "password"
        password.write_text(s.passwords["alice"])
        login = ["--http", url(s.brokers[2], ""), "--ca-file", str(s.both), "--user", "alice", "--password-file", str(password)]
        command = [str(context.binary), "lake", "repair", "open", "--as", "mine", "--yes", *login]
        said = subprocess.run(command, capture_output=True, text=True, timeout=120)
        assert "topic mine is created" in said.stdout, said

        def audited() -> list[str]:
            lines = (line for file in s.brokers[0].data.glob("audit/*") for line in file.read_text().splitlines())
            return [line for line in lines if "bring back open" in line and "User:alice" in line and "mine" in line]

        wait_for("the audit log", audited)
