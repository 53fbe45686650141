"""Tables in an Iceberg REST catalog, both ways: registered with `overwrite`, and by commits.

The catalog is Iceberg's own servlet. A proxy adds what real catalogs have: a login, a prefix, and lists in pages.
"""

import pytest

from cases.support import engines, lake_types, published, s3
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.published import SHOP, SWEEPS, numbers, shown, wait_published
from cases.support.rest_catalog import WAYS, with_catalog
from cases.support.spark import Spark
from cases.support.topics import alter, create, delete, send
from cases.support.trino import Trino, of_s3
from cases.support.variants import JVM_ENGINES, variant


@pytest.mark.case("rest catalog that takes {way}: a stale entry stays readable, and no file goes")
@pytest.mark.release
@pytest.mark.needs("minio", "java")
@pytest.mark.limit(180)
@pytest.mark.parametrize("way", [variant(way, full=way == "overwrites") for way in WAYS])
def test_follows(context: Context, way: str) -> None:
    with with_catalog(context, way, *SWEEPS) as (broker, outer):
        catalog = outer.catalog()
        published.stays_readable(broker, catalog, outer.s3_port, lambda on: setattr(outer, "refuses_writes", on), "is read-only")
        assert not [call for call in outer.calls if call.method == "DELETE"], "no table is dropped to be refreshed"
        table = catalog.load_table(f"{SHOP}.stale")
        assert ("/stale/outer/" if way == "commits" else "/stale/metadata/") in table.metadata_location
        d = engines.attached(outer.open.url.removeprefix("http://"), s3.secret(outer.s3_port, s3.READER))
        assert d.execute(f"SELECT sum(n) FROM lake.{SHOP}.stale").fetchone() == (sum(range(26)),)
        broker.start()
        wait_published(broker, "stale")
        alter(broker.bootstrap, "stale", lake_publish="false")
        outer.tokens.clear()
        wait_for("the entry goes, with a new token", lambda: not published.names(catalog))
        assert broker.lake_command("verify", "stale")["ok"], "no file has gone with it"

        # The catalog cannot load an entry whose files went while it took no writes.
        create(broker.bootstrap, "gone", lake_on_topic_delete="drop")
        send(broker.bootstrap, "gone", numbers(1))
        wait_published(broker, "gone")
        outer.refuses_writes = True
        delete(broker.bootstrap, "gone")
        wait_for("the files go", lambda: not any("/gone/" in key for key in s3.keys(outer.s3_port)))
        outer.refuses_writes = False
        wait_for("the entry goes", lambda: not published.names(catalog))


@pytest.mark.case("rest catalog that takes {way}: entries follow their tables, whatever others do")
@pytest.mark.needs("minio", "java")
@pytest.mark.limit(180)
@pytest.mark.parametrize("way", [variant(way, full=way == "commits") for way in WAYS])
def test_with_others(context: Context, way: str) -> None:
    with with_catalog(context, way) as (broker, outer):
        published.follows_tables(broker, outer.catalog())
        published.undoes_what_others_do(broker, outer.catalog())
        outer.catalog().load_table(f"{SHOP}.shared").update_spec().add_identity("n").commit()
        send(broker.bootstrap, "shared", numbers(3))
        wait_published(broker, "shared")
        assert len(outer.catalog().load_table(f"{SHOP}.shared").spec().fields) == 1, "their partitioning is undone"
        assert broker.stop() == 0
        broker.settings.append("lake.rest.credential=broker:wrong")
        broker.start()
        wait_for("the status", lambda: "invalid_client: Unknown client" in shown(broker, "lake", "status"))


@pytest.mark.case("rest catalog that takes {way}: {name} reads and filters every type")
@pytest.mark.needs("minio", "java")
@pytest.mark.limit(400)
@pytest.mark.full
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("name", JVM_ENGINES)
def test_in_engine(context: Context, way: str, name: str) -> None:
    with with_catalog(context, way, lake_types.UPKEEP) as (broker, outer):
        kind, own = (Spark, s3.of_reader(outer.s3_port)) if name == "Spark" else (Trino, of_s3(outer.s3_port, s3.READER))
        with kind(context, outer.open.url.removeprefix("http://"), **own) as engine:
            for count in lake_types.stages(broker):
                wait_published(broker, lake_types.TOPIC)
                lake_types.check_sql(name, engine.rows, count, SHOP)
                lake_types.check_pyiceberg(outer.catalog().load_table(f"{SHOP}.{lake_types.TOPIC}"), count)
