"""`lipno erase` as people use it: its flags and refusals, the rights that it needs, and what its receipt says."""

import json
import re
import shlex
from pathlib import Path

import pytest

from cases.erase.erasing import OTHERS, Site, among_others, orders, site, without
from cases.sql.users import with_users
from cases.support import compat, engines, manual, sql
from cases.support.broker import wait_for
from cases.support.cold import QUICK
from cases.support.context import Context
from cases.support.latest import MERGING, apply
from cases.support.marks import new_mark
from cases.support.paths import ROOT
from cases.support.schemas import expect
from cases.support.topics import alter, delete

NO_MERGES = "lake.upkeep.interval.ms=3600000"


def identities(folder: Path, pattern: str) -> dict[Path, tuple[int, int]]:
    return {path: (path.stat().st_ino, path.stat().st_mtime_ns) for path in folder.glob(pattern) if path.stat().st_size}


@pytest.mark.case("erase: only the files and segments with the key are written again")
def test_untouched(context: Context) -> None:
    mark = new_mark()
    with site(context, 1, False, NO_MERGES) as at:
        at.create("orders", segment_ms="1")
        for people in (OTHERS, [*OTHERS, mark], OTHERS, [mark], OTHERS, OTHERS):
            at.commit("orders", orders(people))
        patterns = ("a/data/logs/*/0*.log", "lake/lipno/orders/data/*/*/*.parquet")
        before = {path: identity for pattern in patterns for path, identity in identities(at.folder, pattern).items()}
        marked = {Path(name) for name in at.having(mark)} & before.keys()

        def changed() -> set[Path]:
            now = {path: identity for pattern in patterns for path, identity in identities(at.folder, pattern).items()}
            return {path for path, identity in before.items() if now.get(path) != identity}

        nobody = at.erase("orders", "--key", "nobody")
        expect((nobody["records"], nobody["lake"]["histories_ended"], changed()), (0, [], set()))

        receipt = at.erase("orders", "--key", mark.decode())
        expect(changed(), marked)
        expect((receipt["brokers"][0]["segments"], receipt["lake"]["files"], len(marked)), (2, 2, 4))


@pytest.mark.case("erase: a state table keeps its files that lack the key")
def test_untouched_state(context: Context) -> None:
    mark = new_mark()
    with site(context) as at:
        at.create("orders", **MERGING)
        crowd = [b"p%d" % n for n in range(500)]
        for people in (crowd, [mark, crowd[0]], crowd[1:2]):
            apply(at.first, "orders", *orders(people))

        def data_files() -> set[str]:
            table = engines.catalog(at.first.http).load_table("lipno.orders_latest")
            return {task.file.file_path.removeprefix("file://") for task in table.scan().plan_files()}

        before = data_files()
        others = before - set(at.having(mark))
        at.erase("orders", "--key", mark.decode())
        expect((len(before), len(others), others - data_files()), (3, 2, set()))
        expect((at.having(mark), len(at.rows("orders_latest"))), ([], 500))
        at.verify("orders")


@pytest.mark.case("erase: keys come from files as people save them, and mistakes are refused")
def test_input(context: Context) -> None:
    with site(context) as at:
        at.create("orders")
        at.commit("orders", [*orders(["zoë".encode(), b"-7", *OTHERS]), (b"\xff\x00", b'{"user": "raw", "n": 5}')])
        file = context.work / "keys.txt"

        def counted(*words: str | Path, stdin: str = "") -> int:
            return int(at.lipno.json("erase", "--topic", "orders", *words, stdin=stdin)["records"])

        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            file.write_bytes('zoë\r\n\r\nanna \r\n"ben"'.encode(encoding))
            expect(counted("--keys-file", file), 3)
        expect(counted("--keys-file", "-", stdin="".join(f"{n}\n" for n in range(99_999)) + "cleo\n"), 1)
        expect(counted("--key", "-7", "--key", "Anna"), 1)
        expect(counted("--key", "ff00", "--hex"), 1)
        expect(counted("--where", "n=5", "--where", "n=001"), 2)
        expect(counted("--where-file", "user=-", stdin="raw\nben\n"), 2)

        file.write_bytes("zoë\n".encode("cp1252"))
        refusals = {
            ("--keys-file", str(file)): "Save it as UTF-8",
            ("--key", ""): "is empty",
            ("--key", "xy", "--hex"): "not in hex",
            ("--where", "usr=anna"): "It has user, n",
            ("--where", "user=anna", "--where", "n=2"): "cannot be combined",
            (): "required",
        }
        for words, why in refusals.items():
            assert why in at.lipno("erase", "--topic", "orders", *words, "--yes", code=2), words
        assert "there is no topic order" in at.lipno("erase", "--topic", "order", "--key", "anna", code=2)

        alter(at.bootstrap, "orders", lake_latest="true")
        apply(at.first, "orders")
        assert "Give --topic orders" in at.lipno("erase", "--topic", "orders_latest", "--key", "anna", code=2)
        alter(at.bootstrap, "orders", lake_latest="false")
        assert "lake.latest=true" in at.lipno("erase", "--topic", "orders", "--key", "anna", "--yes", code=2)

        expect((len(at.held("orders")), at.lipno("erase", "--list")), (6, "no erasures\n"))


@pytest.mark.case("erase: reaches topics without a table, tables without a topic, and rows that have expired")
def test_halves(context: Context) -> None:
    mark = new_mark()
    with site(context) as at:
        at.create("bare", lake_mode="off")
        at.send("bare", among_others(mark))
        at.create("gone", lake_latest="true")
        at.create("expired", lake_latest="true")
        for topic in ("gone", "expired"):
            apply(at.first, topic, *among_others(mark))
        delete(at.bootstrap, "gone")

        # Then only its state table and older snapshots have them.
        alter(at.bootstrap, "expired", lake_retention_ms="1", retention_ms="1", segment_ms="100")
        wait_for("the records to expire", lambda: not at.held("expired"))
        at.wait_for_expiry("expired")

        (gone,) = re.findall(r"Give --topic (\w+)", at.lipno("erase", "--topic", "gone", "--key", "anna", code=2))
        assert "rows of expired_latest are not counted" in at.lipno("erase", "--topic", "expired", "--key", mark.decode())
        counts = [at.erase(topic, "--key", mark.decode())["records"] for topic in ("bare", gone, "expired")]
        expect(counts, [3, 3, 0])
        expect(at.having(mark), [])
        expect(
            [len(at.held("bare")), *(len(at.rows(table)) for table in (gone, f"{gone}_latest", "expired_latest"))], [9, 9, 3, 3]
        )


@pytest.mark.case("erase: needs Read and Delete, names the marts, and its receipt is in the audit log")
@pytest.mark.limit(240)
def test_rights_and_marts(context: Context) -> None:
    mark = new_mark()
    person = mark.decode()
    with with_users(context, "reader deleter officer", *QUICK) as users, users.connect("admin") as admin:
        users.topic("orders", customer=person, n=1)
        users.call("admin", "/console/v1/topics/orders/messages", {"messages": [{"value": '{"customer": "anna", "n": 2}'}]})
        for user, operations in {"reader": "Read", "deleter": "Delete", "officer": "Read Delete"}.items():
            users.acl(user, operations, "orders")
        users.acl("officer", "Describe", "marts.*")
        wait_for("the table", lambda: users.call("admin", "/v1/namespaces/lipno/tables/orders")[0] == 200)
        for statement in (
            "CREATE SCHEMA marts",
            "CREATE VIEW buyers AS SELECT customer, n FROM orders",
            "CREATE TABLE marts.copied AS SELECT * FROM buyers",
            "CREATE MATERIALIZED VIEW marts.totals AS SELECT customer, sum(n) AS n FROM marts.copied GROUP BY 1",
            "CREATE MATERIALIZED VIEW hidden WITH (mode = 'append') AS SELECT customer, n FROM orders",
            "CREATE MATERIALIZED VIEW marts.unrelated AS SELECT 1 AS n",
        ):
            admin.execute(statement)

        asked = {"where": {"customer": [person]}}
        for user in ("reader", "deleter"):
            for body in (asked, {**asked, "dry_run": True}):
                expect(users.call(user, "/erasures/v1/topics/orders", body)[0], 403)
        for internal in ("_lipno_audit", "_lipno_sql"):
            status, text = users.call("admin", f"/erasures/v1/topics/{internal}", {"keys": ["x"]})
            assert status in (403, 409), text

        begun = json.loads(users.call("officer", "/erasures/v1/topics/orders", asked)[1])
        receipt = json.loads(users.command("erase", "--receipt", begun["id"], "--wait", "--json").splitlines()[0])
        expect((receipt["records"], receipt["principal"]), (1, "User:officer"))
        commands = [place.get("command") for place in receipt["out_of_reach"] if place["kind"] == "mart"]
        expect(commands, [None, *(f"lipno erase --topic marts.{name} --where customer=VALUE" for name in ("copied", "totals"))])

        # The receipt's commands do their work, and the marts go on.
        for command in [*commands[1:], "lipno erase --topic hidden --where customer=VALUE"]:
            assert "1 record" in users.command(*shlex.split(command.replace("VALUE", person))[1:], "--yes")
        for refreshed in ("hidden", "marts.totals"):
            expect(sql.rows(admin, f"SELECT customer, n::int FROM {refreshed}"), [("anna", 2)])
            admin.execute(f"REFRESH MATERIALIZED VIEW {refreshed}")
        for name in ("orders", "marts.copied", "marts.totals", "hidden"):
            expect(sql.rows(admin, f"SELECT customer, n::int FROM {name}"), [("anna", 2)])

        audited = "SELECT detail FROM _lipno_audit WHERE principal = 'User:officer' AND kind = 'change' ORDER BY kafka_offset"
        wait_for("the audit log", lambda: len(sql.rows(admin, audited)) == 2)
        (began,), (ended,) = sql.rows(admin, audited)
        assert begun["id"] in began and re.search(f"{begun['id']} is done.*records=1;.*offsets=0:0$", ended), (began, ended)
        expect(Site(context, users.broker.folder, [users.broker]).having(mark), [])


@pytest.mark.case("erase: the manual's commands print what it shows")
def test_manual(context: Context) -> None:
    page = (ROOT / "docs/operate/erase.md").read_text()
    with site(context) as at:
        at.create("orders")
        at.commit("orders", orders([b"customer-1", b"customer-17"] * 2))

        for step in manual.steps_of(page):
            printed = at.lipno(*shlex.split(step.command)[1:])
            assert printed.startswith(step.output), printed
        assert "is done: 2 records of orders erased" in printed and "Out of reach" in printed, printed
        assert "partition 0 has ended with erased records" in printed, printed


@pytest.mark.case("erase: works on the data of b4b8c98a")
@pytest.mark.release
@pytest.mark.needs(*compat.NEEDS)
@pytest.mark.limit(240)
def test_released_data(context: Context) -> None:
    """Its keys are too short to be searched for, except for that of one trip."""
    with compat.opened(context, "b4b8c98a", QUICK) as broker:
        at = Site(context, Path("/tmp/lipno-b4b8c98a"), [broker])
        choices = {"cold": ("--key", "k4711"), "trips": ("--where", "n=4711"), "stock": ("--key", "k17")}
        before = {topic: at.held(topic) for topic in choices}
        marks = [b"k4711", b'"n": 4711,']
        assert all(at.having(mark) for mark in marks)

        for topic, words in choices.items():
            at.erase(topic, *words)

        expect([at.having(mark) for mark in marks], [[], []])
        for topic in ("cold", "trips"):
            expect(at.held(topic), without(marks[1], before[topic]))
        expect(at.held("stock"), [held for held in before["stock"] if held.key != b"k17"])
        assert not any("'kafka_key': k17," in row[2] for row in at.rows("stock_latest"))
        for topic in choices:
            expect([row[:2] for row in at.rows(topic)], [held[:2] for held in at.held(topic)])
        at.verify(*choices)
        compat.ended(context, broker)


@pytest.mark.case("erase: the count says what it cannot see")
def test_blind_spots(context: Context) -> None:
    with site(context) as at:
        at.create("users", cleanup_policy="compact")
        at.commit("users", [*orders([b"anna"]), (b"anna", None)])

        assert "a tombstone has no value" in at.lipno("erase", "--topic", "users", "--where", "user=anna")
        said = at.lipno("erase", "--topic", "users", "--key", "nobody")
        assert "lost+found/ are not counted" in said and "tombstone" not in said, said
