"""Asks the catalog for live tables."""

from typing import Any

from cases.support import engines, s3
from cases.support.broker import Broker

TABLES = "/v1/namespaces/lipno_live/tables"


def column(broker: Broker, table: str, what: str = "n", namespace: str = "lipno_live") -> list[Any]:
    d = engines.attached(broker.http, s3.secret_of(broker))
    return [v for (v,) in d.execute(f"SELECT {what} FROM lake.{namespace}.{table} ORDER BY kafka_offset").fetchall()]
