"""Stops a cluster on this machine: ends its processes, and with `purge` also removes its files.

It removes only files that `cluster up` has created. A data directory that existed before the cluster stays, and unknown files stay
too.
"""

import os
import shutil
import signal
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.cluster.local.cluster_json import FILE_NAME, LocalCluster, Origin
from backstay.cluster.local.processes import ProcessIdentity, find_member, has_ended, send
from backstay.cluster.local.up import exclusive
from backstay.durable import translated
from backstay.durable.temporary import find_leftovers
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.wait import wait_until
from backstay.telemetry import Progress

STOP_SECONDS = 30.0
KILL_SECONDS = 10.0
POLL_SECONDS = 0.02


@dataclass(frozen=True, slots=True)
class StoppedMember:
    """A member whose process has ended, or would end. `was_killed`: the process did not end after SIGTERM."""

    name: str
    pid: int
    was_killed: bool = False


@dataclass(frozen=True, slots=True)
class DownPlan:
    """The processes that will end and the files that will be removed; `kept` are the files that stay."""

    cluster: LocalCluster
    processes: tuple[tuple[str, ProcessIdentity], ...]
    removes: tuple[Path, ...]
    kept: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class DownReport:
    """The processes that were ended and the files that were removed."""

    name: str
    directory: str
    stopped: tuple[StoppedMember, ...]
    removed: tuple[str, ...]
    kept: tuple[str, ...]


def plan_down(cluster: LocalCluster, *, purge: bool) -> DownPlan:
    """The plan for stopping the cluster."""
    running = [(member.name, find_member(cluster, member)) for member in cluster.members]
    processes = tuple((name, identity) for name, identity in running if identity is not None)
    if not purge:
        return DownPlan(cluster, processes, (), ())
    made = [cluster.data, cluster.pki]
    for member in cluster.members:
        made += [cluster.log(member), cluster.process_file(member), cluster.emptied_file(member)]
    made += find_leftovers(cluster.directory)
    made.append(cluster.directory / FILE_NAME)  # last, so that an interrupted purge can be repeated
    known = {path.name for path in made}
    with translated(cluster.directory):
        kept = [path for path in sorted(cluster.directory.iterdir()) if path.name not in known]
    if cluster.origin is Origin.DIRECTORY and cluster.source is not None:
        kept.append(cluster.source)
    removes = tuple(path for path in made if os.path.lexists(path))
    return DownPlan(cluster, processes, removes, tuple(kept))


def take_down(plan: DownPlan, clock: Clock, progress: Progress) -> DownReport:
    """Carry out `plan`. Raises `ClusterBusy`, `HostRefused`, and `ClusterNotReady` if a process does not end."""
    cluster = plan.cluster
    with exclusive(cluster):
        # End one member after the other, so that a leader can hand over to a running member. If all members ended at once, the
        # leader would wait for seconds.
        stopped = [_stop(name, identity, clock, progress) for name, identity in plan.processes]
        for path in plan.removes:
            with translated(path):
                if file_status.is_dir(path) and not file_status.is_symlink(path):
                    shutil.rmtree(path)
                else:
                    path.unlink()
        removed = [str(path) for path in plan.removes]
        with translated(cluster.directory):
            if plan.removes and not any(cluster.directory.iterdir()):
                cluster.directory.rmdir()
                removed.append(str(cluster.directory))
    return DownReport(
        cluster.name, str(cluster.directory), tuple(stopped), tuple(removed), tuple(str(path) for path in plan.kept)
    )


def _stop(name: str, identity: ProcessIdentity, clock: Clock, progress: Progress) -> StoppedMember:
    progress.begin(f"ending {name}", None)
    send(identity, signal.SIGTERM)
    ended = wait_until(lambda: has_ended(identity), clock, timeout=STOP_SECONDS, interval=POLL_SECONDS)
    if not ended:
        send(identity, signal.SIGKILL)
        await_end(identity, name, clock)
    return StoppedMember(name, identity.pid, was_killed=not ended)


def await_end(identity: ProcessIdentity, name: str, clock: Clock) -> None:
    """Wait until a killed process has ended. Raises `ClusterNotReady`."""
    if not wait_until(lambda: has_ended(identity), clock, timeout=KILL_SECONDS, interval=POLL_SECONDS):
        raise errors.ClusterNotReady(
            f"member {name} (process {identity.pid}) is still running {KILL_SECONDS:.0f} s after SIGKILL",
            next_step="the process is probably blocked on an unresponsive disk: check `dmesg` for disk errors, then "
            "rerun the command",
        )
