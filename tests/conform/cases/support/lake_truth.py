"""A broker that commits quickly, for cases about columns."""

import contextlib
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

from cases.support.broker import Broker
from cases.support.truth import Truth

INTERVAL = ["lake.commit.interval.ms=100"]


@contextlib.contextmanager
def one_broker(context, *settings, below="", expects="lake.columns.max") -> Iterator[Broker]:
    """`below`: a folder with this name holds its data. `expects`: a pattern of the only warnings that it may log."""
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        with Broker(context.binary, Path(folder) / below, [*INTERVAL, *settings]) as broker:
            try:
                yield broker
            finally:
                (context.work / "broker.log").write_text(broker.log_text())
            code = broker.stop()
            # That a table has all the columns that it may have is said to whoever can change it.
            bad = [line for line in broker.complaints() if not re.search(expects, line)]
            assert code == 0 and not bad, (code, bad[:10])


class Repair(Truth):
    """`then`: the configuration that a user sets when the columns are wrong; a rebuild makes them `columns`."""

    def __init__(self, name, *commits, then, **more):
        super().__init__(name, *commits, **more)
        self.then = then
