"""Truths about which key gets which column, also when the topic's configuration changes between two commits."""

import uuid

import pytest

from cases.columns.truths import csv, each
from cases.support.lake_truth import Repair, one_broker
from cases.support.topics import alter
from cases.support.truth import Held, Truth


def hold(context, *truths):
    """`then` of a truth is set after its first commit. A rebuild changes nothing of what holds."""
    with one_broker(context) as broker:
        held = Held(broker, truths, until=1)
        for t in truths:
            if isinstance(t, Repair):
                alter(broker.bootstrap, t.topic, **t.then)
        for n in range(1, max(len(t.commits) for t in truths)):
            held.send(n)
        held.check()
        for t in truths:
            broker.lake_command("rebuild", t.topic)
        held.check()


def pin(columns):
    return {"lake_columns": columns}


@pytest.mark.case("lake truth: columns: text beside a column that becomes wider has one number")
def test_one_number(context):
    commits, texts = (each("a", ["ten", 20]), each("a", [0.5])), {"a__3": ["ten", "20", "0.5"]}
    hold(context, Repair("unpinned", *commits, columns=texts, errors={0: "is not a"}, lake_columns="a long", then=pin("*")))


@pytest.mark.case("lake truth: columns: rows from before the CSV header have their values")
def test_csv_later(context):
    then = {"lake_value_format": "csv", "lake_csv_header": "a,b"}
    hold(context, Repair("later", ["1.5,2"], ["3,"], ["5,6"], columns={"a": [1.5, 3, 5], "b": [2, None, 6]}, then=then))


@pytest.mark.case("lake truth: columns: naming the type that a column has converts older rows")
def test_same_type(context):
    commits = each("a", [1.5, 2.5, "12.50", "x", 3.5]), each("a", ["4.5"])
    columns = {"a": [1.5, 2.5, 12.5, None, 3.5, 4.5], "a__2": ["1.5", "2.5", "12.50", "x", "3.5", "4.5"]}

    def one(name, text, **more):
        return Repair(name, *commits, columns=columns, errors={3: "not a double"}, then=pin(text), **more)

    hold(context, one("alone", "a double"), one("others", "a double, *"), one("typed", "a double", lake_format="typed"))


@pytest.mark.case("lake truth: columns: a column that comes late has what older rows had under its key")
def test_late(context):
    first, text = each("a", [{"v": 1}]), '{"v":1}'
    two = [{"a": 1, "b": 2}], [{"a": 3, "b": 4}]
    hold(
        context,
        Truth("text", first, each("a", ["x"]), columns={"a": [text, "x"], "a_v": [1, None]}),
        Truth("typed", first, each("a", ["x"]), columns={"a": [text, "x"]}, lake_format="typed"),
        Truth(
            "number",
            first,
            each("a", [5]),
            each("a", ["x"]),
            columns={"a__2": [text, "5", "x"]},
            errors=dict.fromkeys((0, 2), "is not a long"),
        ),
        Repair("named", first, first, columns={"a": [text, text]}, then=pin("a string, *")),
        Repair("one more", *two, columns={"b": [2, 4]}, lake_columns="a long", then=pin("a long, b long")),
    )


@pytest.mark.case("lake truth: columns: a whole object has its key's name, and other values a reason")
def test_whole(context):
    values, errors = each("a", [{"x": 1}, [1], "s"]), dict.fromkeys((1, 2), "a: it is not an object")
    hold(context, Truth("whole", values, columns={"a": ['{"x":1}', None, None]}, errors=errors, lake_columns="a.* string"))


@pytest.mark.case("lake truth: columns: a frequent key behind thousands of ids")
def test_behind_ids(context):
    ids = [{"n": 1, **{str(uuid.UUID(int=n * 40 + k)): 1 for k in range(40)}} for n in range(80)]
    hold(context, Truth("ids", ids + each("status", [5] * 300), columns={"status": [None] * 80 + [5] * 300}))


@pytest.mark.case("lake truth: columns: a name means a CSV field in any spelling, and a JSON key in its own")
def test_spellings(context):
    exact, other = each("price", [10]), each("Price", [2])
    found = {"zip": ["12345"], "unit_price": [1.5]}
    hold(
        context,
        Truth("json", other, other, exact, columns={"price": [None, None, 10]}, lake_columns="price long"),
        csv("header", "Zip,Unit Price", ["12345,1.5"], columns=found, lake_columns="zip string, unit_price double"),
        csv("both", "Zip,zip", ["1,2"], columns={"zip": ["2"]}, lake_columns="zip string"),
    )


def spoiled():
    found = {"amount": [2, 4], "city": ["Bonn", "Ulm"]}
    yield csv("header", "amount,city", ["Bonn,2", "Ulm,4"], columns=found, kind=Repair, then={"lake_csv_header": "city,amount"})
    yield csv("decimal", "a;b", ["1.234;1", "2.500;1"], columns={"a": [1234, 2500]}, kind=Repair, then={"lake_csv_decimal": ","})
    yield Repair("spelling", each("A", [1]), columns={"b": [1]}, lake_columns="a long", then=pin("A long as b"))
    yield Repair("dates", each("a", ["2026-01-01"]), types={"a": "string"}, then={"lake_infer_dates": "false"})
    for name, last, values in (("numbers", 2.5, [1, 2, 2.5]), ("text", "x", ["1", "2", "x"]), ("object", {}, ["1", "2", "{}"])):
        yield Repair(name, each("a", [1, 2]), each("a", [last]), columns={"a": values}, lake_columns="a string", then=pin("*"))
    yield Repair("named", each("a", [1]), columns={"a": ["1"]}, lake_columns="a string", then=pin("a string, *"))


@pytest.mark.case("lake truth: columns: a rebuild finds the types that a setting had spoiled")
def test_anew(context):
    with one_broker(context) as broker:
        held = Held(broker, list(spoiled()))
        for t in held.truths:
            alter(broker.bootstrap, t.topic, **t.then)
        for _ in range(2):
            for t in held.truths:
                broker.lake_command("rebuild", t.topic)
            held.check()
