"""Lakes as an operator handles them, without Lipno: a folder, or a bucket in MinIO or in a stand-in for another cloud."""

import contextlib
import os
from abc import ABC, abstractmethod
from collections.abc import Iterable
from pathlib import Path

from cases.support import s3
from cases.support.stores import Store


class Lake(ABC):
    url: str
    # What a broker needs to use it.
    settings: list[str]

    @abstractmethod
    def keys(self) -> list[str]:
        """All objects, the oldest first."""

    @abstractmethod
    def read(self, key: str) -> bytes | None:
        """None if the object is gone."""

    @abstractmethod
    def write(self, key: str, data: bytes) -> None: ...

    @abstractmethod
    def remove(self, keys: list[str]) -> None: ...

    def copy_to(self, other: Lake, keys: Iterable[str]) -> None:
        for key in keys:
            if (data := self.read(key)) is not None:
                other.write(key, data)


class FolderLake(Lake):
    def __init__(self, path: Path) -> None:
        path.mkdir()
        self.path = path
        self.url = str(path)
        self.settings = [f"lake.url={path}"]

    def keys(self) -> list[str]:
        written: dict[str, int] = {}
        for folder, _, names in os.walk(self.path):
            for name in names:
                file = Path(folder, name)
                with contextlib.suppress(FileNotFoundError):
                    written[str(file).removeprefix(f"{self.path}/")] = file.stat().st_mtime_ns
        return sorted(written, key=lambda key: written[key])

    def read(self, key: str) -> bytes | None:
        try:
            return (self.path / key).read_bytes()
        except FileNotFoundError:
            return None

    def write(self, key: str, data: bytes) -> None:
        (self.path / key).parent.mkdir(parents=True, exist_ok=True)
        (self.path / key).write_bytes(data)

    def remove(self, keys: list[str]) -> None:
        for key in keys:
            (self.path / key).unlink(missing_ok=True)

    def swap_with(self, other: FolderLake) -> None:
        """What mounting or unmounting a volume does to a path."""
        parked = self.path.rename(self.path.with_suffix(".parked"))
        other.path.rename(self.path)
        parked.rename(other.path)


class Buckets:
    """One MinIO and one client for all lakes, because a client takes long to make."""

    def __init__(self, minio: s3.Minio) -> None:
        self.client = s3.client(minio.port, s3.READER)
        self.settings = [f"lake.s3.endpoint=http://127.0.0.1:{minio.port}", "lake.s3.region=us-east-1", *minio.settings]


class BucketLake(Lake):
    # The most keys that S3 deletes in one request.
    BATCH = 1000

    def __init__(self, buckets: Buckets, name: str) -> None:
        self.client = buckets.client
        self.client.create_bucket(Bucket=name)
        self.name = name
        self.url = f"s3://{name}/lake"
        self.settings = [f"lake.url={self.url}", *buckets.settings]

    def keys(self) -> list[str]:
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=self.name)
        objects = sorted((o for page in pages for o in page.get("Contents", ())), key=lambda o: o["LastModified"])
        return [o["Key"].removeprefix("lake/") for o in objects]

    def read(self, key: str) -> bytes | None:
        try:
            return bytes(self.client.get_object(Bucket=self.name, Key=f"lake/{key}")["Body"].read())
        except self.client.exceptions.NoSuchKey:
            return None

    def write(self, key: str, data: bytes) -> None:
        self.client.put_object(Bucket=self.name, Key=f"lake/{key}", Body=data)

    def remove(self, keys: list[str]) -> None:
        for start in range(0, len(keys), self.BATCH):
            objects = [{"Key": f"lake/{key}"} for key in keys[start : start + self.BATCH]]
            answer = self.client.delete_objects(Bucket=self.name, Delete={"Objects": objects, "Quiet": True})
            assert not answer.get("Errors"), answer


class CloudLake(Lake):
    def __init__(self, store: Store, name: str) -> None:
        store.create(name)
        self.store = store
        self.name = name
        self.url = store.url("lake", name)
        self.settings = store.settings("lake", bucket=name)

    def keys(self) -> list[str]:
        return [key.removeprefix("lake/") for key in self.store.names(self.name)]

    def read(self, key: str) -> bytes | None:
        return self.store.read(f"lake/{key}", self.name)

    def write(self, key: str, data: bytes) -> None:
        self.store.write(f"lake/{key}", data, self.name)

    def remove(self, keys: list[str]) -> None:
        for key in keys:
            self.store.remove(f"lake/{key}", self.name)
