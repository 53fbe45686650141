"""Prints the truths that do not hold: `python -m cases.scripts.lake_truth BROKER [TEXT]`."""

import sys
import tempfile
from itertools import chain

from cases.columns.truths import LISTS
from cases.support.broker import Broker
from cases.support.lake_truth import INTERVAL
from cases.support.truth import Held


def main(binary, text=""):
    """Runs truths on one broker and prints the wrong ones."""
    chosen = [t for t in chain.from_iterable(listed() for listed in LISTS.values()) if text in t.name]
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder, Broker(binary, folder, INTERVAL) as broker:
        wrong = {}
        for t, what in Held(broker, chosen).wrong():
            wrong.setdefault(t.name, []).append(what)
        for t in chosen:
            print(f"{'WRONG' if t.name in wrong else 'ok':6} {t.name}", *wrong.get(t.name, ()), sep="\n         ")
        print("\n".join(broker.complaints()[:10]))
    print(f"{len(chosen) - len(wrong)} of {len(chosen)} truths hold")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
