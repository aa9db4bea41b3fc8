"""Our own output: columns, findings, JSON, YAML, progress, and the exit status of findings."""

import io
import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from rich.console import Console

from backstay.cli.output.findings import exit_status, findings_plain, findings_table
from backstay.cli.output.json_yaml import json_text, yaml_text
from backstay.cli.output.line_wrap import fitted
from backstay.cli.output.progress_bar import BarProgress
from backstay.cli.output.reporter import JsonProgress, ProgressMode, Reporting
from backstay.cli.output.tables import Cell, columns, pairs, printable
from backstay.errors.findings import Finding, Severity
from backstay.telemetry.progress import SilentProgress
from backstay.text.time_syntax import Span, read_relative, read_time
from backstay.text.times import age_text, moment_text
from backstay.text.values import span_text
from tests.support.commands.terminal import Terminal

NOTE = Finding("some-note", Severity.NOTE, "the file", "it is old", "")
WARNING = Finding("some-warning", Severity.WARNING, "page 2", "odd", "look at it", 8192)
ERROR = Finding("some-error", Severity.ERROR, "page 3", "bad", "use another copy", 12288)


@dataclass(frozen=True)
class Sample:
    name: str
    severity: Severity
    path: Path
    taken: datetime
    parts: tuple[int, ...]


SAMPLE = Sample("ä", Severity.ERROR, Path("a/b"), datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC), (1, 2))


class SteppingClock:
    """Every look at it takes a second."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def now(self) -> datetime:
        return datetime(2026, 1, 1, tzinfo=UTC)

    def monotonic(self) -> float:
        self.seconds += 1
        return self.seconds

    def sleep(self, seconds: float) -> None:
        self.seconds += seconds


def test_columns_align_numbers_right_and_end_without_blanks() -> None:
    rows = [("/registry/a", 7, "x"), ("/r/日本", 1234, "")]
    assert columns(("KEY", "SIZE", "NOTE"), rows) == (
        "KEY          SIZE  NOTE\n"
        "/registry/a     7  x\n"
        "/r/日本      1234"
    )  # fmt: skip
    assert columns(("KEY",), []) == "KEY"


def test_a_table_on_a_terminal_names_paths_as_they_are_typed_here(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "60")
    rows = [("data", f"{tmp_path}/var/lib/etcd"), ("copy", f"/srv/{'long-name/' * 9}end")]
    with fitted(Terminal(), {"BACKSTAY_HOST_ROOT": str(tmp_path)}):
        lines = columns(("WHAT", "WHERE"), rows).splitlines()
    assert lines[1] == "data  var/lib/etcd"
    assert lines[2:] == ["copy", f"  {rows[1][1]}"], "a path is never broken"
    with fitted(io.StringIO(), {"BACKSTAY_HOST_ROOT": str(tmp_path)}):
        assert rows[0][1] in columns(("WHAT", "WHERE"), rows)


BACKUPS = (
    ("ID", Cell("TIME", "WHEN"), "STATE", "REVISION", "SIZE", "TAGS"),
    [
        ("0b75a26ef298fc3e-13", Cell("2026-12-28T02:00:00Z", "28 Dec 02:00"), "verified", 120431, "270 kB", ""),
        ("0b75a26ef298fc3e-14", Cell("2026-12-29T02:00:00Z", "29 Dec 02:00"), "verified", 131007, "274 kB", ""),
    ],
)


@pytest.mark.parametrize(
    ("width", "headings", "below"),
    [
        (80, "ID WHEN STATE REVISION SIZE TAGS", []),
        (61, "ID WHEN STATE REVISION SIZE", []),
        (60, "ID WHEN REVISION SIZE", ["STATE in all rows: verified"]),
        (50, "ID WHEN SIZE", ["STATE in all rows: verified"]),
        (40, "ID WHEN", ["STATE in all rows: verified"]),
    ],
)
def test_a_narrow_terminal_loses_empty_columns_then_equal_ones_then_the_least_important(
    width: int, headings: str, below: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", str(width))
    with fitted(Terminal(), {}):
        lines = columns(*BACKUPS, optional=("REVISION", "SIZE")).splitlines()
    assert lines[0].split() == headings.split()
    assert lines[2].startswith("0b75a26ef298fc3e-14  29 Dec 02:00")
    assert lines[3:] == below
    assert max(map(len, lines)) <= width


def test_a_pipe_gets_every_column_in_its_whole_form(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    with fitted(io.StringIO(), {}):
        assert columns(*BACKUPS, optional=("REVISION", "SIZE")).splitlines()[:2] == [
            "ID                   TIME                  STATE     REVISION  SIZE    TAGS",
            "0b75a26ef298fc3e-13  2026-12-28T02:00:00Z  verified    120431  270 kB",
        ]


@pytest.mark.parametrize("width", range(40, 70, 3))
def test_no_width_breaks_a_command_a_time_or_a_size(width: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", str(width))
    whole = ("--from far --at 0b75a26ef298fc3e-13", "926 B", "29 Dec 02:00 UTC", "3.2 MB", "`backstay run --now`")
    rows = [(*whole[:2], "the backup of {} has lost {}, so run {} again".format(*whole[2:]))]
    with fitted(Terminal(), {}):
        table = columns(("OPTIONS", "SIZE", "WHY"), rows)
    assert [part for part in whole if part not in table] == []
    assert max(map(len, table.splitlines())) <= width


@pytest.mark.parametrize(
    ("seconds", "span", "age"),
    [
        (0, "0 s", "0 s"),
        (0.42, "0.4 s", "0.4 s"),
        (750, "12 min 30 s", "12 min"),
        (14 * 3600 + 3, "14 h", "14 h"),
        (86400 + 600, "24 h 10 min", "24 h"),
        (216 * 3600 + 114, "9 days", "9 days"),
        (230 * 3600, "9 days 14 h", "9 days"),
        (-90, "-1 min 30 s", "-1 min"),
    ],
)
def test_durations_are_written_as_people_say_them(seconds: float, span: str, age: str) -> None:
    assert (span_text(timedelta(seconds=seconds)), age_text(timedelta(seconds=seconds))) == (span, age)


@pytest.mark.parametrize(
    ("day", "text"),
    [((2027, 1, 3), "3 Jan 02:00"), ((2026, 12, 29), "29 Dec 2026 02:00"), ((2026, 12, 29), "29 Dec 02:00")],
)
def test_a_time_on_the_screen_can_be_given_to_at(day: tuple[int, int, int], text: str) -> None:
    time, now = datetime(*day, 2, 0, tzinfo=UTC), datetime(2027, 1, 4, tzinfo=UTC)
    assert text in (moment_text(time, now), moment_text(time, time))
    for typed in (text, f"{text} UTC"):
        assert (read_time(typed) or read_relative(typed, now)) == Span(time, timedelta(minutes=1))


def test_cursor_control_characters_are_escaped() -> None:
    assert printable("a\x1b[31m\nb") == "a\\x1b[31m\\nb"
    assert pairs([("path", "x"), ("revision", 7)]) == "path:     x\nrevision: 7"


def test_findings_worst_first_and_each_remedy_once() -> None:
    assert findings_table([NOTE, WARNING, ERROR, ERROR]) == (
        "SEVERITY  CODE          SUBJECT                EVIDENCE\n"
        "ERROR     some-error    page 3 (offset 12288)  bad\n"
        "ERROR     some-error    page 3 (offset 12288)  bad\n"
        "WARNING   some-warning  page 2 (offset 8192)   odd\n"
        "NOTE      some-note     the file               it is old\n"
        "\n"
        "some-error: use another copy\n"
        "some-warning: look at it"
    )
    assert findings_table([]) == ""
    assert findings_plain([WARNING]) == [
        {"severity": "warning", "code": "some-warning", "subject": "page 2", "evidence": "odd",
         "remedy": "look at it", "offset": 8192}
    ]  # fmt: skip


@pytest.mark.parametrize(("findings", "status"), [([], 0), ([NOTE], 0), ([NOTE, WARNING], 3), ([ERROR, WARNING], 4)])
def test_exit_status_of_findings(findings: list[Finding], status: int) -> None:
    assert exit_status(findings) == status


def test_json_and_yaml_keep_the_order() -> None:
    compact = '{"name":"ä","severity":"error","path":"a/b","taken":"2026-01-02T03:04:05Z","parts":[1,2]}'
    assert json_text(SAMPLE, pretty=False) == compact
    assert json_text(SAMPLE, pretty=True).startswith('{\n  "name": "ä",\n')
    assert yaml_text(SAMPLE).startswith("name: ä\nseverity: error\npath: a/b\n")
    assert yaml_text(7) == "7"


def test_bytes_must_be_encoded_by_the_caller() -> None:
    with pytest.raises(TypeError, match="bytes cannot be printed"):
        json_text({"value": b"x"}, pretty=False)


def test_json_progress_is_one_line_per_phase(capsys: pytest.CaptureFixture[str]) -> None:
    progress = JsonProgress(SteppingClock())
    progress.begin("save", 30)
    progress.advance(10)
    progress.advance(20)
    progress.begin("verify", None)
    progress.finish()
    progress.finish()
    lines = [json.loads(line) for line in capsys.readouterr().err.splitlines()]
    assert lines == [
        {"level": "info", "event": "phase", "phase": "save", "bytes": 30, "total_bytes": 30, "seconds": 1.0},
        {"level": "info", "event": "phase", "phase": "verify", "bytes": 0, "total_bytes": None, "seconds": 1.0},
    ]


def test_the_bar_shows_phase_and_rate() -> None:
    screen = io.StringIO()
    progress = BarProgress(console=Console(file=screen, force_terminal=True, width=100))
    progress.begin("connect", None)
    progress.advance(5)
    progress.begin("save", 2_000_000)
    progress.advance(1_000_000)
    progress.finish()
    progress.finish()
    assert screen.getvalue().rindex("connect") < screen.getvalue().index("save"), "one bar at a time"
    assert "2.0/2.0 MB" in screen.getvalue()


def test_a_phase_that_counts_nothing_shows_no_bytes() -> None:
    screen = io.StringIO()
    progress = BarProgress(console=Console(file=screen, force_terminal=True, width=100))
    progress.begin("asking the members", None)
    progress.finish()
    assert "asking the members" in screen.getvalue()
    assert "bytes" not in screen.getvalue()


@pytest.mark.parametrize(
    ("reporting", "kind"),
    [
        (Reporting(), SilentProgress),  # pytest's stderr is no terminal
        (Reporting(quiet=True, json_phases=True), SilentProgress),
        (Reporting(progress=ProgressMode.NEVER, json_phases=True), SilentProgress),
        (Reporting(json_phases=True), JsonProgress),
        (Reporting(progress=ProgressMode.ALWAYS), BarProgress),
    ],
)
def test_which_progress(reporting: Reporting, kind: type[object]) -> None:
    assert type(reporting.watch()) is kind
