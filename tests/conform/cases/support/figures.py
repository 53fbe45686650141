"""Figures for benches/results. `cargo xtask figures` adds the commit and the machine, and writes the suite's file."""

import json
from pathlib import Path


def write(to: Path | None, system: str, what: str, metrics: list[tuple[str, float, str]]) -> None:
    """Prints one pass of a row, given as name, value and unit of each metric, and adds it to the JSON list in `to`."""
    print(f"{system}: {what}: {'; '.join(f'{name} {value:.3g} {unit}' for name, value, unit in metrics)}", flush=True)
    if to:
        of_row = {"row": what, "what": what, "system": system}
        new = [{**of_row, "metric": name, "unit": unit, "passes": [value]} for name, value, unit in metrics]
        to.write_text(json.dumps((json.loads(to.read_text()) if to.exists() else []) + new))
