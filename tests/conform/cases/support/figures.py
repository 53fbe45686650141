"""Figures for benches/results. `cargo xtask figures` adds the commit and the machine, and writes the suite's file."""

import json
import os
from pathlib import Path

from cases.support.context import Context

# Name, value and unit. More is better if the unit ends with `/s` or `/CPU-s`.
Metric = tuple[str, float, str]


def shown(system: str, what: str, metrics: list[Metric]) -> str:
    return f"{system}: {what}: {'; '.join(f'{name} {value:.3g} {unit}' for name, value, unit in metrics)}"


def write(to: Path | None, system: str, what: str, metrics: list[Metric]) -> None:
    """Prints one pass of a row, and adds it to the JSON list in `to`."""
    print(shown(system, what, metrics), flush=True)
    if to:
        of_row = {"row": what, "what": what, "system": system}
        new = [{**of_row, "metric": name, "unit": unit, "passes": [value]} for name, value, unit in metrics]
        to.write_text(json.dumps((json.loads(to.read_text()) if to.exists() else []) + new))


def note(context: Context, what: str, *metrics: Metric, system: str = "Lipno") -> None:
    """The same for a case, whose file `cargo xtask figures` names in FIGURES_FILE."""
    context.note(shown(system, what, list(metrics)))
    file = os.environ.get("FIGURES_FILE")
    write(Path(file) if file else None, system, what, list(metrics))


def program(context: Context) -> str:
    """The broker to measure."""
    return str(context.values.get("released_broker") or context.binary)
