"""A simulated multi-node control plane with a temporary root per host, for testing `recover` across hosts.

Example:

    with Hosts(tmp_path, peer, 3) as hosts:            # three kubeadm hosts that form one etcd cluster
        hosts.wait_ready()
        hosts.power_cut()                              # kill all processes and keep them down
        recover(hosts["cp1"], "--from", backup, ...)   # run the command as an operator would on that host
"""

import atexit
import contextlib
import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from io import StringIO
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import trustme

from backstay.cli.app import run
from backstay.cluster.hash_check import HashPromise, agreed
from backstay.cluster.membership import Membership
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.recover.journal import DIRECTORY
from backstay.runtime.clock import SystemClock
from tests.support.etcd.etcd_process import port_mark
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane, Ports

START_SECONDS = 300.0
"""The timeout for a process to reach its first step. On a busy machine, imports alone can take a minute."""


def lasting_ports(count: int) -> list[int]:
    """Reserve `count` free ports that stay available while their simulated host is down.

    The ports are below the kernel's ephemeral range, so outgoing connections do not use them. Each is also reserved by
    binding an abstract socket, so that other tests and test processes skip it.
    """
    found: list[int] = []
    while len(found) < count:
        port = random.SystemRandom().randrange(15_000, 32_000)
        mark = socket.socket(socket.AF_UNIX)
        atexit.register(mark.close)
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe, contextlib.suppress(OSError):
            mark.bind(port_mark(port))
            probe.bind(("127.0.0.1", port))
            found.append(port)
    return found


class Hosts:
    """The simulated hosts cp1, cp2, ... of one cluster, on the loopback interface and by default with separate ports."""

    def __init__(
        self,
        place: Path,
        peer: Peer,
        count: int = 3,
        *,
        api_server: Path | None = None,
        are_apart: bool = False,
        grows: bool = False,
    ) -> None:
        """Create `count` hosts.

        If `are_apart` is true, the hosts have different addresses and the same ports, as in a real cluster.

        If `grows` is true, the hosts join one at a time, as with kubeadm. Each manifest lists only its own host and the
        hosts that joined earlier. Each host also has a separate address, for which the other hosts' certificates are
        not valid.
        """
        authority, shared = trustme.CA(), Ports(*lasting_ports(4)) if are_apart else None
        self.planes = {
            f"cp{number}": ControlPlane(
                place / f"cp{number}",
                peer,
                name=f"cp{number}",
                authority=authority,
                api_server=api_server,
                ports=shared or Ports(*lasting_ports(4)),
                address=f"127.0.1.{number}" if grows else f"127.0.0.{number}" if are_apart else "127.0.0.1",
                starts=not grows,
            )
            for number in range(1, count + 1)
        }
        everybody = [f"{name}={plane.peer_url}" for name, plane in self.planes.items()]
        for number, plane in enumerate(self.planes.values(), start=1):
            joins = ["--initial-cluster-state=existing"] if grows and number > 1 else []
            listed = everybody[:number] if grows else everybody
            plane.write_manifest("etcd", plane.etcd_command(*joins, initial_cluster=",".join(listed)))
        self._grows = grows
        self._opened = ExitStack()

    def __enter__(self) -> Self:
        with ExitStack() as opened:
            for plane in self.planes.values():
                opened.enter_context(plane)
            if self._grows:
                self._grow()
            self._opened = opened.pop_all()
        return self

    def _grow(self) -> None:
        first, *others = self
        first.kubelet.go_on()
        first.wait_ready()
        with first.client() as client:
            membership = Membership(client=client, clock=SystemClock(), where=first.name)
            for plane in others:
                membership.add_learner((plane.peer_url,), plane.name)
                plane.kubelet.go_on()
                membership.promote((plane.peer_url,), plane.name)

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._opened.close()

    def __getitem__(self, name: str) -> ControlPlane:
        return self.planes[name]

    def __iter__(self) -> Iterator[ControlPlane]:
        return iter(self.planes.values())

    def wait_ready(self) -> None:
        """Wait until every API server reports that it is ready."""
        for plane in self:
            plane.wait_ready()

    def power_cut(self) -> None:
        """Kill all pods on all hosts at once, and pause the kubelets until `power_on` is called."""
        for plane in self:
            plane.kubelet.pause()
        running = [process for plane in self if (process := plane.kubelet.process("etcd")) is not None]
        # Kill the members together, because a survivor could acknowledge writes that the others never receive.
        for process in running:
            process.kill()
        for plane in self:
            plane.kubelet.kill_all()

    def power_on(self, *names: str) -> None:
        """Resume the kubelets on the given hosts, or on all hosts by default."""
        for name in names or self.planes:
            self[name].kubelet.go_on()

    def seal(self) -> None:
        """Rewrite every etcd manifest to the form that `recover` produces, which prevents members with empty disks from
        bootstrapping a new cluster. All pods must be stopped first.
        """
        for plane in self:
            manifest = plane.manifests / "etcd.yaml"
            manifest.write_text(guarded_manifest(manifest.read_text(), plane.name, [plane.peer_url]))

    def wipe(self, *names: str) -> None:
        """Delete the data directories of the given hosts, or of all hosts by default. The hosts must be stopped."""
        for name in names or self.planes:
            shutil.rmtree(self[name].data)

    def same_everywhere(self) -> HashPromise:
        """Assert that all members report the same HashKV, and return it."""
        with ExitStack() as opened:
            clients = {plane.name: opened.enter_context(plane.client()) for plane in self}
            answer = agreed(clients, SystemClock(), "the hosts")
        assert answer is not None
        return answer

    def voters(self) -> list[str]:
        """Return the sorted member names as reported by the first host, with " (learner)" appended for learners."""
        with next(iter(self)).client() as client:
            members = client.cluster.members().members
        return sorted(f"{each.name}{' (learner)' if each.is_learner else ''}" for each in members)

    def join_all(self, report: dict[str, Any], *names: str) -> float:
        """Join the given hosts to the cluster by running the `next_command` from `report` on each. Return the number of
        seconds it took for all members to become voters with identical data.
        """
        begun = time.monotonic()
        for name in names:
            self.power_on(name)
            recover(self[name], *joining(report))
        self.wait_ready()
        assert self.voters() == sorted(self.planes)
        self.same_everywhere()
        return time.monotonic() - begun

    def leader(self) -> str:
        """Return the name of the host that runs the leader."""
        for plane in self:
            with plane.client() as client:
                if client.maintenance.status().is_leader:
                    return plane.name
        raise AssertionError("nobody leads")


def accepts(client: Client, key: bytes) -> bool:
    """Check whether etcd acknowledges a write to `key`."""
    try:
        client.kv.put(key, b"1")
    except BackstayError:
        return False
    return True


def removals(plane: ControlPlane) -> int:
    """Count how often etcd's log on this host reports that the member was permanently removed from the cluster."""
    return (plane.root / "etcd.log").read_text(errors="replace").count("the member has been permanently removed")


def command(plane: ControlPlane, *words: str | Path, etcd: Path | None = None) -> tuple[int, str, str]:
    """Run `backstay WORDS` against the host `plane` and return the exit status, stdout and stderr."""
    environment = {"BACKSTAY_HOST_ROOT": str(plane.root), "PATH": str(etcd.parent) if etcd is not None else ""}
    out, err = StringIO(), StringIO()
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        status = run([str(word) for word in words], environment)
    return status, out.getvalue(), err.getvalue()


def recover(plane: ControlPlane, *words: str | Path, etcd: Path | None = None) -> dict[str, Any]:
    """Run `backstay recover WORDS`, assert that it succeeds and return its JSON report."""
    status, out, err = command(plane, "recover", *words, "--yes", "--quiet", "-o", "json", etcd=etcd)
    assert status == 0, err
    report: dict[str, Any] = json.loads(out)
    return report


def killed(plane: ControlPlane, *words: str | Path, after: str, seconds: float = 0.0) -> None:
    """Run `backstay recover WORDS` in a subprocess, and kill it `seconds` after its journal first matches the regular
    expression `after`.
    """
    line = [sys.executable, "-m", "backstay", "recover", *map(str, words), "--yes", "--quiet"]
    environment, place = {**os.environ, "BACKSTAY_HOST_ROOT": str(plane.root)}, plane.path(DIRECTORY)
    earlier = set(place.glob("*/journal.jsonl"))
    with subprocess.Popen(line, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        deadline = time.monotonic() + START_SECONDS
        while not any(re.search(after, each.read_text()) for each in set(place.glob("*/journal.jsonl")) - earlier):
            if process.poll() is not None or time.monotonic() > deadline:
                process.kill()
                assert process.stderr is not None
                raise AssertionError(f"it does not come to {after}: {process.stderr.read().decode()}")
            time.sleep(0.002)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(seconds)
        process.kill()


def refused(plane: ControlPlane, *words: str | Path) -> str:
    """Run `backstay recover WORDS`, assert that it fails and return its error output as one line."""
    status, out, err = command(plane, "recover", *words, "--yes", "--quiet")
    assert status != 0, out
    return " ".join(err.split())


def joining(report: dict[str, Any]) -> list[str]:
    """Return the arguments that follow `recover` in the report's command for the next host."""
    words: list[str] = report["next_command"].split()
    return words[words.index("recover") + 1 :]


def quickly(plane: ControlPlane) -> Client:
    """Return an etcd client with a short timeout."""
    with plane.client() as usual:
        options: ConnectionOptions = usual.options
    return Client(replace(options, dial_timeout_seconds=0.5, command_timeout_seconds=0.5))


def path_of(peer: Peer) -> str:
    """Return PATH with the directory of `peer` prepended, for commands that search for an etcd binary."""
    return f"{peer.etcd.parent}{os.pathsep}{os.environ['PATH']}"
