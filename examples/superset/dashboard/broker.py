"""Finds the broker and its `lipno-sql`, or starts a broker for this example."""

import json
import logging
import re
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

ROOT = Path(__file__).resolve().parents[3]
BUILD_SQL = "cargo build --release --manifest-path sql/Cargo.toml --target-dir target"


def answers(bootstrap: str) -> bool:
    quiet = logging.getLogger("librdkafka")
    quiet.addHandler(logging.NullHandler())
    quiet.propagate = False
    try:
        AdminClient({"bootstrap.servers": bootstrap}, logger=quiet).list_topics(timeout=5)
    except KafkaException:
        return False
    return True


def find(bootstrap: str, http: str) -> None:
    """Ends with a message that says what to do unless both of the broker's ports answer."""
    if not answers(bootstrap):
        start = "start one with `cargo run --release`, or say where it is"
        raise SystemExit(f"no broker answers at {bootstrap}: {start} with --bootstrap HOST:PORT")
    try:
        with urllib.request.urlopen(f"http://{http}/v1/config", timeout=5):
            pass
    except (urllib.error.URLError, OSError, ValueError) as e:
        raise SystemExit(
            f"the broker's catalog does not answer at http://{http} ({e}): say where it is with --http HOST:PORT"
        ) from None


def sql_address(http: str) -> str | None:
    """Where the broker's `lipno-sql` listens; None if it runs none, or does not say."""
    for _ in range(100):
        try:
            with urllib.request.urlopen(f"http://{http}/console/v1/session", timeout=5) as answer:
                session = json.load(answer)
        except (urllib.error.URLError, OSError, ValueError):
            break
        if session.get("sql_port"):
            return f"{http.rpartition(':')[0]}:{session['sql_port']}"
        if "is starting" not in session.get("why_no_sql", ""):
            break
        time.sleep(0.1)
    return None


@contextmanager
def own(data: Path) -> Iterator[tuple[str, str]]:
    """Builds both programs and starts a broker; gives its Kafka and its HTTP address."""
    print("no broker runs, so one is built and started: the first time that takes about half an hour on two cores", flush=True)
    for build in ("cargo build --release", BUILD_SQL):
        subprocess.run(build.split(), cwd=ROOT, check=True)
    command = [str(ROOT / "target/release/lipno"), "--data-dir", str(data)]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as broker:
        try:
            found = re.search(r"kafka (\S+) http (\S+) ", broker.stdout.readline() if broker.stdout else "")
            if not found:
                raise SystemExit("the broker did not start: its log says why")
            yield found[1], found[2]
        finally:
            broker.terminate()
