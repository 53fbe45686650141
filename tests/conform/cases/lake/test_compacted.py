"""The manual's view of a compacted topic's table has the newest row of each key, and no deleted key."""

import re

import pytest

from cases.support import engines
from cases.support.broker import Broker
from cases.support.paths import ROOT
from cases.support.schemas import expect, send_pairs, settled
from cases.support.topics import alter, create

PAGE = ROOT / "docs/reference/tables.md"
RAW_CONDITION = "kafka_value IS NOT NULL"


def keys_in_view(broker: Broker, topic: str, condition: str) -> list[bytes]:
    (view,) = re.findall(r"CREATE VIEW countries_now .*?;", PAGE.read_text(), re.DOTALL)
    database = engines.attached(broker.http)

    database.execute(view.replace("lipno.countries", f"lipno.{topic}").replace(RAW_CONDITION, condition))
    return [key for (key,) in database.execute("SELECT kafka_key FROM countries_now ORDER BY 1").fetchall()]


@pytest.mark.case("compacted: the manual's view leaves out keys that were deleted before the table was typed")
def test_view(lake_broker: Broker) -> None:
    bootstrap = lake_broker.bootstrap
    (typed_condition,) = re.findall(r"`(\(kafka_value .*?)`", PAGE.read_text())
    (bit_condition,) = re.findall(r"`(kafka_attributes & .*?)`", PAGE.read_text())

    create(bootstrap, "changed", cleanup_policy="compact")
    send_pairs(bootstrap, "changed", [(b"cz", b'{"name": "Czechia"}'), (b"de", b'{"name": "Germany"}'), (b"de", None)])
    settled(lake_broker, "changed")
    expect(keys_in_view(lake_broker, "changed", RAW_CONDITION), [b"cz"])
    alter(bootstrap, "changed", lake_format="typed")

    # A table has no typed columns as long as it has only tombstones.
    create(bootstrap, "typed", cleanup_policy="compact", lake_format="typed")
    send_pairs(bootstrap, "typed", [(b"de", None)])
    settled(lake_broker, "typed")
    send_pairs(bootstrap, "typed", [(b"cz", b'{"name": "Czechia"}')])

    for topic in ("changed", "typed"):
        send_pairs(bootstrap, topic, [(b"at", b'{"name": "Austria"}'), (b"pl", b'{"name": "Poland"}'), (b"pl", None)])
        settled(lake_broker, topic)
        expect(keys_in_view(lake_broker, topic, typed_condition), [b"at", b"cz"])

        lake_broker.lake_command("rebuild", topic)
        expect(keys_in_view(lake_broker, topic, bit_condition), [b"at", b"cz"])
