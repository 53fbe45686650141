"""`lipno lake rebuild`: a table in another format, also of rows that the log has no more, whatever happens meanwhile."""

import json
import random
import subprocess
import time

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from cases.support import engines, s3, stores
from cases.support.broker import wait_for
from cases.support.clouds import CloudStore
from cases.support.context import Context
from cases.support.lake_faults import TOPIC, Load, in_duckdb, world
from cases.support.topics import alter, create, send, wait_for_lake


def one(broker, query):
    return engines.attached(broker.http, s3.secret_of(broker)).execute(query).fetchone()


@pytest.mark.case("lake rebuild: into each format, also rows that the log has no more; time travel and dead letters stay right")
def test_formats(context, lake_broker):
    create(lake_broker.bootstrap, "t", 3, lake_format="raw")
    values = [json.dumps({"a": n, "b": f"x{n}"}).encode() if n % 10 else b"no object" for n in range(4_000)]
    send(lake_broker.bootstrap, "t", values[:3_000])
    wait_for_lake(lake_broker.lake_command, "t")
    # The log loses most of it.
    admin = AdminClient({"bootstrap.servers": lake_broker.bootstrap})
    ends = lake_broker.lake_command("offsets", "t")["offsets"]
    cut = [TopicPartition("t", int(p), end // 2) for p, end in ends.items()]
    for answer in admin.delete_records(cut).values():
        answer.result(30)
    send(lake_broker.bootstrap, "t", values[3_000:])
    wait_for_lake(lake_broker.lake_command, "t")
    before = lake_broker.lake_command("offsets", "t")
    total = sum(n for n in range(4_000) if n % 10)
    rows, bad = 4_000, 400

    def rebuilt(letters=0, kept=0, **config):
        alter(lake_broker.bootstrap, "t", **config)
        done = lake_broker.lake_command("rebuild", "t")
        assert (done["kept"] > 0) == (kept > 0), done
        verdict = lake_broker.lake_command("verify", "t")
        assert verdict["ok"], verdict
        (s,) = lake_broker.lake_command("status", "t")["tables"]
        assert letters is None or s["dead_letters"] == letters, s
        return done

    done = rebuilt(lake_format="raw+typed")
    assert done["rows"] == rows and done["replaced"] > 0, done
    # Incremental readers skip a `replace` as the same rows, and would read an `append` twice.
    table = engines.catalog(lake_broker.http).load_table("lipno.t")
    operations = [s.summary.operation.value for s in table.metadata.snapshots]
    assert operations.count("overwrite") == 1, operations
    counts = "count(*), sum(a), count(kafka_error), count(kafka_value), count(DISTINCT (kafka_partition, kafka_offset))"
    assert one(lake_broker, f"SELECT {counts} FROM lake.lipno.t") == (rows, total, bad, rows, rows)
    # What was is still there for whoever asks for it.
    old = f"SELECT count(*) FROM lake.lipno.t AT (VERSION => {before['snapshot_id']})"
    assert one(lake_broker, old) == (rows,)
    rebuilt(lake_bad_records="dlq", letters=bad)
    assert one(lake_broker, f"SELECT {counts} FROM lake.lipno.t") == (rows - bad, total, 0, rows - bad, rows - bad)
    assert one(lake_broker, "SELECT count(*), count(DISTINCT (kafka_partition, kafka_offset)) FROM lake.lipno.t_dlq") == (
        bad,
        bad,
    )
    # Again: letters of the log's part are replaced, those before stay; none is there twice.
    rebuilt(lake_format="typed", letters=bad)
    assert one(lake_broker, f"SELECT {counts} FROM lake.lipno.t") == (rows - bad, total, 0, 0, rows - bad)
    # Back: rows that only the table has, without their values, stay as they are.
    done = rebuilt(lake_format="raw", lake_bad_records="raw", letters=None, kept=1)
    found = one(lake_broker, "SELECT count(*), count(kafka_value), count(a) FROM lake.lipno.t")
    assert 0 < found[1] < found[0] and found[2] > 0, found
    # Each record is a row or a letter.
    letters = one(lake_broker, "SELECT count(*) FROM lake.lipno.t_dlq")[0]
    assert 0 < letters < bad and found[0] + letters == rows, (found, letters)
    assert lake_broker.lake_command("rebuild", "t", "--cancel")["cancelled"] is False
    lake_broker.lake_command("rebuild", "nothing", code=2)
    # A table without rows has nothing to do.
    create(lake_broker.bootstrap, "empty")
    wait_for_lake(lake_broker.lake_command, "empty")
    assert lake_broker.lake_command("rebuild", "empty")["files"] == 0
    context.note(f"{rows:,} rows in five formats, {found[0] - found[1]:,} of them without values in the end")


@pytest.mark.case("lake rebuild: killed again and again while records arrive, it goes on; each record is one row")
@pytest.mark.limit(300)
def test_killed(context):
    with world(context, "folder") as (broker, _):
        load = Load(broker.bootstrap, 2_000)
        rng = random.Random(5)
        kills = 12 if context.full else 4
        try:
            wait_for("enough records for a rebuild to take a while", lambda: len(load.acked) >= 6_000)
            wait_for("the table's first rows", lambda: any(t["rows"] for t in broker.lake_command("status")["tables"]))
            for n in range(kills):
                alter(broker.bootstrap, TOPIC, lake_format=["typed", "raw+typed", "raw"][n % 3])
                command = [broker.binary, "lake", "rebuild", TOPIC, "--json", "--http", broker.http]
                running = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                time.sleep(rng.uniform(0.02, 0.6))
                broker.kill()
                running.wait(30)
                broker.start()
            alter(broker.bootstrap, TOPIC, lake_format="raw+typed")
            broker.lake_command("rebuild", TOPIC)
        finally:
            acked = load.stop()
        rows = check_all(broker, acked)
        context.note(f"{kills} kills, {rows:,} rows")


@stores.case("lake rebuild: it ends although a commit of new rows is always under way", pytest.mark.full, s3_needs=())
@pytest.mark.release
@pytest.mark.limit(300)
def test_overtaken(context: Context, on: str, cloud: CloudStore | None) -> None:
    passes = []

    def slow_commits(method: str, path: str) -> None:
        """A version of the table takes far longer to store than new rows wait. A pass of the rebuild takes longer still."""
        key = stores.key_of(path)
        if method == "PUT" and "/snap-" in key:
            passes.extend([key] if "/rebuild/" in key else [])
            time.sleep(3 if "/rebuild/" in key else 1)

    with world(context, cloud or on) as (broker, proxy):
        load = Load(broker.bootstrap, 100)
        try:
            wait_for("the table's first rows", lambda: any(t["rows"] for t in broker.lake_command("status")["tables"]))
            alter(broker.bootstrap, TOPIC, lake_format="raw")
            proxy.before = slow_commits
            assert broker.lake_command("rebuild", TOPIC)["replaced"] > 0
            # One through all rows, one to catch up, and one more if a merge that had begun took files away from the second.
            assert 1 <= len(passes) <= 3, passes
        finally:
            proxy.before = lambda *_: None
            acked = load.stop()
        check_all(broker, acked, cloud)


def check_all(broker, acked, cloud=None):
    """As `check` does, but for values that an earlier rebuild without values cost."""
    wait_for_lake(broker.lake_command, TOPIC, 120)
    verdict = broker.lake_command("verify", TOPIC)
    assert verdict["ok"], json.dumps(verdict)
    found = in_duckdb(broker, f"SELECT kafka_partition, kafka_offset FROM lake.lipno.{TOPIC} ORDER BY ALL", cloud)
    assert len(found) == len(set(found)) == len(acked), f"{len(found)} rows, {len(acked)} acknowledged"
    return len(found)
