"""Runs a real etcd on a restored directory, to test the restore. Only this user can connect to this etcd.

drill and recover use this module. The etcd listens on Unix sockets and not on a port, because every process of the host, including
pods in the host's network, could read all Secrets through a port. The etcd ends with the `with` block, and also if this process is
killed. It changes the directory and does not sync it, so the caller must throw the directory away afterwards.
A member of a larger cluster cannot be tested in this way, because one member alone has no quorum.
"""

import contextlib
import re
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
from backstay.runtime import file_status
from backstay.runtime.child_cleanup import KILLED
from backstay.runtime.child_processes import linked_command
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

READY_SECONDS = 60.0
POLL_SECONDS = 0.05
MORE_MEMORY = "allocate more memory to this host, unit or pod, or run the restore tests on another machine"
_ENDING_SECONDS = 1.0
"""A client notices the end of etcd before its parent does."""
_REFUSAL = re.compile(r"""^.*(?:"level":"(?:fatal|panic)"|panic:| C \| ).*""", re.MULTILINE)
"""The line with which etcd gives up. Parts of 3.4 write `C` for critical."""
_LACK_OF_MEMORY = re.compile(r"out of memory|cannot allocate memory|failed to reserve [\w ]*memory", re.IGNORECASE)
_HOST_PROBLEM = re.compile(
    "no space left|disk quota exceeded|file too large|too many open files|input/output error|read-only file system|"
    "permission denied|operation not (permitted|supported)|resource temporarily unavailable|no such device|"
    "address already in use|bind: |listen unix",
    re.IGNORECASE,
)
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

    Raises `EtcdDoesNotStart` if etcd refuses the data, `MemoryExhausted` if it lacks memory, and `DrillAborted` if it is too
    slow, or ends for another reason.
    """
    begun = clock.monotonic()
    timeout = seconds_to_start(data_dir, READY_SECONDS)
    with scratch_directory(_parent_of_sockets()) as sockets:
        process = _launch(program, data_dir, log_path, name, sockets)
        try:
            options = ConnectionOptions.of([f"unix://{sockets / _CLIENTS}"])
            if not _wait(process, options, clock, timeout):
                raise errors.DeadlineExceeded(f"no response within {timeout:.0f} seconds")
            yield QuarantinedEtcd(options, program.version, clock.monotonic() - begun)
        except BackstayError as problem:
            if (status := _exit_status(process)) is not None:
                raise _error_of_exit(status, log_path, f"etcd {program.version}", data_dir) from problem
            if isinstance(problem, errors.DeadlineExceeded):
                what = "the temporary etcd for the restore test timed out"
                raise errors.DrillAborted(what, why=problem.why or problem.what) from problem
            raise
        finally:
            _stop(process)


def _error_of_exit(status: int, log_path: Path, etcd: str, data_dir: Path) -> BackstayError:
    """The error for an `etcd` that has ended with `status`. Only its own refusal says anything about the data.

    A refusal ends the retention and sends people to another backup, so a lack of anything on this host must never count as one.
    """
    last_words = log_tail(log_path)
    if status in (KILLED, -signal.SIGKILL):  # we have asked the kernel to take this etcd first
        what = "the temporary etcd for the restore test was killed, probably because it ran out of memory"
        return errors.MemoryExhausted(what, next_step=MORE_MEMORY)
    log = log_path.read_text("utf-8", "replace") if file_status.exists(log_path) else ""
    if found := _LACK_OF_MEMORY.search(log):
        what = "the temporary etcd for the restore test ran out of memory"
        return errors.MemoryExhausted(what, why=found[0], next_step=MORE_MEMORY)
    refusals = _REFUSAL.findall(log)
    if refusals and not any(map(_HOST_PROBLEM.search, refusals)):
        what = f"{etcd} failed to start with the data in `{data_dir}`"
        return errors.EtcdDoesNotStart(what, where=str(log_path), why=last_words)
    return errors.DrillAborted(f"{etcd} exited before the restore test was complete", why=last_words)


def _exit_status(process: subprocess.Popen[bytes]) -> int | None:
    with contextlib.suppress(subprocess.TimeoutExpired):
        return process.wait(_ENDING_SECONDS)
    return None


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
                if isinstance(problem, errors.PermissionDenied | errors.AuthenticationFailed):
                    return True
                continue
            return True
    return False


def _stop(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None
    process.stdin.close()  # this ends the server: see `linked_command`
    process.wait()
