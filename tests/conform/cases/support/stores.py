"""One case for S3, Azure and GCS: S3 behind the methods of `clouds.CloudStore`, and the markers of such a case."""

import contextlib
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any
from urllib.parse import unquote

import pytest

from cases.support import clouds, s3
from cases.support.context import Context
from cases.support.front import Request
from cases.support.s3 import BUCKET


class S3Store:
    """MinIO or moto, with the key of readers."""

    def __init__(self, server: s3.Minio | s3.Moto) -> None:
        self.port = server.port
        self.stop = server.stop

    @functools.cached_property
    def client(self) -> Any:
        return s3.client(self.port, s3.READER)

    def url(self, prefix: str, bucket: str = BUCKET) -> str:
        return f"s3://{bucket}/{prefix}"

    def endpoint(self, owner: str = "lake", address: str | None = None) -> str:
        return f"{owner}.s3.endpoint=http://{address or f'127.0.0.1:{self.port}'}"

    def access(self, owner: str = "lake", address: str | None = None) -> list[str]:
        key, secret = s3.READER.values()
        own = {"region": "us-east-1", "access.key.id": key, "secret.access.key": secret}
        return [self.endpoint(owner, address), *(f"{owner}.s3.{name}={value}" for name, value in own.items())]

    def settings(self, prefix: str, address: str | None = None, bucket: str = BUCKET) -> list[str]:
        return [f"lake.url={self.url(prefix, bucket)}", *self.access(address=address)]

    def create(self, bucket: str) -> None:
        self.client.create_bucket(Bucket=bucket)

    def drop(self, bucket: str) -> None:
        self.client.delete_bucket(Bucket=bucket)

    def names(self, bucket: str = BUCKET) -> list[str]:
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=bucket)
        found = [entry for page in pages for entry in page.get("Contents", ())]
        return [entry["Key"] for entry in sorted(found, key=lambda entry: entry["LastModified"])]

    def read(self, key: str, bucket: str = BUCKET) -> bytes | None:
        try:
            return bytes(self.client.get_object(Bucket=bucket, Key=key)["Body"].read())
        except self.client.exceptions.NoSuchKey:
            return None

    def write(self, key: str, data: bytes, bucket: str = BUCKET) -> None:
        self.client.put_object(Bucket=bucket, Key=key, Body=data)

    def remove(self, key: str, bucket: str = BUCKET) -> None:
        self.client.delete_object(Bucket=bucket, Key=key)

    def in_duckdb(self, catalog: str, query: str) -> list[tuple[Any, ...]]:
        # It loads DuckDB, which many cases do without.
        from cases.support import engines

        return list(engines.attached(catalog, s3.secret(self.port, s3.READER)).execute(query).fetchall())


type Store = S3Store | clouds.CloudStore


@contextlib.contextmanager
def started(context: Context, on: str) -> Iterator[Store]:
    """MinIO for "S3", or the stand-in for one of `clouds.CLOUDS`."""
    if on == "S3":
        with s3.minio(context) as minio:
            yield S3Store(minio)
    else:
        with clouds.started(context, on) as cloud:
            yield cloud


def case[Test: Callable[..., None]](
    name: str, for_clouds: pytest.MarkDecorator, s3_needs: Sequence[str] = ("minio",)
) -> Callable[[Test], Test]:
    """Names a case and gives it the parameter `on`. Unless `name` has the field {on}, a cloud's name is appended to it."""
    in_s3 = pytest.param("S3", marks=[pytest.mark.case(name), pytest.mark.needs(*s3_needs)])
    in_clouds = clouds.variants(pytest.mark.case(name if "{on}" in name else f"{name}, {{on}}"), for_clouds)
    decorator: Callable[[Test], Test] = pytest.mark.parametrize("on", [in_s3, *in_clouds])
    return decorator


def key_of(path: str) -> str:
    """The object that a request's path names. Azurite's paths begin with the account, and Google's escape every dot and slash."""
    return unquote(path).split(f"/{BUCKET}/", 1)[-1]


def is_removal(request: Request) -> bool:
    """Of one object, or of many in the way of S3 or of Azure."""
    return request.method == "DELETE" or request.path.endswith("?delete") or "comp=batch" in request.path
