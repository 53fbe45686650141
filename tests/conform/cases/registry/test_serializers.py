"""The serializers of four languages, unmodified, on three brokers with TLS, logins and ACLs.

Each is a function or a program (`java/Registry.java`, `drivers/go/registry`, `drivers/node/registry.js`) that answers requests
in JSON. All requests have `url`, `ca`, `user`, `password`, `topic` and `format`, and each gets a new client, so no cache answers.

- `"do": "write"` with `schema` and `value` registers the schema and gives `bytes`, in base64.
- `"do": "read"` with `bytes` gives `value`.

If the registry refuses, the answer is `refused` with the HTTP status. The bytes pass through a topic in between.
"""

import base64
import importlib
import json
import sys
from collections.abc import Callable
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format

from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.registry import Program, java, produce, protoc, record, records
from cases.support.secured import Secured, ask, secured, url

Serializer = Callable[[dict[str, Any]], Any]
PROTOS = {
    "place.proto": 'syntax = "proto3"; package shop; message Place { string city = 1; }',
    "order.proto": """syntax = "proto3"; package shop; import "place.proto";
        message Unused { bool is_first = 1; }
        message Order { int32 id = 1; string item = 2; double price = 3; repeated string tags = 4; Place sender = 5; }""",
}
# Who writes which format, and who reads it.
WRITERS = {"AVRO": ["python", "java", "go", "node"], "JSON": ["python", "node"], "PROTOBUF": ["python"]}
READERS = {"AVRO": ["python", "java", "go", "node"], "JSON": ["python", "node"], "PROTOBUF": ["python", "node"]}


def schema_of(writer: str, kind: str) -> str:
    """Each writer's has another name, so that each gets a new id."""
    if kind == "JSON":
        types = {"id": "integer", "item": "string", "price": "number", "tags": "array", "sender": "object"}
        return json.dumps({"title": writer, "type": "object", "properties": {k: {"type": v} for k, v in types.items()}})
    tags, sender = {"type": "array", "items": "string"}, json.loads(record("Place", city="string"))
    return record(f"shop.{writer}.Order", id="long", item="string", price="double", tags=tags, sender=sender)


def value_of(writer: str) -> dict[str, Any]:
    return {"id": -70_000, "item": f"kůň of {writer}", "price": 12.5, "tags": ["a", ""], "sender": {"city": "Brno"}}


def python(r: dict[str, Any]) -> Any:
    configs = {"url": r["url"], "ssl.ca.location": r["ca"], "basic.auth.user.info": f"{r['user']}:{r['password']}"}
    where, order = SerializationContext(r["topic"], MessageField.VALUE), importlib.import_module("order_pb2").Order
    with SchemaRegistryClient(configs) as client:
        try:
            match r["do"], r["format"]:
                case "write", "AVRO":
                    written = AvroSerializer(client, r["schema"])(r["value"], where)
                case "write", "JSON":
                    written = JSONSerializer(r["schema"], client)(r["value"], where)
                case "write", _:
                    written = ProtobufSerializer(order, client)(order(**r["value"]), where)
                case _, "AVRO":
                    return {"value": AvroDeserializer(client)(base64.b64decode(r["bytes"]), where)}
                case _, "JSON":
                    return {"value": JSONDeserializer(None, schema_registry_client=client)(base64.b64decode(r["bytes"]), where)}
                case _:
                    message = ProtobufDeserializer(order, schema_registry_client=client)(base64.b64decode(r["bytes"]), where)
                    return {"value": json_format.MessageToDict(message)}
        except SchemaRegistryError as refusal:
            return {"refused": refusal.http_status_code}
    return {"bytes": base64.b64encode(written).decode()}


def request(s: Secured, broker: int, topic: str, kind: str, user: str = "alice", **more: Any) -> dict[str, Any]:
    login = {"url": url(s.brokers[broker % 3], ""), "ca": str(s.both), "user": user, "password": s.passwords[user]}
    return {**login, "topic": topic, "format": kind, **more}


def admit(s: Secured, topics: list[str]) -> None:
    """Returns when every broker knows that alice may read and write the topics, and may describe the topic `listed`."""
    rights = [(operation, "TOPIC", topic) for topic in topics for operation in ("READ", "WRITE")]
    # An import is a subject with the file's name.
    s.allow(*rights, ("WRITE", "TOPIC", "place.proto"), ("READ", "GROUP", "reader"))
    s.allow(("DESCRIBE", "TOPIC", "listed"))
    places = [url(broker, "/subjects/listed-value/versions") for broker in s.brokers]
    wait_for("alice's rights", lambda: all(ask(at, s.both, "alice", s.passwords["alice"])[0] == 404 for at in places))


def exchange(s: Secured, serializers: dict[str, Serializer]) -> None:
    pairs = [(writer, kind, f"{writer}-{kind.lower()}") for kind, writers in WRITERS.items() for writer in writers]
    s.create(*(topic for *_, topic in pairs))
    admit(s, [topic for *_, topic in pairs])
    producer, ids = Producer(s.configs()), set()
    for n, (writer, kind, topic) in enumerate(pairs):
        write: dict[str, Any] = {"do": "write", "schema": schema_of(writer, kind), "value": value_of(writer)}
        written = serializers[writer](request(s, n, topic, kind, **write))
        assert "bytes" in written, (writer, kind, written)
        assert produce(producer, topic, base64.b64decode(written["bytes"]), partition=0) is None
        ((_, stored),) = records(s.configs(), topic)
        ids.add(stored[:5])
        for turn, reader in enumerate(READERS[kind]):
            read = request(s, n + 1 + turn % 2, topic, kind, do="read", bytes=base64.b64encode(stored).decode())
            found = serializers[reader](read)
            assert found == {"value": value_of(writer)}, (writer, kind, reader, found)
        # Another program with the same schema gets the same id, however its library spells the schema.
        for other in WRITERS[kind]:
            again = serializers[other](request(s, n + 2, topic, kind, **write))
            assert base64.b64decode(again.get("bytes", ""))[:5] == stored[:5], (writer, kind, other, again, written)
    assert len(ids) == len(pairs), ids


def refusals(s: Secured, serializers: dict[str, Serializer]) -> None:
    write: dict[str, Any] = {"do": "write", "schema": schema_of("payroll", "AVRO"), "value": value_of("payroll")}
    hidden = python(request(s, 0, "salaries", "AVRO", "admin", **write))["bytes"]
    for n, (name, serializer) in enumerate(serializers.items()):
        answers = [
            serializer(request(s, n, "salaries", "AVRO", **write)),
            serializer(request(s, n, "listed", "AVRO", **write)),
            # Naming a topic of her own does not show her the schema of another.
            serializer(request(s, n, f"{name}-avro", "AVRO", do="read", bytes=hidden)),
            serializer(request(s, n, f"{name}-avro", "AVRO", **write, password="wrong")),
        ]
        assert answers == [{"refused": status} for status in (403, 403, 403, 401)], (name, answers)
    hers, all_ = (
        set(json.loads(ask(url(s.brokers[1], "/subjects"), s.both, user, s.passwords[user])[1])) for user in ("alice", "admin")
    )
    assert all_ - hers == {"salaries-value"} and "place.proto" in hers and "listed-value" not in all_, (hers, all_)


@pytest.mark.case("registry: serializers of Python and Java and Go and Node read each other on three brokers with TLS")
@pytest.mark.needs("openssl", "java", "go", "node")
@pytest.mark.limit(300)
def test_languages(context: Context) -> None:
    for name, text in PROTOS.items():
        (context.work / name).write_text(text)
    protoc(context.work, "--python_out=.", *PROTOS)
    sys.path.append(str(context.work))
    with (
        java(context) as of_java,
        Program(context, "go", f"{context.values['go']}/registry") as of_go,
        Program(context, "node", "node", f"{context.values['node']}/registry.js") as of_node,
        secured(context, "SCRAM-SHA-256", brokers=3) as s,
    ):
        serializers: dict[str, Serializer] = {"python": python, "java": of_java, "go": of_go, "node": of_node}
        exchange(s, serializers)
        refusals(s, serializers)
