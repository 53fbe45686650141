"""The start of a case's process."""

import multiprocessing
import os
import sys
from pathlib import Path

import pytest

from cases.support.paths import CONFORM

# These would take over the clients' logs and their threads' exceptions, or write files that all cases share.
UNWANTED = ("logging", "threadexception", "unraisableexception", "warnings", "cacheprovider")


def run(test: str, work: Path, limit: int) -> None:
    os.setsid()
    os.chdir(CONFORM)
    with Path(os.devnull).open() as nothing, (work / "output.txt").open("w") as output:
        for descriptor, file in enumerate((nothing, output, output)):
            os.dup2(file.fileno(), descriptor)

    # A case's own pools start their processes as in any other program.
    multiprocessing.set_start_method(None, force=True)
    # Under CI pytest explains a failed comparison with a whole diff, which takes minutes for thousands of records.
    for name in ("CI", "BUILD_NUMBER", "PYTEST_ADDOPTS"):
        os.environ.pop(name, None)

    arguments = [test, f"--work={work}", "--capture=no", "--tb=short", "--quiet", "-o", "addopts="]
    arguments += ["--disable-plugin-autoload", "-p", "cases.plugin.outcome", *(f"-pno:{name}" for name in UNWANTED)]
    # A case that hangs is killed at its limit, so its output must say before where it is.
    arguments += ["-o", f"faulthandler_timeout={limit * 0.95}"]

    # `hosts.enter` and `private_tmp.enter` start the case anew with this command.
    sys.orig_argv = [sys.executable, "-m", "pytest", *arguments]
    sys.exit(pytest.main(arguments))
