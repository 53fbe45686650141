"""Which cases run, and in which order."""

from argparse import Namespace
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest

from cases.plugin import parts, table
from cases.plugin.case import Case
from cases.plugin.gaps import GAPS
from cases.support.paths import CONFORM

SUITE = CONFORM / "cases"
PRODUCERS = SUITE / "clients/test_produce_consume.py"


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("conform").addoption
    add("--only", metavar="TEXT", default="", help="only cases whose name has this text")
    add("--full", action="store_true", help="also the long cases, and more rounds and time for all")
    add("--cold", action="store_true", help="the cases of clients, with every read served from a table")
    add("--part", help="only the cases of this part of `check --release`")
    add("--soaked", metavar="TEXT", action="append", default=[], help="a text in the names of cases that no part has")
    add("--resume", metavar="FILE", help="leaves out what passed in an earlier run with this file")
    add("--clients-table", metavar="FILE", help="runs the client libraries' cases alone and writes their table")


def check_names(config: pytest.Config, names: list[str]) -> None:
    if twice := [name for name, count in Counter(names).items() if count > 1]:
        raise pytest.UsageError(f"several cases have these names: {twice}")

    has_all = any(SUITE.is_relative_to(Path(path).resolve()) for path in config.args) and not config.getoption("lf", False)
    for name, reason in GAPS.items():
        if not reason.strip() or (has_all and name not in names):
            raise pytest.UsageError(f"known_gaps.toml: '{name}' is no case or has no reason")


def is_chosen(case: Case, options: Namespace) -> bool:
    if options.only not in case.name or (options.cold and not case.cold_reads):
        return False
    if options.part and parts.part_of(case, options.soaked) != options.part:
        return False
    if options.clients_table:
        return table.is_in(case.name)
    if case.is_left_out_of_gate and not (options.only or options.cold):
        return bool(options.full)
    return options.full or not case.full


def producers(reader: pytest.Item) -> list[pytest.Item]:
    """They are collected here, because the command line may name only the reader's file."""
    suite = next(node for node in reader.listchain() if node.path == SUITE)
    tests = pytest.Module.from_parent(suite, path=PRODUCERS).collect()
    return [test for test in tests if Case.of(test).writes_corpus]


def turn(test: pytest.Item) -> tuple[bool, bool, int]:
    """Those that others wait for first, then the longest, so that none of these is left for the end."""
    case = Case.of(test)
    return case.alone, not case.writes_corpus, -case.limit


def pytest_itemcollected(item: pytest.Item) -> None:
    item.extra_keyword_matches.add(Case.of(item).name)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(session: pytest.Session, config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    cases = {test: Case.of(test) for test in items}
    # A file that cannot be imported has a better message.
    if not session.testsfailed:
        check_names(config, [case.name for case in cases.values()])

    # Here pytest applies -k and -m.
    yield

    resume = config.option.resume
    passed = Path(resume).read_text().splitlines() if resume and Path(resume).exists() else []
    chosen = {test.nodeid: test for test in items if is_chosen(cases[test], config.option) and cases[test].name not in passed}
    if readers := [test for test in chosen.values() if cases[test].reads_corpora]:
        chosen |= {test.nodeid: test for test in producers(readers[0])}

    config.hook.pytest_deselected(items=[test for test in items if test.nodeid not in chosen])
    items[:] = sorted(chosen.values(), key=turn)
