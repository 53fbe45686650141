"""A /tmp of one's own, for data that names files below it.

Invariants: nobody else sees what is in it, and it is gone with the process; what this process needs from the old /tmp stays
in its place. Needs root.
"""

import ctypes
import os
import subprocess
import sys
from pathlib import Path

NEW_MOUNTS = 0x20000
BIND, RECURSIVE, PRIVATE = 0x1000, 0x4000, 0x40000
INSIDE = "RING_PRIVATE_TMP"


def is_possible():
    """Root in a container often lacks the right to mount."""
    try:
        command = ["unshare", "--mount", "mount", "-t", "tmpfs", "tmpfs", "/tmp"]
        return subprocess.run(command, capture_output=True, timeout=20).returncode == 0
    except OSError:
        return False


def enter(*kept):
    """Starts this program anew with its own /tmp, and returns when called there: threads that libraries have started would
    keep the old one. `kept`: paths that must go on working."""
    if os.environ.pop(INSIDE, None):
        return
    libc = ctypes.CDLL(None, use_errno=True)

    def call(what, *arguments):
        if getattr(libc, what)(*arguments):
            code = ctypes.get_errno()
            raise OSError(code, f"{what}: {os.strerror(code)}; a /tmp of one's own needs root (CAP_SYS_ADMIN)")

    tmp = Path("/tmp").resolve()
    below = [p for p in {Path(k).resolve() for k in kept} if p.is_relative_to(tmp)]
    call("unshare", NEW_MOUNTS)
    call("mount", None, b"/", None, RECURSIVE | PRIVATE, None)
    open_ones = [(p, p.is_dir(), os.open(p, os.O_PATH)) for p in below]
    call("mount", b"tmpfs", bytes(tmp), b"tmpfs", 0, None)
    for path, is_folder, fd in open_ones:
        (path if is_folder else path.parent).mkdir(parents=True, exist_ok=True)
        if not path.exists():
            path.touch()
        call("mount", b"/proc/self/fd/%d" % fd, bytes(path), None, BIND | RECURSIVE, None)
        os.close(fd)
    os.execve(sys.executable, sys.orig_argv, {**os.environ, INSIDE: "yes"})
