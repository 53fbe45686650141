"""`examples/dbt/run`: produces flights and weather to two topics, runs dbt on them, and shows one model."""

import argparse
import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import psycopg2
from dashboard import broker, data

PROJECT = Path(__file__).resolve().parent
USUAL_BOOTSTRAP = "127.0.0.1:9092"
QUERY = "SELECT airline, flights, mean_delay_minutes FROM nyc_marts.airlines ORDER BY flights DESC LIMIT 5"


def arguments() -> argparse.Namespace:
    p = argparse.ArgumentParser(prog="examples/dbt/run", description="A mart of two topics, built by dbt.")
    p.add_argument(
        "--bootstrap",
        default=os.environ.get("LIPNO_BOOTSTRAP"),
        help=f"the broker's listener; if none is at {USUAL_BOOTSTRAP}, one is started",
    )
    p.add_argument("--http", default=os.environ.get("LIPNO_HTTP", "127.0.0.1:8181"), help="the broker's http.listeners")
    p.add_argument("--sql", metavar="HOST:PORT", help="the address of lipno-sql; without it, the broker's own")
    p.add_argument("--months", type=int, default=6, choices=range(1, 13), metavar="1..12", help="how much of 2013 is produced")
    p.add_argument("--home", type=Path, required=True, help=argparse.SUPPRESS)
    return p.parse_args()


def dbt(address: str, home: Path, *words: str) -> None:
    host, _, port = address.rpartition(":")
    settings = {
        "LIPNO_SQL_HOST": host,
        "LIPNO_SQL_PORT": port,
        "DBT_TARGET_PATH": str(home / "target"),
        "DBT_LOG_PATH": str(home / "logs"),
        "DO_NOT_TRACK": "1",
    }

    if code := subprocess.call([Path(sys.executable).with_name("dbt"), *words], cwd=PROJECT, env=os.environ | settings):
        raise SystemExit(code)


def show(address: str) -> None:
    print(f"\n{QUERY}")

    with closing(psycopg2.connect(f"postgresql://dbt@{address}/lipno")) as connection, connection.cursor() as cursor:
        cursor.execute(QUERY)
        for airline, flights, delay in cursor:
            print(f"  {airline:24}{flights:8,}{delay:8}")


def run(args: argparse.Namespace, bootstrap: str, http: str) -> None:
    broker.find(bootstrap, http)
    address = args.sql or broker.sql_address(http)
    if not address:
        raise SystemExit(f"the broker runs no lipno-sql: `{broker.BUILD_SQL}` builds it")

    for topic, count in data.produce(bootstrap, args.months).items():
        print(f"{count:,} records in {topic}", flush=True)

    home = args.home.resolve()
    dbt(address, home, "build")
    dbt(address, home, "docs", "generate", "--static")

    show(address)
    print(f"\nthe mart's documentation: {(home / 'target/static_index.html').as_uri()}")


def main() -> None:
    args = arguments()

    if args.bootstrap or broker.answers(USUAL_BOOTSTRAP):
        run(args, args.bootstrap or USUAL_BOOTSTRAP, args.http)
    else:
        with broker.own(args.home / "data") as (bootstrap, http):
            run(args, bootstrap, http)


if __name__ == "__main__":
    main()
