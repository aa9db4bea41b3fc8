"""Makes lines of etcd's log readable, and finds errors among them. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from datetime import UTC, datetime

LONGEST = 300
"""Longer lines are cut after this number of characters."""
STAMP = re.compile(r"^\d{4}-\d\d-\d\dT\S+ (?:std(?:err|out) [FP] )?")
"""The time that the container runtime or the journal has put before a line."""
_FATAL = re.compile(r'level=(?:fatal|panic) msg="((?:[^"\\]|\\.)*)"')
"""The last message of k3s, RKE2 or k0s."""
_MOMENT = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)")
_FAILED = re.compile(r"Main process exited, code=(?:exited, status=[1-9]|dumped)")
_OF_SYSTEMD = re.compile(r"^(?:Start|Stopp|Failed to start|\S+\.service: )")
_TIME = re.compile(r"(\d{4}[-/]\d\d[-/]\d\d)[T ](\d\d:\d\d)(?::\d\d(?:\.\d+)?(Z|[+-]\d\d:?\d\d)?)?")


def last_error(lines: Sequence[str]) -> str:
    """The newest error among `lines`, "" if there is none."""
    number = newest_error(lines)
    return message_of(lines[number]) if number is not None else ""


def newest_error(lines: Sequence[str]) -> int | None:
    """The position of the newest error among `lines`; None if there is none."""
    return next((number for number in reversed(range(len(lines))) if _is_error(lines[number])), None)


def line_before_failure(lines: Sequence[str]) -> int | None:
    """The position of etcd's last line before systemd has reported a failure; None if systemd reports none.

    etcd writes some reasons as warnings.
    """
    failed = next((number for number in reversed(range(len(lines))) if _FAILED.search(lines[number])), 0)
    return next((number for number in reversed(range(failed)) if not _OF_SYSTEMD.search(lines[number])), None)


def message_of(line: str) -> str:
    """The message and error of a line, without its other fields."""
    line = STAMP.sub("", line)
    if line.startswith("{"):
        try:
            fields = json.loads(line)
        except ValueError:
            return line[:LONGEST]
        if isinstance(fields, dict):
            parts = [str(fields[name]) for name in ("msg", "error") if fields.get(name)]
            return ": ".join(parts)[:LONGEST] or line[:LONGEST]
    return (fatal_text(line) or line.strip())[:LONGEST]


def fatal_text(line: str) -> str:
    """The message with which k3s, RKE2 or k0s ends; "" for other lines."""
    found = _FATAL.search(line)
    return found[1].replace('\\"', '"') if found is not None else ""


def time_of(line: str) -> str:
    """When a line was written, in UTC if it names its time zone; "" if it has no time."""
    found = _TIME.search(line)
    if found is None:
        return ""
    if not found[3]:
        return f"{found[1].replace('/', '-')} {found[2]}"
    return f"{datetime.fromisoformat(f'{found[1]}T{found[2]}{found[3]}').astimezone(UTC):%Y-%m-%d %H:%M} UTC"


def time_prefix(moment: datetime | None) -> str:
    """The time before a quoted line, "" if it is unknown."""
    return f"{moment:%Y-%m-%d %H:%M} UTC: " if moment is not None else ""


def moment_of(line: str) -> datetime | None:
    """When a line was written; None if it has no time, or a time without a time zone."""
    found = _MOMENT.search(line)
    return datetime.fromisoformat(found[0]).astimezone(UTC) if found is not None else None


def _is_error(line: str) -> bool:
    """Whether the line has the level error or higher, or is a panic of Go.

    Two kinds of errors do not count: those that etcd logs when a signal ends it, and docker's error when a unit deletes a container
    that does not exist.
    """
    no_error = ("setting up serving from embedded etcd failed", "use of closed network", "No such container")
    marks = (
        '"level":"error"',
        '"level":"fatal"',
        '"level":"panic"',
        " E | ",
        " C | ",
        "panic: ",
        "fatal error: ",
        "response from daemon: ",
        " level=fatal ",
        " level=panic ",
        "Error: failed to start ",
    )
    return not any(phrase in line for phrase in no_error) and any(mark in line for mark in marks)
