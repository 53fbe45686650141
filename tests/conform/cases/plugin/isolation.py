"""Runs each test in a pytest of its own, which collects only that test's file, and kills it at its limit.

Cases change the environment, leave threads behind, and restart their process in other namespaces. pytest-forked would fork after
DuckDB and Arrow have started threads. pytest-timeout either waits for a native call to return or leaves the brokers running.
"""

import contextlib
import fcntl
import json
import multiprocessing
import os
import shutil
import signal
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

from cases.plugin import launch
from cases.plugin.case import Case
from cases.plugin.gaps import GAPS
from cases.plugin.tools import is_ci

FORKS = multiprocessing.get_context("forkserver")
FORKS.set_forkserver_preload(["cases.plugin.preloaded"])


def kill_case(pid: int) -> None:
    """Kills a case with all that it started. Its brokers have sessions of their own, so they are found by their parent."""
    os.killpg(pid, signal.SIGSTOP)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        # A process may end while it is looked at.
        with contextlib.suppress(OSError):
            if int(stat.read_bytes().rsplit(b")", 1)[1].split()[1]) == pid:
                os.kill(int(stat.parent.name), signal.SIGKILL)
    os.killpg(pid, signal.SIGKILL)


class Isolated(pytest.Item):
    """Stands for a test in the process that has collected it."""

    def __init__(self, *, test: pytest.Function, logs: Path, values: dict[str, Any], **node: Any) -> None:
        super().__init__(**node)
        self.test, self.case, self.values = test, Case.of(test), values
        self.work = logs / self.case.name.replace(" ", "-").replace("/", "-").replace(":", "")
        self.own_markers.extend(test.own_markers)
        self.user_properties.append(("case", self.case.name))

    def reportinfo(self) -> tuple[Path, int, str]:
        return self.path, self.test.reportinfo()[1], self.case.name

    def setup(self) -> None:
        running = self.work.with_name("running.lock").open("a+")
        self.addfinalizer(running.close)
        fcntl.flock(running, fcntl.LOCK_EX if self.case.alone else fcntl.LOCK_SH)

        self.work.mkdir()
        (self.work / "context.json").write_text(json.dumps({**self.values, "work": str(self.work)}))

    def runtest(self) -> None:
        limit = self.case.full_limit if self.values["full"] else self.case.limit
        process = FORKS.Process(target=launch.run, args=(self.nodeid, self.work, limit))
        process.start()
        try:
            process.join(limit)
        finally:
            if is_late := process.is_alive():
                kill_case(process.pid)
                process.join()

        file = self.work / "result.json"
        if not file.exists():
            why = f"no end within {limit} s" if is_late else f"died with {process.exitcode}"
            pytest.fail(f"{why}; its output is in {self.work}/output.txt", pytrace=False)

        result = json.loads(file.read_text())
        self.user_properties.append(("note", result["note"]))
        if result["error"]:
            pytest.fail(result["error"], pytrace=False)
        if result["skipped"]:
            pytest.skip(result["skipped"])

        # The folders of all cases take 7 GB, and nobody looks at those that have passed in CI.
        if is_ci():
            shutil.rmtree(self.work, ignore_errors=True)


class Isolation:
    def __init__(self, logs: str, values: dict[str, Any], available: list[str]) -> None:
        self.logs, self.values, self.available = Path(logs), values, available

    def isolated(self, test: pytest.Function) -> Isolated:
        item = Isolated.from_parent(test.parent, name=test.name, test=test, logs=self.logs, values=self.values)
        if absent := [need for need in item.case.needs if need not in self.available]:
            item.add_marker(pytest.mark.skip(reason=f"no {', '.join(absent)}"))
        if reason := GAPS.get(item.case.name):
            item.add_marker(pytest.mark.xfail(reason=f"known_gaps.toml: {reason}", strict=True))
        return item

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> Generator[None]:
        yield
        items[:] = map(self.isolated, items)
