"""What an operator brings along from Apache Kafka: its files, its images' variables."""

import os
import socket
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from cases.support import engines
from cases.support.broker import ANY_DISK, READY, wait_for
from cases.support.ports import free_port


@contextmanager
def started(context, folder, *args, **variables):
    """A broker in `folder` with only these variables; gives its Kafka address and what it logged."""
    command = [context.binary, *args, "--set", "http.listeners=127.0.0.1:0"]
    for setting in (*ANY_DISK, "lake.commit.interval.ms=500"):
        command += ["--set", setting]
    log = Path(folder) / "broker.log"
    env = {"PATH": os.environ["PATH"], "NO_COLOR": "1", **variables}
    with log.open("wb") as out:
        broker = subprocess.Popen(
            command, cwd=folder, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=out, text=True
        )
    try:
        found = READY.search(broker.stdout.readline())
        assert found, log.read_text()
        yield found.group(1).split(",")[0], log
    finally:
        broker.terminate()
        code = broker.wait(30)
        broker.stdout.close()
    assert code == 0, (code, log.read_text())


def warned(log):
    """What the log warns of, but for the new cluster."""
    return [line for line in log.read_text().splitlines() if "WARN" in line]


def produce(bootstrap, count):
    p = Producer({"bootstrap.servers": bootstrap})
    for i in range(count):
        p.produce("orders", value=f'{{"id": {i}}}')
    assert p.flush(30) == 0


def rows(volume):
    """The rows of the topic's table, which lies in the volume."""
    found = list(Path(volume).glob("lake/**/orders/metadata/*.metadata.json"))
    if not found:
        return 0
    newest = max(found, key=lambda f: f.stat().st_mtime_ns)
    with engines.connect() as db:
        return db.execute(f"select count(*) from iceberg_scan('{newest}')").fetchone()[0]


@pytest.mark.case("drop-in: variables of a compose file; only the volume outlives the container")
def test_compose_variables(context):
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as volume:
        inside, outside, controller = free_port(), free_port(), free_port()
        variables = {
            "KAFKA_NODE_ID": "1",
            "KAFKA_PROCESS_ROLES": "broker,controller",
            "KAFKA_LISTENERS": f"CONTROLLER://:{controller},PLAINTEXT_HOST://:{outside},PLAINTEXT://:{inside}",
            "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT_HOST://localhost:{outside},PLAINTEXT://127.0.0.1:{inside}",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@localhost:{controller}",
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
            "KAFKA_HEAP_OPTS": "-Xmx1g",
            "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
            "KAFKA_LOG_DIRS": volume,
        }
        for round_ in (1, 2):
            # The container's layer is new each time.
            with tempfile.TemporaryDirectory(prefix="lipno-conform-") as layer, started(context, layer, **variables) as (_, log):
                for port in (outside, inside):
                    admin = AdminClient({"bootstrap.servers": f"localhost:{port}"})
                    cluster = admin.list_topics(timeout=30)
                    assert [b.port for b in cluster.brokers.values()] == [port], "told the address of the other listener"
                    assert cluster.cluster_id == variables["CLUSTER_ID"]
                    produce(f"localhost:{port}", 50)
                wait_for("the rows of both containers", lambda n=round_: rows(volume) == 100 * n)
                (warning,) = warned(log)
                assert "lipno secure" in warning and "listeners.insecure.allow=" in warning, warning
                is_new = "has no data: a new cluster begins there" in log.read_text()
                assert is_new == (round_ == 1), log.read_text()


def set_for_broker(admin, key, value):
    change = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ConfigResource.Type.BROKER, "1", incremental_configs=[change])
    admin.incremental_alter_configs([resource])[resource].result(30)


def retention(admin, topic):
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    return admin.describe_configs([resource])[resource].result(30)["retention.ms"].value


@pytest.mark.case("drop-in: a broker's configs that were set while it ran outlive it")
def test_kept_configs(context, folder):
    args = ("--set", "listeners=127.0.0.1:0", "--set", "log.retention.hours=1")
    with started(context, folder, *args) as (address, _):
        produce(address, 1)
        admin = AdminClient({"bootstrap.servers": address})
        assert retention(admin, "orders") == "3600000"
        set_for_broker(admin, "log.retention.minutes", "2")
        assert retention(admin, "orders") == "120000"
    with started(context, folder, *args) as (address, _):
        assert retention(AdminClient({"bootstrap.servers": address}), "orders") == "120000"


@pytest.mark.case("drop-in: Kafka's server.properties, saved on Windows")
def test_server_properties(context, folder):
    port = free_port()
    lines = [
        "# Kafka", "process.roles=broker,controller", "node.id=1", f"listeners=PLAINTEXT://:{port},CONTROLLER://:9093",
        f"advertised.listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:9093",
        "controller.listener.names=CONTROLLER", "controller.quorum.bootstrap.servers=localhost:9093",
        "num.io.threads=8", f"log.dirs={folder}/data", "offsets.topic.replication.factor=1",
    ]  # fmt: skip
    file = Path(folder) / "server.properties"
    file.write_bytes("\r\n".join(lines).encode("utf-8-sig"))
    with started(context, folder, "--config", str(file)) as (_, log):
        produce(f"127.0.0.1:{port}", 10)
        wait_for("the rows", lambda: rows(f"{folder}/data") == 10)
        warnings = warned(log)
        assert len(warnings) == 2 and all(w in "".join(warnings) for w in ("num.io.threads", "lipno secure")), warnings
        admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{port}"})
        set_for_broker(admin, "log.retention.ms", "-1")
        assert retention(admin, "orders") == "-1"
        # Tools tune what has no counterpart here; they find it as they set it.
        set_for_broker(admin, "num.io.threads", "16")
        resource = ConfigResource(ConfigResource.Type.BROKER, "1")
        assert admin.describe_configs([resource])[resource].result(30)["num.io.threads"].value == "16"
        assert "ERROR" not in log.read_text(), log.read_text()
    # What is there is found again without the file, and a folder of Apache Kafka's is left alone.
    theirs = Path(folder) / "theirs"
    theirs.mkdir()
    (theirs / "recovery-point-offset-checkpoint").write_text("0\n0\n")
    command = [context.binary, "--set", f"log.dirs={theirs}", "--set", "listeners=127.0.0.1:0"]
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=30)
    assert done.returncode == 1 and "Apache Kafka broker" in done.stderr, done.stderr
    assert [f.name for f in theirs.iterdir()] == ["recovery-point-offset-checkpoint"]


LOCAL = ("--set", "listeners=127.0.0.1:0")


def described(address):
    admin = AdminClient({"bootstrap.servers": address})
    resource = ConfigResource(ConfigResource.Type.BROKER, "1")
    return {key: entry.value for key, entry in admin.describe_configs([resource])[resource].result(30).items()}


@pytest.mark.case("drop-in: a server.properties of numbers alone is Kafka's")
def test_numbers_alone(context, folder):
    Path(folder, "server.properties").write_text("log.cleaner.min.cleanable.ratio=0.50\nretention.ms=1000\nnum.partitions=2 \n")
    with started(context, folder, *LOCAL, "--config", "server.properties", KAFKA_NUM_PARTITIONS="3") as (address, _):
        configs = described(address)
        assert (configs["log.retention.ms"], configs["num.partitions"]) == ("604800000", "3"), configs


def goes_on(context, folder, home, *starts):
    """Each start, with its variables, adds to the same table in `home`."""
    for n, variables in enumerate(starts, 1):
        with started(context, folder, *LOCAL, **variables) as (address, _):
            produce(address, 5)
            wait_for("the rows of all starts", lambda n=n: rows(Path(folder, home)) == 5 * n)


@pytest.mark.case("drop-in: a folder keeps its layout under either name")
def test_layouts(context, folder):
    goes_on(context, folder, "v", {"LIPNO_DATA_DIR": "v"}, {"KAFKA_LOG_DIRS": "v"})
    goes_on(context, folder, "w", {"KAFKA_LOG_DIRS": "w"}, {"LIPNO_DATA_DIR": "w"})


@pytest.mark.case("drop-in: a new order of log dirs")
def test_reordered(context, folder):
    starts = [{"KAFKA_LOG_DIRS": dirs} for dirs in ("a,b", "b,a", "c,a,b")]
    goes_on(context, folder, "a", *starts, {"KAFKA_LOG_DIRS": "a", "LIPNO_LOG_DIRS": "a,b,c"})


@pytest.mark.case("drop-in: an empty advertised host is the machine's name")
def test_empty_host(context, folder):
    port = free_port()
    variables = {"KAFKA_CFG_LISTENERS": f"PLAINTEXT://:{port}", "KAFKA_CFG_ADVERTISED_LISTENERS": f"PLAINTEXT://:{port}"}
    with started(context, folder, **variables):
        admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{port}"})
        assert [b.host for b in admin.list_topics(timeout=30).brokers.values()] == [socket.gethostname()]


@pytest.mark.case("drop-in: a stray variable for folders is named")
def test_stray_folders(context, folder):
    for variables in ({"KAFKA_LOG_DIRS": "x"}, {}):
        with started(context, folder, *LOCAL, **variables) as (_, log):
            assert not warned(log), log.read_text()
    for variables in ({"KAFKA_LOG_DIRS": "x"}, {"KAFKA_METADATA_LOG_DIR": "m"}):
        with started(context, folder, *LOCAL, **variables) as (_, log):
            assert any("lipno-data" in line for line in warned(log)), log.read_text()


@pytest.mark.case("drop-in: a limit or an id without effect is warned of")
def test_unheeded(context, folder):
    variables = {
        "KAFKA_LOG_MESSAGE_TIMESTAMP_DIFFERENCE_MAX_MS": "1000",
        "KAFKA_LISTENER_NAME_PLAINTEXT_MAX_CONNECTIONS": "5",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "7@localhost:9093",
    }
    for cluster in ("first", "second"):
        with started(context, folder, *LOCAL, CLUSTER_ID=cluster, **variables) as (_, log):
            text = "\n".join(warned(log))
            assert text.count("is not enforced") == 2 and "names node 7" in text, text
            assert ("belongs to cluster first" in text) == (cluster == "second"), text


@pytest.mark.case("drop-in: a hint is stored and shown")
def test_hints(context, folder):
    configs = {"compression.lz4.level": "4", "local.retention.ms": "1000", "leader.replication.throttled.replicas": "*"}
    with started(context, folder, *LOCAL, KAFKA_LOG_LOCAL_RETENTION_BYTES="-1") as (address, _):
        admin = AdminClient({"bootstrap.servers": address})
        admin.create_topics([NewTopic("orders", 1, config=configs)])["orders"].result(30)
        resource = ConfigResource(ConfigResource.Type.TOPIC, "orders")
        shown = admin.describe_configs([resource])[resource].result(30)
        assert {key: shown[key].value for key in configs} == configs
        assert shown["local.retention.bytes"].value == "-1"


@pytest.mark.case("drop-in: a number beyond the range becomes the nearest")
def test_nearest_numbers(context, folder):
    variables = {
        "KAFKA_SOCKET_REQUEST_MAX_BYTES": "2147483647",
        "KAFKA_LOG_CLEANER_BACKOFF_MS": "0",
        "KAFKA_QUEUED_MAX_REQUEST_BYTES": "0",
        "KAFKA_LOG_RETENTION_BYTES": "-2",
    }
    with started(context, folder, *LOCAL, LIPNO_VERSION="0.1.0", **variables) as (address, log):
        assert log.read_text().count("is taken as") == len(variables), log.read_text()
        assert described(address)["log.retention.bytes"] == "-1"


@pytest.mark.case("drop-in: a config that was accepted is described, but no secret")
def test_accepted_configs(context, folder):
    public = {"log.retention.hours": "5", "delete.topic.enable": "true", "num.io.threads": "8", "broker.id": "1"}
    secret = {"ssl.key.password": "1234", "ssl.keystore.key": "pem", "listener.name.a.plain.sasl.jaas.config": "x"}
    Path(folder, "server.properties").write_text("".join(f"{k}={v}\n" for k, v in (public | secret).items()))
    with started(context, folder, *LOCAL, "--config", "server.properties") as (address, _):
        configs = described(address)
        assert {key: configs.get(key) for key in public} == public
        assert all(configs[key] is None for key in secret)
