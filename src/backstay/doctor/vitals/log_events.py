"""The stalls, elections and crashes in the log of an etcd that serves, in the words of etcd 3.4 to 3.7. Pure."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from backstay.host.logs import BEGINS, SERVES, SIGNAL, message_of, plain_line, time_of
from backstay.text.values import duration_seconds


class EventKind(StrEnum):
    """What a line reports."""

    SLOW_SYNC = "slow sync"
    LATE_HEARTBEAT = "late heartbeat"
    SLOW_REQUEST = "slow request"
    ELECTION = "election"
    LEADER_MOVE = "leader move"
    DEFRAGMENTATION = "defragmentation"
    SNAPSHOT = "snapshot"
    CRASH = "crash"


PHRASES = {
    EventKind.SLOW_SYNC: ("slow fdatasync", "wal: sync duration"),
    EventKind.LATE_HEARTBEAT: ("failed to send out heartbeat",),
    EventKind.SLOW_REQUEST: ("apply request took too long", "took too long (", "request stats"),
    EventKind.ELECTION: (" elected leader ", " changed leader from "),
    EventKind.LEADER_MOVE: ("starts to transfer leadership", "received MsgTimeoutNow"),
    EventKind.DEFRAGMENTATION: ("finished defragmenting",),
    EventKind.SNAPSHOT: ("sending database snapshot to client",),
}
"""`backstay explain` knows the same phrases."""
OUT_OF_MEMORY = "the kernel has killed it for lack of memory"

_KINDS = {phrase: kind for kind, phrases in PHRASES.items() for phrase in phrases}
_DURATION = re.compile(
    r'(?:"(?:took|time spent|exceeded-duration)": ?"|duration of |too long \(|timeout for )((?:\d+(?:\.\d+)?(?:ms|h|m|s))+)'
)
_BRIEF = re.compile(r'took too long(?:","took":"| \()1\d\d[.m]')
"""A request of less than 0.2 s. Such lines fill the log of every busy cluster."""
_MAY_BE_HEAVY = re.compile(r"size:\d{6}|count:\d{4}")
_KEY = re.compile(r'\bkey:\s?\\*"([^"]{1,200}?)\\*"')
_SIZE = re.compile(r"size:(\d+)")
_COUNT = re.compile(r"range_response_count:(\d+)")
_LARGE_IN_STATS = re.compile(r'"(?:request|response) size":\d{6}')
"""A large request has two lines, of which only the other one counts."""
_HEAVY_BYTES = 500_000
_HEAVY_KEYS = 5000
_HEALTH_KEY = "health"
"""doctor and etcdctl read this key. Their reads must not become evidence for the next diagnosis."""
_ORDERLY_END = re.compile(rf"{SIGNAL.pattern}|^Stopping |closing etcd server|permanently removed")
_LAST_WORDS = re.compile(r'"level":"(?:fatal|panic)"| C \| |^panic: |^fatal error: |level=fatal |Main process exited')
_KILLED_FOR_MEMORY = re.compile("OOM killer|oom-kill")
_COMPLAINT = re.compile(r'"level":"(?:warn|error)".*?"msg":"([^"]+)"| [WE] \| (?:\S+: )?([^"(\d]+)')
_LINES_BEFORE = 200
"""So many older lines are read too. They show whether the process before a start has ended in order."""
_LINES_OF_A_START = 30
"""etcd logs fewer lines than these before it says that it starts."""


class Event(NamedTuple):
    """It has ended at `time`, after so many `seconds`. `detail` is the key of a heavy request, or the reason for a crash."""

    kind: EventKind
    time: float
    seconds: float = 0.0
    detail: str = ""


class Complaint(NamedTuple):
    """A warning or an error in etcd's words, how often it came, and when it came last."""

    times: int
    last: float
    words: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RecentLog:
    """What a log shows from the time at which it `begins`. `restarts` is the count of etcd's supervisor, which has no times."""

    begins: float
    events: tuple[Event, ...] = ()
    complaint: Complaint | None = None
    restarts: int = 0


class _Line(NamedTuple):
    time: float
    text: str


def read_events(raw_lines: Sequence[str], since: float, now: float, *, restarts: int = 0) -> RecentLog:
    """The events between two times, and the commonest complaint."""
    lines = _dated(raw_lines, since)
    recent = [line for line in lines if since <= line.time <= now]
    crashes = (crash for crash in _crashes(lines) if since <= crash.time <= now)
    return RecentLog(
        begins=lines[0].time if lines else now,
        events=(*_events(recent), *crashes),
        complaint=_commonest_complaint(recent),
        restarts=restarts,
    )


def _dated(raw_lines: Sequence[str], since: float) -> list[_Line]:
    """The lines from shortly before `since`. A line without a time, as of a panic, gets that of the next line."""
    lines: list[_Line] = []
    time, older = None, 0
    for raw in reversed(raw_lines):
        if (time := time_of(raw) or time) is not None:
            lines.append(_Line(time, plain_line(raw)))
            older = older + 1 if time < since else 0
        if older > _LINES_BEFORE:
            break
    return lines[::-1]


def _events(lines: Sequence[_Line]) -> Iterator[Event]:
    defragments_since = None
    for time, text in lines:
        if "starting to defragment" in text:  # etcd 3.4 does not say how long it took
            defragments_since = time
        if _BRIEF.search(text) and not _MAY_BE_HEAVY.search(text):
            continue
        kind = next((kind for phrase, kind in _KINDS.items() if phrase in text), None)
        if kind is None:
            continue
        seconds = duration_seconds(found[1]) if (found := _DURATION.search(text)) else 0.0
        if kind is EventKind.DEFRAGMENTATION:
            yield Event(kind, time, seconds or time - (defragments_since or time))
        elif kind is not EventKind.SLOW_REQUEST:
            yield Event(kind, time, seconds)
        elif (key := _KEY.search(text)) and key[1] != _HEALTH_KEY and not _LARGE_IN_STATS.search(text):
            yield Event(kind, time, seconds, heavy_key(text))


def heavy_key(text: str) -> str:
    """The key of a large read, or the directory of a large write. "" for a small request, which has only had to wait."""
    is_large = any(int(size) >= _HEAVY_BYTES for size in _SIZE.findall(text))
    if not is_large and all(int(count) < _HEAVY_KEYS for count in _COUNT.findall(text)):
        return ""
    key = found[1] if (found := _KEY.search(text)) else ""
    if "value_size" in text:
        return key[: key.rfind("/") + 1] or key
    return key


def _crashes(lines: Sequence[_Line]) -> Iterator[Event]:
    """Each end of a process that had served, and that nobody has stopped. Its `seconds` are its life, or 0 if that is unknown.

    A start that fails is no crash: the present process has got further.
    """
    started, has_served, is_stopped, reason = None, False, False, ""
    for number, (time, text) in enumerate(lines):
        if '"level":"warn"' in text:
            continue  # most lines of a long log, and none about a start or an end
        if BEGINS.search(text):
            has_served |= started is None and number > _LINES_OF_A_START
            if has_served and not is_stopped:
                yield Event(EventKind.CRASH, time, time - (started or time), reason)
            started, has_served, is_stopped, reason = time, False, False, ""
        elif SERVES in text:
            has_served = True
        elif _KILLED_FOR_MEMORY.search(text):
            reason = OUT_OF_MEMORY
        elif not reason and _ORDERLY_END.search(text):
            is_stopped = True
        elif not reason and _LAST_WORDS.search(text):
            reason = message_of(text)


def _commonest_complaint(lines: Sequence[_Line]) -> Complaint | None:
    times = defaultdict(list)
    for time, text in lines:
        if (found := _COMPLAINT.search(text)) and found[1] != "request stats":  # these words would say nothing
            is_slow = (
                not found[1] and "took too long (" in text
            )  # etcd 3.4 puts the request in the middle of these words
            times["took too long" if is_slow else (found[1] or found[2]).strip()].append(time)
    return max((Complaint(len(when), when[-1], words) for words, when in times.items()), default=None)
