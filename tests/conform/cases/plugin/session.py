"""The broker and the JVM that all cases share.

They are no fixtures, because every process would then start its own. The first process of a run owns them, and the fixture
`context` has their addresses.
"""

import os
import shutil
import sys
import tempfile
from collections.abc import Generator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from xdist.workermanage import WorkerController

from cases.plugin import tools
from cases.plugin.isolation import Isolation
from cases.plugin.report import Report
from cases.support.broker import COLD, Broker
from cases.support.java import Java
from cases.support.paths import CONFORM, ROOT

SETTINGS = [
    "lake.commit.interval.ms=1000",
    "log.cleaner.backoff.ms=500",
    # Members of the consumer protocol take their times from the broker.
    "group.consumer.min.heartbeat.interval.ms=500",
    "group.consumer.heartbeat.interval.ms=500",
    "group.consumer.min.session.timeout.ms=6000",
    "group.consumer.session.timeout.ms=6000",
]


def absolute(path: str) -> str:
    """Cases run in another folder."""
    return str(Path(path).resolve())


def pytest_addoption(parser: pytest.Parser) -> None:
    target = os.environ.get("CARGO_TARGET_DIR", ROOT / "target")
    add = parser.getgroup("conform").addoption
    add("--broker", type=absolute, default=f"{target}/debug/lipno", help="the program")
    add("--sql-broker", type=absolute, default=f"{target}/sql/debug/lipno", help="the broker with lipno-sql beside it")
    add("--released-broker", type=absolute, help="the same, both optimised")
    add("--logs", type=absolute, help="an empty folder for the logs of this run, instead of conform/logs in the cache")


def empty_logs(given: str | None) -> Path:
    logs = Path(given) if given else Path(sys.prefix).with_name("logs")
    if not given and logs.exists():
        shutil.rmtree(logs)

    logs.mkdir(parents=True, exist_ok=True)
    if any(logs.iterdir()):
        raise pytest.UsageError(f"--logs: {logs} is not empty")
    return logs


class Shared:
    def __init__(self, config: pytest.Config) -> None:
        options, installed = config.option, tools.installed()
        if not Path(options.broker).exists():
            raise pytest.UsageError(f"{options.broker} is missing: build it, or name another with --broker")

        self.logs = empty_logs(options.logs)
        stack = ExitStack()
        config.add_cleanup(stack.close)

        # Broker data outside the project: it is large and of no use after the run.
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="lipno-conform-"))
        self.broker = stack.enter_context(Broker(options.broker, folder, SETTINGS))
        self.jvm = installed["java_command"] and Java(installed["java_command"], self.logs / "java.log")
        if self.jvm:
            stack.callback(self.jvm.stop)

        values = installed | {
            "binary": options.broker,
            "sql_broker": options.sql_broker,
            "released_broker": options.released_broker,
            "full": options.full,
            "bootstrap": self.broker.bootstrap,
            "http": self.broker.http,
            "lake": str(self.broker.lake),
            "java_port": self.jvm and self.jvm.port,
        }
        self.for_workers: dict[str, Any] = {"logs": str(self.logs), "values": values, "available": tools.available(values)}

    def pytest_configure_node(self, node: WorkerController) -> None:
        node.workerinput["conform"] = self.for_workers

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        try:
            return (yield)
        finally:
            self.stop(session)

    def stop(self, session: pytest.Session) -> None:
        # The JVM first: a client that a tool left open would complain of a broker that is gone.
        if self.jvm:
            self.jvm.stop()
            judge(session, "java: no unexpected warning from clients or tools", self.jvm.complaints())

        code = self.broker.stop()
        (self.logs / "broker.log").write_text(self.broker.log_text())
        complaints = [f"exit code {code}"] if code else []
        judge(session, "broker: stops with 0, no warning in its log", complaints + self.broker.complaints())


def judge(session: pytest.Session, name: str, complaints: list[str]) -> None:
    """Reports a check of the whole run as one more test."""
    outcome = "failed" if complaints else "passed"
    report = pytest.TestReport(name, (name, None, name), {}, outcome, "\n".join(complaints[:20]) or None, "call")
    session.config.hook.pytest_runtest_logreport(report=report)

    # Any case may have caused the complaint, so the next run must not leave one out.
    if complaints and session.config.option.resume:
        Path(session.config.option.resume).unlink(missing_ok=True)


def pytest_sessionstart(session: pytest.Session) -> None:
    config, register = session.config, session.config.pluginmanager.register
    if config.option.collectonly or config.option.setupplan or config.option.showfixtures:
        return
    if hasattr(config, "workerinput"):
        register(Isolation(**config.workerinput["conform"]))
        return

    # Cases and drivers are further processes that import this package.
    os.environ["PYTHONPATH"] = str(CONFORM)
    if config.option.cold:
        os.environ[COLD] = "yes"

    shared = Shared(config)
    register(shared)
    register(Isolation(**shared.for_workers))
    register(Report(config, shared.logs))
