"""A Protobuf schema is one schema as text and as a descriptor, and Google's compiler agrees with both conversions."""

import base64
import difflib
from pathlib import Path

import pytest
from google.api import http_pb2
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet

from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.registry import Api, protoc

OWN = {
    "three.proto": r"""
        syntax = "proto3";
        package shop.eu;
        import "google/protobuf/timestamp.proto";
        import "google/protobuf/wrappers.proto";
        option java_package = "a \"quoted\" \\ ž";
        option optimize_for = CODE_SIZE;
        message Order {
          reserved 2, 15 to 17, 1000 to max;
          reserved "old", "older";
          message Line { message Order { sint64 n = 1; } Order inner = 1; .shop.eu.Order outer = 2; }
          enum State { option allow_alias = true; NEW = 0; FRESH = 0; LOST = -1 [deprecated = true]; reserved 5 to 7; }
          fixed64 id = 1 [json_name = "ID"];
          message Late {}
          map<string, Line> lines = 3;
          optional string note = 4;
          oneof paid { string card = 5; google.protobuf.Int32Value cash = 6; }
          repeated int32 sizes = 7 [packed = false];
          google.protobuf.Timestamp sold_at = 8;
          map<int64, State> states_by_day = 9;
          optional State state = 10;
          bytes message = 11;
        }
        service Orders { rpc Watch(Order) returns (stream Order.Line) { option idempotency_level = NO_SIDE_EFFECTS; } }
    """,
    "two.proto": r"""
        syntax = "proto2";
        import public "three.proto";
        message Old {
          required int64 id = 1 [default = -9223372036854775808];
          optional string text = 2 [default = "a\n\"b\" ž"];
          optional bytes raw = 3 [default = "\000\377'"];
          optional double most = 4 [default = inf];
          optional float part = 5 [default = 0.25];
          optional shop.eu.Order.State state = 6 [default = LOST];
          repeated group Item = 7 { optional bool is_set = 1 [default = true]; }
          repeated uint32 packed = 8 [packed = true];
          extensions 100 to 199, 500 to max;
          extend Old { optional string inner = 101; }
        }
        extend Old { repeated Old outer = 100; }
    """,
    "options.proto": r"""
        syntax = "proto3";
        package shop;
        import "google/protobuf/descriptor.proto";
        message Rule { int32 most = 1; repeated string tags = 2; }
        extend google.protobuf.FieldOptions { Rule rule = 50001; bool is_secret = 50002; }
        extend google.protobuf.MessageOptions { string owner = 50001; }
        message User {
          option (owner) = "sales";
          string name = 1 [(rule) = { most: 3, tags: ["a", "b"] }, (is_secret) = true];
        }
    """,
}
# From the package googleapis-common-protos. Each comes after what it imports.
GOOGLES = [
    *(f"api/{name}" for name in ("http", "annotations", "launch_stage", "label", "metric", "distribution", "resource")),
    *("api/field_behavior", "api/client", "rpc/status", "rpc/error_details", "rpc/context/attribute_context"),
]


def compiled(folder: Path, texts: dict[str, str]) -> dict[str, FileDescriptorProto]:
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    protoc(folder, "--descriptor_set_out=all.bin", *texts)
    return {file.name: file for file in FileDescriptorSet.FromString((folder / "all.bin").read_bytes()).file}


def differences(what: str, found: FileDescriptorProto, wanted: FileDescriptorProto) -> list[str]:
    # A schema in a registry has no file name.
    found.name = wanted.name
    if found == wanted:
        return []
    lines = difflib.unified_diff(str(wanted).splitlines(), str(found).splitlines(), "protoc", "Lipno", lineterm="", n=2)
    return [f"{wanted.name}, {what}:\n" + "\n".join(list(lines)[:60])]


@pytest.mark.case("registry: Protobuf descriptors and texts convert both ways as protoc's")
def test_both_ways(context: Context) -> None:
    package = Path(http_pb2.__file__).parent.parent
    texts = OWN | {f"google/{name}.proto": (package / f"{name}.proto").read_text() for name in GOOGLES}
    wanted = compiled(context.work / "given", texts)
    printed, wrong = {}, []
    with Broker(context.binary, context.work / "broker") as broker:
        api = Api(broker)
        for name, text in texts.items():
            imports = [{"name": i, "subject": i.replace("/", "."), "version": 1} for i in wanted[name].dependency if i in texts]
            subject, more = name.replace("/", "."), {"schemaType": "PROTOBUF", "references": imports}
            schema_id = api.register(subject, base64.b64encode(wanted[name].SerializeToString()).decode(), **more)
            printed[name] = api.get(f"/schemas/ids/{schema_id}")["schema"]
            of_text = api.register(f"text.{subject}", text, **more)
            # Karapace #1060 ignored the format.
            for what, path in [("by id", f"/schemas/ids/{schema_id}"), ("of its text", f"/subjects/text.{subject}/versions/1")]:
                served = base64.b64decode(api.get(f"{path}?format=serialized")["schema"], validate=True)
                wrong += differences(what, FileDescriptorProto.FromString(served), wanted[name])
            if of_text != schema_id:
                wrong.append(f"{name} has the id {of_text} as text and {schema_id} as a descriptor")
        assert not broker.complaints(), broker.complaints()
    for name, again in compiled(context.work / "printed", printed).items():
        wrong += differences("printed and compiled", again, wanted[name])
    print(*wrong, sep="\n")
    assert not wrong, f"{len(wrong)} differences, the first: {wrong[0]}"
