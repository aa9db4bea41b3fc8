"""No command and no library call guesses the zone of a time that selects a state."""

import re
import shlex
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay import errors, open_source
from backstay.cli.app import build_root, run
from backstay.resolve.time_zones import require_zone
from backstay.runtime.clock import SystemClock
from tests.support.commands.command_parser import commands_with_at

NOW = datetime(2026, 12, 24, 14, 46, tzinfo=UTC)
Type = Callable[[str], tuple[int, str]]
AFTER_AT = {
    "get": "near /key", "kube diff": "near live", "kube trace": "near pod web", "kube lost": "--from near",
    "kube export": "near -o -", "serve": "--from near", "restore": "near --to a.db",
    "hold add": "near --reason audit", "hold remove": "near --reason done",
}  # fmt: skip
LINES = [
    *(f"{name} {AFTER_AT.get(name, 'near')} --at {{}}" for name in commands_with_at(build_root())),
    "--at={} recover --hosts cp1,cp2",
    "kube diff near live --at-a {}",
    "kube diff near near --at-b {}",
    "kube diff a.db near@{}",
    "kube lost --from near@{}",
    "kube lost --from a.db --to near@{}",
    "kube export near --missing-in near@{} -o -",
    "keys near@{}",
    "restore-keys near@{} /key",
    "recover --from files@{}",
    "serve --from near@{}",
    "snapshot restore files@{}",
    "snapshot status files@{}",
    "drill files@{}",
    "tag near {} keep",
    "delete near {}",
    "hold add near {} --reason audit",
    "retention undelete near {}",
]


@pytest.fixture
def zone(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], None]]:
    def use(name: str) -> None:
        monkeypatch.setenv("TZ", name)
        time.tzset()

    monkeypatch.setattr(SystemClock, "now", lambda _: NOW)
    use("Europe/Berlin")
    yield use
    monkeypatch.undo()
    time.tzset()


@pytest.fixture
def typed(zone: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Type:
    def type_line(line: str) -> tuple[int, str]:
        environment = {"BACKSTAY_HOST_ROOT": str(tmp_path), "BACKSTAY_STATE_DIR": str(tmp_path), "PATH": ""}
        return run(shlex.split(line), environment), capsys.readouterr().err

    monkeypatch.chdir(tmp_path)
    return type_line


@pytest.mark.parametrize("line", LINES)
def test_every_command_prints_itself_with_both_zones(typed: Type, line: str) -> None:
    status, said = typed(line.format("15:26"))
    printed = [sorted(shlex.split(one)) for one in re.findall(r"for (?:local time|UTC): backstay (.*)", said)]
    assert status == (128 if line.startswith("snapshot") else 2), said  # as etcdutl
    assert printed == [sorted(shlex.split(line.format(zoned))) for zoned in ("15:26+01:00", "15:26Z")]


def test_the_printed_command_has_no_password(typed: Type) -> None:
    for login in ("--user root:sesame", "--user root --password sesame"):
        status, said = typed(f"kube diff near live --at 15:26 {login}")
        assert status == 2 and "for UTC" in said and "sesame" not in said


def test_an_etcd_key_is_not_taken_for_a_time(typed: Type) -> None:
    assert "time zone" not in typed("get a.db /jobs@15:26")[1]


@pytest.mark.parametrize(
    ("name", "text", "wanted"),
    [
        ("Europe/Berlin", "yesterday 15:26", ["yesterday 15:26+01:00", "yesterday 15:26Z"]),
        ("Europe/Berlin", "23:00", ["23:00+01:00", "23:00Z"]),
        ("Europe/Berlin", "before 3pm", ["before 3pm+01:00", "before 3pm UTC"]),
        ("Europe/Berlin", "2026-07-01T10:00", ["2026-07-01T10:00+02:00", "2026-07-01T10:00Z"]),
        ("America/St_Johns", "24 Dec 02:00", ["24 Dec 02:00-03:30", "24 Dec 02:00Z"]),
        ("Europe/London", "2026-07-01T10:00", ["2026-07-01T10:00+01:00", "2026-07-01T10:00Z"]),
        ("Europe/London", "10:00", []),
        ("UTC", "15:26", ["yesterday 15:26"]),
        ("UTC", "before 15:26", ["before yesterday 15:26"]),
        ("Europe/Berlin", "15:26Z", ["yesterday 15:26Z"]),
        *(
            ("Europe/Berlin", text, [])
            for text in (
                "15:26+01:00",
                "2h",
                "yesterday",
                "2026-12-24",
                "before friday",
                "latest",
                "before-delete:/a/15:26",
            )
        ),
    ],
)
def test_the_forms_that_are_offered(zone: Callable[[str], None], name: str, text: str, wanted: list[str]) -> None:
    zone(name)
    offered: list[str] = []

    def retype(other: str) -> str:
        offered.append(other)
        return other

    if wanted:
        with pytest.raises(errors.Usage):
            require_zone(text, NOW, retype)
    else:
        require_zone(text, NOW, retype)
    assert offered == wanted


@pytest.mark.usefixtures("zone")
def test_the_library_rejects_it_too(tmp_path: Path) -> None:
    for source, at in ((str(tmp_path), "15:26"), (f"{tmp_path}@15:26", 0)):
        with pytest.raises(errors.Usage) as raised:
            open_source(source, at=at)
        assert "15:26+01:00" in raised.value.next_step
