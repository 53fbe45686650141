"""Runs one case: `python -m cases.run_case MODULE NAME FOLDER`. The result goes to FOLDER/result.json."""

import faulthandler
import importlib
import json
import os
import sys
import traceback
from pathlib import Path

from . import case
from .java import complaints


def last_complaints(folder: Path) -> str:
    """What the case's programs logged last of trouble, because a CI keeps the output and not the folder."""
    found = {log.name: complaints(log, [])[-8:] for log in sorted(folder.glob("*.log"))}
    return "".join(f"{name}: {line[:300]}\n" for name, lines in found.items() for line in lines)


def cause(e: BaseException) -> str:
    """Where and why a case failed, as one line."""
    ours = [f for f in traceback.extract_tb(e.__traceback__) if Path(f.filename).parent == Path(__file__).parent]
    places = " > ".join(f"{Path(f.filename).name}:{f.lineno}" for f in ours[1:][-3:])
    return " ".join(f"{places}: {type(e).__name__}: {e}".split())


def main(module, name, folder):
    folder = Path(folder)
    context = case.Context(json.loads((folder / "context.json").read_text()))
    error = ""
    case.watch_logs()
    try:
        # Only this module, because importing all client libraries takes a second of processor time.
        importlib.import_module(module)
        c = case.CASES[name]
        # A case that hangs is killed at its limit, so its output must say before where it is.
        faulthandler.dump_traceback_later((c.full_limit if context.full else c.limit) * 0.95)
        c.run(context)
        unexpected = context.unexpected_warnings()
        if unexpected:
            error = "the client warned:\n" + "\n".join(unexpected[:20])
    except BaseException as e:
        warned = "".join(f"the client warned: {line}\n" for line in case.WARNINGS.lines[:20])
        # The cause comes last, because the summary shows only that line.
        error = last_complaints(folder) + warned + traceback.format_exc() + cause(e)
    note = "; ".join(context.versions + context.notes)
    partial = folder / "result.part"
    partial.write_text(json.dumps({"error": error, "note": note}))
    partial.rename(folder / "result.json")
    sys.stdout.flush()
    # Client threads that hang must not hold the case back: its result is written.
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
