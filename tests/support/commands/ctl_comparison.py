"""Runs the same script with etcdctl and `backstay ctl` and compares the results."""

import contextlib
import io
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from backstay.cli.app import run as run_backstay
from tests.compat.etcdctl_runner import Program
from tests.compat.etcdctl_script import Outcome, Run, Step, replay
from tests.support.etcd.etcd_process import CHEAP_PASSWORDS, EtcdProcess, Tls
from tests.support.harness import peers

VERSION = "3.7.3"
OURS = (sys.executable, "-m", "backstay", "ctl")
SAME_IDS = (
    "--initial-advertise-peer-urls=http://127.0.0.1:2380",
    "--initial-cluster=default=http://127.0.0.1:2380",
)


@dataclass(frozen=True)
class InProcess:
    """Runs `backstay ctl` in the test process if the step allows it, and in a subprocess otherwise."""

    flags: Sequence[str]
    environment: Mapping[str, str] = field(default_factory=dict)

    def __call__(self, step: Step) -> Outcome:
        starts_program = step.arguments[0] in ("lock", "watch") and len(step.arguments) > 3
        if step.until or starts_program:
            return Program(OURS, self.flags, self.environment)(step)
        user = (f"--user={step.user}",) if step.user else ()
        with streams(step.input) as (stdout, stderr):
            environment = {**self.environment, **dict(step.environment)}
            status = run_backstay(["ctl", *self.flags, *user, *step.arguments], environment)
        return Outcome(*(each.getvalue().decode(errors="backslashreplace") for each in (stdout, stderr)), status)


@contextlib.contextmanager
def streams(text: str) -> Iterator[tuple[io.BytesIO, io.BytesIO]]:
    """Redirect the standard streams to memory, using `text` as stdin, and yield the stdout and stderr buffers."""
    stdout, stderr = io.BytesIO(), io.BytesIO()
    before = sys.stdin, sys.stdout, sys.stderr
    sys.stdin = io.TextIOWrapper(io.BytesIO(text.encode()))
    sys.stdout, sys.stderr = io.TextIOWrapper(stdout), io.TextIOWrapper(stderr, errors="backslashreplace")
    try:
        yield stdout, stderr
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        for stream in (sys.stdout, sys.stderr):
            stream.detach()  # type: ignore[union-attr]
        sys.stdin, sys.stdout, sys.stderr = before


def server(place: Path, tls: Tls | None = None, version: str = VERSION) -> EtcdProcess:
    return EtcdProcess(peers.peer(version), place, tls=tls, extra_args=(*SAME_IDS, CHEAP_PASSWORDS))


def outcomes(steps: Sequence[Step], run: Run, etcd: EtcdProcess, directory: Path) -> list[tuple[Step, Outcome]]:
    return list(replay(steps, run, {"address": etcd.address, "directory": str(directory)}))


def differences(theirs: list[tuple[Step, Outcome]], ours: list[tuple[Step, Outcome]]) -> list[str]:
    """Describe each step whose outcome differs between the tools. `backstay ctl` in stderr is normalised to `etcdctl`
    before comparing.
    """
    found = []
    for (step, wanted), (_, got) in zip(theirs, ours, strict=True):
        got = replace(got, stderr=got.stderr.replace("backstay ctl", "etcdctl"))
        if wanted != got:
            found.append(f"{step} < {step.input!r}\n  etcdctl  {wanted}\n  backstay {got}")
    return found


def both_tools(steps: Sequence[Step], place: Path, version: str) -> None:
    """Replay the steps with etcdctl 3.7.3 and with `backstay ctl`, each against a fresh etcd of the given version, and
    assert that the results match.
    """
    with server(place / "theirs", version=version) as etcd:
        flags = (f"--endpoints={etcd.address}",)
        theirs = outcomes(steps, Program([str(peers.peer(VERSION).etcdctl)], flags), etcd, etcd.data_dir)
    with server(place / "ours", version=version) as etcd:
        ours = outcomes(steps, InProcess((f"--endpoints={etcd.address}",)), etcd, etcd.data_dir)
    found = differences(theirs, ours)
    assert not found, "\n".join(found)
