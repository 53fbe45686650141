"""The main job on real data: examples/flights with a broker of its own, without and with kill -9 of the broker."""

import shutil
import tempfile
from functools import partial

import pytest

from cases.support import s3
from cases.support.broker import Broker


def compare(context, j, broker, may_repeat):
    from flights import check, lake

    log = check.read_log(broker.bootstrap, j.topic)
    j.say("read the log")
    check.check_log(log, j.sample)
    repeated = check.check_group(j.runs(), log, may_repeat)
    j.say("compared the log and the group")
    airlines = check.add_airlines(broker.bootstrap, j.topic)
    d = lake.attached(broker.http, s3.secret_of(broker))
    check.wait_for_lake(d, j.topic, len(log))
    check.wait_for_lake(d, check.airlines_of(j.topic), airlines)
    j.say("the lake is complete")
    rows = check.check_lake(d, j.topic, log, context.work, j.sample)
    j.say("compared the lake")
    for topic in (j.topic, check.airlines_of(j.topic)):
        verdict = broker.lake_command("verify", topic)
        assert verdict["ok"], verdict
    print(check.as_text(rows))
    context.note(f"{len(log):,} flights, {repeated} handed out twice, {len(rows)} airlines")


def run_job(context, plan_of, may_repeat, settings=(), **options):
    from flights.job import Job

    with (
        tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder,
        Broker(context.binary, folder, settings) as broker,
        (context.work / "clients.log").open("wb") as log,
    ):
        j = Job(broker.bootstrap, "flights", log, **options)
        try:
            j.create_topic()
            j.run(plan_of(j, broker))
            compare(context, j, broker, may_repeat)
        finally:
            j.stop()
            if broker.process.poll() is not None:
                print(f"the broker had ended by itself with {broker.process.returncode}")
            code = broker.stop()
            shutil.copy(broker.log, context.work / "broker.log")
        assert code == 0, f"the broker ended with {code}"
        # A write that kill -9 cut short leaves a tail, which recovery cuts and speaks of.
        bad = [line for line in broker.complaints() if not (may_repeat and "torn bytes" in line)]
        assert not bad, bad[:10]


@pytest.mark.case("flights: three libraries produce 336,776 flights, a group comes and goes, DuckDB agrees")
@pytest.mark.limit(420)
@pytest.mark.full
@pytest.mark.alone
def test_flights(context):
    from flights.job import ordinary_plan

    run_job(context, lambda j, _: ordinary_plan(j), may_repeat=False, idempotent=False)


@pytest.mark.case("flights: the same with kill -9 of the broker and of a member")
@pytest.mark.limit(420)
@pytest.mark.alone
@pytest.mark.full
def test_flights_with_kills(context):
    with_kills(context)


@pytest.mark.case("flights: the same with kills and the lake in S3")
@pytest.mark.limit(240)
@pytest.mark.full
@pytest.mark.alone
def test_flights_on_s3(context, moto):
    with_kills(context, s3.settings(moto.port, "flights"))


def with_kills(context, settings=()):
    def plan(j, broker):
        def kill():
            for p in j.producers:
                acked = [line["acked"] for line in p.lines]
                assert acked and p.process.poll() is None, "a producer was not in the middle of its work"
            j.say("kill -9 of the broker, and start it again")
            broker.kill()
            broker.start()

        kills = [(p, kill) for p in (13, 21, 29, 37, 45)]
        steps = [
            (0, lambda: j.join("confluent")),
            (5, lambda: j.join("kafka-python")),
            (10, lambda: j.join("aiokafka")),
            (50, lambda: j.crash("kafka-python")),
            (60, lambda: j.join("kafka-python")),
            (70, lambda: j.leave("confluent")),
            (80, lambda: j.join("confluent")),
        ]
        return sorted(steps + kills, key=lambda s: s[0])

    # Held to a rate, so that all three libraries are in the middle when the broker dies.
    run_job(context, plan, may_repeat=True, settings=settings, idempotent=True, rate=6000)


@pytest.mark.case("flights: the same on three brokers, of which each is killed in turn")
@pytest.mark.limit(240)
@pytest.mark.full
@pytest.mark.alone
def test_flights_on_three(context, cluster):
    from flights.job import Job, ordinary_plan

    with (context.work / "clients.log").open("wb") as log:
        j = Job(cluster.bootstrap, "flights", log, rate=4000)

        def kill(broker):
            cluster.wait_whole()
            assert j.percent() < 100, "the producers were not in the middle of their work"
            j.say(f"kill -9 of {broker.address}")
            broker.kill()

        try:
            j.create_topic()
            plan = ordinary_plan(j)
            # A broker comes back only when the other two have taken more flights.
            for percent, broker in zip((12, 30, 55), cluster.brokers, strict=True):
                plan += [(percent, partial(kill, broker)), (percent + 6, broker.start)]
            j.run(sorted(plan, key=lambda step: step[0]))
            compare(context, j, cluster.brokers[0], may_repeat=True)
        finally:
            j.stop()
