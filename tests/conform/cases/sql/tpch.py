"""The tables and queries of TPC-H."""

import subprocess
from typing import Any

from cases.support import engines
from cases.support.context import Context

TPCH_TYPES = {"BIGINT": "long", "INTEGER": "int", "VARCHAR": "string"}
GENERATE = """
import sys, pathlib, duckdb, duckdb_extension_tpch
(extension,) = pathlib.Path(duckdb_extension_tpch.__file__).parent.rglob("*.duckdb_extension")
with duckdb.connect(sys.argv[1]) as database:
    database.execute(f"LOAD '{extension}'; CALL dbgen(sf={sys.argv[2]})")
    database.execute("CREATE SCHEMA about; CREATE TABLE about.queries AS FROM tpch_queries()")
"""


def tpch(context: Context, scale: float) -> tuple[Any, dict[str, str], list[str]]:
    """DuckDB with the tables of TPC-H, the columns of each as `Table` takes them, and the 22 queries."""
    file = context.work / "tpch.duckdb"
    subprocess.run([context.values["old_duckdb_python"], "-c", GENERATE, file, str(scale)], check=True)

    d = engines.connect()
    quoted = str(file).replace("'", "''")
    d.execute(f"ATTACH '{quoted}' AS made (READ_ONLY); COPY FROM DATABASE made TO memory; DETACH made")
    file.unlink()
    columns = {
        name: "; ".join(f"{c[0]} {TPCH_TYPES.get(c[1], c[1].lower())}" for c in d.execute(f"DESCRIBE {name}").fetchall())
        for (name,) in d.execute("SHOW TABLES").fetchall()
    }
    return d, columns, [query for (query,) in d.execute("SELECT query FROM about.queries ORDER BY query_nr").fetchall()]
