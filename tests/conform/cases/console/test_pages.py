"""The console in Chromium: every page and action, beside what Kafka's own tools say."""

import csv
import io
import json
import re
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from cases.commands.program import Lipno
from cases.console.samples import MARKUP, commit
from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.browser import NEEDS, Console, browser, call, get
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.secured import Secured, secured
from cases.support.tools import GROUPS, OFFSETS, TOPICS
from cases.support.topics import create, delete, send, wait_for_lake

SETTINGS = ["lake.commit.interval.ms=300", "group.initial.rebalance.delay.ms=0"]


def first_minute(c: Console) -> None:
    c.says("All is well")
    c.says(f"lipno consume orders --http {c.origin}")
    c.inspect("welcome")
    c.click("Send sample orders")
    c.says(re.compile(r"Produced [1-9][\d.]*/s"))
    c.says("is_gift boolean")
    lines = c.page.get_by_role("group", name="Lines for DuckDB").inner_text()
    # The suite has DuckDB's extensions from packages, so it leaves out the line that downloads them.
    sums = engines.connect().execute(lines.split("\n", 1)[1]).fetchall()
    assert len(sums) > 3 and all(amount > 0 for _, amount in sums), sums
    c.inspect("tour")
    c.click("See the messages")
    c.says('"country":')
    # Loading the page anew ends the sending.
    c.page.reload()
    c.says('"country":')


def topic_actions(context: Context, c: Console, broker: Broker) -> None:
    at = ["--bootstrap-server", broker.bootstrap, "--topic", "Orders.eu"]
    c.click("Topics")
    c.click("Create topic")
    c.fill(Name="Orders.eu", Partitions="2", Configs="retention.ms=soon")
    c.allow("status of 409.*topics/Orders.eu$")
    c.click("Create")
    c.says("whole number")
    c.inspect("create")
    c.fill(Configs="retention.ms=86400000")
    c.submit()
    c.do("Add partitions", Partitions="3")
    c.click("Configs")
    c.do("Edit max.message.bytes", Value="2000000")
    c.do("Edit retention.ms", confirm="Orders.eu", Value="172800000")
    c.page.get_by_label("Search configs").fill("retention.ms")
    c.says("172800000 2 d")
    c.inspect("configs")
    described = context.tool(TOPICS, *at, "--describe")
    assert all(part in described for part in ("PartitionCount: 3", "retention.ms=172800000", "max.message.bytes=2000000"))

    send(
        broker.bootstrap,
        "Orders.eu",
        [json.dumps({"n": n, "note": f"order {n}"}).encode() for n in range(119)],
        **{"sticky.partitioning.linger.ms": 0},
    )
    c.do("Send message", Key="k", Value='{"n": 9007199254740993}', Headers="from=a person", Partition="1")
    c.says("The message is in partition 1")
    c.says("50 messages · 70 more")
    c.inspect("messages")
    c.click(c.rows("Messages of Orders.eu")[0][0])
    c.says('"n": 9007199254740993')
    c.says("a person")
    c.inspect("message")
    c.page.keyboard.press("Escape")
    c.click("Show more")
    c.says("100 messages · 20 more")
    c.fill(Search="ORDER 11")
    c.click("Show")
    c.says("10 found in 120 of 120 messages")
    c.fill(From="An offset", Offset="2", Partition="1", Search="")
    c.click("Show")
    wait_for("messages from offset 2", lambda: [row[1:3] for row in c.rows("Messages of Orders.eu")][:1] == [["1", "2"]])
    c.fill(From="A time", Time="2100-01-01T00:00:01")
    c.click("Show")
    c.says("No messages here")
    c.fill(From="Live", Partition="")
    c.click("Show")
    c.says("50 messages")
    send(broker.bootstrap, "Orders.eu", [b'{"n": "just now"}'])
    c.says("just now")

    c.click("Summary")
    ends = [line.split(":")[1:] for line in context.tool(OFFSETS, *at).split()]
    c.lists("Partitions", [0, 4], ends)
    wait_for_lake(broker.lake_command, "Orders.eu")
    c.says("Rows121")
    c.inspect("topic")
    c.click("Table")
    c.click("Prove it")
    c.says("The table equals the log: 121 rows compared")
    c.says("1 row could not be converted whole")
    assert ["n", "long"] in [row[:2] for row in c.rows("Columns")] and c.rows("Snapshots")[0][3] == "121"
    c.click("Trino")
    c.says(f"iceberg.rest-catalog.uri={c.origin}")
    c.inspect("table")
    c.click("Tables")
    wait_for("the list of tables", lambda: [row[:3] for row in c.rows("Tables")][:1] == [["orders_eu", "current", "121"]])
    c.inspect("tables")


def group_actions(context: Context, c: Console, broker: Broker) -> None:
    configs: dict[str, object] = {"bootstrap.servers": broker.bootstrap}

    def as_kafka_says() -> list[list[str]]:
        said = context.tool(GROUPS, "--bootstrap-server", broker.bootstrap, "--describe", "--group", "billing/eu")
        rows = sorted(line.split()[2:6] for line in said.splitlines() if line.startswith("billing/eu"))
        c.lists("Offsets", [1, 2, 3, 4], rows)
        return rows

    commit(configs, "billing/eu", "Orders.eu", [1, 2, 3])
    commit(configs, "audit", "Orders.eu", [5, 5, 5])
    members = [
        Consumer({**configs, "group.id": kind, "group.protocol": kind, "client.id": f"of-{kind}"})
        for kind in ("classic", "consumer")
    ]
    for member in members:
        member.subscribe(["Orders.eu"])
    wait_for("assignments", lambda: all([m.poll(0.05) or m.assignment() for m in members]))  # noqa: C419
    c.open("groups?sort=lag")
    wait_for(
        "groups by lag", lambda: [(row[0], row[4]) for row in c.rows("Groups")][:2] == [("billing/eu", "115"), ("audit", "106")]
    )
    assert re.fullmatch(r"[\d.]+ (s|min.*)", c.rows("Groups")[0][3]), c.rows("Groups")
    c.inspect("groups")
    for kind, member in zip(("classic", "consumer"), members, strict=True):
        c.open(f"groups?group={kind}")
        c.lists("Members", [0, 1, 2], [[f"of-{kind}", "127.0.0.1", "3"]])
        member.close()

    c.click("Groups")
    c.click("billing/eu")
    ends = [row[2] for row in as_kafka_says()]
    c.inspect("group")
    for fields, targets in [
        ({"To": "A snapshot of the table"}, ends),
        ({"To": "An offset", "Offset": "7"}, ["7"] * 3),
        ({"To": "A time", "Time": "2001-01-01T00:00:01"}, ["0"] * 3),
    ]:
        c.click("Reset offsets")
        c.fill(**fields)
        c.lists("Preview", [2], [[target] for target in targets])
        if "Offset" in fields:
            c.inspect("reset")
        c.submit("billing/eu")
        assert [row[1] for row in as_kafka_says()] == targets
    c.do("Delete", confirm="billing/eu")
    c.says("audit")
    assert "billing/eu" not in context.tool(GROUPS, "--bootstrap-server", broker.bootstrap, "--list")


@pytest.mark.case("console: the first minute, and every page and action on one open broker")
@pytest.mark.needs(*NEEDS, "java")
@pytest.mark.limit(400)
def test_open_broker(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", SETTINGS) as broker, browser(context) as b:
        assert f"the console is at http://{broker.http}/" in broker.log_text()
        c = b.console(broker)
        first_minute(c)
        topic_actions(context, c, broker)
        group_actions(context, c, broker)
        for view, text in [("", "Slowest groups"), ("topics", "Orders.eu"), ("brokers", "controller"), ("access", "No users")]:
            c.open(view)
            c.says(text)
            c.inspect(view or "overview")
        c.click("Theme: auto")
        c.click("Theme: light")
        c.page.reload()
        c.says("Theme: dark")

        c.open("topics/Orders.eu")
        c.do("Delete messages", confirm="Orders.eu")
        c.says("Messages0")
        c.do("Delete topic", confirm="Orders.eu")
        c.lists("Topics", [0], [["sample-orders"]])
        assert "Orders.eu" not in context.tool(TOPICS, "--bootstrap-server", broker.bootstrap, "--list")
        c.click("Tables")
        c.says("topic deleted")
        c.click(c.rows("Tables")[0][0])
        c.says("Rows121")
        c.allow("status of 404.*topics/Orders.eu$")
        c.open("topics/Orders.eu")
        c.says("There is no topic Orders.eu")
        assert not broker.complaints(), broker.complaints()


def kinds_of_tables(c: Console, broker: Broker) -> None:
    c.click("Create topic")
    for kind in ("Cold topic", "State table", "Partitioned table"):
        c.page.get_by_label(kind).check()
    c.fill(Name="kinds", Keep_on_disk="A day", Partition_by="country")
    c.inspect("create-kinds")
    c.submit()
    c.says("Size on disk")
    assert {config["name"]: config["value"] for config in get(broker, "topics/kinds/configs")["configs"] if config["is_set"]} == {
        "remote.storage.enable": "true",
        "local.retention.ms": "86400000",
        "retention.ms": "-1",
        "lake.latest": "true",
        "lake.partition.by": "country",
    }


def dropped_file(c: Console) -> None:
    """It has several pieces."""
    c.click("Tables")
    c.says("Load a file")
    drop = """() => {
        const lines = Array.from({ length: 5000 }, (_, n) => `${n};1,5;${"x".repeat(300)}\\n`);
        const dataTransfer = new DataTransfer();
        dataTransfer.items.add(new File(["id;price;note\\n", ...lines], "Plzeň 2026.csv"));
        document.body.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true }));
    }"""
    wait_for("the dialog", lambda: c.page.evaluate(drop) or c.page.locator("dialog[open]").count())
    c.click("Load")
    c.says("The topic plzen_2026 has got 5,000 rows")
    c.says("SELECT * FROM plzen_2026")
    c.inspect("file")
    c.click("Close")


def bad_file(c: Console) -> None:
    with c.page.expect_file_chooser() as choosing:
        c.click("Load a file")
    choosing.value.set_files({"name": "bad.jsonl", "mimeType": "text/plain", "buffer": b'{"a": 1}\n{"a": 2}\n{"a"!\n{"a": 4}\n'})
    c.click("Load")
    c.says("Line 3")
    c.inspect("bad-file")
    c.page.get_by_label("Leave out bad lines").check()
    c.click("Try again")
    c.says("The topic bad has got 3 rows")
    c.click("Close")


def import_of_a_folder(context: Context, c: Console, broker: Broker, drop: Path) -> None:
    (drop / "march.csv").write_text("Sales\n\nid,price\n1,2.5\n2,4\n")
    (drop / "april.csv").write_text("id,price\n3,1\n4,1,1\n5,1\n")
    Lipno.at(context, broker)("import", "add", "shop", "--from", str(drop), "--topic", "shop")

    c.lists("Imports", [0, 1, 4, 5, 7], [["shop", "running", "2", "1", "1"]])
    c.says("line 3")
    c.says("left out 1 line above the table")
    c.inspect("imports")


@pytest.mark.case("console: mirrors show their topics, and why one has stopped")
@pytest.mark.release
@pytest.mark.needs(*NEEDS)
def test_mirrors(context: Context) -> None:
    settings = [*SETTINGS, "mirror.sync.interval.ms=200"]
    source = Broker(context.binary, context.work / "source")

    with source, Broker(context.binary, context.work / "broker", settings) as broker, browser(context) as b:
        c = b.console(broker)
        c.click("Mirrors")
        c.says("No mirrors")

        for topic in ("gone", "orders"):
            create(source.bootstrap, topic)
            send(source.bootstrap, topic, [b"1"])
        Lipno.at(context, broker)("mirror", "add", "old", "--from", source.bootstrap)
        following = [["gone", "following", "100%", "0"], ["orders", "following", "100%", "0"]]
        c.lists("Topics of old", [0, 1, 2, 3], following)

        delete(source.bootstrap, "gone")
        c.lists("Topics of old", [0, 1], [["gone", "stopped"], ["orders", "following"]])
        c.says("delete the topic here to copy it anew")
        c.inspect("mirrors")


@pytest.mark.case("console: erasures show their receipts")
@pytest.mark.release
@pytest.mark.needs(*NEEDS)
def test_erasures(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", SETTINGS) as broker, browser(context) as b:
        c = b.console(broker)
        c.click("Erasures")
        c.says("No erasures")

        create(broker.bootstrap, "orders")
        send(broker.bootstrap, "orders", [b'{"user": "%s"}' % user for user in (b"a", b"secret", b"secret")])
        wait_for_lake(broker.lake_command, "orders")
        receipt = Lipno.at(context, broker).json("erase", "--topic", "orders", "--where", "user=secret", "--yes")
        c.lists("Erasures", [0, 1, 2, 3, 4], [[receipt["id"], "done", "orders", "1 value of user", "2"]])
        c.inspect("erasures")

        c.click(receipt["id"])
        c.lists("Erased offsets", [0, 1], [["0", "1\N{EN DASH}2"]])
        c.says("Backups and snapshots")
        c.inspect("receipt")


@pytest.mark.case("console: a dropped file becomes a table; cold and state and partitioned tables are created")
@pytest.mark.release
@pytest.mark.needs(*NEEDS)
@pytest.mark.limit(300)
def test_new_tables(context: Context) -> None:
    drop = context.work / "drop"
    drop.mkdir()

    with Broker(context.binary, context.work / "broker", [*SETTINGS, f"import.sources={drop}"]) as broker, browser(context) as b:
        c = b.console(broker)
        dropped_file(c)
        c.click("Imports")
        c.says("No imports")
        if context.full:
            c.inspect("no-imports")
            import_of_a_folder(context, c, broker, drop)
            c.click("Topics")
            bad_file(c)
            kinds_of_tables(c, broker)
        complaints = [line for line in broker.complaints() if "april.csv" not in line]
        assert not complaints, complaints


def administration(admin: Console, password: str) -> None:
    admin.open("access")
    admin.do("Add user", Name="bi", Password=password + "-old")
    admin.page.get_by_label("Search users").fill("bi")
    admin.lists("Users", [0], [["bi"]])
    admin.do("New password", Password=password)
    admin.click("ACLs")
    admin.do("Add ACL", Principal="User:bi", Operation="Read", Name="orders")
    admin.do("Add ACL", Principal="User:bi", Operation="Describe", Resource="Group", Name="billing")
    admin.lists(
        "ACLs", [0, 1, 2, 3], [["User:bi", "allow", "Read", "Topic orders"], ["User:bi", "allow", "Describe", "Group billing"]]
    )
    admin.inspect("acls")


def as_tools_say(s: Secured, admin: Console) -> None:
    """Compares the topic `orders` and the group `billing`."""
    login = s.folder / "admin.properties"
    password = s.passwords["admin"].encode("unicode_escape").decode()
    login.write_text(
        f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={s.both}\nsasl.mechanism={s.login}\n"
        f'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=admin password="{password}";'
    )

    def tool(name: str, *arguments: str) -> str:
        return str(s.context.tool(name, "--bootstrap-server", s.bootstrap, "--command-config", str(login), *arguments))

    admin.open("topics/orders")
    described = re.findall(r"Partition: (\d+)\s+Leader: (\d+)\s+Replicas: (\S+)", tool(TOPICS, "--describe", "--topic", "orders"))
    assert len(described) == 3
    admin.lists("Partitions", [0, 1, 2], [[p, leader, replicas.replace(",", "")] for p, leader, replicas in described])
    admin.lists("Partitions", [0, 4], [line.split(":")[1:] for line in tool(OFFSETS, "--topic", "orders").split()])
    admin.open("groups?group=billing")
    lags = tool(GROUPS, "--describe", "--group", "billing").splitlines()
    admin.lists("Offsets", [0, 1, 2, 3, 4], sorted(line.split()[1:6] for line in lags if line.startswith("billing")))


def with_one_topic(bi: Console, password: str) -> None:
    bi.allow("status of 401.*session$")
    bi.log_in("bi", password + "-old")
    bi.says("The user or the password is wrong")
    bi.inspect("login")
    bi.log_in("bi", password)
    # The address that was shared leads to its view after the login, and the login outlasts a reload.
    bi.says("30 messages")
    bi.page.reload()
    bi.says("30 messages")
    assert bi.page.evaluate("document.cookie") == ""
    assert not any(map(bi.offers, ("Send message", "Delete topic", "Delete messages", "Add partitions")))
    bi.click("Configs")
    bi.says("needs the right DescribeConfigs")
    bi.click("Table")
    bi.click("Prove it")
    bi.says("The table equals the log")
    for view, table in [("", "Busiest topics"), ("topics?internal=true", "Topics"), ("tables", "Tables")]:
        bi.open(view)
        bi.lists(table, [0], [["orders"]])
        assert not re.search("salaries|payroll|Brokers|Access|Create topic", bi.page.inner_text("body"))
    bi.open("groups")
    # The group's offsets in the other topic do not count.
    bi.lists("Groups", [0, 2, 4], [["billing", "orders", "27"]])
    bi.click("billing")
    bi.lists("Offsets", [0], [["orders"]] * 3)
    assert not bi.offers("Reset offsets")
    bi.allow("status of 403.*topics/salaries$")
    bi.open("topics/salaries/messages")
    bi.says("User:bi is not authorized")
    bi.open("brokers")
    bi.says("needs the right Describe on the cluster")


@pytest.mark.case("console: a super user and a user with one topic on three brokers with TLS and ACLs")
@pytest.mark.full
@pytest.mark.needs(*NEEDS, "openssl", "java")
@pytest.mark.limit(400)
def test_secured_cluster(context: Context) -> None:
    with secured(context, "SCRAM-SHA-256", *SETTINGS, brokers=3) as s, browser(context) as b:
        admin = b.console(s.brokers[1], "topics", "https")
        admin.log_in("admin", s.passwords["admin"])
        for topic in ("salaries", "orders"):
            admin.open("topics")
            admin.do("Create topic", Name=topic, Partitions="3", Replicas="2")
            producer = Producer(s.configs())
            for n in range(27):
                producer.produce(topic, json.dumps({"n": n}).encode(), partition=n % 3)
            assert producer.flush(60) == 0
            commit(s.configs(), "billing", topic, [1, 1, 1])
        commit(s.configs(), "payroll", "salaries", [1, 1, 1])
        # Each partition has another leader.
        for partition in "012":
            admin.do("Send message", Value='{"n": 1}', Partition=partition)
            admin.says(f"The message is in partition {partition} at offset 9")
        admin.says("30 messages")
        as_tools_say(s, admin)
        password = s.password("bi")
        administration(admin, password)
        bi = b.console(s.brokers[2], "topics/orders/messages", "https")
        with_one_topic(bi, password)

        admin.click("Refusals")

        def has_refusal() -> bool:
            admin.click("Refresh")
            admin.says("Refresh")
            return any(row[1] == "User:bi" and "Topic salaries" in row[4] for row in admin.rows("Refusals"))

        wait_for("the refusal", has_refusal)
        admin.inspect("refusals")
        admin.click("ACLs")
        admin.do("Remove", confirm="User:bi")
        bi.open("topics")
        bi.says("No topics")
        admin.open("access?search=bi")
        admin.lists("Users", [0], [["bi"]])
        bi.allow("status of 401")
        admin.do("Delete", confirm="bi")
        bi.says("Log in")

        admin.open("groups?group=payroll")
        admin.click("Reset offsets")
        admin.fill(To="The end")
        admin.lists("Preview", [2], [["9"]] * 3)
        admin.submit("payroll")
        admin.lists("Offsets", [4], [["0"]] * 3)
        admin.click("Log out")
        admin.says("Password")

        def audited() -> set[tuple[str, str, str]]:
            # The last line of a file may be half written.
            lines = [line for broker in s.brokers for line in (broker.data / "audit/audit.jsonl").read_text().split("\n")[:-1]]
            return {(e["principal"], e["operation"], e["resource"]) for e in map(json.loads, lines) if e["listener"] == "HTTP"}

        changes = [("Create", "orders"), ("Write", "orders"), ("Alter", "orders"), ("Alter", "bi"), ("Read", "payroll")]
        wanted = {("User:bi", "Read", "orders"), *(("User:admin", *change) for change in changes)}
        wait_for(lambda: f"the audit log to have {wanted - audited()}", lambda: audited() >= wanted)


@pytest.mark.case("console: a broker is killed, and both consoles say so and recover; a drain and a rebalance")
@pytest.mark.full
@pytest.mark.needs(*NEEDS)
@pytest.mark.limit(400)
def test_bad_day(context: Context) -> None:
    with Cluster(context.binary, context.work, SETTINGS) as cluster, browser(context) as b:
        first, second, third = cluster.brokers
        assert call(first, "POST", "topics/t", {"partitions": 6, "replicas": 2})[0] == 200
        assert {call(first, "POST", f"{change}?plan=another")[0] for change in ("brokers/3/drain", "rebalance")} == {409}
        c = b.console(second, "brokers")
        c.click("Drain broker 3")
        leaving = cluster.status(first)["brokers"][2]["replicas"]
        c.says(f"This changes {leaving} partitions and copies {leaving} replicas")
        c.inspect("drain")
        c.submit()
        c.lists("Brokers", [2, 4], [["live", "6"], ["live", "6"], ["livedraining", "0"]])
        c.do("Serve again")
        c.stops_saying("draining")
        c.click("Rebalance")
        # The first broker has the lake, and so keeps a replica of each partition.
        c.lists("Brokers afterwards", [1], [["6 → 6"], ["6 → 3"], ["0 → 3"]])
        c.submit()
        c.lists("Brokers", [4], [["6"], ["3"], ["3"]])
        cluster.wait_whole()

        c.open()
        c.says("All is well")
        # The test's brokers choose their HTTP ports, but a page knows only the one that it came from.
        third.settings.append(f"http.listeners={third.http}")
        own = b.console(third)
        own.says("All is well")
        own.allow("net::ERR_|status of 503")
        third.kill()
        own.says("Broker 3 does not answer")
        own.stops_saying("All is well")
        own.inspect("lost")
        c.says("the controller does not hear it")
        problems = c.page.locator(".health li")
        wait_for(
            "the words of the cluster's status",
            lambda: (
                [line[1:-1] for line in problems.all_inner_texts()] == [line[1:] for line in cluster.status(second)["problems"]]
            ),
        )
        c.inspect("bad-day")
        c.open("topics")
        c.says("is missing")
        c.says("3 under-replicated")
        c.open()
        third.start()
        own.says("All is well")
        own.stops_saying("does not answer")
        c.says("All is well")


CONTROLS = "a\x00\x1b[31m\u202eb"
SHOWN_CONTROLS = "a␀␛[31m\\u202eb"
BROKEN = b"\xff\xfe<b>\xc3"
FORMULA = '=1;-12,50;=cmd|"/c calc"!A1'


@pytest.mark.case("console: users' text stays text, and a page of another origin can do nothing")
@pytest.mark.needs(*NEEDS)
@pytest.mark.limit(300)
def test_hostile(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", SETTINGS) as broker, browser(context) as b:
        create(broker.bootstrap, "t")
        large = json.dumps({MARKUP: "x" * 900_000}).encode()
        values = [MARKUP.encode(), CONTROLS.encode(), BROKEN, FORMULA.encode(), large]
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        for value in values:
            producer.produce("t", value, key=value[:100], headers=[(MARKUP, value[:100])])
        assert producer.flush(60) == 0
        group = MARKUP + CONTROLS.replace("\x00", "") + "/../#?%"
        member = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": group, "client.id": MARKUP})
        member.subscribe(["t"])
        wait_for("an assignment", lambda: member.poll(0.05) or member.assignment())
        member.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)

        c = b.console(broker, "topics/t/messages?from=oldest")
        c.lists("Messages of t", [3], [[MARKUP], [SHOWN_CONTROLS], ["hexff fe 3c 62 3e c3"], [FORMULA], [large[:100].decode()]])
        csv.field_size_limit(2 * len(large))
        rows = list(csv.DictReader(io.StringIO(c.download("Download CSV").decode("utf-8-sig"), newline="")))
        assert [row["value"] for row in rows] == [MARKUP, CONTROLS, "//48Yj7D", "'" + FORMULA, large.decode()]
        c.says("import the file with the comma as its only separator")
        lines = [json.loads(line)["value"] for line in c.download("Download JSON").splitlines()]
        assert [v.get("text") or v["base64"] for v in lines] == [MARKUP, CONTROLS, "//48Yj7D", FORMULA, large.decode()]
        for offset, value in enumerate(values):
            c.open(f"topics/t/messages?from=oldest&message=0:{offset}")
            c.says(f"Offset{offset}")
            c.says(MARKUP)
            assert c.download("Download value") == value
            assert not c.page.locator("main img, main script, dialog b").count()
        c.open("groups")
        c.click(MARKUP + SHOWN_CONTROLS.replace("␀", "") + "/../#?%")
        c.lists("Members", [0], [[MARKUP]])
        assert not c.page.locator("main img, main script").count()
        member.close()
        c.says("No members")
        c.do("Delete", confirm=MARKUP + "a[31mb/../#?%")
        c.says("No groups")

        # Another port of the same host is another origin, but the same site, to which a browser would send cookies.
        (context.work / "index.html").write_text(f'<iframe src="{c.origin}/"></iframe>')
        other = ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(context.work)))
        threading.Thread(target=other.serve_forever, daemon=True).start()
        stranger = c.page.context.new_page()
        stranger.goto(f"http://127.0.0.1:{other.server_port}/")
        attempts = """async (api) => {
            await fetch(`${api}/topics/planted`, { method: "POST", mode: "no-cors" });
            await fetch(`${api}/topics/t/messages`, { method: "POST", mode: "no-cors", body: '{"messages": [{"value": "x"}]}' });
            const tries = [fetch(`${api}/topics/t/messages`), fetch(`${api}/topics/t?confirm=t`, { method: "DELETE" })];
            return (await Promise.allSettled(tries)).map((one) => one.status);
        }"""
        assert stranger.evaluate(attempts, f"{c.origin}/console/v1") == ["rejected"] * 2
        assert [frame.url for frame in stranger.main_frame.child_frames] == ["chrome-error://chromewebdata/"]
        other.shutdown()
        assert [t["name"] for t in get(broker, "topics")["topics"]["items"]] == ["t"]
        assert len(get(broker, "topics/t/messages")["messages"]) == len(values)
