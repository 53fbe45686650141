"""The console's pages of schemas, and messages that it decodes, in Chromium."""

import io
import json
from urllib.parse import quote

import fastavro
import pytest

from cases.console.samples import MARKUP
from cases.support.broker import Broker
from cases.support.browser import NEEDS, Console, browser
from cases.support.context import Context
from cases.support.registry import Api, framed, record
from cases.support.topics import create, send

VERSIONS = [
    record("Order", id="long", item="string", coupon=("string", "")),
    record("Order", id="long", item="string"),
    record("Order", id="long", item="string", tags=({"type": "array", "items": "string"}, [])),
]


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


@pytest.mark.case("registry: the console shows subjects and versions and differences and decodes a message")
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
        c.allow("status of 404.*schemas/none")
        c.open("schemas/none")
        c.says("not found")
        assert not broker.complaints(), broker.complaints()
