"""A broker's topics as a SQLAlchemy database: `duckdb+lipno://HOST:PORT`, the address of the broker's `http.listeners`.

It is duckdb-engine with the broker's Iceberg catalog attached as `lake`: a topic is the table `lake.lipno.<topic>`.
Every connection is a DuckDB of its own, so a query sees all that is committed by then. `?time_zone=America/New_York`
says when days begin; the default is UTC. `register()` makes the name known, called by superset_config.py; the program
that waits for the first rows uses `attach()`.
"""

from pathlib import Path
from typing import Any

import duckdb
import duckdb_engine
from sqlalchemy.dialects import registry
from sqlalchemy.engine import URL, Connection

EXTENSIONS = ("avro", "httpfs", "iceberg")


def attach(connection: Any, address: str, time_zone: str) -> None:
    """Loads what reads Iceberg and attaches the broker's catalog."""
    packages = Path(duckdb.__file__).parent.parent
    for name in EXTENSIONS:
        # The extension as a package of this environment; without it DuckDB downloads its own.
        files = list(packages.glob(f"duckdb_extension_{name}/**/*.duckdb_extension"))
        if not files:
            connection.execute(f"INSTALL {name}")
        quoted = str(files[0] if files else name).replace("'", "''")
        connection.execute(f"LOAD '{quoted}'")
    connection.execute(f"SET TimeZone = '{time_zone}'")
    connection.execute(f"ATTACH '' AS lake (TYPE ICEBERG, ENDPOINT 'http://{address}', AUTHORIZATION_TYPE 'none')")


class LipnoDialect(duckdb_engine.Dialect):
    driver = "lipno"

    def create_connect_args(self, url: URL) -> tuple[tuple[()], dict[str, Any]]:
        return (), {
            "address": f"{url.host or '127.0.0.1'}:{url.port or 8181}",
            "time_zone": url.query.get("time_zone", "UTC"),
        }

    def connect(self, address: str, time_zone: str, **options: Any) -> Any:
        config = {**options.pop("config", {}), "allow_unsigned_extensions": "true"}
        connection = super().connect(database=":memory:", config=config, **options)
        attach(connection, address, time_zone)
        return connection

    def get_columns(self, connection: Connection, table_name: str, schema: str | None = None, **options: Any) -> Any:
        # DuckDB knows the columns of a table of a catalog once it has read from it, and names one column "__" before.
        table = self.identifier_preparer.quote(table_name)
        place = f"{self.identifier_preparer.format_schema(schema)}." if schema else ""
        connection.exec_driver_sql(f"SELECT * FROM {place}{table} LIMIT 0")
        return super().get_columns(connection, table_name, schema, **options)


def register() -> None:
    registry.register("duckdb.lipno", __name__, LipnoDialect.__name__)
