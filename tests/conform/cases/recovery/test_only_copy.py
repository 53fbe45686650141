"""What guards the only copy, as a bucket sees it: a drill sends no write, a release few requests, and a save stays small."""

import collections
import contextlib
import shutil
from collections.abc import Iterator

import pytest

from cases.recovery.saving import NO_UPKEEP, consumed, contents, save_all, saving_broker
from cases.support import s3, sql, stores
from cases.support.broker import Broker, wait_for
from cases.support.clouds import CloudStore
from cases.support.cold import COLD, QUICK, cold, restore, wait_released
from cases.support.context import Context
from cases.support.lake_faults import world
from cases.support.latest import apply
from cases.support.published import numbers
from cases.support.schemas import expect, send_pairs, settled
from cases.support.topics import alter, create, send

# A live table of the drill has no rows but those of the save.
ANSWERS = {
    "sum(n) FROM cold": 6,
    "sum(n) FROM plain": 9,
    "count(*) FROM empty": 0,
    "n FROM keyed_latest": 2,
    "sum(n) FROM big": 5,
}


def fill_for_drill(broker: Broker) -> None:
    create(broker.bootstrap, "cold", **COLD)
    create(broker.bootstrap, "plain")
    create(broker.bootstrap, "empty")
    create(broker.bootstrap, "keyed", cleanup_policy="compact", lake_latest="true")

    send(broker.bootstrap, "cold", numbers(1, 2, 3))
    send(broker.bootstrap, "plain", numbers(4, 5))
    apply(broker, "keyed", (b"k", numbers(2)[0]))
    wait_released(broker, "cold", 3)
    with sql.connect(sql.port_of(broker)) as connection:
        connection.execute("CREATE VIEW big AS SELECT n FROM cold WHERE n > 1")
        expect(sql.one(connection, "SELECT count(*) FROM empty"), 0)

    settled(broker, "plain")
    save_all(broker)


def drill(context: Context, settings: list[str]) -> None:
    with Broker(context.binary, context.work / "drill", [sql.ANY_PORT]) as broker:
        broker.kill()
        broker.settings = settings
        assert restore(broker, "--drill")["is_drill"]
        broker.start()

        expect([consumed(broker, topic) for topic in ("cold", "plain", "keyed")], [numbers(1, 2, 3), numbers(4, 5), numbers(2)])
        with sql.connect(sql.port_of(broker)) as connection:
            expect({query: sql.one(connection, f"SELECT {query}") for query in ANSWERS}, ANSWERS)

            send(broker.bootstrap, "cold", numbers(10))
            expect(consumed(broker, "cold"), numbers(1, 2, 3, 10))
            expect(sql.one(connection, 'SELECT sum(n) FROM "cold@lake"'), 6)


@contextlib.contextmanager
def recorded(proxy: s3.Proxy) -> Iterator[list[tuple[str, str]]]:
    """The method and the key of each request."""
    requests: list[tuple[str, str]] = []
    proxy.before = lambda method, path: requests.append((method, stores.key_of(path)))
    yield requests
    proxy.before = lambda *_: None


@stores.case("drill: consumers and SQL read a bucket beside its live cluster, without a write", pytest.mark.full)
@pytest.mark.limit(180)
def test_drill_in_bucket(context: Context, store: stores.Store) -> None:
    context.allow_lost_connections()
    with sql.sql_broker(context, *QUICK, *store.settings("live")) as live:
        fill_for_drill(live)
        proxy = s3.Proxy(store.port)
        with recorded(proxy) as requests:
            drill(context, [*live.settings, store.endpoint(address=f"127.0.0.1:{proxy.port}")])
        proxy.stop()
        expect({method for method, _ in requests} - {"HEAD"}, {"GET"})

        send(live.bootstrap, "cold", numbers(4))
        wait_released(live, "cold", 4)
        expect(consumed(live, "cold"), numbers(1, 2, 3, 4))


@pytest.mark.case("drill: consumers and SQL read a copy of the lake whose original is gone")
@pytest.mark.limit(180)
def test_drill_in_copy(context: Context) -> None:
    context.allow_lost_connections()
    original = context.work / "lake"
    copy = context.work / "copy"
    with sql.sql_broker(context, *QUICK, f"lake.url={original}") as live:
        fill_for_drill(live)

    shutil.move(original, copy)
    before = contents(copy)
    drill(context, [*live.settings, f"lake.url={copy}"])
    assert contents(copy) == before


@stores.case("cold: a release asks once for each file", pytest.mark.full, s3_needs=())
@pytest.mark.limit(180)
def test_requests_of_release(context: Context, on: str, cloud: CloudStore | None) -> None:
    with world(context, cloud or on) as (broker, proxy):
        assert broker.stop() == 0
        broker.settings = [*broker.settings, *QUICK, NO_UPKEEP, "log.roll.ms=3600000", "lake.saves.offsets.interval.ms=3600000"]
        broker.start()
        create(broker.bootstrap, "t", remote_storage_enable="true", retention_bytes="-1", retention_ms="-1")
        for n in range(5):
            send(broker.bootstrap, "t", numbers(n))
            settled(broker, "t")
        wait_for("the save", lambda: cold(broker, "t")["unsaved_offsets"] == 0)

        with recorded(proxy) as requests:
            alter(broker.bootstrap, "t", local_retention_ms="1")
            wait_for("the release", lambda: "old segments deleted" in broker.log_text())

        asked = collections.Counter(path for _, path in requests if path.endswith((".parquet", ".avro")))
        expect(collections.Counter(path.rsplit(".")[-1] for path in asked), {"parquet": 5, "avro": 6})
        expect(set(asked.values()), {1})


@pytest.mark.case("restore: a save has only the newest record of each view")
def test_size_of_saves(context: Context) -> None:
    with saving_broker(context) as broker:
        create(broker.bootstrap, "_lipno_sql", cleanup_policy="compact", lake_mode="off")
        send_pairs(broker.bootstrap, "_lipno_sql", [(b"view/v%d" % (n % 2), b"%d" % n) for n in range(1_000)])
        save_all(broker)
        broker.kill()

        restore(broker)
        broker.start()
        expect(consumed(broker, "_lipno_sql"), [b"998", b"999"])
