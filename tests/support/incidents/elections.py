"""A randomised test in which several administrators try to recover a three-member etcd cluster during network
partitions.

    unshare -n python -m tests.support.incidents.elections VERSION SEED RUNS PLACE

The script prints outcome counts as JSON, or exits with an `AssertionError`.

Each run starts from the same three members and acknowledged writes, partitioned so that there is no quorum. Recovery
commands then run in random order and may be killed after any journal entry. Finally the network is restored and one
administrator completes the recovery. Exactly one cluster must then accept writes, and it must contain all earlier
writes.

Each host is a network namespace. Commands are forked from a single-threaded fork server that has preloaded backstay.
"""

import contextlib
import ctypes
import json
import multiprocessing
import os
import random
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import trustme

from backstay.cli.app import run
from backstay.cluster import start_timeouts
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.recover.bootstrap import old_cluster
from backstay.recover.journal import RecoveryJournal
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane, Ports

NAMES = ("cp1", "cp2", "cp3")
NETWORK = (
    "unshare",
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
    *(() if os.geteuid() == 0 else ("--map-root-user",)),
)
"""A command prefix that creates private network and PID namespaces. Other processes are hidden because `recover`
repeatedly scans the process list.
"""
PAIRS = (("cp1", "cp2"), ("cp1", "cp3"), ("cp2", "cp3"))
KEYS = 60
DEAD = 77
"""The exit status of a command that the test killed."""
IMPATIENT_SECONDS = 1.0
"""The timeout for unreachable hosts. It can be short because the simulated network has low latency."""
ROUNDS = 12
"""The maximum number of rounds that an administrator who follows the messages needs to complete the recovery."""
_SERVING_SECONDS = 20.0
_CLONE_NEWNET = 0x40000000


def typed(process: int, root: str, words: list[str], lines: int, said: str) -> None:
    """Run `backstay recover` in the network namespace of `process`. Unless `lines` is 0, simulate a crash by exiting
    abruptly after that many entries have been written to the recovery journal.
    """
    with open(f"/proc/{process}/ns/net") as network:
        assert ctypes.CDLL(None, use_errno=True).setns(network.fileno(), _CLONE_NEWNET) == 0
    file = os.open(said, os.O_CREAT | os.O_WRONLY | os.O_TRUNC, 0o600)
    os.dup2(file, 1)
    os.dup2(file, 2)
    start_timeouts.LASTING_SECONDS = old_cluster.ASK_SECONDS = IMPATIENT_SECONDS
    written, add = 0, RecoveryJournal.add

    def add_and_die(self: RecoveryJournal, kind: str, **fields: Any) -> None:
        nonlocal written
        add(self, kind, **fields)
        written += 1
        if written == lines:
            os._exit(DEAD)

    RecoveryJournal.add = add_and_die  # type: ignore[method-assign]
    status = run(["recover", *words, "--quiet", "-o", "json"], {"BACKSTAY_HOST_ROOT": root, "PATH": ""})
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status)


def ip(*words: str, process: int = 0) -> None:
    within = ["nsenter", f"--net=/proc/{process}/ns/net"] if process else []
    subprocess.run([*within, "ip", *words], check=True, capture_output=True)


class Network:
    """A test network made of a bridge in this process's network namespace and one namespace per host."""

    def __init__(self) -> None:
        ip("link", "set", "lo", "up")
        ip("link", "add", "bridge", "type", "bridge")
        ip("addr", "add", "10.77.0.254/24", "dev", "bridge")
        ip("link", "set", "bridge", "up")
        self.holders: dict[str, subprocess.Popen[bytes]] = {}
        self.is_cut: set[tuple[str, str]] = set()
        for number, name in enumerate(NAMES, 1):
            self.holders[name] = holder = subprocess.Popen(["unshare", "-n", "cat"], stdin=subprocess.PIPE)
            own = os.stat("/proc/self/ns/net").st_ino
            while os.stat(f"/proc/{holder.pid}/ns/net").st_ino == own:
                time.sleep(0.01)
            ip("link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", str(holder.pid))
            ip("link", "set", name, "master", "bridge", "up")
            for words in (["link", "set", "lo", "up"], ["addr", "add", f"10.77.0.{number}/24", "dev", "eth0"]):
                ip(*words, process=holder.pid)
            ip("link", "set", "eth0", "up", process=holder.pid)

    def cut(self, pairs: set[tuple[str, str]]) -> None:
        """Block traffic between the given pairs of hosts and unblock all other pairs."""
        for pair in pairs ^ self.is_cut:
            for here, there in (pair, pair[::-1]):
                act = "add" if pair in pairs else "del"
                address = f"10.77.0.{NAMES.index(there) + 1}/32"
                ip("route", act, "blackhole", address, process=self.holders[here].pid)
        self.is_cut = set(pairs)

    def close(self) -> None:
        for holder in self.holders.values():
            assert holder.stdin is not None
            holder.stdin.close()
            holder.wait()


class Elections:
    """The simulated hosts and the saved state from which every run starts."""

    def __init__(self, peer: Peer, place: Path, network: Network, commands: Any) -> None:
        self.network, self.place, self.commands = network, place, commands
        authority = trustme.CA()
        self.planes = {
            name: ControlPlane(
                place / name,
                peer,
                name=name,
                authority=authority,
                ports=Ports(2379, 2380, 6443, 10257),
                address=f"10.77.0.{number}",
                within=("nsenter", f"--net=/proc/{network.holders[name].pid}/ns/net"),
            )
            for number, name in enumerate(NAMES, 1)
        }
        everybody = ",".join(f"{name}={plane.peer_url}" for name, plane in self.planes.items())
        for plane in self.planes.values():
            for manifest in plane.manifests.iterdir():  # The API server is not needed here and takes seconds to start.
                manifest.unlink()
            plane.write_manifest("etcd", plane.etcd_command(initial_cluster=everybody))

    def begin(self) -> None:
        """Write the initial keys, simulate a power failure and save a copy of each host's files."""
        with self.quickly("cp1") as client:
            self.planes["cp1"].wait_for(lambda: accepts(client, "begin"), "the cluster does not start")
            for number in range(KEYS):
                client.kv.put(f"/registry/pods/default/{number:04}".encode(), b"x" * 50)
        self.stop()
        for name, plane in self.planes.items():
            for spare in (plane.data / "member/wal").glob("*.tmp"):
                spare.unlink()  # Avoid copying this preallocated 64 MiB file.
            copy(plane.root, self.place / f"{name}.kept")

    def stop(self) -> None:
        for plane in self.planes.values():
            plane.kubelet.pause()
            plane.kubelet.kill_all()

    def again(self) -> None:
        """Stop all hosts and reset their files to the state after the power failure."""
        self.stop()
        for name, plane in self.planes.items():
            for path in ("etc/kubernetes", "var"):
                shutil.rmtree(plane.root / path, ignore_errors=True)
                copy(self.place / f"{name}.kept" / path, plane.root / path)

    def quickly(self, name: str) -> Client:
        with self.planes[name].client() as usual:
            options = usual.options
        return Client(replace(options, dial_timeout_seconds=0.7, command_timeout_seconds=0.7))

    def type(self, name: str, *words: str, lines: int = 0) -> tuple[int, str]:
        """Run `backstay recover WORDS` on a host and return its exit status and output."""
        said = self.place / f"{name}.said"
        arguments = (self.network.holders[name].pid, str(self.planes[name].root), [*words, "--yes"], lines, str(said))
        process = self.commands.Process(target=typed, args=arguments)
        process.start()
        process.join()
        return process.exitcode, said.read_text()

    def founders(self) -> dict[frozenset[int], str]:
        """Return the clusters that accept a write, as a mapping from their member IDs to one host name."""
        found = {}
        for name in NAMES:
            with self.quickly(name) as client, contextlib.suppress(BackstayError):
                client.kv.put(b"after", name.encode())
                found[frozenset(each.member_id for each in client.cluster.members().members)] = name
        return found


def accepts(client: Client, key: str) -> bool:
    try:
        client.kv.put(key.encode(), b"1")
    except BackstayError:
        return False
    return True


def copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def script(chance: random.Random) -> list[list[str]]:
    """Generate a random sequence of recovery commands issued by several administrators.

    A host votes for the host that should bootstrap the new cluster by running `--stand-by --for`. Most votes go to the
    same host, but some are cast too late.
    """
    chosen, rival, _ = chance.sample(NAMES, 3)
    votes = [[name, "--stand-by", "--for", chance.choice((chosen, chosen, chosen, rival))] for name in NAMES]
    founding = [[chosen, "--from"], [rival, "--from"], [chosen, "--resume"], [chance.choice(NAMES), "--rollback"]]
    later = [*chance.sample(votes, 1), *chance.sample(founding, chance.randrange(2, 5))]
    chance.shuffle(votes)
    if chance.random() < 0.2:
        later.append([chance.choice(NAMES), "--stand-by"])
    chance.shuffle(later)
    return [*votes[: chance.randrange(2, 4)], [chosen, "--from"], *later]


def one_run(hosts: Elections, chance: random.Random, counts: Counter[str], told: list[str]) -> None:
    """Run the competing recovery commands, complete the recovery, and assert that exactly one cluster remains and has
    every write.
    """
    hosts.again()
    hosts.network.cut(set(PAIRS))
    for plane in hosts.planes.values():
        plane.kubelet.go_on()
    lines: dict[str, list[str]] = {name: [] for name in NAMES}

    def type_on(name: str, *words: str, killed: int = 0) -> int:
        status, said = hosts.type(name, *words, lines=killed)
        told.append(
            f"{name}$ {' '.join(words)} -> {status}{f' killed after {killed}' if status == DEAD else ''}\n{said[-700:]}"
        )
        counts["killed" if status == DEAD else "done" if status == 0 else "refused"] += 1
        if status == 0 and "survivor" in said:
            lines[name].append(json.loads(said.splitlines()[-1])["survivor"])
        return status

    def others(name: str, *, all_lines: bool = True) -> list[str]:
        said = [line for other in NAMES if other != name for line in lines[other][-1:]]
        return [word for line in said if all_lines or chance.random() < 0.8 for word in ("--seen", line)]

    for name, *words in script(chance):
        killed = chance.choice((0, 0, chance.randrange(1, 18)))
        if words == ["--from"]:
            words.append(str(hosts.planes[name].data))
        seen = others(name, all_lines=False) if words[0] in ("--from", "--stand-by") else []
        type_on(name, *words, *seen, killed=killed)
        hosts.network.cut({pair for pair in PAIRS if chance.random() < 0.8})
    hosts.network.cut(set())
    for name in NAMES:
        type_on(name, "--resume")
    finish(hosts, type_on, others, chance)
    until = time.monotonic() + _SERVING_SECONDS
    while not (found := hosts.founders()) and time.monotonic() < until:
        time.sleep(0.2)
    assert len(found) == 1, f"{len(found)} clusters acknowledge writes: {found}"
    with hosts.quickly(next(iter(found.values()))) as client:
        held = client.kv.range(b"/registry/", range_end=b"/registry0", count_only=True).count
    counts["founded" if len(next(iter(found))) == 1 else "nothing was lost"] += 1
    assert held == KEYS, f"{held} of {KEYS} acknowledged writes are left"


def finish(hosts: Elections, type_on: Any, others: Any, chance: random.Random) -> None:
    """Bootstrap a cluster if none is accepting writes. Each host in turn is tried as the founding member, with the
    other hosts voting for it, until one succeeds.
    """
    for number in range(ROUNDS):
        deadline = time.monotonic() + (4.0 if number == 0 else 1.5)
        while time.monotonic() < deadline:
            if hosts.founders():
                return
        founder = NAMES[number % 3]
        for name in NAMES:
            if name != founder:
                type_on(name, "--stand-by", "--for", founder, *others(name))
        if type_on(founder, "--from", str(hosts.planes[founder].data), *others(founder)) == 0:
            return
        # The previous command may have failed because this recovery had already been started. Its error then suggests
        # `--resume`, so try that.
        if type_on(founder, "--resume") == 0:
            return
    raise AssertionError("no host founds a cluster, and nothing is in the way")


@contextlib.contextmanager
def elections(peer: Peer, place: Path) -> Iterator[Elections]:
    commands = multiprocessing.get_context("forkserver")
    commands.set_forkserver_preload([__name__, "backstay.cli.commands.recover.command"])
    network = Network()
    hosts = Elections(peer, place, network, commands)
    with contextlib.ExitStack() as opened:
        opened.callback(network.close)
        for plane in hosts.planes.values():
            opened.enter_context(plane)
        hosts.begin()
        yield hosts


def elect(place: Path, *, runs: int, seed: int) -> Counter[str]:
    """Run the test `runs` times in a subprocess with a private network, and return the outcome counts."""
    words = [str(word) for word in (peers.newest().version, seed, runs, place)]
    done = subprocess.run(
        [*NETWORK, sys.executable, "-m", __name__, *words], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return Counter(json.loads(done.stdout))


def main(version: str, seed: str, runs: str, place: str) -> None:
    counts = Counter[str]()
    with elections(peers.peer(version), Path(place)) as hosts:
        for number in range(int(seed), int(seed) + int(runs)):
            told: list[str] = []
            try:
                one_run(hosts, random.Random(number), counts, told)
            except AssertionError as problem:
                raise AssertionError(f"seed {number}: {problem}\n" + "\n".join(told)) from problem
            counts["runs"] += 1
            if os.environ.get("TELL"):
                sys.stderr.write("\n".join(told) + "\n")
            sys.stderr.write(f"{number}: {dict(counts)}\n")
    sys.stdout.write(json.dumps(counts) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
