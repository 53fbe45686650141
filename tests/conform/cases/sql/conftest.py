"""PostgreSQL as the oracle, for cases that need `postgres`."""

from collections.abc import Iterator

import pytest

from cases.sql.dirty import Servers, fill, keep_texts
from cases.support.arranging import AT_ONCE
from cases.support.context import Context
from cases.support.sql import Connection, connect, open_shop, port_of, postgres, shop, sql_broker


@pytest.fixture
def both(context: Context) -> Iterator[tuple[Connection, Connection]]:
    """Connections to `lipno-sql` and to PostgreSQL, which both have the shop's tables."""
    with open_shop(context) as (_, port), postgres(context) as theirs, connect(port) as ours:
        for table in shop():
            table.insert(theirs)
        yield ours, theirs


@pytest.fixture
def dirty(context: Context) -> Iterator[Servers]:
    """Connections that have the dirty tables."""
    with (
        sql_broker(context, "lake.commit.interval.ms=100", AT_ONCE) as broker,
        postgres(context) as theirs,
        connect(port_of(broker)) as ours,
        connect(port_of(broker)) as unoptimised,
    ):
        servers = Servers(ours, unoptimised, theirs)
        fill(broker, servers)

        unoptimised.execute("SET enable_optimizer = off")
        for connection in servers:
            keep_texts(connection)

        yield servers
