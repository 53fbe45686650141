"""What the cases of the schema registry share: its API without a client library, Kafka's side of it, and other programs."""

import http.client
import json
import struct
import subprocess
import sys
from pathlib import Path
from typing import Any, Self

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.paths import CONFORM

TOPIC = "_schemas"


def record(name: str, **fields: Any) -> str:
    """An Avro record. A field is given as its type, or as a pair of type and default."""
    listed = [
        {"name": k, "type": v[0], "default": v[1]} if isinstance(v, tuple) else {"name": k, "type": v} for k, v in fields.items()
    ]
    return json.dumps({"type": "record", "name": name, "fields": listed}, separators=(",", ":"))


def framed(schema_id: int, payload: bytes) -> bytes:
    return struct.pack(">bi", 0, schema_id) + payload


class Api:
    """The registry at a broker without TLS. Nothing is tried twice, and no redirect is followed."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker

    def call(self, method: str, path: str, **body: Any) -> tuple[int, Any]:
        connection = http.client.HTTPConnection(self.broker.http, timeout=60)
        try:
            headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
            connection.request(method, path, json.dumps(body) if body else None, headers)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read())
        finally:
            connection.close()

    def ok(self, method: str, path: str, **body: Any) -> Any:
        status, answer = self.call(method, path, **body)
        assert status == 200, (method, path, body, status, answer)
        return answer

    def get(self, path: str) -> Any:
        return self.ok("GET", path)

    def register(self, subject: str, schema: str, **more: Any) -> int:
        return int(self.ok("POST", f"/subjects/{subject}/versions", schema=schema, **more)["id"])

    def refuses(self, code: int, method: str, path: str, **body: Any) -> str:
        """The message. A code of Confluent begins with its HTTP status."""
        status, answer = self.call(method, path, **body)
        assert status == int(str(code)[:3]) and answer["error_code"] == code, (method, path, body, code, status, answer)
        return str(answer["message"])


def produce(producer: Producer, topic: str, value: bytes | None, **more: Any) -> KafkaError | None:
    """Sends one record in a batch of its own, and gives the error if it is refused."""
    errors = []
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **more)
    assert producer.flush(60) == 0
    return errors[0]


def records(configs: dict[str, Any], topic: str, partition: int = 0) -> list[tuple[bytes | None, bytes | None]]:
    """The keys and values of a partition."""
    consumer = Consumer({**configs, "group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
    found = []
    while (message := consumer.poll(60)) is not None and not message.error():
        found.append((message.key(), message.value()))
    assert message is not None and message.error().code() == KafkaError._PARTITION_EOF, message and message.error()
    consumer.close()
    return found


def leader(bootstrap: str) -> int:
    """The id of the broker that leads the registry."""
    return int(Producer({"bootstrap.servers": bootstrap}).list_topics(TOPIC, 60).topics[TOPIC].partitions[0].leader)


def wait_for_replicas(cluster: Cluster) -> None:
    """Returns when every broker has the registry's topic, in sync."""
    client = Producer({"bootstrap.servers": cluster.bootstrap})

    def in_sync() -> list[int]:
        return [replica for p in client.list_topics(TOPIC, 60).topics[TOPIC].partitions.values() for replica in p.isrs]

    wait_for("three replicas", lambda: len(in_sync()) == 3)
    cluster.wait_whole()


def protoc(folder: Path, *arguments: str) -> None:
    """Google's compiler, which finds the files in `folder` and its own."""
    command = [sys.executable, "-m", "grpc_tools.protoc", "-I.", *arguments]
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, f"protoc in {folder}: {done.stderr}"


JVM = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:+DisplayVMOutputToStderr"]
JVM += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]


class Program:
    """One that answers each line of JSON with another, and must have nothing to complain of."""

    def __init__(self, context: Context, name: str, *command: str | Path) -> None:
        self.name, self.errors = name, context.work / f"{name}.txt"
        with self.errors.open("wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, encoding="utf-8")

    def __call__(self, request: dict[str, Any]) -> Any:
        print(json.dumps(request), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, f"{self.name} has ended: {self.errors.read_text()[-3000:]}"
        return json.loads(line)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind:
            self.process.kill()
        self.process.communicate(timeout=30)
        # A JVM repeats the options that it finds in its environment.
        said = [line for line in self.errors.read_text().splitlines() if not line.startswith("Picked up ")]
        assert kind or (self.process.returncode == 0 and not said), (self.name, self.process.returncode, said[:10])


def java(context: Context) -> Program:
    """`java/Registry.java`, run from its source."""
    options = [*JVM, "-cp", f"{context.values['registry_jars']}/*"]
    return Program(context, "java", "java", *options, CONFORM / "java/Registry.java")


def of_confluent(subject: str, version: int, schema_id: int, schema: str, **more: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
    return key, {"subject": subject, "version": version, "id": schema_id, "schema": schema, "deleted": False, **more}
