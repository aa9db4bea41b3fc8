"""A `Host` implementation for the volume of a StatefulSet pod. backstay runs in a separate pod that mounts the same volume."""

from collections.abc import Callable
from enum import StrEnum
from pathlib import Path, PurePath, PurePosixPath

from backstay.durable.state_directory import CLUSTER_JOURNALS, RECOVERY_JOURNALS
from backstay.host.local import LocalHost

STATE = ".backstay"
"""The directory on the volume that stores journals and locks. Files outside the volume are lost when backstay's pod is deleted."""

_ON_VOLUME = (PurePosixPath(RECOVERY_JOURNALS), PurePosixPath(CLUSTER_JOURNALS))


class PodRequest(StrEnum):
    """An operation on the etcd pod. It is performed from the administrator's machine, because backstay's pod cannot
    access the API server.
    """

    STOP = "stop"
    START = "start"


class PodHost(LocalHost):
    """A host that represents a pod's PVC, mounted at `volume`. The `request` callback performs an operation on the pod,
    such as starting it, and blocks until the operation has completed.
    """

    def __init__(self, root: Path, volume: str, request: Callable[[PodRequest], None]) -> None:
        super().__init__(root)
        self.request = request
        self._volume = volume

    def path(self, absolute: str | PurePath) -> Path:
        path = PurePosixPath(absolute)
        for directory in _ON_VOLUME:
            if path.is_relative_to(directory):
                return super().path(self._volume) / STATE / path.relative_to(directory.parent)
        return super().path(absolute)
