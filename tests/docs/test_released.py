"""What was released goes on working: commands, options, codes, metrics, the server's flags and calls, Python's names.

`tests/data/released.toml` is the list; `tools/surface` says what its lines mean.
"""

import json
from pathlib import Path

import pytest

from tests.support.samples import released_session
from tools.surface import call_forms, command_forms, released
from tools.surface.today import surface

SHARED = {"output": "-o= --output="}


def test_nothing_released_has_vanished_or_wants_more_or_takes_less() -> None:
    promised = released.read()
    assert sum(map(len, promised.values())) > 1000, "the list is there"
    today = surface(promised)
    problems = list(released.broken(promised, today))
    assert not problems, "\n".join(["a program that worked no longer does:", *problems])


@pytest.mark.parametrize(
    ("was", "now", "problem"),
    [
        ("<file> --tag=", "<file>? --tag=* --new", ""),
        ("<file>? +output", "<file> -o= --output=", "wants 1 arguments and did with 0"),
        ("<files>...", "<file>", "takes 1 arguments and took any number"),
        ("+output", "-o=", "--output is gone"),
        ("--yes", "--yes=", "--yes wants a value and wanted none"),
        ("--as=3.6", "--as=3.6|3.7", ""),
        ("--order=down|up", "--order=", ""),
        ("--order=", "--order=down|up", "--order takes only down, up"),
        ("--tag=*", "--tag=", "--tag can no longer be repeated"),
        ("--key=", "--key=!", "--key has to be given"),
        ("--key=", "--key= --lock=!", "--lock has to be given"),
    ],
)
def test_a_command_line_that_worked_is_missed(was: str, now: str, problem: str) -> None:
    found = command_forms.missed(command_forms.form(was, SHARED), command_forms.form(now, SHARED))
    assert list(found) == [problem] * bool(problem)


@pytest.mark.parametrize(
    ("was", "now", "works"),
    [
        ("(key)", "(key, value=..., *, more=...)", True),
        ("(key, *, at=...)", "(key, at=...)", True),
        ("(key, **more)", "(key, /, **more)", False),
        ("(key, *, at)", "(key, **more)", True),
        ("(key)", "(name)", False),
        ("(key, at=...)", "(key, *, at=...)", False),
        ("(key)", "(key, value)", False),
        ("(key=...)", "(key)", False),
        ("(*keys)", "(key=...)", False),
        ("()", "value", False),
        ("value", "()", True),
    ],
)
def test_a_call_that_worked_is_missed(was: str, now: str, works: bool) -> None:
    assert bool(list(call_forms.broken_calls(was, now))) is not works


def test_scripts_find_the_exit_status_and_the_fields_that_they_know(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    promised = json.loads(released_session.FILE.read_text())
    today = released_session.outputs(promised, tmp_path)
    problems = [
        f"{line}: {each}" for line, was in promised.items() for each in released_session.missed(was, today[line])
    ]
    assert not problems, "\n".join(["a script that worked no longer does:", *problems])
