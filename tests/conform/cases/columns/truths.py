"""The truths themselves: values as people write them, and what an analyst must find in the table's columns.

Each is a topic of its own (`truth.py`); `test_truth.py` holds a broker to them.
"""

import json

from cases.support.truth import ANY, Truth, micros


def each(key, values):
    """A record for each value, with nothing but this key."""
    return [{key: v} for v in values]


def raw(*texts):
    return [t.encode() for t in texts]


def numbers():
    later = [10.5, 12, 7.25, 3.99]
    yield Truth(
        "a price is whole first",
        each("price", [10]),
        each("price", later),
        columns={"price": [10, *later]},
        types={"price": "double"},
        lacks=["price__2"],
    )
    yield Truth(
        "a price is whole first in six partitions",
        each("price", range(12)),
        each("price", [n / 4 for n in range(12)]),
        each("price", range(12)),
        columns={"price": [*range(12), *(n / 4 for n in range(12)), *range(12)]},
        partitions=6,
    )
    yield Truth("a price has fractions first", each("p", [0.5]), each("p", [3, 4.0]), columns={"p": [0.5, 3, 4]}, lacks=["p__2"])
    yield Truth(
        "two columns and an object in three commits",
        [{"order": {"net": 1, "tax": 1}, "weight": 5}],
        [{"order": {"net": 1.5, "tax": 2}, "weight": 6}],
        [{"order": {"net": 2, "tax": 0.25}, "weight": 6.5}],
        columns={"order_net": [1, 1.5, 2], "order_tax": [1, 2, 0.25], "weight": [5, 6, 6.5]},
    )
    yield Truth(
        "whole numbers as fractions", raw('{"n":7}', '{"n":8.0}'), raw('{"n":9.0}', '{"n":1e2}'), columns={"n": [7, 8, 9, 100]}
    )
    yield Truth(
        "null comes first", each("n", [None, None]), each("n", [5]), each("n", [5.5]), columns={"n": [None, None, 5, 5.5]}
    )
    yield Truth(
        "a key comes later", [{"a": 1}], [{"a": 2, "b": 3}], [{"b": 0.5}], columns={"a": [1, 2, None], "b": [None, 3, 0.5]}
    )
    yield Truth(
        "large whole numbers stay exact",
        each("n", [2**53 + 1, -(2**63)]),
        each("n", [2**63 - 1, 1]),
        columns={"n": [2**53 + 1, -(2**63), 2**63 - 1, 1]},
        types={"n": "long"},
    )


def numbers_and_text():
    yield Truth(
        "a number first and text later",
        each("id", [5, 17]),
        each("id", ["A7", 6]),
        texts={"id": ["5", "17", "A7", "6"]},
        errors={2: "is not a long"},
    )
    yield Truth(
        "fractions first and text later",
        raw('{"x":1.50}', '{"x":2}'),
        raw('{"x":"n/a"}', '{"x":1e3}'),
        texts={"x": ["1.50", "2", "n/a", "1e3"]},
        errors={2: "is not a double"},
    )
    yield Truth(
        "whole numbers and fractions and text",
        raw('{"x":1}'),
        raw('{"x":2.50}'),
        raw('{"x":"none"}', '{"x":3}'),
        texts={"x": ["1", "2.50", "none", "3"]},
        errors={2: "is not a double"},
    )
    yield Truth("a number in quotes later", each("n", [10]), each("n", ["10.5"]), columns={"n": [10, 10.5]})
    yield Truth(
        "a whole number beyond 64 bits",
        raw('{"n":5}'),
        raw('{"n":123456789012345678901234567890}'),
        columns={"n": [5, 123456789012345678901234567890]},
        types={"n": "decimal(38, 0)"},
    )
    yield Truth(
        "a whole number that no double holds and then a fraction",
        raw('{"n":9007199254740993}'),
        raw('{"n":0.5}'),
        texts={"n": ["9007199254740993", "0.5"]},
        errors={1: "is not a long"},
    )
    yield Truth(
        "numbers and some text at once",
        each("n", [1, 2, 3, "x"]),
        each("n", ["y", 4]),
        texts={"n": ["1", "2", "3", "x", "y", "4"]},
        errors={3: "is not a long", 4: "is not a long"},
    )
    yield Truth(
        "text and some numbers at once", each("n", [1, "a", "b", "c"]), each("n", [2]), columns={"n": ["1", "a", "b", "c", "2"]}
    )
    yield Truth(
        "text first and anything later",
        raw('{"s":"a"}'),
        raw('{"s":5}', '{"s":5.50}', '{"s":true}', '{"s":[1, "b"]}', '{"s":null}', '{"s":""}'),
        columns={"s": ["a", "5", "5.50", "true", '[1,"b"]', None, ""]},
        types={"s": "string"},
        lacks=["s__2"],
    )
    yield Truth(
        "a scalar first and an object later",
        each("u", ["ann"]),
        [{"u": {"name": "bob"}}],
        columns={"u": ["ann", ANY], "u_name": [None, "bob"]},
    )


def dates_that_change():
    yield Truth(
        "a date and then a word",
        each("due", ["2026-01-02"]),
        each("due", ["soon", 5]),
        columns={"due": ["2026-01-02", "soon", "5"]},
        lacks=["due__2"],
    )
    time = "2026-01-02T10:00:00.5+02:00"
    yield Truth("a time and then a word", each("t", [time]), each("t", ["never"]), columns={"t": [time, "never"]}, lacks=["t__2"])
    yield Truth(
        "a time and then a date",
        each("t", [time]),
        each("t", ["2026-01-03"]),
        columns={"t": [time, "2026-01-03"]},
        lacks=["t__2"],
    )
    yield Truth(
        "a boolean and then a word",
        each("b", [True, False]),
        each("b", ["maybe"]),
        columns={"b": ["true", "false", "maybe"]},
        lacks=["b__2"],
    )
    yield Truth("a boolean and then a number", each("b", [True]), each("b", [0]), columns={"b": ["true", "0"]}, lacks=["b__2"])


def times():
    digits = [f"2026-03-01T10:00:0{n}.{'123456789'[:n]}" for n in range(1, 10)]
    cut = [micros(t[:26]) for t in digits]
    yield Truth(
        "six digits first and then one to nine",
        each("at", ["2026-03-01T10:00:00.123456Z"]),
        each("at", [f"{t}Z" for t in digits]),
        columns={"at": [micros("2026-03-01T10:00:00.123456"), *cut]},
        types={"at": "timestamptz"},
    )
    yield Truth(
        "nine digits first", each("at", [f"{t}Z" for t in digits[::-1]]), columns={"at": cut[::-1]}, types={"at": "timestamptz"}
    )
    zones = ["2026-11-01T10:00:00" + z for z in ("Z", "+0000", "+00:00", "+01:00", "+0100", "+01", "-0530", "-05:30")]
    wanted = [micros(f"2026-11-01T{t}") for t in ("10:00", "10:00", "10:00", "09:00", "09:00", "09:00", "15:30", "15:30")]
    yield Truth("zones with and without a colon", each("at", zones), columns={"at": wanted}, types={"at": "timestamptz"})
    yield Truth("a zone without a colon later", each("at", zones[:1]), each("at", zones[1:]), columns={"at": wanted})
    escaped = raw(r'{"at":"2026-11-01T10:00:00\u002B01:00","day":"\u0032026\u002d11-01"}')
    usual = [{"at": "2026-11-01T09:00:00Z", "day": "2026-11-01"}]
    for name, commits in (("first", (escaped, usual)), ("later", (usual, escaped))):
        yield Truth(
            f"escapes in times {name}",
            *commits,
            columns={"at": [micros("2026-11-01T09:00")] * 2, "day": ["2026-11-01"] * 2},
            types={"at": "timestamptz", "day": "date"},
        )
    yield Truth("before 1970", each("at", ["1969-12-31T23:59:59.9999999Z"]), columns={"at": [-1]})


def odd_tokens():
    readings = raw(
        *('{"sensor":%d,"temp":%s,"ok":true}' % (n, t) for n, t in enumerate(("20.5", "NaN", "21", "Infinity", "-Infinity")))
    )
    odd = {1: "temp.*NaN", 3: "temp.*Infinity", 4: "temp.*-Infinity"}
    wanted = {"sensor": [0, 1, 2, 3, 4], "temp": [20.5, None, 21, None, None], "ok": [True] * 5}
    yield Truth("not a number among numbers", readings, columns=wanted, errors=odd)
    yield Truth(
        "not a number among numbers and json is asked for", readings, columns=wanted, errors=odd, lake_value_format="json"
    )
    yield Truth(
        "not a number comes first",
        raw('{"temp":NaN,"id":1}'),
        raw('{"temp":1.5,"id":2}'),
        columns={"temp": [None, 1.5], "id": [1, 2]},
        errors={0: "temp.*NaN"},
    )
    yield Truth(
        "not a number within an array",
        raw('{"a":[1,NaN],"b":7}', '{"b":8}'),
        errors={0: "NaN is not a JSON value"},
        columns={"b": [7, 8]},
    )
    yield Truth(
        "half an emoji",
        raw(
            r'{"s":"cut \ud83d","n":1}',
            r'{"s":"\ude00 cut","n":2}',
            r'{"s":"whole \ud83d\ude00","n":3}',
            r'{"s":"\ud83d\ud83d","n":4}',
        ),
        columns={"s": ["cut \ufffd", "\ufffd cut", "whole \U0001f600", "\ufffd\ufffd"], "n": [1, 2, 3, 4]},
    )
    yield Truth(
        "digits of other scripts and signs of money",
        each("amount", ["\uff11\uff12.\uff15\uff10", "1 234,50", "$12.50"]),
        columns={"amount": ["\uff11\uff12.\uff15\uff10", "1 234,50", "$12.50"]},
    )


def registered(schema, value):
    """As a schema registry's serializer writes it."""
    return b"\x00" + schema.to_bytes(4, "big") + json.dumps(value).encode()


def prefixes():
    mark = b"\xef\xbb\xbf"
    for word in ("auto", "json"):
        yield Truth(
            f"a registry's bytes and {word}",
            [registered(7, {"id": n, "amount": n * 1.5}) for n in range(3)],
            [registered(100_001, {"id": 3, "amount": 4.5})],
            columns={"id": [0, 1, 2, 3], "amount": [0, 1.5, 3, 4.5], "kafka_schema_id": ["7", "7", "7", "100001"]},
            lake_value_format=word,
        )
        yield Truth(
            f"a byte order mark and {word}",
            [mark + b'{"id":1,"name":"x"}'],
            [mark + b'{"id":2}', b'{"id":3}'],
            columns={"id": [1, 2, 3], "name": ["x", None, None]},
            lake_value_format=word,
        )
    yield Truth(
        "a registry's bytes now and then",
        [b'{"id":1}', registered(1, {"id": 2}), b'{"id":3}'],
        columns={"id": [1, 2, 3], "kafka_schema_id": [None, "1", None]},
    )
    yield Truth(
        "empty values are no mistake",
        [b'{"id":1}', b"", None, b'{"id":2}'],
        columns={"id": [1, None, None, 2]},
        lake_value_format="json",
    )


def named():
    day, time = "2026-01-01", 1_767_225_600_000
    yield Truth(
        "each type from what programs write",
        [{"id": "17", "amount": "12.50", "at": time, "day": day, "paid": "true", "note": 5}],
        [{"id": 18.0, "amount": 3, "at": "2026-01-01T00:00:00", "day": 20_454, "paid": 0, "note": True}],
        [
            {
                "id": 19,
                "amount": "-0.25",
                "at": "2026-01-01T01:00:00+01:00",
                "day": "2026-01-01T00:00:00Z",
                "paid": 1,
                "note": {"a": [1]},
            }
        ],
        columns={
            "id": [17, 18, 19],
            "amount": [12.5, 3, -0.25],
            "at": [time * 1000] * 3,
            "day": [day] * 3,
            "paid": [True, False, True],
            "note": ["5", "true", '{"a":[1]}'],
        },
        lake_columns="id long, amount double, at timestamptz, day date, paid boolean, note string",
    )
    yield Truth(
        "what cannot be held has a reason",
        [
            {"amount": "n/a", "id": 1},
            {"amount": 1, "id": 1.5},
            {"amount": 2, "id": "12345678901234567890"},
            {"amount": 3, "id": 2, "paid": "perhaps"},
            {"amount": 4, "id": 3, "day": "2026-01-01T10:00:00Z"},
            {"amount": 5, "id": 4, "at": "yesterday"},
        ],
        columns={"amount": [None, 1, 2, 3, 4, 5], "id": [1, None, None, 2, 3, 4]},
        errors={0: "amount: 'n/a' is not a double", 1: "id: ", 2: "id: ", 3: "paid: ", 4: "day: ", 5: "at: "},
        lake_columns="amount double, id long, paid boolean, day date, at timestamptz",
        # Such a row is a good row.
        lake_bad_records="dlq",
    )
    yield Truth(
        "one is named and the rest inferred",
        [{"price": 10, "item": "a"}],
        [{"price": "10.5", "item": "b", "city": {"zip": 1}}],
        columns={"price": [10, 10.5], "item": ["a", "b"], "city_zip": [None, 1]},
        types={"price": "double"},
        lake_columns="price double, *",
    )
    yield Truth(
        "seconds of the last century are not read as 1970 in silence",
        each("born", [480_000_000, -300_000_000, 0, time]),
        columns={"born": [480_000_000_000, -300_000_000_000, 0, time * 1000]},
        errors={0: "born: '480000000' was read as millis", 1: "born: '-300000000' was read as millis"},
        lake_columns="born timestamptz",
    )
    yield Truth(
        "digits in a string are not always counted from 1970",
        each("at", ["20260101", "1767225600", "20260101100000", str(time), 5]),
        each("day", ["2026", "260101", "20454", 1]),
        columns={"at": [None, None, None, time * 1000, 5000, *[None] * 4], "day": [*[None] * 7, day, "1970-01-02"]},
        errors={0: "at: ", 1: "at: ", 2: "at: ", 5: "day: ", 6: "day: "},
        lake_columns="at timestamptz, day date",
    )
    yield Truth(
        "strings count from 1970 also for earlier years",
        [{"at": "631152000000", "day": "7305"}, {"at": "0", "day": "-1"}],
        columns={"at": [micros("1990-01-01T00:00"), 0], "day": ["1990-01-01", "1969-12-31"]},
        lake_columns="at timestamptz, day date",
    )
    yield Truth(
        "a double takes large numbers, and says if it rounds them",
        each("n", [10**25, str(-(10**25)), 1234567890123450000, 10**25 + 1, 10**400]),
        columns={"n": [1e25, -1e25, 1.23456789012345e18, 1e25, None]},
        errors={3: "it is rounded", 4: "not a double"},
        lake_columns="n double",
    )
    yield Truth("only the named ones", [{"a": 1, "b": 2}], columns={"a": ["1"]}, lacks=["b"], lake_columns="a string")
    yield Truth(
        "named within objects",
        [{"user": {"id": 7, "name": "x"}}, {"user": {"id": "8", "name": 9}}],
        columns={"uid": [7, 8], "user_name": ["x", "9"]},
        lake_columns="user.id long as uid, user.name string",
    )
    yield Truth(
        "codes in csv are text if they are said to be",
        raw("Ana,10115,030123,1.10", "Bob,01067,4915112345,12e4"),
        raw("Eve,80331,,true", 'Joe,"04103",7,"777"'),
        columns={
            "name": ["Ana", "Bob", "Eve", "Joe"],
            "zip": ["10115", "01067", "80331", "04103"],
            "phone": ["030123", "4915112345", None, "7"],
            "version": ["1.10", "12e4", "true", "777"],
        },
        lake_value_format="csv",
        lake_csv_header="name,zip,phone,version",
        lake_columns="name string, zip string, phone string, version string",
    )


def csv(name, header, *commits, kind=Truth, **more):
    return kind(name, *(raw(*c) for c in commits), lake_value_format="csv", lake_csv_header=header, **more)


def csv_files():
    clean: dict[str, list] = {"day": ["2026-01-02", "2026-01-03"], "city": ["Brno", "Plze\u0148"], "amount": [12.5, 7.25]}
    types = {"day": "date", "amount": "double"}
    for name, mark in (("semicolons", ";"), ("tabs", "\t"), ("bars", "|")):
        rows = [f"2026-01-02{mark}Brno{mark}12,50", f"2026-01-03{mark}Plze\u0148{mark}7,25"]
        yield csv(f"{name} and decimal commas", mark.join(("day", "city", "amount")), rows, columns=clean, types=types)
        points = [r.replace(",", ".") for r in rows]
        yield csv(f"{name} and decimal points", mark.join(("day", "city", "amount")), points, columns=clean, types=types)
    yield csv(
        "a separator of its own",
        "day,city,amount",
        ["2026-01-02;Brno;12,50", "2026-01-03;Plze\u0148;7,25"],
        columns=clean,
        types=types,
        lake_csv_delimiter=";",
    )
    yield csv(
        "blanks around names",
        "day , city, amount ",
        ["2026-01-02,Brno,12.50", "2026-01-03,Plze\u0148,7.25"],
        columns=clean,
        lacks=["_city", "city_", "amount_"],
    )
    header = "day,city,amount"
    after = {k: [None, *v] for k, v in clean.items()}
    rows = ["2026-01-02,Brno,12.50", "2026-01-03,Plze\u0148,7.25"]
    yield csv("the header comes a moment before its rows", header, [header], rows, columns=after, types=types)
    yield csv("the header comes with its rows", header, [header, *rows], columns=after, types=types)
    yield csv("the header with a byte order mark", header, ["\ufeff" + header, *rows], columns=after, types=types)
    yield csv("the first row with a byte order mark", header, ["\ufeff" + rows[0], rows[1]], columns=clean, types=types)
    yield csv(
        "the header once more in the middle",
        header,
        rows[:1],
        [header],
        rows[1:],
        columns={k: [v[0], None, v[1]] for k, v in clean.items()},
        types=types,
    )
    yield csv("an empty line at the end", header, [*rows, ""], columns={k: [*v, None] for k, v in clean.items()}, types=types)
    yield csv("a header named by the file only in quotes", '"day","city","amount"', rows, columns=clean, types=types)
    codes = ["10115", "80331", "99084", "01067", "04103"]
    yield csv(
        "codes with leading zeros later",
        "code,city",
        [f"{c},x" for c in codes[:3]],
        [f"{c},x" for c in codes[3:]],
        texts={"code": codes},
        errors={3: "is not a long", 4: "is not a long"},
    )
    yield csv(
        "codes with leading zeros first",
        "code,city",
        [f"{c},x" for c in codes[3:]],
        [f"{c},x" for c in codes[:3]],
        columns={"code": codes[3:] + codes[:3]},
    )
    yield csv("codes with and without leading zeros", "code,city", [f"{c},x" for c in codes], texts={"code": codes})
    money = ["12.50", "7", "$12.50", "1 234.50", "n/a", "3"]
    yield csv(
        "sums with signs among numbers",
        "id,amount",
        [f"{n},{m}" for n, m in enumerate(money)],
        texts={"amount": money},
        errors={2: "is not a double", 4: "is not a double"},
    )
    titles = ["Alien", "1776", "Brazil", "1941", "Up", "007"]
    yield csv(
        "titles that are numbers",
        "title,year",
        [f"{t},2000" for t in titles],
        [f"{t},2001" for t in titles],
        columns={"title": titles * 2},
    )
    yield csv(
        "a comma and a quote within quotes",
        "a,b",
        ['"x, y",1', '"say ""z""",2'],
        columns={"a": ["x, y", 'say "z"'], "b": [1, 2]},
    )


def scripts():
    yield Truth("one key in chinese", [{"\u57ce\u5e02": "Brno"}], columns={"chengshi": ["Brno"]}, docs={"\u57ce\u5e02": ["Brno"]})
    keys = {
        "\u57ce\u5e02": "Brno",
        "\u4ef7\u683c": 1.5,
        "\u6570\u91cf": 2,
        "\u0438\u043c\u044f": "x",
        "\u03c4\u03b9\u03bc\u03ae": 3,
        "\u540d\u524d": "n",
    }
    yield Truth(
        "keys of four scripts", [keys], [keys], docs={k: [v, v] for k, v in keys.items()}, lacks=["__", "_2", "_3", "___"]
    )
    marked = {"Gr\u00f6\u00dfe": 1, "na\u00efve": 2, "\u0141\u00f3d\u017a": 3, "caf\u00e9 price": 4, "unit price": 5, "a/b": 6}
    yield Truth("letters with marks and blanks", [marked], docs={k: [v] for k, v in marked.items()})
    yield Truth("keys that differ by case", [{"Id": 1, "id": 2, "ID": 3}], columns={"id": [ANY]}, docs={"Id": [1], "ID": [3]})
    yield Truth(
        "an object with keys in two scripts",
        [{"\u7528\u6237": {"\u0438\u043c\u044f": "x"}}],
        docs={"\u0438\u043c\u044f": ["x"]},
    )
    yield csv(
        "a header in cyrillic",
        "\u0433\u043e\u0440\u043e\u0434,\u0446\u0435\u043d\u0430",
        ["Brno,5"],
        docs={"\u0433\u043e\u0440\u043e\u0434": ["Brno"], "\u0446\u0435\u043d\u0430": [5]},
    )


def uuid(n):
    """As an id in somebody's object."""
    return f"{n * 2_654_435_761 % 2**32:08x}-5b1e-4c1d-9f00-{n:012x}"


def columns_run_out():
    def order(n, **more):
        items = {uuid(3 * n + k): {"qty": k, "price": n + 0.5, "name": f"x{k}"} for k in range(1 + n % 3)}
        return {"order": n, "items": items, **more}

    orders = [order(n) for n in range(90)] + [order(n, status="paid") for n in range(90, 100)]
    yield Truth(
        "objects whose keys are ids",
        *(orders[n : n + 10] for n in range(0, 100, 10)),
        columns={
            "order": list(range(100)),
            "items": [json.dumps(o["items"], separators=(",", ":")) for o in orders],
            "status": [None] * 90 + ["paid"] * 10,
        },
    )

    # Twenty sorts of events with sixty keys of their own each; what all later ones have comes when the columns are many.
    def event(n):
        own = {f"e{n % 20}_{k}": k for k in range(60)}
        return {**own, "sender": {"id": n, "url": f"u{n}"}, "seen": n % 2 == 0} if n >= 10 else own

    def of_shared(value):
        return [None] * 10 + [value(n) for n in range(10, 40)]

    yield Truth(
        "what every event has",
        *([event(k) for k in range(n, n + 5)] for n in range(0, 40, 5)),
        columns={
            "sender_id": of_shared(int),
            "sender_url": of_shared(lambda n: f"u{n}"),
            "seen": of_shared(lambda n: n % 2 == 0),
        },
    )
    few = [{**{f"e{n}_{k}": k for k in range(6)}, "sender": n} for n in range(8)]
    yield Truth(
        "what every event has beyond a small limit", few[:4], few[4:], columns={"sender": list(range(8))}, lake_columns_max="5"
    )
    late = [{"n": n, "rare" if n < 200 else "often": n} for n in range(400)]
    yield Truth(
        "a key that is rare first",
        [{"n": n, **({"k": n} if n == 7 else {})} for n in range(200)],
        [{"n": n, "k": n} for n in range(200, 400)],
        columns={"k": [n if n == 7 or n >= 200 else None for n in range(400)]},
    )
    yield Truth(
        "one key ends and another begins",
        late[:200],
        late[200:],
        columns={"rare": [*range(200), *[None] * 200], "often": [*[None] * 200, *range(200, 400)]},
    )


def unparsed():
    no_object = "."
    yield Truth(
        "somebody says hello first",
        raw("hello"),
        each("id", [1, 2]),
        columns={"id": [None, 1, 2]},
        errors={0: no_object},
        lake_value_format="json",
    )
    yield Truth(
        "somebody says hello later",
        each("id", [1]),
        raw("hello"),
        columns={"id": [1, None]},
        errors={1: no_object},
        lake_value_format="json",
    )
    yield Truth("nothing but hello", raw("hello", "you"), errors={0: no_object, 1: no_object}, lake_value_format="json")
    yield Truth(
        "nothing but hello in typed columns",
        raw("hello", "you"),
        errors={0: no_object, 1: no_object},
        lake_value_format="json",
        lake_format="typed",
    )
    yield Truth(
        "csv with too many fields",
        raw("1,2,3"),
        raw("3,4"),
        columns={"a": [None, 3]},
        errors={0: no_object},
        lake_value_format="csv",
        lake_csv_header="a,b",
    )
    yield Truth(
        "arrays and numbers alone",
        raw("[1]", "5", '"x"'),
        errors={0: no_object, 1: no_object, 2: no_object},
        lake_value_format="json",
    )
    yield Truth("bytes", [bytes([n, 255, 0]) for n in range(5)])


# What the truths of a list are about.
LISTS = {
    "numbers that change their type are in one column": numbers,
    "text and numbers: the table says where all of them are": numbers_and_text,
    "dates, times and booleans that become text keep their name": dates_that_change,
    "times with any digits and zones": times,
    "one odd token costs one column of one row": odd_tokens,
    "JSON behind a byte order mark or a registry's five bytes": prefixes,
    "columns that users name take what their type can hold": named,
    "CSV as people save it": csv_files,
    "keys in any script have names that tell them apart": scripts,
    "keys that matter have columns, whenever they come": columns_run_out,
    "values that do not parse: the proof has no false alarm": unparsed,
}
