"""What the documentation tells people to type."""

import os
import re
import subprocess
import venv
from importlib.metadata import distribution
from pathlib import Path

import pytest

from cases.support.context import Context
from cases.support.paths import ROOT


def python_of(context: Context, example: str) -> Path:
    """A Python that has only the packages that the example installs. They are links to those of the tests."""
    home = context.work.absolute() / "python"
    venv.create(home, symlinks=True, clear=True)
    (packages,) = home.glob("lib/*/site-packages")
    pinned = re.findall(r"^(\S+)==(\S+)", (ROOT / "examples" / example / "requirements.txt").read_text(), re.MULTILINE)
    for name, version in pinned:
        found = distribution(name)
        assert found.version == version, f"{example} installs {name} {version}, but {found.version} is tested"
        for top in {file.parts[0] for file in found.files or []} - {"..", "__pycache__"}:
            (packages / top).symlink_to(str(found.locate_file(top)))
    return home / "bin/python"


def run(python, *args, cwd=ROOT, **env):
    done = subprocess.run([python, *args], cwd=cwd, env={**os.environ, **env}, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, f"{args}: exit {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done.stdout


@pytest.mark.case("examples: the README's tour, with the versions that it names")
def test_tour(context):
    out = run(
        python_of(context, "tour"),
        "examples/tour/tour.py",
        LIPNO_BOOTSTRAP=context.bootstrap,
        LIPNO_HTTP=context.http,
        LIPNO_TOPIC="tour_orders",
    )
    for wanted in ("produced 10000 orders", "consumed 10000 orders", "10000 rows", "│ Germany", "│ Poland"):
        assert wanted in out, f"{wanted!r} is not in:\n{out}"
    # The versions that the examples install are the ones that ran here.
    here = (ROOT / "tests/conform/requirements.txt").read_text().split()
    for name in ("examples/tour/requirements.txt", "examples/flights/requirements.txt", "examples/debezium/requirements.txt"):
        pinned = re.findall(r"[a-z0-9_-]+==[0-9.a-z]+", (ROOT / name).read_text())
        assert pinned and set(pinned) <= set(here), f"{name}: {sorted(set(pinned) - set(here))} are not what is tested"


@pytest.mark.case("examples: flights, every fiftieth, against a running broker")
def test_flights(context):
    args = ["--bootstrap", context.bootstrap, "--http", context.http, "--topic", "flights_sample"]
    out = run(python_of(context, "flights"), "-m", "flights", *args, "--sample", "50", cwd=ROOT / "examples/flights")
    assert "flights  mean departure delay" in out and "each once, in order" in out, out


@pytest.mark.case("examples: a mirror of Kafka with the flights, a query and a promotion")
@pytest.mark.needs("java")
@pytest.mark.limit(600)
@pytest.mark.full
def test_mirror(context: Context) -> None:
    command = [str(ROOT / "examples/mirror/run"), "--lipno", context.binary]
    done = subprocess.run(command, capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, done.stdout + done.stderr

    for wanted in ("336776 records are the same", "gives the same rows", "goes on at Lipno with offset 1000."):
        assert wanted in done.stdout, done.stdout
