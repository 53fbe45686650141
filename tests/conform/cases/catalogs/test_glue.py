"""Tables in AWS Glue: they appear, stay current through failures, and engines read them there."""

import contextlib
import itertools
import os
import random
import re
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from pyiceberg.table import StaticTable

from cases.support import engines, lake_types, published, s3
from cases.support.broker import Broker, wait_for
from cases.support.context import Context, logger
from cases.support.front import Answer
from cases.support.glue import DATABASE, REGION, Glue, error
from cases.support.lake_cluster import world
from cases.support.lake_glue import EXPECTED, stand_ins, with_glue
from cases.support.lake_truth import one_broker
from cases.support.lake_usage import compressed_table
from cases.support.published import QUICK, SWEEPS, column, metric, numbers, shown, wait_published
from cases.support.spark import Spark
from cases.support.topics import alter, create, delete, send, wait_for_lake
from cases.support.trino import Trino, of_s3
from cases.support.variants import JVM_ENGINES

KILLS = int(os.environ.get("GLUE_KILLS", "0"))


@pytest.mark.case("glue: entries follow their tables")
@pytest.mark.needs("minio")
@pytest.mark.limit(180)
def test_follows(context: Context) -> None:
    with with_glue(context, "audit.enable=true") as (broker, glue, port):
        published.follows_tables(broker, glue.catalog(port))
        long = "x" * 249
        create(broker.bootstrap, long)
        send(broker.bootstrap, long, numbers(1))
        wait_published(broker, long)
        delete(broker.bootstrap, long)
        (cut,) = wait_for("the name is cut", lambda: [n for n in glue.names() - {long} if n.startswith("xxx")])
        assert column(glue.catalog(port), cut) == [1]
        assert any("audit" in t["table"] and t["rows"] for t in broker.lake_command("status")["tables"])
        assert not any("audit" in name for name in glue.names())


@pytest.mark.case("glue: other people's tables, commits and notes")
@pytest.mark.release
@pytest.mark.needs("minio")
@pytest.mark.limit(180)
def test_others(context: Context) -> None:
    with with_glue(context) as (broker, glue, port):
        catalog = glue.catalog(port)
        wait_for("the database", catalog.list_namespaces)
        published.undoes_what_others_do(broker, catalog)

        # An entry that was registered by hand, with notes of a person.
        create(broker.bootstrap, "by_hand", lake_publish="false")
        send(broker.bootstrap, "by_hand", numbers(1))
        catalog.register_table(f"{DATABASE}.by_hand", wait_for_lake(broker.lake_command, "by_hand")["metadata"])
        entry = {k: v for k, v in glue.entry("by_hand").items() if k in ("Name", "TableType", "Parameters", "StorageDescriptor")}
        entry["Parameters"]["team"], entry["StorageDescriptor"]["Columns"][-1]["Comment"] = "sales", "in cents"
        glue.client.update_table(DatabaseName=DATABASE, TableInput={**entry, "Description": "All\norders"})
        alter(broker.bootstrap, "by_hand", lake_publish="true")
        wait_published(broker, "by_hand")
        before = glue.file("by_hand")
        send(broker.bootstrap, "by_hand", numbers(2))
        wait_published(broker, "by_hand")
        entry = glue.entry("by_hand")
        notes = entry["Description"], entry["Parameters"]["team"], entry["StorageDescriptor"]["Columns"][-1]["Comment"]
        assert notes == ("All\norders", "sales", "in cents") and column(catalog, "by_hand") == [1, 2], entry
        assert entry["Parameters"]["previous_metadata_location"] == before and entry["TableType"] == "EXTERNAL_TABLE"

        glue.client.delete_database(Name=DATABASE)
        send(broker.bootstrap, "by_hand", numbers(3))
        wait_for("the quiet table comes back with its database", lambda: column(catalog, "shared") == [1, 2])


@pytest.mark.case("glue: brokers whose configs differ are named")
@pytest.mark.release
@pytest.mark.needs("minio")
@pytest.mark.limit(180)
def test_differing(context: Context) -> None:
    with stand_ins(context) as (glue, _, own), world(context, "given", own=[*QUICK, *own]) as (cluster, _):
        first, second, _ = cluster.brokers
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "logger": logger("admin")})
        admin.create_topics([NewTopic("t", 1, replica_assignment=[[2]])])["t"].result(30)
        send(cluster.bootstrap, "t", numbers(1))
        wait_published(second, "t")

        def restart(*settings: str) -> None:
            assert first.stop() == 0
            first.settings += settings
            first.start()
            cluster.wait_whole()

        def says(words: str) -> None:
            wait_for(lambda: shown(second, "cluster", "status"), lambda: words in shown(second, "cluster", "status"))
            wait_for("the lake's status", lambda: words in shown(second, "lake", "status"))
            wait_for("the metric", lambda: published.metric(second, 'lipno_troubles{kind="catalogs"}'))

        restart("lake.publish=false")
        says("broker 1 has another lake.publish")
        assert glue.names() == {"t"}
        restart("lake.glue.database=", "lake.glue.endpoint=")
        says("broker 1 does not publish its tables in Glue database shop")
        alter(second.bootstrap, "t", lake_publish="false")
        wait_for("another broker removes the entry", lambda: not glue.names())


@pytest.mark.case("glue: a stale entry stays readable, and no sweep runs without an answer")
@pytest.mark.release
@pytest.mark.needs("minio")
@pytest.mark.limit(180)
def test_stale(context: Context) -> None:
    with with_glue(context, *SWEEPS) as (broker, glue, port):

        def refuse(is_on: bool) -> None:
            glue.deny(*["UpdateTable"] * is_on)

        published.stays_readable(broker, glue.catalog(port), port, refuse, "glue:UpdateTable")
        glue.trouble = lambda *_: error("ThrottlingException", "Rate exceeded")
        broker.start()
        before = s3.keys(port)
        for n in range(26, 38):
            send(broker.bootstrap, "stale", numbers(n))
            wait_for_lake(broker.lake_command, "stale")
        wait_for("maintenance has run", lambda: published.metric(broker, "lipno_lake_compacted_files_total", 0))
        assert "ThrottlingException: Rate exceeded" in shown(broker, "lake", "status")
        assert column(glue.catalog(port), "stale") == list(range(26))
        assert not [key for key in before - s3.keys(port) if key.endswith((".avro", ".parquet"))]
        glue.trouble = None
        # It catches up by itself, after the pause that its failures have earned.
        wait_published(broker, "stale", 120)
        assert broker.stop() == 0
        assert column(glue.catalog(port), "stale") == list(range(38))


@pytest.mark.case("glue: a wrong key, endpoint or right is named at the start")
@pytest.mark.needs("minio")
def test_at_the_start(context: Context) -> None:
    with stand_ins(context) as (glue, _, own):

        def says(words: str, *settings: str) -> None:
            with one_broker(context, *own, *settings, expects=f"{EXPECTED}|lake.url") as broker:
                wait_for(broker.log_text, lambda: re.search(f"WARN.*{words}", broker.log_text()))
                assert re.search(words, shown(broker, "lake", "status"))

        for action in ("GetDatabase", "CreateDatabase", "GetTable", "UpdateTable", "DeleteTable", "GetTables"):
            glue.deny(action)
            says(f"needs the IAM action glue:{action} on database shop")
        glue.trouble = None
        says("check the broker's key.*InvalidSignatureException", "lake.s3.secret.access.key=wrong")
        closed = Glue(0)
        closed.stop()
        says("no answer from .*Check lake.glue.region", *closed.settings)
        assert not glue.names()
        count = len(glue.calls)
        with one_broker(context, *QUICK, *own[: -len(glue.settings)]) as broker:
            send(broker.bootstrap, "t", numbers(1))
            wait_for_lake(broker.lake_command, "t")
            threads = set()
            for path in Path(f"/proc/{broker.process.pid}/task").iterdir():
                # Threads of the lake's pool end when they are idle.
                with contextlib.suppress(OSError):
                    threads.add((path / "comm").read_text().strip())
            assert "lake-io" in threads and "lake-publish" not in threads and len(glue.calls) == count


def with_types(context: Context, read: Callable[[Glue, int, Iterator[int]], None]) -> None:
    with with_glue(context, lake_types.UPKEEP) as (broker, glue, port):

        def stages() -> Iterator[int]:
            for count in lake_types.stages(broker):
                wait_published(broker, lake_types.TOPIC)
                yield count

        read(glue, port, stages())
        kinds = {c["Name"]: c["Type"] for c in glue.entry(lake_types.TOPIC)["StorageDescriptor"]["Columns"]}
        wanted = {"n": "bigint", "d9": "decimal(9,2)", "t": "timestamp", "s": "struct<p:decimal(9,2),l:array<int>>"}
        assert wanted.items() <= kinds.items() and kinds["m"] == "map<string,decimal(9,2)>", kinds


@pytest.mark.case("glue: PyIceberg reads and filters every type")
@pytest.mark.needs("minio")
@pytest.mark.limit(180)
@pytest.mark.full
def test_in_pyiceberg(context: Context) -> None:
    def read(glue: Glue, port: int, stages: Iterator[int]) -> None:
        for count in stages:
            lake_types.check_pyiceberg(glue.catalog(port).load_table(f"{DATABASE}.{lake_types.TOPIC}"), count)

    with_types(context, read)


def start(context: Context, name: str, glue: Glue, port: int) -> Any:
    # Both take Glue's key from here.
    os.environ.update({key.upper(): value for key, value in glue.person.items()}, AWS_REGION=REGION)
    if name == "Spark":
        return Spark(context, "", type="glue", **{"glue.endpoint": glue.front.url}, **s3.of_reader(port))
    own = {
        "iceberg.catalog.type": "glue",
        "hive.metastore.glue.endpoint-url": glue.front.url,
        "hive.metastore.glue.region": REGION,
    }
    return Trino(context, "", **own, **of_s3(port, s3.READER))


@pytest.mark.case("glue: {name} reads and filters every type")
@pytest.mark.needs("minio")
@pytest.mark.limit(400)
@pytest.mark.full
@pytest.mark.parametrize("name", JVM_ENGINES)
def test_in_engine(context: Context, name: str) -> None:
    def read(glue: Glue, port: int, stages: Iterator[int]) -> None:
        with start(context, name, glue, port) as engine:
            for count in stages:
                lake_types.check_sql(name, engine.rows, count, DATABASE)

    with_types(context, read)


@pytest.mark.case("glue: {name} reads a compressed metadata file")
@pytest.mark.needs("minio")
@pytest.mark.limit(400)
@pytest.mark.full
@pytest.mark.parametrize("name", JVM_ENGINES)
def test_compressed(context: Context, name: str) -> None:
    """Through Glue, because a REST catalog's answer has the metadata itself."""
    with with_glue(context) as (broker, glue, port):
        feed = compressed_table(broker)
        wait_published(broker, "t")
        assert glue.file("t").endswith(".gz.metadata.json")
        with start(context, name, glue, port) as engine:
            assert engine.one(f"SELECT count(DISTINCT n) FROM lake.{DATABASE}.t") == feed.rows


def unreliable(r: random.Random) -> Callable[[str, Callable[[], Answer]], Answer]:
    """Throttles, loses answers, and performs updates seconds after their sender has given up on them."""

    def trouble(action: str, perform: Callable[[], Answer]) -> Answer:
        luck = r.random()
        if luck < 0.05:
            return error("ThrottlingException", "Rate exceeded")
        if action == "UpdateTable" and luck < 0.2:
            threading.Timer(r.uniform(0, 5), perform).start()
            return None
        answer = perform()
        return None if luck > 0.95 else answer

    return trouble


def lacking(glue: Glue, port: int) -> list[str]:
    """What the entry names and the store lacks. An entry that has moved on meanwhile says nothing."""
    file = glue.file("busy")
    try:
        tasks = StaticTable.from_metadata(file, s3.of_reader(port)).scan().plan_files() if file else []
        gone = list({task.file.file_path for task in tasks} - {f"s3://{s3.BUCKET}/{key}" for key in s3.keys(port)})
    # PyArrow raises FileNotFoundError only when it opens a file, not for one that goes while it is read.
    except OSError as e:
        gone = [str(e)]
    return gone if gone and glue.file("busy") == file else []


@pytest.mark.case("glue: owners are killed, and no entry goes back or loses a file")
@pytest.mark.soak
@pytest.mark.needs("minio")
@pytest.mark.limit(300, full=3_600)
def test_killed(context: Context) -> None:
    kills, stop, sent = KILLS or (200 if context.full else 3), threading.Event(), itertools.count()
    with stand_ins(context) as (glue, port, own), world(context, "given", own=[*QUICK, *SWEEPS, *own]) as (cluster, _):
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "logger": logger("admin")})
        admin.create_topics([NewTopic("busy", 1, 3)])["busy"].result(30)
        glue.trouble = unreliable(random.Random(context.seed(1)))

        def produce() -> None:
            producer = Producer(
                {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "logger": logger("producer")}
            )
            while not stop.wait(0.2):
                producer.produce("busy", numbers(next(sent))[0])
                producer.poll(0)
            assert producer.flush(60) == 0

        def watch() -> None:
            while not stop.wait(0.3):
                gone = lacking(glue, port)
                assert not gone, gone

        def sweeps() -> int:
            return sum(broker.log_text().count("files that nothing referenced") for broker in cluster.brokers)

        with ThreadPoolExecutor(2) as pool:
            tasks = [pool.submit(produce), pool.submit(watch)]
            try:
                for _ in range(kills):
                    count = len(glue.writes)
                    wait_for("the owner publishes", lambda count=count: len(glue.writes) > count + 1 or tasks[1].done(), 120)
                    owner = cluster.brokers[cluster.brokers[0].lake_command("status", "busy")["tables"][0]["owner"] - 1]
                    owner.kill()
                    owner.start()
                    cluster.wait_whole()
                # Three kills can be over before any file is old enough, and then nothing was at stake.
                wait_for("a sweep removes files", lambda: sweeps() or tasks[1].done(), 120)
            finally:
                stop.set()
            for task in tasks:
                task.result()
        glue.trouble = None
        wait_published(cluster.brokers[0], "busy")
        # These sweeps leave a reader no time: after one more merge they would take the files of the version that it reads.
        assert [broker.stop() for broker in cluster.brokers] == [0, 0, 0]
        assert column(glue.catalog(port), "busy") == list(range(next(sent)))
        versions = [int(file.rpartition("/")[2].partition("-")[0]) for _, _, file in glue.writes]
        assert versions == sorted(versions), versions
        context.note(f"{kills} kills, {len(versions)} updates, {sweeps()} sweeps")


def seconds_until_published(broker: Broker, glue: Glue, n: int) -> float:
    """From the moment at which a commit shows in the broker's own catalog."""
    catalog = engines.catalog(broker.http)
    before = catalog.load_table("lipno.t").metadata_location if n else None
    send(broker.bootstrap, "t", numbers(n))
    wait_for("the commit", lambda: catalog.table_exists("lipno.t") and catalog.load_table("lipno.t").metadata_location != before)
    began, file = time.monotonic(), catalog.load_table("lipno.t").metadata_location
    return max(0.0, float(wait_for("Glue has it", lambda: [at for at, _, f in glue.writes if f == file])[0]) - began)


@pytest.mark.case("glue: figures: from a commit until Glue has it")
@pytest.mark.needs("minio")
@pytest.mark.limit(400)
@pytest.mark.full
def test_delay(context: Context) -> None:
    with with_glue(context, "lake.publish.interval.ms=30000") as (broker, glue, _):
        quiet, busy = [], []
        for n in range(0, 6, 2):
            quiet.append(seconds_until_published(broker, glue, n))
            busy.append(seconds_until_published(broker, glue, n + 1))
            time.sleep(31)
        context.note(f"the slowest of 3: {max(quiet):.1f} s for a quiet table, {max(busy):.1f} s right after an update")


@pytest.mark.case("glue: figures: 1,000 busy tables on one broker")
@pytest.mark.needs("minio")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_many(context: Context) -> None:
    topics = [f"t{n}" for n in range(1_000)]
    with stand_ins(context, page=100) as (glue, _, own), tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        with Broker(context.binary, folder, own) as broker:
            admin = AdminClient({"bootstrap.servers": broker.bootstrap})
            for done in admin.create_topics([NewTopic(t, 1, 1) for t in topics]).values():
                done.result(120)
            producer, behind = Producer({"bootstrap.servers": broker.bootstrap}), 0.0
            while len(glue.writes) < 2_200:
                for topic in topics:
                    producer.produce(topic, numbers(1)[0])
                assert producer.flush(120) == 0
                for _ in range(4):
                    time.sleep(5)
                    behind = max(behind, metric(broker, 'lipno_lake_publish_lag_seconds{catalog="glue"}'))
        times: dict[str, list[float]] = {}
        for at, name, _ in glue.writes:
            times.setdefault(name, []).append(at)
        gaps = [b - a for each in times.values() for a, b in itertools.pairwise(each)]
        rate = (len(glue.calls) - 1) / (glue.calls[-1][0] - glue.calls[0][0])
        assert len(times) == len(topics) and rate <= 5, (len(times), rate)
        # The time between updates is longer, because it includes the wait for the table's next commit.
        between = f"between two updates of a table: {statistics.median(gaps):.0f} s, at most {max(gaps):.0f} s"
        context.note(f"at most {behind:.0f} s behind; {between}; {rate:.2f} calls/s")
