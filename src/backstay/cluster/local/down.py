"""Stops a local cluster's processes and, with `purge`, removes its files.

Only the cluster's own files and directories are removed. A data directory that existed before the cluster is kept, and
so are unknown files next to `cluster.json`.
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
    """A member whose process was stopped, or would be in a dry run. `was_killed` is True if the process did not exit
    after SIGTERM.
    """

    name: str
    pid: int
    was_killed: bool = False


@dataclass(frozen=True, slots=True)
class DownPlan:
    """The processes to stop, the files to remove and the files to keep when shutting down a local cluster."""

    cluster: LocalCluster
    processes: tuple[tuple[str, ProcessIdentity], ...]
    removes: tuple[Path, ...]
    kept: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class DownReport:
    """The processes that were stopped and the files that were removed when shutting down a local cluster."""

    name: str
    directory: str
    stopped: tuple[StoppedMember, ...]
    removed: tuple[str, ...]
    kept: tuple[str, ...]


def plan_down(cluster: LocalCluster, *, purge: bool) -> DownPlan:
    """Plan the shutdown of a local cluster, including the removal of its files if `purge` is set."""
    running = [(member.name, find_member(cluster, member)) for member in cluster.members]
    processes = tuple((name, identity) for name, identity in running if identity is not None)
    if not purge:
        return DownPlan(cluster, processes, (), ())
    made = [cluster.data, cluster.pki]
    for member in cluster.members:
        made += [cluster.log(member), cluster.process_file(member), cluster.emptied_file(member)]
    made += find_leftovers(cluster.directory)
    made.append(cluster.directory / FILE_NAME)  # Remove cluster.json last so that an interrupted purge can be rerun.
    known = {path.name for path in made}
    with translated(cluster.directory):
        kept = [path for path in sorted(cluster.directory.iterdir()) if path.name not in known]
    if cluster.origin is Origin.DIRECTORY and cluster.source is not None:
        kept.append(cluster.source)
    removes = tuple(path for path in made if os.path.lexists(path))
    return DownPlan(cluster, processes, removes, tuple(kept))


def take_down(plan: DownPlan, clock: Clock, progress: Progress) -> DownReport:
    """Stop the processes and remove the files in `plan`. Raise `ClusterNotReady` if a process does not exit;
    `ClusterBusy` and `HostRefused` may also be raised.
    """
    cluster = plan.cluster
    with exclusive(cluster):
        # Stop the members one at a time so that the leader can transfer leadership to a running member. If they all
        # stopped at once, the leader would wait for several seconds before exiting.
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
    """Wait for a killed process to exit. Raise `ClusterNotReady` if it is still running after `KILL_SECONDS`."""
    if not wait_until(lambda: has_ended(identity), clock, timeout=KILL_SECONDS, interval=POLL_SECONDS):
        raise errors.ClusterNotReady(
            f"member {name} (process {identity.pid}) is still running {KILL_SECONDS:.0f} s after SIGKILL",
            next_step="the process is probably blocked on an unresponsive disk: check `dmesg` for disk errors, then "
            "rerun the command",
        )
