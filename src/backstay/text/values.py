"""Basic value types and formatting helpers shared by all layers, including identifiers, sizes and etcd's notation for
them.

This module does not import anything from backstay, so any other module can import it. Its functions are pure.
"""

import re
from datetime import timedelta
from typing import NewType

Revision = NewType("Revision", int)
"""An MVCC main revision. An empty etcd is at revision 1, and the first write creates revision 2."""

LeaseId = NewType("LeaseId", int)
"""A signed 64-bit lease ID. etcdctl prints it in lower-case hex."""

MemberId = NewType("MemberId", int)
"""An unsigned 64-bit Raft member ID, printed in lower-case hex without leading zeros."""

ClusterId = NewType("ClusterId", int)
"""An unsigned 64-bit cluster ID, printed in lower-case hex without leading zeros."""

NO_COMPACTION = Revision(-1)
"""The compact revision that etcd reports if it has never been compacted."""

_UNIT_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION_PART = re.compile(r"(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h)")
_SI_UNITS = ("B", "kB", "MB", "GB", "TB", "PB", "EB")


def hex_id(identifier: int) -> str:
    """Format a member ID or cluster ID in hex, as etcd does."""
    return f"{identifier & 0xFFFFFFFFFFFFFFFF:x}"


def compaction_text(compact_revision: Revision) -> str:
    """Format a compact revision for display."""
    return "never compacted" if compact_revision == NO_COMPACTION else f"compacted at {compact_revision}"


def size_text(size_bytes: int) -> str:
    """Format a size as etcd's tools do, using powers of 1000 and one decimal place for values below 10 (`3.2 MB`, `20 kB`)."""
    if size_bytes < 10:
        return f"{size_bytes} B"
    exponent, scaled = 0, float(size_bytes)
    while scaled >= 1000 and exponent < len(_SI_UNITS) - 1:
        scaled /= 1000
        exponent += 1
    # The humanize library that etcd uses rounds half up to one decimal place before choosing how many decimals to show.
    rounded = int(scaled * 10 + 0.5) / 10
    return f"{rounded:.1f} {_SI_UNITS[exponent]}" if rounded < 10 else f"{rounded:.0f} {_SI_UNITS[exponent]}"


def duration_seconds(text: str) -> float:
    """Parse a Go duration (`5s`, `1m30s`, `500ms`, `0`) and return it in seconds. Raises `ValueError` with the reason
    if it is invalid.
    """
    if text.startswith("-"):
        raise ValueError(f"{text!r} must not be negative")
    body = text.removeprefix("+")
    if body == "0":
        return 0.0
    position, seconds = 0, 0.0
    while part := _DURATION_PART.match(body, position):
        seconds += float(part[1]) * _UNIT_SECONDS[part[2]]
        position = part.end()
    if position < len(body) or not body:
        missing = body[position:].replace(".", "").isdigit()
        raise ValueError(f"{text!r} is missing a unit" if missing else f"{text!r} is not a valid duration")
    return seconds


def took_text(length: timedelta) -> str:
    """Format the time that an operation took. A time too short to measure is `<1 s` rather than `0 s`."""
    return "<1 s" if length < timedelta(milliseconds=100) else span_text(length)


def span_text(length: timedelta, *, units: int = 2) -> str:
    """Format a duration for display, truncated to at most `units` units, such as `0.4 s`, `12 min 30 s`, `24 h` or
    `9 days 14 h`.

    Days are only used for durations of 48 hours or more.
    """
    seconds = length.total_seconds()
    if abs(seconds) < 1:
        return f"{seconds:.1g} s"
    minutes, rest = divmod(int(abs(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24) if hours >= 48 else (0, hours)
    parts = [(days, "days"), (hours, "h"), (minutes, "min"), (rest, "s")]
    first = next(index for index, (count, _) in enumerate(parts) if count)
    sign = "-" if seconds < 0 else ""
    return sign + " ".join(f"{count} {unit}" for count, unit in parts[first : first + units] if count)


def after_prefix(prefix: bytes) -> bytes:
    """Return the first key that sorts after all keys with `prefix`, or an empty key if there is none."""
    end = prefix.rstrip(b"\xff")
    return end[:-1] + bytes([end[-1] + 1]) if end else b""
