"""An operator's first hour: the two commands of `lipno secure`, then users and ACLs with Kafka's tools and with Lipno's.

The tools have a JVM of their own, because they log every refusal. The broker logs at `trace`, and is searched for secrets.
"""

import hashlib
import hmac
import secrets
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from cases.support import leaks
from cases.support.broker import ANY_DISK, Broker
from cases.support.context import Context
from cases.support.java import Java
from cases.support.secured import TRACE, answers, ask, left_behind, url
from cases.support.tools import CONFIGS, CONSOLE_CONSUMER, CONSOLE_PRODUCER, GROUPS, TOPICS, T, has, same

ACLS = T + "AclCommand"


class Configured(Broker):
    """Its only setting is the path of its config file."""

    def command(self) -> list[str]:
        return [self.binary, "--config", *self.settings, "--data-dir", str(self.data), *(f"--set={s}" for s in ANY_DISK)]


def properties(file: Path) -> dict[str, str]:
    return dict(line.split("=", 1) for line in file.read_text().splitlines() if line and not line.startswith("#"))


def lipno(context: Context, *arguments: str | Path, stdin: str = "") -> str:
    done = subprocess.run([context.binary, *arguments], input=stdin, capture_output=True, text=True, timeout=100, env=TRACE)
    assert done.returncode == 0, f"{arguments}: exit {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done.stdout + done.stderr


class Operator:
    """Has the folder that `lipno secure` made, and keeps all that the tools print."""

    def __init__(self, context: Context, made: Path, broker: Broker) -> None:
        self.context, self.made, self.broker = context, made, broker
        self.password = properties(made / "users.properties")["admin"]
        self.secrets = {"the first password": self.password.encode(), **leaks.of_key(made / "broker.pem")}
        self.printed = ""

    def tool(self, name: str, *arguments: str, login: Path | None = None, stdin: str = "", code: int = 0) -> str:
        """Both outputs of one of Kafka's tools, run by the administrator unless `login` is another's file."""
        common = ["--bootstrap-server", self.broker.address, "--command-config", str(login or self.made / "client.properties")]
        out = self.context.tool(name, *common, *arguments, stdin=stdin, code=code) + self.context.last_error
        # kafka-configs repeats its own arguments when it fails, with the password.
        self.printed += out.replace(" ".join([*common, *arguments]), "")
        # Some tools print the exception by which the JVM's host stops them.
        return out.replace("exit 0\nHost$Ended: exit 0", "")

    def lipno(self, *arguments: str, stdin: str = "") -> str:
        out = lipno(self.context, *arguments, "--data-dir", self.broker.data, stdin=stdin)
        self.printed += out
        return out

    def new_password(self, user: str) -> tuple[str, Path]:
        """A password that the broker does not know yet, and a client's file with it."""
        password, file = secrets.token_hex(12), self.context.work / f"{user}-{len(self.secrets)}.properties"
        self.secrets[f"the password in {file.name}"] = password.encode()
        file.write_text(
            (self.made / "client.properties").read_text().replace(self.password, password).replace('"admin"', f'"{user}"')
        )
        return password, file

    def topics(self, login: Path) -> list[str]:
        return self.tool(TOPICS, "--list", login=login).split()

    def check_refused(self, login: Path) -> None:
        has(self.tool(TOPICS, "--list", login=login, code=1), "Authentication failed")


def users(o: Operator) -> Path:
    """kafka-configs makes, shows, changes and deletes a user, and `lipno user` makes her anew; her file."""
    alice = ("--entity-type", "users", "--entity-name", "alice")
    (first, old), (second, new), (third, last) = (o.new_password("alice") for _ in range(3))
    o.check_refused(old)
    o.tool(CONFIGS, "--alter", *alice, "--add-config", f"SCRAM-SHA-512=[iterations=8192,password={first}]")
    o.tool(CONFIGS, "--alter", *alice, "--add-config", f"SCRAM-SHA-256=[password={first}]")
    has(o.tool(CONFIGS, "--describe", *alice), "SCRAM-SHA-512=iterations=8192", "SCRAM-SHA-256=iterations=4096")
    has(o.tool(CONFIGS, "--describe", "--entity-type", "users"), "'admin'", "'alice'")
    has(o.lipno("user", "list"), "admin", "alice")
    same(o.topics(old), [])
    change = ("--alter", *alice, "--add-config", f"SCRAM-SHA-512=[password={second}]")
    has(o.tool(CONFIGS, *change, login=old, code=1), "ClusterAuthorizationException")
    o.tool(CONFIGS, *change)
    o.check_refused(old)
    same(o.topics(new), [])
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        o.tool(CONFIGS, "--alter", *alice, "--delete-config", mechanism)
    o.check_refused(new)
    o.lipno("user", "add", "alice", "--password-file", "-", stdin=f"{third}\n")
    return last


def rights(o: Operator, alice: Path) -> None:
    """kafka-acls gives and takes rights, which hold at once and after kill -9."""
    orders, hers = ("--topic", "shop-orders"), ("--allow-principal", "User:alice")
    shop = ("--topic", "shop-", "--resource-pattern-type", "prefixed")
    read = (*orders, "--group", "shop", "--from-beginning", "--max-messages", "2", "--timeout-ms", "60000")
    has(o.tool(ACLS, "--add", *hers, "--producer", *shop, login=alice, code=1), "ClusterAuthorizationException")
    has(o.tool(TOPICS, "--create", *orders, login=alice, code=1), "Authorization failed")
    o.tool(ACLS, "--add", *hers, "--producer", *shop)
    o.tool(TOPICS, "--create", *orders, login=alice)
    o.tool(CONSOLE_PRODUCER, *orders, login=alice, stdin="tea\nmilk\n")
    has(o.tool(CONSOLE_CONSUMER, *read, login=alice), "total of 0 messages")
    o.lipno("acl", "add", *hers, "--consumer", *orders, "--group", "shop")
    has(o.tool(CONSOLE_CONSUMER, *read, login=alice), "tea\nmilk\n")
    has(o.tool(GROUPS, "--describe", "--group", "shop", login=alice), "shop-orders")
    matching = o.tool(ACLS, "--list", *orders, "--resource-pattern-type", "match")
    has(matching, "name=shop-, patternType=PREFIXED", "name=shop-orders, patternType=LITERAL")
    same(matching.count("principal=User:alice"), 5)
    denial = ("--deny-principal", "User:*", "--deny-host", "127.0.0.1", "--operation", "All", *orders)
    o.tool(ACLS, "--add", *denial)
    o.broker.kill()
    o.broker.start()
    same(o.topics(alice), [])
    o.tool(ACLS, "--remove", "--force", *denial)
    same(o.topics(alice), ["shop-orders"])
    o.tool(ACLS, "--remove", "--force", *orders, "--resource-pattern-type", "match")
    same(o.topics(alice), [])
    same(o.tool(ACLS, "--list").count("principal="), 1)


def search(o: Operator) -> None:
    """With a known salt, what SCRAM derives from a password can be searched for, too."""
    admin = AdminClient(properties(o.made / "librdkafka.properties") | {"bootstrap.servers": o.broker.address})
    password, salt = o.new_password("bob")[0], secrets.token_bytes(16)
    bob = UserScramCredentialUpsertion("bob", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), password.encode(), salt)
    admin.alter_user_scram_credentials([bob])["bob"].result(60)
    salted = hashlib.pbkdf2_hmac("sha512", password.encode(), salt, 4096)
    o.secrets |= {"a salted password": salted, "a client key": hmac.digest(salted, b"Client Key", "sha512")}
    # These belong into the data folder, and nowhere else.
    kept = {
        "a stored key": hashlib.sha512(o.secrets["a client key"]).digest(),
        "a server key": hmac.digest(salted, b"Server Key", "sha512"),
        "the cluster's secret": (o.made / "cluster.secret").read_bytes().strip(),
    }
    said = answers(o.broker, admin, o.made / "ca.pem", o.password)
    # The last one has typed the password where the name belongs.
    for user, word, wanted in (("bob", password, 403), ("admin", password, 401), (password, "bob", 401)):
        status, said[f"the refusal of {user}"] = ask(url(o.broker, "/metrics"), o.made / "ca.pem", user, word)
        same(status, wanted)
    swapped = o.context.work / "swapped.properties"
    swapped.write_text((o.made / "client.properties").read_text().replace('"admin"', f'"{password}"'))
    o.check_refused(swapped)
    files = left_behind(o.broker)
    said |= {
        "the tools' output": o.printed.encode(),
        "the log": o.broker.log.read_bytes(),
        **dict(leaks.files(o.broker.data / "audit")),
    }
    assert leaks.found({"a stored key": kept["a stored key"]}, files), "the search misses what is there"
    found = leaks.found(o.secrets, said | files) + leaks.found(kept, said)
    assert not found, "\n".join(found[:10])


@pytest.mark.case("secured tools: lipno secure with kafka-configs and kafka-acls")
@pytest.mark.release
@pytest.mark.needs("openssl", "java")
@pytest.mark.limit(240)
def test_first_hour(context: Context) -> None:
    made = context.work / "made"
    lipno(context, "secure", "--host", "127.0.0.1", "--port", "0", "--http-port", "0", "--out", made)
    jvm = Java(context.values["java_command"], context.work / "java.log")
    context.java_port = jvm.port
    try:
        with Configured(context.binary, context.work / "broker", [str(made / "lipno.toml")], TRACE) as broker:
            assert not broker.complaints(), broker.complaints()
            o = Operator(context, made, broker)
            o.tool(TOPICS, "--create", "--topic", "wages")
            rights(o, users(o))
            search(o)
    finally:
        jvm.stop()
