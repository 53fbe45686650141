"""Runs dbt on examples/dbt, and knows from DuckDB which rows each model must have."""

import contextlib
import json
import os
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import duckdb
import pyarrow
from dashboard import data

from cases.support.background import Background
from cases.support.context import Context
from cases.support.paths import ROOT
from cases.support.sql import Connection, Row, rows
from cases.support.topics import send

EXAMPLE = ROOT / "examples/dbt"
VIEW = "nyc_staging.flights"
# For each model: what is selected from it, and DuckDB's query of the records.
MODELS = {
    "nyc.airports": ("code, airport", "FROM airports"),
    VIEW: ("count(*), sum(miles)", "SELECT count(*), sum(miles) FROM nyc_flights"),
    "nyc_marts.airlines": (
        "*",
        """SELECT airline, count(*), count(*) FILTER (delay_minutes >= 15), round(avg(delay_minutes)::decimal(18, 9), 1)
        FROM nyc_flights GROUP BY ALL""",
    ),
    "nyc_marts.airport_days": (
        "*",
        """SELECT code, day, count(*), max(delay_minutes), any_value(rain)
        FROM (SELECT *, departure::timestamptz::date AS day FROM nyc_flights) NATURAL JOIN airports
        NATURAL LEFT JOIN (
            SELECT airport, hour::timestamptz::date AS day, sum(rain_inches)::decimal(9, 2) AS rain FROM nyc_weather GROUP BY ALL
        ) GROUP BY ALL""",
    ),
    "nyc_marts.routes": ("*", "SELECT airport, destination, count(*), max(miles) FROM nyc_flights GROUP BY ALL"),
    "nyc_marts.cancellations": (
        "extract(epoch FROM departure), airport, flight",
        "SELECT epoch(departure::timestamptz), airport, flight FROM nyc_flights WHERE cancelled",
    ),
}
STORED = set(MODELS) - {VIEW}

Mart = dict[str, Counter[Row]]
Records = dict[str, list[data.Record]]


def records_of(months: int) -> Records:
    return {topic: [r for records in partitions.values() for r in records] for topic, partitions in data.topics(months).items()}


def mart_of(records: Records) -> Mart:
    with duckdb.connect() as oracle:
        oracle.execute("SET TimeZone = 'America/New_York'")
        oracle.register("airports", pyarrow.table({"code": list(data.AIRPORTS), "airport": list(data.AIRPORTS.values())}))
        for topic, values in records.items():
            oracle.register(topic, pyarrow.Table.from_pylist(values))

        return {model: Counter(oracle.execute(query).fetchall()) for model, (_, query) in MODELS.items()}


def portions(count: int, bootstrap: str, **config: Any) -> Iterator[Mart]:
    """Each step produces a part of January, and gives the mart that a build must then make."""
    january = records_of(1)
    sent: Records = {topic: [] for topic in january}

    for n in range(count):
        for topic, records in january.items():
            send(bootstrap, topic, map(json.dumps, records[n::count]), **config)
            sent[topic] += records[n::count]

        yield mart_of(sent)


def check(connection: Connection, *allowed: Mart) -> None:
    """Each model has exactly the rows that it has in one of these."""
    for model, (selected, _) in MODELS.items():
        found = Counter(rows(connection, f"SELECT {selected} FROM {model}"))
        differences = [(list(found - mart[model])[:3], list(mart[model] - found)[:3]) for mart in allowed]
        assert ([], []) in differences, f"{model} has {found.total()} rows; extra and missing ones: {differences}"


@contextlib.contextmanager
def watched(connection: Connection, old: Mart, new: Mart) -> Iterator[None]:
    """A reader checks all models over and over."""
    done = threading.Event()

    def read() -> None:
        while not done.is_set():
            check(connection, old, new)

    reader = Background(read)
    try:
        yield
    finally:
        done.set()
        reader.join()


class Dbt:
    """The real program. What it writes stays in the case's folder."""

    def __init__(self, context: Context, port: int, project: Path = EXAMPLE, **variables: str) -> None:
        self.program = Path(context.values["dbt_python"]).with_name("dbt")
        self.project, self.target = project, context.work / "target"
        self.variables = {
            "LIPNO_SQL_HOST": "127.0.0.1",
            "LIPNO_SQL_PORT": str(port),
            "DBT_PROFILES_DIR": str(EXAMPLE),
            "DBT_TARGET_PATH": str(self.target),
            "DBT_LOG_PATH": str(context.work),
            "DBT_USE_COLORS": "false",
            "DO_NOT_TRACK": "1",
            **variables,
        }

    def start(self, *words: str) -> subprocess.Popen[str]:
        command, env = [str(self.program), *words], os.environ | self.variables
        return subprocess.Popen(command, cwd=self.project, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)

    def run(self, *words: str, code: int = 0) -> None:
        with self.start(*words) as process:
            said = process.stdout.read()

        assert process.returncode == code, said[-3000:]

    def artifact(self, name: str) -> Any:
        return json.loads((self.target / f"{name}.json").read_text())
