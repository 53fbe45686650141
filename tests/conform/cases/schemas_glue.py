"""Tables of values that the serializer of AWS Glue's schema registry has written, with moto as that registry."""

import base64
from pathlib import Path
from typing import Any

from . import s3
from .case import Context, case
from .glue import Glue
from .lake_engines import create, send
from .lake_truth import one_broker
from .registry import JVM, Program
from .schemas import expect, record, select, settled
from .schemas_random import message_class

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


@case("schemas: Glue's serializer fills tables of Avro and JSON Schema and Protobuf", needs=["java"], full=True, limit=240)
def serializer(context: Context) -> None:
    moto = s3.Moto()
    glue = Glue(moto.port)
    settings = [*s3.settings(moto.port, "lake"), "lake.schema.glue=true", f"lake.glue.endpoint={glue.front.url}"]
    source = Path(__file__).parent.parent / "java/GlueSerializer.java"
    command = ["java", *JVM, "-cp", f"{context.values['glue_jars']}/*", str(source), f"http://127.0.0.1:{moto.port}"]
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
        moto.stop()
