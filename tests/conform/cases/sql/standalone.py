"""`lipno-sql` apart from a broker."""

import contextlib
import subprocess
from collections.abc import Iterator

from cases.support.context import Context
from cases.support.sql import program


class Process:
    """A `lipno-sql` on its own."""

    def __init__(self, context: Context, http: str, *flags: str, port: int = 0) -> None:
        with (context.work / "sql.log").open("ab") as log:
            command = [program(context), "--http", http, "--listen", f"127.0.0.1:{port}", *flags]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True)
        self.port = int(self.process.stdout.readline().rpartition(":")[2])

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(30)


@contextlib.contextmanager
def alone(context: Context, http: str, *flags: str) -> Iterator[Process]:
    process = Process(context, http, *flags)
    try:
        yield process
    finally:
        process.kill()
