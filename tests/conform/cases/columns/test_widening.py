"""Columns that become wider under load: no reader sees a wrong value, though the broker dies at every named step meanwhile.

Each value follows from the record's number, so one query says whether all rows of a snapshot are right.
"""

import contextlib
import json
import random
import threading
import time

import pytest

from cases.columns.random_runs import steps_of
from cases.support import engines, s3
from cases.support.broker import wait_for
from cases.support.lake_faults import PARTITIONS, TOPIC, Load, check, die_at, world

# So many records have the same column; the second half has fractions.
SPAN = 10_000


class Prices(Load):
    """Whole numbers, then fractions, and then the same again under another key."""

    def run(self):
        while not self.stopping.is_set():
            n = self.sent
            price = n if n % SPAN < SPAN // 2 else n + 0.5
            value = json.dumps({"n": n, "all": n // 4 if n < SPAN else n / 4, f"p{n // SPAN}": price, "pad": "x" * 100})
            with contextlib.suppress(BufferError):
                self.producer.produce(TOPIC, value=value.encode(), partition=n % PARTITIONS, on_delivery=self.told)
                self.sent += 1
            self.producer.poll(0)
            if self.sent % 10 == 0:
                time.sleep(10 / self.rate)


def wrong(d, columns=None):
    """How many rows of each column are not what their number says, all of one snapshot."""
    there = {c[0] for c in d.execute(f"SELECT * FROM lake.lipno.{TOPIC} LIMIT 0").description}
    wanted = {"all": f"CASE WHEN n < {SPAN} THEN n // 4 ELSE n / 4 END"}
    for k in range(1_000):
        if f"p{k}" in there or k < (columns or 0):
            of_half = f"CASE WHEN n % {SPAN} < {SPAN // 2} THEN n ELSE n + 0.5 END"
            wanted[f"p{k}"] = f"CASE WHEN n // {SPAN} = {k} THEN {of_half} END"
    counts = ", ".join(f'count(*) FILTER ("{name}" IS DISTINCT FROM {value})' for name, value in wanted.items())
    *found, rows = d.execute(f"SELECT {counts}, count(*) FROM lake.lipno.{TOPIC}").fetchone()
    return {name: n for name, n in zip(wanted, found, strict=True) if n}, rows


class Readers:
    def __init__(self, broker):
        self.broker, self.reads, self.faults = broker, 0, []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        while not self.stopping.wait(0.1):
            # The table is still to be made, or the broker was just killed: an error and no wrong sum.
            with contextlib.suppress(Exception):
                found, rows = wrong(engines.attached(self.broker.http, s3.secret_of(self.broker)))
                self.reads += 1
                self.faults += [f"of {rows} rows: {found}"] if found else []

    def stop(self):
        self.stopping.set()
        self.thread.join()
        assert self.reads, "no reader could read anything"
        assert not self.faults, f"{len(self.faults)} of {self.reads} reads were wrong, the first {self.faults[0]}"


def widened(context, on):
    r = random.Random(11)
    with world(context, on) as (broker, _):
        load, readers, acked, died = Prices(broker.bootstrap, 2_000), Readers(broker), [], 0
        try:
            for _ in range(10 if context.full else 1):
                for step in steps_of(broker.binary):
                    time.sleep(r.uniform(0, 2))
                    die_at(broker, step, r.randrange(1, 4))
                    died += 1
            # The kills may all have come before the first fraction: one more column begins and becomes wider.
            end = len(load.acked) + SPAN
            wait_for("a whole span of records after the last kill", lambda: len(load.acked) >= end)
        finally:
            acked = load.stop() if broker.process.poll() is None else []
        rows = check(broker, acked)
        readers.stop()
        columns = 1 + (load.sent - 1) // SPAN
        found, _ = wrong(engines.attached(broker.http, s3.secret_of(broker)), columns)
        assert not found, f"in the end, of {rows} rows: {found}"
        context.note(f"{rows:,} rows, {columns + 1} columns, {readers.reads} reads, {died} kills")


@pytest.mark.case("lake widening: right at every moment under load, killed at every named step, folder")
@pytest.mark.release
@pytest.mark.limit(300, full=1_800)
def test_on_folder(context):
    widened(context, "folder")


@pytest.mark.case("lake widening: right at every moment under load, killed at every named step, S3")
@pytest.mark.limit(600)
@pytest.mark.full
def test_on_s3(context):
    widened(context, "S3")
