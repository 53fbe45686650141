"""A broker that publishes its tables in Iceberg's REST servlet."""

import contextlib
import json
import secrets
import subprocess
import threading
from collections.abc import Iterator
from urllib.parse import parse_qs, urlsplit

from pyiceberg.catalog import Catalog, load_catalog

from cases.support import s3
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.front import Answer, Front, Request, as_json
from cases.support.lake_truth import one_broker
from cases.support.paths import CONFORM
from cases.support.published import QUICK, SHOP

WAYS = ("overwrites", "commits")
SOURCE = CONFORM / "java/RestCatalog.java"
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
