"""The commands beside Kafka's tools, on three brokers with TLS, logins and ACLs.

The tools have a JVM of their own, because they log each login.
"""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from cases.commands.program import Lipno, consumed
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.java import Java
from cases.support.secured import MUTUAL, Secured, secured, url
from cases.support.tools import CONFIGS, GROUPS, OFFSETS, TOPICS, T, has, rows
from cases.support.variants import variant

LINES = "".join(f"key-{n % 7}:{n}\n" for n in range(60))


@dataclass
class Both:
    """An administrator's two ways to one cluster."""

    context: Context
    cluster: Secured
    lipno: Lipno
    properties: Path

    def tool(self, name: str, *arguments: str) -> str:
        return self.context.tool(
            name, "--bootstrap-server", self.cluster.bootstrap, "--command-config", str(self.properties), *arguments
        )

    def offsets(self, time: str) -> list[int]:
        return [int(line.split(":")[2]) for line in self.tool(OFFSETS, "--topic", "orders", "--time", time).split()]


def login(cluster: Secured, user: str, broker: Broker) -> list[str | Path]:
    flags: list[str | Path] = ["--http", url(broker, ""), "--ca-file", cluster.both]
    if cluster.login == MUTUAL:
        return [*flags, "--cert-file", cluster.certificates[user]]

    file = cluster.folder / f"{user}.password"
    file.write_text(cluster.passwords[user] + "\n")
    return [*flags, "--user", user, "--password-file", file]


@contextmanager
def both(context: Context) -> Iterator[Both]:
    jvm = Java(context.values["java_command"], context.work / "java.log")
    context.java_port = jvm.port
    try:
        with secured(context, "SCRAM-SHA-512", brokers=3) as cluster:
            password = cluster.passwords["admin"].encode("unicode_escape").decode()
            user = f'username="admin" password="{password}"'
            properties = cluster.folder / "admin.properties"
            properties.write_text(
                f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\nssl.truststore.location={cluster.both}\n"
                f"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required {user};\n"
            )

            # From here on no command names the broker.
            lipno = Lipno(context, [])
            lipno("profile", "add", "shop", *login(cluster, "admin", cluster.brokers[1]))
            lipno("profile", "use", "shop")
            yield Both(context, cluster, lipno, properties)
    finally:
        jvm.stop()


def check_topic(admin: Both) -> None:
    described = admin.lipno.json("topic", "describe", "orders")
    text = admin.tool(TOPICS, "--describe", "--topic", "orders")
    theirs = re.findall(r"Partition: (\d+)\tLeader: (\d+)\tReplicas: (\S+)", text)
    assert [(str(p["partition"]), str(p["leader"]), ",".join(map(str, p["replicas"]))) for p in described["partitions"]] == theirs
    has(text, f"TopicId: {described['id']}", *(f"{config['name']}={config['value']}" for config in described["configs"]))

    assert [p["start"] for p in described["partitions"]] == admin.offsets("earliest")
    assert [p["end"] for p in described["partitions"]] == admin.offsets("latest")


def topics(admin: Both) -> None:
    lipno = admin.lipno
    lipno("topic", "create", "orders", "--partitions", "3", "--replicas", "2", "--set", "retention.ms=86400000")
    lipno("produce", "orders", "-K:", "-H", "from=till", "-z", "zstd", stdin=LINES)
    theirs = [(m.partition(), m.offset(), m.key(), m.value(), m.headers()) for m in consumed(admin.cluster.configs(), "orders")]
    ours = [
        (r["partition"], r["offset"], r["key"].encode(), r["value"].encode(), [("from", b"till")])
        for r in lipno.records("orders")
    ]
    assert len(ours) == 60 and sorted(ours) == sorted(theirs, key=lambda record: record[:2])

    lipno("topic", "add-partitions", "orders", "1")
    lipno("topic", "replicas", "orders", "3")
    lipno("topic", "config", "orders", "lake.columns=a long, *", "--unset", "retention.ms")
    has(lipno("topic", "trim", "orders", "--to", "-5", code=2), "--yes")
    assert admin.offsets("earliest") == [0] * 4
    lipno("topic", "trim", "orders", "--to", "-5", "--yes")
    assert admin.offsets("earliest") == [max(0, end - 5) for end in admin.offsets("latest")]
    check_topic(admin)
    assert [len(p["replicas"]) for p in lipno.json("topic", "describe", "orders")["partitions"]] == [3] * 4


def groups(admin: Both) -> None:
    lipno = admin.lipno

    def check_lag() -> int:
        described = lipno.json("group", "describe", "billing")
        table = [row for row in rows(admin.tool(GROUPS, "--describe", "--group", "billing")) if row[0] == "billing"]
        ours = [[p["topic"], *(str(p[name]) for name in ("partition", "offset", "end", "lag"))] for p in described["partitions"]]
        assert ours == sorted(row[1:6] for row in table)
        return int(described["lag"])

    everything = lipno("consume", "orders").splitlines()
    first = lipno("consume", "orders", "--group", "billing", "--count", "4").splitlines()
    assert check_lag() == len(everything) - 4
    assert sorted(first + lipno("consume", "orders", "--group", "billing").splitlines()) == sorted(everything)

    has(lipno("group", "reset", "billing", "--to", "start", code=2), "--yes")
    assert check_lag() == 0
    lipno("group", "reset", "billing", "--to", "1h", "--yes")
    assert check_lag() == len(everything)
    assert [group["name"] for group in lipno.json("group", "list")["groups"]] == admin.tool(GROUPS, "--list").split()

    lipno("group", "delete", "billing", "--yes")
    assert not admin.tool(GROUPS, "--list").split()


def access(admin: Both) -> None:
    lipno = admin.lipno
    alice = Lipno(admin.context, login(admin.cluster, "alice", admin.cluster.brokers[2]))
    for words in (["consume", "orders"], ["topic", "delete", "orders", "--yes"], ["user", "list"], ["import", "status"]):
        assert re.search("lack a right|not authorized", alice(*words, code=2)), words

    lipno("acl", "add", "--allow-principal", "User:alice", "--operation", "Write", "--topic", "orders")
    lipno("acl", "add", "--allow-principal", "User:alice", "--operation", "Describe", "--cluster")
    has(admin.tool(T + "AclCommand", "--list", "--topic", "orders"), "principal=User:alice, host=*, operation=WRITE")
    wait_for("alice's right", lambda: alice.json("topic", "list")["topics"])
    alice("produce", "orders", stdin="hers\n")
    has(alice("user", "add", "mallory", "--random", code=2), "Alter on the cluster")

    assert lipno.json("user", "add", "bob", "--random")["password"]
    has(admin.tool(CONFIGS, "--describe", "--entity-type", "users", "--entity-name", "bob"), "SCRAM-SHA-512")


@pytest.mark.case("commands: agree with Kafka's tools on three brokers with logins")
@pytest.mark.release
@pytest.mark.needs("java", "openssl")
@pytest.mark.limit(240)
def test_beside_tools(context: Context) -> None:
    with both(context) as admin:
        topics(admin)
        groups(admin)
        access(admin)

        admin.lipno("broker", "config", "log.retention.ms=777000000")
        has(admin.tool(CONFIGS, "--describe", "--entity-type", "brokers", "--entity-default"), "log.retention.ms=777000000")
        assert admin.cluster.logins("ok") > 0

        # The owner of a data folder has no login at a listener, and goes through the HTTP port.
        second = admin.cluster.brokers[1]
        owner = Lipno(context, ["--http", url(second, ""), "--ca-file", admin.cluster.both, "--data-dir", second.data])
        owner("produce", "orders", "-K:", stdin=LINES)
        by_place = sorted((r["partition"], r["offset"], r["value"]) for r in owner.records("orders", "--group", "owner"))
        assert by_place == sorted((r["partition"], r["offset"], r["value"]) for r in admin.lipno.records("orders"))

        admin.lipno("topic", "delete", "orders", "--yes")
        wait_for("the topic to go", lambda: "orders" not in admin.tool(TOPICS, "--list").split())


@pytest.mark.case("commands: log in at a listener with {way}")
@pytest.mark.needs("openssl")
@pytest.mark.parametrize("way", [variant(way, full=True) for way in (MUTUAL, "PLAIN", "SCRAM-SHA-256")])
def test_logins(context: Context, way: str) -> None:
    # With a console that changes nothing, only the listener is left.
    with secured(context, way, "console.read.only=true", "listener.name.http.ssl.client.auth=requested") as cluster:
        lipno = Lipno(context, login(cluster, "admin", cluster.brokers[0]))
        lipno("produce", "notes", stdin="one\n")
        assert lipno("consume", "notes") == "one\n"


@pytest.mark.case("commands: bash completes them")
def test_completion(context: Context) -> None:
    script = Lipno(context, [])("completion", "bash")
    asking = 'COMP_WORDS=(lipno topic des); COMP_CWORD=2; _lipno lipno des topic; echo "${COMPREPLY[@]}"'
    done = subprocess.run(["bash"], input=f"{script}\n{asking}\n", capture_output=True, text=True, timeout=60)
    assert done.stdout == "describe\n", done
