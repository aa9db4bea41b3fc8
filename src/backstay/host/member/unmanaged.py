"""An etcd member without a known supervisor, which the operator must stop and start manually."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from backstay import errors
from backstay.errors.unknown import Maybe
from backstay.host import Process
from backstay.host.discovery import Installation
from backstay.host.member.interface import HostMember, LogTail, Obstacle
from backstay.host.member.processes import unknown_owner

_WHY = "this etcd is not managed by the kubelet, systemd or Docker"


@dataclass(frozen=True, kw_only=True)
class UnmanagedMember(HostMember):
    """An unsupervised member that can be inspected and have its data replaced. Stopping or starting it raises
    `LayoutUnsupported`.
    """

    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        return (Obstacle(why=_WHY, remedy="stop and start etcd manually"),)

    def stop(self) -> None:
        raise _unsupported("stop")

    def start(self) -> None:
        raise _unsupported("start")

    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        raise _unsupported("start")

    def restart(self, *, is_changed: bool = False) -> None:
        raise _unsupported("restart")

    def _supervises(self, process: Process) -> Maybe[bool]:
        return unknown_owner(process, _WHY)

    def _supervisor_logs(self, etcd: Installation, lines: int) -> Iterator[LogTail]:
        return iter(())


def _unsupported(verb: str) -> errors.BackstayError:
    return errors.LayoutUnsupported(f"cannot {verb} etcd", why=_WHY, next_step=f"{verb} etcd manually")
