"""The console's pages of schemas, and messages that it decodes, searches and encodes by them."""

import csv
import io
import json
from urllib.parse import quote, urlencode

import fastavro
import pytest

from cases.console.samples import MARKUP
from cases.support.broker import Broker
from cases.support.browser import NEEDS, Console, browser, call, get
from cases.support.clients import confluent
from cases.support.context import Context
from cases.support.registry import Api, framed, record
from cases.support.topics import create, send

VERSIONS = [
    record("Order", id="long", item="string", coupon=("string", "")),
    record("Order", id="long", item="string"),
    record("Order", id="long", item="string", tags=({"type": "array", "items": "string"}, [])),
]


def avro(schema: str, value: object) -> bytes:
    out = io.BytesIO()
    fastavro.schemaless_writer(out, json.loads(schema), value)
    return out.getvalue()


def changes(c: Console) -> list[str]:
    """What the differences show as removed, and as added."""
    return ["".join(c.page.locator(f"main {mark}").all_inner_texts()) for mark in ("del", "ins")]


def versions(c: Console) -> None:
    c.click("orders-value")
    c.says("Version3")
    c.says("BACKWARD")
    removed, added = changes(c)
    assert not removed and '"tags"' in added and '"item"' not in added, (removed, added)
    c.inspect("subject")
    c.page.get_by_label("Compare with").select_option(label="Version 1")
    c.says('"coupon"')
    removed, added = changes(c)
    assert '"coupon"' in removed and '"tags"' in added, (removed, added)
    c.inspect("differences")
    c.page.get_by_label("Version", exact=True).select_option(label="Version 1")
    c.says("Version1")
    # The address has the version, so it can be shared.
    c.page.reload()
    c.says("Version1")
    assert json.loads(c.page.get_by_role("group", name="Schema", exact=True).inner_text()) == json.loads(VERSIONS[0])


def markup(c: Console, subject: str) -> None:
    c.click("Schemas")
    c.click(subject)
    c.says("Version2")
    assert "onerror=alert(1)" in changes(c)[1]
    c.inspect("markup")
    assert not c.page.locator("main img, main script").count()
    c.click(MARKUP)
    c.says("Version1")
    c.says('"coupon"')


def messages(c: Console, broker: Broker, schema_id: int) -> None:
    order, payload = {"id": 2**53 + 1, "item": MARKUP, "tags": ["žluť"]}, io.BytesIO()
    fastavro.schemaless_writer(payload, json.loads(VERSIONS[2]), order)
    send(broker.bootstrap, "orders", [framed(schema_id, payload.getvalue()), framed(schema_id, payload.getvalue()[:12])])
    c.open("topics/orders/messages?from=oldest")
    c.says("2 messages")
    whole, cut = (row[4] for row in c.rows("Messages of orders"))
    assert json.loads(whole.removeprefix("avro")) == order and cut.startswith("hex00 00 00 00"), (whole, cut)
    c.inspect("decoded-list")
    c.open("topics/orders/messages?from=oldest&message=0:0")
    c.says(f"avro with the schema id {schema_id}")
    c.says('"id": 9007199254740993')
    assert not c.page.locator("main img, main script, dialog img, dialog script").count()
    assert c.download("Download value") == framed(schema_id, payload.getvalue())
    c.inspect("decoded")
    c.open("topics/orders/messages?from=oldest&message=0:1")
    c.says("does not fit its schema")


def fields(c: Console, broker: Broker, schema_id: int) -> None:
    """The list, its search, its filters and its downloads have the decoded form, also of a large message."""
    orders = [{"id": 7_700_000 + n, "item": "x" * 6000 if n == 3 else 'a "kayak"', "tags": [f"t{n % 2}"]} for n in range(60)]
    send(broker.bootstrap, "orders", [framed(schema_id, avro(VERSIONS[2], order)) for order in orders])
    c.open("topics/orders/messages?search=7700003")
    c.says("1 found in 62 of 62 messages")
    assert c.rows("Messages of orders")[0][4].startswith('avro{"id":7700003,"item":"xxx')
    (row,) = csv.DictReader(io.StringIO(c.download("Download CSV").decode("utf-8-sig")))
    assert (json.loads(row["value"]), row["value_encoding"]) == (orders[3], "avro")
    assert json.loads(json.loads(c.download("Download JSON"))["value"]["decoded"]["json"]) == orders[3]

    c.fill(Search='"kayak"')
    c.click("Show")
    c.says("50 found")
    c.click("Columns")
    for name in ("id", "tags"):
        c.page.get_by_label(name, exact=True).check()
    c.click("Filter by field")
    for name, condition, value in [("id", "is below", "7700006"), ("tags", "is", "t1")]:
        c.fill(Field=name, Condition=condition, Compared=value)
        c.click("Add filter")
    c.lists("Messages of orders", [4, 5], [["7700005", '["t1"]'], ["7700001", '["t1"]']])
    c.inspect("fields")
    assert [row["id"] for row in csv.DictReader(io.StringIO(c.download("Download CSV").decode()))] == ["7700005", "7700001"]


def sending(c: Console, broker: Broker, schema_id: int) -> None:
    order = {"id": 2**53 + 1, "item": "žluť", "tags": []}
    c.click("Send message")
    c.says("Avro, by orders-value")
    c.fill(Send_the_value="Plain text")
    c.says("cannot read a value in plain text")
    c.fill(Send_the_value="Avro, by orders-value", Value='{"id": "many"}')
    c.allow("status of 400.*orders/messages$")
    c.click("Send")
    c.says("does not fit the subject orders-value")
    c.inspect("send")
    c.fill(Value=json.dumps(order))
    c.submit()
    assert confluent.consume(broker.bootstrap, "orders", 1)[-1].value == framed(schema_id, avro(VERSIONS[2], order))


def changing(c: Console, api: Api) -> None:
    c.click("Schemas")
    c.do("Add schema", Subject="notes-value", Schema=record("Note", text="string"))
    c.says("Version1")
    c.allow("status of 409.*schemas/notes-value$")
    c.click("New version")
    c.fill(Schema=record("Note", text="string", stars="int"))
    c.click("Add")
    c.says("stars")
    c.says("incompatible")
    c.inspect("new-version")
    c.click("Cancel")
    c.do("Set compatibility", Compatibility="NONE: nothing is checked")
    c.do("New version", Schema=record("Note", text="string", stars="int"))
    c.says("Version2")
    assert api.get("/config/notes-value") == {"compatibilityLevel": "NONE"}
    c.do("Delete version", confirm="notes-value")
    assert api.get("/subjects/notes-value/versions") == [1]
    c.do("Delete subject", confirm="notes-value")
    assert "notes-value" not in api.get("/subjects")


@pytest.mark.case("registry: the console shows subjects and versions and differences and decodes a message")
@pytest.mark.release
@pytest.mark.needs(*NEEDS)
@pytest.mark.limit(300)
def test_pages(context: Context, broker: Broker) -> None:
    with browser(context) as b:
        c, api = b.console(broker), Api(broker)
        c.click("Schemas")
        c.says("No schemas")
        c.inspect("no-schemas")
        create(broker.bootstrap, "orders")
        ids = [api.register("orders-value", schema) for schema in VERSIONS]
        subject = MARKUP + "/../#?%"
        refers = [{"name": MARKUP, "subject": "orders-value", "version": 1}]
        for text in ("", MARKUP):
            last = api.register(quote(subject, safe=""), record("Note", text=("string", text), order="Order"), references=refers)
        c.page.reload()
        c.lists(
            "Subjects",
            [0, 1, 2, 3, 4],
            [[subject, "Avro", "", "2", str(last)], ["orders-value", "Avro", "orders", "3", str(ids[2])]],
        )
        assert not c.page.locator("main img, main script").count()
        c.inspect("subjects")
        c.page.get_by_label("Search subjects").fill("orders")
        c.lists("Subjects", [0], [["orders-value"]])
        versions(c)
        markup(c, subject)
        messages(c, broker, ids[2])
        fields(c, broker, ids[2])
        sending(c, broker, ids[2])
        if context.full:
            changing(c, api)
        c.allow("status of 404.*schemas/none")
        c.open("schemas/none")
        c.says("not found")
        assert not broker.complaints(), broker.complaints()


PROTOBUF = 'syntax = "proto3"; message Wrapper { bool is_set = 1; } message Item { int64 id = 1; string name = 2; }'
JSON_SCHEMA = json.dumps({"type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"]})


@pytest.mark.case("registry: the console sends and finds keys and values by Protobuf, JSON Schema and a topic's configs")
def test_formats(broker: Broker) -> None:
    def found(topic: str, **query: str) -> list[int]:
        page = get(broker, f"topics/{topic}/messages?from=oldest&{urlencode(query)}")
        assert not page["errors"] and not page["notes"], page
        return [m["offset"] for m in page["messages"]]

    def sent(topic: str, messages: list[dict[str, str | None]], **schemas: dict[str, str]) -> list[str]:
        status, answer = call(broker, "POST", f"topics/{topic}/messages", {"messages": messages, **schemas})
        assert status == 200, answer
        return list(answer["warnings"])

    api = Api(broker)
    create(broker.bootstrap, "items")
    key_id = api.register("items-key", JSON_SCHEMA, schemaType="JSON")
    value_id = api.register("items-value", PROTOBUF, schemaType="PROTOBUF")
    assert [m["name"] for m in get(broker, "topics/items/schemas")["value"]["messages"]] == ["Wrapper", "Item"]

    items: list[dict[str, str | None]] = [{"key": '{"id":1}', "value": '{"id": 300, "name": "oar"}'}, {"key": '{"id":2}'}]
    assert sent("items", items, key_schema={}, value_schema={"message": "Item"}) == []
    assert call(broker, "POST", "topics/items/messages", {"messages": [{"key": "{}"}], "key_schema": {}})[0] == 400
    (warning,) = sent("items", [{"value": '{"id": 300}', "key": None}])
    assert "plain text" in warning and "items-value" in warning
    item, tombstone, _ = confluent.consume(broker.bootstrap, "items", 1)
    assert (item.key, item.value) == (framed(key_id, b'{"id":1}'), framed(value_id, b"\2\2\x08\xac\2\x12\3oar"))
    assert tombstone.value is None

    assert found("items", search="300") == found("items", where="id = 300") == [0, 2]
    assert found("items", where="@key.id > 1") == found("items", where="@value = null") == [1]
    assert call(broker, "GET", "topics/items/messages?where=id")[0] == 400

    # Values whose schema the configs name have no frame.
    api.register("bare", VERSIONS[1])
    create(broker.bootstrap, "plain", lake_value_schema="bare:1")
    sent("plain", [{"value": '{"id": 300, "item": "oar"}'}], value_schema={})
    assert confluent.consume(broker.bootstrap, "plain", 1)[0].value == avro(VERSIONS[1], {"id": 300, "item": "oar"})
    assert found("plain", search="300") == [0]

    long_name = {"schema": f'syntax = "proto3"; message {"M" * 300} {{}}', "schemaType": "PROTOBUF"}
    status, refusal = call(broker, "POST", "schemas/long", long_name)
    assert status == 422 and refusal["error"].endswith(": a name is too long"), refusal
    assert [t["name"] for t in get(broker, "topics")["topics"]["items"]] == ["items", "plain"]
