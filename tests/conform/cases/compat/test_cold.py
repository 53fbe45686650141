"""Archives from b4b8c98a on: today's broker goes on with their cold, arranged and state tables, schemas, views and saves.

Each check runs on the archive's own data folder, and on one that is restored from its saves. `compat_cold_world.py` says what is
in an archive.
"""

import json
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from cases.compat import compat_cold_world as world
from cases.compat import compat_erasure, compat_groups, compat_mirror
from cases.compat.compat_cold_world import czech_files
from cases.support import compat, compat_world, engines, sql
from cases.support.broker import Broker
from cases.support.cold import QUICK, cold, restore, wait_released
from cases.support.context import Context
from cases.support.latest import apply, state
from cases.support.schemas import expect, record, register, select
from cases.support.topics import alter, send, wait_for_lake
from cases.support.variants import variant

WITHOUT_REPAIR = ("b4b8c98a",)
WITHOUT_MERGING = (*WITHOUT_REPAIR, "64d66610")
WITHOUT_MIRROR = (*WITHOUT_MERGING, "3adadc2b", "22652bc9")
WITHOUT_GROUPS = (*WITHOUT_MIRROR, "e25f3b9b")
WITHOUT_ERASURE = (*WITHOUT_GROUPS, "72615078")
NEXT_TRIP = {**world.TRIPS[1], "n": 6001, "country": "CZ"}


class Restored(compat.Opened):
    """A broker whose data folder is deleted and made from the lake before it starts."""

    def start(self) -> None:
        self.report = restore(self)
        super().start()


def started(context: Context, name: str, is_restored: bool, settings: Sequence[str] = ()) -> Broker:
    if not is_restored:
        return compat.opened(context, name, [*QUICK, *settings])

    compat.unpack(context, name)
    root = Path(f"/tmp/lipno-{name}")
    secret = (root / "data/raft/cluster.secret").rename(root / "secret")
    own = [f"lake.url={root}/lake", f"cluster.secret.file={secret}"]
    return Restored(context.binary, context.work, root / "data", [*compat.SETTINGS, *QUICK, *own, *settings])


def check_records(broker: Broker) -> None:
    """Consumers and both engines get each record with its bytes."""
    for topic, sent in world.RECORDS.items():
        found = [(offset, r._replace(timestamp=None)) for offset, r in compat.read(broker, topic, 1)]
        assert found == list(enumerate(sent)), topic

        wanted = [(offset, r.key, r.value, r.headers, None) for offset, r in enumerate(sent)]
        by_duckdb = engines.rows_of_duckdb(engines.attached(broker.http), f"lake.lipno.{topic}")
        by_pyiceberg = engines.rows_of_pyiceberg(engines.catalog(broker.http).load_table(f"lipno.{topic}"))
        for rows in (by_duckdb, by_pyiceberg):
            assert [(offset, *rest) for _, offset, _, *rest in rows] == wanted, topic


def check_cold(broker: Broker) -> None:
    """The old records were only in the tables, and a new one follows them there."""
    value = json.dumps(NEXT_TRIP).encode()
    for topic in ("cold", "trips"):
        expect(cold(broker, topic)["cold_offsets"], len(world.TRIPS))

        send(broker.bootstrap, topic, [value])
        wait_released(broker, topic, len(world.TRIPS) + 1)
        assert [r.value for _, r in compat.read(broker, topic, 1)] == [*(r.value for r in world.RECORDS[topic]), value]
        assert select(broker, topic, "n, country") == [(trip["n"], trip["country"]) for trip in [*world.TRIPS, NEXT_TRIP]]


def check_arranged(broker: Broker) -> None:
    """An engine reads only the files of the country that it asks for, and each is sorted."""
    files = czech_files(broker)
    expect(sum(file.record_count for file in files), len(world.CZECH))

    duckdb = engines.connect()
    for file in files:
        numbers = duckdb.execute("SELECT n FROM read_parquet(?)", [file.file_path]).fetchall()
        assert numbers == sorted(numbers), file.file_path


def check_state(broker: Broker) -> None:
    newest = {r.key: r.value for r in world.STOCK}

    def compare() -> None:
        wanted = sorted((key, json.loads(value)["n"]) for key, value in newest.items() if value)
        expect(state(broker, "stock", "kafka_key, n"), wanted)

    compare()

    changes = {b"k1": None, b"k5": b'{"n": -5}', b"new": b'{"n": 900}'}
    apply(broker, "stock", *changes.items())
    newest.update(changes)
    compare()

    alter(broker.bootstrap, "stock", lake_latest_write_mode="merge-on-read")
    changes = {b"k5": None, b"k1": b'{"n": -1}', b"new": b'{"n": 901}'}
    expect(apply(broker, "stock", *changes.items())["warnings"], [])
    newest.update(changes)
    compare()
    broker.lake_command("verify", "stock")


def check_merged(broker: Broker) -> None:
    newest = {key: n for changes in world.MERGED_COMMITS for key, n in changes.items()}

    def compare() -> None:
        expect(state(broker, "merged", "kafka_key, n"), sorted((key, n) for key, n in newest.items() if n is not None))

    compare()

    changes = {b"k01": None, b"k02": 200, b"k03": 300}
    apply(broker, "merged", *world.numbered(changes))
    newest.update(changes)
    compare()
    broker.lake_command("verify", "merged")


def check_schemas(broker: Broker) -> None:
    def get(path: str) -> Any:
        with urllib.request.urlopen(f"http://{broker.http}{path}", timeout=60) as answer:
            return json.load(answer)

    for version, schema in world.PAY_SCHEMAS.items():
        found = get(f"/subjects/pay-value/versions/{version}")
        expect(found["id"], version)
        expect(json.loads(found["schema"]), schema)
    expect(get("/config/pay-value")["compatibilityLevel"], world.PAY_COMPATIBILITY)
    assert register(broker, "other-value", record(a="long")) > max(world.PAY_SCHEMAS)

    rows = [tuple(payment.values()) for version in world.PAY_SCHEMAS for payment in world.payments(version)]
    send(broker.bootstrap, "pay", [world.RECORDS["pay"][-1].value])
    wait_for_lake(broker.lake_command, "pay")
    expect(select(broker, "pay", "eur, m, note"), [*rows, rows[-1]])


def check_repaired(broker: Broker) -> None:
    wanted = [(offset, world.repaired_value(offset)) for offset in world.REPAIRED_OFFSETS]
    expect([(offset, r.value) for offset, r in compat.read(broker, "repaired", 1)], wanted)
    expect(select(broker, "repaired", "kafka_offset, kafka_value"), wanted)


def check_restored(broker: Restored) -> None:
    """The topics that were not cold come back from their tables, too."""
    assert broker.report["has_secrets"], broker.report

    for topic in ("plain", "Orders.v1", "money"):
        partitions, _, sent = compat_world.TOPICS[topic]
        wanted = sorted(sent, key=lambda r: r.partition)
        assert compat.timeless([r for _, r in compat.read(broker, topic, partitions)], wanted) == wanted, topic

    newest = {r.key: r.value for r in compat_world.latest()}
    found = {r.key: r.value for _, r in compat.read(broker, "latest", 1)}
    expect({key: found.get(key) for key in newest}, newest)


IS_RESTORED = {"go on": False, "come back from its saves": True}
# The gate has the oldest archive, and those with every feature.
NAMES = [variant(name, release=name in WITHOUT_ERASURE and name not in WITHOUT_REPAIR) for name in compat.WITH_SAVES]


@pytest.mark.case("compat: the cold, arranged and state tables and schemas of {name} {how}")
@pytest.mark.needs(*compat.NEEDS)
@pytest.mark.limit(180)
@pytest.mark.parametrize("how", IS_RESTORED)
@pytest.mark.parametrize("name", NAMES)
def test_tables(context: Context, name: str, how: str) -> None:
    is_restored = IS_RESTORED[how]
    with started(context, name, is_restored) as broker:
        if name not in WITHOUT_GROUPS:
            compat_groups.check(context, broker, is_restored)
        if isinstance(broker, Restored):
            check_restored(broker)
        if name not in WITHOUT_REPAIR:
            check_repaired(broker)

        check_records(broker)
        check_arranged(broker)
        expect(dict(select(broker, "totals", "country, s")), world.TOTALS)
        assert select(broker, "odd", "n", order="n") == world.ODD

        check_cold(broker)
        check_state(broker)
        if name not in WITHOUT_MERGING:
            check_merged(broker)
        check_schemas(broker)
        if name not in WITHOUT_MIRROR:
            compat_mirror.check(context, broker, Path(f"/tmp/lipno-{name}"))
        if name not in WITHOUT_ERASURE:
            compat_erasure.check(context, broker)
        for topic in world.RECORDS:
            assert broker.lake_command("verify", topic)["ok"], topic
        compat.ended(context, broker)


@pytest.mark.case("compat: the views of {name} {how}")
@pytest.mark.needs(*compat.NEEDS)
@pytest.mark.limit(180)
@pytest.mark.parametrize("how", IS_RESTORED)
@pytest.mark.parametrize("name", NAMES)
def test_views(context: Context, name: str, how: str) -> None:
    is_restored = IS_RESTORED[how]
    sql.use_sql(context)
    with (
        started(context, name, is_restored, [sql.ANY_PORT, sql.PATIENT]) as broker,
        sql.connect(sql.port_of(broker)) as connection,
    ):
        assert sql.rows(connection, "SELECT n FROM czech ORDER BY n") == world.CZECH
        expect(dict(sql.rows(connection, "SELECT country, s FROM totals")), world.TOTALS)

        for topic in ("cold", "trips"):
            send(broker.bootstrap, topic, [json.dumps(NEXT_TRIP).encode()])
            wait_for_lake(broker.lake_command, topic)
        for view in ("totals", "odd"):
            connection.execute(f"REFRESH MATERIALIZED VIEW {view}")

        expect(sql.one(connection, "SELECT s FROM totals WHERE country = 'CZ'"), world.TOTALS["CZ"] + NEXT_TRIP["n"])
        # It goes on at the position that the release stored, so no row comes twice.
        assert sql.rows(connection, "SELECT n FROM odd ORDER BY n") == [*world.ODD, (NEXT_TRIP["n"],)]
