"""Stand-ins for Azure Storage (Microsoft's Azurite) and for Google Cloud Storage (`gcs_server.py`), and how engines read them.

Invariant: once a store is started, the variables of this process send each question for a machine's identity to loopback.
"""

import base64
import contextlib
import datetime
import http.client
import json
import os
import pickle
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode
from xml.etree import ElementTree as ET

import pytest

from cases.support import gcs_server
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.ports import free_port
from cases.support.s3 import BUCKET

CLOUDS = ("Azure", "GCS")
NOBODY = "127.0.0.1:9"
ACCOUNT = "shop"
ACCOUNT_KEY = base64.b64encode(b"the dummy key of the shop's account").decode()

# The extension for Azure has no build for DuckDB 2, so the query runs in another environment.
IN_OLD_DUCKDB = """
import duckdb, pathlib, pickle, sys
connection_string, catalog, query = sys.argv[1:]
d = duckdb.connect(config={"allow_unsigned_extensions": "true"})
for name in ("avro", "httpfs", "azure", "iceberg"):
    (file,) = pathlib.Path(duckdb.__file__).parent.parent.glob(f"duckdb_extension_{name}/**/*.duckdb_extension")
    d.execute(f"LOAD '{file}'")
d.execute(f"CREATE SECRET (TYPE azure, CONNECTION_STRING '{connection_string}')")
d.execute(f"ATTACH '' AS lake (TYPE ICEBERG, ENDPOINT 'http://{catalog}', AUTHORIZATION_TYPE 'none')")
print(pickle.dumps(d.execute(query).fetchall()).hex())
"""


def variants(*marks: pytest.MarkDecorator) -> list[object]:
    """The clouds as values of a case's parameter `on`."""
    return [pytest.param(cloud, marks=[pytest.mark.needs("node"), *marks]) for cloud in CLOUDS]


class CloudStore(ABC):
    """A store as its owner handles it, without Lipno."""

    port: int
    process: subprocess.Popen[str]

    @abstractmethod
    def url(self, prefix: str, bucket: str = BUCKET) -> str: ...

    @abstractmethod
    def endpoint(self, owner: str = "lake", address: str | None = None) -> str:
        """The config by which the lake or imports find the store, or a proxy at `address`."""

    @abstractmethod
    def key(self, owner: str = "lake") -> str:
        """The config with a key."""

    def access(self, owner: str = "lake", address: str | None = None) -> list[str]:
        return [self.endpoint(owner, address), self.key(owner)]

    def settings(self, prefix: str, address: str | None = None, bucket: str = BUCKET) -> list[str]:
        return [f"lake.url={self.url(prefix, bucket)}", *self.access(address=address)]

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    @abstractmethod
    def create(self, bucket: str) -> None: ...

    @abstractmethod
    def drop(self, bucket: str) -> None:
        """The bucket must be empty."""

    @abstractmethod
    def names(self, bucket: str = BUCKET) -> list[str]:
        """All objects, the oldest first."""

    @abstractmethod
    def read(self, key: str, bucket: str = BUCKET) -> bytes | None:
        """None if the object is gone."""

    @abstractmethod
    def write(self, key: str, data: bytes, bucket: str = BUCKET) -> None: ...

    @abstractmethod
    def remove(self, key: str, bucket: str = BUCKET) -> None: ...

    @abstractmethod
    def for_pyiceberg(self) -> dict[str, str]: ...

    @abstractmethod
    def in_duckdb(self, catalog: str, query: str) -> list[tuple[Any, ...]]:
        """`lake` is the catalog at this address."""


class Azurite(CloudStore):
    def __init__(self, context: Context, folder: Path) -> None:
        from azure.storage.blob import BlobServiceClient

        self.duckdb_python = context.values["old_duckdb_python"]
        self.port = free_port()
        program = Path(context.values["azurite"]) / "node_modules/azurite/dist/src/blob/main.js"
        command = ["node", "--no-warnings", str(program), "--blobHost", "127.0.0.1", "--blobPort", str(self.port), "--silent"]
        command += ["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck"]
        env = {**os.environ, "AZURITE_ACCOUNTS": f"{ACCOUNT}:{ACCOUNT_KEY}"}
        self.process = subprocess.Popen(command, cwd=folder, env=env, stdout=subprocess.PIPE, text=True)
        assert any("successfully listens" in line for line in self.process.stdout), "Azurite has not started"

        # Without the second endpoint, DuckDB would ask Azure itself.
        at = f"http://127.0.0.1:{self.port}/{ACCOUNT}"
        self.connection_string = f"AccountName={ACCOUNT};AccountKey={ACCOUNT_KEY};BlobEndpoint={at};DfsEndpoint={at}"
        self.client = BlobServiceClient.from_connection_string(self.connection_string)

    def url(self, prefix: str, bucket: str = BUCKET) -> str:
        return f"abfss://{bucket}@{ACCOUNT}.dfs.core.windows.net/{prefix}"

    def endpoint(self, owner: str = "lake", address: str | None = None) -> str:
        return f"{owner}.azure.endpoint=http://{address or f'127.0.0.1:{self.port}'}/{ACCOUNT}"

    def key(self, owner: str = "lake") -> str:
        return f"{owner}.azure.account.key={ACCOUNT_KEY}"

    def sas_token(self, permissions: str) -> str:
        from azure.storage.blob import generate_container_sas

        expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)
        return str(generate_container_sas(ACCOUNT, BUCKET, ACCOUNT_KEY, permission=permissions, expiry=expiry))

    def create(self, bucket: str) -> None:
        self.client.create_container(bucket)

    def drop(self, bucket: str) -> None:
        self.client.delete_container(bucket)

    def names(self, bucket: str = BUCKET) -> list[str]:
        blobs = self.client.get_container_client(bucket).list_blobs()
        return [blob.name for blob in sorted(blobs, key=lambda blob: blob.last_modified)]

    def read(self, key: str, bucket: str = BUCKET) -> bytes | None:
        from azure.core.exceptions import ResourceNotFoundError

        try:
            return bytes(self.client.get_blob_client(bucket, key).download_blob().readall())
        except ResourceNotFoundError:
            return None

    def write(self, key: str, data: bytes, bucket: str = BUCKET) -> None:
        self.client.get_blob_client(bucket, key).upload_blob(data, overwrite=True)

    def remove(self, key: str, bucket: str = BUCKET) -> None:
        from azure.core.exceptions import ResourceNotFoundError

        with contextlib.suppress(ResourceNotFoundError):
            self.client.get_blob_client(bucket, key).delete_blob()

    def for_pyiceberg(self) -> dict[str, str]:
        return {"adls.connection-string": self.connection_string}

    def in_duckdb(self, catalog: str, query: str) -> list[tuple[Any, ...]]:
        command = [self.duckdb_python, "-c", IN_OLD_DUCKDB, self.connection_string, catalog, query]
        nowhere_else = {"https_proxy": f"http://{NOBODY}", "HTTPS_PROXY": f"http://{NOBODY}"}
        done = subprocess.run(command, env=os.environ | nowhere_else, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stderr
        return list(pickle.loads(bytes.fromhex(done.stdout.splitlines()[-1])))


class GoogleStorage(CloudStore):
    def __init__(self, folder: Path) -> None:
        from cryptography.hazmat.primitives.asymmetric import rsa
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

        key = rsa.generate_private_key(65537, 2048)
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
        account = {"type": "service_account", "client_email": "lipno@example.com", "private_key_id": "1", "private_key": private}
        self.key_file = folder / "key.json"
        self.key_file.write_text(json.dumps(account))

        public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        command = [sys.executable, "-P", gcs_server.__file__, public]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.port = int(self.process.stdout.readline())

    def url(self, prefix: str, bucket: str = BUCKET) -> str:
        return f"gs://{bucket}/{prefix}"

    def endpoint(self, owner: str = "lake", address: str | None = None) -> str:
        return f"{owner}.gcs.endpoint=http://{address or f'127.0.0.1:{self.port}'}"

    def key(self, owner: str = "lake") -> str:
        return f"{owner}.gcs.key.file={self.key_file}"

    def call(self, method: str, target: str, data: bytes = b"", headers: dict[str, str] | None = None) -> bytes | None:
        """None for status 404. A name that has had too many writes is tried again, as Google advises."""

        def once() -> http.client.HTTPResponse | None:
            connection.request(method, target, data, {"Authorization": f"Bearer {gcs_server.TOKEN}", **(headers or {})})
            reply = connection.getresponse()
            return None if reply.status == 429 and reply.read() else reply

        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            reply = wait_for(f"a turn to write {target}", once)
            assert reply.status in (200, 204, 404), reply.read()
            return None if reply.status == 404 else bytes(reply.read())

    def create(self, bucket: str) -> None:
        self.call("PUT", f"/{bucket}")

    def drop(self, bucket: str) -> None:
        self.call("DELETE", f"/{bucket}")

    def names(self, bucket: str = BUCKET) -> list[str]:
        found: list[ET.Element] = []
        query = {"list-type": "2"}
        while True:
            page = ET.fromstring(self.call("GET", f"/{bucket}?{urlencode(query)}"))
            found += page.iter("Contents")
            if not (token := page.findtext("NextContinuationToken")):
                return [entry.findtext("Key") for entry in sorted(found, key=lambda entry: int(entry.findtext("Generation")))]
            query["continuation-token"] = token

    def read(self, key: str, bucket: str = BUCKET) -> bytes | None:
        return self.call("GET", f"/{bucket}/{quote(key)}")

    def write(self, key: str, data: bytes, bucket: str = BUCKET) -> None:
        self.call("PUT", f"/{bucket}/{quote(key)}", data)

    def remove(self, key: str, bucket: str = BUCKET) -> None:
        self.call("DELETE", f"/{bucket}/{quote(key)}")

    def for_pyiceberg(self) -> dict[str, str]:
        token = {"gcs.oauth2.token": gcs_server.TOKEN, "gcs.oauth2.token-expires-at": "4102444800000"}
        return {"gcs.service.host": f"http://127.0.0.1:{self.port}", **token}

    def in_duckdb(self, catalog: str, query: str) -> list[tuple[Any, ...]]:
        from cases.support import engines

        place = f"ENDPOINT '127.0.0.1:{self.port}', URL_STYLE 'path', USE_SSL false"
        secret = f"CREATE SECRET (TYPE gcs, KEY_ID '{gcs_server.HMAC_ID}', SECRET 'any', {place})"
        return list(engines.attached(catalog, secret).execute(query).fetchall())


@contextlib.contextmanager
def started(context: Context, cloud: str) -> Iterator[CloudStore]:
    """One of `CLOUDS`, with the bucket `BUCKET`, for a case that needs `node`."""
    os.environ.update(GCE_METADATA_HOST=NOBODY, GCE_METADATA_IP=NOBODY, IDENTITY_ENDPOINT=f"http://{NOBODY}")
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        store = Azurite(context, Path(folder)) if cloud == "Azure" else GoogleStorage(Path(folder))
        with store.process:
            try:
                store.create(BUCKET)
                yield store
            finally:
                store.stop()
