"""A line for each case, the files that xtask reads (`times`, `skipped`, that of --resume), and the run's exit code."""

from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path

import pytest

from cases.plugin import table
from cases.plugin.gaps import GAPS
from cases.plugin.tools import is_ci


@dataclass(frozen=True)
class Result:
    name: str
    state: str
    note: str


def result_of(report: pytest.TestReport) -> Result:
    properties = dict(report.user_properties)
    name = properties.get("case", report.nodeid)
    if report.failed:
        return Result(name, "FAILED", report.longreprtext.rpartition("\n")[2][:500])
    if hasattr(report, "wasxfail"):
        return Result(name, "gap", report.wasxfail)
    if report.skipped:
        return Result(name, "skipped", report.longrepr[2].removeprefix("Skipped: "))
    return Result(name, "passed", properties.get("note", ""))


def append(path: Path, line: str) -> None:
    with path.open("a") as file:
        print(line, file=file)


class Report:
    def __init__(self, config: pytest.Config, logs: Path) -> None:
        self.options, self.logs = config.option, logs
        self.terminal = config.pluginmanager.get_plugin("terminalreporter")
        self.results: list[Result] = []
        (logs / "skipped").touch()

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self) -> Generator[None, tuple[str, str, str], tuple[str, str, str]]:
        """No dots between the lines."""
        category, _, word = yield
        return category, "", word

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.passed and report.when != "call":
            return

        result = result_of(report)
        self.results.append(result)
        self.terminal.write_line(f"{result.state:8} {report.duration:6.1f} s  {result.name}  {result.note}")
        self.terminal.flush()

        if result.state == "skipped":
            append(self.logs / "skipped", f"{result.name}: {result.note}")
        else:
            append(self.logs / "times", f"{report.duration:.1f}\t{result.name}")
        if self.options.resume and result.state in ("passed", "gap"):
            append(Path(self.options.resume), result.name)

    def failures(self) -> list[Result]:
        return [result for result in self.results if result.state == "FAILED" or (result.state == "skipped" and is_ci())]

    def pytest_terminal_summary(self) -> None:
        # Once more and in few lines, because a CI service shows only the end of the output.
        for result in self.failures():
            self.terminal.write_line(f"failed: {result.name}: {result.note}")

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> Generator[None]:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self.options.resume:
            session.exitstatus = pytest.ExitCode.OK
        if session.exitstatus == pytest.ExitCode.OK and self.failures():
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
        yield

        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            self.terminal.write_line("no case was chosen; some run only with --full")
        # After the summary, because it ends the program if a case of the table has failed.
        if self.options.clients_table:
            table.write(Path(self.options.clients_table), self.results, GAPS)
