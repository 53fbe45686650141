"""The fixtures of all subjects. Each case has a process of its own, so none outlasts a case."""

import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from cases.support import clouds, s3, stores
from cases.support.broker import Broker
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.corpora import produced, wait_for_topic


@pytest.fixture(autouse=True)
def context(request: pytest.FixtureRequest) -> Iterator[Context]:
    """The tools, the case's folder, and the broker and the JVM that all cases share. A client's warning fails the case."""
    work: Path = request.config.getoption("work")
    context = Context(json.loads((work / "context.json").read_text()))
    yield context

    request.node.user_properties.append(("note", "; ".join(context.versions + context.notes)))
    if unexpected := context.unexpected_warnings():
        pytest.fail("the client warned:\n" + "\n".join(unexpected[:20]), pytrace=False)


@pytest.fixture
def corpora(context: Context) -> list[str]:
    """The clients of this run, once each has filled its topic on the shared broker."""
    clients = produced(context)
    for client in clients:
        wait_for_topic(context, client)
    return clients


@pytest.fixture
def folder() -> Iterator[str]:
    """For data that is too large to be kept with the logs."""
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        yield folder


@pytest.fixture
def broker(context: Context) -> Iterator[Broker]:
    """A broker of the case's own, with default settings."""
    with Broker(context.binary, context.work / "broker") as broker:
        yield broker


@pytest.fixture
def lake_broker(context: Context) -> Iterator[Broker]:
    """A broker of the case's own that commits quickly. It must stop with 0 and log no warning."""
    # It loads DuckDB, which many cases do without.
    from cases.support.topics import own_broker

    with own_broker(context) as broker:
        yield broker


@pytest.fixture
def cluster(context: Context) -> Iterator[Cluster]:
    """Three brokers with default settings. They must stop with 0 and log no error."""
    with Cluster(context.binary, context.work) as cluster:
        yield cluster


@pytest.fixture
def moto() -> Iterator[s3.Moto]:
    """A stand-in for S3 and Glue."""
    moto = s3.Moto()
    yield moto
    moto.stop()


@pytest.fixture
def minio(context: Context) -> Iterator[s3.Minio]:
    """A real S3 server, for a case that needs `minio`."""
    with s3.minio(context) as store:
        yield store


@pytest.fixture
def cloud(context: Context, on: str) -> Iterator[clouds.CloudStore | None]:
    """The stand-in for Azure or GCS, if the case's parameter `on` names one of them."""
    if on not in clouds.CLOUDS:
        yield None
        return
    with clouds.started(context, on) as store:
        yield store


@pytest.fixture
def store(context: Context, on: str) -> Iterator[stores.Store]:
    """MinIO or the stand-in for Azure or GCS, for a case that is named by `stores.case`."""
    with stores.started(context, on) as store:
        yield store
