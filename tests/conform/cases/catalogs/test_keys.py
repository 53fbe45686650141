"""Keys for single tables: an engine with only its Lipno login reads the tables that its ACLs allow, and no other object.

The store is MinIO, which enforces the policies of keys. Alice may read the topics `orders` and `extra`, but not `orders_eu`.
"""

import contextlib
import http.client
import json
import os
import re
import statistics
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import parse_qs

import duckdb
import pytest
from botocore.exceptions import ClientError
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import ForbiddenError

from cases.support import engines, s3
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.engine_logins import DENIED, prepare_jvm, refused, trino_login
from cases.support.front import Answer, Front, Request
from cases.support.lake_truth import one_broker
from cases.support.published import numbers, shown
from cases.support.secured import Secured, ask, secured, url
from cases.support.spark import Spark
from cases.support.topics import alter, get, send, wait_for_lake
from cases.support.trino import Trino

VENDED = "lake.catalog.client.config=vended"
TOPICS = ("orders", "orders_eu", "extra")
ORDERS = "/v1/namespaces/lipno/tables/orders"


class Sts:
    """Passes calls on to the store's STS, and keeps them."""

    def __init__(self, port: int) -> None:
        self.port, self.is_away, self.is_expiring = port, False, False
        self.calls: list[dict[str, list[str]]] = []
        self.front = Front(self.answer)

    def answer(self, request: Request) -> Answer:
        self.calls.append(parse_qs(request.body.decode()))
        if self.is_away:
            return 403, b"<ErrorResponse><Error><Code>AccessDenied</Code><Message>it&#39;s no</Message></Error></ErrorResponse>"
        status, body = request.forward(self.port)
        soon = f"<Expiration>{datetime.now(UTC) + timedelta(seconds=200):%FT%TZ}<".encode()
        return status, re.sub(rb"<Expiration>[^<]*<", soon, body) if self.is_expiring else body


@contextlib.contextmanager
def vending(context: Context) -> Iterator[tuple[Sts, int, list[str]]]:
    """The STS, the port of the store, and a broker's settings for both."""
    # No engine may find a key of its own.
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    with s3.minio(context) as store:
        sts = Sts(store.port)
        own = [VENDED, f"lake.s3.sts.endpoint={sts.front.url}", "lake.s3.role.arn=arn:aws:iam::123456789012:role/reader"]
        try:
            yield sts, store.port, [*s3.settings(store.port, "lake"), *store.settings, *own]
        finally:
            sts.front.stop()


@contextlib.contextmanager
def shop(context: Context) -> Iterator[tuple[Secured, str, Sts, int]]:
    """Three brokers. Each table has the sum 6 in `n`, and the live table of `orders` has 10."""
    with vending(context) as (sts, port, own), secured(context, "SCRAM-SHA-512", *own, brokers=3) as s:
        s.create(*TOPICS)
        s.allow(("READ", "TOPIC", "orders"), ("READ", "TOPIC", "extra"))
        for topic in TOPICS:
            send(s.bootstrap, topic, numbers(6), **s.configs())

        def rows() -> list[int]:
            _, body = ask(url(s.brokers[0], "/lake/v1/topics"), s.both, "admin", s.passwords["admin"])
            return [t["rows"] for t in json.loads(body)["tables"] if t["topic"] in TOPICS]

        wait_for("all rows", lambda: rows() == [1, 1, 1])
        send(s.bootstrap, "orders", numbers(4), **s.configs())
        yield s, url(s.brokers[1], ""), sts, port


def check_sql(rows: Any) -> None:
    for table, wanted in (("lipno.extra", 6), ("lipno_live.orders", 10)):
        assert [list(row) for row in rows(f"SELECT sum(n) FROM lake.{table}")] == [[wanted]], table
    # Two keys in one query.
    assert len(rows("SELECT * FROM lake.lipno.orders JOIN lake.lipno.extra USING (n)")) == 1


def only_reads_its_table(config: dict[str, str], port: int) -> None:
    keys = {"aws_access_key_id": "s3.access-key-id", "aws_secret_access_key": "s3.secret-access-key"}
    hers = s3.client(port, {k: config[name] for k, name in {**keys, "aws_session_token": "s3.session-token"}.items()})
    every = s3.keys(port)
    own = {key for key in every if key.startswith("lake/lipno/orders/")}
    assert any("/live/" in key for key in own) and any("/orders_eu/" in key for key in every)
    for key in every - own:
        refused(ClientError, "AccessDenied", hers.get_object, Bucket=s3.BUCKET, Key=key)
    for key in own:
        hers.get_object(Bucket=s3.BUCKET, Key=key)["Body"].close()
    refused(ClientError, "AccessDenied", hers.list_objects_v2, Bucket=s3.BUCKET)
    refused(ClientError, "AccessDenied", hers.put_object, Bucket=s3.BUCKET, Key="lake/lipno/orders/new", Body=b"")
    refused(ClientError, "AccessDenied", hers.delete_object, Bucket=s3.BUCKET, Key=min(own))


@pytest.mark.case("keys: DuckDB and PyIceberg read their tables and no other object")
@pytest.mark.needs("minio", "openssl")
@pytest.mark.limit(240)
def test_in_python(context: Context) -> None:
    with shop(context) as (s, uri, sts, port):
        password, tokens = s.passwords["alice"], f"{uri}/v1/oauth/tokens"
        d = engines.connect()
        d.execute(f"SET ca_cert_file = '{s.both}'")
        d.execute(f"CREATE SECRET (TYPE iceberg, CLIENT_ID 'alice', CLIENT_SECRET '{password}', OAUTH2_SERVER_URI '{tokens}')")
        d.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{uri}')")
        check_sql(lambda query: d.execute(query).fetchall())
        refused(duckdb.Error, DENIED, d.execute, "FROM lake.lipno.orders_eu")
        for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
            os.environ.pop(name, None)
        own: dict[str, Any] = {"oauth2-server-uri": tokens, "ssl": {"cabundle": str(s.both)}, "credential": f"alice:{password}"}
        catalog = load_catalog("lipno", uri=uri, **own)
        assert sum(catalog.load_table("lipno_live.orders").scan().to_arrow()["n"].to_pylist()) == 10
        refused(ForbiddenError, DENIED, catalog.load_table, "lipno.orders_eu")

        def load(path: str, user: str = "alice") -> Any:
            status, body = ask(uri + path, s.both, user, s.passwords[user])
            return json.loads(body) if status == 200 else status

        table = load(ORDERS)
        config = table["config"]
        s.secrets |= {
            "a vended secret": config["s3.secret-access-key"].encode(),
            "its token": config["s3.session-token"].encode(),
        }
        only_reads_its_table(config, port)
        assert load("/" + config["client.refresh-credentials-endpoint"]) == {"storage-credentials": table["storage-credentials"]}
        assert load(f"{ORDERS}_eu/credentials") == 403 and "s3.access-key-id" not in load("/v1/config")["defaults"]
        assert 3_000 < int(config["s3.session-token-expires-at-ms"]) / 1_000 - time.time() <= 3_601
        assert load(ORDERS, "admin")["config"]["s3.access-key-id"] != config["s3.access-key-id"]
        assert [call["RoleSessionName"] for call in sts.calls].count(["lipno-alice"]) == 2, "one key for each of her tables"
        row = re.compile(f'"principal":"User:alice".*"resource":"orders".*key {config["s3.access-key-id"]} for table orders')
        files = s.brokers[1].data / "audit"
        wait_for("the audit log has the key", lambda: any(row.search(path.read_text()) for path in files.iterdir()))


@pytest.mark.case("keys: Spark reads its tables and renews its key")
@pytest.mark.needs("minio", "openssl", "spark")
@pytest.mark.limit(300)
@pytest.mark.full
def test_in_spark(context: Context) -> None:
    with shop(context) as (s, uri, sts, _):
        prepare_jvm(context, s)
        # Iceberg renews a key that has less than five minutes left.
        sts.is_expiring = True
        login = {"credential": f"alice:{s.passwords['alice']}", "oauth2-server-uri": f"{uri}/v1/oauth/tokens"}
        # Iceberg closes the client of a table that is garbage, also in the middle of a renewal. So Spark must keep its tables.
        kept = {"cache-enabled": "true", "cache.expiration-interval-ms": "-1"}
        with Spark(context, uri, **login, **kept, **{"rest.auth.type": "oauth2"}) as spark:
            check_sql(spark.rows)
            spark.refused("SELECT * FROM lake.lipno.orders_eu", DENIED)
            # It keeps renewing, also while it ends.
            spark.QUIET = [*spark.QUIET, "Failed to refresh"]
        assert not re.search("Failed to refresh.*\n(?!.*Shutdown in progress)", spark.log.read_text())


@pytest.mark.case("keys: Trino reads its tables")
@pytest.mark.needs("minio", "openssl", "trino")
@pytest.mark.limit(300)
@pytest.mark.full
def test_in_trino(context: Context) -> None:
    with shop(context) as (s, uri, _, port):
        prepare_jvm(context, s)
        properties = {
            **trino_login(s, uri),
            "iceberg.rest-catalog.vended-credentials-enabled": "true",
            "fs.s3.enabled": "true",
            "s3.endpoint": f"http://127.0.0.1:{port}",
            "s3.region": "us-east-1",
            "s3.path-style-access": "true",
        }
        with Trino(context, s.brokers[1].http, **properties) as trino:
            check_sql(trino.rows)
            trino.refused("SELECT * FROM lake.lipno.orders_eu", DENIED)


def with_table(broker: Broker) -> None:
    send(broker.bootstrap, "orders", numbers(1))
    wait_for_lake(broker.lake_command, "orders")


def gets_no_key(broker: Broker, words: str) -> None:
    status, _, body = get(broker.http, ORDERS)
    assert status == 503 and words in body.decode() and b"s3.access-key-id" not in body, (status, body[:600])
    assert words in shown(broker, "lake", "status")
    wait_for("the cluster's status", lambda: "keys for single tables cannot be made" in shown(broker, "cluster", "status"))


@pytest.mark.case("keys: none if STS refuses, or if the store ignores policies")
@pytest.mark.needs("minio")
def test_none(context: Context) -> None:
    with vending(context) as (sts, _, own):
        sts.is_away = True
        with one_broker(context, *own, expects="keys for single tables") as broker:
            wait_for("the start names the right", lambda: "IAM action sts:AssumeRole on arn:" in broker.log_text())
            with_table(broker)
            gets_no_key(broker, "AccessDenied: it's no")
            sts.is_away = False
            wait_for("a key", lambda: get(broker.http, ORDERS)[0] == 200)
            assert broker.lake_command("status")["keys_error"] is None
            alter(broker.bootstrap, "orders", lake_bad_records="dlq")
            send(broker.bootstrap, "orders", [b"{"])
            wait_for("dead letters", lambda: get(broker.http, f"{ORDERS}_dlq")[0] == 200)
            assert engines.attached(broker.http).execute("SELECT count(*) FROM lake.lipno.orders_dlq").fetchone() == (1,)
    moto = s3.Moto()
    try:
        with one_broker(context, *s3.settings(moto.port, "lake"), VENDED, own[-1], expects="keys for single tables") as broker:
            with_table(broker)
            gets_no_key(broker, "the store ignores the policy")
    finally:
        moto.stop()


@pytest.mark.case("keys: figures: a load with a cached key")
@pytest.mark.needs("minio")
@pytest.mark.full
@pytest.mark.alone
def test_cached(context: Context) -> None:
    with vending(context) as (_, _, own), contextlib.ExitStack() as stack:
        plain = [*own[:-3], f"lake.url=s3://{s3.BUCKET}/plain"]
        brokers = [stack.enter_context(one_broker(context, *settings)) for settings in (plain, own)]
        lines = [stack.enter_context(contextlib.closing(http.client.HTTPConnection(broker.http))) for broker in brokers]
        times: tuple[list[float], ...] = ([], [])
        for broker in brokers:
            with_table(broker)
        for _ in range(500):
            for line, taken in zip(lines, times, strict=True):
                began = time.perf_counter()
                line.request("GET", ORDERS)
                assert line.getresponse().read().startswith(b'{"metadata-location"')
                taken.append((time.perf_counter() - began) * 1_000)
        context.note(
            "medians of 500 alternating loads: {:.2f} ms without a key, {:.2f} ms with".format(*map(statistics.median, times))
        )
