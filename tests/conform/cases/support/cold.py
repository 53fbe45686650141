"""Cold topics: their settings, waiting for a release, and restores."""

import json
import os
import shutil
import subprocess
from typing import Any

from cases.support.broker import Broker, wait_for
from cases.support.clients import confluent
from cases.support.schemas import status

# Everything that may leave a disk does so at once.
QUICK = [
    "lake.commit.interval.ms=200",
    "lake.upkeep.interval.ms=300",
    "lake.saves.interval.ms=100",
    "lake.saves.offsets.interval.ms=500",
    "log.retention.check.interval.ms=100",
    "log.roll.ms=500",
]
COLD = {"remote_storage_enable": "true", "local_retention_ms": "1", "retention_ms": "-1"}


def cold(broker: Broker, topic: str) -> dict[str, Any]:
    return dict(status(broker, topic).get("cold") or {})


def wait_released(broker: Broker, topic: str, offsets: int = 1) -> None:
    """Returns when a restore would lose nothing, and at least so many offsets are only in the table."""

    def is_done() -> bool:
        found = cold(broker, topic)
        return found.get("state") == "cold" and found["unsaved_offsets"] == 0 and found["cold_offsets"] >= offsets

    wait_for(lambda: f"the release: {status(broker, topic)}", is_done)


def restore(broker: Broker, *words: str) -> dict[str, Any]:
    """Deletes a dead broker's data, and makes its folder from the lake in its settings."""
    for path in broker.data.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    command = [*broker.command(), "restore", "--yes", "--json", *words]
    done = subprocess.run(command, env={**os.environ, **broker.env}, capture_output=True, text=True, timeout=200)
    assert done.returncode == 0, done.stdout + done.stderr
    return dict(json.loads(done.stdout))


def values(broker: Broker, topic: str) -> list[bytes]:
    return [r.value for r in confluent.consume(broker.bootstrap, topic, 1)]
