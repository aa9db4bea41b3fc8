"""The volume of one pod of a StatefulSet as a `Host`. backstay runs in another pod, which has mounted the same volume."""

from collections.abc import Callable
from enum import StrEnum
from pathlib import Path, PurePath, PurePosixPath

from backstay.durable.state_directory import CLUSTER_JOURNALS, RECOVERY_JOURNALS
from backstay.host.local import LocalHost

STATE = ".backstay"
"""The directory on the volume for the journals and the locks. Everything else ends with backstay's pod."""

_ON_VOLUME = (PurePosixPath(RECOVERY_JOURNALS), PurePosixPath(CLUSTER_JOURNALS))


class PodRequest(StrEnum):
    """What only the administrator's machine can do with etcd's pod, because backstay's pod has no access to the API server."""

    STOP = "stop"
    START = "start"


class PodHost(LocalHost):
    """`volume` is the mount point of the claim. `request` returns when the request is done."""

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
