"""A single broker that starts without one of its log dirs says what it lost, and how its partitions come back."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from cases.recovery.repairing import consumed, own_broker, stopped, write
from cases.support.context import Context
from cases.support.schemas import expect, select
from cases.support.topics import create, send


@pytest.mark.case("lost disk: a single broker names the partitions of a forgotten log dir, and their cure")
def test_forgotten_log_dir(context: Context, folder: str) -> None:
    lost = Path(folder) / "lost"
    with own_broker(context, f"log.dirs={lost}") as b:
        create(b.bootstrap, "tabled")
        create(b.bootstrap, "plain", lake_mode="off")
        write(b, "tabled", range(3))
        send(b.bootstrap, "plain", [b"x"])

        (directory_id,) = re.findall(r"directory\.id=(.*)", (lost / "meta.properties").read_text())
        with stopped(b, f"log.dirs.forget={directory_id}"):
            shutil.rmtree(lost)
        (empty,) = [line for line in b.complaints() if "begin at offset 0" in line]
        (offline,) = [line for line in b.complaints() if "`lipno cluster recover --yes`" in line]
        assert "plain-0" in empty and "tabled-0" not in empty, empty
        assert "tabled-0" in offline and "plain-0" not in offline, offline

        with stopped(b):
            subprocess.run([*b.command(), "cluster", "recover", "--yes"], capture_output=True, check=True)
        write(b, "tabled", [3])
        expect(consumed(b, "tabled"), [3])
        expect(select(b, "tabled", "kafka_offset, n"), [(n, n) for n in range(4)])
        expect(b.log_text().count("a log dir is forgotten"), 2)
