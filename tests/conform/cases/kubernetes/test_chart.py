"""The Helm chart. Kubernetes judges its manifests, and librdkafka and psycopg what runs."""

import contextlib
import json
import re
import secrets
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pytest
import requests
import yaml
from confluent_kafka import KafkaError, Message, Producer

from cases.commands.program import consumed
from cases.kubernetes.control_plane import NAMESPACE, ControlPlane
from cases.kubernetes.kubelet import NODE, Node, Pod
from cases.support import hosts, s3
from cases.support.broker import wait_for
from cases.support.certificates import P256, Authority
from cases.support.context import Context
from cases.support.feed import Feed
from cases.support.paths import ROOT

CHART = ROOT / "helm/lipno"
PASSWORDS = {name: f"the-password-of-{name}" for name in ("admin", "shop", "sql", "prometheus")}
# The operator's own definition is in no package, so this one takes any PodMonitor.
POD_MONITORS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: podmonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: PodMonitor, plural: podmonitors}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


def values_of_manual() -> dict[str, Any]:
    """All blocks of values on the manual's page, as one file."""
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/operate/kubernetes.md").read_text(), re.DOTALL)
    return yaml.safe_load("".join(blocks))


@dataclass
class Kubernetes:
    api: ControlPlane
    node: Node

    def helm(self, verb: str, release: str, values: dict[str, Any], code: int = 0) -> str:
        """Installs or upgrades, and waits for the pods."""
        words = [verb, release, str(CHART), "--values=-", "--wait", "--timeout=5m"]
        return self.api.run("helm", *words, stdin=json.dumps(values), code=code)

    def secret(self, name: str, entries: dict[str, str]) -> None:
        self.api.kubectl("create", "secret", "generic", name, *(f"--from-literal={key}={text}" for key, text in entries.items()))

    def broker(self, index: int, name: str = "lipno") -> Pod:
        return self.node.newest(f"{name}-{index}")

    def status(self, name: str = "lipno") -> dict[str, Any]:
        """Asks from outside, so that it does not matter whether the cluster is healthy."""
        pod = self.broker(0, name)
        done = subprocess.run(pod.command(["lipno", "cluster", "status", "--json"]), env=pod.variables, capture_output=True)
        return {"is_healthy": False, "brokers": [], **json.loads(done.stdout)}

    def wait_for_brokers(self, count: int, name: str = "lipno") -> None:
        def is_whole() -> bool:
            status = self.status(name)
            return status["is_healthy"] and len(status["brokers"]) == count

        wait_for(lambda: f"{count} healthy brokers: {self.status(name)}", is_whole, 120)


@contextlib.contextmanager
def kubernetes(context: Context) -> Iterator[Kubernetes]:
    hosts.ip("link set lo up\n")
    programs = Path(context.values["helm"]).parent

    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder, ControlPlane(programs, context.work / "control") as api:
        with Node(api, Path(context.values["sql_broker"]), Path(folder)) as node:
            try:
                yield Kubernetes(api, node)
            finally:
                for pod in list(node.pods.values()):
                    with contextlib.suppress(FileNotFoundError):
                        (context.work / f"{pod.folder.name}.log").write_text(pod.log())


class Orders:
    """A producer with its defaults, and what it was told."""

    def __init__(self, configs: dict[str, Any]) -> None:
        self.configs = {**configs, "log_level": 0}
        self.producer = Producer(self.configs)
        self.acknowledged: set[int] = set()
        self.failures: list[KafkaError] = []
        self.feed = Feed(self.send, each=5, pause=0.05)

    def send(self, numbers: range) -> None:
        for number in numbers:
            self.producer.produce("orders", json.dumps({"n": number}), key=str(number), on_delivery=self.note)
        self.producer.poll(0)

    def note(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.failures.append(error)
        else:
            self.acknowledged.add(int(message.key()))

    def wait_for_more(self) -> None:
        before = len(self.acknowledged)
        wait_for("more acknowledged records", lambda: len(self.acknowledged) > before + 20)

    def stop(self) -> None:
        self.wait_for_more()
        sent = self.feed.stop()
        assert self.producer.flush(120) == 0
        assert not self.failures, self.failures[:3]
        assert len(self.acknowledged) == sent

    def check(self, configs: dict[str, Any]) -> None:
        lost = self.acknowledged - {int(message.key()) for message in consumed(configs, "orders")}
        assert not lost, f"{len(lost)} acknowledged records are lost"


def render(context: Context, values: dict[str, Any]) -> subprocess.CompletedProcess[str]:
    command = [context.values["helm"], "template", "lipno", CHART, "--values=-"]
    return subprocess.run(command, input=json.dumps(values), env={"HOME": str(context.work)}, capture_output=True, text=True)


@pytest.mark.case("kubernetes: two renders are equal, and values that would lose data are refused")
@pytest.mark.needs("helm")
def test_values(context: Context) -> None:
    first, second = (render(context, values_of_manual()) for _ in range(2))
    assert first.returncode == 0, first.stderr
    assert first.stdout == second.stdout

    version = subprocess.run([context.binary, "--version"], capture_output=True, text=True, check=True).stdout.split()[1]
    assert f'"lipno:{version}"' in render(context, {}).stdout
    assert "604800000" in render(context, {"configs": {"log.retention.ms": 604800000}}).stdout

    bucket = {"lake": {"url": "s3://bucket"}}
    refusals: list[tuple[dict[str, Any], str]] = [
        ({"replicas": 2}, "survive no failure"),
        ({"replicas": 3}, "set lake.url"),
        ({"replicas": 3, **bucket}, "kubectl create secret"),
        ({"replica": 3}, "replica"),
        ({"replicas": None}, "replicas"),
        ({"configs": {"log.flush.interval.messages": 2**63 - 1}}, "put it in quotes"),
        ({"configs": {"cluster.rebalance": False}}, 'cluster.rebalance: "off"'),
        (
            {"cluster": {"secret": "s"}, "apply": {"file": {"topics": {"t": {"configs": {"lake.mode": False}}}}}},
            'lake.mode: "off"',
        ),
        ({"restore": {"confirm": True}}, "needs restore.enabled"),
        ({"lake": {"url": "/lake"}}, "url"),
        ({"login": {"users": ["ann"]}}, "needs login.secret"),
        ({"configs": {"log.dirs": "/tmp"}}, "which the chart sets"),
        ({"outside": {"host": "kafka.example.com"}}, "open to all"),
        ({"sql": {"replicas": 1}}, "needs tls.secret"),
        ({"restore": {"enabled": True}, **bucket}, "cluster.secret"),
    ]
    for values, cure in refusals:
        refused = render(context, values)
        assert refused.returncode == 1 and cure in refused.stderr, (values, refused.stderr)


@pytest.mark.case("kubernetes: a list or map of the values that is left bare counts as empty")
@pytest.mark.needs("helm")
def test_bare_values(context: Context) -> None:
    def emptied(values: dict[str, Any]) -> dict[str, Any]:
        bare = {key: None for key, value in values.items() if value in ({}, [])}
        return bare | {key: emptied(value) for key, value in values.items() if value and isinstance(value, dict)}

    values: dict[str, Any] = values_of_manual() | {"enabled": True}
    for key, bare in emptied(yaml.safe_load((CHART / "values.yaml").read_text())).items():
        values[key] = None if bare is None else values.get(key, {}) | bare

    for is_restoring in (False, True):
        values["restore"]["enabled"] = is_restoring
        rendered = render(context, values)
        assert rendered.returncode == 0, rendered.stderr


def add_node(api: ControlPlane, name: str, cores: int) -> None:
    room = {"cpu": str(cores), "memory": f"{cores * 4}Gi", "pods": "110"}
    node = {"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}, "status": {"allocatable": room}}
    assert api.request("POST", "/api/v1/nodes", node).ok
    api.kubectl("taint", "node", name, "node.kubernetes.io/not-ready-")


@pytest.mark.case("kubernetes: the scheduler gives each broker a node, also without zones")
@pytest.mark.needs("helm", hosts.NEEDS)
@pytest.mark.full
def test_placement(context: Context) -> None:
    values = {"replicas": 3, "lake": {"url": "s3://bucket"}, "cluster": {"secret": "lipno-cluster"}}
    other = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "postgres"}}}
    own_terms = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": other}]}
    values["affinity"] = {"podAntiAffinity": own_terms}
    (brokers,) = (found for found in yaml.safe_load_all(render(context, values).stdout) if found["kind"] == "StatefulSet")
    # Nothing here makes volumes, and a pod without its own is not placed.
    del brokers["spec"]["volumeClaimTemplates"]
    pod = brokers["spec"]["template"]["spec"]
    pod["volumes"].append({"name": "data", "emptyDir": {}})
    pod["serviceAccountName"] = "default"

    hosts.enter()
    hosts.ip("link set lo up\n")
    with ControlPlane(Path(context.values["helm"]).parent, context.work / "control") as api:
        for name, cores in {"large": 64, "small": 2, "tiny": 1}.items():
            add_node(api, name, cores)
        api.start("kube-scheduler", f"--kubeconfig={api.config}", "--secure-port=0", "--leader-elect=false")
        api.kubectl("create", "--filename=-", stdin=json.dumps(brokers))

        def nodes() -> list[str]:
            return sorted(filter(None, (pod["spec"].get("nodeName") for pod in api.all("pods"))))

        wait_for("three placed pods", lambda: len(nodes()) == 3, 120)
        assert nodes() == ["large", "small", "tiny"]


@pytest.mark.case("kubernetes: one broker by default, through an upgrade and a larger volume")
@pytest.mark.needs("helm", hosts.NEEDS)
@pytest.mark.limit(400)
def test_one_broker(context: Context) -> None:
    hosts.enter()
    with kubernetes(context) as k:
        for example in (ROOT / "examples/kubernetes").iterdir():
            k.api.kubectl("apply", "--dry-run=server", "--warnings-as-errors", "--filename", example)

        k.helm("install", "lipno", {})
        plain = {"bootstrap.servers": f"lipno.{NAMESPACE}.svc:9092"}
        orders = Orders(plain)
        orders.wait_for_more()

        assert "the tables are in the broker's volume" in k.helm("upgrade", "lipno", {"lake": {"claim": "other"}}, code=1)

        before = k.broker(0)
        k.api.kubectl("delete", "statefulset", "lipno", "--cascade=orphan")
        k.helm("upgrade", "lipno", {"storage": {"size": "30Gi"}, "configs": {"log.retention.ms": 604800000}})
        assert k.broker(0) is not before
        k.api.run("helm", "test", "lipno")

        orders.stop()
        orders.check(plain)
        counted = k.broker(0).execute("sql", "SELECT count(DISTINCT kafka_key) FROM orders")
        assert str(len(orders.acknowledged)) in counted, counted


def make_secrets(k: Kubernetes, context: Context) -> Path:
    """Those that the manual's values name. Returns the certificate that clients trust."""
    authority = Authority(context.work / "authority")
    services = [name.format(release) for release in ("lipno", "lipno-new") for name in ("{}", "*.{}-brokers", "{}-sql")]
    names = ["*.example.com", *(f"{service}.{NAMESPACE}.svc" for service in services)]
    extension = "subjectAltName=" + ",".join(f"DNS:{name}" for name in names)
    key, certificate = authority.make("lipno", P256, [extension], "-CA", authority.certificate, "-CAkey", authority.key)

    files = {"tls.key": key, "tls.crt": certificate, "ca.crt": authority.certificate}
    k.secret("lipno-tls", {name: file.read_text() for name, file in files.items()})
    k.secret("lipno-cluster", {"secret": secrets.token_hex(32)})
    k.secret("lipno-users", PASSWORDS)
    k.secret("lipno-lake", {name.upper(): text for name, text in s3.READER.items()})
    return authority.certificate


def as_shop(authority: Path, bootstrap: str) -> dict[str, Any]:
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop", "sasl.password": PASSWORDS["shop"]}
    return {"bootstrap.servers": bootstrap, "security.protocol": "SASL_SSL", "ssl.ca.location": str(authority), **login}


def orders_in_sql(authority: Path, name: str) -> int:
    login = {"user": "shop", "password": PASSWORDS["shop"], "sslmode": "verify-full", "sslrootcert": str(authority)}
    with psycopg.connect(host=f"{name}-sql.{NAMESPACE}.svc", port=5433, dbname="lipno", **login) as connection:
        return connection.execute("SELECT count(DISTINCT kafka_key) FROM orders").fetchone()[0]


def check_metrics(k: Kubernetes, authority: Path) -> None:
    """Asks as the PodMonitor says."""
    (endpoint,) = json.loads(k.api.kubectl("get", "podmonitor", "lipno", "--output=json"))["spec"]["podMetricsEndpoints"]
    user, password = (
        k.api.kubectl("get", "secret", entry["name"], "--template={{base64decode .data." + entry["key"] + "}}")
        for entry in (endpoint["basicAuth"]["username"], endpoint["basicAuth"]["password"])
    )

    with requests.Session() as session:
        session.trust_env = False
        url = f"{endpoint['scheme']}://{endpoint['tlsConfig']['serverName']}:8181{endpoint['path']}"
        assert session.get(url, verify=str(authority)).status_code == 401
        assert "lipno_" in session.get(url, verify=str(authority), auth=(user, password)).text


def evict_each(k: Kubernetes, orders: Orders) -> None:
    """As drains do: each asks again until the budget allows it."""
    for index in range(3):
        pod = k.broker(index)
        wait_for("the eviction", lambda: k.api.evict(pod.name) == 201, 120)
        assert k.api.evict(f"lipno-{(index + 1) % 3}") == 429
        orders.wait_for_more()
    wait_for("the last successor", lambda: k.broker(2) is not pod and k.broker(2).is_ready, 120)


def grow_and_shrink(k: Kubernetes, values: dict[str, Any]) -> None:
    first = k.broker(0)
    k.helm("upgrade", "lipno", values | {"replicas": 4})
    first.execute("cluster", "rebalance")
    assert k.status()["brokers"][3]["replicas"] > 0

    fourth = k.broker(3)
    assert "size-check" in k.helm("upgrade", "lipno", values, code=1)
    assert "lipno cluster decommission 3" in k.node.newest("lipno-size-check").log()
    assert not fourth.is_deleted.is_set()

    first.execute("cluster", "decommission", "3")
    wait_for("the idle broker", lambda: "serves nothing" in fourth.log())
    assert fourth.restarts == 0
    fourth.process.kill()
    wait_for("the idle broker after a restart", lambda: fourth.log().count("serves nothing") == 2)
    assert fourth.probe("livenessProbe") and not fourth.probe("readinessProbe")

    k.helm("upgrade", "lipno", values)
    k.api.kubectl("delete", "persistentvolumeclaim", "data-lipno-3")
    k.wait_for_brokers(3)
    assert k.broker(0) is first, "scaling has restarted a broker"


def restore(k: Kubernetes, values: dict[str, Any]) -> None:
    """Into the release lipno-new."""

    def run(verb: str, is_confirmed: bool) -> str:
        restoring = values | {"restore": {"enabled": True, "confirm": is_confirmed}}
        k.api.run("helm", verb, "lipno-new", CHART, "--values=-", stdin=json.dumps(restoring))
        job = ["job", "--selector=app.kubernetes.io/component=restore"]
        k.api.kubectl("wait", "--for=condition=complete", "--timeout=2m", *job)
        return k.node.newest("lipno-new-restore").log()

    assert "Nothing was changed" in run("install", False)
    assert "the restore is not complete" in k.helm("upgrade", "lipno-new", values, code=1)
    assert "The folder is now the only broker" in run("upgrade", True)
    k.helm("upgrade", "lipno-new", values)
    k.wait_for_brokers(3, "lipno-new")


@pytest.mark.case("kubernetes: the manual's three brokers lose nothing in upgrades, drains, scaling and a restore")
@pytest.mark.needs("helm", "minio", "openssl", hosts.NEEDS)
@pytest.mark.full
@pytest.mark.limit(1200, full=1200)
def test_three_brokers(context: Context) -> None:
    hosts.enter()
    with kubernetes(context) as k, s3.minio(context) as store:
        k.api.kubectl("apply", "--filename=-", stdin=POD_MONITORS)
        authority = make_secrets(k, context)
        bucket = s3.Proxy(store.port, host=NODE)
        values = values_of_manual()
        values["lake"]["url"] = f"s3://{s3.BUCKET}/lipno"
        values["configs"] |= {"lake.s3.endpoint": f"http://{NODE}:{bucket.port}", "lake.commit.interval.ms": 2000}

        k.helm("install", "lipno", values)
        outside = as_shop(authority, "kafka-0.example.com:9094,kafka-1.example.com:9094")
        orders = Orders(outside)
        orders.wait_for_more()
        check_metrics(k, authority)

        before = [k.broker(index) for index in range(3)]
        values["configs"]["message.max.bytes"] = 2000000
        k.helm("upgrade", "lipno", values)
        assert all(pod.is_deleted.is_set() for pod in before)
        assert "The cluster matches the file" in k.node.newest("lipno-apply").log()

        without_login = {key: values[key] for key in ("replicas", "cluster", "lake")}
        assert "would deny every client" in k.helm("upgrade", "lipno", without_login, code=1)

        evict_each(k, orders)
        grow_and_shrink(k, values)

        # Helm does not take a running broker's claim over. Tools that only render the chart are stopped by the hook's command.
        assert "data-lipno-0" in k.helm("upgrade", "lipno", values | {"restore": {"enabled": True, "confirm": True}}, code=1)
        assert "Restore into a new release" in k.broker(0).execute("cluster", "check-size", "0", code=1)

        orders.stop()
        orders.check(outside)
        assert orders_in_sql(authority, "lipno") == len(orders.acknowledged)
        k.api.run("helm", "test", "lipno")
        assert [pod.name for pod in k.node.pods.values() if pod.restarts] == ["lipno-3"]

        # A restore has what the tables had at the last save.
        wait_for("a complete table", lambda: str(len(orders.acknowledged)) in saved_orders(k))
        k.api.run("helm", "uninstall", "lipno", "--wait")
        wait_for("the end of the pods", lambda: all(pod["status"]["phase"] != "Running" for pod in k.api.all("pods")))

        restore(k, values)
        orders.check(as_shop(authority, f"lipno-new.{NAMESPACE}.svc:9092"))
        assert orders_in_sql(authority, "lipno-new") == len(orders.acknowledged)
        context.note(f"{len(orders.acknowledged)} records")


def saved_orders(k: Kubernetes) -> str:
    return k.broker(0).execute("sql", 'SELECT count(DISTINCT kafka_key) FROM "orders@lake"')


@pytest.mark.case("kubernetes: one broker on a shared volume grows to three")
@pytest.mark.needs("helm", hosts.NEEDS)
@pytest.mark.full
@pytest.mark.limit(600, full=600)
def test_growth(context: Context) -> None:
    hosts.enter()
    with kubernetes(context) as k:
        spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "lake"}, "spec": spec}
        k.api.kubectl("apply", "--filename=-", stdin=json.dumps(claim))
        k.secret("lipno-cluster", {"secret": secrets.token_hex(32)})

        values: dict[str, Any] = {"lake": {"claim": "lake"}}
        k.helm("install", "lipno", values)
        plain = {"bootstrap.servers": f"lipno.{NAMESPACE}.svc:9092"}
        orders = Orders(plain)
        orders.wait_for_more()

        values["cluster"] = {"secret": "lipno-cluster"}
        k.helm("upgrade", "lipno", values)
        k.helm("upgrade", "lipno", values | {"replicas": 3})
        k.wait_for_brokers(3)
        assert all(broker["replicas"] for broker in k.status()["brokers"])

        orders.stop()
        orders.check(plain)
