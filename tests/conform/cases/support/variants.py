"""Parameters of cases, with the markers that they bring along."""

from collections.abc import Sequence

import pytest

from cases.support.drivers import CLIENTS

BROKERS = {"one broker": 1, "three brokers": 3}


def variant(*values: str, needs: Sequence[str] = (), full: bool = False, release: bool = False) -> object:
    marks = [pytest.mark.needs(*needs)]
    if full:
        marks.append(pytest.mark.full)
    if release:
        marks.append(pytest.mark.release)
    return pytest.param(*values, marks=marks)


def of_client(name: str, *values: str, full: bool = False) -> object:
    """The first parameter names a client library."""
    return variant(name, *values, needs=CLIENTS[name].needs, full=full)


JVM_ENGINES = [variant("Spark", needs=["spark"]), variant("Trino", needs=["trino"])]
