"""The registry's API and `lipno schema`. The expected answers are written by hand from Confluent's documents."""

import json
import subprocess
from typing import Any

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.registry import TOPIC, Api, framed, of_confluent, produce, record, records, wait_for_replicas

FIRST = record("Order", id="long")
SECOND = record("Order", id="long", note=("string", ""))
# It can read the second, but not the first.
THIRD = record("Order", id="long", note="string")
BREAKING = record("Order", id="boolean")


def spellings(api: Api) -> None:
    assert api.get("/subjects") == [] and sorted(api.get("/schemas/types")) == ["AVRO", "JSON", "PROTOBUF"]
    # Karapace #411 and #916: a primitive comes back in its short form, and newer clients send more members.
    text = api.register("text", '{"type": "string"}', schemaType=None, references=None, schemaTagsToAdd=[], unheardOf={"a": 1})
    assert api.get(f"/schemas/ids/{text}")["schema"] == '"string"' and api.register("text", '"string"') == text
    first = api.register("orders-value", json.dumps(json.loads(FIRST), indent=2))
    assert api.register("orders-value", FIRST) == api.register("a%2Fb%20%C5%BE", FIRST) == first != text
    assert api.get(f"/schemas/ids/{first}/subjects") == ["a/b ž", "orders-value"]
    found = api.ok("POST", "/subjects/orders-value", schema=FIRST)
    assert (found["subject"], found["version"], found["id"], found["schema"]) == ("orders-value", 1, first, FIRST), found
    assert api.get(f"/schemas/guids/{found['guid']}")["schema"] == FIRST
    assert api.get("/subjects/orders-value/versions/latest/schema") == json.loads(FIRST)
    one, other = ('{"type":"object","title":"a"}', '{"title":"a","type":"object"}')
    ids = [api.ok("POST", "/subjects/json/versions?normalize=true", schema=s, schemaType="JSON")["id"] for s in (one, other)]
    assert ids[0] == ids[1]
    api.refuses(40403, "POST", "/subjects/orders-value", schema=SECOND)
    api.refuses(40401, "GET", "/subjects/none/versions")
    api.refuses(40402, "GET", "/subjects/orders-value/versions/2")
    api.refuses(42202, "GET", "/subjects/orders-value/versions/0")
    api.refuses(40403, "GET", "/schemas/ids/999")
    for kind in ("AVRO", "JSON", "PROTOBUF"):
        api.refuses(42201, "POST", "/subjects/broken/versions", schema="{", schemaType=kind)


def levels(api: Api) -> None:
    assert api.get("/config")["compatibilityLevel"] == "BACKWARD"
    api.refuses(40408, "GET", "/config/levels")
    api.refuses(42203, "PUT", "/config/levels", compatibility="SIDEWAYS")
    for schema in (FIRST, SECOND):
        api.register("levels", schema)
    # The first of these can read no version, but both can read it. The second needs a field that only the latest has.
    candidates = [record("Order", id="int", note=("string", "")), THIRD, record("Order", id="long", more=("int", 0)), BREAKING]
    for level, wanted in [
        ("NONE", [True, True, True, True]),
        ("BACKWARD", [False, True, True, False]),
        ("BACKWARD_TRANSITIVE", [False, False, True, False]),
        ("FORWARD", [True, True, True, False]),
        ("FORWARD_TRANSITIVE", [True, True, True, False]),
        ("FULL", [False, True, True, False]),
        ("FULL_TRANSITIVE", [False, False, True, False]),
    ]:
        assert api.ok("PUT", "/config/levels", compatibility=level) == {"compatibility": level}
        said = [api.ok("POST", "/compatibility/subjects/levels/versions", schema=s)["is_compatible"] for s in candidates]
        assert said == wanted, (level, said)
    assert "note" in api.refuses(409, "POST", "/subjects/levels/versions", schema=THIRD)
    api.ok("DELETE", "/config/levels")
    assert api.get("/config/levels?defaultToGlobal=true")["compatibilityLevel"] == "BACKWARD"
    api.register("levels", THIRD)


def references(api: Api) -> None:
    parts = [
        ("AVRO", "Place", record("Place", city="string"), record("Parcel", to="Place")),
        ("JSON", "place.json", '{"type":"string"}', '{"type":"object","properties":{"to":{"$ref":"place.json"}}}'),
        ("PROTOBUF", "place.proto", "message Place {}", 'import "place.proto"; message Parcel { optional Place to = 1; }'),
    ]
    for kind, name, inner, outer in parts:
        place, parcel = f"/subjects/place-{kind}", f"/subjects/parcel-{kind}"
        refers = [{"name": name, "subject": f"place-{kind}", "version": 1}]
        api.refuses(42201, "POST", f"{parcel}/versions", schema=outer, schemaType=kind, references=refers)
        api.register(f"place-{kind}", inner, schemaType=kind)
        whole = api.register(f"parcel-{kind}", outer, schemaType=kind, references=refers)
        assert api.get(f"/schemas/ids/{whole}")["references"] == refers
        assert api.get(f"{place}/versions/1/referencedby") == [whole]
        for path in (place, f"{place}/versions/1"):
            api.refuses(42206, "DELETE", path)
        for path in (parcel, f"{parcel}?permanent=true", place, f"{place}?permanent=true"):
            assert api.ok("DELETE", path) == [1]


def deletions(api: Api) -> int:
    """Gives the highest id so far, which no schema has any more."""
    at, schemas = "/subjects/gone", [record("Gone", **{f"f{n}": ("int", 0)}) for n in range(3)]
    ids = [api.register("gone", schema) for schema in schemas]
    api.refuses(40407, "DELETE", f"{at}/versions/2?permanent=true")
    assert api.ok("DELETE", f"{at}/versions/2") == 2
    api.refuses(40406, "DELETE", f"{at}/versions/2")
    api.refuses(40402, "GET", f"{at}/versions/2")
    assert (api.get(f"{at}/versions"), api.get(f"{at}/versions?deleted=true")) == ([1, 3], [1, 2, 3])
    # Records that were written with it must stay readable.
    assert api.get(f"/schemas/ids/{ids[1]}")["schema"] == schemas[1]
    assert api.register("gone", schemas[1]) == ids[1] and api.get(f"{at}/versions") == [1, 3, 4]
    api.refuses(40405, "DELETE", f"{at}?permanent=true")
    assert api.ok("DELETE", at) == [1, 3, 4]
    api.refuses(40404, "DELETE", at)
    assert "gone" not in api.get("/subjects") and "gone" in api.get("/subjects?deleted=true")
    assert api.ok("DELETE", f"{at}?permanent=true") == [1, 2, 3, 4]
    api.refuses(40401, "GET", f"{at}/versions?deleted=true")
    for schema_id in ids:
        api.refuses(40403, "GET", f"/schemas/ids/{schema_id}")
    return max(ids)


def modes(api: Api) -> None:
    assert api.get("/mode") == {"mode": "READWRITE"}
    api.refuses(42204, "PUT", "/mode", mode="ASLEEP")
    api.ok("PUT", "/mode", mode="READONLY")
    api.refuses(42205, "POST", "/subjects/orders-value/versions", schema=SECOND)
    api.refuses(42205, "DELETE", "/subjects/orders-value")
    # A serializer registers its schema at every start, which must go on working.
    api.register("orders-value", FIRST)
    api.refuses(42205, "PUT", "/mode", mode="IMPORT")
    api.ok("PUT", "/mode", mode="READWRITE")
    moved, at = record("Moved", n="int"), "/subjects/moved/versions"
    api.refuses(42205, "POST", at, schema=moved, id=5_000, version=7)
    api.ok("PUT", "/mode/moved", mode="IMPORT")
    assert api.register("moved", moved, id=5_000, version=7) == 5_000
    # An import checks no compatibility, but an id stays with its schema.
    assert api.register("moved", BREAKING, id=4_000, version=8) == 4_000
    api.refuses(42205, "POST", at, schema=record("Other"), id=5_000, version=9)
    api.ok("DELETE", "/mode/moved")
    assert api.get(at) == [7, 8] and api.register("after", record("After")) > 5_000


@pytest.mark.case("registry: subjects and references and deletions and modes answer as Confluent documents them")
def test_answers(broker: Broker) -> None:
    api = Api(broker)
    spellings(api)
    levels(api)
    references(api)
    highest = deletions(api)
    before = api.get("/schemas?deleted=true")
    broker.kill()
    broker.start()
    assert api.get("/schemas?deleted=true") == before
    assert api.register("next", record("Next")) > highest
    modes(api)
    assert not broker.complaints(), broker.complaints()


def command(broker: Broker, *words: str, code: int = 0) -> str:
    """What `lipno schema` prints, or with another code than 0 what it complains of."""
    line = [broker.binary, "schema", *words, "--http", broker.http]
    done = subprocess.run(line, cwd=broker.folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
    assert done.returncode == code, f"{' '.join(words)}: exit {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done.stderr if code else done.stdout


@pytest.mark.case("registry: lipno schema adds and lists and shows and compares")
def test_commands(broker: Broker) -> None:
    files = {
        "1.avsc": FIRST,
        "2.avsc": SECOND,
        "3.avsc": BREAKING,
        "place.proto": 'syntax = "proto3"; message Place { string city = 1; }',
        "parcel.proto": 'syntax = "proto3"; import "place.proto"; message Parcel { Place to = 1; }',
        "event.json": '{"type": "object"}',
    }
    for name, text in files.items():
        (broker.folder / name).write_text(text)
    assert command(broker, "list") == "no subjects\n"
    for n in (1, 2, 2):
        assert f"version {n}, with the id {n}" in command(broker, "add", f"{n}.avsc", "--subject", "eu/orders")
    assert "incompatible" in command(broker, "add", "3.avsc", "--subject", "eu/orders", code=2)
    assert "place.proto" in command(broker, "add", "parcel.proto", code=2)
    assert "absent.avsc" in command(broker, "add", "absent.avsc", code=2)
    for words in (["place.proto"], ["parcel.proto", "--reference", "place.proto=place"], ["event.json"]):
        command(broker, "add", *words)

    def listed(*subject: str) -> list[str]:
        return [" ".join(line.split()) for line in command(broker, "list", *subject).splitlines()[1:]]

    assert listed() == ["eu/orders 2 2 AVRO", "event 1 5 JSON", "parcel 1 4 PROTOBUF", "place 1 3 PROTOBUF"], listed()
    assert listed("eu/orders") == ["eu/orders 1 1 AVRO", "eu/orders 2 2 AVRO"]
    assert json.loads(command(broker, "show", "eu/orders")) == json.loads(SECOND)
    assert json.loads(command(broker, "show", "eu/orders", "1")) == json.loads(FIRST)
    assert "Place to = 1;" in command(broker, "show", "parcel")
    for versions, mark in [((), "+"), (("2", "1"), "-")]:
        changed = [line for line in command(broker, "diff", "eu/orders", *versions).splitlines()[2:] if line[0] != " "]
        assert {line[0] for line in changed} == {mark} and '"note"' in "".join(changed), changed
    assert "no version before 1" in command(broker, "diff", "place", code=2)
    assert "not found" in command(broker, "show", "none", code=2)
    assert not broker.complaints(), broker.complaints()


def is_guarded(broker: Broker, producer: Producer) -> None:
    configs = {"bootstrap.servers": broker.bootstrap}
    admin, before = AdminClient(configs), records(configs, TOPIC)
    error = produce(producer, TOPIC, None, key=before[0][0])
    assert error and not error.retriable(), error
    policy = ConfigEntry("cleanup.policy", "delete", incremental_operation=AlterConfigOpType.SET)
    for what, change in {
        "deleted": lambda: admin.delete_topics([TOPIC]),
        "shortened": lambda: admin.delete_records([TopicPartition(TOPIC, 0, 1)]),
        "grown": lambda: admin.create_partitions([NewPartitions(TOPIC, 2)]),
        "given a retention": lambda: admin.incremental_alter_configs(
            [ConfigResource("TOPIC", TOPIC, incremental_configs=[policy])]
        ),
    }.items():
        (done,) = change().values()
        assert isinstance(done.exception(60), KafkaException), f"a client has {what} {TOPIC}"
    assert records(configs, TOPIC) == before


@pytest.mark.case("registry: the topic of another registry is read and adopted and released")
def test_foreign(broker: Broker) -> None:
    api, configs = Api(broker), {"bootstrap.servers": broker.bootstrap}
    admin, producer = AdminClient(configs), Producer(configs)
    # Reading must not make the topic, because the other registry is about to.
    assert api.get("/subjects") == [] and TOPIC not in admin.list_topics(timeout=60).topics
    admin.create_topics([NewTopic(TOPIC, 1, 1, config={"cleanup.policy": "compact"})])[TOPIC].result(60)

    def write(key: dict[str, Any], value: dict[str, Any] | None) -> None:
        text = json.dumps(key, separators=(",", ":"))
        assert produce(producer, TOPIC, json.dumps(value).encode() if value else None, key=text) is None

    write({"keytype": "NOOP", "magic": 0}, None)
    write(*of_confluent("orders-value", 1, 41, FIRST))
    write({"keytype": "CONFIG", "subject": None, "magic": 0}, {"compatibilityLevel": "FULL"})
    write(*of_confluent("hidden", 1, 42, '"int"'))
    write({"keytype": "DELETE_SUBJECT", "subject": "hidden", "magic": 0}, {"subject": "hidden", "version": 1})
    # Confluent #2961: older versions wrote a key's members in another order, and compaction compares bytes.
    key, value = of_confluent("old", 1, 43, '"long"')
    write(dict(reversed(key.items())), value)
    write(key, value)
    key, value = of_confluent("removed", 1, 90, '"double"')
    write(key, value)
    write(key, None)
    assert api.get("/subjects") == ["old", "orders-value"] and api.get("/config")["compatibilityLevel"] == "FULL"
    assert [api.get(f"/schemas/ids/{n}")["schema"] for n in (41, 42)] == [FIRST, '"int"']
    api.refuses(40403, "GET", "/schemas/ids/44")
    write(*of_confluent("orders-value", 2, 44, SECOND, guid="0f8fad5b-d9cb-469f-a165-70867728950e", unheardOf=1))
    assert api.get("/schemas/guids/0f8fad5b-d9cb-469f-a165-70867728950e")["schema"] == SECOND
    assert "lipno schema adopt" in api.refuses(42205, "POST", "/subjects/new/versions", schema='"bytes"')

    command(broker, "adopt")
    assert api.register("orders-value", SECOND) == 44
    new = api.register("new", '"bytes"')
    assert new > 90, "the id of a removed schema may still be in records"
    is_guarded(broker, producer)
    for path in ("/subjects/old", "/subjects/old?permanent=true"):
        api.ok("DELETE", path)
    compacted = [(json.loads(k), json.loads(v)) for k, v in dict(records(configs, TOPIC)).items() if v]
    assert not [k for k, _ in compacted if (k["keytype"], k.get("subject")) == ("SCHEMA", "old")], compacted
    ((key, value),) = [(k, v) for k, v in compacted if k.get("subject") == "new"]
    wanted = of_confluent("new", 1, new, '"bytes"')
    assert key == wanted[0] and value.items() >= wanted[1].items(), (key, value)

    command(broker, "release")
    api.refuses(42205, "POST", "/subjects/later/versions", schema='"float"')
    write(*of_confluent("later", 1, 200, '"float"'))
    assert api.get("/subjects") == ["later", "new", "orders-value"]
    # What the other registry wrote meanwhile counts after a second adoption.
    command(broker, "adopt")
    assert api.register("later", '"float"') == 200 and api.register("last", '"boolean"') > 200
    assert not broker.complaints(), broker.complaints()


@pytest.mark.case("registry: every broker keeps a refusal's status and validates ids at produce")
def test_on_every_broker(cluster: Cluster) -> None:
    apis = [Api(broker) for broker in cluster.brokers]
    right, other = apis[0].register("orders-value", FIRST), apis[1].register("orders-key", '"string"')
    wait_for_replicas(cluster)
    # Karapace #1154: a 409 became a 500 on its way from the leader. Two of these brokers do not lead.
    assert len({api.refuses(409, "POST", "/subjects/orders-value/versions", schema=BREAKING) for api in apis}) == 1
    for api in apis:
        api.refuses(42201, "POST", "/subjects/orders-value/versions", schema="{")
        api.refuses(40403, "GET", "/schemas/ids/999")

    configs = {"bootstrap.servers": cluster.bootstrap}
    admin, validated = AdminClient(configs), {"confluent.value.schema.validation": "true"}
    topics = [NewTopic("orders", 3, replica_assignment=[[1], [2], [3]], config=validated), NewTopic("free", 1, 1)]
    for done in admin.create_topics(topics).values():
        done.result(60)
    wait_for(
        "a partition on each broker",
        lambda: sorted(p.leader for p in admin.list_topics(timeout=60).topics["orders"].partitions.values()) == [1, 2, 3],
    )
    for partition, codec in enumerate(["none", "zstd", "gzip"]):
        # Long enough for the producer to find it worth compressing. The payload is not decoded.
        producer, payload = Producer({**configs, "compression.type": codec}), b"\2" * 500
        for wrong in (framed(other, payload), framed(999, payload), b'{"id": 1}', b"\0\0", b""):
            error = produce(producer, "orders", wrong, partition=partition)
            assert error and error.code() == KafkaError.INVALID_RECORD, (partition, wrong, error)
            assert produce(producer, "free", wrong) is None
        # A version that was registered a moment ago, through another broker.
        fresh = apis[partition - 1].register("orders-value", record("Order", id="long", more=("int", partition)))
        good = [framed(right, payload), None, framed(fresh, payload)]
        assert [produce(producer, "orders", value, key="no schema", partition=partition) for value in good] == [None] * 3
        assert [value for _, value in records(configs, "orders", partition)] == good
    error = produce(producer, TOPIC, None, key="a key")
    assert error and not error.retriable(), error
