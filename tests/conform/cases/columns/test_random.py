"""Random JSON and CSV in random commits; after each, and all the time between, every column is held against the model.

A seed is a whole run: types drift, keys come and go, rare keys become frequent. A run that fails prints its command, cut to
the commits and the topic that it needs. `python -m cases.scripts.lake_random BROKER --seed 7` runs one; `--on S3` has its lake
in a store of its own, `--kill` lets the broker die at each named step meanwhile.
"""

import pytest

from cases.columns.random_runs import Run, told, world


def seeds(context, on, kill=False):
    if kill:
        context.allow_lost_connections()
    rows = reads = died = 0
    first = context.seed(1)
    for seed in range(first, first + (10 if context.full else 1)):
        with world(context.binary, on, context.values["minio"]) as broker:
            run = Run(broker, seed, kill=kill)
            try:
                found = run.faults()
                assert not found, told(run, found, on)
                assert run.reads, "no reader could read anything while the tables were written"
                for t in run.topics:
                    assert broker.lake_command("verify", t.name)["ok"]
            finally:
                (context.work / f"broker-{seed}.log").write_text(broker.log_text())
            rows += sum(len(t.values) for t in run.topics)
            reads, died = reads + run.reads, died + len(run.died)
    context.note(f"{rows:,} rows, {reads} reads meanwhile{f', {died} kills' if kill else ''}")


@pytest.mark.case("lake random: each column has what was sent, folder")
@pytest.mark.soak
@pytest.mark.limit(240, full=1_800)
def test_on_folder(context):
    seeds(context, "folder")


@pytest.mark.case("lake random: each column has what was sent, S3")
@pytest.mark.limit(240, full=3_600)
@pytest.mark.full
def test_on_s3(context):
    seeds(context, "S3")


@pytest.mark.case("lake random: killed at every named step")
@pytest.mark.soak
@pytest.mark.limit(300, full=3_600)
def test_killed(context):
    seeds(context, "folder", kill=True)


@pytest.mark.case("lake random: killed at every named step, S3")
@pytest.mark.limit(300, full=3_600)
@pytest.mark.full
def test_killed_on_s3(context):
    seeds(context, "S3", kill=True)
