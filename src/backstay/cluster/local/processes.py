"""Starts, identifies and stops the member processes of a local cluster, which normally outlive the backstay command.

A process is identified by its PID, start time and boot ID, so a reused PID is never signalled. A pidfd ensures that the
signal reaches the process that was checked. The identity is stored in a file such as `DIR/1.process.json`:

    {"pid": 4711, "start_ticks": 8123456, "boot": "2f6e..."}

If a command is interrupted before it writes this file, the process is found by its binary and its --data-dir, which
only one etcd can use at a time.
"""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.cluster.etcd_binary import etcd_environment, log_tail
from backstay.cluster.local.cluster_json import LocalCluster, LocalMember
from backstay.durable import Disk, translated, write_durable
from backstay.host import LocalHost, procfs
from backstay.runtime.child_processes import linked_command, open_process, send_signal
from backstay.runtime.clock import boot_id

PROC = Path("/proc")


@dataclass(frozen=True, slots=True)
class ProcessIdentity:
    """The unique identity of a process, which remains unambiguous even if its PID is reused."""

    pid: int
    start_ticks: int
    boot: str


def identify(pid: int) -> ProcessIdentity | None:
    """Return the identity of the process that currently has this PID, or None if there is no such process or it is a zombie."""
    start = procfs.start_ticks(PROC, pid) if procfs.is_running(PROC, pid) else None
    return ProcessIdentity(pid, start, boot_id()) if start is not None else None


def start_member(
    cluster: LocalCluster,
    member: LocalMember,
    arguments: Sequence[str],
    disk: Disk,
    *,
    held: list[subprocess.Popen[bytes]] | None = None,
) -> ProcessIdentity:
    """Start `member` in a new session and record which process runs it. Raise `EtcdDoesNotStart` if it fails to start.

    The process normally outlives backstay. If a list is passed as `held`, the process is added to that list and exits
    when backstay does.
    """
    command = [str(cluster.program.path), *arguments]
    with translated(cluster.log(member)):
        log = os.open(cluster.log(member), os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
    try:
        process = subprocess.Popen(
            command if held is None else linked_command(*command),
            stdin=subprocess.DEVNULL if held is None else subprocess.PIPE,
            stdout=log,
            stderr=log,
            cwd="/",
            env=etcd_environment(),
            start_new_session=True,
        )
    except OSError as problem:
        raise errors.EtcdDoesNotStart(
            f"cannot start `{cluster.program.path}`", where=str(cluster.program.path), why=str(problem)
        ) from problem
    finally:
        os.close(log)
    if held is not None:
        held.append(process)
    else:
        process.returncode = 0  # Prevent Python from warning that the subprocess is still running.
    identity = identify(process.pid)
    if identity is None:
        reap(process.pid)
        raise errors.EtcdDoesNotStart(
            f"member {member.name} exited immediately after starting",
            where=str(cluster.log(member)),
            why=log_tail(cluster.log(member)),
        )
    _forget(cluster, member)
    fields = {"pid": identity.pid, "start_ticks": identity.start_ticks, "boot": identity.boot}
    write_durable(disk, cluster.process_file(member), json.dumps(fields).encode() + b"\n")
    return identity


def find_member(cluster: LocalCluster, member: LocalMember) -> ProcessIdentity | None:
    """Return the process identity of `member`, or None if it is not running."""
    noted = _noted(cluster.process_file(member))
    if noted is not None and identify(noted.pid) == noted:
        return noted
    for process in LocalHost().processes():
        is_ours = process.arguments[0] == str(cluster.program.path) and process.flag("name") == member.name
        if is_ours and process.flag("data-dir") == str(member.data_directory):
            return identify(process.pid)
    return None


def send(identity: ProcessIdentity, number: signal.Signals) -> bool:
    """Send a signal to the identified process, or return False if it has already exited. Raise `HostRefused` if
    permission is denied.
    """
    try:
        descriptor = open_process(identity.pid)
    except ProcessLookupError:
        return False
    try:
        if identify(identity.pid) != identity:
            return False
        send_signal(descriptor, number)
    except ProcessLookupError:
        return False
    except PermissionError as problem:
        raise errors.HostRefused(
            f"cannot send a signal to process {identity.pid}", why=problem.strerror or str(problem)
        ) from problem
    finally:
        os.close(descriptor)
    return True


def has_ended(identity: ProcessIdentity) -> bool:
    """Check whether the process has exited."""
    reap(identity.pid)
    return identify(identity.pid) != identity


def reap(pid: int) -> None:
    """Reap the process `pid` if it is a child of this process and has exited."""
    with contextlib.suppress(ChildProcessError):
        os.waitpid(pid, os.WNOHANG)


def _noted(path: Path) -> ProcessIdentity | None:
    try:
        fields = json.loads(path.read_bytes()[:4096])
        return ProcessIdentity(int(fields["pid"]), int(fields["start_ticks"]), str(fields["boot"]))
    except OSError, ValueError, KeyError, TypeError:
        return None  # The member was never started, or the file is incomplete after a power failure.


def _forget(cluster: LocalCluster, member: LocalMember) -> None:
    with translated(cluster.process_file(member)), contextlib.suppress(FileNotFoundError):
        cluster.process_file(member).unlink()
