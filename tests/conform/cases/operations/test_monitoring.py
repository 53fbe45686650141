"""examples/monitoring names only what a cluster exports, its alerts fire, and its panels get data."""

import contextlib
import json
import re
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.commands.program import Lipno
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.paths import ROOT
from cases.support.prometheus import prometheus
from cases.support.topics import create

FOLDER = ROOT / "examples/monitoring"
# Prometheus gives these to every series.
OF_THE_TARGET = {"job", "instance"}


def alerts() -> list[dict[str, Any]]:
    return [rule for group in yaml.safe_load((FOLDER / "alerts.yml").read_text())["groups"] for rule in group["rules"]]


def dashboard() -> dict[str, Any]:
    return json.loads((FOLDER / "dashboard.json").read_text())


def queries() -> list[tuple[str, str]]:
    """The query and the legend of each line of the dashboard."""
    return [(t["expr"], t.get("legendFormat", "")) for panel in dashboard()["panels"] for t in panel.get("targets", [])]


def labels_in(query: str, text: str) -> set[str]:
    """The labels that a query matches or groups by, and those that its legend or summary shows."""
    grouped = ",".join(re.findall(r"\b(?:by|on|without|ignoring) ?\(([^)]*)\)", query))
    matched = re.findall(r'(\w+)(?:=|!=|=~|!~)"', query)
    return {*re.findall(r"\w+", grouped), *matched, *re.findall(r"\{\{ ?(?:\$labels\.)?(\w+) ?\}\}", text)}


def exported(cluster: Cluster) -> dict[str, set[str]]:
    """The labels of each series that some broker has."""
    found = {"up": set()}
    for broker in cluster.brokers:
        page = urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=30).read().decode()
        for name, labels in re.findall(r"^(lipno_\w+)(\{.*\})? ", page, re.MULTILINE):
            found.setdefault(name, set()).update(re.findall(r'(\w+)="', labels))
    return found


def lacking(query: str, text: str, series: dict[str, set[str]]) -> set[str]:
    names = set(re.findall(r"\b(lipno_\w+|up)\b", query))
    assert names, query
    labels = OF_THE_TARGET.union(*(series.get(name, set()) for name in names))
    return (names - series.keys()) | (labels_in(query, text) - labels)


@contextlib.contextmanager
def used_cluster(context: Context) -> Iterator[Cluster]:
    """Three brokers with a listener for TLS, a topic with a table and a state table, a group, an import, and a mirror."""
    pem = context.work / "broker.pem"
    make = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365"]
    names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1"]
    pem.write_bytes(subprocess.run([*make, *names, "-keyout", "-"], check=True, capture_output=True).stdout)
    pem.chmod(0o600)
    tls = ["listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "ssl.keystore.type=PEM", f"ssl.keystore.location={pem}"]
    inbox = context.work.absolute() / "inbox"
    inbox.mkdir()
    settings = [*tls, "lake.commit.interval.ms=500", "offsets.topic.num.partitions=3", f"import.sources={inbox}"]
    with Broker(context.binary, context.work / "source") as source, contextlib.ExitStack() as running:
        cluster = Cluster(context.binary, context.work, settings)
        running.callback(cluster.kill)

        create(source.bootstrap, "copied")
        Lipno.at(context, cluster.brokers[0])("mirror", "add", "old", "--from", source.bootstrap)

        config = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        admin, producer = AdminClient(config), Producer(config)
        admin.create_topics([NewTopic("orders", 1, 3, config={"lake.latest": "true"})])["orders"].result(30)
        producer.produce("orders", b'{"n": 1}')
        assert producer.flush(30) == 0
        offsets = ConsumerGroupTopicPartitions("readers", [TopicPartition("orders", 0, 0)])
        admin.alter_consumer_group_offsets([offsets])["readers"].result(30)
        del admin, producer
        add = ["import", "add", "inbox", "--from", str(inbox), "--topic", "orders", "--http", cluster.brokers[0].http]
        done = subprocess.run([context.binary, *add], capture_output=True, text=True, timeout=100)
        assert done.returncode == 0, done.stdout + done.stderr
        yield cluster


@pytest.mark.case("monitoring: a cluster exports every metric and label of the alerts and the dashboard")
@pytest.mark.needs("openssl")
def test_names_exist(context: Context) -> None:
    named = [*queries(), *((a["expr"], a["annotations"]["summary"]) for a in alerts())]
    named += [(v["query"], "") for v in dashboard()["templating"]["list"] if v["type"] == "query"]
    wrong = lacking('sum by (a) (lipno_x{b="1"}) / lipno_y', "{{c}} {{ $labels.d }} {{e}}", {"lipno_x": {"e"}})
    assert wrong == {"a", "b", "c", "d", "lipno_y"}, wrong
    with used_cluster(context) as cluster:

        def missing() -> dict[str, set[str]]:
            series = exported(cluster)
            return {query: names for query, text in named if (names := lacking(query, text, series))}

        wait_for(missing, lambda: not missing())
    context.note(f"{len(named)} queries")


@pytest.mark.case("monitoring: each alert has its entry in the manual, and a test")
def test_entries_exist() -> None:
    tests = yaml.safe_load((FOLDER / "alerts_test.yml").read_text())["tests"]
    fired = {t["alertname"] for test in tests for t in test["alert_rule_test"] if t.get("exp_alerts")}
    assert fired == {a["alert"] for a in alerts()}
    for alert in alerts():
        page, anchor = alert["annotations"]["runbook"].split("#")
        sections = re.split(r"^#+ ", (ROOT / page).read_text(), flags=re.MULTILINE)
        entries = [s for s in sections if s.partition("\n")[0].lower().replace(" ", "-") == anchor]
        assert entries and f"`{alert['alert']}`" in entries[0], f"{page}#{anchor} does not name {alert['alert']}"


@pytest.mark.case("monitoring: promtool takes the files, and each alert fires")
@pytest.mark.needs("promtool")
def test_alerts_fire() -> None:
    for command in (["check", "config", "prometheus.yml"], ["test", "rules", "alerts_test.yml"]):
        done = subprocess.run(["promtool", *command], cwd=FOLDER, capture_output=True, text=True, timeout=100)
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.case("monitoring: Prometheus has data for each panel and alerts once brokers are lost")
@pytest.mark.needs("openssl", "prometheus")
def test_panels_have_data(context: Context) -> None:
    with used_cluster(context) as cluster:
        job = {"job_name": "lipno", "static_configs": [{"targets": [b.http for b in cluster.brokers]}]}
        every = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        with prometheus(context, [job], {"global": every, "rule_files": [str(FOLDER / "alerts.yml")]}) as api:

            def is_shown(query: str, legend: str) -> bool:
                text = query.replace("$job", "lipno").replace("$__rate_interval", "1m")
                lines = api(f"query?query={urllib.parse.quote(text)}")["result"]
                return bool(lines) and all(labels_in("", legend) <= line["metric"].keys() for line in lines)

            def empty() -> list[str]:
                return [query for query, legend in queries() if not is_shown(query, legend)]

            def raised() -> set[str]:
                # How full this machine's disk is says nothing of the cluster.
                return {a["labels"]["alertname"] for a in api("alerts")["alerts"]} - {"LipnoDiskFillsUp", "LipnoDiskSlow"}

            wait_for(empty, lambda: not empty())
            wait_for(raised, lambda: not raised())
            cluster.brokers[2].kill()
            one_lost = {"LipnoBrokerDown", "LipnoBrokerMissing", "LipnoVoterMissing", "LipnoPartitionsUnderReplicated"}
            wait_for(raised, lambda: raised() == one_lost)
            cluster.brokers[1].kill()
            wait_for(raised, lambda: "LipnoQuorumLost" in raised())
