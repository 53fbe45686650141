"""Tables of values that the serializer of AWS Glue's schema registry has written, with moto as that registry."""

import base64
from typing import Any

import pytest

from cases.schemas.random_schemas import message_class
from cases.support import s3
from cases.support.context import Context
from cases.support.glue import Glue
from cases.support.lake_truth import one_broker
from cases.support.paths import CONFORM
from cases.support.registry import JVM, Program
from cases.support.schemas import expect, record, select, settled
from cases.support.topics import create, send

# The serializer numbers the messages by their full names, with the nested ones and the entries of maps.
PROTO = """syntax = "proto3"; package shop;
    message Zone { message Stop { sint32 n = 1; string name = 2; } string name = 1; int64 n = 2; }
    message Basket { map<string, int32> counts = 1; uint32 n = 2; string name = 3; }"""
ROW = {"n": 7, "name": "kůň"}


def requests(context: Context) -> dict[str, dict[str, Any]]:
    """By topic, what the serializer is asked to write."""
    described = {"type": "object", "properties": {"n": {"type": "integer"}, "name": {"type": "string"}}}
    found: dict[str, dict[str, Any]] = {
        "avro": {"format": "AVRO", "schema": record(n="int", name="string"), "value": ROW},
        "described": {"format": "JSON", "schema": described, "value": ROW},
    }
    for name in ("Zone", "Zone.Stop", "Basket"):
        message = message_class(context.work, PROTO, f"shop.{name}")
        schema, value = (
            base64.b64encode(raw).decode() for raw in (message.DESCRIPTOR.file.serialized_pb, message(**ROW).SerializeToString())
        )
        found[name.lower().replace(".", "_")] = {"format": "PROTOBUF", "schema": schema, "message": name, "value": value}
    return found


@pytest.mark.case("schemas: Glue's serializer fills tables of Avro and JSON Schema and Protobuf")
@pytest.mark.needs("java")
@pytest.mark.limit(240)
@pytest.mark.full
def test_serializer(context: Context, moto: s3.Moto) -> None:
    glue = Glue(moto.port)
    settings = [*s3.settings(moto.port, "lake"), "lake.schema.glue=true", f"lake.glue.endpoint={glue.front.url}"]
    source = CONFORM / "java/GlueSerializer.java"
    # The serializer's Guava uses `sun.misc.Unsafe`, of which Java warns.
    options = [*JVM, "--sun-misc-unsafe-memory-access=allow", "-cp", f"{context.values['glue_jars']}/*"]
    command = ["java", *options, str(source), f"http://127.0.0.1:{moto.port}"]
    try:
        with Program(context, "java", *command) as write, one_broker(context, *settings) as b:
            for topic, request in requests(context).items():
                create(b.bootstrap, topic)
                values = [write({**request, "topic": topic, "compression": codec}) for codec in ("NONE", "ZLIB")]
                send(b.bootstrap, topic, [base64.b64decode(value) for value in values])
                settled(b, topic)
                expect(select(b, topic, "n, name, kafka_error"), [(*ROW.values(), None)] * 2)
                b.lake_command("verify", topic)
        expect(glue.faults, [])
    finally:
        glue.stop()
