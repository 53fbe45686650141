"""Rows that a restore or a recovery has left out stay in the lake, and `lipno lake repair` makes a topic of them."""

import shutil
import subprocess

import pytest

from cases.recovery.repairing import (
    NO_UPKEEP,
    SWEEPS,
    consumed,
    file_of,
    own_broker,
    repair,
    stopped,
    wait_for_sweep,
    write,
    write_tens,
)
from cases.support.broker import wait_for
from cases.support.cold import COLD, restore
from cases.support.context import Context
from cases.support.schemas import expect
from cases.support.topics import create


@pytest.mark.case("left out: files that reach a copy after its restore are not swept")
@pytest.mark.limit(180)
def test_late_files(context: Context) -> None:
    lake = context.work / "lake"
    copy = context.work / "copy"
    partitions = {"one": 1, "shared": 12}
    with own_broker(context, f"lake.url={lake}", NO_UPKEEP) as b:
        for topic, count in partitions.items():
            create(b.bootstrap, topic, count, **COLD)
            write(b, topic, range(12), count)
        with stopped(b):
            shutil.copytree(lake, copy)

        for topic, count in partitions.items():
            write(b, topic, range(100, 112), count)
            write(b, topic, range(112, 124), count)
        with stopped(b):
            b.settings.append(f"lake.url={copy}")
            restore(b)

        # The first late file of each table looks replaced, and the second uncommitted.
        for topic, count in partitions.items():
            write(b, topic, range(12, 24), count)
        late = [path.relative_to(lake) for path in lake.glob("lipno/*/data/*/*/*.parquet")]
        late = [path for path in late if not (copy / path).exists()]
        own = list(copy.glob("lipno/*/data/*/*/*.parquet"))
        assert any("kp=many" in path.parts for path in late), late
        for path in late:
            (copy / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(lake / path, copy / path)
        expect(b.lake_command("repair", "one", "--lost-and-found", "--as", "early")["rows"], 24)

        with stopped(b, *SWEEPS):
            pass
        wait_for("a sweep", lambda: not any((copy / path).exists() for path in late))
        for topic, count in partitions.items():
            repair(b, topic, "--lost-and-found", "--as", f"{topic}_found")
            expect(consumed(b, f"{topic}_found", count), list(range(100, 124)))
            expect(consumed(b, topic, count), list(range(24)))

        # Ordinary orphans are still deleted.
        wait_for_sweep(max(path for path in own if "kp=many" in path.parts))
        expect(len(list(copy.glob("lost+found/**/*.parquet"))), len(late))


@pytest.mark.case("left out: late files of tables that are newer than the save are not swept, nor replaced by their stumps")
@pytest.mark.limit(180)
def test_late_tables(context: Context) -> None:
    lake = context.work / "lake"
    copy = context.work / "copy"
    with own_broker(context, f"lake.url={lake}", NO_UPKEEP) as b:
        create(b.bootstrap, "known", **COLD)
        create(b.bootstrap, "empty")
        write(b, "known", [0])
        with stopped(b):
            shutil.copytree(lake, copy)

        def write_both(numbers: range) -> None:
            create(b.bootstrap, "new")
            write(b, "empty", numbers)
            write(b, "new", numbers)

        write_both(range(100, 110))
        with stopped(b, *SWEEPS):
            b.settings.append(f"lake.url={copy}")
            restore(b)
        write_both(range(10))

        late = [file_of(lake / "lipno" / table, 0, 10).relative_to(lake) for table in ("empty", "new")]
        for length in (None, 100):
            for path in late:
                (copy / path).parent.mkdir(parents=True, exist_ok=True)
                (copy / path).write_bytes((lake / path).read_bytes()[:length])
            wait_for("a sweep", lambda: not any((copy / path).exists() for path in late))

        status = subprocess.run([b.binary, "cluster", "status", "--http", b.http], capture_output=True, text=True)
        assert "are now in lost+found/" in status.stdout, status

        repair(b, "empty", "--lost-and-found", "--as", "of_empty")
        repair(b, "of_new", "--from-folder", "lost+found/lipno/new")
        expect([consumed(b, "of_empty"), consumed(b, "of_new")], [list(range(100, 110))] * 2)


@pytest.mark.case("left out: a table that no save names comes back from its folder")
@pytest.mark.limit(180)
def test_unsaved_table(context: Context) -> None:
    lake = context.work / "lake"
    copy = context.work / "copy"
    with own_broker(context, f"lake.url={lake}", NO_UPKEEP) as b:
        create(b.bootstrap, "known", **COLD)
        write(b, "known", range(10))
        with stopped(b):
            shutil.copytree(lake, copy)

        for topic, configs in (("t", COLD), ("short", COLD), ("typed", {"lake_format": "typed"})):
            create(b.bootstrap, topic, **configs)
            write_tens(b, topic, 30)
        with stopped(b):
            for table in ("t", "short", "typed"):
                shutil.move(lake / "lipno" / table, copy / "lipno")
            shutil.rmtree(copy / "lipno/t/metadata")
            file_of(copy / "lipno/short", 20, 30).unlink()
            b.settings.append(f"lake.url={copy}")
            assert "--from-folder lipno/t`" in str(restore(b)["warnings"])

        repair(b, "t", "--from-folder", "lipno/t")
        write(b, "t", [30])
        expect(consumed(b, "t"), list(range(31)))

        expect(b.lake_command("repair", "short", "--from-folder", "lipno/short", "--yes", code=1)["missing_offsets"], 10)
        repair(b, "short", "--from-folder", "lipno/short", "--accept-gaps")
        write(b, "short", [30])
        expect(consumed(b, "short"), [*range(20), 30])
        expect(consumed(b, "short", start=30), [30])

        for folder in ("lipno/typed", "lipno/known", "lipno/absent", "lipno", "lipno/../lipno/t", "other/t"):
            b.lake_command("repair", "refused", "--from-folder", folder, "--yes", code=2)


@pytest.mark.case("left out: a recovery counts the rows that consumers skip, and a new topic has them")
@pytest.mark.limit(180)
def test_rows_beyond_log(context: Context) -> None:
    with own_broker(context, f"lake.url={context.work}/lake", "lake.saves=true") as b:
        for topic in ("t", "quiet"):
            create(b.bootstrap, topic)
            write(b, topic, range(10))
        with stopped(b):
            backup = shutil.copytree(b.data, context.work / "backup", ignore=shutil.ignore_patterns("*.sock"))

        write(b, "t", range(10, 30))
        with stopped(b):
            shutil.rmtree(b.data)
            shutil.move(backup, b.data)
            told = subprocess.run(
                [*b.command(), "cluster", "recover", "--yes"], capture_output=True, text=True, check=True
            ).stdout
        assert "Consumers of t skip up to 20 offsets" in told and "Consumers of quiet" not in told, told

        write(b, "t", range(30, 40))
        repair(b, "t", "--as", "whole")
        expect(consumed(b, "whole"), list(range(40)))
