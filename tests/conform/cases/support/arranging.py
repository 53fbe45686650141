"""Waits for tables to be arranged, and checks them."""

import json
from typing import Any

from cases.support.broker import Broker, wait_for
from cases.support.schemas import status
from cases.support.topics import wait_for_lake

Row = dict[str, Any]
AT_ONCE = "lake.arrange.interval.ms=0"


def arranged(broker: Broker, topic: str) -> dict[str, Any]:
    """Waits until the table has all records and no row waits to be arranged."""

    def done() -> Any:
        table = wait_for_lake(broker.lake_command, topic)
        found = table.get("arranged")
        is_done = found and found["version"] == table["version"] and not found["waiting_files"]
        return is_done and found["arranged_files"] and found

    return dict(wait_for(lambda: f"arranging: {status(broker, topic)}", done))


def verify(broker: Broker, topic: str) -> None:
    assert broker.lake_command("verify", topic)["ok"]


def encoded(rows: list[Row]) -> list[bytes]:
    return [json.dumps(one, default=lambda at: at.isoformat()).encode() for one in rows]


def objects(*rows: Row) -> list[bytes]:
    return encoded(list(rows))
