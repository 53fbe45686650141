"""Merge-on-read: every reader gets the same rows, before and after deletes are folded in."""

import json
import random
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from cases.recovery.saving import save_all, saving_broker
from cases.support import engines, s3, sql
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, restore, wait_released
from cases.support.context import Context
from cases.support.glue import DATABASE, Glue
from cases.support.latest import FAST, MERGING, apply, send_change
from cases.support.schemas import expect, select, status
from cases.support.spark import Spark
from cases.support.topics import alter, create
from cases.support.trino import Trino

Rows = list[tuple[int, int]]
Reader = Callable[[], Any]


class Model:
    """Sends changes of the topic `t`, and knows the rows that they give."""

    def __init__(self, broker: Broker, keys: int) -> None:
        self.broker = broker
        self.keys = keys
        self.chance = random.Random(1)
        self.rows: dict[int, int] = {}
        self.send(dict.fromkeys(range(keys), 0))

    def send(self, changes: dict[int, int | None]) -> dict[str, Any]:
        pairs = []
        for key, n in changes.items():
            pairs.append((b"%d" % key, None if n is None else json.dumps({"id": key, "n": n}).encode()))
            if n is None:
                self.rows.pop(key, None)
            else:
                self.rows[key] = n

        return apply(self.broker, "t", *pairs)

    def change(self, count: int) -> dict[str, Any]:
        """Updates, deletes and a few inserts. Returns the state table's status."""
        keys = self.chance.sample(range(self.keys + self.keys // 50), count)
        return self.send({key: self.chance.randrange(1, 1000) if self.chance.random() < 0.8 else None for key in keys})

    def wanted(self) -> Rows:
        return sorted(self.rows.items())

    def check(self, readers: dict[str, Reader]) -> None:
        for name, read in readers.items():
            wrong = set(self.wanted()).symmetric_difference(found := list(map(tuple, read())))
            expect((name, len(found), sorted(wrong)[:10]), (name, len(self.rows), []))

        expect(status(self.broker, "t")["latest"]["rows"], len(self.rows))
        expect(self.broker.lake_command("verify", "t")["latest"]["rows"], len(self.rows))

    def wait_folded(self) -> None:
        wait_for("the deletes are folded in", lambda: status(self.broker, "t")["latest"]["delete_files"] == 0, 120)


def of_pyiceberg(table: Any) -> Rows:
    found = table.scan(selected_fields=("id", "n")).to_arrow()
    return list(zip(found["id"].to_pylist(), found["n"].to_pylist(), strict=True))


def python_readers(broker: Broker) -> dict[str, Reader]:
    return {
        "DuckDB": lambda: select(broker, "t_latest", "id, n", "id"),
        "PyIceberg": lambda: of_pyiceberg(engines.catalog(broker.http).load_table("lipno.t_latest")),
    }


def check_queries(connection: sql.Connection, model: Model) -> None:
    """These are answered from counts of rows, or from whole row groups, unless the engine minds the deletes."""
    wanted = model.wanted()
    expect(sql.one(connection, "SELECT count(*) FROM t_latest"), len(wanted))
    expect(sql.rows(connection, "SELECT id, n FROM t_latest ORDER BY id DESC LIMIT 50"), wanted[::-1][:50])

    most = len(wanted) - 5
    some = sql.rows(connection, f"SELECT id, n FROM t_latest WHERE id >= 0 LIMIT {most}")
    assert len(set(some)) == most and set(some) <= set(wanted)

    unchanged = sql.rows(connection, "SELECT id, length(kafka_value) > 0 FROM t_latest WHERE n = 0 AND id < 3000 ORDER BY id")
    expect(unchanged, [(key, True) for key, n in wanted if n == 0 and key < 3000])


@pytest.mark.case("latest: merge-on-read gives the same rows before and after deletes are folded in")
@pytest.mark.release
@pytest.mark.limit(300)
def test_merging(context: Context) -> None:
    with sql.sql_broker(context, *FAST) as b:
        create(b.bootstrap, "t", 3, lake_latest="true")
        model = Model(b, 30_000)

        def check() -> None:
            with sql.connect(sql.port_of(b)) as connection:
                model.check(python_readers(b) | {"lipno-sql": lambda: sql.rows(connection, "SELECT id, n FROM t_latest")})
                check_queries(connection, model)

        expect(model.change(100)["delete_files"], 0)
        (folder,) = b.lake.glob("lipno/t__latest*")
        older = set(folder.rglob("*.parquet"))
        table_bytes = max(file.stat().st_size for file in older)

        alter(b.bootstrap, "t", **MERGING)
        for _ in range(3):
            assert model.change(100)["deletes"] > 0
        assert sum(file.stat().st_size for file in set(folder.rglob("*.parquet")) - older) < table_bytes / 2
        check()

        # The index is gone with the process.
        snapshot = engines.catalog(b.http).load_table("lipno.t_latest").current_snapshot().snapshot_id
        rows_then = model.wanted()
        b.kill()
        b.start()
        assert model.change(300)["deletes"] > 300
        check()

        alter(b.bootstrap, "t", lake_latest_write_mode="copy-on-write")
        model.wait_folded()
        check()
        with sql.connect(sql.port_of(b)) as connection:
            assert sql.rows(connection, f'SELECT id, n FROM "t_latest@{snapshot}" ORDER BY id') == rows_then

        alter(b.bootstrap, "t", **MERGING)
        model.change(20_000)
        wait_for("few deletes", lambda: status(b, "t")["latest"]["deletes"] < 15_000)
        check()


def in_engine(context: Context, start: Callable[[Context, str], Any]) -> None:
    with sql.sql_broker(context, *FAST) as b, start(context, b.http) as engine:
        create(b.bootstrap, "t", 3, **MERGING)
        model = Model(b, 5_000)
        readers = python_readers(b) | {"the engine": lambda: engine.rows("SELECT id, n FROM lake.lipno.t_latest WHERE n >= 0")}

        def check() -> None:
            model.check(readers)
            expect(engine.rows("SELECT count(*) FROM lake.lipno.t_latest")[0][0], len(model.rows))

        # Enough runs for small files to be merged.
        for _ in range(8):
            assert model.change(20)["deletes"] > 0
        check()

        alter(b.bootstrap, "t", lake_latest_write_mode="copy-on-write")
        model.wait_folded()
        check()


@pytest.mark.case("latest: Spark reads a state table with and without deletes")
@pytest.mark.needs("spark")
@pytest.mark.limit(400)
@pytest.mark.full
def test_in_spark(context: Context) -> None:
    in_engine(context, Spark)


@pytest.mark.case("latest: Trino reads a state table with and without deletes")
@pytest.mark.needs("trino")
@pytest.mark.limit(400)
@pytest.mark.full
def test_in_trino(context: Context) -> None:
    in_engine(context, Trino)


@pytest.mark.case("latest: on three brokers with a lake in S3 and in Glue, while its owner is killed")
@pytest.mark.limit(300)
@pytest.mark.full
def test_in_s3(context: Context, moto: s3.Moto) -> None:
    context.allow_lost_connections()
    glue = Glue(moto.port)
    try:
        with Cluster(context.binary, context.work, [*s3.settings(moto.port, "lake"), *glue.settings, *FAST]) as cluster:
            create(cluster.bootstrap, "t", 12, **MERGING)
            model = Model(cluster.brokers[0], 5_000)

            def check() -> None:
                model.check({"DuckDB": python_readers(model.broker)["DuckDB"]})
                wait_for("it is in Glue", lambda: "t_latest" in glue.names() and in_glue() == model.wanted())

            def in_glue() -> Rows:
                return sorted(of_pyiceberg(glue.catalog(moto.port).load_table(f"{DATABASE}.t_latest")))

            assert model.change(50)["deletes"] > 0
            check()

            owner_id = status(model.broker, "t")["owner"]
            owner = cluster.brokers[owner_id - 1]
            model.broker = cluster.brokers[owner_id % 3]
            owner.kill()
            wait_for("another owner", lambda: status(model.broker, "t")["owner"] not in (None, owner_id))
            owner.start()
            cluster.wait_whole()
            assert model.change(50)["deletes"] > 50
            check()

            alter(cluster.bootstrap, "t", lake_latest_write_mode="copy-on-write")
            model.wait_folded()
            check()
            expect(glue.faults, [])
    finally:
        glue.stop()


@pytest.mark.case("latest: a cold topic's deletes and traces come back from a copy of the lake")
@pytest.mark.limit(240)
def test_restored(context: Context) -> None:
    with saving_broker(context) as b:
        create(b.bootstrap, "t", 2, **MERGING, **COLD)
        model = Model(b, 2_000)
        model.change(40)
        send_change(b, "t", 1, op="d", row={"id": -1}, lsn=9)
        deletes = apply(b, "t")["deletes"]
        wait_released(b, "t", 2_000)
        save_all(b)
        b.kill()

        copy = Path(shutil.move(context.work / "lake", context.work / "copy"))
        b.settings.append(f"lake.url={copy}")
        restore(b)
        b.start()
        assert status(b, "t")["latest"]["deletes"] == deletes > 0
        model.check(python_readers(b))

        send_change(b, "t", 0, op="u", row={"id": -1, "n": 1}, lsn=8)
        assert model.change(40)["deletes"] > deletes
        model.check(python_readers(b))

        b.lake_command("rebuild", "t")
        expect(apply(b, "t")["deletes"], 0)
        model.check(python_readers(b))
