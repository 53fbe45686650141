"""A Prometheus of one's own, on loopback."""

import contextlib
import json
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from cases.support.broker import wait_for
from cases.support.context import Context


def listening_port(pid: int) -> int:
    """Prometheus does not say which port the system gave it."""
    files = set()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            files.add(str(link.readlink()))
    sockets = [line.split() for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()]
    return next(int(s[1].split(":")[1], 16) for s in sockets if s[3] == "0A" and f"socket:[{s[9]}]" in files)


@contextlib.contextmanager
def prometheus(
    context: Context, jobs: list[dict[str, Any]], more: dict[str, Any] | None = None
) -> Iterator[Callable[[str], Any]]:
    """A running Prometheus with these jobs and `more` in its config; gives the `data` that its API has at a path."""
    config, log = context.work / "prometheus.json", context.work / "prometheus.log"
    config.write_text(json.dumps({"scrape_configs": jobs, **(more or {})}))
    flags = [f"--config.file={config}", f"--storage.tsdb.path={context.work}/series", "--web.listen-address=127.0.0.1:0"]
    with log.open("wb") as out, subprocess.Popen([context.values["prometheus"], *flags], stderr=out) as process:
        try:
            wait_for(log.read_text, lambda: "ready to receive web requests" in log.read_text())
            address = f"127.0.0.1:{listening_port(process.pid)}"
            yield lambda path: json.load(urllib.request.urlopen(f"http://{address}/api/v1/{path}", timeout=60))["data"]
        finally:
            process.kill()
