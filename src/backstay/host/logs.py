"""The end of a log of etcd, the kubelet, k3s or RKE2 as a value, and its lines in a readable form. Pure."""

import contextlib
import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise
from typing import NamedTuple

from backstay.text.plural import counted

LONGEST = 300
"""Longer messages are cut after this number of characters."""
SHORT_LIFE_SECONDS = 600
"""If etcd does not serve within some minutes after its start, the kubelet or systemd ends it."""
BEGINS = re.compile(r"starting an etcd server|etcd Version: ")
SERVES = "ready to serve client requests"
FATAL = re.compile(r'"level":"(?:fatal|panic)"| C \| |^panic: |^fatal error: |level=fatal ')
OUT_OF_MEMORY = "killed by the kernel OOM killer"

_BY_SIGNAL = "stopped by a signal"
_STAMP = re.compile(r"^\d{4}-\d\d-\d\dT\S+ (?:std(?:err|out) [FP] )?")
"""The time that the container runtime or the journal has put before a line."""
_MOMENT = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)")
_TIME_OF_3_4 = re.compile(r"(?:raft)?(\d{4}[-/]\d\d[-/]\d\d \d\d:\d\d:\d\d(?:\.\d+)?)")
_PANIC = re.compile(r'"level":"panic".*?"msg":"([^"]*)"')
_FATAL_OF_SERVER = re.compile(r'level=(?:fatal|panic) msg="((?:[^"\\]|\\.)*)"')
_JSON_FIELD = re.compile(r'"(msg|error)": ?"((?:[^"\\]|\\.)*)')
_GO_STRUCT = re.compile(r" ?\{ClusterID:.*\}")
_ERROR = re.compile(
    r'"level":"(?:error|fatal|panic)"| [EC] \| |panic: |fatal error: |response from daemon: | level=(?:fatal|panic) '
    r"|Error: failed to start "
)
_NO_ERROR = re.compile(r"setting up serving from embedded etcd failed|use of closed network|No such container")
"""etcd logs the first two when a signal ends it, and docker the last when a unit deletes a container that does not exist."""
_FAILED = re.compile(r"Main process exited, code=(?:exited, status=[1-9]|dumped)")
_EXIT = re.compile("Main process exited")
_FATAL_OF_KUBERNETES = re.compile(r'^Error: |^F\d{4} |"command failed"')
_KLOG_HEADER = re.compile(r"^[EF]\d{4} [^]]*\] ")
_KLOG_FIELDS = re.compile(r'^"([^"]+)" err="(.*)"$')
_KLOG_COMPLAINT = re.compile(r"^[WEF]\d{4} [^]]*\] ")
_GRPC_REASON = re.compile(r'desc = "(?:transport: )?(.*)"')
_REFUSED_FLAG = re.compile(
    r"^(?:flag provided but not defined|invalid (?:boolean )?value |flag needs an argument)|failed to verify flags"
)
_OF_SYSTEMD = re.compile(r"^(?:Start|Stopp|Failed to start|\S+\.service: )")
_ORDERLY_END = re.compile(r"received (?:\w+ )?signal[;,] shutting down|^Stopping ")
_CLOSES = re.compile(r"closing etcd server|permanently removed")
_KILLED_FOR_MEMORY = re.compile("OOM killer|oom-kill")
_LINES_OF_A_START = 80
"""etcd logs fewer lines than these before it says that it starts, although it logs each of its variables."""


class DatedLine(NamedTuple):
    """A line as etcd wrote it, and its time in seconds since 1970."""

    time: float
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Life:
    """One process of etcd in a log. `started` is None if the log begins later, and `replaced` if no process has followed."""

    started: float | None
    replaced: float | None
    first_line: float
    last_line: float
    has_served: bool
    has_error: bool
    is_stopped: bool
    """Whether another program has told it to end. etcd logs that only while it serves."""
    has_closed: bool
    last_words: str
    """Why it has failed, if it or its supervisor has logged that."""


@dataclass(frozen=True, slots=True)
class Log:
    """The lines since etcd last served, oldest first, and their times. `place` is the file or the command that shows them.

    `killed` is how many times in a row etcd was ended within minutes of its start. A line without a time has that of the line
    before it. The last `undated` lines are of this kind, and `modified` is the time of their file.
    """

    place: str
    lines: tuple[str, ...]
    times: tuple[datetime | None, ...]
    killed: int = 0
    has_served: bool = False
    undated: int = 0
    modified: datetime | None = None
    restarts: int = 0
    """How often the kubelet or systemd has started the program again."""

    def is_older(self, number: int, moment: datetime) -> bool:
        """Whether a line is known to be older than `moment`.

        Undated lines at the end may be from a later start than the line before them: etcd refuses a flag before it has a logger.
        """
        is_undated = self.modified is not None and number >= len(self.lines) - self.undated
        written = self.modified if is_undated else self.times[number]
        return written is not None and written < moment

    @property
    def last_error(self) -> str:
        """The newest error with its time, else etcd's last line before systemd has reported a failure; "" if there is none."""
        numbers = range(len(self.lines) - 1, -1, -1)
        errors = [number for number in numbers if is_error(self.lines[number])]
        failed = next((number for number in numbers if _FAILED.search(self.lines[number])), 0)
        before = [number for number in numbers if number < failed and not _OF_SYSTEMD.search(self.lines[number])]
        return self.quote((errors or before)[0]) if errors or before else ""

    @property
    def last_words(self) -> str:
        """How a program that is down has ended: its own error, else its supervisor's report or a signal; "" if unknown."""
        for is_relevant in (_FATAL_OF_KUBERNETES.search, is_error, _EXIT.search):
            if line := next(filter(is_relevant, reversed(self.lines)), ""):
                return message_of(_KLOG_FIELDS.sub(_plain_error, _KLOG_HEADER.sub("", line)))
        return _BY_SIGNAL if any(map(_ORDERLY_END.search, self.lines)) else ""

    def how_ended(self, quote: Callable[[str], str] = str) -> str:
        """The `last_words`, or else the last line. `quote` marks the program's own words.

        A program that refuses a flag says so before pages of help.
        """
        numbers = range(len(self.lines) - 1, -1, -1)
        started = next((number for number in numbers if BEGINS.search(self.lines[number])), -1)
        if refusal := next(filter(_REFUSED_FLAG.search, reversed(self.lines[started + 1 :])), ""):
            return quote(message_of(refusal))
        if words := self.last_words:
            return words if words == _BY_SIGNAL else quote(words)
        own_lines = [line for line in self.lines if not _OF_SYSTEMD.search(line)]
        return f"last log line: {quote(message_of(own_lines[-1]))}" if own_lines else ""

    @property
    def ending(self) -> str:
        """How often a program that is down was restarted, and how it has last ended; "" if neither is known."""
        restarts = max(self.restarts, sum(BEGINS.search(line) is not None for line in self.lines) - 1)
        return "; ".join(filter(None, (counted(restarts, "restart") if restarts else "", self.how_ended())))

    @property
    def last_complaint(self) -> str:
        """The newest warning or error of a program of Kubernetes; "" if there is none."""
        line = next(filter(_KLOG_COMPLAINT.search, reversed(self.lines)), "")
        reason = _GRPC_REASON.search(line)
        if reason is not None:
            return reason[1].replace('\\"', "")[:LONGEST]
        return message_of(_KLOG_COMPLAINT.sub("", line)).replace('\\"', "").replace('"', "")

    @property
    def dated(self) -> list[DatedLine]:
        """The lines that have a time."""
        lines = zip(self.times, self.lines, strict=True)
        return [DatedLine(time.timestamp(), text) for time, text in lines if time is not None]

    def since(self, moment: datetime) -> Log:
        """Without the lines that are known to be older than `moment`."""
        older = (number + 1 for number, time in enumerate(self.times) if time is not None and time < moment)
        first = max(older, default=0)
        return Log(self.place, self.lines[first:], self.times[first:])

    def error_since(self, moment: datetime) -> str:
        """Like `last_error`, without older lines. Without an error, a warning counts: a failed connection is only that."""
        recent = self.since(moment.replace(microsecond=0))
        warnings = [
            number for number, line in enumerate(recent.lines) if '"error":' in line and not _NO_ERROR.search(line)
        ]
        return recent.last_error or (recent.quote(warnings[-1]) if warnings else "")

    def quote(self, number: int) -> str:
        """The message of a line, after its time."""
        written = self.times[number]
        return (f"{written:%Y-%m-%d %H:%M} UTC: " if written is not None else "") + message_of(self.lines[number])


def parse_log(place: str, raw_lines: Sequence[str], modified: datetime | None = None, restarts: int = 0) -> Log:
    """The part of a log that can explain a failure. Lines from before etcd last served prove nothing."""
    plain = [plain_line(line) for line in raw_lines]
    first = max((number + 1 for number, line in enumerate(plain) if SERVES in line), default=0)
    # Go repeats the message of a panic in a later line, but without the reason.
    repeated = {f"panic: {found[1]}" for line in plain[first:] if (found := _PANIC.search(line))}
    lines: list[str] = []
    times: list[datetime | None] = []
    undated = 0
    for raw, line in zip(raw_lines[first:], plain[first:], strict=True):
        if line.strip() and line not in repeated:
            moment = _MOMENT.search(raw)
            lines.append(line)
            times.append(datetime.fromisoformat(moment[0]).astimezone(UTC) if moment else (times or [None])[-1])
            undated = 0 if moment else undated + 1
    return Log(
        place,
        tuple(lines),
        tuple(times),
        killed=_killed(lives_in(dated_lines(raw_lines))),
        has_served=first > 0,
        undated=undated,
        modified=modified,
        restarts=restarts,
    )


def message_of(line: str) -> str:
    """The message and the error of a line, without its other fields."""
    try:
        fields = json.loads(line) if line.startswith("{") else {}
    except ValueError:
        fields = {}
    if not fields:  # the line may be cut, or follow other text
        fields = dict(reversed(_JSON_FIELD.findall(line)))
    message = ": ".join(str(fields[name]) for name in ("msg", "error") if fields.get(name))
    return _GO_STRUCT.sub("", message or fatal_text(line) or line.strip())[:LONGEST]


def _plain_error(fields: re.Match[str]) -> str:
    return f"{fields[1]}: {fields[2]}".replace('\\"', '"')


def fatal_text(line: str) -> str:
    """The message with which k3s, RKE2 or k0s ends; "" for other lines."""
    found = _FATAL_OF_SERVER.search(line)
    return found[1].replace('\\"', '"') if found is not None else ""


def is_error(line: str) -> bool:
    """Whether a line has the level error or higher, or is a panic of Go."""
    return _ERROR.search(line) is not None and _NO_ERROR.search(line) is None


def time_of(raw_line: str) -> float | None:
    """When a line was written, in seconds since 1970. etcd 3.4 writes the local time, without a zone."""
    with contextlib.suppress(ValueError):
        if local := _TIME_OF_3_4.match(raw_line):
            return datetime.fromisoformat(local[1].replace("/", "-")).timestamp()
        if moment := _MOMENT.search(raw_line):
            return datetime.fromisoformat(moment[0]).timestamp()
    return None


def plain_line(line: str) -> str:
    """The line as its program wrote it, without the additions of the container runtime or k0s."""
    line = _STAMP.sub("", line)
    if line.startswith('{"log":'):
        try:
            line = str(json.loads(line)["log"]).rstrip()
        except ValueError:
            return line
    return line.replace('\\"', '"') if "component=etcd" in line else line


def dated_lines(raw_lines: Sequence[str]) -> list[DatedLine]:
    """The lines from the first one with a time. A line without one, as of a panic, gets that of the line before it."""
    lines = []
    time = None
    for raw in raw_lines:
        if (time := time_of(raw) or time) is not None:
            lines.append(DatedLine(time, plain_line(raw)))
    return lines


def lives_in(lines: Sequence[DatedLine]) -> list[Life]:
    """The processes that have written a log, oldest first. Every count of restarts in a log comes from here."""
    begins = [number for number, line in enumerate(lines) if BEGINS.search(line.text)]
    earlier = lines[: begins[0]] if begins else lines
    if len(earlier) > _LINES_OF_A_START or any(SERVES in line.text for line in earlier):
        begins.insert(0, 0)
    spans = pairwise([*begins, len(lines)])
    return [_life_of(lines[start:end], lines[end].time if end < len(lines) else None) for start, end in spans]


def _life_of(lines: Sequence[DatedLine], replaced: float | None) -> Life:
    texts = [line.text for line in lines if '"level":"warn"' not in line.text]  # none is about a start or an end
    started = lines[0].time if BEGINS.search(lines[0].text) else None
    end = next(
        (text for text in texts if _ORDERLY_END.search(text) or FATAL.search(text) or "Main process exited" in text), ""
    )
    is_stopped = _ORDERLY_END.search(end) is not None
    last_words = "" if is_stopped else message_of(end)
    return Life(
        started=started,
        replaced=replaced,
        first_line=lines[0].time,
        last_line=lines[-1].time,
        has_served=started is None or any(SERVES in text for text in texts),
        has_error=any(map(is_error, texts)),
        is_stopped=is_stopped,
        has_closed=any(map(_CLOSES.search, texts)) and not FATAL.search(end),
        last_words=OUT_OF_MEMORY if any(map(_KILLED_FOR_MEMORY.search, texts)) else last_words,
    )


def _killed(lives: Sequence[Life]) -> int:
    """How many of the last processes were ended soon after their start. The newest one may still run."""
    count = 0
    for life in reversed(lives):
        is_short = life.started is not None and life.last_line - life.started < SHORT_LIFE_SECONDS
        if not is_short or (life.has_error and not life.is_stopped):
            break
        count += life.is_stopped or life.replaced is not None
    return count
