"""Knows each acknowledged record and finds its copies, without asking Lipno: in the bytes of segments, and with pyarrow.

Invariants:
- Each record has a value of its own, so a copy is found at any offset, in any topic and under any file name.
- A record may vanish only if the operator destroyed a copy on which Lipno was entitled to rely.
- A cluster owes a record to its consumers until it has reported the loss.
"""

import contextlib
import itertools
import os
import re
import threading
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import pyarrow
import pyarrow.parquet

from cases.careless.lakes import Lake

VALUE = re.compile(rb'\{"careless":\d+\}')
# A merge may move a record from a file that was not read yet to one that was not listed.
SEARCHES = 4


class BrokenRule(AssertionError):
    """Lipno has destroyed, withheld or silently lost a record. Any other error says that a sequence did not get to its end."""


@dataclass(frozen=True, order=True)
class Acked:
    topic: str
    partition: int
    offset: int
    value: bytes


def runs(records: Iterable[Acked]) -> list[list[Acked]]:
    """The records in stretches of consecutive offsets."""
    stretches = defaultdict(list)
    for place, record in enumerate(sorted(records)):
        stretches[record.topic, record.partition, record.offset - place].append(record)
    return list(stretches.values())


def require_none(records: set[Acked], what: str) -> None:
    if records:
        places = [f"{run[0].topic}-{run[0].partition} {run[0].offset}..{run[-1].offset}" for run in runs(records)]
        raise BrokenRule(f"{len(records)} acknowledged records {what}: {', '.join(places[:8])}")


def among(records: set[Acked], values: set[bytes]) -> set[Acked]:
    return {record for record in records if record.value in values}


def on_disks(folders: Iterable[Path]) -> set[bytes]:
    """The values in these data folders, also those that are set aside."""
    return in_segments(data / "logs" for data in folders)


def in_segments(roots: Iterable[Path]) -> set[bytes]:
    """A journal is no copy, because it is overwritten soon."""
    values: set[bytes] = set()
    for root in roots:
        for folder, _, names in os.walk(root):
            for name in names:
                if name.endswith(".log"):
                    with contextlib.suppress(FileNotFoundError):
                        values.update(VALUE.findall(Path(folder, name).read_bytes()))
    return values


class Ledger:
    """The records that one cluster owes. Its producer adds to them from another thread."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._records: set[Acked] = set()

    def add(self, records: Iterable[Acked]) -> None:
        with self._lock:
            self._records.update(records)

    def write_off(self, records: set[Acked]) -> None:
        with self._lock:
            self._records -= records

    def records(self) -> set[Acked]:
        with self._lock:
            return set(self._records)


class Judge:
    def __init__(self) -> None:
        # Of all clusters together.
        self.acked = Ledger()
        self.folders: list[Path] = []
        self.lakes: list[Lake] = []
        # The values of which the operator has destroyed a copy that may have been the last.
        self.harmed: set[bytes] = set()
        self._numbers = itertools.count()
        self._files: dict[str, set[bytes]] = {}

    def new_value(self) -> bytes:
        return b'{"careless":%d}' % next(self._numbers)

    def in_objects(self, lake: Lake, keys: Iterable[str]) -> set[bytes]:
        """Each data file is read once, because its name has a random part and is never used again."""
        values: set[bytes] = set()
        for key in keys:
            if key.endswith(".parquet") and key not in self._files and (data := lake.read(key)):
                rows = pyarrow.parquet.ParquetFile(pyarrow.BufferReader(data)).read(["kafka_value"], use_threads=False)
                self._files[key] = set(rows["kafka_value"].to_pylist())
            values |= self._files.get(key, set())
        return values

    def without_copy(self, records: set[Acked], folders: Sequence[Path], lakes: Sequence[Lake]) -> set[Acked]:
        missing = set(records)
        for _ in range(SEARCHES):
            # Disks come first, because records move from them to the lake.
            if missing:
                missing -= among(missing, on_disks(folders))
            for lake in lakes:
                if missing:
                    missing -= among(missing, self.in_objects(lake, lake.keys()))
        return missing

    def check_last_copies(self) -> None:
        acked = self.acked.records()
        wanted = acked - among(acked, self.harmed)
        require_none(self.without_copy(wanted, self.folders, self.lakes), "have lost their last copy")
