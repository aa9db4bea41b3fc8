"""Runs the same etcdctl commands against a real etcd and `backstay serve`, and compares the output."""

import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from tests.compat.etcdctl_runner import Program
from tests.compat.etcdctl_script import Outcome, Step, replay
from tests.support.etcd.etcd_process import CHEAP_PASSWORDS, EtcdProcess, Tls, free_ports
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.server.etcd_server import BackstayServer

SERVER = "3.7.3"
RELEASES = ("3.4.23", "3.5.35", "3.6.16", "3.7.3")
Answers = list[tuple[Step, Outcome]]


def compare(tool: Peer, steps: Sequence[Step], place: Path, tls: Tls | None) -> None:
    """Replay `steps` on an empty etcd and an empty embedded server, and fail with a list of the steps whose results
    differ.

    The servers run one after the other on the same ports. The cluster and member IDs are derived from the peer URL, so
    this makes even the response headers identical.
    """
    server = peers.peer(SERVER)
    client_port, peer_port = free_ports(2)
    settings = {"tls": tls, "client_port": client_port, "peer_port": peer_port, "extra_args": [CHEAP_PASSWORDS]}
    with EtcdProcess(server, place / "etcd", **settings) as etcd:
        real = answers(tool, steps, etcd)
    with BackstayServer(server, place / "backstay", **settings) as backstay:
        own = answers(tool, steps, backstay)
    differing = [
        f"{number}. etcdctl {step}\n  etcd:     {theirs}\n  backstay: {ours}"
        for number, ((step, theirs), (_, ours)) in enumerate(zip(real, own, strict=True))
        if theirs != ours
    ]
    assert not differing, f"{len(differing)} of {len(steps)} steps differ:\n" + "\n".join(differing)


def answers(tool: Peer, steps: Sequence[Step], server: EtcdProcess) -> Answers:
    """Run `steps` against `server` with the etcdctl of `tool`, and return the outcome of each."""
    flags = [f"--endpoints={server.endpoint}"]
    if server.tls is not None:
        flags += [
            f"--cacert={server.tls.authority}",
            f"--cert={server.tls.client_certificate}",
            f"--key={server.tls.client_key}",
        ]
    environment = {"ETCDCTL_API": "3"} if tool.release < (3, 6) else {}  # etcdctl 3.6 warns if this variable is set.
    run = Program([str(tool.etcdctl)], flags, environment)
    directory = server.data_dir.with_name(f"{server.data_dir.name}-files")
    directory.mkdir()
    known = {
        "address": server.address,
        "endpoint": server.endpoint,
        "peer": server.peer_url,
        "directory": str(directory),
    }
    return [(step, without_hash(step, outcome)) for step, outcome in replay(steps, run, known)]


def without_hash(step: Step, outcome: Outcome) -> Outcome:
    """Mask the hash in the output of a `hashkv` step, along with the table borders that depend on its width.

    The hash covers random lease IDs, so it differs between servers.
    """
    if "hashkv" not in step.arguments:
        return outcome
    return replace(outcome, stdout=re.sub(r"\b\d{6,}\b|-{4,}", "<hash>", outcome.stdout))
