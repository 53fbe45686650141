"""An S3 store of one's own (moto or MinIO), and a proxy in front of it that makes trouble on request.

Invariants: the store runs in a process of its own, on a port of its own; the proxy passes on every byte unless it was told
otherwise; what it was told ends by itself after the number of requests that was given.
"""

import contextlib
import http.client
import os
import random
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.front import Answer, Request
from cases.support.ports import free_port

BUCKET = "lakes"
KEYS = {"aws_access_key_id": "ring", "aws_secret_access_key": "ring-secret"}
# Whoever reads tables with a key of her own.
READER = {"aws_access_key_id": "reader", "aws_secret_access_key": "reader-secret"}
START = """
import logging, sys, time
logging.getLogger("werkzeug").setLevel(logging.ERROR)
from moto.server import ThreadedMotoServer
server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
server.start()
print("port", server.get_host_and_port()[1], flush=True)
sys.stdin.read()
"""


class Moto:
    def __init__(self):
        self.process = subprocess.Popen(
            [sys.executable, "-c", START], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        )
        word, port = self.process.stdout.readline().split()
        assert word == "port"
        self.port = int(port)
        self.client().create_bucket(Bucket=BUCKET)

    def client(self):
        return client(self.port)

    def stop(self):
        self.process.stdin.close()
        self.process.wait(20)
        self.process.stdout.close()


class Minio:
    """A real server, which needs a fraction of moto's processor time. It knows one key, so brokers get that of readers."""

    def __init__(self, program: str, folder: Path) -> None:
        self.port = free_port()
        user, password = READER.values()
        self.settings = [f"lake.s3.access.key.id={user}", f"lake.s3.secret.access.key={password}"]
        (folder / BUCKET).mkdir(parents=True)
        own = {"MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
        command = [program, "server", "--quiet", "--address", f"127.0.0.1:{self.port}", str(folder)]
        self.process = subprocess.Popen(command, env={**os.environ, **own, "HOME": str(folder.parent)}, stdout=subprocess.DEVNULL)
        wait_for("MinIO to be ready", self.is_ready)

    def is_ready(self) -> bool:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=5)) as c:
            try:
                c.request("GET", "/minio/health/cluster")
                return c.getresponse().status == 200
            except OSError:
                return False

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()


@contextlib.contextmanager
def minio(context: Context) -> Iterator[Minio]:
    """For a case that needs `minio`."""
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        store = Minio(context.values["minio"], Path(folder) / "store")
        try:
            yield store
        finally:
            store.stop()


def client(port, key=KEYS):
    import boto3

    return boto3.client("s3", endpoint_url=f"http://127.0.0.1:{port}", region_name="us-east-1", **key)


def keys(port):
    """All objects of the bucket."""
    pages = client(port, READER).get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
    return {o["Key"] for page in pages for o in page.get("Contents", ())}


class Trouble:
    """What the proxy does to some requests: to those of a method, or of one of a tuple of methods."""

    def __init__(self, kind, share=1.0, method=None):
        assert kind in ("503", "500", "500-after", "drop", "hang", "truncate", "refuse"), kind
        self.kind, self.share = kind, share
        self.methods = (method,) if isinstance(method, str) else method


class Proxy:
    """Passes requests on to moto; `trouble` is done to them if it is set. With `signed_by` it refuses others' requests,
    which moto does not."""

    def __init__(self, port, seed=1, signed_by=None, host="127.0.0.1"):
        self.trouble = None
        # Called with the method and the path of each request, which waits until it returns.
        self.before: Callable[[str, str], None] = lambda *_: None
        # Called with the method, the path, and the bytes in both directions of each request that the store has answered.
        self.after: Callable[[str, str, int, int], None] = lambda *_: None
        # Answers in the store's place, unless it gives `None`.
        self.rule: Callable[[Request], Answer] = lambda _: None
        self.signed_by = signed_by
        self.refused = 0
        self.made = 0
        self.requests = 0
        self.random = random.Random(seed)
        self.lock = threading.Lock()
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            # Head and body are two writes: the second must not wait 40 ms for the client's delayed ACK.
            disable_nagle_algorithm = True

            def log_message(self, *_):
                pass

            def serve(self):
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                if self.headers.get("Transfer-Encoding") == "chunked":
                    raise AssertionError("chunked requests are not expected")
                if not proxy.lets_in(self.headers.get("Authorization") or ""):
                    return self.say(403, b"<Error><Code>AccessDenied</Code></Error>")
                proxy.before(self.command, self.path)
                headers = {name.lower(): value for name, value in self.headers.items()}
                if ruled := proxy.rule(Request(self.command, self.path, headers, body)):
                    return self.say(*ruled)
                kind = proxy.choose(self.command)
                if kind in ("503", "500"):
                    return self.say(int(kind))
                if kind == "refuse":
                    self.close_connection = True
                    return None
                upstream = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
                upstream.request(self.command, self.path, body, dict(self.headers))
                answer = upstream.getresponse()
                data = answer.read()
                upstream.close()
                proxy.after(self.command, self.path, len(body), len(data))
                if kind == "500-after":
                    return self.say(500)
                if kind == "hang":
                    time.sleep(3)
                if kind in ("hang", "drop"):
                    # It was done, and nobody is told.
                    self.close_connection = True
                    return None
                self.send_response(answer.status)
                for name, value in answer.getheaders():
                    if name.lower() not in ("transfer-encoding", "connection", "content-length", "date", "server"):
                        self.send_header(name, value)
                length = answer.getheader("Content-Length") if self.command == "HEAD" else len(data)
                self.send_header("Content-Length", str(length or 0))
                self.end_headers()
                if kind == "truncate":
                    self.wfile.write(data[: len(data) // 2])
                    self.close_connection = True
                elif self.command != "HEAD":
                    self.wfile.write(data)
                return None

            def say(self, status, text=b"<Error><Code>InternalError</Code></Error>"):
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(text)

            do_GET = do_PUT = do_POST = do_DELETE = do_HEAD = serve

        class Server(ThreadingHTTPServer):
            daemon_threads = True
            # A broker opens many connections at once, and one that overflows the queue waits for a second.
            request_queue_size = 512

            def handle_error(self, *_):
                # A client that was killed in the middle of a request.
                pass

        self.server = Server((host, 0), Handler)
        self.port = self.server.server_address[1]
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def lets_in(self, authorization):
        if self.signed_by is None or f"Credential={self.signed_by}/" in authorization:
            return True
        with self.lock:
            self.refused += 1
        return False

    def choose(self, method):
        with self.lock:
            self.requests += 1
            t = self.trouble
            if t is None or (t.methods and method not in t.methods) or self.random.random() >= t.share:
                return None
            self.made += 1
            return t.kind

    def stop(self):
        self.server.shutdown()
        self.server.server_close()


GIVES_KEYS = "lake.catalog.client.config=credentials"


def settings(port, prefix):
    """A broker's settings for a lake in this store; what clients are told is left at its default."""
    return [
        f"lake.url=s3://{BUCKET}/{prefix}",
        f"lake.s3.endpoint=http://127.0.0.1:{port}",
        "lake.s3.region=us-east-1",
        f"lake.s3.access.key.id={KEYS['aws_access_key_id']}",
        f"lake.s3.secret.access.key={KEYS['aws_secret_access_key']}",
    ]


def secret(port, keys):
    """DuckDB's statement for a key of one's own."""
    return (
        f"CREATE SECRET (TYPE s3, KEY_ID '{keys['aws_access_key_id']}', SECRET '{keys['aws_secret_access_key']}', "
        f"REGION 'us-east-1', ENDPOINT '127.0.0.1:{port}', URL_STYLE 'path', USE_SSL false)"
    )


def secret_of(broker):
    """The same for whoever reads the lake of a broker, if it is in S3."""
    at = "lake.s3.endpoint=http://127.0.0.1:"
    ports = [s.removeprefix(at) for s in broker.settings if s.startswith(at)]
    return secret(ports[0], READER) if ports else None


def own_of(broker):
    """The same by Iceberg's names."""
    if secret_of(broker) is None:
        return {}
    return {"s3.access-key-id": READER["aws_access_key_id"], "s3.secret-access-key": READER["aws_secret_access_key"]}


def of_reader(port: int) -> dict[str, str]:
    """All that an engine needs to read the store without a word from a catalog, by Iceberg's names."""
    place = {"s3.endpoint": f"http://127.0.0.1:{port}", "s3.path-style-access": "true"}
    place |= {"s3.region": "us-east-1", "client.region": "us-east-1"}
    return {**place, "s3.access-key-id": READER["aws_access_key_id"], "s3.secret-access-key": READER["aws_secret_access_key"]}


class Endpoint:
    """How engines come to the store: by a proxy of their own that lets one key in, theirs or the broker's."""

    def __init__(self, port, gives_keys):
        self.gives_keys = gives_keys
        self.keys = KEYS if gives_keys else READER
        self.proxy = Proxy(port, signed_by=self.keys["aws_access_key_id"])
        self.endpoint = f"http://127.0.0.1:{self.proxy.port}"

    @property
    def settings(self):
        """What the broker tells clients. Without keys an endpoint that none can reach, as a container's often is: the
        clients' own must count more."""
        if self.gives_keys:
            return [GIVES_KEYS, f"lake.s3.client.endpoint={self.endpoint}"]
        return ["lake.s3.client.endpoint=http://127.0.0.1:9"]

    @property
    def own(self):
        """What a client sets itself, by Iceberg's names."""
        if self.gives_keys:
            return {}
        return {
            "s3.endpoint": self.endpoint,
            "s3.access-key-id": self.keys["aws_access_key_id"],
            "s3.secret-access-key": self.keys["aws_secret_access_key"],
        }

    @property
    def secret(self):
        """The same for DuckDB."""
        return None if self.gives_keys else secret(self.proxy.port, self.keys)


def endpoints(broker, port):
    """Restarts the broker with each of its ways to treat clients; ends with the default one."""
    for gives_keys in (True, False):
        endpoint = Endpoint(port, gives_keys)
        assert broker.stop() == 0
        before = broker.settings
        broker.settings = [*before, *endpoint.settings]
        broker.start()
        yield endpoint
        assert endpoint.proxy.requests and not endpoint.proxy.refused, (
            f"{endpoint.proxy.refused} requests were not signed as they should"
        )
        endpoint.proxy.stop()
        broker.settings = before
