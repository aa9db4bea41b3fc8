"""Handles a member that the operator stops and starts manually. backstay never terminates its process, because it could
not restart it.
"""

from dataclasses import dataclass

from backstay import errors
from backstay.errors.suggest import ROUTINE, Sentence, advice, arguments, suggest
from backstay.errors.unknown import Maybe
from backstay.host import Process
from backstay.host.member.interface import Obstacle
from backstay.host.member.unmanaged import UnmanagedMember
from backstay.runtime.wait import wait_until

_ENDING_SECONDS = 6.0
"""How long to wait for a process that is shutting down. After SIGTERM, the embedded server closes its ports and gives
in-flight requests five seconds to finish.
"""


@dataclass(frozen=True, kw_only=True)
class ManualMember(UnmanagedMember):
    """A manually started member. `stop` only verifies that the operator has stopped it."""

    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        return ()

    def stop(self) -> None:
        wait_until(lambda: not self._may_be_ending(), self.clock, timeout=_ENDING_SECONDS)
        if pids := [process.pid for process in self.processes()]:
            raise errors.DirectoryInUse(
                "etcd is still running, so its data was not replaced",
                where=self.data_directories[-1],
                why="etcd was started manually, and backstay only stops processes that it can restart",
                next_step=stop_advice(pids, has_lost_files=self.removed_file() is not None),
            )

    def _may_be_ending(self) -> bool:
        pids = {process.pid for process in self.processes()}
        return bool(pids) and pids.isdisjoint(listener.pid for listener in self.host.listeners())

    def _supervises(self, process: Process) -> Maybe[bool]:
        return False


def stop_advice(pids: list[int], *, has_lost_files: bool) -> Sentence:
    """Return instructions for stopping a manually started etcd.

    If its files have been deleted, advise taking a backup first, because the process holds the only copy of the latest
    writes.
    """
    stop = advice("stop etcd with Ctrl-C in its terminal or with `{}`", suggest(ROUTINE, "kill {}", arguments(pids)))
    if not has_lost_files:
        return stop
    return advice(
        "the etcd files have been deleted, so only the running process still has the data. Back it up first with "
        "`backstay run --now` (or `backstay snapshot save` if there is no backstay.toml). After the backup succeeds, "
        "{}",
        stop,
    )
