"""Three brokers with a lake."""

import contextlib
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from cases.support import s3
from cases.support.broker import wait_for
from cases.support.clouds import CloudStore
from cases.support.cluster import Cluster

SETTINGS = [
    "lake.commit.interval.ms=300",
    "log.roll.ms=1000",
    "log.retention.bytes=200000",
    "log.retention.check.interval.ms=200",
    # Younger than most files are at their commit: only what the brokers tell each other protects these.
    "lake.orphan.age.ms=100",
    "lake.upkeep.interval.ms=1000",
]


@contextlib.contextmanager
def world(context, on, minio=None, own=None) -> Iterator[tuple[Cluster, s3.Moto | None]]:
    """Three brokers and their lake. All that may write it do. `own`: settings in place of those for a short test.
    With `on` as `given`, they name the lake. `on` may also be a `CloudStore`."""
    context.allow_lost_connections()
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder, contextlib.ExitStack() as stack:
        moto, settings = None, list(own or SETTINGS)
        if on == "S3" and minio:
            store = s3.Minio(minio, Path(folder) / "store")
            stack.callback(store.stop)
            settings += [*s3.settings(store.port, "cluster"), *store.settings]
        elif on == "S3":
            moto = s3.Moto()
            stack.callback(moto.stop)
            # The three would keep moto busy with commits that lose.
            settings += [*s3.settings(moto.port, "cluster"), *([] if own else ["lake.commit.interval.ms=1000"])]
        elif isinstance(on, CloudStore):
            settings += on.settings("cluster")
        if on == "shared folder":
            settings += [f"lake.url={folder}/lake", "lake.shared=true"]
        cluster = Cluster(context.binary, Path(folder), settings)
        for n, broker in enumerate(cluster.brokers, 1):
            stack.callback(shutil.copy, broker.log, context.work / f"broker-{n}.log")
        with cluster:
            wait_for_writers(cluster.brokers[0], [1] if on == "private folder" else [1, 2, 3])
            yield cluster, moto


def wait_for_writers(broker, ids):
    wait_for(f"brokers {ids} write the lake", lambda: broker.lake_command("status")["writers"] == ids)
