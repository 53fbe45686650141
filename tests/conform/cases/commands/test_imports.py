"""Imports: files of a folder in all their states, and files of a bucket while brokers are killed."""

import gzip
import json
import os
import random
import shutil
import time
import urllib.request
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from cases.commands import importing
from cases.commands.importing import wait_until
from cases.commands.program import Lipno, consumed
from cases.support import engines, s3, stores
from cases.support.broker import Broker
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.tools import has


def loaded(bootstrap: str) -> list[tuple[str, Any]]:
    """The name in each record's header, and its value."""
    messages: list[Any] = consumed({"bootstrap.servers": bootstrap}, "sales")
    return [(dict(m.headers())["lipno.file"].decode(), json.loads(m.value())) for m in messages]


def check_places(lipno: Lipno, top: Path, broker: Broker) -> None:
    """Only `top` is among the sources, and the broker's data lies in it."""
    (top / "way-out").symlink_to(top.parent)
    for place in (top.parent, top / "way-out", top / "drop" / ".." / "..", f"{top}-2", "/etc", "/nowhere", f"s3://{s3.BUCKET}"):
        has(lipno("import", "add", "x", "--from", place, "--topic", "x", code=2), "import.sources")
    for place in (top, broker.data, broker.data / "logs"):
        has(lipno("import", "add", "x", "--from", place, "--topic", "x", code=2), "own data")
    assert not lipno.json("topic", "list")["topics"]


@pytest.mark.case("imports: files of a folder that are half written, changed, bad or links")
def test_folder(context: Context, folder: str) -> None:
    top = Path(folder) / "top"
    drop = top / "drop"
    (drop / "2026").mkdir(parents=True)
    (top / "secret.csv").write_text("id;price\n666;0\n")
    packed = gzip.compress(b"id;price\n5;5\n")
    files = {
        "a.csv": b"id;price\n1;1\n",
        "2026/b.csv": b"id;price\n2;2,5\n",
        "bad.jsonl": b'{"id": 3}\n{"id"\n',
        "half.csv.gz": packed[:-9],
    }
    for name, content in (files | {"c.csv.part": b"id;price\n4;4\n"}).items():
        (drop / name).write_bytes(content)
    (drop / "link.csv").symlink_to(top / "secret.csv")

    with Broker(context.binary, top / "broker", [f"import.sources={top}"]) as broker:
        lipno = Lipno.at(context, broker)
        check_places(lipno, top, broker)
        lipno("import", "add", "shop", "--from", drop, "--topic", "sales")
        has(lipno("import", "add", "shop", "--from", drop, "--topic", "other", code=2), "exists")
        assert [topic["name"] for topic in lipno.json("topic", "list")["topics"]] == ["sales"]
        has(lipno("import", "add", "again", "--from", drop / "2026", "--topic", "sales", code=2), "already")

        wait_until(broker, lambda now: (now["files_loaded"], now["files_refused"]) == (2, 3))
        has(lipno("import", "status", code=1), "bad.jsonl: line 2", "half.csv.gz", "link.csv: it is a link")
        with urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=60) as page:
            has(page.read().decode(), 'lipno_import_files{import="shop",state="refused"} 3', 'records_total{import="shop"} 2')

        lipno("import", "pause", "shop")
        (drop / "half.csv.gz").write_bytes(packed)
        (drop / "c.csv.part").rename(drop / "c.csv")
        (drop / "a.csv").write_text("id;price\n1;1\n6;6\n")
        (drop / "a.csv").rename(drop / "a.csv.1")
        (drop / "2026/b.csv").write_text("id;price\n2;9,5\n7;7\n")
        for name in ("bad.jsonl", "link.csv"):
            (drop / name).unlink()
        broker.kill()
        broker.start()
        lipno = Lipno.at(context, broker)
        assert wait_until(broker, lambda now: now["state"] == "paused")["records"] == 2

        # A new import of the same place knows what the old one has loaded.
        lipno("import", "remove", "shop", "--yes")
        lipno("import", "add", "shop", "--from", f"file://{drop}/", "--topic", "sales")
        (changed,) = wait_until(broker, lambda now: now["records"] == 5 and now["files_refused"])["refused"]
        assert changed["file"] == "2026/b.csv" and "has changed" in changed["why"]

        wanted = [("2026/b.csv", 2), ("a.csv", 1), ("a.csv.1", 6), ("c.csv", 4), ("half.csv.gz", 5)]
        assert sorted((name, value["id"]) for name, value in loaded(broker.address)) == wanted
        sums = engines.attached(broker.http).execute("SELECT count(*), sum(price), count(kafka_error) FROM lake.lipno_live.sales")
        assert sums.fetchall() == [(5, 18.5, 0)]

        # As after a restore, which brings the records back but not the imports.
        lipno("topic", "delete", "_lipno_imports", "--yes")
        has(lipno("import", "add", "shop", "--from", drop, "--topic", "sales", code=2), "--since")


@pytest.mark.case("imports: a rotated log goes on, and a copy and a refused file that is gone are named")
def test_rotation(context: Context, folder: str) -> None:
    drop = Path(folder) / "drop"
    drop.mkdir()
    log = drop / "app.log"

    def write(number: int) -> None:
        with log.open("a") as file:
            file.write(json.dumps({"id": number}) + "\n")

    with Broker(context.binary, Path(folder) / "broker", [f"import.sources={drop}"]) as broker:

        def wait_for_records(count: int) -> None:
            wait_until(broker, lambda now: now["records"] == count and not now["files_refused"])

        write(0)
        Lipno.at(context, broker)("import", "add", "logs", "--from", drop, "--topic", "sales")
        wait_for_records(1)

        for turn in (1, 2):
            write(10 * turn)
            if turn == 2:
                (drop / "app.log.1").rename(drop / "app.log.2")
            log.rename(drop / "app.log.1")
            write(10 * turn + 1)
            wait_for_records(1 + 2 * turn)
        assert sorted(value["id"] for _, value in loaded(broker.address)) == [0, 10, 11, 20, 21]

        shutil.copy(log, drop / "app.log.bak")
        shutil.copy(log, drop / "copy.log")
        before = (drop / "app.log.2").stat()
        (drop / "app.log.2").write_text('{"id": 7}\n{"id": 77}\n')
        os.utime(drop / "app.log.2", ns=(before.st_atime_ns, before.st_mtime_ns))
        wait_until(broker, lambda now: now["records"] == 6 and now["files_refused"])

        (drop / "app.log.2").unlink()
        gone, copy = wait_until(broker, lambda now: not now["files_refused"])["warnings"]
        assert gone["file"] == "app.log.2" and "is gone" in gone["why"]
        assert copy["file"] == "copy.log" and "stored twice" in copy["why"]


class Dropper:
    """Puts files with numbered rows into the bucket: many small ones, and some that take several transactions."""

    def __init__(self, store: stores.Store, chance: random.Random) -> None:
        self.store = store
        self.chance = chance
        self.rows: dict[str, int] = {}

    def drop(self, rows: int, padding: int) -> None:
        name = f"{self.chance.randrange(100):02}/ž +{len(self.rows)}.{self.chance.choice(['csv', 'jsonl'])}"
        if name.endswith("csv"):
            text = "n,padding\n" + "".join(f"{n},{'x' * padding}\n" for n in range(rows))
        else:
            text = "".join(f'{{"n": {n}, "padding": "{"x" * padding}"}}\n' for n in range(rows))
        self.store.write(f"drop/{name}", text.encode())
        self.rows[name] = rows

    def drop_some(self, with_large: bool) -> None:
        for _ in range(10):
            self.drop(self.chance.randrange(1, 50), 10)
        if with_large:
            self.drop(2_000, 10_000)


@stores.case("imports: kills double and lose no row", pytest.mark.soak)
@pytest.mark.limit(240, full=7200)
def test_kills(context: Context, folder: str, store: stores.Store) -> None:
    # A slice of the soak has a seed, and more time than the gate.
    short_kills = "40" if "LIPNO_SEED" in os.environ else "2"
    kills = int(os.environ.get("IMPORT_KILLS", "200" if context.full else short_kills))
    chance = random.Random(context.seed(1))
    dropper = Dropper(store, chance)
    dropper.drop_some(with_large=False)

    source = store.url("drop")
    with Cluster(context.binary, Path(folder), [f"import.sources={source}", *store.access("import")]) as cluster:
        lipno = Lipno.at(context, cluster.brokers[0])
        lipno("topic", "create", "sales", "--partitions", "3")
        for start in (min(dropper.rows)[:1], "*.csv"):
            has(lipno("import", "add", "shop", "--from", f"{source}/{start}", "--topic", "sales", code=2), "below a prefix")
        lipno("import", "add", "shop", "--from", source, "--topic", "sales")

        interrupted = 0
        for turn in range(kills):
            dropper.drop_some(with_large=turn % 4 == 0)
            # It is listed at once, so that the kill comes while files are loaded.
            before = wait_until(cluster.brokers[0], lambda now: now["state"] != "paused")
            lipno("import", "resume", "shop")
            time.sleep(chance.uniform(0, 1.0 if turn % 4 == 0 else 0.1))
            interrupted += importing.status(cluster.brokers[0]).get("files_loaded", 0) < len(dropper.rows)

            victim = cluster.brokers[before["broker"] - 1] if turn % 3 < 2 else chance.choice(cluster.brokers)
            victim.kill()
            if turn % 2 == 1:
                other = next(broker for broker in cluster.brokers if broker is not victim)
                wait_until(other, lambda now: now["files_loaded"] == len(dropper.rows), 120)
            victim.start()
            cluster.wait_whole()
            lipno = Lipno.at(context, cluster.brokers[0])

        done = wait_until(cluster.brokers[0], lambda now: now["files_loaded"] == len(dropper.rows), 120)
        assert (done["records"], done["files_refused"]) == (sum(dropper.rows.values()), 0)
        found = Counter((name, value["n"]) for name, value in loaded(cluster.bootstrap))
        assert found == Counter((name, n) for name, rows in dropper.rows.items() for n in range(rows))
        table = engines.attached(cluster.brokers[0].http).execute("SELECT count(*), sum(n) FROM lake.lipno_live.sales")
        assert table.fetchall() == [(found.total(), sum(n for _, n in found))]
        context.note(f"{kills} kills, {interrupted} with files left to load; {len(dropper.rows)} files, {found.total()} rows")
