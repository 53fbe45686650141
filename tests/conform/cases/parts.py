"""Divides the cases among the parts of `cargo xtask check --release`. A new case is in `rest` unless a rule here takes it."""

from .case import Case

PART_OF_MODULE = {
    "superset": "superset",
    "network_faults": "hosts",
    **dict.fromkeys(("after_abort", "failover", "logins", "matrix", "mirror", "nearest", "programs"), "libraries"),
}
OUTAGE = "lake faults: a store that is away under load"


def part_of(case: Case, soaked: list[str]) -> str:
    """`soaked` are texts in the names of the gate's cases that `cargo xtask soak` runs."""
    module = str(case.module).removeprefix("cases.")
    if "figures" in case.name:
        return "figures"
    if not case.full and any(text in case.name for text in soaked):
        return "soak"

    if engines := {"spark", "trino"}.intersection(case.needs):
        return min(engines)
    if "upgrade" in case.name:
        return "upgrade"
    if case.name.startswith(OUTAGE):
        return "outage"
    return PART_OF_MODULE.get(module, "lake" if module.startswith("lake") else "rest")
