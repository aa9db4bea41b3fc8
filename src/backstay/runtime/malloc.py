"""Control when glibc returns freed memory to the system.

By default, glibc returns memory too early in a busy server, which needs it again immediately, and too late after a
backup.
"""

from typing import Any
lazy import ctypes

KEPT_BYTES = 16 << 20
"""The amount of freed memory to keep for reuse, which is enough for the chunks of a file transfer."""
SERVER_KEPT_BYTES = 128 << 20
"""The amount of freed memory that a server keeps, which is enough for ten 5 MB list responses and their copies.
Allocating new memory for each response halves the throughput.
"""
TRIM_THRESHOLD, MMAP_THRESHOLD = -1, -3


def keep_small_blocks(kept_bytes: int = KEPT_BYTES) -> None:
    """Keep up to `kept_bytes` of freed memory for reuse. Blocks larger than a quarter of this size are returned to the
    system immediately.

    Without reuse, a server would spend much of its time faulting in new pages for each large response. Keeping large
    blocks would waste memory during a backup, because each table that grows leaves its old block unused.
    """
    if (mallopt := _c_function("mallopt")) is not None:
        mallopt(TRIM_THRESHOLD, kept_bytes)
        mallopt(MMAP_THRESHOLD, kept_bytes // 4)


def give_memory_back() -> None:
    """Return freed memory to the system, for example after a checkpoint, which frees most of the embedded server's
    memory.

    This takes 0.2 ms per megabyte and does not block other Python threads.
    """
    if (trim := _c_function("malloc_trim")) is not None:
        trim(0)


def _c_function(name: str) -> Any:
    """Return a C library function, or None if it does not exist, for example on systems without glibc."""
    return getattr(ctypes.CDLL(None), name, None)
