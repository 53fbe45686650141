"""A broker that publishes its tables in a stand-in for AWS Glue."""

import contextlib
from collections.abc import Iterator

from cases.support import s3
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.glue import Glue
from cases.support.lake_truth import one_broker
from cases.support.published import QUICK

# The warnings that the cases cause on purpose.
EXPECTED = "published (in Glue|by)|has not committed"


@contextlib.contextmanager
def stand_ins(context: Context, page: int = 2) -> Iterator[tuple[Glue, int, list[str]]]:
    """Glue, the port of an S3, and a broker's settings for both."""
    with contextlib.ExitStack() as stack:
        moto = s3.Moto()
        stack.callback(moto.stop)
        store = stack.enter_context(s3.minio(context))
        glue = Glue(moto.port, s3.READER, page)
        stack.callback(glue.stop)
        yield glue, store.port, [*s3.settings(store.port, "lake"), *store.settings, *glue.settings]


@contextlib.contextmanager
def with_glue(context: Context, *settings: str) -> Iterator[tuple[Broker, Glue, int]]:
    with stand_ins(context) as (glue, port, own), one_broker(context, *QUICK, *own, *settings, expects=EXPECTED) as broker:
        yield broker, glue, port
