"""What a case is given.

A warning in a client's log fails its case unless the case allows it with a reason: needless retries and odd answers
show there first.
"""

import json
import logging
import os
import re
import socket
import subprocess
from pathlib import Path


class _Warnings(logging.Handler):
    def __init__(self):
        super().__init__(logging.WARNING)
        self.lines = []

    def emit(self, record):
        self.lines.append(f"{record.levelname} {record.name}: {record.getMessage()}")


WARNINGS = _Warnings()

# What a client says of the machine that it runs on, not of the broker.
OF_THE_MACHINE = [
    # kafka-python measures how long its own event loop was held up; on a machine with few cores it often is.
    r"blocking the event loop",
    # librdkafka closes its bootstrap connection when the first metadata comes. If it was slow to ask there for a producer id, it
    # gives up its own request and asks again.
    r"GETPID .*/bootstrap: Local: Broker handle destroyed",
]


def of_the_machine(line):
    return any(re.search(p, line) for p in OF_THE_MACHINE)


def watch_logs():
    logging.getLogger().addHandler(WARNINGS)


def logger(name):
    """For libraries that want to be given one."""
    log = logging.getLogger(name)
    log.setLevel(logging.INFO)
    return log


class Context:
    """Where everything is, and what the case found out."""

    def __init__(self, values):
        self.values = values
        self.bootstrap = values["bootstrap"]
        self.http = values["http"]
        self.binary = values["binary"]
        self.java_port = values.get("java_port")
        self.full = values["full"]
        self.work = Path(values["work"])
        self.lake = Path(values["lake"])
        self.notes = []
        self.versions = []
        self.allowed = []

    def note(self, text):
        self.notes.append(text)

    def seed(self, usual: int) -> int:
        """`cargo xtask soak` gives random cases new seeds."""
        return int(os.environ.get("LIPNO_SEED", usual))

    def version(self, text):
        self.versions.append(text)

    def allow_warning(self, pattern, reason):
        assert reason
        self.allowed.append(re.compile(pattern))

    def allow_lost_connections(self):
        """Allows what librdkafka says of a connection, or a request on it, when the case kills the broker."""
        lost = "FAIL|Disconnected|reset by peer|refused|brokers are down|Broker transport failure"
        self.allow_warning(lost, "the broker is killed on purpose")

    def unexpected_warnings(self):
        return [w for w in WARNINGS.lines if not of_the_machine(w) and not any(a.search(w) for a in self.allowed)]

    def java(self, op, **arguments):
        """Asks the JVM host; an exception there is one here."""
        with socket.create_connection(("127.0.0.1", self.java_port), timeout=300) as s:
            s.sendall(json.dumps({"op": op, **arguments}).encode() + b"\n")
            answer = json.loads(s.makefile("rb").readline())
        if "failed" in answer and op != "member.events":
            raise AssertionError(f"java {op}: {answer['failed']}")
        return answer

    def tool(self, name, *args, stdin="", code=0):
        """Runs one of Kafka's tools by its class and returns its standard output."""
        answer = self.java("tool", **{"class": name, "args": list(args), "stdin": stdin})
        shown = f"{name.rsplit('.', 1)[-1]} {' '.join(args)}"
        assert answer["code"] == code, f"{shown}: exit {answer['code']}\n{answer['out']}\n{answer['err']}"
        self.last_error = answer["err"]
        return answer["out"]

    def tool_alone(self, name, *args):
        """A tool in a JVM of its own, for one that does its last work when the JVM ends."""
        command = [*self.values["java_command"], name, *args]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
        assert done.returncode == 0, f"{name}: exit {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done.stdout
