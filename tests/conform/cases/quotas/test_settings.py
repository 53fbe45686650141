"""Quotas are set by Kafka's tool, by `lipno quota` and in the console, and they last."""

import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cases.commands.program import Lipno
from cases.quotas.metered import CONSUME, PRODUCE, Allowance, Connection, set_quota, waited_ms
from cases.support.broker import Broker, wait_for
from cases.support.browser import NEEDS, Console, browser
from cases.support.cold import COLD, QUICK, restore, wait_released
from cases.support.context import Context
from cases.support.secured import Secured, secured, url
from cases.support.tools import CONFIGS, has, rows, same
from cases.support.topics import create, send

EACH = "Each one without its own"
UNSET = "\N{EN DASH}"


def listed(lipno: Lipno) -> list[list[str]]:
    return sorted(rows(lipno("quota", "list"))[1:])


def logged_in(cluster: Secured, user: str, broker: Broker) -> Lipno:
    file = cluster.folder / f"{user}.password"
    file.write_text(cluster.passwords[user] + "\n")
    return Lipno(cluster.context, ["--http", url(broker, ""), "--ca-file", cluster.both, "--user", user, "--password-file", file])


def java_login(cluster: Secured) -> Path:
    file = cluster.folder / "admin.properties"
    password = cluster.passwords["admin"].encode("unicode_escape").decode()
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    file.write_text(
        f"security.protocol=SASL_SSL\nsasl.mechanism={cluster.login}\nssl.truststore.type=PEM\n"
        f'ssl.truststore.location={cluster.both}\nsasl.jaas.config={module} required username=admin password="{password}";\n'
    )
    return file


@pytest.mark.case("quotas: kafka-configs and lipno quota see the same, also after a restart")
@pytest.mark.needs("java")
def test_tools(context: Context, broker: Broker) -> None:
    def configs(line: str, code: int = 0) -> str:
        return str(context.tool(CONFIGS, "--bootstrap-server", broker.bootstrap, *line.split(), code=code))

    lipno = Lipno.at(context, broker)
    configs(f"--alter --user ann --client-defaults --add-config {PRODUCE}=1024,request_percentage=12.5")
    configs("--alter --ip 192.0.2.1 --add-config connection_creation_rate=5")
    lipno("quota", "set", "--for-client-id", "app", f"{CONSUME}=1.5KB", "controller_mutation_rate=0.5")
    lipno("quota", "set", "--each-user", f"{PRODUCE}=10MiB")
    has(configs("--describe --client app"), "client-id 'app'", f"{CONSUME}=1500.0", "controller_mutation_rate=0.5")
    has(configs("--describe --user-defaults"), "the default user-principal", f"{PRODUCE}=1.048576E7")

    configs(f"--alter --client app --add-config {PRODUCE}=0", code=1)
    has(context.last_error, "above 0")
    has(lipno("quota", "set", "--for-user", "User:ann", f"{PRODUCE}=1", code=2), "without User:")
    has(lipno("quota", "set", "--for-ip", "192.0.2.1", f"{PRODUCE}=1", code=2), "only connection_creation_rate")
    has(lipno("quota", "set", "--each-user", "request_percentage=nan", code=2), "above 0")
    has(lipno("quota", "remove", "--for-user", "ann", code=2), "no such quota")

    configs("--alter --client app --delete-config controller_mutation_rate")
    lipno("quota", "remove", "--each-user")
    wanted = [
        ["-", "-", "192.0.2.1", "connection_creation_rate", "5"],
        ["-", "app", "-", CONSUME, "1500"],
        ["ann", "<default>", "-", PRODUCE, "1024"],
        ["ann", "<default>", "-", "request_percentage", "12.5"],
    ]
    same(listed(lipno), wanted)

    create(broker.bootstrap, "t")
    send(broker.bootstrap, "t", [bytes(100_000)])
    for end in (broker.kill, broker.stop):
        end()
        broker.start()
        same(listed(Lipno.at(context, broker)), wanted)
        with Connection(broker.address, "app") as app:
            assert app.fetch("t").throttle_ms > 0


@pytest.mark.case("quotas: a name with quotes and line breaks harms neither the list nor the metrics")
def test_odd_name(context: Context, broker: Broker) -> None:
    name = 'a "ž"\n\\,=%20'
    create(broker.bootstrap, "t")
    send(broker.bootstrap, "t", [bytes(100_000)])
    set_quota(context, broker, name, consumer_byte_rate=1_000)

    lipno = Lipno.at(context, broker)
    same(lipno.json("quota", "list")["quotas"], [{"entity": {"client-id": name}, "values": {CONSUME: 1_000}}])
    assert len(listed(lipno)) == 1
    with Connection(broker.address, name) as odd:
        assert odd.fetch("t").throttle_ms > 0
    assert waited_ms(broker, r"client-id=a \"ž\"\n\\,=%20") > 0


@pytest.mark.case("quotas: a user is held on three brokers with logins and only an administrator changes that")
@pytest.mark.needs("java", "openssl")
def test_logins(context: Context) -> None:
    with secured(context, "SCRAM-SHA-256", brokers=3) as cluster:
        cluster.create("numbers")
        cluster.allow(("WRITE", "TOPIC", "numbers"))
        at = ["--bootstrap-server", cluster.brokers[2].address, "--command-config", str(java_login(cluster))]
        context.tool(CONFIGS, *at, "--alter", "--user", "alice", "--add-config", f"{PRODUCE}=10000")
        for broker in cluster.brokers:
            same(listed(logged_in(cluster, "admin", broker)), [["alice", "-", "-", PRODUCE, "10000"]])

        alice = logged_in(cluster, "alice", cluster.brokers[1])
        has(alice("quota", "set", "--for-user", "alice", f"{PRODUCE}=1GB", code=2), "right")
        has(alice("quota", "list", code=2), "right")

        def throttling_brokers(user: str) -> set[int]:
            """Sends more than the most credit to each partition."""
            found: set[int] = set()
            login = {"sasl.username": user, "sasl.password": cluster.passwords[user]}
            producer = Producer(cluster.configs() | login | {"throttle_cb": lambda event: found.add(event.broker_id)})
            for partition in range(3):
                producer.produce("numbers", bytes(200_000), partition=partition)
            assert producer.flush(60) == 0
            producer.poll(0)
            return found

        partitions = AdminClient(cluster.configs()).list_topics("numbers", 60).topics["numbers"].partitions
        same(throttling_brokers("alice"), {partition.leader for partition in partitions.values()})
        same(throttling_brokers("admin"), set())

        logged_in(cluster, "admin", cluster.brokers[0])("quota", "remove", "--for-user", "alice")
        assert PRODUCE not in context.tool(CONFIGS, *at, "--describe", "--user", "alice")


@pytest.mark.case("quotas: they come back with a restore, and hold for cold reads")
def test_restore(context: Context, folder: str) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, f"lake.url={folder}"]) as broker:
        set_quota(context, broker, "replay", consumer_byte_rate=20_000)
        set_quota(context, broker, "gone", consumer_byte_rate=1)
        create(broker.bootstrap, "t", **COLD)
        values = [b"%d" % n + bytes(1_000) for n in range(100)]
        send(broker.bootstrap, "t", values, **{"batch.num.messages": 5})
        wait_released(broker, "t", len(values))

        Lipno.at(context, broker)("quota", "remove", "--for-client-id", "gone")
        create(broker.bootstrap, "zebra")
        look = [broker.binary, "restore", "--from", folder, "--data-dir", str(context.work / "unused")]
        wait_for("a save", lambda: "zebra" in subprocess.run(look, capture_output=True, text=True, timeout=60).stdout)
        broker.kill()
        restore(broker)
        broker.start()
        same(listed(Lipno.at(context, broker)), [["-", "replay", "-", CONSUME, "20000"]])

        allowance = Allowance(20_000, 20_000)
        same(Lipno.at(context, broker).json("lake", "status", "t")["tables"][0]["cold"]["cold_offsets"], len(values))
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "client.id": "replay", "group.id": "g"})
        consumer.assign([TopicPartition("t", 0, 0)])
        same([message.value() for message in consumer.consume(len(values), 60)], values)
        allowance.check(sum(map(len, values)))
        assert waited_ms(broker, CONSUME) > 0
        consumer.close()


def edit_in_console(console: Console, lipno: Lipno) -> None:
    console.click("Quotas")
    console.says("No quotas")
    console.click("Add quota")
    console.fill(User="ann", By_client_id=EACH, Produce="fast")
    console.allow("status of 400.*quotas$")
    console.page.locator("dialog[open] footer button").last.click()
    console.says("must be bytes a second")
    console.inspect("add-quota")
    console.fill(Produce="10MB", Request_time="12.5")
    console.submit()
    same(listed(lipno), [["ann", "<default>", "-", PRODUCE, "10000000"], ["ann", "<default>", "-", "request_percentage", "12.5"]])

    lipno("quota", "set", "--for-ip", "192.0.2.1", "connection_creation_rate=5")
    console.lists("Quotas", [0, 1, 2, 3], [[UNSET, UNSET, "192.0.2.1", UNSET], ["ann", "default", UNSET, "10 MB/s"]])
    console.inspect("quotas")
    console.do("Edit", New_connections="")
    console.lists("Quotas", [0], [["ann"]])
    console.do("Edit", Produce="", Consume="1KiB")
    same(listed(lipno), [["ann", "<default>", "-", CONSUME, "1024"], ["ann", "<default>", "-", "request_percentage", "12.5"]])


@pytest.mark.case("quotas: the console adds, changes and removes them")
@pytest.mark.release
@pytest.mark.needs(*NEEDS)
def test_console(context: Context, broker: Broker) -> None:
    with browser(context) as chromium:
        edit_in_console(chromium.console(broker, "access"), Lipno.at(context, broker))


@pytest.mark.case("quotas: the console changes them on three brokers with logins")
@pytest.mark.needs(*NEEDS, "openssl")
@pytest.mark.full
def test_console_with_logins(context: Context) -> None:
    with secured(context, "SCRAM-SHA-256", brokers=3) as cluster, browser(context) as chromium:
        console = chromium.console(cluster.brokers[1], "access", "https")
        console.log_in("admin", cluster.passwords["admin"])
        edit_in_console(console, logged_in(cluster, "admin", cluster.brokers[2]))

        cluster.allow(("DESCRIBE", "BROKER", "kafka-cluster"), ("DESCRIBE_CONFIGS", "BROKER", "kafka-cluster"))
        reader = chromium.console(cluster.brokers[0], "access/quotas", "https")
        reader.log_in("alice", cluster.passwords["alice"])
        reader.lists("Quotas", [0], [["ann"]])
        assert not reader.offers("Add quota") and not reader.offers("Edit")
