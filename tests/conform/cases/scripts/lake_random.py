"""Repeats a run of random values: `python -m cases.scripts.lake_random BROKER --seed 7`."""

import argparse
import sys

from cases.columns.random_runs import COMMITS, Run, Topic, told, world


def main():
    p = argparse.ArgumentParser(prog="cases.scripts.lake_random")
    p.add_argument("broker")
    p.add_argument("--seed", type=int, default=1)
    p.add_argument("--seeds", type=int, default=1, help="so many, from --seed on")
    p.add_argument("--commits", type=int, default=COMMITS)
    p.add_argument("--topic", type=int, help="this one alone")
    p.add_argument("--on", choices=["folder", "S3"], default="folder")
    p.add_argument("--kill", action="store_true")
    a = p.parse_args()
    wrong = 0
    for seed in range(a.seed, a.seed + a.seeds):
        with world(a.broker, a.on) as broker:
            run = Run(broker, seed, a.commits, None if a.topic is None else [Topic(seed, a.topic)], a.kill)
            found = run.faults()
            wrong += bool(found)
            print(
                told(run, found, a.on)
                or f"seed {seed}: {sum(len(t.values) for t in run.topics)} rows, {run.reads} reads, {len(run.died)} kills",
                flush=True,
            )
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
