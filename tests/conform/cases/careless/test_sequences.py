"""Runs the careless operator's sequences, several at once.

`CARELESS_SEED` is the first seed, `CARELESS_COUNT` the number of sequences, and `CARELESS_JOBS` how many run at once. A seed
fixes the cluster and the mistakes, but not their timing. A failed sequence leaves its folders and `operator.log` among the logs.
"""

import contextlib
import os
import random
import shutil
import tempfile
import time
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from cases.careless import advice
from cases.careless.day import Day, Setup
from cases.careless.erasures import ERASURE_MISTAKES
from cases.careless.judge import BrokenRule
from cases.careless.lakes import Buckets
from cases.careless.mirrors import MIRROR_MISTAKES
from cases.careless.mistakes import MISTAKES
from cases.support import clouds, s3
from cases.support.context import Context

Mistake = Callable[[Day], None]

# Each planted bug, with a seed whose first mistake it makes harmful.
PLANTED = {"RemovalWithoutEvidence": 128, "ReleaseWithoutFiles": 7, "CutNotSetAside": 2, "AnyLakeWillDo": 84}
# The last one has three brokers.
GATE_SEEDS = (*PLANTED.values(), 12)
COUNT = int(os.environ.get("CARELESS_COUNT", "0"))


@dataclass(frozen=True)
class Outcome:
    title: str
    records: int
    error: Exception | None

    def __str__(self) -> str:
        return f"{self.title}: {f'{type(self.error).__name__}: {self.error}' if self.error else 'clean'}"


def mistakes_of(seed: int) -> list[Mistake]:
    """Consecutive seeds begin with each mistake in turn."""
    draws = random.Random(f"mistakes {seed}")
    return [MISTAKES[seed % len(MISTAKES)], *draws.choices(MISTAKES, k=draws.choice((1, 1, 2)))]


def check_no_crash(day: Day) -> None:
    assert all(node.is_running for node in day.live.nodes), "a broker has ended by itself"
    for log in day.folder.glob("*/broker.log"):
        assert b"panicked at" not in log.read_bytes(), f"{log.parent.name} has panicked"


def run_sequence(setup: Setup, seed: int, chosen: Sequence[Mistake], logs: Path) -> Outcome:
    started = time.monotonic()
    made: list[str] = []
    error = None
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        day = Day(setup, seed, Path(folder))
        try:
            day.begin()
            for mistake in chosen:
                made.append(mistake.__name__)
                day.say(f"== {mistake.__name__}")
                mistake(day)
                advice.settle(day)
            check_no_crash(day)
        except Exception as failure:
            error = failure
            day.say(traceback.format_exc())
        finally:
            day.close()

        if error:
            shutil.copytree(folder, logs / f"seed-{seed}", ignore=shutil.ignore_patterns("*.sock", "journal-*"))

    title = f"seed {seed} ({day.brokers} in {'a bucket' if day.is_in_bucket else 'a folder'}: {', '.join(made)})"
    outcome = Outcome(title, len(day.judge.acked.records()), error)
    print(f"{time.monotonic() - started:3.0f} s  {outcome}", flush=True)
    return outcome


def seeds_of(context: Context) -> Sequence[int]:
    if soaked := context.seed(0):
        return range(soaked, soaked + len(MISTAKES) // 2)

    first = os.environ.get("CARELESS_SEED")
    if not (first or COUNT or context.full):
        return GATE_SEEDS
    start = int(first or 0)
    return range(start, start + (COUNT or (300 if context.full else 1)))


def run_all(
    context: Context, seeds: Sequence[int], mistakes: Callable[[int], list[Mistake]], cloud: clouds.CloudStore | None = None
) -> None:
    jobs = int(os.environ.get("CARELESS_JOBS", "6" if context.full else "2"))
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(jobs) as pool:
        setup = Setup(context.binary, cloud or Buckets(stack.enter_context(s3.minio(context))))
        outcomes = list(pool.map(lambda seed: run_sequence(setup, seed, mistakes(seed), context.work), seeds))

    failed = [str(outcome) for outcome in outcomes if outcome.error]
    assert not failed, f"{len(failed)} of {len(outcomes)} sequences:\n" + "\n".join(failed)
    context.note(f"{len(outcomes)} sequences, {sum(outcome.records for outcome in outcomes):,} records")


@pytest.mark.case("careless: no sequence of mistakes loses a record")
@pytest.mark.needs("minio")
@pytest.mark.limit(600 + 60 * COUNT, full=7200 + 60 * COUNT)
def test_sequences(context: Context) -> None:
    run_all(context, seeds_of(context), mistakes_of)


@pytest.mark.case("careless: no sequence of mistakes with mirrors mixes or loses records")
@pytest.mark.soak
@pytest.mark.needs("minio")
@pytest.mark.limit(600, full=1800)
def test_mirrors(context: Context) -> None:
    first = context.seed(0)
    seeds = range(first, first + len(MIRROR_MISTAKES) * (5 if context.full else 1))
    run_all(context, seeds, lambda seed: [MIRROR_MISTAKES[seed % len(MIRROR_MISTAKES)]])


@pytest.mark.case("careless: no sequence of mistakes with erasures leaves the person, or loses another record")
@pytest.mark.needs("minio")
@pytest.mark.limit(600, full=2400)
def test_erasures(context: Context) -> None:
    first = context.seed(0)
    seeds = range(first, first + (4 * len(ERASURE_MISTAKES) if context.full else 2))
    run_all(context, seeds, lambda seed: [ERASURE_MISTAKES[seed % len(ERASURE_MISTAKES)]])


@pytest.mark.case("careless: in {on}, no sequence of mistakes loses a record or leaves an erased person")
@pytest.mark.limit(900, full=3600)
@pytest.mark.parametrize("on", clouds.variants(pytest.mark.soak))
def test_clouds(context: Context, cloud: clouds.CloudStore) -> None:
    """With --full, each mistake comes first once."""
    all_mistakes = [*MISTAKES, *ERASURE_MISTAKES]
    first = context.seed(0)
    seeds = range(first, first + (len(all_mistakes) if context.full else 4))
    run_all(context, seeds, lambda seed: [all_mistakes[seed % len(all_mistakes)]], cloud)


@pytest.mark.case("careless: the wrong rule {rule} is found")
@pytest.mark.needs("minio")
@pytest.mark.limit(600)
@pytest.mark.parametrize("rule", PLANTED)
def test_finds(context: Context, rule: str) -> None:
    """Runs seeds that begin with the same mistake. Each leaves it unnoticed for longer, as a busy machine needs."""
    with s3.minio(context) as minio:
        buckets = Buckets(minio)
        for attempt in range(8):
            setup = Setup(context.binary, buckets, rule, unnoticed_s=4 + 2 * attempt)
            seed = PLANTED[rule] + attempt * len(MISTAKES)
            outcome = run_sequence(setup, seed, mistakes_of(seed)[:1], context.work)
            if isinstance(outcome.error, BrokenRule):
                context.note(str(outcome))
                return
    raise AssertionError(f"no sequence breaks the rule with {rule}")
