"""The tables and queries of TPC-H."""

from pathlib import Path
from typing import Any

from cases.support import engines

TPCH_TYPES = {"BIGINT": "long", "INTEGER": "int", "VARCHAR": "string"}


def tpch(scale: float) -> tuple[Any, dict[str, str], list[str]]:
    """DuckDB with the tables of TPC-H, the columns of each as `Table` takes them, and the 22 queries."""
    import duckdb_extension_tpch

    d = engines.connect()
    (extension,) = Path(duckdb_extension_tpch.__file__).parent.rglob("*.duckdb_extension")
    d.execute(f"LOAD '{extension}'; CALL dbgen(sf={scale})")
    columns = {
        name: "; ".join(f"{c[0]} {TPCH_TYPES.get(c[1], c[1].lower())}" for c in d.execute(f"DESCRIBE {name}").fetchall())
        for (name,) in d.execute("SHOW TABLES").fetchall()
    }
    return d, columns, [query for (query,) in d.execute("SELECT query FROM tpch_queries()").fetchall()]
