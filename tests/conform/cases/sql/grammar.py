"""Makes random statements over the tables of `dirty.py`.

A rule has its forms on lines, or with ` ; ` between them. In a form:

- `{name}` is an expression of that type over the sale `s`, or one of the forms of that rule;
- `{name@i}` is the same over the sale `i`;
- `{name#1}` is the same text wherever the form has it;
- `{A}` is an expression of any type, and `{K}` of one whose equal values look alike. Each is one type in the whole form.
"""

import functools
import random
import re

from cases.sql.grammar_expressions import FORMS, LEAVES, OF_ANY_TYPE, SUBQUERIES, WORDS
from cases.sql.grammar_statements import AGGREGATES, CLAUSES, SOURCES, STATEMENTS, WINDOWS

RULES = {"nothing": ""} | WORDS | AGGREGATES | WINDOWS | SOURCES | CLAUSES | STATEMENTS
ALL_FORMS = "\n".join([*RULES.values(), *LEAVES.values(), *FORMS.values(), *SUBQUERIES.values(), OF_ANY_TYPE])
PLAIN_TYPES = ["int", "int", "long", "num", "real", "text", "text", "bool", "time", "local", "date", "texts", "ints", "bytes"]
TYPE_VARIABLES = {"A": [*PLAIN_TYPES, "span", "json", "json"], "K": [*PLAIN_TYPES, "normal_span", "normal_json"]}
HOLE = re.compile(r"{(?P<name>[A-Za-z_]+)(?:@(?P<alias>\w))?(?P<label>#\d)?}")


@functools.cache
def forms_of(rule: str) -> list[str]:
    return [form.strip() for form in re.split(r" ; |\n", rule.strip())]


class Grammar:
    def __init__(self, seed: int) -> None:
        self.r = random.Random(seed)

    def statement(self) -> str:
        depth = self.r.choice([0, 1, 1, 2, 2, 3])
        return " ".join(self.expand(RULES["statement"], depth).split())

    def expand(self, rule: str, depth: int) -> str:
        """One of the rule's forms, with expressions that are at most `depth` deep."""
        form = self.r.choice(forms_of(rule))
        types = {variable: self.r.choice(choices) for variable, choices in TYPE_VARIABLES.items()}
        labelled: dict[str, str] = {}

        def fill(hole: re.Match[str]) -> str:
            name = types.get(hole["name"], hole["name"])
            text = self.expand(RULES[name], depth) if name in RULES else f"({self.expression(name, depth)})"
            if hole["alias"]:
                text = re.sub(r"\bs\.", f"{hole['alias']}.", text)

            return labelled.setdefault(hole[0], text) if hole["label"] else text

        return HOLE.sub(fill, form)

    def expression(self, kind: str, depth: int) -> str:
        chance = self.r.random()
        if depth == 0 or chance < 0.3:
            return self.expand(LEAVES[kind], 0)

        if chance < 0.4:
            return self.expand(OF_ANY_TYPE.replace("{T}", f"{{{kind}}}"), depth - 1)

        if chance < 0.47 and kind in SUBQUERIES:
            # Only leaves, because each further level of subqueries multiplies PostgreSQL's time by the count of rows.
            return self.expand(SUBQUERIES[kind], 0)

        return self.expand(FORMS[kind], depth - 1)
