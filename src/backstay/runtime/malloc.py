"""Controls when glibc returns freed memory to the system.

By default, glibc returns it too early in a busy server, which needs it again at once, and too late after a backup.
"""

from typing import Any
lazy import ctypes

KEPT_BYTES = 16 << 20
"""How much freed memory is kept: enough for the pieces of a file in transfer."""
SERVER_KEPT_BYTES = 128 << 20
"""The same for a server: enough for ten lists of 5 MB and their copies. With new memory for each, it is half as fast."""
TRIM_THRESHOLD, MMAP_THRESHOLD = -1, -3


def keep_small_blocks(kept_bytes: int = KEPT_BYTES) -> None:
    """Keep up to `kept_bytes` of freed blocks for reuse. Blocks larger than a quarter of this go back to the system at once.

    If small blocks were not kept, a server would request new memory for every long answer, page by page, which takes much of
    its time. If large blocks were kept, a backup would waste memory: each table that grows leaves its old block as an unused gap.
    """
    if (mallopt := _c_function("mallopt")) is not None:
        mallopt(TRIM_THRESHOLD, kept_bytes)
        mallopt(MMAP_THRESHOLD, kept_bytes // 4)


def give_memory_back() -> None:
    """Return freed memory to the system, for example after a checkpoint, which frees most of a store's memory.

    This takes 0.2 ms per megabyte, and other Python threads continue meanwhile.
    """
    if (trim := _c_function("malloc_trim")) is not None:
        trim(0)


def _c_function(name: str) -> Any:
    """A function of the C library; None if it does not exist, as outside glibc."""
    return getattr(ctypes.CDLL(None), name, None)
