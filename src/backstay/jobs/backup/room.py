"""Checks for free space before a full backup is written: in a repository on a disk, else in the scratch directory of this host.

The packed size is estimated from samples of the source. Sorted by key, records compress better than the samples, so only half of
the estimate is required. A backup that fits is never refused.
"""

from __future__ import annotations

from pathlib import Path

from backstay.durable import require_room
from backstay.formats.bbolt import Buffer
from backstay.repository.compression import BASE_LEVEL, pack

_SAMPLES, _SAMPLE_BYTES = 64, 64 << 10
_WORTH_ASKING = 64 << 20


def require_room_for_base(source: Buffer, size: int, scratch: Path, location: str) -> None:
    """Raise `TARGET_FULL` if there is no room for a base of `source`, which has `size` bytes without free pages.

    `location` is that of the repository. If it is a directory, the base is written there directly.
    """
    if size < _WORTH_ASKING:
        return
    needed = int(size * _packed_share(source) / 2)
    repository = Path(location)
    if repository.is_dir():
        require_room(repository, needed, "the full backup")
    else:
        require_room(
            scratch, needed, "the full backup", next_step="choose a directory with more free space: --scratch DIR"
        )


def _packed_share(source: Buffer) -> float:
    """The estimated ratio of packed to unpacked bytes."""
    offsets = range(0, len(source), max(len(source) // _SAMPLES, _SAMPLE_BYTES))
    samples = [bytes(source[offset : offset + _SAMPLE_BYTES]) for offset in offsets]
    return sum(len(pack(sample, BASE_LEVEL)) for sample in samples) / max(1, sum(map(len, samples)))
