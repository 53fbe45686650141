"""The clusters that mirrors follow: three versions of Apache Kafka, one with three brokers, and Lipno."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from cases.mirrors.mirroring import QUICK, Proxy
from cases.support.apache_kafka import answers, kafka
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.ports import free_port
from cases.support.programs import Program

NEWEST = "newest_java_command"
JAVA = {"4.4": NEWEST, "3.9": "old_java_command", "2.8": "oldest_java_command"}
SMALL = {
    "log.cleaner.backoff.ms": 200,
    "log.cleaner.dedupe.buffer.size": 4 << 20,
    "log.retention.ms": -1,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
}


def allow_slow_start(context: Context) -> None:
    context.allow_warning("Failed to acquire .* PID", "a new Kafka has no coordinator and no producer ids at first")


@contextlib.contextmanager
def serving(server: Program, port: int) -> Iterator[str]:
    with server:
        try:
            server.wait_for("Kafka to answer", lambda: answers(port), 120)
            yield f"127.0.0.1:{port}"
        finally:
            server.kill()


@contextlib.contextmanager
def with_zookeeper(context: Context, port: int, more: dict[str, Any]) -> Iterator[str]:
    """Kafka 2.8, whose own Raft has no transactions yet."""
    java = JAVA["2.8"]
    keeper_port = free_port()
    keeper_settings = {
        "dataDir": context.work / "zookeeper",
        "clientPortAddress": "127.0.0.1",
        "clientPort": keeper_port,
        "admin.enableServer": "false",
    }
    settings = {
        "zookeeper.connect": f"127.0.0.1:{keeper_port}",
        "zookeeper.connection.timeout.ms": 60_000,
        "log.dirs": context.work / "kafka",
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
        **more,
    }

    def started(name: str, values: dict[str, Any]) -> Program:
        file = context.work / f"{name}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in values.items()))
        return Program(context, name, file, java=java)

    with started("org.apache.zookeeper.server.ZooKeeperServerMain", keeper_settings) as keeper:
        with serving(started("kafka.Kafka", settings), port) as address:
            yield address
        keeper.kill()


def kafka_behind(context: Context, proxy: Proxy, version: str = "4.4") -> contextlib.AbstractContextManager[str]:
    """The address of an Apache Kafka that compacts at once."""
    allow_slow_start(context)
    port = free_port()
    if version == "2.8":
        return with_zookeeper(context, port, proxy.listeners(port) | SMALL)

    controller = f"127.0.0.1:{free_port()}"
    settings = proxy.listeners(port, f",CONTROLLER://{controller}") | {"controller.quorum.bootstrap.servers": controller}
    return serving(kafka(context, port, JAVA[version], more=settings | SMALL), port)


def lipno_behind(context: Context, proxy: Proxy, *more: str) -> Broker:
    port = free_port()
    settings = [f"{key}={value}" for key, value in proxy.listeners(port).items()]
    broker = Broker(context.binary, context.work / "source", [*settings, *QUICK, *more, "lake.mode=off"])
    broker.address = f"127.0.0.1:{port}"
    return broker


@dataclass
class KafkaCluster:
    bootstrap: str
    brokers: list[Program]

    def wait_whole(self) -> None:
        """Asks each broker itself, because the others list a killed one as in sync until its session ends."""

        def is_whole_at(address: str) -> bool:
            admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
            try:
                cluster = admin.list_topics(timeout=5)
            except KafkaException:
                return False
            partitions = [partition for topic in cluster.topics.values() for partition in topic.partitions.values()]
            return len(cluster.brokers) == 3 and all(len(partition.isrs) == 3 for partition in partitions)

        wait_for("three brokers of Kafka in sync", lambda: all(map(is_whole_at, self.bootstrap.split(","))), 180)


@contextlib.contextmanager
def three_kafkas(context: Context) -> Iterator[KafkaCluster]:
    allow_slow_start(context)
    ports = [free_port() for _ in range(3)]
    voters = [free_port() for _ in ports]
    settings = SMALL | {
        "offsets.topic.replication.factor": 3,
        "transaction.state.log.replication.factor": 3,
        "transaction.state.log.min.isr": 2,
        "min.insync.replicas": 2,
        "broker.heartbeat.interval.ms": 500,
        "broker.session.timeout.ms": 3000,
    }

    with contextlib.ExitStack() as running:
        brokers = [kafka(context, port, NEWEST, node, voters, more=settings) for node, port in enumerate(ports, 1)]
        for broker in brokers:
            running.enter_context(broker)
            running.callback(broker.kill)

        cluster = KafkaCluster(",".join(f"127.0.0.1:{port}" for port in ports), brokers)
        cluster.wait_whole()
        yield cluster
