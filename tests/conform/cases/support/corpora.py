"""The topics that the producing cases fill on the shared broker, one for each client."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from cases.support import records
from cases.support.broker import wait_for
from cases.support.clients import kcat
from cases.support.context import Context
from cases.support.driver import MODULES
from cases.support.drivers import CLIENTS

SEED = {"confluent-kafka": 1, "kafka-python": 2, "aiokafka": 3, "java": 4, "kcat": 5}


def topic(client):
    return f"corpus-{client}"


@contextlib.contextmanager
def producing(context: Context, client: str) -> Iterator[None]:
    """Tells the reading cases how producing a topic ended."""
    marker = context.work.parent / f"{topic(client)}.told"
    word = "failed"
    try:
        yield
        word = "complete"
    finally:
        marker.with_suffix(".part").write_text(word)
        marker.with_suffix(".part").rename(marker)


def sent_by(client):
    """The records that a client's producing case sends."""
    if client == "kcat":
        return [r for _, _, rows in kcat.corpus(SEED["kcat"]) for r in rows]
    flags = (CLIENTS[client].both_null, CLIENTS[client].null_header_values) if client in MODULES else ()
    return records.corpus(SEED[client], *flags)


def without_time(client, rows):
    return [r._replace(timestamp=0) for r in rows] if client == "kcat" else rows


def wait_for_topic(context, client):
    marker = context.work.parent / f"{topic(client)}.told"
    wait_for(f"the end of producing {topic(client)}", marker.exists)
    assert marker.read_text() == "complete", f"{topic(client)} could not be produced"


def read_java(context, name, properties):
    path = context.work / f"{name}.bin"
    context.java("consume", bootstrap=context.bootstrap, topic=name, file=str(path), properties=properties)
    got = records.load(path)
    Path(path).unlink()
    return got


def produced(context):
    """Clients whose topics this run has."""
    here = list(MODULES) + (["java"] if context.java_port else [])
    return here + (["kcat"] if context.values["kcat"] else [])
