"""The same requests to Apache Kafka and to Lipno, wrong ones included: `tests/vs_kafka` compares the answers field by field.

Both brokers are fresh. A difference that docs/reference/deviations.md does not give a reason for fails, and so does a reason
without its difference.
"""

import contextlib
import os
import subprocess
from pathlib import Path

from .broker import COLD, Broker, wait_for
from .case import Context, case
from .certificates import Authority
from .cluster import Cluster
from .ports import free_port
from .programs import Program

CLUSTER_ID = "BesideApacheKafka0000A"
# Leaders move only when the comparison says so.
IN_A_CLUSTER = {
    "auto.leader.rebalance.enable": "false",
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}


def answers(port):
    import socket

    try:
        with socket.create_connection(("127.0.0.1", port), timeout=2) as s:
            # ApiVersions, version 0.
            s.sendall(bytes.fromhex("0000000a00120000000000 01ffff".replace(" ", "")))
            return len(s.recv(8)) > 3
    except OSError:
        return False


def kafka(context, port, java="java_command", node=1, voters=(), secured=None, more=None):
    """A Kafka node, broker and controller in one, of the version that this command has. `voters`: the controllers' ports of
    nodes 1, 2 and so on, if there are several. `secured`: the port of a listener CLIENTS, and its settings. `more`: other
    settings."""
    folder = context.work / f"kafka-{node}"
    folder.mkdir()
    controller = voters[node - 1] if voters else free_port()
    settings = {
        "process.roles": "broker,controller",
        "node.id": node,
        "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{controller}",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "log.dirs": folder / "log",
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
        "group.initial.rebalance.delay.ms": 0,
        **(more or {}),
    }
    if voters:
        del settings["controller.quorum.bootstrap.servers"]
        settings["controller.quorum.voters"] = ",".join(f"{n}@127.0.0.1:{p}" for n, p in enumerate(voters, 1))
        settings.update(IN_A_CLUSTER)
    if secured:
        for key in ("listeners", "advertised.listeners"):
            settings[key] += f",CLIENTS://127.0.0.1:{secured[0]}"
        settings["listener.security.protocol.map"] += ",CLIENTS:SASL_SSL"
        settings.update(secured[1])
    properties = folder / "server.properties"
    properties.write_text("".join(f"{k}={v}\n" for k, v in settings.items()))
    command = [*context.values[java], "kafka.tools.StorageTool", "format", *([] if voters else ["--standalone"])]
    done = subprocess.run([*command, "-t", CLUSTER_ID, "-c", properties], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    return Program(context, "kafka.Kafka", properties, java=java)


@case("vs Kafka: answers are Apache Kafka's", needs=["java"], limit=240, alone=True)
def one_broker(context):
    port = free_port()
    with Broker(context.binary, context.work / "broker") as broker, kafka(context, port) as peer:
        wait_for("Kafka to answer", lambda: answers(port), 90)
        command = [str(Path(context.binary).parent / "vs_kafka"), f"127.0.0.1:{port}", broker.bootstrap]
        command += ["cold"] if COLD in os.environ else []
        done = subprocess.run(command, capture_output=True, text=True, timeout=200)
        peer.kill()
        judge(context, done.returncode, done.stdout.splitlines())


@case("vs Kafka: users and ACLs are Apache Kafka's", needs=["java"], limit=900, alone=True, full=True)
def beside_secured(context: Context) -> None:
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


@case("vs Kafka: three brokers answer as three of Apache Kafka do", needs=["java"], limit=300, alone=True, full=True)
def beside_three(context):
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
