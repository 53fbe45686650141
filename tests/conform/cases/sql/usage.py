"""The memory and processor time of `lipno-sql`."""

import time
from pathlib import Path

from cases.support.broker import wait_for


def peak(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10


def until_quiet(pid: int, looks: int, ticks_max: int, seconds: int) -> None:
    """Waits until a process has used no more CPU ticks than that during so many looks."""
    ticks = []

    def is_quiet() -> bool:
        ticks.append(sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])))
        return len(ticks) >= looks and ticks[-1] - ticks[-looks] <= ticks_max

    wait_for("the process is idle", is_quiet, seconds)


def cpu_seconds(pid: int) -> float:
    """Of all its threads, and finer than ticks. The clock's id is what Linux's `clock_getcpuclockid` gives."""
    return time.clock_gettime(~pid << 3 | 2)
