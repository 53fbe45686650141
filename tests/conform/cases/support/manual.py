"""Reads the commands of the manual's pages, and runs them as a reader's shell does.

Invariant: it needs only Python's own modules, because the trial of the container image imports it, too.
"""

import re
import shlex
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from cases.support.paths import ROOT

README = ROOT / "README.md"
TUTORIAL = ROOT / "docs/tutorial.md"
# Only where a page tells its reader to wait may a command be repeated.
ASKS_TO_WAIT = "After a few seconds"
PATIENCE_SECONDS = 60
OPTIONAL_HEADING = re.compile(r"^## \d+\. Optional", re.MULTILINE)


@dataclass(frozen=True)
class Step:
    command: str
    # Both outputs, as a terminal shows them.
    output: str
    may_lag: bool
    # It needs another program than `lipno`.
    is_optional: bool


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
            steps.append(Step(command, output.rstrip(), ASKS_TO_WAIT in prose, bool(OPTIONAL_HEADING.search(prose))))
    assert steps and len(steps) == page.count("\n$ "), "a command is outside of a console block"
    return steps


@dataclass(frozen=True)
class Shell:
    """Has only these variables, and so only the programs in their `PATH`."""

    folder: Path
    environment: dict[str, str]

    def run(self, command: str) -> str:
        """What the command prints. If it fails, the exit code stands before that."""
        done = subprocess.run(
            [str(shutil.which("bash")), "-o", "pipefail", "-c", command],
            cwd=self.folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=100,
        )
        return f"exit {done.returncode}: {done.stdout}" if done.returncode else done.stdout.rstrip()

    def check(self, step: Step) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        output = self.run(step.command)
        while step.may_lag and output != step.output and time.monotonic() < deadline:
            time.sleep(0.5)
            output = self.run(step.command)
        assert output == step.output, f"$ {step.command}\n{output}\nbut the page has:\n{step.output}"

    def check_readme(self) -> None:
        """The README shows no output, but the record that it produces must come back."""
        # That of a mirror needs another cluster.
        blocks = "".join(b for b in re.findall(r"```sh\n(.*?)```", README.read_text(), re.DOTALL) if "lipno mirror" not in b)
        commands = re.findall(r"^.*\blipno (?:produce|consume|sql) .*$", blocks, re.MULTILINE)
        outputs = [self.run(command) for command in commands]
        wanted = ["1 record was sent", "Czechia", "Czechia"]
        for command, output, text in zip(commands, outputs, wanted, strict=True):
            assert text in output and not output.startswith("exit "), f"$ {command}\n{output}"
