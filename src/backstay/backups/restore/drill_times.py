"""Record how long this host's drills took, in order to estimate recovery time (see docs/formats/history.md).

A host may test several clusters, and timings for a small database do not predict those for a large one. One result is
therefore kept for each power of two of the database size.
"""

import contextlib
import json
import math
from dataclasses import asdict, dataclass
from pathlib import Path

from backstay.durable import Disk, make_directories
from backstay.durable.atomic_write import rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.errors import BackstayError
from backstay.runtime import file_status

_SMALL_BYTES = 16 << 20
"""The database size below which a drill's duration is dominated by etcd's startup time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DrillTimes:
    """The seconds taken to restore a database of `size` bytes, start etcd on it, and compare etcd's responses."""

    size: int
    restore: float
    start: float
    compare: float

    def scaled_to(self, size: int) -> DrillTimes:
        """Estimate the timings for a database of `size` bytes."""
        factor = max(size, _SMALL_BYTES) / max(self.size, _SMALL_BYTES)
        return DrillTimes(
            size=size, restore=self.restore * factor, start=self.start * factor, compare=self.compare * factor
        )


WITHOUT_A_DRILL = DrillTimes(size=1 << 30, restore=10.0, start=3.0, compare=1.0)
"""The default timings used before any drill has run, for a machine with two cores and a virtual disk."""


def remember_times(state_directory: Path, times: DrillTimes, disk: Disk) -> None:
    """Save `times` if this host has a state directory. Errors are ignored because they only make estimates less accurate."""
    with contextlib.suppress(BackstayError, OSError):
        if file_status.is_dir(state_directory):
            path = _path(state_directory, times.size)
            make_directories(disk, path.parent, 0o700)
            rewrite(disk, path, json.dumps(asdict(times)).encode(), mode=0o600)


def recall_times(state_directory: Path, size: int) -> DrillTimes | None:
    """Return the timings of the last restore test (drill) of a database of roughly `size` bytes, or None if there are none."""
    for similar in (size, size // 2, size * 2):
        with contextlib.suppress(OSError, ValueError, TypeError):
            times = DrillTimes(**json.loads(_path(state_directory, similar).read_bytes()))
            if times.size > 0 and all(0 <= number < math.inf for number in asdict(times).values()):
                return times
    return None


def _path(state_directory: Path, size: int) -> Path:
    return StateDirectory(state_directory).drill_times / f"{max(size, _SMALL_BYTES).bit_length()}.json"
