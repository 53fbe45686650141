"""Three hosts with a broker each: network namespaces on one bridge, with nftables for faults.

Invariants: the process that enters has a network and mounts of its own, so no address here is reached from outside, or reaches
anything there; all is gone with that process. Needs root, iproute2 and nftables.
"""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster

NEEDS = "test hosts (root, iproute2, nftables)"
INSIDE = "RING_HOSTS"
OWN = ["unshare", "--net", "--mount"]
IDS = (1, 2, 3)
PEER_PORT = 9192
DISK_BYTES = 400 << 20


def is_possible() -> bool:
    trial = "ip link add switch type bridge && ip link add to1 type veth peer name wire && nft add table inet faults"
    try:
        return subprocess.run([*OWN, "sh", "-c", trial], capture_output=True, timeout=20).returncode == 0
    except OSError:
        return False


def enter() -> None:
    """Starts this program anew in its own network, and returns when called there."""
    if not os.environ.pop(INSIDE, None):
        os.execvpe(OWN[0], [*OWN, sys.executable, *sys.orig_argv[1:]], {**os.environ, INSIDE: "yes"})


def address(n: int) -> str:
    return f"192.0.2.{n}"


def ip(lines: str, *prefix: str) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input=lines, text=True, check=True)


class Host:
    """It lasts as long as a process that reads from a pipe of ours."""

    def __init__(self, n: int) -> None:
        self.holder = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE)
        network = Path(f"/proc/{self.holder.pid}/ns/net")
        wait_for("a host", lambda: network.readlink() != Path("/proc/self/ns/net").readlink())
        self.prefix = ["nsenter", f"--net={network}"]
        ip(f"link add to{n} type veth peer name wire netns {self.holder.pid}\nlink set to{n} master switch up\n")
        ip(f"address add {address(n)}/24 dev wire\nlink set wire up\nlink set lo up\n", *self.prefix)

    def rules(self, text: str) -> None:
        subprocess.run([*self.prefix, "nft", "-f", "-"], input=text, text=True, check=True)

    def drop(self, match: str = "") -> None:
        """The host loses the packets that arrive and match."""
        self.rules(f'table inet faults {{ chain arrive {{ type filter hook input priority 0; iif "wire" {match} drop; }}; }}')


class HostedBroker(Broker):
    def __init__(self, host: Host, n: int, binary: str, folder: Path, settings: list[str]) -> None:
        self.host, self.n, self.peer_port, self.has_name = host, n, PEER_PORT, False
        super().__init__(binary, folder, settings, {"LIPNO_CLUSTER_SECRET": "the secret of three test hosts"})

    def command(self) -> list[str]:
        own = address(self.n)
        self.address = f"{own}:9092"
        more = [f"node.id={self.n}", "http.listeners=127.0.0.1:8181", f"peer.listener={own}:{self.peer_port}"]
        more += [f"advertised.peer.listener=host{self.n}:{self.peer_port}"] if self.has_name else []
        more += [f"cluster.join={address(1)}:{self.peer_port}"] if self.n > 1 else []
        return [*self.host.prefix, *super().command(), *(word for s in more for word in ("--set", s))]

    def ask(self, *words: str) -> tuple[int, Any]:
        """The exit code and the answer of a command on this host, whose HTTP port is on loopback as the manual leaves it."""
        command = [*self.host.prefix, self.binary, *words, "--json", "--http", self.http]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
        return done.returncode, json.loads(done.stdout.splitlines()[-1])

    def lake_command(self, *args: str, code: int = 0) -> Any:
        found, answer = self.ask("lake", *args)
        assert found == code, (args, found, answer)
        return answer


class Hosts(Cluster):
    """Unless the settings say otherwise, the cluster shares a lake in a folder. The third broker has a small disk."""

    def __init__(self, binary: str, folder: Path, settings: list[str]) -> None:
        ip(f"link set lo up\nlink add switch type bridge\naddress add {address(100)}/24 dev switch\nlink set switch up\n")
        self.hosts = {n: Host(n) for n in IDS}
        self.small_disk = folder / "3" / "data"
        self.small_disk.mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", self.small_disk], check=True)
        (folder / "lake").mkdir()
        super().__init__(binary, folder, [f"lake.url={folder / 'lake'}", "lake.shared=true", *settings])

    def add(self, env: dict[str, str] | None = None) -> Broker:
        n = len(self.brokers) + 1
        self.brokers.append(HostedBroker(self.hosts[n], n, self.binary, self.folder / str(n), self.settings))
        return self.brokers[-1]

    def status(self, broker: Broker) -> dict[str, Any]:
        assert isinstance(broker, HostedBroker)
        return {"is_healthy": False, **broker.ask("cluster", "status")[1]}

    def roles(self) -> tuple[int, int, int]:
        """The controller, and the two others."""
        controller = self.status(self.brokers[0])["controller"]
        one, other = (n for n in IDS if n != controller)
        return controller, one, other

    def deafen(self, n: int, *senders: int, match: str = "") -> None:
        """Host n loses what these hosts send."""
        self.hosts[n].drop(f"ip saddr {{ {', '.join(map(address, senders))} }} {match}")

    def name(self, hosts: dict[int, int]) -> None:
        """From now on the name `hostN` leads to host `hosts[N]` on every host, and other names lead nowhere."""
        file = self.folder / "names"
        is_mounted = file.exists()
        file.write_text("127.0.0.1 localhost\n" + "".join(f"{address(to)} host{n}\n" for n, to in hosts.items()))
        if not is_mounted:
            subprocess.run(["mount", "--bind", file, "/etc/hosts"], check=True)

    def heal(self) -> None:
        for host in self.hosts.values():
            host.rules("flush ruleset")

    def take_down(self) -> None:
        """Ends the brokers and their network, so that other hosts can have the same addresses."""
        self.kill()
        ip("".join(f"link delete to{n}\n" for n in IDS) + "link delete switch\n")
        for host in self.hosts.values():
            host.holder.communicate()

    def start_all(self) -> None:
        """At once, because none serves before a majority runs."""
        with ThreadPoolExecutor(len(IDS)) as pool:
            list(pool.map(Broker.start, self.brokers))
