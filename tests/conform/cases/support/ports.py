"""Ports for programs that must be told theirs before they start.

A JVM binds its port many seconds after that. So a port lies below those that the kernel hands out by itself, which any broker
or client of another case may get meanwhile, and no two processes of a run are given the same one.
"""

import random
import socket
from pathlib import Path

LOWEST = 12_000
# A name in the abstract namespace stands for each port. It is free again when this process ends, however it does.
_held: list[socket.socket] = []


def _candidates() -> list[int]:
    first, last = map(int, Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split())
    # On a machine whose kernel hands out all of them there is no better one.
    return [p for p in range(LOWEST, 65_536) if not first <= p <= last] or list(range(LOWEST, 65_536))


def free_port() -> int:
    """A port of 127.0.0.1 on which nobody listens."""
    for port in random.SystemRandom().sample(_candidates(), 100):
        name = socket.socket(socket.AF_UNIX)
        try:
            name.bind(f"\0lipno-conform-port-{port}")
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            name.close()
            continue
        _held.append(name)
        return port
    raise RuntimeError("100 ports were tried, and none is free")
