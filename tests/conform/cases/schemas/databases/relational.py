"""Random changes and DDL in PostgreSQL or MySQL."""

import itertools
import json
import random
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pyarrow as pa

from cases.schemas.databases.dialects import NUMBER, Column, Dialect

# Few enough that sessions meet, and so many that most wrong rows are not written again before they are compared.
KEYS = 40


@dataclass
class Table:
    """`target` is the last part of its topic's name. Shards have the same."""

    name: str
    target: str
    columns: dict[str, Column]
    sends_truncates: bool = True
    key: str = "id"


class Database:
    def __init__(self, dialect: Dialect, tables: list[Table], chance: random.Random) -> None:
        self.dialect = dialect
        self.tables = tables
        self.chance = chance
        self.targets = sorted({table.target for table in tables})
        self.serial = itertools.count(10**6)
        self.scale = 2
        # For tables whose events have no log position: returns once the connector has sent the row with this key.
        self.waits_until_sent: dict[str, Callable[[int], None]] = {}
        self.cursor = dialect.connect().cursor()

        self.execute("CREATE TABLE signals (id varchar(64) PRIMARY KEY, type varchar(32), data varchar(2048))")
        for table in tables:
            columns = ", ".join(f"{name} {column.kind}" for name, column in table.columns.items())
            self.execute(f"CREATE TABLE {table.name} (id int PRIMARY KEY, {columns})")
            self.execute(insert(table, range(0, KEYS, 3), table.columns, chance))

    def execute(self, statement: str) -> None:
        """Tries again if the statement has lost a deadlock."""
        for attempts_left in reversed(range(10)):
            try:
                self.cursor.execute(statement)
                return
            except Exception as error:
                if not attempts_left or not self.dialect.is_conflict(error):
                    raise

    def rows(self, target: str) -> pa.Table:
        shards = [table for table in self.tables if table.target == target]
        columns = {shards[0].key: NUMBER} | shards[0].columns
        selected = ", ".join(column.read.format(name) for name, column in columns.items())

        self.execute(" UNION ALL ".join(f"SELECT {selected} FROM {shard.name}" for shard in shards))
        return pa.Table.from_pylist([dict(zip(columns, row, strict=True)) for row in self.cursor.fetchall()])

    def session(self, chance: random.Random, pause: float, ended: threading.Event) -> None:
        with self.dialect.connect() as connection:
            cursor = connection.cursor()
            while not ended.wait(chance.random() / 20):
                try:
                    self.transact(cursor, chance, pause)
                except Exception as error:
                    if not self.dialect.is_conflict(error):
                        raise
                    cursor.execute("ROLLBACK")

    def transact(self, cursor: Any, chance: random.Random, pause: float) -> None:
        table = chance.choice(self.tables)

        cursor.execute("BEGIN")
        for _ in range(chance.choice((1, 1, 2, 4))):
            self.change(cursor, table, chance)
            time.sleep(chance.random() * pause)
        cursor.execute("COMMIT" if chance.random() < 0.95 else "ROLLBACK")

    def change(self, cursor: Any, table: Table, chance: random.Random) -> None:
        key = chance.randint(-KEYS, KEYS)
        if chance.random() < 0.08:
            self.dialect.load(cursor, f"{table.name} ({table.key}, amount)", ((key + n, n) for n in range(3)))
            return

        some = dict(chance.sample(list(table.columns.items()), chance.randint(1, 3)))
        assignments = ", ".join(f"{name} = {value_of(column, chance)}" for name, column in some.items())
        one = f"{table.key} = {key}"
        several = f"{table.key} BETWEEN {key} AND {key + 6}"
        weights = {
            insert(table, range(key, key + 1), some, chance): 30,
            f"UPDATE {table.name} SET {assignments} WHERE {one}": 20,
            f"UPDATE {table.name} SET amount = amount + 1 WHERE {several}": 8,
            f"UPDATE {table.name} SET {table.key} = {chance.randint(-KEYS, KEYS)} WHERE {one}": 25,
            f"UPDATE {table.name} SET {table.key} = -{table.key}, price = price + 1 WHERE {several}": 8,
            f"DELETE FROM {table.name} WHERE {one}": 12,
            f"DELETE FROM {table.name} WHERE {several}": 3,
        }

        (statement,) = chance.choices(list(weights), list(weights.values()))
        cursor.execute(statement)

    def add_row(self, table: Table) -> int:
        key = next(self.serial)
        self.execute(insert(table, range(key, key + 1), table.columns, self.chance))
        return key

    def mark(self) -> None:
        for table in self.tables:
            self.add_row(table)

    def truncate(self) -> None:
        """Truncates one table of each topic, within the same second as the inserts around it."""
        for target in self.targets:
            table = self.chance.choice([table for table in self.tables if table.target == target])
            if table.sends_truncates:
                self.add_row(table)
                self.execute(f"TRUNCATE {table.name}")
                self.add_row(table)

    def add_column(self) -> None:
        name = f"added_{next(self.serial)}"
        for table in self.tables:
            self.add_to(table, name)

    def drop_column(self) -> None:
        if added := [name for name in self.tables[0].columns if name.startswith("added_")]:
            for table in self.tables:
                self.drop_from(table, added[0])

    def drop_and_add_column(self) -> None:
        for table in self.tables:
            column = self.drop_from(table, "ratio")

            # Only its time of sending tells that a change without the column is later than the rows in other partitions.
            if wait_until_sent := self.waits_until_sent.get(table.name):
                wait_until_sent(self.add_row(table))
                self.add_row(table)

            self.add_to(table, "ratio", column)

    def add_to(self, table: Table, name: str, column: Column = NUMBER) -> None:
        self.execute(f"ALTER TABLE {table.name} ADD COLUMN {name} {column.kind}")
        table.columns = table.columns | {name: column}
        self.add_row(table)

    def drop_from(self, table: Table, dropped: str) -> Column:
        column = table.columns[dropped]
        table.columns = {name: kept for name, kept in table.columns.items() if name != dropped}
        self.execute(f"ALTER TABLE {table.name} DROP COLUMN {dropped}")

        # Only a change tells the topic that the column has gone.
        self.add_row(table)
        return column

    def widen(self) -> None:
        self.scale += 1
        for table in self.tables:
            kinds = {table.key: "bigint", "amount": "bigint", "price": f"numeric({10 + self.scale},{self.scale})"}
            changes = ", ".join(itertools.starmap(self.dialect.change_type.format, kinds.items()))
            self.execute(f"ALTER TABLE {table.name} {changes}")

    def next_log_file(self) -> None:
        self.execute(self.dialect.next_log_file)

    def rename_key(self) -> None:
        name = f"id_{next(self.serial)}"
        for table in self.tables:
            self.execute(f"ALTER TABLE {table.name} RENAME COLUMN {table.key} TO {name}")
            table.key = name
            self.add_row(table)

    def request_snapshot(self) -> None:
        request = json.dumps({"data-collections": [f"public.{table.name}" for table in self.tables]})
        self.execute(f"INSERT INTO signals VALUES ('{next(self.serial)}', 'execute-snapshot', '{request}')")


def value_of(column: Column, chance: random.Random) -> str:
    return column.value.format(n=chance.randrange(10**6))


def insert(table: Table, keys: range, columns: dict[str, Column], chance: random.Random) -> str:
    rows = (f"({key}, {', '.join(value_of(column, chance) for column in columns.values())})" for key in keys)
    return f"INSERT INTO {table.name} ({table.key}, {', '.join(columns)}) VALUES {', '.join(rows)}"
