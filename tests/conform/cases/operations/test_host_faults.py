"""What a host and its clients do to a broker: signals, limits, file systems that lack something, idle connections."""

import re
import resource
import signal
import socket
import struct
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from kafka.record.memory_records import MemoryRecordsBuilder

from cases.support.broker import Broker, wait_for

# In a request or an answer: one topic, "t", with one partition, 0.
PARTITION = struct.pack(">ih1sii", 1, 1, b"t", 1, 0)


def own(context, env=None):
    return Broker(context.binary, tempfile.mkdtemp(dir=context.work), env=env)


def lacking(context, fault):
    """The variables with which a broker meets this fault of host_faults.c."""
    library = context.work / f"{fault}.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("host_faults.c")], check=True)
    return {"LD_PRELOAD": str(library), fault: "1"}


def connect(address):
    host, port = address.rsplit(":", 1)
    return socket.create_connection((host, int(port)), timeout=60)


def create(broker, config=None):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic("t", 1, 1, config=config or {})])["t"].result(30)


def delete(broker):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.delete_topics(["t"])["t"].result(30)


def request(key, version, body):
    return struct.pack(">ihhih", len(body) + 10, key, version, 1, 0) + body


def produce(broker, keys=(b"k",), value=b"v"):
    """One batch by Produce 8: the error code, the base offset, and `record_errors` by index."""
    builder = MemoryRecordsBuilder(2, 0, 1 << 20)
    for key in keys:
        builder.append(None, key, value)
    builder.close()
    batch = bytes(builder.buffer())
    with connect(broker.bootstrap) as s, s.makefile("rb") as answer:
        s.sendall(request(0, 8, struct.pack(">hhi", -1, -1, 30_000) + PARTITION + struct.pack(">i", len(batch)) + batch))
        assert answer.read(8 + len(PARTITION)).endswith(PARTITION)
        code, offset, _, _, count = struct.unpack(">hqqqi", answer.read(30))
        blamed = {}
        for _ in range(count):
            index, length = struct.unpack(">ih", answer.read(6))
            blamed[index] = answer.read(max(length, 0)).decode()
    return code, offset, blamed


@pytest.mark.case("host: record_errors names every bad record")
def test_record_errors(context):
    with own(context) as broker:
        create(broker, {"cleanup.policy": "compact"})
        for keys, bad in [([b"a", None], [1]), ([None, b"a", None, b"b", None], [0, 2, 4])]:
            code, offset, blamed = produce(broker, keys)
            assert (code, offset, list(blamed)) == (87, -1, bad), (code, offset, blamed)
            assert all("key" in why for why in blamed.values()), blamed
        assert produce(broker) == (0, 0, {})


@pytest.mark.case("host: SIGHUP stops in order")
def test_hangup(context):
    # Under nohup the broker would inherit that the signal is ignored.
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    with own(context) as broker:
        create(broker)
        assert produce(broker) == (0, 0, {})
        broker.process.send_signal(signal.SIGHUP)
        assert broker.process.wait(60) == 0, broker.log_text()
        broker.start()
        assert produce(broker) == (0, 1, {})


@pytest.mark.case("host: a client that does not read is no bar to a stop")
def test_unread(context):
    with own(context) as broker, connect(broker.bootstrap) as s:
        create(broker)
        # More than the sockets' buffers hold.
        for i in range(20):
            assert produce(broker, value=bytes(900_000)) == (0, i, {})
        s.sendall(request(1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 25, 0) + PARTITION + struct.pack(">qi", 0, 1 << 25)) * 20)
        assert int.from_bytes(s.recv(4), "big") > 900_000
        assert broker.stop() == 0, broker.log_text()
        broker.start()
        assert produce(broker) == (0, 20, {})


@pytest.mark.case("host: a limit on the size of files refuses the write and spares the broker")
def test_too_large(context):
    with own(context) as broker:
        create(broker)
        assert produce(broker) == (0, 0, {})
        before = resource.prlimit(broker.process.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(broker.process.pid, resource.RLIMIT_FSIZE, (500_000, before[1]))
        refused = produce(broker, value=bytes(900_000))
        assert refused == (56, -1, {}), refused
        resource.prlimit(broker.process.pid, resource.RLIMIT_FSIZE, before)
        assert broker.stop() == 0, broker.log_text()
        broker.start()
        assert produce(broker) == (0, 1, {})


@pytest.mark.case("host: a deleted topic's folder goes though it cannot be renamed")
@pytest.mark.needs("cc")
def test_not_renamed(context):
    with own(context, lacking(context, "SHIM_EXDEV")) as broker:
        create(broker)
        assert produce(broker) == (0, 0, {})
        delete(broker)
        folder = Path(wait_for("a rename", lambda: re.search("not renamed: (.*)\n", broker.log_text())).group(1))
        wait_for("the folder goes", lambda: not folder.exists())
        assert broker.stop() == 0
        broker.start()
        create(broker)
        assert produce(broker) == (0, 0, {})
        assert not broker.complaints(), broker.complaints()


@pytest.mark.case("host: a file system without locks is not taken for another broker")
@pytest.mark.needs("cc")
def test_no_locks(context):
    try:
        with own(context, lacking(context, "SHIM_ENOLCK")):
            said = "it started"
    except RuntimeError as e:
        said = str(e)
    assert "cannot be locked: No locks available" in said, said
    assert "in use" not in said, said


@pytest.mark.case("host: idle HTTP connections do not keep the probe out")
def test_idle_http(context):
    for sent in (b"", b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n"):
        with own(context) as broker, ExitStack() as idle:
            for _ in range(70):
                idle.enter_context(connect(broker.http)).sendall(sent)
            probe = [context.binary, "health", "--data-dir", broker.data, "--set", f"http.listeners={broker.http}"]
            done = subprocess.run(probe, capture_output=True, timeout=60)
            assert done.returncode == 0, done
