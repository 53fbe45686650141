"""An identity provider's tokens log in: clients by OAUTHBEARER, engines, the registry, SQL, commands and mirrors."""

import base64
import contextlib
import hashlib
import hmac
import json
import os
import socket
import ssl
import struct
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import duckdb
import psycopg
import pytest

from cases.commands.program import Lipno, consumed
from cases.mirrors.mirroring import QUICK, ends, wait_state
from cases.security.issuers import AUDIENCE, CLIENT, SHORT_SECONDS, Issuer, Mock, keycloak, mock, request, trusting
from cases.support import engines, groups, leaks, sql
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.engine_logins import refused
from cases.support.feed import Feed
from cases.support.matrix import PARTITIONS, in_order, numbered, say
from cases.support.secured import Secured, ask, url
from cases.support.tools import has
from cases.support.topics import send
from cases.support.variants import BROKERS, variant

LIBRARIES = ("java-4", "confluent-kafka", "franz-go")
# A token counts for so long after its end, by default.
SKEW_SECONDS = 30
SHORT_SESSIONS = "connections.max.reauth.ms=3000"
SASL_AUTHENTICATION_FAILED = 58


class Work:
    """Each library produces to a topic of its name, and reads it in a group."""

    def __init__(self, s: Secured, issuer: Issuer, running: contextlib.ExitStack) -> None:
        login = {"mechanism": "OAUTHBEARER", "user": CLIENT, "password": issuer.secrets[CLIENT], "token_url": issuer.token_url}
        self.s, self.running = s, running
        self.security = {"ca": str(s.both), **login}
        self.producers = {name: self.start(name, "produce") for name in LIBRARIES}
        self.members = {name: [self.start(name, "member")] for name in LIBRARIES}
        # The drivers end when a commit fails, which it must if they are without a token for longer than their group waits.
        self.replaces_members = False
        self.feed = running.enter_context(Feed(self.send, each=2, pause=0.2))

    def start(self, name: str, operation: str) -> Driver:
        return self.running.enter_context(self.s.driver(name, operation, topic=name, group=name, security=self.security))

    def send(self, numbers: range) -> None:
        for producer in self.producers.values():
            say(producer, [numbered(p, n) for n in numbers for p in range(PARTITIONS)])

    def count_read(self, name: str) -> int:
        """Of the partition that is furthest behind."""
        producer, member = self.producers[name], self.members[name][-1]
        assert producer.process.poll() is None, producer.complaints()[-5:]
        if member.process.poll() is not None or member.of("failed"):
            said = str([member.of("failed"), member.complaints()[-5:]])
            assert self.replaces_members and "SaslAuthenticationException" not in said, said
            self.members[name].append(self.start(name, "member"))
        offsets = groups.consumed(self.members[name])
        return min(len(set(offsets[p])) for p in range(PARTITIONS))

    def reach(self, count: int) -> None:
        for name in LIBRARIES:
            wait_for(lambda: f"{name} reads {count} records, not {self.count_read(name)}", lambda: self.count_read(name) >= count)

    def go_on(self, seconds: float = 0) -> None:
        """Returns when records have been read that were sent after these seconds."""
        time.sleep(seconds)
        self.reach(self.feed.count + 3)

    def change_keys(self, issuer: Issuer, session_seconds: int) -> None:
        """As issuers do it: the old key is listed until its last token has ended."""
        issuer.add_key()
        self.go_on(SHORT_SECONDS + 1)
        issuer.withdraw_old_keys()
        self.go_on(session_seconds + 1)


@contextlib.contextmanager
def working(s: Secured, issuer: Issuer) -> Iterator[Work]:
    """At the end each topic has each record once, and its group has read all."""
    s.create(*LIBRARIES)
    for name in LIBRARIES:
        s.allow(("WRITE", "TOPIC", name), ("READ", "TOPIC", name), ("READ", "GROUP", name), user=issuer.principal)
    s.wait_whole()

    with contextlib.ExitStack() as running:
        work = Work(s, issuer, running)
        work.go_on()
        yield work
        work.reach(work.feed.stop())
        for name in LIBRARIES:
            work.producers[name].leave()
            work.members[name][-1].leave()

    for name in LIBRARIES:
        messages = consumed(s.configs(), name)
        rows = {p: [int(m.value()) for m in messages if m.partition() == p] for p in range(PARTITIONS)}
        in_order(rows, dict.fromkeys(rows, work.feed.count))


@pytest.mark.case("tokens: clients go on through short tokens and new keys")
@pytest.mark.release
@pytest.mark.needs("openssl", "node", "java", "go")
@pytest.mark.limit(240)
def test_clients(context: Context) -> None:
    with (
        mock(context, SHORT_SECONDS, has_tls=False) as issuer,
        trusting(context, issuer, SHORT_SESSIONS, "sasl.oauthbearer.jwks.endpoint.refresh.ms=1000") as s,
    ):
        with working(s, issuer) as work:
            work.change_keys(issuer, 3)
        assert s.logins("renewed") >= len(LIBRARIES) and s.logins("failed") == 0


@pytest.mark.case("tokens: clients go on through a minute without the issuer: {size}")
@pytest.mark.needs("openssl", "node", "java", "go")
@pytest.mark.limit(300)
@pytest.mark.parametrize("size", [variant(size, full=True) for size in BROKERS])
def test_outage(context: Context, size: str) -> None:
    with mock(context, SHORT_SECONDS, has_tls=False) as issuer, trusting(context, issuer, brokers=BROKERS[size]) as s:
        with working(s, issuer) as work:
            work.change_keys(issuer, SHORT_SECONDS + SKEW_SECONDS)
            work.replaces_members = True
            issuer.stop()
            time.sleep(60)
            issuer.start()
            work.go_on()


class Answer(NamedTuple):
    code: int
    message: str
    challenge: bytes
    session_ms: int


class Wire:
    """A connection that logs in by OAUTHBEARER, as RFC 7628 has it."""

    def __init__(self, s: Secured) -> None:
        host, port = s.brokers[0].address.split(":")
        tls = ssl.create_default_context(cafile=s.both)
        self.socket = tls.wrap_socket(socket.create_connection((host, int(port)), 60), server_hostname=host)
        self.input = self.socket.makefile("rb")

    def call(self, key: int, body: bytes) -> bytes:
        """Version 1 of an API."""
        frame = struct.pack(">hhih", key, 1, 0, -1) + body
        self.socket.sendall(len(frame).to_bytes(4) + frame)
        answer = self.input.read(int.from_bytes(self.input.read(4)))
        if not answer:
            raise ConnectionError("closed without an answer")
        return answer[4:]

    def authenticate(self, message: str) -> Answer:
        answer = self.call(36, len(message).to_bytes(4) + message.encode())
        code, length = struct.unpack_from(">hh", answer)
        end = 4 + max(length, 0)
        return Answer(code, answer[4:end].decode(), answer[end + 4 : -8], int.from_bytes(answer[-8:]))

    def log_in(self, token: str) -> Answer:
        assert self.call(17, b"\0\x0bOAUTHBEARER").startswith(b"\0\0")
        answer = self.authenticate(f"n,,\x01auth=Bearer {token}\x01logicalCluster=lkc-1\x01\x01")
        if answer.challenge:
            assert json.loads(answer.challenge) == {"status": "invalid_token"}
            return self.authenticate("\x01")
        return answer

    def is_served(self) -> bool:
        try:
            return bool(self.call(3, bytes(4)))
        except OSError:
            return False


def over_http(s: Secured, token: str) -> tuple[int, Any]:
    return request(url(s.brokers[0], "/v1/config"), s.both, token)


def check_taken(s: Secured, token: str) -> None:
    wire = Wire(s)
    answer = wire.log_in(token)
    assert answer.code == 0 and answer.session_ms > 0 and wire.is_served(), answer
    assert over_http(s, token)[0] == 200


def check_refused(s: Secured, token: str, why: str) -> None:
    wire = Wire(s)
    answer = wire.log_in(token)
    assert answer.code == SASL_AUTHENTICATION_FAILED and why in answer.message and not wire.is_served(), answer
    status, said = over_http(s, token)
    assert status == 401 and why in str(said), (status, said)


def check_put_off(s: Secured, token: str) -> None:
    """Java's consumer ends if it is told that its token is wrong."""
    refused(ConnectionError, "without an answer", Wire(s).log_in, token)


def unsigned_and_symmetric(issuer: Mock) -> list[str]:
    def encoded(part: bytes) -> str:
        return base64.urlsafe_b64encode(part).decode().rstrip("=")

    def message(algorithm: str) -> str:
        parts = ({"alg": algorithm, "kid": issuer.keys[-1].kid}, issuer.claims())
        return ".".join(encoded(json.dumps(part).encode()) for part in parts)

    tag = hmac.digest(issuer.keys[-1].as_pem(private=False), message("HS256").encode(), hashlib.sha256)
    return [f"{message('none')}.", f"{message('HS256')}.{encoded(tag)}"]


def status_of(s: Secured) -> str:
    return ask(url(s.brokers[0], "/cluster/v1/status"), s.both, "admin", s.passwords["admin"])[1].decode()


@pytest.mark.case("tokens: a broker starts without its issuer")
@pytest.mark.needs("openssl", "node")
def test_start(context: Context) -> None:
    no_keys = "the keys of the issuer of tokens cannot be read"
    with mock(context) as issuer:
        token = issuer.token()
        issuer.stop()
        with trusting(context, issuer) as s:
            wait_for(lambda: status_of(s), lambda: no_keys in status_of(s))
            check_put_off(s, token)
            assert over_http(s, token)[0] == 503

            issuer.start()
            wait_for(lambda: status_of(s), lambda: over_http(s, token)[0] == 200)
            wait_for(lambda: status_of(s), lambda: no_keys not in status_of(s))
            check_taken(s, token)


@pytest.mark.case("tokens: bad ones are refused")
@pytest.mark.needs("openssl", "node")
def test_refusals(context: Context) -> None:
    with mock(context) as issuer, trusting(context, issuer) as s:
        token = issuer.token()
        expired = issuer.signed(exp=int(time.time()) - SKEW_SECONDS)
        check_taken(s, token)
        check_taken(s, issuer.signed(aud=["account", AUDIENCE], groups=[f"group-{n:030}" for n in range(500)]))

        for bad in [*unsigned_and_symmetric(issuer), "opaque"]:
            check_refused(s, bad, "no JWT with a signature")
        check_refused(s, issuer.signed(iss=issuer.url + "/"), "its iss")
        check_refused(s, issuer.signed(aud="account"), "its aud")
        check_refused(s, issuer.signed(sub=None), "no claim sub")
        check_refused(s, expired, "expired")
        check_session_ends(s, issuer)

        issuer.add_key()
        issuer.withdraw_old_keys()
        check_taken(s, issuer.token())
        check_refused(s, token, "none of the issuer's keys")

        issuer.stop()
        check_taken(s, issuer.signed())
        check_put_off(s, issuer.signed(exp=1))
        assert over_http(s, issuer.signed(exp=1))[0] == 401


def check_session_ends(s: Secured, issuer: Mock) -> None:
    """Also without `connections.max.reauth.ms`, and for a token that only the skew lets in."""
    wire = Wire(s)

    def logs_in() -> bool:
        nonlocal wire
        wire = Wire(s)
        return wire.log_in(issuer.signed(exp=time.time() - SKEW_SECONDS + 2)).session_ms > 0

    wait_for("a login just before the token's end", logs_in)
    wait_for("the session's end", lambda: not wire.is_served())


def fill_shop(s: Secured, issuer: Issuer) -> None:
    """The client may read and write `orders`, whose column `n` has the sum 6, and has no right on `wages`."""
    s.create("orders", "wages")
    s.allow(("READ", "TOPIC", "orders"), ("WRITE", "TOPIC", "orders"), user=issuer.principal)
    for topic in ("orders", "wages"):
        send(s.bootstrap, topic, [b'{"n":%d}' % n for n in (1, 2, 3)], **s.configs())

    def rows() -> list[int]:
        _, body = ask(url(s.brokers[0], "/lake/v1/topics"), s.both, "admin", s.passwords["admin"])
        return [t["rows"] for t in json.loads(body)["tables"] if t["topic"] in ("orders", "wages")]

    wait_for("all rows", lambda: rows() == [3, 3])


def authorities(s: Secured, issuer: Issuer) -> Path:
    """A file with those of the brokers and of the issuer."""
    file = s.folder / "with-issuer.crt"
    file.write_text(s.both.read_text() + (issuer.ca.read_text() if issuer.ca else ""))
    return file


def read_catalog(s: Secured, issuer: Issuer) -> None:
    from pyiceberg.catalog import load_catalog
    from pyiceberg.exceptions import ForbiddenError

    uri = url(s.brokers[-1], "")
    denied = f"User:{issuer.principal} is not authorized"
    trusted = authorities(s, issuer)
    os.environ["REQUESTS_CA_BUNDLE"] = str(trusted)

    credentials = {"credential": f"{CLIENT}:{issuer.secrets[CLIENT]}", "oauth2-server-uri": issuer.token_url, "scope": "profile"}
    for login in ({"token": issuer.token()}, credentials):
        lake = load_catalog("lipno", uri=uri, **login)
        assert sum(lake.load_table("lipno.orders").scan().to_arrow()["n"].to_pylist()) == 6
        refused(ForbiddenError, denied, lake.load_table, "lipno.wages")

    secret = f"CLIENT_ID '{CLIENT}', CLIENT_SECRET '{issuer.secrets[CLIENT]}', OAUTH2_SCOPE 'profile'"
    for options in (f"TOKEN '{issuer.token()}'", f"{secret}, OAUTH2_SERVER_URI '{issuer.token_url}'"):
        d = engines.connect()
        d.execute(f"SET ca_cert_file = '{trusted}'")
        d.execute(f"CREATE SECRET (TYPE iceberg, {options})")
        d.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{uri}')")
        assert d.execute("SELECT sum(n) FROM lake.lipno.orders").fetchall() == [(6,)]
        refused(duckdb.Error, denied, d.execute, "FROM lake.lipno.wages")


def use_registry(s: Secured, issuer: Issuer) -> None:
    from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

    bearer = {
        "bearer.auth.credentials.source": "STATIC_TOKEN",
        "bearer.auth.token": issuer.token(),
        "bearer.auth.logical.cluster": "any",
        "bearer.auth.identity.pool.id": "any",
    }
    schema = Schema('"string"', "AVRO")
    for login in (bearer, {"basic.auth.user.info": f"anybody:{issuer.token()}"}):
        for broker in s.brokers:
            registry = SchemaRegistryClient({"url": url(broker, ""), "ssl.ca.location": str(s.both), **login})
            number = registry.register_schema("orders-key", schema)
            assert registry.get_latest_version("orders-key").schema_id == number
            refused(SchemaRegistryError, "403", registry.register_schema, "wages-key", schema)


def log_in_to_sql(s: Secured, user: str, token: str) -> sql.Connection:
    return sql.connect(sql.port_of(s.brokers[-1]), user=user, password=token, sslmode="verify-full", sslrootcert=str(s.both))


def query(s: Secured, issuer: Issuer) -> None:
    s.allow(("ALL", "TOPIC", "total"), user=issuer.principal)
    with log_in_to_sql(s, issuer.principal, issuer.token()) as connection:
        assert sql.one(connection, "SELECT sum(n), current_user FROM orders") == (6, issuer.principal)
        refused(psycopg.Error, "wages", connection.execute, "SELECT * FROM wages")
        connection.execute("CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM orders")
    refused(psycopg.OperationalError, f"that of the user {issuer.principal}", log_in_to_sql, s, "admin", issuer.token())


READING = ("lake.commit.interval.ms=300", sql.ANY_PORT, sql.PATIENT)


@pytest.mark.case("tokens: catalog and registry and SQL take the same one")
@pytest.mark.needs("openssl", "node")
@pytest.mark.limit(240)
def test_readers(context: Context) -> None:
    sql.use_sql(context)
    with mock(context) as issuer, trusting(context, issuer, *READING, brokers=3) as s:
        fill_shop(s, issuer)
        read_catalog(s, issuer)
        use_registry(s, issuer)
        query(s, issuer)

        def queries_to_the_end() -> bool:
            token = issuer.signed(exp=time.time() - SKEW_SECONDS + 3)
            try:
                connection = log_in_to_sql(s, CLIENT, token)
            except psycopg.OperationalError:
                return False
            time.sleep(3)
            sql.refused(connection, "SELECT sum(n) FROM orders", "57P01", "expired")
            return True

        wait_for("a session that ends with its token", queries_to_the_end)


def run_commands(context: Context, s: Secured, issuer: Issuer) -> None:
    secret, token = s.folder / "client.secret", s.folder / "token"
    secret.write_text(issuer.secrets[CLIENT] + "\n")
    address: list[str | Path] = ["--http", url(s.brokers[0], ""), "--ca-file", authorities(s, issuer)]
    credentials: list[str | Path] = ["--token-url", issuer.token_url, "--user", CLIENT, "--password-file", secret]
    lipno = Lipno(context, [*address, *credentials])

    has(lipno("sql", "SELECT sum(n) * 100, current_user FROM orders"), "600", issuer.principal)
    lipno("produce", "orders", stdin='{"n":4}\n')
    has(lipno("produce", "wages", stdin="{}\n", code=2), "wages")
    lipno("profile", "add", "shop")
    assert len(Lipno(context, ["--profile", "shop"]).records("orders")) == 4

    token.write_text(issuer.token() + "\n")
    for file, stdin in [(str(token), ""), ("-", token.read_text())]:
        listed = Lipno(context, [*address, "--token-file", file])("topic", "list", stdin=stdin)
        assert "orders" in listed and "wages" not in listed, listed

    secret.write_text("wrong")
    has(lipno("topic", "list", code=2), "no token", "401")


def follow_through_outage(context: Context, s: Secured, issuer: Mock) -> None:
    secret = s.folder / "client.secret"
    secret.write_text(issuer.secrets[CLIENT])
    issuer.lifetime = 1
    issuer.apply()
    address: list[str | Path] = ["--http", url(s.brokers[0], ""), "--ca-file", authorities(s, issuer)]
    lipno = Lipno(context, [*address, "--token-url", issuer.token_url, "--user", CLIENT, "--password-file", secret])

    with lipno.start("consume", "orders", "--follow") as follower:
        try:
            assert follower.stdout.readline()
            issuer.stop()
            # By then it has needed a new connection, and so a token.
            time.sleep(3)
            issuer.start()
            send(s.bootstrap, "orders", [b'"later"'], **s.configs())
            assert '"later"\n' in follower.stdout, follower.stderr.read()
        finally:
            follower.kill()


def mirror(context: Context, s: Secured, issuer: Mock) -> None:
    s.allow(("DESCRIBE_CONFIGS", "TOPIC", "orders"), user=CLIENT)
    module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
    trust = f'ssl.truststore.type="PEM" ssl.truststore.location="{issuer.ca}"'
    of_java = {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": s.both,
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.token.endpoint.url": issuer.token_url,
        "sasl.jaas.config": f'{module} clientId="{CLIENT}" clientSecret="{issuer.secrets[CLIENT]}" {trust};',
    }
    of_librdkafka = {
        "security.protocol": "sasl_ssl",
        "ssl.ca.location": s.both,
        "https.ca.location": issuer.ca,
        "sasl.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.token.endpoint.url": issuer.token_url,
        "sasl.oauthbearer.client.id": CLIENT,
        "sasl.oauthbearer.client.secret": issuer.secrets[CLIENT],
    }

    with Broker(context.binary, context.work / "copy", [*QUICK, sql.ANY_PORT]) as copy:
        lipno = Lipno.at(context, copy)

        def configure(verb: str, properties: dict[str, Any], code: int = 0) -> str:
            file = s.folder / "client.properties"
            file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
            return lipno("mirror", verb, "old", "--from", s.bootstrap, "--command-config", file, code=code)

        def copies_one_more() -> None:
            send(s.bootstrap, "orders", [b"{}"], **s.configs())
            count = len(consumed(s.configs(), "orders"))
            wait_for(lambda: lipno("mirror", "status"), lambda: sum(ends(copy.bootstrap, "orders")) == count)

        has(configure("add", of_librdkafka | {"sasl.oauthbearer.client.secret": "wrong"}, code=2), "invalid_client")
        issuer.audience = "account"
        issuer.apply()
        has(configure("add", of_java, code=2), f"its aud lacks {AUDIENCE}")
        issuer.audience = AUDIENCE
        issuer.lifetime = 2
        issuer.apply()

        configure("add", of_java)
        copies_one_more()
        configure("alter", of_librdkafka)
        issuer.stop()
        wait_state(lipno, "orders", "failing")
        issuer.start()
        copies_one_more()
    assert not leaks.found(issuer.hidden(), dict(leaks.files(copy.folder)))


@pytest.mark.case("tokens: commands and mirrors get them with client credentials")
@pytest.mark.needs("openssl", "node")
@pytest.mark.limit(240)
def test_commands(context: Context) -> None:
    sql.use_sql(context)
    with mock(context) as issuer, trusting(context, issuer, *READING, SHORT_SESSIONS) as s:
        fill_shop(s, issuer)
        run_commands(context, s, issuer)
        follow_through_outage(context, s, issuer)
        mirror(context, s, issuer)


@pytest.mark.case("tokens: the configs of Kafka with keys in a file and no user")
@pytest.mark.needs("openssl", "node")
def test_kafkas_configs(context: Context) -> None:
    package = "org.apache.kafka.common.security.oauthbearer"
    keys, properties = context.work / "keys.json", context.work / "server.properties"
    issuer = Mock(context, 3600, has_tls=False)
    keys.write_text(json.dumps({"keys": [key.as_dict(private=False) for key in issuer.keys]}))
    properties.write_text(f"""
        listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT
        sasl.enabled.mechanisms=OAUTHBEARER
        sasl.mechanism.inter.broker.protocol=OAUTHBEARER
        listener.name.plaintext.oauthbearer.sasl.server.callback.handler.class={package}.OAuthBearerValidatorCallbackHandler
        listener.name.plaintext.oauthbearer.sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler
        listener.name.plaintext.oauthbearer.sasl.jaas.config={package}.OAuthBearerLoginModule required clientId="broker";
        listener.name.plaintext.oauthbearer.sasl.oauthbearer.jwks.endpoint.url=file:{keys}
        sasl.oauthbearer.token.endpoint.url={issuer.token_url}
        sasl.oauthbearer.scope.claim.name=scp
        sasl.oauthbearer.expected.issuer={issuer.url}
        sasl.oauthbearer.expected.audience=kafka,{AUDIENCE}
        sasl.oauthbearer.principal.prefix=sso:
        super.users=User:sso:{CLIENT};User:admin
    """)

    with Broker(context.binary, context.work / "broker", env={"LIPNO_CONFIG": str(properties)}) as broker:
        lipno = Lipno(context, ["--http", broker.http, "--token-file", "-"])
        lipno("topic", "create", "orders", stdin=issuer.signed())
        has(lipno("topic", "create", "wages", stdin=issuer.signed(sub="admin"), code=2), "TOPIC_AUTHORIZATION_FAILED")

        token = (issuer.signed(), time.time() + 3600)
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: token}
        send(broker.bootstrap, "orders", [b"{}"], **login)
        assert request(f"http://{broker.http}/v1/config", None)[0] == 401


@pytest.mark.case("tokens: those of Keycloak log in everywhere")
@pytest.mark.needs("openssl", "keycloak", "java", "go")
@pytest.mark.limit(500)
@pytest.mark.full
def test_keycloak(context: Context) -> None:
    sql.use_sql(context)
    with keycloak(context) as issuer, trusting(context, issuer, *READING) as s:
        fill_shop(s, issuer)
        read_catalog(s, issuer)
        use_registry(s, issuer)
        query(s, issuer)
        run_commands(context, s, issuer)
        with working(s, issuer) as work:
            work.change_keys(issuer, SHORT_SECONDS + SKEW_SECONDS)
        assert s.logins("renewed") >= len(LIBRARIES) and s.logins("failed") == 0
