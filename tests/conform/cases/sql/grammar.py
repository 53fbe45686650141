"""Random statements of the kinds that BI tools make, over the shop's tables."""

# ruff: noqa: E501

import random
import re

# By the type of an expression, its leaves and its forms. `{T}` stands for an expression of the type T.
LEAVES = {
    "int": ["s.qty", "s.customer", "s.id", "2", "0", "-3", "7"],
    "num": ["s.price", "s.price", "1.5", "0.07", "100.00"],
    "real": ["s.weight", "s.weight", "s.share::float8", "2.5::float8"],
    "text": ["s.country", "s.item", "s.address->>'city'", "'tea'::text", "s.tags[1]"],
    "bool": ["s.is_paid", "s.qty > 4", "s.country = 'CZ'", "s.item IS NULL"],
    "time": ["s.sold", "s.sold", "TIMESTAMPTZ '2026-03-29 02:30:00+01'"],
    "local": ["s.packed", "s.packed", "TIMESTAMP '2026-06-30 12:00:00'"],
    "date": ["s.due", "s.due", "DATE '2026-05-31'"],
}
WORDS = {
    "cmp": ["=", "<>", "<", "<=", ">", ">="],
    "unit": ["hour", "day", "week", "month", "quarter", "year"],
    "part": ["year", "quarter", "month", "week", "day", "dow", "isodow", "doy"],
    "span": ["1 day", "-90 minutes", "1 month", "2 weeks", "1 year 3 hours"],
    "zone": ["UTC", "Europe/Prague", "America/Los_Angeles", "Asia/Kolkata"],
    "like": ["%ea%", "C_", "%", "green%", "%\\%%"],
}
ANY = [
    "COALESCE({T}, {T})",
    "NULLIF({T}, {T})",
    "CASE WHEN {bool} THEN {T} ELSE {T} END",
    "CASE WHEN {bool} THEN {T} END",
    "GREATEST({T}, {T})",
]
FORMS = {
    "int": """{int} + {int};{int} - {int};{int} % 100 * {int};{int} / NULLIF({int}, 0);{int} % 5;abs({int});length({text});{num}::int;{real}::bigint % 1000
        ;CAST(EXTRACT({part} FROM {time}) AS integer);EXTRACT({part} FROM {date})::int;{date} - {date};{bool}::int;strpos({text}, 'e')""",
    "num": """{num} + {num};{num} - {int};{num} * s.qty;round({num} / NULLIF({int}, 0), 4);round({num}, 1);floor({num} / 12.5);abs({num});trunc({num})
        ;CAST({num} AS numeric(18,1));{int}::numeric;EXTRACT(hour FROM {local});{num} % 7""",
    "real": """{real} + s.price;abs({real}) * {int};{real} / NULLIF({int}, 0);floor({real});round({real});CAST({int} AS double precision);sqrt(abs({real}))
        ;date_part('{part}', {local});{num}::float8;power(s.qty, 2)""",
    "text": """{text} || {text};{text} || {int};lower(s.country);substring({text} from 2 for 3);left({text}, 2);trim({text});replace({text}, 'a', '')
        ;concat({text}, {bool});{int}::text;{date}::text;to_char({time}, 'YYYY-MM-DD HH24');to_char({date}, 'Mon FMDD');s.price::text;{time}::text""",
    "bool": """{int} {cmp} {int};{num} {cmp} {int};{real} {cmp} {num};{text} {cmp} {text};{time} {cmp} {time};{local} {cmp} {time};{date} {cmp} {local}
        ;{time} >= '2026-04-01';{bool} AND {bool};{bool} OR {bool};NOT {bool};{bool} IS NOT TRUE;{num} IS NULL;{int} BETWEEN 2 AND 11;{text} LIKE '{like}'
        ;{text} NOT ILIKE '{like}';{text} IN ('CZ', 'tea', 'Brno');{int} NOT IN (1, 2, 3, 5);{int} IN (1, 7, NULL);{int} IS DISTINCT FROM {int}
        ;{int} IN (SELECT id FROM customers WHERE segment = 'shop');{num} > (SELECT avg(price) FROM sales);'gift' = ANY (s.tags)
        ;EXISTS (SELECT 1 FROM customers k WHERE k.id = s.customer AND k.since > DATE '2023-01-01')""",
    "time": "date_trunc('{unit}', {time});{time} + INTERVAL '{span}';{local} AT TIME ZONE '{zone}';{local}::timestamptz;date_trunc('{unit}', {date})",
    "local": "date_trunc('{unit}', {local});{local} - INTERVAL '{span}';{time} AT TIME ZONE '{zone}';{date} + INTERVAL '{span}';CAST({time} AS timestamp)",
    "date": "CAST({time} AS date);{local}::date;{date} + s.qty;{date} - 7",
}
AGGREGATES = """count(*);count({text});count(DISTINCT {int});count(DISTINCT {date});sum({int});sum({num});sum(abs({real}));avg({int});avg({num});avg(abs({real}))
    ;min({text});max({time});min({num});max({real});min({date});bool_or({bool});sum({num}) FILTER (WHERE {bool});stddev(s.weight);sum(s.big)
    ;sum({num}) / NULLIF(count(*), 0);sum({int}) / NULLIF(count({int}), 0);percentile_cont(0.5) WITHIN GROUP (ORDER BY s.weight);sum(DISTINCT {int})"""
WINDOWS = """row_number() OVER (PARTITION BY {text} ORDER BY s.id);rank() OVER (ORDER BY {int} DESC);sum({num}) OVER (PARTITION BY {bool} ORDER BY s.id)
    ;lag({time}) OVER (ORDER BY s.id);avg({int}) OVER (ORDER BY s.id ROWS BETWEEN 3 PRECEDING AND CURRENT ROW);count(*) OVER (PARTITION BY {date})
    ;max({text}) OVER (PARTITION BY s.country);dense_rank() OVER (PARTITION BY s.country ORDER BY {num} NULLS FIRST)
    ;sum({num}) OVER (ORDER BY s.customer RANGE BETWEEN 2 PRECEDING AND 1 PRECEDING);count({text}) OVER (PARTITION BY {bool} ORDER BY s.id RANGE BETWEEN 1 FOLLOWING AND 3 FOLLOWING)
    ;sum(abs({real})) OVER (ORDER BY s.id ROWS 2 PRECEDING);min({time}) FILTER (WHERE {bool}) OVER (ORDER BY s.id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING)"""
SOURCES = [
    "sales s",
    '"public"."sales" "s"',
    "(SELECT * FROM sales WHERE id % 3 <> 0) s",
    "sales s JOIN customers c ON c.id = s.customer",
    "sales s LEFT JOIN customers c ON c.id = s.customer AND c.segment = 'shop'",
    "sales s JOIN (SELECT country FROM sales GROUP BY 1 ORDER BY sum(price) DESC LIMIT 3) t ON t.country IS NOT DISTINCT FROM s.country",
]


class Grammar:
    def __init__(self, seed: int) -> None:
        self.r = random.Random(seed)

    def pick(self, forms: str) -> str:
        return self.r.choice(forms.split(";")).strip()

    def fill(self, form: str, depth: int) -> str:
        return re.sub(r"{(\w+)}", lambda m: self.r.choice(WORDS[m[1]]) if m[1] in WORDS else self.of(m[1], depth), form)

    def of(self, kind: str, depth: int) -> str:
        if depth == 0 or self.r.random() < 0.3:
            return f"({self.r.choice(LEAVES[kind])})"
        form = self.r.choice(ANY).replace("{T}", f"{{{kind}}}") if self.r.random() < 0.2 else self.pick(FORMS[kind])
        return f"({self.fill(form, depth - 1)})"

    def some(self, least: int, most: int) -> list[str]:
        return [self.of(self.r.choice(list(LEAVES)), 2) for _ in range(self.r.randint(least, most))]

    def statement(self) -> str:
        """If it has ORDER BY, that orders all rows."""
        r, keys, first, rest = self.r, self.some(0, 2), "SELECT", ""
        kind = r.random()
        if kind < 0.6:
            columns = keys + [self.fill(self.pick(AGGREGATES), 2) for _ in range(r.randint(1, 3))]
            rest = f" GROUP BY {', '.join(str(n + 1) for n in range(len(keys)))}" if keys else ""
            rest += r.choice(["", "", "", " HAVING count(*) > 2", " HAVING sum(s.price) > 500"])
        elif kind < 0.7:
            first, keys = "SELECT DISTINCT", self.some(1, 2)
            columns = keys
        else:
            keys = [*keys, "s.id"]
            columns = keys + self.some(1, 3) + [self.fill(self.pick(WINDOWS), 1) for _ in range(r.randint(0, 1))]
        if keys and r.random() < 0.5:
            orders = (f"{n + 1}{r.choice(['', ' DESC', ' NULLS FIRST', ' DESC NULLS LAST'])}" for n in range(len(keys)))
            rest += f" ORDER BY {', '.join(orders)}{r.choice(['', ' LIMIT 10', ' LIMIT 20 OFFSET 3'])}"
        where = f" WHERE {self.of('bool', 3)}" if r.random() < 0.7 else ""
        return f"{first} {', '.join(columns)} FROM {r.choice(SOURCES)}{where}{rest}"
