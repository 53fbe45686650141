"""Avro's compatibility, beside the verdicts of Confluent's own classes.

The newer schema of a pair is the older one with a few random changes, because two unrelated schemas are hardly ever compatible.
`REGISTRY_SEED` repeats a run.
"""

import copy
import json
import os
import random
from collections import Counter
from typing import Any

import pytest

from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.registry import Api, java

DEFAULTS = {"null": None, "boolean": True, "int": 1, "long": 2, "float": 0.5, "double": 1.5, "string": "a", "bytes": "b"}
LOGICAL: list[dict[str, Any]] = [
    {"type": "int", "logicalType": "date"},
    {"type": "long", "logicalType": "timestamp-millis"},
    {"type": "long", "logicalType": "timestamp-micros"},
    {"type": "string", "logicalType": "uuid"},
    {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
    {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 3},
]
NAMED = ("record", "enum", "fixed")


def kind_of(schema: Any) -> str:
    return "union" if isinstance(schema, list) else schema if isinstance(schema, str) else schema["type"]


def default_of(schema: Any) -> Any:
    match kind_of(schema):
        case "union":
            return default_of(schema[0])
        case "record":
            return {field["name"]: default_of(field["type"]) for field in schema["fields"]}
        case "enum":
            return schema["symbols"][0]
        case "fixed":
            return "x" * schema["size"]
        case "array":
            return []
        case "map":
            return {}
        case kind:
            return DEFAULTS[kind]


def union(branches: list[Any]) -> list[Any]:
    """Without what Avro forbids: a union in a union, and two branches of one type."""
    flat = [one for branch in branches for one in (branch if isinstance(branch, list) else [branch])]
    return list({one["name"] if kind_of(one) in NAMED else kind_of(one): one for one in flat}.values())


def spelled(schema: Any, defined: dict[int, str]) -> Any:
    """The JSON of a schema. Its second mention of a named type is that name, and defaults get values of their field's type."""
    kind = kind_of(schema)
    if kind in NAMED and id(schema) in defined:
        return defined[id(schema)]
    if kind in NAMED:
        defined[id(schema)] = f"{schema['namespace']}.{schema['name']}"
    match kind:
        case "union":
            return [spelled(branch, defined) for branch in schema]
        case "record":
            fields = [{**f, "type": spelled(f["type"], defined)} for f in schema["fields"]]
            for field, given in zip(fields, schema["fields"], strict=True):
                if "default" in field:
                    field["default"] = default_of(given["type"])
            return {**schema, "fields": fields}
        case "array" | "map":
            inner = "items" if kind == "array" else "values"
            return {**schema, inner: spelled(schema[inner], defined)}
    return schema


class Maker:
    """Makes one pair. A named type that is used twice, or within itself, is one object."""

    def __init__(self, r: random.Random) -> None:
        self.r, self.names = r, 0
        self.finished: list[Any] = []

    def name(self, prefix: str) -> str:
        self.names += 1
        return f"{prefix}{self.names}"

    def field(self, depth: int) -> dict[str, Any]:
        return {"name": self.name("f"), "type": self.schema(depth)} | ({"default": None} if self.r.random() < 0.5 else {})

    def schema(self, depth: int, kind: str = "") -> Any:
        r = self.r
        leaves = ["plain"] * 4 + ["logical", "enum", "fixed"]
        kind = kind or r.choice(leaves + ["record", "record", "union", "union", "array", "map", "again"] * (depth > 0))
        made: dict[str, Any] = {"type": kind, "name": self.name("T"), "namespace": r.choice(["shop", "shop.eu"])}
        match kind:
            case "logical":
                return r.choice(LOGICAL)
            case "union":
                return union([self.schema(depth - 1) for _ in range(r.randint(1, 3))])
            case "array" | "map":
                return {"type": kind, "items" if kind == "array" else "values": self.schema(depth - 1)}
            case "again" if self.finished:
                return r.choice(self.finished)
            case "enum":
                made["symbols"] = r.sample("ABCDE", r.randint(1, 4))
            case "fixed":
                made["size"] = r.randint(1, 2)
            case "record":
                made["fields"] = [self.field(depth - 1) for _ in range(r.randint(0, 4))]
                if r.random() < 0.15:
                    made["fields"].append({"name": self.name("next"), "type": {"type": "array", "items": made}})
            case _:
                return r.choice(list(DEFAULTS))
        self.finished.append(made)
        return made

    def rename(self, named: dict[str, Any], prefix: str) -> None:
        if self.r.random() < 0.6:
            named["aliases"] = [named["name"]]
        named["name"] = self.name(prefix)

    def change_record(self, schema: dict[str, Any]) -> None:
        r, fields = self.r, schema["fields"]
        field = r.choice(fields) if fields else None
        match r.choice(["add", "remove", "rename", "default", "shuffle", *["type"] * 6]) if field else "add":
            case "add":
                fields.insert(r.randint(0, len(fields)), self.field(1))
            case "remove":
                schema["fields"] = [f for f in fields if f is not field]
            case "rename":
                self.rename(field, "f")
            case "default" if "default" in field:
                del field["default"]
            case "default":
                field["default"] = None
            case "shuffle":
                r.shuffle(fields)
            case _:
                field["type"] = self.changed(field["type"])

    def changed(self, schema: Any) -> Any:
        r, kind, chance = self.r, kind_of(schema), self.r.random()
        if chance < 0.05:
            return self.schema(1)
        if chance < 0.15:
            return union(r.sample([schema, self.schema(0)], 2))
        if kind in NAMED and chance < 0.25:
            self.rename(schema, "T")
        elif kind in NAMED and chance < 0.3:
            schema["namespace"] = "other"
        elif kind == "record":
            self.change_record(schema)
        elif kind == "enum":
            schema["symbols"] = r.sample("ABCDE", r.randint(1, 5))
            schema |= {"default": schema["symbols"][0]} if "default" in schema or r.random() < 0.4 else {}
        elif kind == "fixed":
            schema["size"] = r.randint(1, 2)
        elif kind in ("array", "map"):
            inner = "items" if kind == "array" else "values"
            return {**schema, inner: self.changed(schema[inner])}
        elif kind == "union":
            first, *rest = r.sample(schema, len(schema))
            return r.choice([first, rest or [first]]) if chance < 0.7 else union([self.changed(first), *rest])
        else:
            numbers, texts = ["int", "long", "float", "double"], ["string", "bytes"]
            kin = numbers if kind in numbers else texts if kind in texts else list(DEFAULTS)
            return r.choice([*kin, *(one for one in LOGICAL if one["type"] == kind)])
        return schema

    def pair(self) -> tuple[str, str]:
        old = self.schema(3, "record" if self.r.random() < 0.85 else "")
        new, self.finished = copy.deepcopy(old), []
        for _ in range(self.r.randint(1, 3)):
            new = self.changed(new)
            # A later change that used a finished type could put a record into itself, where no default would end.
            self.finished = []
        return json.dumps(spelled(old, {})), json.dumps(spelled(new, {}))


@pytest.mark.case("registry: verdicts on random pairs of Avro schemas are those of Confluent's client")
@pytest.mark.needs("java")
@pytest.mark.limit(120, full=900)
def test_verdicts(context: Context) -> None:
    seed = int(os.environ.get("REGISTRY_SEED") or context.seed(random.randrange(2**32)))
    context.note(f"seed {seed}")
    r, count = random.Random(seed), 5_000 if context.full else 300
    pairs, wrong = [Maker(r).pair() for _ in range(count)], []
    with java(context) as confluent, Broker(context.binary, context.work / "broker") as broker:
        api = Api(broker)
        for n, (old, _) in enumerate(pairs):
            api.register(f"s{n}", old)
        judged = [confluent({"do": "judge", "old": old, "new": new}) for old, new in pairs]
        for level, ways in [("BACKWARD", ["BACKWARD"]), ("FORWARD", ["FORWARD"]), ("FULL", ["BACKWARD", "FORWARD"])]:
            api.ok("PUT", "/config", compatibility=level)
            for n, (old, new) in enumerate(pairs):
                problems = [problem for way in ways for problem in judged[n][way]]
                # The last level is asked by a registration, which gives the subject another latest version.
                if level == "FULL":
                    status, ours = api.call("POST", f"/subjects/s{n}/versions", schema=new)
                    agrees = status == (409 if problems else 200)
                else:
                    ours = api.ok("POST", f"/compatibility/subjects/s{n}/versions/latest?verbose=true", schema=new)
                    agrees = ours["is_compatible"] != bool(problems)
                if not agrees:
                    wrong.append(f"{level}: old {old} new {new}: Lipno says {ours}, Confluent {problems}")
        assert not broker.complaints(), broker.complaints()
    print(*wrong, sep="\n")
    assert not wrong, f"seed {seed}: {len(wrong)} verdicts differ, the shortest: {min(wrong, key=len)}"
    seen = Counter((not problems["BACKWARD"], not problems["FORWARD"]) for problems in judged)
    assert len(seen) == 4 and min(seen.values()) > count / 30, f"seed {seed}: the pairs are too much alike: {seen}"
    context.note(f"{count} pairs, {seen[True, True]} compatible both ways and {seen[False, False]} in neither")
