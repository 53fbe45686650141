"""What the commands cost beside kcat, and what a quiet import costs in requests."""

import itertools
import json
import os
import subprocess
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from cases.commands import importing
from cases.commands.program import Lipno
from cases.support import figures, s3
from cases.support.context import Context
from cases.support.measuring import PASSES, cpu, released

LINES = 3_000_000
LARGE_BYTES = 5 * 10**9
QUIET_FILES = 100_000
# Two whole listings are this far apart, so the requests of such a time are those of any hour.
CYCLE_SECONDS = 860


@dataclass
class Cost:
    cpu_seconds: float
    memory_mib: float


def cost(command: list[str | Path], stdin: Path | str = os.devnull, stdout: Path | str = os.devnull) -> Cost:
    """The peak of the memory is polled, because the kernel's own counts that of the Python which starts the program."""
    with Path(stdin).open("rb") as source, Path(stdout).open("wb") as sink:
        process = subprocess.Popen(command, stdin=source, stdout=sink)

    peak_kib = 0
    while True:
        lines = Path(f"/proc/{process.pid}/status").read_text().splitlines()
        peak_kib = max([peak_kib, *(int(line.split()[1]) for line in lines if line.startswith("VmHWM"))])
        pid, status, usage = os.wait4(process.pid, os.WNOHANG)
        if pid:
            assert status == 0, command
            return Cost(usage.ru_utime + usage.ru_stime, peak_kib / 1024)
        time.sleep(0.02)


def order(n: int) -> dict[str, object]:
    note = f"the parcel {n * 7919 % 100_003} goes to the second door on the left"
    return {
        "id": n,
        "country": ("CZ", "AT", "PL")[n % 3],
        "amount": n % 9973 / 4,
        "at": f"2026-03-01T10:{n % 60:02}:00Z",
        "note": note,
    }


@pytest.mark.case("commands: figures beside kcat")
@pytest.mark.needs("released", "kcat")
@pytest.mark.limit(900)
@pytest.mark.full
@pytest.mark.alone
def test_cpu(context: Context, folder: str) -> None:
    lines = Path(folder) / "orders.jsonl"
    copy = Path(folder) / "copy.jsonl"
    with lines.open("w") as out:
        out.writelines(json.dumps(order(n)) + "\n" for n in range(LINES))

    with released(context, "lake.mode=off") as broker:
        lipno = [broker.binary]
        at = ["--http", broker.http]
        kcat = ["kcat", "-b", broker.address, "-q", "-X", "enable.idempotence=true", "-t"]
        rows: dict[str, list[tuple[float, float]]] = {}

        def measure(row: str, command: list[str | Path], stdin: Path | str = os.devnull, stdout: Path | str = os.devnull) -> None:
            before = cpu(broker)
            own = cost(command, stdin, stdout).cpu_seconds
            rows.setdefault(row, []).append((own, cpu(broker) - before))
            assert stdout != copy or copy.read_bytes() == lines.read_bytes(), row

        for turn in range(PASSES):
            measure("kcat: produce", [*kcat, f"kcat-{turn}", "-P"], stdin=lines)
            measure("lipno: produce from standard input", [*lipno, "produce", f"piped-{turn}", *at], stdin=lines)
            measure("lipno: produce a file", [*lipno, "produce", f"file-{turn}", lines, *at])
            measure("kcat: consume", ["kcat", "-b", broker.address, "-q", "-t", f"piped-{turn}", "-C", "-e"], stdout=copy)
            measure("lipno: consume", [*lipno, "consume", f"file-{turn}", *at], stdout=copy)

    for row, passes in rows.items():
        system, what = row.split(": ")
        # kcat has one way to produce.
        whats = ["produce from standard input", "produce a file"] if what == "produce" else [what]
        for each, (own, of_broker) in itertools.product(whats, passes):
            costs = [("CPU", own, "s"), ("the broker's CPU", of_broker, "s")]
            figures.note(context, each, *costs, system=system.replace("lipno", "Lipno"))


def write_large(file: Path, head: str, lines: Iterable[str]) -> None:
    block = "".join(lines).encode()
    with file.open("wb") as out:
        out.write(head.encode())
        out.writelines(itertools.repeat(block, LARGE_BYTES // len(block) + 1))


@pytest.mark.case("commands: figures of a file of 5 GB in {kind}")
@pytest.mark.needs("released")
@pytest.mark.limit(1800)
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.parametrize("kind", ["csv", "jsonl"])
def test_memory(context: Context, folder: str, kind: str) -> None:
    file = Path(folder) / f"orders.{kind}"
    orders = [order(n) for n in range(100_000)]
    if kind == "csv":
        write_large(file, ",".join(orders[0]) + "\n", (",".join(map(str, one.values())) + "\n" for one in orders))
    else:
        write_large(file, "", (json.dumps(one) + "\n" for one in orders))

    with released(context, "lake.mode=off", "log.retention.bytes=500000000", "log.segment.bytes=100000000") as broker:
        spent = cost([broker.binary, "produce", "orders", file, "--http", broker.http])
    figures.note(context, f"produce 5 GB of {kind}", ("memory", spent.memory_mib, "MiB"), ("CPU", spent.cpu_seconds, "s"))


@pytest.mark.case("commands: figures of a quiet import")
@pytest.mark.needs("released", "minio")
@pytest.mark.limit(1200, full=5400)
@pytest.mark.full
def test_requests(context: Context, minio: s3.Minio) -> None:
    store = s3.client(minio.port, s3.READER)

    def drop(name: str) -> None:
        store.put_object(Bucket=s3.BUCKET, Key=f"drop/{name}.jsonl", Body=b'{"n": 1}\n')

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(drop, (f"{n:07}" for n in range(QUIET_FILES))))

    proxy = s3.Proxy(minio.port)
    listings: list[float] = []
    proxy.before = lambda _, path: listings.append(time.monotonic()) if "list-type" in path else None
    with released(context, *importing.settings(proxy.port)) as broker:
        began = time.monotonic()
        Lipno(context, ["--http", broker.http])("import", "add", "quiet", "--from", importing.SOURCE, "--topic", "quiet")
        importing.wait_until(broker, lambda now: now["files_loaded"] == QUIET_FILES, 3000)
        quiet_since = time.monotonic()

        def delay(name: str, count: int) -> float:
            dropped = time.monotonic()
            drop(name)
            while importing.status(broker).get("files_loaded") != count:
                time.sleep(1)
            return time.monotonic() - dropped

        last = delay("9", QUIET_FILES + 1)
        first = delay("0", QUIET_FILES + 2)
        time.sleep(max(0, quiet_since + CYCLE_SECONDS - time.monotonic()))
    proxy.stop()

    an_hour = sum(0 <= at - quiet_since < CYCLE_SECONDS for at in listings) * 3600 / CYCLE_SECONDS
    metrics = [("requests while nothing is new", an_hour, "an hour")]
    metrics += [("until a new file is loaded whose name sorts last", last, "s"), ("whose name sorts first", first, "s")]
    figures.note(context, f"an import of {QUIET_FILES:,} files in MinIO", ("their load", quiet_since - began, "s"), *metrics)
