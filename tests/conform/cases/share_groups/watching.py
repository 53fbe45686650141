"""What an operator sees of a share group."""

import urllib.request

from cases.commands.program import Lipno
from cases.support.broker import Broker
from cases.support.context import Context


def fetched(broker: Broker, path: str) -> str:
    with urllib.request.urlopen(f"http://{broker.http}{path}", timeout=60) as answer:
        return str(answer.read().decode())


def starts(context: Context, broker: Broker, group: str) -> list[int | None]:
    return [partition["offset"] for partition in Lipno.at(context, broker).json("group", "describe", group)["partitions"]]
