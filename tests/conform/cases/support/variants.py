"""Parameters of cases, with the markers that they bring along."""

from collections.abc import Sequence

import pytest

from cases.support.drivers import CLIENTS

BROKERS = {"one broker": 1, "three brokers": 3}


def variant(*values: str, needs: Sequence[str] = (), full: bool = False) -> object:
    return pytest.param(*values, marks=[pytest.mark.needs(*needs), *([pytest.mark.full] if full else [])])


def of_client(name: str, *values: str, full: bool = False) -> object:
    """The first parameter names a client library."""
    return variant(name, *values, needs=CLIENTS[name].needs, full=full)


JVM_ENGINES = [variant("Spark", needs=["spark"]), variant("Trino", needs=["trino"])]
