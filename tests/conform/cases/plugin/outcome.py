"""The plugin of a case's own process: it writes how the case ended to `result.json` in the case's folder."""

import json
import os
import sys
import traceback
from collections.abc import Generator
from pathlib import Path

import pytest
from _pytest.assertion import rewrite

from cases.support.context import WARNINGS, watch_logs
from cases.support.java import complaints
from cases.support.paths import CONFORM


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--work", type=Path, help="the case's folder")


def pytest_configure(config: pytest.Config) -> None:
    # Many assertions have a status or lines of a log as their message, which pytest cuts to 240 characters. Its option for
    # more would also turn on whole diffs.
    rewrite.DEFAULT_REPR_MAX_SIZE = 4000

    watch_logs()
    config.pluginmanager.register(Outcome(config.option.work))


def last_complaints(folder: Path) -> list[str]:
    """What the case's programs logged last of trouble, because a CI keeps the output and not the folder."""
    return [f"{log.name}: {line[:300]}" for log in sorted(folder.glob("*.log")) for line in complaints(log, [])[-8:]]


def cause(error: BaseException) -> str:
    """Where and why a case failed, as one line."""
    ours = [f for f in traceback.extract_tb(error.__traceback__) if Path(f.filename).is_relative_to(CONFORM)]
    places = " > ".join(f"{Path(f.filename).name}:{f.lineno}" for f in ours[-3:])
    return " ".join(f"{places}: {type(error).__name__}: {error}".split())


class Outcome:
    def __init__(self, work: Path) -> None:
        self.work = work
        self.failure: list[str] = []
        self.skipped = ""
        self.note = ""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        self.note = dict(report.user_properties).get("note", "")

        if call.excinfo and call.excinfo.errisinstance(pytest.skip.Exception):
            self.skipped = str(call.excinfo.value) or "no reason"
        # What fixtures find after a failure follows from it.
        elif call.excinfo and not self.failure:
            # The cause comes last, because the summary shows only that line.
            self.failure = [report.longreprtext, cause(call.excinfo.value)]
        return report

    def pytest_runtest_logfinish(self) -> None:
        warned = [f"the client warned: {line}" for line in WARNINGS.lines[:20]]
        error = "\n".join(last_complaints(self.work) + warned + self.failure) if self.failure else ""

        partial = self.work / "result.part"
        partial.write_text(json.dumps({"error": error, "skipped": self.skipped, "note": self.note}))
        partial.rename(self.work / "result.json")

        sys.stdout.flush()
        # Client threads that hang must not hold the case back: its result is written.
        os._exit(0)
