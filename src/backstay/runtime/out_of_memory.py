"""Detect out-of-memory failures and build an error that reports the memory usage and limit."""

import errno
import resource
from pathlib import Path

from backstay import errors
from backstay.errors import BackstayError
from backstay.text.values import size_text

_GROUP = Path("/sys/fs/cgroup/memory.max")
"""The file with the memory limit of a container. It does not exist outside containers."""


def is_out_of_memory(failure: BaseException) -> bool:
    """Check whether `failure` was caused by running out of memory. This includes an `OSError` with ENOMEM, even if it
    refers to a file that was being mapped or written.
    """
    # Starting a thread can fail because each thread needs address space for its stack.
    if isinstance(failure, RuntimeError):
        is_limited = resource.getrlimit(resource.RLIMIT_AS)[0] != resource.RLIM_INFINITY
        return is_limited and str(failure) == "can't start new thread"
    return isinstance(failure, MemoryError) or (isinstance(failure, OSError) and failure.errno == errno.ENOMEM)


def memory_error() -> BackstayError:
    """Return a `MemoryExhausted` error that includes the memory usage and limit."""
    had = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss << 10
    limit = memory_limit()
    allowed = f"; its limit is {size_text(limit)}" if limit is not None else ""
    return errors.MemoryExhausted(
        "the command ran out of memory",
        why=f"a memory allocation failed while the command was using {size_text(had)}{allowed}",
    )


def memory_limit() -> int | None:
    """Return the lowest memory limit of this process or its container, or None if none is known."""
    limits = [resource.getrlimit(limit)[0] for limit in (resource.RLIMIT_DATA, resource.RLIMIT_AS)]
    found = [limit for limit in limits if limit != resource.RLIM_INFINITY]
    try:
        text = _GROUP.read_text(encoding="ascii").strip()
    except OSError, ValueError:
        text = ""
    return min([*found, *([int(text)] if text.isdecimal() else [])], default=None)
