"""Parses the tail of the log output of etcd, the kubelet, k3s or RKE2, and formats its lines for display. This module
does no I/O.
"""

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
"""The maximum length of a quoted log message, in characters."""
SHORT_LIFE_SECONDS = 600
"""An etcd process that runs for less than this time counts as short-lived. The kubelet or systemd kills etcd if it is
not ready within a few minutes of starting.
"""
BEGINS = re.compile(r"starting an etcd server|etcd Version: ")
SERVES = "ready to serve client requests"
FATAL = re.compile(r'"level":"(?:fatal|panic)"| C \| |^panic: |^fatal error: |level=fatal ')
OUT_OF_MEMORY = "killed by the kernel OOM killer"

_BY_SIGNAL = "stopped by a signal"
_STAMP = re.compile(r"^\d{4}-\d\d-\d\dT\S+ (?:std(?:err|out) [FP] )?")
"""Matches the timestamp prefix that the container runtime or the journal adds to a line."""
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
"""Matches harmless errors. etcd logs the first two when it is stopped by a signal, and Docker logs the third when a
unit removes a container that does not exist.
"""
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
"""An upper bound on the number of lines that etcd logs before its startup message, including one line per environment variable."""


class DatedLine(NamedTuple):
    """A line of etcd's log output with its Unix timestamp."""

    time: float
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Life:
    """One run of an etcd process, reconstructed from log output.

    `started` is its start time, or None if the log does not go back that far. `replaced` is the start time of the next
    process, or None if no later process has started.
    """

    started: float | None
    replaced: float | None
    first_line: float
    last_line: float
    has_served: bool
    has_error: bool
    is_stopped: bool
    """Whether the process was asked to shut down. etcd logs this only if it is already serving requests."""
    has_closed: bool
    last_words: str
    """The reason for the failure, if the process or its supervisor logged one."""


@dataclass(frozen=True, slots=True)
class Log:
    """The lines that etcd has logged since it last became ready, oldest first. A line without a timestamp is given the
    time of the previous line.

    * `place`: the log's source, such as a file or a command
    * `killed`: the number of consecutive times that etcd was stopped within minutes of starting
    * `undated`: the number of lines without a timestamp at the end of the log
    * `modified`: the log file's modification time
    """

    place: str
    lines: tuple[str, ...]
    times: tuple[datetime | None, ...]
    killed: int = 0
    has_served: bool = False
    undated: int = 0
    modified: datetime | None = None
    restarts: int = 0
    """The number of times that the kubelet or systemd has restarted the process."""

    def is_older(self, number: int, moment: datetime) -> bool:
        """Check whether log line `number` is known to have been written before `moment`.

        If etcd is started with invalid flags, it exits before setting up its logger, so the last lines of the log have
        no timestamp. The preceding line may be from an earlier run, so these lines are dated by the log file's
        modification time instead.
        """
        is_undated = self.modified is not None and number >= len(self.lines) - self.undated
        written = self.modified if is_undated else self.times[number]
        return written is not None and written < moment

    @property
    def last_error(self) -> str:
        """The latest error in the log, with its timestamp. If no error was logged, this is etcd's last line before
        systemd reported a failure, or an empty string if there is no such line.
        """
        numbers = range(len(self.lines) - 1, -1, -1)
        errors = [number for number in numbers if is_error(self.lines[number])]
        failed = next((number for number in numbers if _FAILED.search(self.lines[number])), 0)
        before = [number for number in numbers if number < failed and not _OF_SYSTEMD.search(self.lines[number])]
        return self.quote((errors or before)[0]) if errors or before else ""

    @property
    def last_words(self) -> str:
        """The reason why the process exited, or an empty string if unknown. An error that the process logged is
        preferred, followed by its supervisor's exit message and then by evidence that it was stopped by a signal.
        """
        for is_relevant in (_FATAL_OF_KUBERNETES.search, is_error, _EXIT.search):
            if line := next(filter(is_relevant, reversed(self.lines)), ""):
                return message_of(_KLOG_FIELDS.sub(_plain_error, _KLOG_HEADER.sub("", line)))
        return _BY_SIGNAL if any(map(_ORDERLY_END.search, self.lines)) else ""

    def how_ended(self, quote: Callable[[str], str] = str) -> str:
        """Describe why the process exited, falling back to its last log line. `quote` is applied to text taken from the
        log.

        An invalid flag is checked for first, because that error is followed by pages of help text.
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
        """A description of a stopped process's restart count and last exit. Empty if neither is known."""
        restarts = max(self.restarts, sum(BEGINS.search(line) is not None for line in self.lines) - 1)
        return "; ".join(filter(None, (counted(restarts, "restart") if restarts else "", self.how_ended())))

    @property
    def last_complaint(self) -> str:
        """The latest warning or error logged by a Kubernetes component, or an empty string if there is none."""
        line = next(filter(_KLOG_COMPLAINT.search, reversed(self.lines)), "")
        reason = _GRPC_REASON.search(line)
        if reason is not None:
            return reason[1].replace('\\"', "")[:LONGEST]
        return message_of(_KLOG_COMPLAINT.sub("", line)).replace('\\"', "").replace('"', "")

    @property
    def dated(self) -> list[DatedLine]:
        """The log lines that have a timestamp."""
        lines = zip(self.times, self.lines, strict=True)
        return [DatedLine(time.timestamp(), text) for time, text in lines if time is not None]

    def since(self, moment: datetime) -> Log:
        """Return a log of the lines that follow the last line dated before `moment`."""
        older = (number + 1 for number, time in enumerate(self.times) if time is not None and time < moment)
        first = max(older, default=0)
        return Log(self.place, self.lines[first:], self.times[first:])

    def error_since(self, moment: datetime) -> str:
        """Return the latest error logged since `moment`. If there is none, fall back to a warning, because etcd logs
        connection failures as warnings.
        """
        recent = self.since(moment.replace(microsecond=0))
        warnings = [
            number for number, line in enumerate(recent.lines) if '"error":' in line and not _NO_ERROR.search(line)
        ]
        return recent.last_error or (recent.quote(warnings[-1]) if warnings else "")

    def quote(self, number: int) -> str:
        """Return the message in line `number`, prefixed with its timestamp."""
        written = self.times[number]
        return (f"{written:%Y-%m-%d %H:%M} UTC: " if written is not None else "") + message_of(self.lines[number])


def parse_log(place: str, raw_lines: Sequence[str], modified: datetime | None = None, restarts: int = 0) -> Log:
    """Parse the log lines that may explain a failure. Lines from before etcd last became ready are irrelevant and are dropped."""
    plain = [plain_line(line) for line in raw_lines]
    first = max((number + 1 for number, line in enumerate(plain) if SERVES in line), default=0)
    # Go repeats a panic message in a later line without the reason, so skip the duplicate.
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
    """Extract the message and error from a log line, dropping its other fields."""
    try:
        fields = json.loads(line) if line.startswith("{") else {}
    except ValueError:
        fields = {}
    if not fields:  # The JSON may be truncated or preceded by other text.
        fields = dict(reversed(_JSON_FIELD.findall(line)))
    message = ": ".join(str(fields[name]) for name in ("msg", "error") if fields.get(name))
    return _GO_STRUCT.sub("", message or fatal_text(line) or line.strip())[:LONGEST]


def _plain_error(fields: re.Match[str]) -> str:
    return f"{fields[1]}: {fields[2]}".replace('\\"', '"')


def fatal_text(line: str) -> str:
    """Extract the message from a fatal k3s, RKE2 or k0s log line. Return an empty string for any other line."""
    found = _FATAL_OF_SERVER.search(line)
    return found[1].replace('\\"', '"') if found is not None else ""


def is_error(line: str) -> bool:
    """Check whether a log line is an etcd or Docker error, a fatal error or a Go panic. Errors known to be harmless are
    ignored.
    """
    return _ERROR.search(line) is not None and _NO_ERROR.search(line) is None


def time_of(raw_line: str) -> float | None:
    """Return the timestamp of a log line as Unix time, or None if it has none. etcd 3.4 logs local time without a time zone."""
    with contextlib.suppress(ValueError):
        if local := _TIME_OF_3_4.match(raw_line):
            return datetime.fromisoformat(local[1].replace("/", "-")).timestamp()
        if moment := _MOMENT.search(raw_line):
            return datetime.fromisoformat(moment[0]).timestamp()
    return None


def plain_line(line: str) -> str:
    """Return the original log line, without the prefixes and wrapping added by the container runtime or k0s."""
    line = _STAMP.sub("", line)
    if line.startswith('{"log":'):
        try:
            line = str(json.loads(line)["log"]).rstrip()
        except ValueError:
            return line
    return line.replace('\\"', '"') if "component=etcd" in line else line


def dated_lines(raw_lines: Sequence[str]) -> list[DatedLine]:
    """Return the log lines with their timestamps, starting at the first line that has one. A line without a timestamp,
    such as panic output, inherits the previous line's.
    """
    lines = []
    time = None
    for raw in raw_lines:
        if (time := time_of(raw) or time) is not None:
            lines.append(DatedLine(time, plain_line(raw)))
    return lines


def lives_in(lines: Sequence[DatedLine]) -> list[Life]:
    """Split log output into the lifetimes of the etcd processes that wrote it, oldest first."""
    begins = [number for number, line in enumerate(lines) if BEGINS.search(line.text)]
    earlier = lines[: begins[0]] if begins else lines
    if len(earlier) > _LINES_OF_A_START or any(SERVES in line.text for line in earlier):
        begins.insert(0, 0)
    spans = pairwise([*begins, len(lines)])
    return [_life_of(lines[start:end], lines[end].time if end < len(lines) else None) for start, end in spans]


def _life_of(lines: Sequence[DatedLine], replaced: float | None) -> Life:
    # Warnings never indicate a start or an exit.
    texts = [line.text for line in lines if '"level":"warn"' not in line.text]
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
    """Count how many times in a row etcd was stopped soon after starting, working backwards from the latest run. A
    process that is still running is not counted.
    """
    count = 0
    for life in reversed(lives):
        is_short = life.started is not None and life.last_line - life.started < SHORT_LIFE_SECONDS
        if not is_short or (life.has_error and not life.is_stopped):
            break
        count += life.is_stopped or life.replaced is not None
    return count
