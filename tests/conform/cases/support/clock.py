"""Another wall clock for a broker."""

import subprocess

from cases.support.paths import CONFORM

SOURCE = CONFORM / "clock.c"
DAY = 86_400


def clock_of(context):
    """The library that gives a broker another clock."""
    shim = context.work / "clock.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", str(shim), str(SOURCE)], check=True)
    return str(shim)
