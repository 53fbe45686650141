"""What the data folder of a released version holds: `compat_make.py` writes it, `compat/test_folders.py` asserts it.

Invariants: everything follows from the functions here, so that an expectation is never read from the folder itself; what a
folder of a released version holds is never changed, more is only added.
"""

import json

from cases.support.records import CODECS, Record
from cases.support.truth import ANY, Truth

START = 1_700_000_000_000


def coded():
    """`plain`: records with each codec, with keys, values and headers that are null or empty."""
    out = []
    for codec in CODECS:
        for i in range(200):
            name = f"{codec}-{i}".encode()
            value = None if i % 11 == 0 else b"" if i % 13 == 0 else name * (i % 5 + 1)
            headers = () if i % 2 == 0 else (("h", None), ("h", name), ("ü", b"\xff"))
            out.append(Record(i % 3, START + i * 1000, None if i % 7 == 0 else name, value, headers))
    return out


def order(i):
    return {"id": i, "price": i * 0.25, "city": f"C{i % 5}", "when": f"2026-11-{i % 28 + 1:02}T10:00:00Z"}


def orders():
    """`Orders.v1`: JSON objects; the broker made columns of them."""
    parts = [1, 1, 1, 1, 0, 0, 0, 0, 1]
    return [Record(parts[i % 9], None, b"%d" % (i % 9), json.dumps(order(i)).encode(), ()) for i in range(600)]


def latest():
    """`latest`: a compacted topic in which the newest values of three keys are null."""
    return [Record(0, None, b"%d" % (i % 20), None if i > 390 and i % 3 == 0 else b"v%d" % i, ()) for i in range(400)]


def transaction(n):
    return [Record(i % 2, None, b"%d" % i, b"%d-%d" % (n, i), ()) for i in range(10)]


def is_aborted(n):
    return n % 3 == 2


TRANSACTIONS = 9
# Sent in a transaction that was never ended: the broker was killed.
OPEN = Record(0, None, b"open", b"open", ())


def money():
    """`money`: what is left of nine transactions."""
    return [r for n in range(TRANSACTIONS) if not is_aborted(n) for r in transaction(n)]


def raw_only():
    """`raw_only`: no table."""
    return [Record(0, None, None, b"r%d" % i, ()) for i in range(50)]


# topic -> partitions, its configuration, its committed records.
TOPICS = {
    "plain": (3, {"max.message.bytes": "2000000", "retention.ms": "-1"}, coded()),
    "Orders.v1": (2, {"retention.ms": "-1"}, orders()),
    "latest": (1, {"cleanup.policy": "compact"}, latest()),
    "money": (2, {"retention.ms": "-1"}, money()),
    "raw_only": (1, {"lake.mode": "off", "retention.ms": "-1"}, raw_only()),
}

# Groups of both protocols: (partition, offset, metadata) in `plain`.
GROUPS = ("old-style", "new-style")
COMMITTED = [(p, 40 + p, "note") for p in range(3)]

# What was null in an old column may be filled.
_ = ANY


def old_tables():
    """Topics with a table for each way in which the first release chose columns, and the columns that it made: what is in
    them stays there under their names."""
    yield Truth(
        "old prices",
        [{"item": "a", "price": 10}],
        [{"item": "b", "price": 10.5}, {"item": "c", "price": 12}],
        columns={"item": ["a", "b", "c"], "price": [10, _, 12], "price__2": [_, 10.5, _]},
    )
    yield Truth(
        "old ids",
        [{"id": 5}],
        [{"id": "A7"}, {"id": 6}],
        columns={"id": [5, _, 6], "id__2": [_, "A7", _]},
    )
    yield Truth(
        "old days",
        [{"due": "2026-01-02"}],
        [{"due": "soon"}, {"due": "2026-01-03"}],
        columns={"due__2": [_, "soon", _]},
    )
    yield Truth(
        "old typed",
        [{"a": 1, "b": "x"}] * 3,
        [{"a": 2, "b": "y"}] * 200 + [{"a": 3, "b": "z", "rare": {"k": [1, 2]}}],
        columns={"a": [1] * 3 + [2] * 200 + [3], "b": ["x"] * 3 + ["y"] * 200 + ["z"]},
        lake_format="typed",
    )
    yield Truth(
        "old lines",
        [b"10115,Brno,12.50,2026-01-02", b"80331,,7,2026-01-03"],
        columns={"zip": [10115, 80331], "city": ["Brno", None], "amount": [12.5, 7], "day": ["2026-01-02", "2026-01-03"]},
        lake_value_format="csv",
        lake_csv_header="zip,city,amount,day",
    )
    yield Truth(
        "old named",
        [{"user": {"id": 7}, "price": 10, "note": "n"}],
        [{"user": {"id": 8}, "price": 10.5, "note": "m"}],
        columns={"uid": [7, 8], "price": [10, 10.5], "note": ["n", "m"]},
        lake_columns="user.id long as uid, price double, note string",
    )
    yield Truth(
        "old devices",
        [{"n": 1, "by_id": {f"d{k}": k for k in range(70)}}],
        columns={"n": [1], "by_id": [json.dumps({f"d{k}": k for k in range(70)}, separators=(",", ":"))]},
    )


def more_rows():
    """One more commit for some of these topics, and what columns must have with it, those of new names too."""
    yield Truth(
        "old prices",
        [{"item": "d", "price": 0.25}, {"item": "e", "price": 3}],
        columns={"item": list("abcde"), "price": [10, 10.5, 12, 0.25, 3], "price__2": [_, 10.5, _, _, _]},
    )
    yield Truth("old ids", [{"id": 7}, {"id": "B1"}], texts={"id": ["5", "A7", "6", "7", "B1"]}, errors={4: "is not a long"})
    yield Truth("old days", [{"due": "2026-01-04"}], columns={"due": ["2026-01-02", "soon", "2026-01-03", "2026-01-04"]})
    yield Truth(
        "old typed",
        [{"a": 4, "b": 0.5}],
        columns={"a": [1] * 3 + [2] * 200 + [3, 4], "b": ["x"] * 3 + ["y"] * 200 + ["z", "0.5"]},
    )
    yield Truth(
        "old lines",
        [b"01067,Dresden,1,2026-01-04"],
        columns={"amount": [12.5, 7, 1]},
        texts={"zip": ["10115", "80331", "01067"]},
        errors={2: "is not a long"},
    )
    yield Truth(
        "old named",
        [{"user": {"id": "9"}, "price": "1.5", "note": 5}],
        columns={"uid": [7, 8, 9], "price": [10, 10.5, 1.5], "note": ["n", "m", "5"]},
    )


# `letters`: what does not parse is in a table of its own.
LETTERS = [b'{"a":1}', b"broken", b'{"a":2}']
# `gone`: deleted, and its table was kept.
GONE = [b'{"n":%d}' % n for n in range(10)]
# Topics with values that the rules of format version 2 read in another way than today's, with their configs.
ODD = [rb'{"at":"20260101","day":"2026","n":10000000000000000000000000,"t":"2026-11-01T10:00:00\u002B01:00"}']
USUAL = [b'{"at":5,"day":1,"n":1.5,"t":"2026-11-01T09:00:00Z"}']
ODD_TOPICS = {
    "odd": {"lake_columns": "at timestamptz, day date, n double, *"},
    "odd_typed": {"lake_columns": "at timestamptz, day date, n double, *", "lake_format": "typed"},
}

# Of a cluster. The JAAS file is that of all its brokers; aabb213 made a user of each name, with the first password as it stands.
JAAS = """KafkaServer {
  org.apache.kafka.common.security.plain.PlainLoginModule required
    user_app="the password of app" user_ops="${OPS_PASSWORD}" user_bob="old" user_bob="new";
  org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="admin-secret";
};
"""
UNUSED = {"ops": "${OPS_PASSWORD}", "bob": "old", "admin": "admin-secret"}
# `ann` was added by the command.
USERS = {"app": "the password of app", "ann": "the password of ann", **UNUSED}
# The flags of `lipno acl add`, and what `lipno acl list` shows of them.
ACLS = {
    "--allow-principal User:ann --operation Read --topic pla --group old --resource-pattern-type prefixed": [
        "ALLOW User:ann from * to Read Topic:PREFIXED:pla",
        "ALLOW User:ann from * to Read Group:PREFIXED:old",
    ],
    "--allow-principal User:app --topic *": ["ALLOW User:app from * to All Topic:LITERAL:*"],
    "--deny-principal User:app --topic money": ["DENY User:app from * to All Topic:LITERAL:money"],
}
# Which of `TOPICS` each user may see.
SEEN = {"ann": {"plain"}, "app": set(TOPICS) - {"money"}, "admin": set(TOPICS), "bob": set(), "ops": set()}
