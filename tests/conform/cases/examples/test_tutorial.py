"""Runs the commands of docs/tutorial.md as the page has them, and compares their output with the page's.

Invariant: every command goes to the case's own broker, never to a default address.
"""

import re
import shlex
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.paths import ROOT
from cases.support.sql import port_of, sql_broker

PAGE = ROOT / "docs/tutorial.md"
# Only where the page tells its reader to wait may a command be repeated.
ASKS_TO_WAIT = "After a few seconds"
PATIENCE_SECONDS = 60
ADDRESS = re.compile(r"(?:127\.0\.0\.1|localhost):(\d+)")


@dataclass(frozen=True)
class Step:
    command: str
    output: str
    may_lag: bool


def broker_settings(page: str) -> list[str]:
    """The configs in the page's only `sh` block, which starts the broker."""
    (command,) = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    program, *flags = shlex.split(command)
    assert program == "lipno" and set(flags[::2]) == {"--set"}, command
    return flags[1::2]


def steps_of(page: str) -> list[Step]:
    """In a `console` block, a command follows `$ ` and continues after a backslash. The other lines are its output."""
    steps = []
    for prose, block in re.findall(r"(.*?)```console\n(.*?)```", page, re.DOTALL):
        for text in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
            command, output = re.split(r"(?<!\\)\n", text, maxsplit=1)
            steps.append(Step(command, output.rstrip(), ASKS_TO_WAIT in prose))
    return steps


def run(command: str, broker: Broker) -> str:
    """What the command prints, or why it failed."""
    addresses = {"9092": broker.bootstrap, "8181": broker.http}
    script = [
        "set -o pipefail",
        f'lipno() {{ {shlex.quote(str(Path(broker.binary).absolute()))} "$@" --http {broker.http}; }}',
        f'python3() {{ {shlex.quote(sys.executable)} "$@"; }}',
        ADDRESS.sub(lambda found: addresses[found[1]], command),
    ]

    shell = ["bash", "-c", "\n".join(script)]
    done = subprocess.run(shell, cwd=broker.folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
    return f"exit {done.returncode}: {done.stdout}{done.stderr}" if done.returncode else done.stdout.rstrip()


@pytest.mark.case("tutorial: each command prints what the page shows")
@pytest.mark.needs("kcat", "curl")
@pytest.mark.limit(180)
def test_commands_print_what_the_page_shows(context: Context) -> None:
    page = PAGE.read_text()
    steps = steps_of(page)
    assert steps and len(steps) == page.count("\n$ "), "a command is outside of a console block"

    with sql_broker(context, *broker_settings(page)) as broker:
        port_of(broker)
        for step in steps:
            deadline = time.monotonic() + PATIENCE_SECONDS
            output = run(step.command, broker)
            while step.may_lag and output != step.output and time.monotonic() < deadline:
                time.sleep(0.5)
                output = run(step.command, broker)
            assert output == step.output, f"$ {step.command}\n{output}\nbut the page has:\n{step.output}"

    context.note(f"{len(steps)} commands")
