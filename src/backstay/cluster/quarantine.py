"""Runs an isolated etcd on a restored data directory to test the restore. Used by `drill` and `recover`.

This etcd listens only on Unix sockets that are private to the current user, because any process on the host, including
host-network pods, could read all Secrets through a TCP port. It exits when the `with` block ends or when this process
is killed. It modifies the directory without syncing, so the caller must discard the directory afterwards. A member of a
larger cluster cannot be tested this way, because it would not have quorum.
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
"""How long to wait for etcd's exit status, because a client notices that etcd has exited before the parent process does."""
_REFUSAL = re.compile(r"""^.*(?:"level":"(?:fatal|panic)"|panic:| C \| ).*""", re.MULTILINE)
"""Matches the fatal log line that etcd writes before exiting. Parts of etcd 3.4 use `C` for critical."""
_LACK_OF_MEMORY = re.compile(r"out of memory|cannot allocate memory|failed to reserve [\w ]*memory", re.IGNORECASE)
_HOST_PROBLEM = re.compile(
    "no space left|disk quota exceeded|file too large|too many open files|input/output error|read-only file system|"
    "permission denied|operation not (permitted|supported)|resource temporarily unavailable|no such device|"
    "address already in use|bind: |listen unix",
    re.IGNORECASE,
)
_CLIENTS, _PEERS = "client:0", "peer:0"
"""The names of the Unix sockets. etcd requires them to include a port, and treats the URL's host as a path relative to
its working directory.
"""
_LONGEST_DIRECTORY = 90
"""The maximum length of the socket directory's path, because the kernel limits socket paths to 107 bytes."""


@dataclass(frozen=True, slots=True)
class QuarantinedEtcd:
    """A running, isolated etcd. `seconds_to_ready` is the time from its start to its first response to a linearizable read."""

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
    """Start an isolated etcd on `data_dir` and yield it once it responds.

    Raise `EtcdDoesNotStart` if etcd rejects the data, `MemoryExhausted` if it runs out of memory, and `DrillAborted` if
    it times out or exits for another reason.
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
    """Return the error to raise for an etcd that exited with `status`.

    The error blames the data only if etcd itself rejected it. Reporting bad data stops old backups from being deleted
    and directs users to another backup, so a resource shortage on this host must never be reported that way.
    """
    last_words = log_tail(log_path)
    if status in (KILLED, -signal.SIGKILL):  # backstay asks the kernel's OOM killer to target this etcd first.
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
        "--heartbeat-interval=10",  # Use short Raft timeouts, because even a single member waits for an election.
        "--election-timeout=100",
    ]
    with log_path.open("wb") as log:
        return subprocess.Popen(
            arguments,
            cwd=sockets,
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=subprocess.STDOUT,
            # Disable fsync because the data is discarded. Use an environment variable because older releases reject the
            # flag.
            env={**etcd_environment(), "ETCD_UNSAFE_NO_FSYNC": "true"},
            start_new_session=True,
        )


def _wait(process: subprocess.Popen[bytes], options: ConnectionOptions, clock: Clock, timeout: float) -> bool:
    """Wait for etcd to serve a linearizable read or to reject it because authentication is required. Return whether it
    did so within `timeout`.
    """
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
    process.stdin.close()  # Closing stdin stops the server; see `linked_command`.
    process.wait()
