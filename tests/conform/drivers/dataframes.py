"""Reads the shop with the libraries of analysts, and prints what each has got, as JSON.

`cases/sql/test_dataframes.py` runs it in an environment of its own, with the URIs of `lipno-sql` and of PostgreSQL.
"""

import asyncio
import json
import sys
from typing import Any

import asyncpg
import ibis
import pandas
import polars
from adbc_driver_postgresql import dbapi
from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgcompleter import PGCompleter
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from prompt_toolkit.document import Document

COLUMNS = ["id", "item", "qty", "price", "weight", "share", "is_paid", "sold", "packed", "due", "tags", "address", "raw", "big"]
EVERYTHING = "SELECT * FROM sales ORDER BY id"

Answers = dict[str, Any]


def of_polars(frame: polars.DataFrame) -> list[Any]:
    return [frame.schema, *frame.rows()]


def with_adbc(uri: str) -> Answers:
    with dbapi.connect(uri) as connection, connection.cursor() as cursor:
        frame = pandas.read_sql(EVERYTHING, connection)[COLUMNS]
        cursor.execute("SELECT count(*) FROM sales WHERE qty > $1 AND country = $2", (3, "CZ"))

        return {
            "ADBC with parameters": cursor.fetchall(),
            "ADBC under pandas": [frame.dtypes.to_dict(), *frame.to_dict("records")],
            "ADBC under polars": of_polars(polars.read_database_uri(EVERYTHING, uri, engine="adbc")[COLUMNS]),
        }


async def with_asyncpg(uri: str) -> Answers:
    connection = await asyncpg.connect(uri)
    sales = await connection.fetch(EVERYTHING)
    chosen = await connection.fetch("SELECT id, item FROM sales WHERE id = ANY($1) ORDER BY id", [3, 5])
    await connection.close()

    return {"asyncpg": [[sale[name] for name in COLUMNS] for sale in sales], "asyncpg with an array": chosen}


def with_connectorx(uri: str, headers: str) -> Answers:
    query = f"SELECT {', '.join(COLUMNS)}, {headers}::text AS headers FROM sales ORDER BY id"
    return {"connectorx": of_polars(polars.read_database_uri(query, uri, engine="connectorx"))}


def with_ibis(uri: str) -> Answers:
    connection = ibis.connect(uri)
    sales, customers = connection.table("sales"), connection.table("customers")

    joined = sales.filter(sales.is_paid).join(customers, sales.customer == customers.id)
    totals = joined.group_by("segment").aggregate(count=joined.count(), total=joined.price.sum()).order_by("segment")

    return {
        "ibis's tables": sorted({"sales", "customers"}.intersection(connection.list_tables())),
        "ibis's types": sales.select(COLUMNS).schema().types,
        "ibis's rows": sales.order_by("id").limit(20).execute()[COLUMNS].to_dict("records"),
        "ibis's totals": totals.execute().to_dict("records"),
        "ibis's own SQL": connection.sql("SELECT max(qty) AS most FROM sales").execute().to_dict("records"),
    }


def with_pgcli(uri: str) -> Answers:
    executor, completer = PGExecute(dsn=uri), PGCompleter()
    # pgcli does this in a thread, where an error would pass unseen.
    for refresh in CompletionRefresher.refreshers.values():
        refresh(completer, executor)

    completions = completer.get_completions(Document("SELECT * FROM sales s WHERE s.is_p"), None)
    ((_, described, *_),) = executor.run(r"\d sales", PGSpecial())

    return {
        "pgcli's completions": [completion.text for completion in completions],
        "pgcli's description": [column[:2] for column in described if column[0] in COLUMNS],
    }


def answers(uri: str, headers: str) -> dict[str, list[str]]:
    found = with_adbc(uri) | asyncio.run(with_asyncpg(uri)) | with_connectorx(uri, headers) | with_ibis(uri) | with_pgcli(uri)
    # `repr` shows the types, too.
    return {name: list(map(repr, rows)) for name, rows in found.items()}


if __name__ == "__main__":
    ours, theirs = sys.argv[1:]
    json.dump([answers(ours, "kafka_headers"), answers(theirs, "'{}'::jsonb[]")], sys.stdout)
