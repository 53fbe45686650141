"""Apache Kafka as the source: from `add` to `promote`, and its logins."""

import contextlib
import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    NewPartitions,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from cases.commands.program import Lipno
from cases.mirrors import mirroring, sources
from cases.mirrors.mirroring import QUICK, Proxy, commit, committed, ends, seen, wait_copied, wait_state
from cases.support import drivers, matrix, records, registry, schemas, sql
from cases.support.apache_kafka import answers, kafka
from cases.support.broker import Broker, wait_for
from cases.support.certificates import Authority, openssl
from cases.support.clients import confluent
from cases.support.context import Context
from cases.support.ports import free_port
from cases.support.tools import CONFIGS, has
from cases.support.topics import alter, create, send, wait_for_lake
from cases.support.variants import variant

# Fetch, ListOffsets, Metadata, OffsetFetch, FindCoordinator, ListGroups, ApiVersions and DescribeConfigs.
READING = {1, 2, 3, 9, 10, 16, 18, 32}
TOPICS = ["codecs", "late", "money", "prices"]
PASSWORD = "pencil-of-the-mirror"


def fill(source: str) -> None:
    create(source, "codecs", records.PARTITIONS, max_message_bytes=3_000_000)
    corpus = records.corpus(7, count=500)
    for codec, part in records.slices(len(corpus)):
        sender = confluent.Sender(source, codec, idempotent=True)
        sender.send("codecs", corpus[part])
        sender.close()

    # It begins inside a batch.
    create(source, "late")
    send(source, "late", [b'{"n": %d}' % n for n in range(100)], **{"compression.type": "zstd", "linger.ms": 200})
    admin = AdminClient({"bootstrap.servers": source})
    next(iter(admin.delete_records([TopicPartition("late", 0, 37)]).values())).result(30)

    create(source, "money", records.PARTITIONS)
    producer = mirroring.transactional(source, "money")
    for turn in range(9):
        mirroring.transaction(producer, "money", [b"%d of %d" % (n, turn) for n in range(10)], commits=turn % 3 != 2)

    create(source, "prices", cleanup_policy="compact", segment_ms=100, min_cleanable_dirty_ratio=0.01)
    schemas.send_pairs(source, "prices", [(b"%d" % (n % 7), b"%d" % n) for n in range(200)] + [(b"3", None)])

    def is_compacted() -> bool:
        schemas.send_pairs(source, "prices", [(b"last", b"x")])
        return len(seen(source, "prices")) < 100

    wait_for("Kafka to compact", is_compacted)


def check_readers(context: Context, source: str, broker: Broker) -> None:
    """Other libraries pass the skips, too. `money` ends with an aborted transaction."""
    count = len(seen(source, "money"))
    clients = list(drivers.CLIENTS) if context.full else ["java-4", "kafkajs", "franz-go"]
    for client in clients:
        asked = {"topic": "money", "partitions": records.PARTITIONS, "count": count}
        got = matrix.read(drivers.run(context, client, "consume", bootstrap=broker.bootstrap, **asked))
        assert sorted(record.value for record in got) == sorted(record.value or b"" for record in seen(source, "money")), client

    for topic in ("codecs", "late", "money"):
        wait_for_lake(broker.lake_command, topic)
        rows = schemas.select(broker, topic, "kafka_partition, kafka_offset, kafka_value")
        assert rows == [(record.partition, record.offset, record.value) for record in seen(source, topic)], topic
        broker.lake_command("verify", topic)


def check_what_follows(source: str, broker: Broker) -> None:
    def config(name: str) -> str:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        (described,) = admin.describe_configs([ConfigResource(ResourceType.TOPIC, "codecs")]).values()
        return str(described.result(30)[name].value)

    assert (config("max.message.bytes"), config("retention.ms")) == ("3000000", "-1")
    alter(broker.bootstrap, "codecs", retention_bytes="5000000000")
    alter(source, "codecs", retention_bytes="7000000000", max_message_bytes="4000000")
    wait_for("the config", lambda: config("max.message.bytes") == "4000000")
    assert config("retention.bytes") == "5000000000"

    admin = AdminClient({"bootstrap.servers": source})
    admin.create_partitions([NewPartitions("late", 2)])["late"].result(30)
    wait_for("the partition", lambda: len(ends(broker.bootstrap, "late")) == 2)
    wait_for("the log's start", lambda: ends(broker.bootstrap, "late", OffsetSpec.earliest) == [37, 0])

    commit(source, "moved", "late", 50)
    commit(source, "stays", "late", 60)
    wait_for("the groups", lambda: committed(broker.bootstrap, "stays", "late").offset == 60)
    commit(broker.bootstrap, "stays", "late", 40)
    commit(source, "stays", "late", 70)
    commit(source, "too-far", "late", 500)
    wait_for("the group", lambda: committed(broker.bootstrap, "too-far", "late").offset == 100)


def refusal(bootstrap: str, topic: str) -> KafkaError | None:
    return registry.produce(Producer({"bootstrap.servers": bootstrap}), topic, b'{"n": 100}', partition=0)


@pytest.mark.case("mirrors: the topics of Kafka {version} come at the same offsets and a moved group goes on")
@pytest.mark.needs("java", "node", "go")
@pytest.mark.limit(400)
@pytest.mark.parametrize("version", ["4.4", variant("3.9", full=True), variant("2.8", full=True)])
def test_move(context: Context, version: str) -> None:
    proxy = Proxy()
    with sources.kafka_behind(context, proxy, version) as source, Broker(context.binary, context.work / "b", QUICK) as broker:
        lipno = Lipno.at(context, broker)
        fill(source)
        has(lipno("mirror", "add", "old", "--from", proxy.address, "--dry-run"), "would copy 4 topics", "prices")
        assert lipno("mirror", "status") == "no mirrors\n"

        lipno("mirror", "add", "old", "--from", proxy.address)
        wait_copied(source, broker.bootstrap, *TOPICS)
        for topic in ("codecs", "late", "money"):
            assert seen(broker.bootstrap, topic) == seen(source, topic), topic
        assert {r.key: r for r in seen(broker.bootstrap, "prices")} == {r.key: r for r in seen(source, "prices")}
        has(lipno("mirror", "verify", "old"), "codecs: 500 records are the same", "late: 63 records", "money: 60 records")

        check_readers(context, source, broker)
        check_what_follows(source, broker)
        refused = refusal(broker.bootstrap, "late")
        assert refused is not None and refused.code() == KafkaError.POLICY_VIOLATION
        has(lipno("mirror", "remove", "old", "--yes", code=2), "still mirrored")

        commit(source, "moved", "late", 55)
        has(lipno("mirror", "promote", "old", "--all"), "Writable now")
        assert refusal(broker.bootstrap, "late") is None
        assert committed(broker.bootstrap, "stays", "late").offset == 40
        moved = committed(broker.bootstrap, "moved", "late")
        assert (moved.offset, moved.metadata, moved.leader_epoch) == (55, "stream time", None)

        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "moved"})
        consumer.assign([TopicPartition("late", 0)])
        assert [message.offset() for message in consumer.consume(46, 60)] == list(range(55, 101))
        consumer.close()

        send(source, "codecs", [b"forgotten producer"])
        wait_for("the warning", lambda: "a producer may still write there" in lipno("mirror", "status"))
        lipno("mirror", "remove", "old", "--yes")
        assert set(proxy.requests) == READING
        assert not mirroring.errors(broker)


def properties(path: Path, settings: dict[str, Any]) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


def jaas(module: str, options: str = "") -> str:
    return f"org.apache.kafka.common.security.{module.lower()}.{module}LoginModule required {options};"


@contextlib.contextmanager
def secured_kafka(context: Context, authority: Authority, ports: dict[str, int]) -> Iterator[str]:
    """Its sessions end after six seconds. The address is that of a port without a login, where all is allowed."""
    listeners = ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items())
    settings = {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{ports['CONTROLLER']}",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": authority.issue("broker"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": authority.certificate,
        "listener.name.ssl.ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=([^,]*).*$/$1/",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": jaas("Scram"),
        "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas("Plain", f'user_mirror="{PASSWORD}"'),
        "connections.max.reauth.ms": 6000,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "offsets.topic.num.partitions": 1,
        "log.cleaner.dedupe.buffer.size": 4 << 20,
    }
    with kafka(context, ports["PLAINTEXT"], sources.NEWEST, more=settings) as server:
        server.wait_for("Kafka to answer", lambda: answers(ports["PLAINTEXT"]), 120)
        yield f"127.0.0.1:{ports['PLAINTEXT']}"
        server.kill()


def allow(source: str, kind: ResourceType, name: str, operation: AclOperation) -> None:
    admin = AdminClient({"bootstrap.servers": source})
    acl = AclBinding(kind, name, ResourcePatternType.LITERAL, "User:mirror", "*", operation, AclPermissionType.ALLOW)
    admin.create_acls([acl])[acl].result(30)

    # The controller answers before the broker has it.
    same = AclBindingFilter(kind, name, ResourcePatternType.LITERAL, "User:mirror", "*", operation, AclPermissionType.ALLOW)
    wait_for("the ACL", lambda: admin.describe_acls(same).result(30))


def sell(source: str, schema_id: int, field: str) -> None:
    """Registers a schema as Confluent's registry would, and sends 100 records of it that sum up to 4,950."""
    schema = schemas.record("Sale", **{field: "long"})
    key, value = registry.of_confluent("sales-value", schema_id, schema_id, json.dumps(schema))
    schemas.send_pairs(source, "_schemas", [(json.dumps(key).encode(), json.dumps(value).encode())])
    send(source, "sales", [schemas.framed(schema_id, schemas.avro(schema, {field: n})) for n in range(100)])


@pytest.mark.case("mirrors: logins by password and by certificate; their faults; Avro in SQL")
@pytest.mark.needs("java", "openssl")
@pytest.mark.limit(300)
def test_logins(context: Context) -> None:
    context.allow_warning("the mirror old:|mirrors stand still", "a busy Kafka lets a session end under a request")
    authority = Authority(context.work / "ca")
    ports = {name: free_port() for name in ("PLAINTEXT", "CONTROLLER", "SASL_SSL", "SSL")}
    tls = {"ssl.truststore.type": "PEM", "ssl.truststore.location": authority.certificate}
    scram = tls | {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"}
    scram["sasl.jaas.config"] = jaas("Scram", f'username="mirror" password="{PASSWORD}"')

    with secured_kafka(context, authority, ports) as source, sql.sql_broker(context, *QUICK) as broker:
        lipno = Lipno.at(context, broker)
        admin = AdminClient({"bootstrap.servers": source})
        user = UserScramCredentialUpsertion("mirror", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), PASSWORD.encode())
        admin.alter_user_scram_credentials([user])["mirror"].result(30)
        create(source, "_schemas", cleanup_policy="compact")
        create(source, "sales")
        sell(source, 1, "amount")

        def ask(what: str, listener: str, settings: dict[str, Any], *more: str, code: int = 0) -> str:
            file = properties(context.work / "client.properties", settings)
            return lipno(
                "mirror", what, "old", "--from", f"127.0.0.1:{ports[listener]}", "--command-config", file, *more, code=code
            )

        stranger = Authority(context.work / "other").certificate
        has(ask("add", "SASL_SSL", {}, code=2), "--command-config")
        has(ask("add", "SASL_SSL", scram | {"ssl.truststore.location": stranger}, code=2), "ssl.truststore.location")
        has(ask("add", "SASL_SSL", scram | {"sasl.mechanism": "SCRAM-SHA-256"}, code=2), "only", "SCRAM-SHA-512")
        has(
            ask("add", "SASL_SSL", scram | {"sasl.jaas.config": jaas("Scram", 'username="mirror" password="x"')}, code=2),
            "password",
        )
        has(ask("add", "SASL_SSL", scram | {"sasl.mechanism": "AWS_MSK_IAM"}, code=2), "mirror.aws.iam.enable")
        has(ask("add", "SSL", tls | {"security.protocol": "SSL"}, code=2), "client certificate")

        has(ask("add", "SASL_SSL", scram, "--dry-run"), "no topic is copied yet", "may not see _schemas")
        allow(source, ResourceType.TOPIC, "*", AclOperation.DESCRIBE)
        has(ask("add", "SASL_SSL", scram, code=2), "lacks Read on _schemas, sales")
        allow(source, ResourceType.TOPIC, "*", AclOperation.READ)
        has(ask("add", "SASL_SSL", scram, code=2), "lacks DescribeConfigs")
        allow(source, ResourceType.TOPIC, "*", AclOperation.DESCRIBE_CONFIGS)
        has(ask("add", "SASL_SSL", scram, "--acls", code=2), "Describe on its cluster")
        allow(source, ResourceType.BROKER, "kafka-cluster", AclOperation.DESCRIBE)
        ask("add", "SASL_SSL", scram, "--acls")
        wait_copied(source, broker.bootstrap, "sales")
        has(lipno("mirror", "promote", "old", "_schemas", code=2), "promote _schemas last")
        second = ["--from", source, "--topics", "other", "--dry-run"]
        assert "_schemas" not in lipno("mirror", "add", "second", *second)

        time.sleep(7)
        sell(source, 2, "tip")
        wait_copied(source, broker.bootstrap, "sales")
        schemas.settled(broker, "sales")
        assert sql.one(sql.connect(sql.port_of(broker)), "SELECT sum(amount), sum(tip) FROM sales") == (4950, 4950)
        has(lipno("mirror", "alter", "old", "--from", f"localhost:{ports['SASL_SSL']}", code=2), "give --command-config again")

        store = context.work / "mirror.p12"
        openssl("pkcs12", "-export", "-in", authority.issue("mirror"), "-out", store, "-passout", f"pass:{PASSWORD}")
        certified = tls | {"security.protocol": "SSL", "ssl.keystore.location": store, "ssl.keystore.password": PASSWORD}
        pem = authority.issue("mirror")
        of_librdkafka = {"security.protocol": "ssl", "ssl.ca.location": authority.certificate, "ssl.key.location": pem}
        plain = scram | {"sasl.mechanism": "PLAIN"}
        for listener, settings in [("SASL_SSL", plain), ("SSL", certified), ("SSL", of_librdkafka), ("SASL_SSL", scram)]:
            ask("alter", listener, settings)
            sell(source, 1, "amount")
            wait_copied(source, broker.bootstrap, "sales")

        wait_state(lipno, "sales", "following", lag=0)
        commit(source, "hidden", "sales", 1)
        wait_for("the warning", lambda: "hidden are not copied, because the login lacks Describe" in lipno("mirror", "status"))
        assert PASSWORD not in lipno("mirror", "status", "--json")
        files = [path for path in broker.folder.rglob("*") if path.is_file()]
        assert not [path for path in files if PASSWORD.encode() in path.read_bytes()]
        assert len(Lipno(context, ["--data-dir", broker.data]).json("acl", "list")["acls"]) == 3


@pytest.mark.case("mirrors: a backlog comes at the rate of a quota at the source")
@pytest.mark.needs("java")
@pytest.mark.limit(300)
@pytest.mark.full
def test_quota(context: Context) -> None:
    with sources.kafka_behind(context, Proxy()) as source, Broker(context.binary, context.work / "b", QUICK) as broker:
        quota = ["--entity-type", "clients", "--entity-name", "lipno-mirror", "--add-config", "consumer_byte_rate=300000"]
        context.tool(CONFIGS, "--bootstrap-server", source, "--alter", *quota)
        create(source, "slow", 4)
        send(source, "slow", [b"x" * 1000] * 12_000, **{"batch.size": 16_000})

        lipno = Lipno.at(context, broker)
        began = time.monotonic()
        lipno("mirror", "add", "old", "--from", source)
        wait_for("the warning", lambda: "quota at the source slows" in lipno("mirror", "status"))
        wait_for("the copy", lambda: sum(ends(broker.bootstrap, "slow")) == 12_000, 200)
        context.note(f"12 MB at 0.3 MB/s took {time.monotonic() - began:.0f} s")
