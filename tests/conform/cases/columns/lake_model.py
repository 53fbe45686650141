"""What a table owes its readers, as a naive program: every value is exact in the plain column, or its row says why not.

Invariant: it knows nothing of how the broker chooses types; it asks the table for a column's type and then what a column
of that type has to show of each value. Used by `test_random.py`.
"""

import json
import re
from datetime import UTC, date, datetime
from decimal import Decimal

from cases.support.truth import plain

# A value that a type cannot hold.
LOST = object()
NO_VALUE = ("", "-", "\\N", "NULL", "null", "NaN", "NA", "0000-00-00")
GRAMMAR = re.compile(r"-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?")
TIME = re.compile(r"(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d(?::?\d\d)?)")


class Number(str):
    """A number as it is written."""


class Word(str):
    """What is no JSON where a value belongs: `NaN`."""


def parsed(text):
    return json.loads(text, parse_int=Number, parse_float=Number, parse_constant=Word)


def field(text):
    """A field of CSV: null if empty, else text that may also be read as a number."""
    return None if text == "" else text


def as_text(value):
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (list, dict)):
        return compact(value)
    # Half of a surrogate pair.
    return re.sub("[\ud800-\udfff]", "\ufffd", value)


def compact(value):
    """JSON without blanks, with each number as it was written."""
    if isinstance(value, list):
        return f"[{','.join(map(compact, value))}]"
    if isinstance(value, dict):
        return f"{{{','.join(f'{json.dumps(k, ensure_ascii=False)}:{compact(v)}' for k, v in value.items())}}}"
    return value if isinstance(value, (Number, Word)) else json.dumps(value, ensure_ascii=False)


def number(value, kind, of_csv):
    value = value.replace(",", ".") if of_csv else value
    # In CSV, 12E3 is a code unless the column has fractions.
    if not GRAMMAR.fullmatch(value) or (of_csv and kind != "double" and re.fullmatch(r"\d+[eE]\d+", value)):
        return LOST
    exact = Decimal(value)
    if kind == "double":
        return LOST if re.fullmatch(r"-?\d+", value) and Decimal(float(exact)) != exact else float(exact)
    limit = 2**63 if kind == "long" else 10**38
    return int(exact) if exact == exact.to_integral_value() and -limit <= exact < limit else LOST


def is_rounded(value, found):
    """Whether a double does not give back the digits that a number was written with."""
    exact = Decimal(value.replace(",", "."))
    return exact not in (Decimal(repr(found)), Decimal(f"{found:.{len(exact.as_tuple().digits) - 1}e}"))


def time(value):
    found = TIME.fullmatch(value)
    if not found:
        return LOST
    day, clock, digits, zone = found.groups()
    zone = "+00:00" if zone == "Z" else zone if len(zone) != 3 else f"{zone}:00"
    at = datetime.fromisoformat(f"{day}T{clock}.{(digits or '0')[:6]:0<6}{zone}")
    return plain(at.astimezone(UTC))


def held(value, kind, of_csv):
    """What a column of this type shows of a value; `LOST` if it cannot."""
    if value is None or isinstance(value, Word):
        return None
    if kind == "string":
        return as_text(value)
    if isinstance(value, (bool, list, dict)):
        return value if kind == "boolean" and isinstance(value, bool) else LOST
    if value in NO_VALUE:
        return None
    if kind in ("long", "double") or kind.startswith("decimal"):
        return number(value, kind, of_csv)
    if isinstance(value, Number):
        return LOST
    if kind == "boolean":
        return {"true": True, "false": False}.get(value, LOST) if of_csv else LOST
    if kind == "timestamptz":
        return time(value)
    return value if re.fullmatch(r"\d{4}-\d\d-\d\d", value) and date.fromisoformat(value) else LOST


def equal(found, wanted):
    return found == wanted and isinstance(found, bool) == isinstance(wanted, bool)


def faults(values, table, of_csv=False, path=(), docs=True):
    """Everything in which a table differs from the values of a path, one for each of its rows. `docs`: look at what the
    columns' comments say, too."""
    name = "_".join(path)
    objects = [v if isinstance(v, dict) else None for v in values]
    if path and name in table.types:
        kind, shown = table.types[name], table.column(name)
        # A column may have whole objects as text; then it has all of them.
        if kind == "string" and any(o and f is not None for o, f in zip(objects, shown, strict=True)):
            objects = []
        yield from of_column(values, table, name, of_csv, not objects, docs)
    elif path and 2 * sum(is_nowhere(v, table, name) for v in values) > len(values):
        yield f"most rows have {name}, and there is no column"
    for key in dict.fromkeys(k for o in objects if o for k in o):
        yield from faults([o.get(key) if o else None for o in objects], table, of_csv, (*path, key), docs)


def is_nowhere(value, table, name):
    if isinstance(value, dict):
        return not any(t.startswith(f"{name}_{key}") for key in value for t in table.types)
    return value is not None and not isinstance(value, Word)


def of_column(values, table, name, of_csv, has_objects, docs):
    kind, lost = table.types[name], []
    for row, (value, found) in enumerate(zip(values, table.column(name), strict=True)):
        # A bare word such as NaN is null, or itself where text is.
        if (isinstance(value, dict) and not has_objects) or (isinstance(value, Word) and found == value):
            continue
        wanted = held(value, kind, of_csv)
        needs_reason = wanted is LOST or (isinstance(wanted, float) and is_rounded(value, wanted))
        if needs_reason and not table.rows[row]["kafka_error"]:
            yield f"{name} ({kind}) of row {row} is {found!r} for {value!r}, without a reason"
        if wanted is LOST:
            # A word for "no value" makes no column of times text, so it is only in the reason.
            lost += [] if value == "n/a" else [row]
            wanted = None
        if not equal(found, wanted):
            yield f"{name} ({kind}) of row {row} is {found!r}, not {wanted!r}"
    if lost and docs:
        yield from told(values, table, name, lost)


def told(values, table, name, lost):
    """The column's comment names another one, which has every value as text."""
    others = [n for n in table.types if n != name and re.search(rf"\b{n}\b", table.docs[name])]
    if len(others) != 1 or table.types[others[0]] != "string":
        yield f"{name} ({table.types[name]}) lacks row {lost[0]}: {values[lost[0]]!r}, and its doc is {table.docs[name]!r}"
        return
    for row, (value, found) in enumerate(zip(values, table.column(others[0]), strict=True)):
        if not isinstance(value, (dict, Word)) and not equal(found, held(value, "string", False)):
            yield f"{others[0]} of row {row} is {found!r}, not {held(value, 'string', False)!r}"
