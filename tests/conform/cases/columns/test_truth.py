"""Columns that tell the truth: values as people write them, and what an analyst must find in the table's columns.

Each truth is a topic of its own (`truth.py`); those of a case share a broker. `python -m cases.scripts.lake_truth BROKER
[TEXT]` runs the truths whose name has the text and prints those that do not hold.
"""

import json
import re
import urllib.request

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from cases.columns.truths import LISTS, csv, each, unparsed
from cases.support import engines
from cases.support.broker import wait_for
from cases.support.lake_truth import Repair, one_broker
from cases.support.topics import alter
from cases.support.truth import Held, Truth, fields_of


@pytest.mark.case("lake truth: {name}")
@pytest.mark.limit(180)
@pytest.mark.parametrize("name", LISTS)
def test_listed_truths(context, name):
    truths = list(LISTS[name]())
    with one_broker(context) as broker:
        Held(broker, truths).check()
    context.note(f"{len(truths)} topics")


def repairs():
    yield Repair(
        "a price that was inferred",
        each("price", [10]),
        each("price", [10.5]),
        columns={"price": [10, 10.5]},
        types={"price": "double"},
        then="price double",
    )
    yield Repair(
        "a price that was said to be whole",
        [{"price": 10, "item": "a"}],
        [{"price": 10.5, "item": "b"}],
        columns={"price": [10, 10.5], "item": ["a", "b"]},
        then="price double, *",
        lake_columns="price long",
    )
    yield Repair(
        "a price that was said to be text",
        each("p", [10]),
        each("p", ["10.5"]),
        columns={"p": [10, 10.5]},
        then="p double",
        lake_columns="p string",
    )
    codes = ["10115", "01067", "A-1"]
    for word in ("raw+typed", "typed"):
        yield csv(
            f"codes that were said to be numbers in {word}",
            "zip",
            codes[:1],
            codes[1:],
            columns={"zip": codes},
            types={"zip": "string"},
            kind=Repair,
            then="zip string",
            lake_columns="zip long",
            lake_format=word,
        )


@pytest.mark.case("lake truth: a rebuild repairs what an earlier setting spoiled")
def test_repaired(context):
    with one_broker(context) as broker:
        listed = list(repairs())
        held = Held(broker, listed)
        for t in listed:
            alter(broker.bootstrap, t.topic, lake_columns=t.then)
            broker.lake_command("rebuild", t.topic)
        held.check()


def named_later():
    """`then`: what the user sets between the two commits."""
    two = [{"x": 1, "y": 2}], [{"x": 3, "y": 4}]
    yield Repair(
        "a second name",
        [{"total": 100}],
        [{"total": 200.5}],
        columns={"total": [100, 200.5], "net": [100, 200.5]},
        then="total double as net, *",
    )
    yield Repair(
        "the name of a key",
        [{"amount": 1, "total": 100}],
        [{"amount": 2, "total": 200.5}],
        columns={"amount": [100, 200.5], "amount_2": [1, 2], "total": [100, 200.5]},
        then="total double as amount, *",
    )
    yield Repair("the name of a named key", *two, columns={"x": [2, 4]}, then="y long as x", lake_columns="x long")
    yield Repair("names that change places", *two, columns={"x": [2, 4], "y": [1, 3]}, then="y long as x, x long as y")


@pytest.mark.case("lake truth: a key is named when its table has rows")
def test_renamed(context):
    with one_broker(context) as broker:
        held = Held(broker, list(named_later()), until=1)
        for t in held.truths:
            alter(broker.bootstrap, t.topic, lake_columns=t.then)
        held.send(1)
        wait_for(lambda: f"it holds: {[(t.name, w) for t, w in held.wrong()]}", lambda: not list(held.wrong()))
        for t in held.truths:
            broker.lake_command("rebuild", t.topic)
        held.check()


@pytest.mark.case("lake truth: columns that a setting had left out have the values of all rows")
def test_left_out(context):
    commits = [[{"a": 1, "b": 2}], [{"a": 10, "b": 20}], [{"a": 100, "b": 200.5}]]
    whole = {"a": [1, 10, 100], "b": [2, 20, 200.5]}
    settings = {"lake_columns": ("a long", "*"), "lake_format": ("raw", "raw+typed")}
    with one_broker(context) as broker:
        held = Held(broker, [Truth(name, *commits, columns=whole) for name in settings], until=1)
        for n in range(2):
            for t, (key, values) in zip(held.truths, settings.items(), strict=True):
                alter(broker.bootstrap, t.topic, **{key: values[n]})
            held.send(n + 1)
        held.check()
        # The same if they were left out from the start.
        first = [Truth(f"first {key}", *commits, columns=whole, **{key: values[0]}) for key, values in settings.items()]
        held = Held(broker, first, until=2)
        for t, (key, values) in zip(held.truths, settings.items(), strict=True):
            alter(broker.bootstrap, t.topic, **{key: values[1]})
        held.send(2)
        held.check()


def metric(broker, name):
    """The sum of a metric's values; None if it is not there."""
    with urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=20) as answer:
        lines = answer.read().decode().splitlines()
    values = [float(line.rsplit(" ", 1)[1]) for line in lines if re.match(rf"{name}[ {{]", line)]
    return sum(values) if values else None


@pytest.mark.case("lake truth: samples of what does not parse are equal to the log")
def test_sampled(context):
    with one_broker(context, "lake.upkeep.interval.ms=200") as broker:
        held = Held(broker, list(unparsed()))
        # Each round of maintenance compares one file with the log.
        rows = sum(table["rows"] for table in broker.lake_command("status")["tables"])
        assert rows
        wait_for(
            "as many sampled rows as the tables have", lambda: (metric(broker, "lipno_lake_sampled_rows_total") or 0) >= rows
        )
        assert metric(broker, "lipno_lake_sampled_faults") == 0
        held.check()


@pytest.mark.case("lake truth: the limit of columns is said, and it can be raised")
def test_limit(context):
    with one_broker(context) as broker:
        values = [{f"k{n}_{k}": k for k in range(10)} for n in range(8)]
        wide = Truth("wide", values[:4], values[4:], lake_columns_max="20")
        held = Held(broker, [wide])
        held.check()

        def typed():
            _, fields = fields_of(engines.catalog(broker.http), "wide")
            return [name for name, _, _ in fields if not name.startswith("kafka_")]

        assert len(typed()) == 20, typed()
        (status,) = broker.lake_command("status", "wide")["tables"]
        assert "20" in json.dumps({k: v for k, v in status.items() if "limit" in k or "max" in k}), status
        assert "lake.columns.max" in broker.log_text()
        alter(broker.bootstrap, "wide", lake_columns_max="100")
        wide.commits += (values,)
        held.send(2)
        assert len(typed()) == 80, typed()


@pytest.mark.case("lake truth: of two names that collide the first in a request has the plain table")
def test_colliding(context):
    with one_broker(context) as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        names = [name for n in range(12) for name in ((f"p{n}.x", f"p{n}-x") if n % 2 else (f"p{n}-x", f"p{n}.x"))]
        for answer in admin.create_topics([NewTopic(name, 1, 1) for name in names]).values():
            answer.result(30)

        def tables():
            found = {t["topic"]: t["table"] for t in broker.lake_command("status")["tables"] if t["version"] > 0}
            return found if len(found) == len(names) else None

        found = wait_for("every topic has a table", tables)
        wrong = [name for name in names[::2] if found[name] != re.sub("[.-]", "_", name)]
        assert not wrong, f"{len(wrong)} of {len(names) // 2}: {wrong}"


@pytest.mark.case("lake truth: folders with any character in their names")
def test_folders(context):
    wrong = []
    for name in ("C#", "what?", "100% ours", "a b & c+d", "D\u00fcne [1]*", "it's"):
        with one_broker(context, below=name) as broker:
            truth = Truth("t", each("n", [1, 2]), columns={"n": [1, 2]})
            try:
                wrong += [f"{name}: {what}" for _, what in Held(broker, [truth]).wrong()]
            except Exception as e:
                wrong.append(f"{name}: {type(e).__name__} {str(e)[:300]}")
    assert not wrong, "\n".join(wrong)
