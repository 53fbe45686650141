"""The two ways from Superset to the tables: `lipno-sql` on PostgreSQL's protocol, and DuckDB inside Superset."""

import time
from contextlib import closing
from urllib.parse import quote

import duckdb
import psycopg2

from . import charts, lake

# Where the flights leave: days begin at its midnight.
TIME_ZONE = "America/New_York"


class LipnoSql:
    """Reads the live tables. The join of both topics is a scheduled table, which all viewers share."""

    schema = "public"
    days_sql: str | None = None

    def __init__(self, address: str) -> None:
        self.uri = f"postgresql://superset@{address}/lipno?options={quote(f'-ctimezone={TIME_ZONE}')}"

    def prepare(self, counts: dict[str, int]) -> None:
        query = charts.days_sql(self.schema, f"date_trunc('day', f.departure, '{TIME_ZONE}')")
        try:
            with closing(psycopg2.connect(self.uri)) as connection, connection.cursor() as cursor:
                connection.autocommit = True
                cursor.execute(
                    f"CREATE MATERIALIZED VIEW IF NOT EXISTS {charts.DAYS} WITH (every = '5 seconds', keep = '1 hour') AS {query}"
                )
                for table in (*counts, charts.DAYS):
                    cursor.execute(f"SELECT count(*) FROM {table}")
                    print(f"{cursor.fetchone()[0]:,} rows in {table}", flush=True)
        except psycopg2.Error as e:
            raise SystemExit(f"lipno-sql: {e}") from None


class DuckDb:
    """Reads the committed tables. Each chart joins the topics itself."""

    schema = "lake.lipno"
    days_sql: str | None = charts.days_sql(schema, "date_trunc('day', f.departure)")

    def __init__(self, http: str) -> None:
        self.http, self.uri = http, f"duckdb+lipno://{http}/?time_zone={TIME_ZONE}"

    def rows(self, d: duckdb.DuckDBPyConnection, topic: str) -> int:
        try:
            found = d.execute(f"SELECT count(*) FROM {self.schema}.{topic}").fetchone()
        except duckdb.CatalogException:
            return 0
        return int(found[0]) if found else 0

    def prepare(self, counts: dict[str, int]) -> None:
        """Waits until the tables have what the topics have."""
        with duckdb.connect(config={"allow_unsigned_extensions": "true"}) as d:
            lake.attach(d, self.http, TIME_ZONE)
            deadline = time.monotonic() + 120
            for topic, wanted in counts.items():
                while (there := self.rows(d, topic)) < wanted:
                    if time.monotonic() > deadline:
                        raise SystemExit(f"{topic} has {there} of {wanted} rows after two minutes: look at `lipno lake status`")
                    time.sleep(0.5)
                print(f"{there:,} rows in {self.schema}.{topic}", flush=True)


Engine = LipnoSql | DuckDb
