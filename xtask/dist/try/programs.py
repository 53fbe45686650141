"""Follows the tutorial outside of the checkout, with each of a wheel, a tarball, a Debian package or a root of `cargo install`.

`xtask/src/dist/trial.rs` starts this with mounts, processes and a network of its own.
"""

import contextlib
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "tests/conform"))
from cases.support.manual import TUTORIAL, Shell, Step, broker_settings, steps_of

HOME = Path("/mnt")


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, cwd=HOME)


def of_wheel(wheel: Path) -> Path:
    run(sys.executable, "-m", "venv", "env")
    run(HOME / "env/bin/pip", "install", "--quiet", "--no-index", "--disable-pip-version-check", wheel)
    return HOME / "env/bin"


def of_tarball(tarball: Path) -> Path:
    run("tar", "-xf", tarball)
    return HOME / tarball.name.removesuffix(".tar.gz")


def of_deb(deb: Path) -> Path:
    """Only its files, because `service.sh` installs it."""
    run("dpkg-deb", "--extract", deb, "deb")
    return HOME / "deb/usr/bin"


def of_cargo(root: Path) -> Path:
    return root / "bin"


INSTALLERS = {".whl": of_wheel, ".gz": of_tarball, ".deb": of_deb, "": of_cargo}


@contextlib.contextmanager
def broker(programs: Path, folder: Path) -> Iterator[Shell]:
    """Yields the reader's second terminal once SQL answers."""
    folder.mkdir()
    shell = Shell(folder, {"PATH": str(programs)})
    flags = [f"--set={setting}" for setting in broker_settings(TUTORIAL.read_text())]

    with subprocess.Popen(["lipno", *flags], cwd=folder, env=shell.environment) as process:
        try:
            shell.check(Step("lipno sql 'SELECT 1' > /dev/null", "", may_lag=True, is_optional=False))
            yield shell
        finally:
            process.terminate()
    assert process.returncode == 0, f"the broker ended with {process.returncode}"


def main() -> None:
    packages = [Path(argument) for argument in sys.argv[1:]]
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", HOME)

    for package in packages:
        install = INSTALLERS[package.suffix]
        began = time.monotonic()
        with broker(install(package), HOME / install.__name__) as shell:
            seconds = time.monotonic() - began
            for step in steps_of(TUTORIAL.read_text()):
                if not step.is_optional:
                    shell.check(step)
        print(f"{package.name}: ok; {seconds:.1f} s from the file to the first answer in SQL", flush=True)


if __name__ == "__main__":
    main()
