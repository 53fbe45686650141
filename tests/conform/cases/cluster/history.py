"""What real clients did and saw, written down for the judge of histories (`tests/src/history`, whose `text.rs` has the format).

Invariant: a record's number, topic and partition give its value in the history, so that a value names one record.
"""

import subprocess
import threading
import time
import zlib
from pathlib import Path
from typing import Literal, NamedTuple

Kind = Literal["send", "poll", "txn", "debug"]
# `fail`: it certainly did not happen. `info`: nobody knows.
Outcome = Literal["ok", "fail", "info"]


class Seen(NamedTuple):
    """A record as a reader got it."""

    partition: int
    offset: int
    number: int
    value: bytes


class History:
    """Of idempotent producers and readers of committed records. A thread is one process until an outcome is unknown."""

    def __init__(self, topics: list[str]) -> None:
        self.topics, self.began = topics, time.monotonic()
        self.ops: list[tuple[int, str]] = []
        self.processes: dict[int, int] = {}
        self.lock = threading.Lock()

    def key(self, topic: str, partition: int) -> str:
        return f"{self.topics.index(topic)}-{partition}"

    def value(self, topic: str, partition: int, number: int) -> int:
        return number << 16 | self.topics.index(topic) << 8 | partition

    def send(self, topic: str, partition: int, number: int, offset: int | None) -> str:
        told = "" if offset is None else f"@{offset}"
        return f"s{self.key(topic, partition)}={self.value(topic, partition, number)}{told}"

    def reads(self, topic: str, records: list[Seen], start: int | None = None) -> list[str]:
        """`start` is where each partition was read from; without it, from its first record."""
        steps = []
        for partition in sorted({r.partition for r in records}):
            own = [r for r in records if r.partition == partition]
            listed = ",".join(f"{r.offset}:{self.value(topic, partition, r.number)}:{zlib.crc32(r.value)}" for r in own)
            steps.append(f"r{self.key(topic, partition)}/{own[0].offset if start is None else start}={listed}")
        return steps

    def add(self, begun: float, kind: Kind, outcome: Outcome, steps: list[str]) -> None:
        """An operation of this thread that ends now. `begun` is monotonic."""
        begun_us, ended_us = (int((t - self.began) * 1e6) for t in (begun, time.monotonic()))
        with self.lock:
            process = self.processes.setdefault(threading.get_ident(), len(self.ops))
            self.ops.append((begun_us, " ".join(map(str, [process, begun_us, ended_us, kind, outcome, *steps]))))
            if outcome == "info":
                del self.processes[threading.get_ident()]

    def judge(self, broker_binary: str, file: Path) -> None:
        """Fails at any broken promise. The judge is the program `crash` beside the broker's."""
        file.write_text(
            "history idempotent read_committed\n" + "".join(f"{op}\n" for _, op in sorted(self.ops, key=lambda op: op[0]))
        )
        judged = subprocess.run(
            [Path(broker_binary).with_name("crash"), "--judge", file], capture_output=True, text=True, timeout=120
        )
        assert judged.returncode == 0, judged.stderr[-4000:]
