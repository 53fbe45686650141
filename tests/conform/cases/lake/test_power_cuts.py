"""What a power cut can leave in a lake's folder, where readers may use globs."""

import time

import pytest

from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.topics import create, send, wait_for_lake


@pytest.mark.case("lake: a start removes files of several partitions that are empty or cut short")
def test_torn_shared_files(context: Context) -> None:
    with Broker(context.binary, context.work, ["lake.commit.interval.ms=100"]) as broker:
        create(broker.bootstrap, "cut")
        send(broker.bootstrap, "cut", [b"kept"])
        wait_for_lake(broker.lake_command, "cut")
        broker.kill()

        now_ms = int(time.time() * 1000)
        folder = max((broker.lake / "lipno/cut/data").iterdir()) / "kp=many"
        folder.mkdir(exist_ok=True)
        empty = folder / f"{now_ms:020}-{now_ms + 1:020}-0-0378351f.parquet"
        short = empty.with_name(empty.name.replace("0378351f", "0378352f"))
        short.write_bytes(next((broker.lake / "lipno/cut/data").rglob("*-*.parquet")).read_bytes()[:-20])
        empty.touch()

        broker.start()
        wait_for("the files to go", lambda: not empty.exists() and not short.exists(), 30)
        assert broker.lake_command("verify", "cut")["ok"]
