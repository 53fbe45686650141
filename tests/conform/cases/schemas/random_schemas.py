"""Random Avro and Protobuf schemas, with values and the rows that they must give."""

import datetime
import decimal
import io
import itertools
import random
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import fastavro
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from cases.support import engines
from cases.support.broker import Broker
from cases.support.schemas import Json, avro, expect

ROWS = 30
UTC = datetime.UTC
TEXTS = ("", "a", "žluťoučký 🐎", "'\"\\\n", "12", "2026-01-01", "null")
Random = random.Random


@dataclass
class Sample:
    kind: str
    schema: Any
    payloads: list[bytes]
    # What the library reads, as a table has it.
    rows: list[Json]


def whole(r: Random, bits: int, is_signed: bool = True) -> int:
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if is_signed else (0, 2**bits - 1)
    return r.choice((low, high, 0, r.randint(low, high), r.randint(0, 200)))


def instant(r: Random, unit_us: int = 1) -> datetime.datetime:
    return datetime.datetime(1970, 1, 1, tzinfo=UTC) + datetime.timedelta(
        microseconds=r.randint(-(10**15), 10**16) // unit_us * unit_us
    )


def amount(r: Random, precision: int, scale: int) -> decimal.Decimal:
    return decimal.Decimal(f"{r.randint(1 - 10**precision, 10**precision - 1)}e-{scale}")


@dataclass
class Avro:
    """A type, a maker of its values, and what a table has for a value that fastavro has read."""

    schema: Any
    make: Callable[[], Any]
    shown: Callable[[Any], Any] = lambda value: value


def avro_leaf(r: Random, name: str) -> Avro:
    def logical(base: str, kind: str, **more: int) -> Json:
        return {"type": base, "logicalType": kind, **more}

    precision = r.randint(1, 28)
    scale = r.randint(0, precision)
    return r.choice(
        [
            Avro("boolean", lambda: r.random() < 0.5),
            Avro("int", lambda: whole(r, 32)),
            Avro("long", lambda: whole(r, 64)),
            Avro("float", lambda: r.uniform(-1e9, 1e9)),
            Avro("double", lambda: r.choice((r.uniform(-1, 1), float("inf"), 1e308))),
            Avro("string", lambda: r.choice(TEXTS)),
            Avro("bytes", lambda: r.randbytes(r.randint(0, 5))),
            Avro({"type": "fixed", "name": name, "size": 3}, lambda: r.randbytes(3)),
            Avro({"type": "enum", "name": name, "symbols": ["A", "b", "C"]}, lambda: r.choice("AbC")),
            Avro(logical("int", "date"), lambda: instant(r).date()),
            Avro(logical("long", "timestamp-millis"), lambda: instant(r, 1000)),
            Avro(logical("long", "timestamp-micros"), lambda: instant(r)),
            Avro(logical("long", "local-timestamp-micros"), lambda: instant(r).replace(tzinfo=None)),
            Avro(logical("int", "time-millis"), lambda: instant(r, 10**6).time(), str),
            Avro(logical("string", "uuid"), lambda: uuid.UUID(int=r.getrandbits(128)), str),
            Avro(logical("bytes", "decimal", precision=precision, scale=scale), lambda: amount(r, precision, scale)),
        ]
    )


def avro_record(r: Random, names: Iterator[str], depth: int, most: int = 4) -> Avro:
    fields = {f"f{n}": avro_type(r, names, depth) for n in range(r.randint(1, most))}
    return Avro(
        {"type": "record", "name": next(names), "fields": [{"name": name, "type": t.schema} for name, t in fields.items()]},
        lambda: {name: t.make() for name, t in fields.items()},
        lambda value: {name: t.shown(value[name]) for name, t in fields.items()},
    )


def avro_type(r: Random, names: Iterator[str], depth: int, may_be_union: bool = True) -> Avro:
    kinds = ["leaf"] * 4 + ["record", "array", "map"] * (depth > 0) + ["null", "null", "union"] * may_be_union
    kind = r.choice(kinds)
    if kind == "leaf":
        return avro_leaf(r, next(names))
    if kind == "record":
        return avro_record(r, names, depth - 1)
    if kind == "union":
        return Avro(
            ["long", "null", "string"],
            lambda: r.choice((None, whole(r, 64), r.choice(TEXTS))),
            lambda v: None if v is None else {"long": None, "string": None} | {"string" if isinstance(v, str) else "long": v},
        )
    t = avro_type(r, names, depth - 1, kind != "null")
    if kind == "null":
        both = r.sample(["null", t.schema], 2)
        return Avro(both, lambda: None if r.random() < 0.3 else t.make(), lambda v: None if v is None else t.shown(v))
    if kind == "array":
        schema = {"type": "array", "items": t.schema}
        return Avro(schema, lambda: [t.make() for _ in range(r.randint(0, 3))], lambda v: list(map(t.shown, v)))
    return Avro(
        {"type": "map", "values": t.schema},
        lambda: {key: t.make() for key in r.sample(TEXTS, r.randint(0, 3))},
        lambda v: sorted((key, t.shown(one)) for key, one in v.items()),
    )


def avro_sample(r: Random) -> Sample:
    t = avro_record(r, (f"N{n}" for n in itertools.count()), 3, 12)
    parsed = fastavro.parse_schema(t.schema)
    payloads = [avro(parsed, t.make()) for _ in range(ROWS)]
    return Sample("AVRO", t.schema, payloads, [t.shown(fastavro.schemaless_reader(io.BytesIO(p), parsed)) for p in payloads])


SCALARS: dict[str, Callable[[Random], Any]] = {
    **dict.fromkeys(("int32", "sint32", "sfixed32"), lambda r: whole(r, 32)),
    **dict.fromkeys(("int64", "sint64", "sfixed64"), lambda r: whole(r, 64)),
    **dict.fromkeys(("uint32", "fixed32"), lambda r: whole(r, 32, False)),
    **dict.fromkeys(("uint64", "fixed64"), lambda r: whole(r, 64, False)),
    **dict.fromkeys(("float", "double"), lambda r: r.uniform(-1e9, 1e9)),
    "bool": lambda r: r.random() < 0.5,
    "string": lambda r: r.choice(TEXTS),
    "bytes": lambda r: r.randbytes(r.randint(0, 5)),
    "Colour": lambda r: r.randrange(3),
}
Field = descriptor_pb2.FieldDescriptorProto
SCALAR_NAMES = {Field.Type.Value(f"TYPE_{name.upper()}"): name for name in SCALARS if name != "Colour"} | {
    Field.TYPE_ENUM: "Colour"
}


def proto_text(r: Random) -> str:
    """Each message has only later ones, so none is recursive."""
    lines = ['syntax = "proto3";', 'import "google/protobuf/timestamp.proto";', 'import "google/protobuf/wrappers.proto";']
    for m in range(4):
        kinds = [*SCALARS, "google.protobuf.Timestamp", "google.protobuf.Int64Value", *[f"M{n}" for n in range(m + 1, 4)] * 3]
        numbers = iter(r.sample(range(1, 3000), 40))
        lines.append(f"message M{m} {{")
        for n in range(r.randint(1, 4 if m else 12)):
            kind = r.choice(kinds)
            form = r.choice(["{}", "{}", "optional {}", "repeated {}", "map<string, {}>", "map<sint64, {}>", "oneof"])
            one_of = f"oneof o{n} {{ {kind} f{n} = {next(numbers)}; string g{n} = {next(numbers)}; }}"
            lines.append(one_of if form == "oneof" else f"{form.format(kind)} f{n} = {next(numbers)};")
        lines.append("}")
    return "\n".join([*lines, "enum Colour { RED = 0; GREEN = 1; BLUE = 2; }"])


def message_class(folder: Path, text: str, name: str) -> Any:
    (folder / "m.proto").write_text(text)
    command = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "--descriptor_set_out=m.set", "m.proto"]
    subprocess.run(command, cwd=folder, check=True, timeout=120)
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString((folder / "m.set").read_bytes()).file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


def is_map(field: Any) -> bool:
    return bool(field.message_type and field.message_type.GetOptions().map_entry)


def fill(r: Random, message: Any) -> None:
    message.SetInParent()
    if message.DESCRIPTOR.name == "Timestamp":
        message.FromDatetime(instant(r))
        return
    for f in message.DESCRIPTOR.fields:
        place = getattr(message, f.name)
        for _ in range(r.randint(0, 3) if f.is_repeated else r.random() < 0.8):
            if is_map(f):
                key, value = (SCALARS[SCALAR_NAMES[k.type]](r) if not k.message_type else None for k in f.message_type.fields)
                if value is None:
                    fill(r, place[key])
                else:
                    place[key] = value
            elif f.message_type:
                fill(r, place.add() if f.is_repeated else place)
            elif f.is_repeated:
                place.append(SCALARS[SCALAR_NAMES[f.type]](r))
            else:
                setattr(message, f.name, SCALARS[SCALAR_NAMES[f.type]](r))


def proto_value(f: Any, value: Any) -> Any:
    if f.enum_type:
        return f.enum_type.values_by_number[value].name
    if not f.message_type:
        return value
    if f.message_type.name == "Timestamp":
        return value.ToDatetime(UTC)
    return value.value if f.message_type.name == "Int64Value" else proto_row(value)


def proto_row(message: Any) -> Json:
    def one(f: Any) -> Any:
        value = getattr(message, f.name)
        if is_map(f):
            return sorted((str(key), proto_value(f.message_type.fields[1], value[key])) for key in value)
        if f.is_repeated:
            return [proto_value(f, element) for element in value]
        return None if f.has_presence and not message.HasField(f.name) else proto_value(f, value)

    return {f.name: one(f) for f in message.DESCRIPTOR.fields}


def proto_sample(r: Random, folder: Path) -> Sample:
    text = proto_text(r)
    new, payloads = message_class(folder, text, "M0"), []
    for _ in range(ROWS):
        fill(r, message := new())
        payloads.append(message.SerializeToString())
    # The zero says that the value is the file's first message.
    return Sample("PROTOBUF", text, [b"\0" + p for p in payloads], [proto_row(new.FromString(p)) for p in payloads])


def in_order(value: Any, empty: Any) -> Any:
    """Sorts the entries of maps, and puts `empty` in the place of each list or map without any."""
    if isinstance(value, dict):
        return {key: in_order(one, empty) for key, one in value.items()}
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        return sorted((key, in_order(one, empty)) for key, one in value)
    return [in_order(one, empty) for one in value] or empty if isinstance(value, list) else value


def compare(who: str, sample: Sample, table: Any) -> None:
    found = table.sort_by("kafka_offset").to_pylist()
    expect(len(found), ROWS)
    # PyIceberg reads a null list or map of structs as an empty one. DuckDB shows that the file has the null.
    empty = None if who == "PyIceberg" else []
    for row, wanted in zip(found, sample.rows, strict=True):
        assert row["kafka_error"] is None, (who, row["kafka_error"], sample.schema)
        for name, value in wanted.items():
            assert in_order(row[name], empty) == in_order(value, empty), (who, name, row[name], value, sample.schema)


def of_duckdb(broker: Broker, table: str) -> Any:
    d = engines.attached(broker.http)
    d.execute("SET TimeZone = 'UTC'")
    return d.execute(f"SELECT * FROM lake.{table}").to_arrow_table()
