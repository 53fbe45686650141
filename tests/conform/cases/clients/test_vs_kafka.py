"""The same requests to Apache Kafka and to Lipno, wrong ones included: `tests/vs_kafka` compares the answers field by field.

Both brokers are fresh. A difference that docs/reference/deviations.md does not give a reason for fails, and so does a reason
without its difference.
"""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from cases.support.apache_kafka import IN_A_CLUSTER, answers, kafka
from cases.support.broker import COLD, Broker, wait_for
from cases.support.certificates import Authority
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.ports import free_port

pytestmark = pytest.mark.cold_reads


@pytest.mark.case("vs Kafka: answers are Apache Kafka's")
@pytest.mark.needs("java")
@pytest.mark.limit(240)
@pytest.mark.alone
def test_one_broker(context, broker):
    port = free_port()
    with kafka(context, port) as peer:
        wait_for("Kafka to answer", lambda: answers(port), 90)
        command = [str(Path(context.binary).parent / "vs_kafka"), f"127.0.0.1:{port}", broker.bootstrap]
        command += ["cold"] if COLD in os.environ else []
        done = subprocess.run(command, capture_output=True, text=True, timeout=200)
        peer.kill()
        judge(context, done.returncode, done.stdout.splitlines())


@pytest.mark.case("vs Kafka: users and ACLs are Apache Kafka's")
@pytest.mark.needs("java")
@pytest.mark.limit(900)
@pytest.mark.full
@pytest.mark.alone
def test_beside_secured(context: Context) -> None:
    authority = Authority(context.work / "ca")
    scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    both = {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": authority.issue("broker"),
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
        "listener.name.clients.scram-sha-256.connections.max.reauth.ms": 3600000,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        # Kafka's broker and controller reach each other without a login.
        "super.users": "User:ANONYMOUS;User:admin",
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
        "log.retention.ms": -1,
    }
    theirs = {f"listener.name.clients.scram-sha-{bits}.sasl.jaas.config": scram for bits in (256, 512)}
    theirs |= {f"{who}.append.linger.ms": "0" for who in ("controller.quorum", "group.coordinator")}
    theirs |= {f"share.coordinator.state.topic.{what}": "1" for what in ("num.partitions", "replication.factor", "min.isr")}
    ours = {
        "listeners": "PLAINTEXT://127.0.0.1:0,CLIENTS://127.0.0.1:0",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLIENTS:SASL_SSL",
        "lake.mode": "off",
    }
    with Broker(context.binary, context.work / "broker", [f"{k}={v}" for k, v in (both | ours).items()]) as broker:
        plain, clients = free_port(), free_port()
        with kafka(context, plain, secured=(clients, both | theirs)) as peer:
            wait_for("Kafka to answer", lambda: answers(plain), 240)
            command = [str(Path(context.binary).parent / "vs_kafka"), f"127.0.0.1:{plain},127.0.0.1:{clients}", broker.bootstrap]
            done = subprocess.run([*command, "secured", authority.certificate], capture_output=True, text=True, timeout=600)
            peer.kill()
    judge(context, done.returncode, (done.stdout + done.stderr).splitlines())


def judge(context, code, shown):
    assert code == 0, "\n".join(line[:600] for line in shown if not line.startswith("|"))
    context.note(next(line for line in shown if "exchanges," in line))


@pytest.mark.case("vs Kafka: three brokers answer as three of Apache Kafka do")
@pytest.mark.needs("java")
@pytest.mark.limit(300)
@pytest.mark.full
@pytest.mark.alone
def test_beside_three(context):
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(context.binary, context.work, [f"{k}={v}" for k, v in IN_A_CLUSTER.items()]))
        ports, voters = [free_port() for _ in range(3)], [free_port() for _ in range(3)]
        peers = []
        for node, port in enumerate(ports, 1):
            peers.append(kafka(context, port, node=node, voters=voters))
            stack.callback(peers[-1].kill)
        wait_for("Kafka to answer", lambda: all(answers(p) for p in ports), 120)
        command = [str(Path(context.binary).parent / "vs_kafka"), ",".join(f"127.0.0.1:{p}" for p in ports), cluster.bootstrap]
        shown = []
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as asking:
            for line in asking.stdout:
                shown.append(line.rstrip())
                if line.startswith("do "):
                    _, action, whom = line.split()
                    for side in (peers, cluster.brokers):
                        getattr(side[int(whom) - 1], action)()
                    print("done", file=asking.stdin, flush=True)
        judge(context, asking.returncode, shown)
