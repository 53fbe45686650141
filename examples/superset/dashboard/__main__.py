"""`examples/superset/run`: data into two topics, Superset on 127.0.0.1, and a dashboard of both. Runs until Ctrl-C.

Each step adds what is missing and leaves the rest alone: a second start finds everything there, and what somebody
changed in the dashboard stays changed.
"""

import argparse
import contextlib
import json
import os
import signal
import sys
import threading
from pathlib import Path

from . import broker, charts, data, picture
from .api import Superset
from .engines import DuckDb, Engine, LipnoSql
from .server import USER, Server

USUAL_BOOTSTRAP = "127.0.0.1:9092"
USUAL_MONTHS = 6
# Between two days of flights, and between two reloads of the charts.
DAY_SECONDS, REFRESH_SECONDS = 3, 10


def arguments() -> argparse.Namespace:
    p = argparse.ArgumentParser(prog="examples/superset/run", description="A Superset dashboard over two topics.")
    p.add_argument(
        "--bootstrap",
        default=os.environ.get("LIPNO_BOOTSTRAP"),
        help=f"the broker's listener; if none is at {USUAL_BOOTSTRAP}, one is started",
    )
    p.add_argument("--http", default=os.environ.get("LIPNO_HTTP", "127.0.0.1:8181"), help="the broker's http.listeners")
    p.add_argument("--sql", metavar="HOST:PORT", help="the address of lipno-sql; without it, the broker's own")
    p.add_argument("--duckdb", action="store_true", help="query with DuckDB inside Superset, as is done without lipno-sql")
    p.add_argument("--port", type=int, default=8088, help="where Superset listens, on 127.0.0.1")
    p.add_argument(
        "--months",
        type=int,
        choices=range(1, 13),
        metavar="1..12",
        help="how much of 2013 is in the topics; what is there stays. Without it: six months, and then a day every few seconds",
    )
    p.add_argument("--picture", type=Path, metavar="FILE", help="save the dashboard as a PNG with Chromium, then end")
    p.add_argument("--home", type=Path, required=True, help=argparse.SUPPRESS)
    return p.parse_args()


def make_dashboard(superset: Superset, engine: Engine) -> str:
    """The connection, the datasets, the charts and last the dashboard: if it is there, everything is. Its path."""
    path = f"/superset/dashboard/{charts.SLUG}/"
    uri = engine.uri
    database = superset.ensure("database", "database_name", {"database_name": "Lipno", "sqlalchemy_uri": uri})
    if superset.get(f"database/{database}/connection")["result"]["sqlalchemy_uri"] != uri:
        superset.put(f"database/{database}", {"sqlalchemy_uri": uri})
    if superset.find("dashboard", "slug", charts.SLUG) is not None:
        return path
    datasets = {}
    for name in (data.FLIGHTS, data.WEATHER, charts.DAYS):
        sql = {"sql": engine.days_sql} if name == charts.DAYS and engine.days_sql else {}
        datasets[name] = superset.ensure(
            "dataset", "table_name", {"database": database, "schema": engine.schema, "table_name": name, **sql}
        )
    ids = {}
    for chart in (chart for row in charts.ROWS for chart in row):
        body = chart.body(datasets[chart.dataset])
        body.update({name: json.dumps(body[name]) for name in ("params", "query_context")})
        ids[chart.name] = superset.ensure("chart", "slice_name", body)
    metadata = {
        "positions": charts.layout(ids),
        "native_filter_configuration": charts.filters(datasets[data.FLIGHTS]),
        "filter_bar_orientation": "HORIZONTAL",
        "color_scheme": "supersetColors",
        "label_colors": charts.COLORS,
        "cross_filters_enabled": True,
        "refresh_frequency": REFRESH_SECONDS,
    }
    # Superset gives charts their places when a dashboard is changed, not when it is made. The slug comes last, too,
    # because it says that the dashboard is whole.
    dashboard = superset.post("dashboard/", {"dashboard_title": charts.TITLE})["id"]
    whole = {"slug": charts.SLUG, "published": True, "json_metadata": json.dumps(metadata)}
    superset.put(f"dashboard/{dashboard}", whole)
    return path


def serve(server: Server, engine: Engine, picture_to: Path | None) -> int:
    if not server.runs_already():
        server.start()
    superset = Superset(server.url, USER, server.password)
    dashboard = make_dashboard(superset, engine)
    print(f"\n{server.url}{dashboard}\nuser {USER}, password {server.password}", flush=True)
    if picture_to:
        picture.take(server, dashboard, sum(map(len, charts.ROWS)), picture_to)
        return 0
    print("Ctrl-C ends it" if server.process else "it runs already: reload the page to see new rows", flush=True)
    return server.wait()


def run(args: argparse.Namespace, bootstrap: str, http: str) -> int:
    broker.find(bootstrap, http)
    address = None if args.duckdb else args.sql or broker.sql_address(http)
    if not address and not args.duckdb:
        print(f"the broker runs no lipno-sql, so DuckDB answers. `{broker.BUILD_SQL}` builds it", flush=True)
    engine = LipnoSql(address) if address else DuckDb(http)
    # Each engine has its own datasets, and so its own Superset.
    server = Server(args.home / "sql" if address else args.home, args.port)
    server.find_port()
    engine.prepare(data.produce(bootstrap, args.months or USUAL_MONTHS))
    server.prepare()
    if not (args.months or args.picture or server.runs_already()):
        threading.Thread(target=data.replay, args=(bootstrap, DAY_SECONDS), daemon=True).start()
    try:
        return serve(server, engine, args.picture)
    finally:
        server.stop()


def main() -> int:
    args = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with contextlib.suppress(KeyboardInterrupt):
        if args.bootstrap or broker.answers(USUAL_BOOTSTRAP):
            return run(args, args.bootstrap or USUAL_BOOTSTRAP, args.http)
        with broker.own(args.home / "data") as (bootstrap, http):
            return run(args, bootstrap, http)
    return 0


if __name__ == "__main__":
    sys.exit(main())
