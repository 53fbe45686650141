"""Cold topics as users meet them: every client reads from the table, and other features and a restore work on them.

`cargo xtask conform --cold` runs the client libraries' cases and the comparison with Kafka in the same way.
"""

import os
import subprocess
import tempfile
import threading
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cases.support import compat, compat_cluster, matrix, published, sql, stores
from cases.support.broker import FROM_TABLES, Broker, wait_for
from cases.support.clients import confluent
from cases.support.clouds import CloudStore
from cases.support.cluster import Cluster
from cases.support.cold import COLD, QUICK, cold, restore, values, wait_released
from cases.support.context import Context
from cases.support.drivers import CLIENTS, run
from cases.support.lake_cluster import wait_for_writers
from cases.support.lake_faults import PARTITIONS, TOPIC, Load, world
from cases.support.lake_glue import stand_ins, with_glue
from cases.support.latest import apply, state
from cases.support.live import column
from cases.support.schemas import Writer, expect, record, select, settled, status
from cases.support.secured import Secured
from cases.support.topics import alter, create, send, wait_for_lake
from cases.support.variants import of_client


def between_markers(own: matrix.OwnBroker, name: str) -> None:
    """Each file ends in offsets without rows, and another file follows."""
    matrix.create(own.context, "marked")
    p = Producer({"bootstrap.servers": own.broker.bootstrap, "transactional.id": "marked"})
    p.init_transactions(30)
    for n in range(3):
        for value, end in ((b"%d" % n, p.commit_transaction), (b"aborted", p.abort_transaction)):
            p.begin_transaction()
            p.produce("marked", value, b"", 0)
            p.flush(30)
            end(30)
        wait_for_lake(own.broker.lake_command, "marked")
    got = run(own.context, name, "consume", topic="marked", partitions=PARTITIONS, count=3)
    expect([r.value for r in matrix.read(got)], [b"0", b"1", b"2"])


@pytest.mark.case("cold: {name} reads and seeks in a table")
@pytest.mark.parametrize("name", [of_client(name) for name in CLIENTS])
def test_from_tables(context: Context, name: str) -> None:
    with matrix.OwnBroker(context, settings=FROM_TABLES) as own:
        for scenario in (matrix.consume, matrix.seek):
            scenario(own.context, name)
        between_markers(own, name)
        assert published.metric(own.broker, "lipno_cold_read_bytes_total") > 0


@pytest.mark.case("cold: a lost file holds the log only until its records are deleted")
def test_lost_file(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, "lake.upkeep.interval.ms=3600000"]) as b:
        create(b.bootstrap, "t", **COLD)
        send(b.bootstrap, "t", published.numbers(1))
        wait_released(b, "t")
        (file,) = b.lake.glob("lipno/t/data/**/*.parquet")
        file.unlink()
        reader = Consumer({"bootstrap.servers": b.bootstrap, "group.id": "g"})
        reader.assign([TopicPartition("t", 0, 0)])
        wait_for("both findings", lambda: all(words in b.log_text() for words in ("lacks files", "cannot be written again")))
        reader.close()
        send(b.bootstrap, "t", published.numbers(2))
        # A later record of another topic shows that retention has had its turn.
        create(b.bootstrap, "sound", **COLD)
        send(b.bootstrap, "sound", published.numbers(3))
        wait_released(b, "sound")
        expect(cold(b, "t")["disk_offsets"], 1)
        admin = AdminClient({"bootstrap.servers": b.bootstrap})
        for done in admin.delete_records([TopicPartition("t", 0, 1)]).values():
            done.result(30)
        wait_for(lambda: f"the release: {status(b, 't')}", lambda: cold(b, "t")["disk_offsets"] == 0)
        assert file.name in str(status(b, "t")), "queries still lack the file"


@pytest.mark.case("cold: Avro and wider columns and live and state tables and Glue go on after a restore")
@pytest.mark.full
@pytest.mark.needs("minio")
@pytest.mark.limit(240)
def test_other_features(context: Context) -> None:
    context.allow_lost_connections()
    with stand_ins(context) as (glue, port, own), Broker(context.binary, context.work / "broker", [*QUICK, *own]) as b:
        create(b.bootstrap, "wide", **COLD)
        create(b.bootstrap, "people", lake_latest="true", **COLD)
        person = Writer(b, "people", record(name="string", age="long"))
        people = [(b"ann", person(name="Ann", age=30)), (b"bob", person(name="Bob", age=5)), (b"ann", person(name="Ann", age=31))]
        apply(b, "people", *people)
        send(b.bootstrap, "wide", published.numbers(1, 2))
        wait_released(b, "wide", 2)
        send(b.bootstrap, "wide", published.numbers(2.5))
        expect(column(b, "wide"), [1, 2, 2.5])
        settled(b, "wide")
        wait_released(b, "wide", 3)
        wait_released(b, "people", 3)
        published.wait_published(b, "wide")
        b.kill()

        fates = {t["name"]: t["fate"] for t in restore(b)["topics"]}
        expect(fates, {"_schemas": "saved", "people": "cold", "wide": "cold"})
        b.start()
        expect(values(b, "people"), [value for _, value in people])
        apply(b, "people", (b"bob", person(name="Bob", age=6)))
        expect(state(b, "people", "name, age"), [("Ann", 31), ("Bob", 6)])
        send(b.bootstrap, "wide", published.numbers(4))
        expect(values(b, "wide"), published.numbers(1, 2, 2.5, 4))
        published.wait_published(b, "wide")
        expect(published.column(glue.catalog(port), "wide"), [1, 2, 2.5, 4])
        expect(select(b, "wide", "n"), [(1,), (2,), (2.5,), (4,)])
        assert b.lake_command("verify", "people")["ok"] and b.lake_command("verify", "wide")["ok"]


@pytest.mark.case("cold: an entry in Glue is behind while a commit waits for its save")
@pytest.mark.needs("minio")
@pytest.mark.limit(180)
def test_unsaved_entry(context: Context) -> None:
    with with_glue(context, "lake.saves.interval.ms=4000") as (b, glue, port):
        create(b.bootstrap, "t", **COLD)
        for n in range(3):
            send(b.bootstrap, "t", published.numbers(n))
            published.wait_published(b, "t")
            expect(published.column(glue.catalog(port), "t"), list(range(n + 1)))


@stores.case("cold: a commit that lands during a save gets a save of its own", pytest.mark.full, s3_needs=())
@pytest.mark.limit(180)
def test_commit_during_save(context: Context, on: str, cloud: CloudStore | None) -> None:
    is_saving, may_save = threading.Event(), threading.Event()

    def hold(method: str, path: str) -> None:
        """The first save after a start stores the groups' offsets once it is announced, and before it reads the tables."""
        if method == "PUT" and "_lipno-saves/" in stores.key_of(path) and not is_saving.is_set():
            is_saving.set()
            may_save.wait()

    with world(context, cloud or on) as (b, proxy):
        create(b.bootstrap, "t", remote_storage_enable="true", retention_bytes="-1")
        send(b.bootstrap, "t", published.numbers(1))
        wait_for(lambda: f"the first save: {status(b, 't')}", lambda: cold(b, "t")["unsaved_offsets"] == 0)
        assert b.stop() == 0
        b.settings = [*b.settings, "lake.saves.offsets.interval.ms=3600000"]
        proxy.before = hold
        try:
            b.start()
            wait_for("a save", is_saving.is_set)
            send(b.bootstrap, "t", published.numbers(2))
            settled(b, "t")
        finally:
            may_save.set()
        wait_for(lambda: f"a further save: {status(b, 't')}", lambda: cold(b, "t")["unsaved_offsets"] == 0)


@pytest.mark.case("cold: views and scheduled tables come back from the lake")
def test_views(context: Context) -> None:
    context.allow_lost_connections()
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as lake, sql.sql_broker(context, *QUICK, f"lake.url={lake}") as b:
        create(b.bootstrap, "t", **COLD)
        send(b.bootstrap, "t", published.numbers(1, 2, 3))
        wait_released(b, "t", 3)
        with sql.connect(sql.port_of(b)) as c:
            c.execute("CREATE VIEW big AS SELECT n FROM t WHERE n > 1")
            c.execute("CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM t")
        # This save begins after both.
        send(b.bootstrap, "t", published.numbers(4))
        settled(b, "total")
        send(b.bootstrap, "t", published.numbers(5))
        wait_released(b, "t", 5)
        b.kill()
        restore(b)
        b.start()
        with sql.connect(sql.port_of(b)) as c:
            expect(sql.rows(c, "SELECT n FROM big ORDER BY 1"), [(2,), (3,), (4,), (5,)])
            expect(sql.rows(c, "SELECT n FROM total"), [(6,)])
            c.execute("REFRESH MATERIALIZED VIEW total")
            expect(sql.rows(c, "SELECT n FROM total"), [(15,)])


@pytest.mark.case("cold: users and ACLs come back only with the secret")
@pytest.mark.needs("openssl")
def test_rights(context: Context) -> None:
    s, lake = Secured(context, "SCRAM-SHA-256"), context.work / "lake"
    settings = [*s.settings(), *QUICK, f"lake.url={lake}", "lake.saves=true"]
    with Broker(context.binary, context.work / "broker", settings, {"LIPNO_CLUSTER_SECRET": "the secret of this cluster"}) as b:
        s.brokers.append(b)
        s.create("seen", "hidden")
        s.allow(("READ", "TOPIC", "seen"))
        # A save with this topic has the ACL, too. Its name is no word of the preview's own.
        s.create("zebra")
        look = [b.binary, "restore", "--from", str(lake), "--data-dir", str(context.work / "unused")]

        def preview() -> str:
            return subprocess.run(look, capture_output=True, text=True, timeout=60).stdout

        assert "users, ACLs and the cluster's default configs are lost" in wait_for(
            "a save", lambda: "zebra" in preview() and preview()
        )
        b.kill()
        assert not any(b"alice" in file.read_bytes() for file in lake.rglob("*") if file.is_file())
        b.settings = [setting for setting in settings if not setting.startswith("bootstrap.user")]
        assert restore(b)["has_secrets"]
        b.start()
        alice = AdminClient({"bootstrap.servers": b.bootstrap, **confluent.secured(s.security("alice"))})
        expect(set(alice.list_topics(timeout=30).topics), {"seen"})


@pytest.mark.case("cold: the topics of a cluster of aabb213 become cold")
@pytest.mark.needs(*compat.NEEDS)
@pytest.mark.limit(180)
def test_older_folders(context: Context) -> None:
    name = "aabb213-cluster"
    compat.unpack(context, name)
    with compat_cluster.Three(context.binary, context.work, Path(f"/tmp/lipno-{name}"), [*compat.SETTINGS, *QUICK]) as cluster:
        first, second, third = cluster.brokers
        for topic in ("plain", "Orders.v1"):
            alter(first.bootstrap, topic, **COLD)
            wait_released(first, topic, 10)
        compat.check_logs(second)
        compat.check_tables(third)
        compat.go_on(second)


@pytest.mark.case("cold: a cluster is upgraded under load and its topic becomes cold")
@pytest.mark.limit(300)
@pytest.mark.full
def test_upgraded(context: Context) -> None:
    """`OLDER_LIPNO` names the program of a release. Without it, today's program begins at an older level."""
    context.allow_lost_connections()
    older = os.environ.get("OLDER_LIPNO")
    shared = [f"lake.url={context.work}/lake", "lake.shared=true", "lake.commit.interval.ms=200", "log.roll.ms=500"]
    with Cluster(older or context.binary, context.work, shared if older else [*shared, "level.max=4"]) as cluster:
        first = cluster.brokers[0]
        wait_for_writers(first, [1, 2, 3])
        matrix.create(Context({**context.values, "bootstrap": cluster.bootstrap}), TOPIC, replicas=3)
        load = Load(cluster.bootstrap, 2_000)
        try:
            wait_for("rows", lambda: status(first, TOPIC)["rows"] > 10_000)
            for broker in cluster.brokers:
                assert broker.stop() == 0
                broker.binary, broker.settings = context.binary, [s for s in broker.settings if "level.max" not in s] + QUICK
                broker.start()
                cluster.wait_whole()
            alter(cluster.bootstrap, TOPIC, **COLD)
            sent = load.sent
            wait_for(lambda: f"the release: {status(first, TOPIC)}", lambda: cold(first, TOPIC).get("cold_offsets", 0) > sent)
        finally:
            acked = load.stop()
        found = sorted((r.partition, r.value) for r in confluent.consume(cluster.bootstrap, TOPIC, PARTITIONS))
        assert found == sorted((partition, value) for partition, _, value in acked)
        context.note(f"{len(found):,} records, from {'the release' if older else 'level 4'}")
