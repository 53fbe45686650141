"""Engines and Prometheus log in to an HTTP port with TLS, and are refused what they may not read.

Alice may read the topic `orders`, may know of `wages`, and has no right on `plans`. Engines are given the address of a broker
that is not the lake's home, so their login must survive the way there.
"""

import base64
import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import duckdb
import pytest

from cases.support import engines
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.engine_logins import DENIED, prepare_jvm, refused, trino_login
from cases.support.prometheus import prometheus
from cases.support.secured import Secured, ask, secured, url
from cases.support.spark import Spark
from cases.support.sql_process import SqlProcess
from cases.support.topics import send
from cases.support.trino import Trino

TOPICS = ("orders", "wages", "plans")
WRONG = "the user or the password is wrong"
CERTIFICATES = "listener.name.http.ssl.client.auth=requested"


@contextlib.contextmanager
def shop(context: Context) -> Iterator[tuple[Secured, str]]:
    """Three brokers whose tables each have a column `n` with the sum 6, and the catalog's address."""
    with secured(context, "SCRAM-SHA-512", "lake.commit.interval.ms=500", CERTIFICATES, brokers=3) as s:
        s.create(*TOPICS)
        s.allow(("READ", "TOPIC", "orders"), ("DESCRIBE", "TOPIC", "wages"))
        for topic in TOPICS:
            send(s.bootstrap, topic, [b'{"n":%d}' % n for n in (1, 2, 3)], **s.configs())

        def rows() -> list[int]:
            _, body = ask(url(s.brokers[0], "/lake/v1/topics"), s.both, "admin", s.passwords["admin"])
            return [t["rows"] for t in json.loads(body)["tables"] if t["topic"] in TOPICS]

        wait_for("all rows", lambda: rows() == [3, 3, 3])
        hers = base64.b64encode(b'["alice",')
        s.secrets |= {"a token": b"lipno-token-" + hers, "a ticket": b"lipno-ticket=" + hers}
        yield s, url(s.brokers[1], "")


def with_duckdb(s: Secured, uri: str) -> None:
    def attached(password: str, ca: Path = s.both) -> Any:
        d = engines.connect()
        d.execute(f"SET ca_cert_file = '{ca}'")
        login = f"CLIENT_ID 'alice', CLIENT_SECRET '{password}', OAUTH2_SERVER_URI '{uri}/v1/oauth/tokens'"
        d.execute(f"CREATE SECRET (TYPE iceberg, {login})")
        d.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{uri}')")
        return d

    d = attached(s.passwords["alice"])
    assert d.execute("SELECT sum(n) FROM lake.lipno.orders").fetchall() == [(6,)]
    assert d.execute("SELECT name FROM (SHOW ALL TABLES) ORDER BY 1").fetchall() == [("orders",)] * 2 + [("wages",)] * 2
    for table in TOPICS[1:]:
        refused(duckdb.Error, DENIED, d.execute, f"FROM lake.lipno.{table}")
    refused(duckdb.Error, WRONG, attached, "wrong")
    refused(duckdb.Error, "SSL", attached, s.passwords["alice"], s.new.certificate)


def with_pyiceberg(s: Secured, uri: str) -> None:
    from pyiceberg.catalog import load_catalog
    from pyiceberg.exceptions import ForbiddenError, OAuthError, UnauthorizedError

    # With `requests` these count more than `ssl.cabundle`.
    for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        os.environ.pop(name, None)
    trust, password = {"cabundle": str(s.both)}, s.passwords["alice"]

    def catalog(**login: Any) -> Any:
        return load_catalog("lipno", **{"uri": uri, "oauth2-server-uri": f"{uri}/v1/oauth/tokens", "ssl": trust, **login})

    for lake in (
        catalog(credential=f"alice:{password}"),
        catalog(auth={"type": "basic", "basic": {"username": "alice", "password": password}}),
        catalog(ssl={**trust, "client": {"cert": str(s.certificates["alice"])}}),
    ):
        assert sum(lake.load_table("lipno.orders").scan().to_arrow()["n"].to_pylist()) == 6
        assert lake.list_tables("lipno") == [("lipno", "orders"), ("lipno", "wages")]
        for table in TOPICS[1:]:
            refused(ForbiddenError, DENIED, lake.load_table, f"lipno.{table}")
    refused(OAuthError, WRONG, catalog, credential="alice:wrong")
    refused(UnauthorizedError, "needs a login", catalog)


@pytest.mark.case("http login: DuckDB and PyIceberg read what they may")
@pytest.mark.needs("openssl")
@pytest.mark.limit(240)
def test_in_python(context: Context) -> None:
    with shop(context) as (s, uri):
        with_pyiceberg(s, uri)
        with_duckdb(s, uri)


def with_sql(s: Secured, engine: SqlProcess, column_of_names: int) -> None:
    assert engine.one("SELECT sum(n) FROM lake.lipno.orders") == 6
    assert sorted(row[column_of_names] for row in engine.rows("SHOW TABLES FROM lake.lipno")) == ["orders", "wages"]
    for table in TOPICS[1:]:
        engine.refused(f"SELECT sum(n) FROM lake.lipno.{table}", DENIED)
    s.allow(("READ", "TOPIC", "plans"))
    wait_for("the new right", lambda: engine.ask("SELECT sum(n) FROM lake.lipno.plans").get("rows") == [[6]])


@pytest.mark.case("http login: Spark reads what it may")
@pytest.mark.needs("openssl", "spark")
@pytest.mark.limit(240)
@pytest.mark.full
def test_in_spark(context: Context) -> None:
    with shop(context) as (s, uri):
        prepare_jvm(context, s)
        login = {
            "rest.auth.type": "oauth2",
            "credential": f"alice:{s.passwords['alice']}",
            "oauth2-server-uri": f"{uri}/v1/oauth/tokens",
        }
        with Spark(context, uri, **login) as spark:
            with_sql(s, spark, 1)


@pytest.mark.case("http login: Trino reads what it may")
@pytest.mark.needs("openssl", "trino")
@pytest.mark.limit(240)
@pytest.mark.full
def test_in_trino(context: Context) -> None:
    with shop(context) as (s, uri):
        prepare_jvm(context, s)
        properties = {**trino_login(s, uri), "fs.local.enabled": "true", "local.location": "/"}
        with Trino(context, s.brokers[1].http, **properties) as trino:
            with_sql(s, trino, 0)


def scrape_configs(s: Secured) -> list[dict[str, Any]]:
    """One job for each way to log in, and two that fail to."""
    file, pem, trust = s.folder / "password", str(s.certificates["alice"]), {"ca_file": str(s.both)}
    file.write_text(s.passwords["alice"] + "\n", "utf-8")
    tokens = url(s.brokers[0], "/v1/oauth/tokens")
    logins: dict[str, dict[str, Any]] = {
        "basic": {"basic_auth": {"username": "alice", "password_file": str(file)}},
        "token": {"oauth2": {"client_id": "alice", "client_secret_file": str(file), "token_url": tokens, "tls_config": trust}},
        "certificate": {"tls_config": {**trust, "cert_file": pem, "key_file": pem}},
        "forged": {"authorization": {"credentials": "lipno-token-e30.e30"}},
        "nobody": {},
    }
    usual = {
        "scheme": "https",
        "scrape_interval": "2s",
        "tls_config": trust,
        "static_configs": [{"targets": [s.brokers[0].http]}],
    }
    return [{"job_name": name, **usual, **login} for name, login in logins.items()]


@pytest.mark.case("http login: Prometheus scrapes once it may")
@pytest.mark.needs("openssl", "prometheus")
@pytest.mark.full
def test_scraped(context: Context) -> None:
    with secured(context, "SCRAM-SHA-512", CERTIFICATES) as s, prometheus(context, scrape_configs(s)) as api:

        def states() -> dict[str, str]:
            said = {t["scrapePool"]: t["lastError"] or t["health"] for t in api("targets")["activeTargets"]}
            return {job: text.removeprefix("server returned HTTP status ") for job, text in said.items()}

        alice, strangers = ("basic", "token", "certificate"), dict.fromkeys(("forged", "nobody"), "401 Unauthorized")
        wait_for(states, lambda: states() == dict.fromkeys(alice, "403 Forbidden") | strangers)
        s.allow(("DESCRIBE", "BROKER", "kafka-cluster"))
        wait_for(states, lambda: states() == dict.fromkeys(alice, "up") | strangers)
        wait_for("series", lambda: {r["metric"]["job"] for r in api("query?query=lipno_connections")["result"]} == set(alice))
