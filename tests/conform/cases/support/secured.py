"""Brokers with TLS, one kind of login and ACLs, for the cases of security/test_logins.py.

Invariants: only `admin` is a super user, so whatever `alice` does proves that the broker knew her name. Brokers log at the level
`trace`, and at the end no log, folder, metric or answer may have a password or a private key.
"""

import base64
import contextlib
import json
import re
import secrets
import shutil
import signal
import socket
import ssl
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AclBinding, AdminClient, ConfigResource, NewTopic

from cases.support import leaks
from cases.support.broker import Broker, wait_for
from cases.support.certificates import P256, Authority
from cases.support.clients import confluent
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.records import PARTITIONS

MUTUAL = "mutual TLS"
LOGINS = (MUTUAL, "SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN")
TRACE = {"RUST_LOG": "trace,openraft=trace"}
# Every password begins with what SCRAM, properties and URLs treat in ways of their own.
ODD = "ž,= :%"


def ask(url: str, ca: Path, user: str, password: str) -> tuple[int, bytes]:
    """Status and body of a GET with Basic authentication."""
    request = urllib.request.Request(
        url, headers={"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}
    )
    try:
        with urllib.request.urlopen(request, timeout=60, context=ssl.create_default_context(cafile=ca)) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read()


def url(broker: Broker, path: str) -> str:
    return f"https://{broker.http.removeprefix('https://')}{path}"


def answers(broker: Broker, admin: AdminClient, ca: Path, password: str) -> dict[str, bytes]:
    """All that a broker tells its administrator about itself."""
    said = {}
    for path in ("/metrics", "/cluster/v1/status", "/lake/v1/topics", "/v1/config"):
        status, said[path] = ask(url(broker, path), ca, "admin", password)
        assert status == 200, (path, status, said[path])
    resource = ConfigResource("BROKER", "1")
    configs = admin.describe_configs([resource])[resource].result(60)
    said["DescribeConfigs"] = repr([(c.value, [s.value for s in c.synonyms.values()]) for c in configs.values()]).encode()
    return said


def left_behind(broker: Broker) -> dict[str, bytes]:
    """Stops a broker; its log and the files of its data folder."""
    code = broker.stop()
    # Refused logins are worth a warning. openraft, which is silent unless asked, calls each absent peer an error.
    bad = [line for line in broker.complaints() if " WARN " not in line and "RaftCore{" not in line]
    assert code == 0 and not bad, (code, bad[:5])
    assert " DEBUG " in broker.log_text(), "RUST_LOG had no effect"
    return dict(leaks.files(broker.folder))


class Secured:
    """Brokers, their files and their administrator. A certificate of the CA `old` is served at first."""

    def __init__(self, context: Context, login: str) -> None:
        self.context, self.login = context, login
        self.folder = context.work / "secrets"
        self.old, self.new = Authority(self.folder / "old"), Authority(self.folder / "new")
        self.both = self.folder / "both.crt"
        self.both.write_text(self.old.certificate.read_text() + self.new.certificate.read_text())
        self.secrets: dict[str, bytes] = {}
        self.said: dict[str, bytes] = {}
        self.passwords = {user: self.password(user) for user in ("admin", "alice")}
        self.certificates = {user: self.old.issue(user) for user in self.passwords}
        self.users = self.folder / "users"
        self.users.touch(0o600)
        self.users.write_text("".join(f"{user}={password}\n" for user, password in self.passwords.items()), "utf-8")
        self.brokers: list[Broker] = []
        self.change_certificate(self.old)

    def password(self, whose: str) -> str:
        """A new one, which will be searched for."""
        word = secrets.token_hex(12)
        self.secrets[f"the password of {whose}"] = word.encode()
        return ODD + word

    def settings(self) -> list[str]:
        # `Broker` calls its listener PLAINTEXT, whatever that speaks.
        return [
            f"listener.security.protocol.map=PLAINTEXT:{'SSL' if self.login == MUTUAL else 'SASL_SSL'}",
            "ssl.client.auth=required" if self.login == MUTUAL else f"sasl.enabled.mechanisms={self.login}",
            "http.listeners=https://127.0.0.1:0",
            f"ssl.keystore.location={self.folder / 'broker.pem'}",
            f"ssl.truststore.location={self.both}",
            "ssl.principal.mapping.rules=RULE:^CN=(.*),O=Shop$/$1/",
            f"bootstrap.user.file={self.users}",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:admin",
            "group.initial.rebalance.delay.ms=0",
        ]

    @property
    def bootstrap(self) -> str:
        return ",".join(b.address for b in self.brokers)

    def security(self, user: str) -> dict[str, str]:
        """The drivers' argument of that name."""
        if self.login == MUTUAL:
            return {"ca": str(self.both), "certificate": str(self.certificates[user])}
        return {"ca": str(self.both), "mechanism": self.login, "user": user, "password": self.passwords[user]}

    def driver(self, client: str, operation: str, **arguments: Any) -> Driver:
        """One that works as alice on the topic `numbers`, unless the arguments say otherwise."""
        usual = {"bootstrap": self.bootstrap, "topic": "numbers", "security": self.security("alice")}
        return Driver(self.context, client, operation, **usual | arguments)

    def configs(self) -> dict[str, Any]:
        """Those of the administrator's librdkafka."""
        return {"bootstrap.servers": self.bootstrap, **confluent.secured(self.security("admin"))}

    def create(self, *topics: str) -> None:
        admin = AdminClient(self.configs())
        for done in admin.create_topics([NewTopic(t, PARTITIONS, len(self.brokers)) for t in topics]).values():
            done.result(60)

    def allow(self, *rights: tuple[str, str, str], user: str = "alice") -> None:
        """Gives the user these: operation, type of resource, name."""
        admin = AdminClient(self.configs())
        acls = [AclBinding(kind, name, "LITERAL", f"User:{user}", "*", operation, "ALLOW") for operation, kind, name in rights]
        for done in admin.create_acls(acls).values():
            done.result(60)

    def served(self, broker: Broker) -> bytes | None:
        tls = ssl.create_default_context(cafile=self.both)
        tls.load_cert_chain(self.certificates["admin"])
        host, port = broker.address.split(":")
        with tls.wrap_socket(socket.create_connection((host, int(port)), 30), server_hostname=host) as connection:
            return connection.getpeercert(binary_form=True)

    def change_certificate(self, authority: Authority, kind: tuple[str, ...] = P256) -> None:
        """Returns when every broker serves a new one. The first is told of it; the others must find it themselves."""
        pem = authority.issue("broker", kind)
        self.secrets |= leaks.of_key(pem)
        Path(shutil.copy(pem, self.folder / "next.pem")).rename(self.folder / "broker.pem")
        if self.brokers:
            self.brokers[0].process.send_signal(signal.SIGHUP)
        wanted = ssl.PEM_cert_to_DER_cert(pem.with_suffix(".crt").read_text())
        wait_for("the new certificate", lambda: all(self.served(b) == wanted for b in self.brokers))

    def logins(self, result: str) -> int:
        """How many the first broker has counted: `ok`, `failed` or `renewed`."""
        status, metrics = ask(url(self.brokers[0], "/metrics"), self.both, "admin", self.passwords["admin"])
        assert status == 200, metrics
        return sum(map(int, re.findall(rf'lipno_logins_total\S*result="{result}"\S* (\d+)', metrics.decode())))

    def wait_whole(self) -> None:
        """Returns when all brokers vote and every replica is in sync."""

        def is_whole(broker: Broker) -> bool:
            code, body = ask(url(broker, "/cluster/v1/status"), self.both, "admin", self.passwords["admin"])
            return code == 200 and (status := json.loads(body))["is_healthy"] and status["voters"] == len(self.brokers)

        wait_for("a whole cluster", lambda: all(map(is_whole, self.brokers)))

    def search(self) -> None:
        places = self.said | answers(self.brokers[0], AdminClient(self.configs()), self.both, self.passwords["admin"])
        for broker in self.brokers:
            places |= left_behind(broker)
        assert leaks.found({"a path": bytes(self.users)}, places), "the search misses what is there"
        found = leaks.found(self.secrets, places)
        assert not found, "\n".join(found[:10])


@contextlib.contextmanager
def secured(context: Context, login: str, *settings: str, brokers: int = 1) -> Iterator[Secured]:
    s = Secured(context, login)
    with contextlib.ExitStack() as running:
        for n in range(brokers):
            peers = ["peer.listener=127.0.0.1:0", "peer.tls=true"] if brokers > 1 else []
            peers += [f"cluster.join={b.data}" for b in s.brokers[:1]]
            broker = Broker(context.binary, context.work / f"broker-{n + 1}", [*s.settings(), *peers, *settings], TRACE)
            s.brokers.append(running.enter_context(broker))
        s.wait_whole()
        yield s
        s.search()
