"""Runs a real etcd on a restored directory, to test the restore. Only this user can connect to this etcd.

drill and recover use this module. The etcd listens on Unix sockets and not on a port, because every process of the host, including
pods in the host's network, could read all Secrets through a port. The etcd ends with the `with` block, and also if this process is
killed. It changes the directory and does not sync it, so the caller must throw the directory away afterwards.
A member of a larger cluster cannot be tested in this way, because one member alone has no quorum.
"""

from __future__ import annotations

import contextlib
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.cluster.etcd_binary import EtcdProgram, etcd_environment, log_tail
from backstay.cluster.start_timeouts import seconds_to_start
from backstay.durable import scratch_directory
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.runtime.child_cleanup import KILLED
from backstay.runtime.child_processes import linked_command
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

READY_SECONDS = 60.0
POLL_SECONDS = 0.05
MORE_MEMORY = "give this host, unit or pod more memory, or test the backups on another machine"
_ENDING_SECONDS = 1.0
"""A client notices the end of etcd before its parent does."""
_CLIENTS, _PEERS = "client:0", "peer:0"
"""The names of the sockets. etcd requires a port in them, and treats a URL's host as a path relative to its working directory."""
_LONGEST_DIRECTORY = 90
"""The kernel allows 107 bytes for the path of a socket."""


@dataclass(frozen=True, slots=True)
class QuarantinedEtcd:
    """A running server. `seconds_to_ready` is the time from its start to the first linearizable answer."""

    options: ConnectionOptions
    version: str
    seconds_to_ready: float


@contextlib.contextmanager
def quarantined(
    program: EtcdProgram,
    data_dir: Path,
    log_path: Path,
    clock: Clock,
    *,
    name: str = "default",
) -> Iterator[QuarantinedEtcd]:
    """Start `program` on `data_dir` and wait until it answers.

    Raises `ETCD_DOES_NOT_START`, with the end of etcd's log, if etcd ends or does not answer in time, and
    `MEMORY_EXHAUSTED` if it is killed.
    """
    begun = clock.monotonic()
    timeout = seconds_to_start(data_dir, READY_SECONDS)
    with scratch_directory(_parent_of_sockets()) as sockets:
        process = _launch(program, data_dir, log_path, name, sockets)
        try:
            options = ConnectionOptions.of([f"unix://{sockets / _CLIENTS}"])
            if _wait(process, options, clock, timeout):
                yield QuarantinedEtcd(options, program.version, clock.monotonic() - begun)
                return
        except BackstayError:
            _refuse_killed(process)
            raise
        else:
            _refuse_killed(process)
        finally:
            _stop(process)
    raise errors.ETCD_DOES_NOT_START.error(
        f"etcd {program.version} does not start with the data in `{data_dir}`",
        where=str(log_path),
        why=log_tail(log_path),
    )


def _refuse_killed(process: subprocess.Popen[bytes]) -> None:
    """A kill says nothing about the data. We have asked the kernel to take this etcd first."""
    with contextlib.suppress(subprocess.TimeoutExpired):
        if process.wait(_ENDING_SECONDS) in (KILLED, -signal.SIGKILL):
            raise errors.MEMORY_EXHAUSTED.error(
                "the etcd that tests the restored data was killed, probably for lack of memory", next_step=MORE_MEMORY
            )


def _parent_of_sockets() -> Path:
    usual = Path(tempfile.gettempdir())
    return usual if len(bytes(usual)) + len("/.part-0123456789abcdef") <= _LONGEST_DIRECTORY else Path("/tmp")


def _launch(program: EtcdProgram, data_dir: Path, log_path: Path, name: str, sockets: Path) -> subprocess.Popen[bytes]:
    arguments = [
        *linked_command(str(program.path.absolute())),
        f"--name={name}",
        f"--data-dir={data_dir.absolute()}",
        f"--listen-client-urls=unix://{_CLIENTS}",
        f"--advertise-client-urls=unix://{_CLIENTS}",
        f"--listen-peer-urls=unix://{_PEERS}",
        "--enable-grpc-gateway=false",
        "--logger=zap",
        "--heartbeat-interval=10",  # a single member also waits for its election
        "--election-timeout=100",
    ]
    with log_path.open("wb") as log:
        return subprocess.Popen(
            arguments,
            cwd=sockets,
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=subprocess.STDOUT,
            # The data is thrown away. This is a variable, because early releases refuse the flag.
            env={**etcd_environment(), "ETCD_UNSAFE_NO_FSYNC": "true"},
            start_new_session=True,
        )


def _wait(process: subprocess.Popen[bytes], options: ConnectionOptions, clock: Clock, timeout: float) -> bool:
    """Whether the server answers a linearizable read in time, or refuses the read because the store requires a user."""
    with Client(options, clock=clock) as client:
        for _ in poll(clock, timeout=timeout, interval=POLL_SECONDS):
            if process.poll() is not None:
                break
            try:
                client.kv.range(b"health", keys_only=True, timeout_seconds=2.0)
            except BackstayError as problem:
                if problem.kind in (errors.PERMISSION_DENIED, errors.AUTHENTICATION_FAILED):
                    return True
                continue
            return True
    return False


def _stop(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None
    process.stdin.close()  # this ends the server: see `linked_command`
    process.wait()
