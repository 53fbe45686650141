"""PostgreSQL as the oracle, for cases that need `postgres`."""

from collections.abc import Iterator

import pytest

from cases.support.context import Context
from cases.support.sql import Connection, connect, open_shop, postgres, shop


@pytest.fixture
def both(context: Context) -> Iterator[tuple[Connection, Connection]]:
    """Connections to `lipno-sql` and to PostgreSQL, which both have the shop's tables."""
    with open_shop(context) as (_, port), postgres(context) as theirs, connect(port) as ours:
        for table in shop():
            table.insert(theirs)
        yield ours, theirs
