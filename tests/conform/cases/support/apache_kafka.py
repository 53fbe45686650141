"""An Apache Kafka of one's own."""

import contextlib
import subprocess
from collections.abc import Iterator
from typing import Any, NamedTuple

from cases.support.context import Context
from cases.support.ports import free_port
from cases.support.programs import Program

CLUSTER_ID = "BesideApacheKafka0000A"
# Leaders move only when the comparison says so.
IN_A_CLUSTER = {
    "auto.leader.rebalance.enable": "false",
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}


class MeasuredPeer(NamedTuple):
    address: str
    pid: int


def answers(port):
    import socket

    try:
        with socket.create_connection(("127.0.0.1", port), timeout=2) as s:
            # ApiVersions, version 0.
            s.sendall(bytes.fromhex("0000000a00120000000000 01ffff".replace(" ", "")))
            return len(s.recv(8)) > 3
    except OSError:
        return False


@contextlib.contextmanager
def measured_kafka(context: Context, *options: str, **arguments: Any) -> Iterator[MeasuredPeer]:
    """The newest Kafka, with all of the JVM's compilers. The suite's other JVMs have only the first, which would be unfair."""
    java, *words = context.values["newest_java_command"]
    context.values["warm_java_command"] = [java, *options, *(word for word in words if "TieredStopAtLevel" not in word)]

    port = free_port()
    with kafka(context, port, "warm_java_command", **arguments) as peer:
        peer.wait_for("Kafka to answer", lambda: answers(port), 120)
        yield MeasuredPeer(f"127.0.0.1:{port}", peer.process.pid)
        peer.kill()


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
