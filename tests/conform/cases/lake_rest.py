"""Tables in an Iceberg REST catalog, both ways: registered with `overwrite`, and by commits.

The catalog is Iceberg's own servlet. A proxy adds what real catalogs have: a login, a prefix, and lists in pages.
"""

import contextlib
import json
import secrets
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from pyiceberg.catalog import Catalog, load_catalog

from . import engines, lake_types, published, s3
from .broker import Broker, wait_for
from .case import Context, case
from .front import Answer, Front, Request, as_json
from .lake_engines import create, delete, send
from .lake_rebuild import alter
from .lake_spark import Spark
from .lake_trino import Trino, of_s3
from .lake_truth import one_broker
from .published import QUICK, SHOP, SWEEPS, numbers, shown, wait_published

WAYS = ("overwrites", "commits")
SOURCE = Path(__file__).resolve().parent.parent / "java/RestCatalog.java"
SECRET = "s3cr&t +:x"
PREFIX = "main%7Cshop"
EXPECTED = "published (in namespace|by)|has not committed"


def error(status: int, kind: str, message: str) -> Answer:
    return as_json(status, {"error": {"message": message, "type": kind, "code": status}})


class Outer:
    """Brokers use `front`, and engines use `open`, which needs no login."""

    def __init__(self, context: Context, way: str, s3_port: int) -> None:
        own = {"uri": f"jdbc:sqlite:{context.work}/catalog.db", "warehouse": f"s3://{s3.BUCKET}/theirs", "clients": "1"}
        own |= {"io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "jdbc.schema-version": "V1", **s3.of_reader(s3_port)}
        command = [*context.values["rest_catalog_command"], str(SOURCE), way, *(f"{k}={v}" for k, v in own.items())]
        with (context.work / "catalog.log").open("wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        assert self.process.stdout
        self.port, self.s3_port = int(self.process.stdout.readline()), s3_port
        self.lock, self.tokens, self.refuses_writes = threading.Lock(), set[str](), False
        self.calls: list[Request] = []
        self.front, self.open = Front(self.answer), Front(self.forward)
        self.settings = [f"lake.rest.url={self.front.url}/api/", f"lake.rest.namespace={SHOP}", "lake.rest.warehouse=our lake"]
        self.settings += [f"lake.rest.credential=broker:{SECRET}", "lake.rest.scope=PRINCIPAL_ROLE:ALL"]

    def forward(self, request: Request) -> tuple[int, bytes]:
        with self.lock:
            return request.forward(self.port)

    def answer(self, request: Request) -> Answer:
        url = urlsplit(request.path)
        query = parse_qs(url.query)
        if url.path == "/api/v1/oauth/tokens":
            wanted = {"grant_type": "client_credentials", "client_id": "broker", "client_secret": SECRET}
            if parse_qs(request.body.decode()) != {k: [v] for k, v in {**wanted, "scope": "PRINCIPAL_ROLE:ALL"}.items()}:
                return as_json(401, {"error": "invalid_client", "error_description": "Unknown client"})
            self.tokens.add(token := secrets.token_hex(8))
            return as_json(200, {"access_token": token, "token_type": "bearer", "expires_in": 3600})
        if request.headers.get("authorization", "").removeprefix("Bearer ") not in self.tokens:
            return error(401, "NotAuthorizedException", "The token has expired")
        if url.path == "/api/v1/config" and query == {"warehouse": ["our lake"]}:
            return as_json(200, {"defaults": {"prefix": "another"}, "overrides": {"prefix": PREFIX}})
        if not url.path.startswith(f"/api/v1/{PREFIX}/"):
            return error(404, "NoSuchWarehouseException", "No such warehouse")
        self.calls.append(request)
        if self.refuses_writes and request.method in ("POST", "DELETE"):
            return error(503, "ServiceUnavailableException", "The database is read-only")
        request.path = request.path.replace(f"/api/v1/{PREFIX}/", "/v1/")
        if not url.path.endswith("/tables"):
            return self.forward(request)
        request.path = request.path.partition("?")[0]
        status, body = self.forward(request)
        if status != 200:
            return status, body
        start, names = int(query.get("pageToken", ["0"])[0]), json.loads(body)["identifiers"]
        page = {"identifiers": names[start : start + 2], "next-page-token": str(start + 2) if start + 2 < len(names) else None}
        return as_json(200, page)

    def catalog(self) -> Catalog:
        return load_catalog("outer", type="rest", uri=self.open.url, **s3.of_reader(self.s3_port))

    def stop(self) -> None:
        self.front.stop()
        self.open.stop()
        self.process.communicate(timeout=30)


@contextlib.contextmanager
def with_catalog(context: Context, way: str, *settings: str) -> Iterator[tuple[Broker, Outer]]:
    with s3.minio(context) as store:
        outer = Outer(context, way, store.port)
        try:
            own = [*QUICK, *s3.settings(store.port, "lake"), *store.settings, *outer.settings, *settings]
            with one_broker(context, *own, expects=EXPECTED) as broker:
                yield broker, outer
                assert SECRET not in broker.log_text() and not any(token in broker.log_text() for token in outer.tokens)
        finally:
            outer.stop()
    drops = [call.path for call in outer.calls if call.method == "DELETE"]
    assert all(path.endswith("?purgeRequested=false") for path in drops), drops


def follows(context: Context, way: str) -> None:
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


def with_others(context: Context, way: str) -> None:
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


def in_engine(context: Context, way: str, name: str) -> None:
    with with_catalog(context, way, lake_types.UPKEEP) as (broker, outer):
        kind, own = (Spark, s3.of_reader(outer.s3_port)) if name == "Spark" else (Trino, of_s3(outer.s3_port, s3.READER))
        with kind(context, outer.open.url.removeprefix("http://"), **own) as engine:
            for count in lake_types.stages(broker):
                wait_published(broker, lake_types.TOPIC)
                lake_types.check_sql(name, engine.rows, count, SHOP)
                lake_types.check_pyiceberg(outer.catalog().load_table(f"{SHOP}.{lake_types.TOPIC}"), count)


def register(way: str) -> None:
    needs, title = ["minio", "java"], f"rest catalog that takes {way}"
    case(f"{title}: a stale entry stays readable, and no file goes", needs=needs, limit=180)(lambda c: follows(c, way))
    case(f"{title}: entries follow their tables, whatever others do", needs=needs, limit=180)(lambda c: with_others(c, way))
    for name in ("Spark", "Trino"):
        run = lambda c, name=name: in_engine(c, way, name)  # noqa: E731
        case(f"{title}: {name} reads and filters every type", needs=[*needs, name.lower()], full=True, limit=400)(run)


for _way in WAYS:
    register(_way)
