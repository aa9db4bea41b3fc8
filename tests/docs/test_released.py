"""What was released goes on working: commands, options, codes, metrics, the server's flags and calls, Python's names.

`tests/data/released.toml` is the list; `tools/surface` says what its lines mean.
"""

from __future__ import annotations

import importlib
import json
import pkgutil
from pathlib import Path

import pytest

import backstay
from backstay.moved import MOVED, REGROUPED, RENAMED
from tests.support.samples import released_session
from tools.surface import call_forms, command_forms, released
from tools.surface.today import surface

PACKAGES_FOR_PROGRAMS = ("backstay.client.", "backstay.testing.", *(f"backstay.{name}" for name in backstay.__all__))
SHARED = {"output": "-o= --output="}


@pytest.mark.filterwarnings("ignore:backstay.* has moved:DeprecationWarning")
def test_nothing_released_has_vanished_or_wants_more_or_takes_less() -> None:
    promised = released.read()
    assert sum(map(len, promised.values())) > 1600, "the list is there"
    today = surface(promised)
    problems = list(released.broken(promised, today))
    assert not problems, "\n".join(["a program that worked no longer does:", *problems])
    new = {name for part in ("python", "importable") for name in today[part].keys() - promised[part].keys()}
    elsewhere = {name for name in new if not name.startswith(PACKAGES_FOR_PROGRAMS)}
    assert not elsewhere, "the next release would promise Python names outside of the packages for programs"


@pytest.mark.parametrize(("package", "name"), [(package, name) for package, names in MOVED.items() for name in names])
def test_a_name_that_has_moved_is_found_where_it_was_with_a_warning_that_says_where_it_is(
    package: str, name: str
) -> None:
    now = MOVED[package][name]
    with pytest.warns(DeprecationWarning, match=f"{package}.{name} has moved: use {now}"):
        found = getattr(importlib.import_module(package), name)
    home, _, name_now = now.rpartition(".")
    assert found is getattr(importlib.import_module(home), name_now)


@pytest.mark.parametrize("old", REGROUPED)
def test_each_submodule_of_a_regrouped_package_is_the_same_under_its_old_path(old: str) -> None:
    for found in pkgutil.iter_modules(importlib.import_module(REGROUPED[old]).__path__):
        new = f"{REGROUPED[old]}.{found.name}"
        with pytest.warns(DeprecationWarning, match=f"has moved: use {new}"):
            assert importlib.import_module(f"{old}.{found.name}") is importlib.import_module(new)
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module(f"{old}.no_such_module")


@pytest.mark.parametrize("old", RENAMED)
def test_a_renamed_package_has_the_names_of_the_new_one_with_a_warning(old: str) -> None:
    new = importlib.import_module(RENAMED[old])
    name = next(name for name, value in vars(new).items() if callable(value) and not name.startswith("_"))
    with pytest.warns(DeprecationWarning, match=f"{old}.{name} has moved: use {new.__name__}.{name}"):
        assert getattr(importlib.import_module(old), name) is getattr(new, name)
    assert not hasattr(importlib.import_module(old), "no_such_name")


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
    promised = json.loads(released_session.FILE.read_text(encoding="utf-8"))
    today = released_session.outputs(promised, tmp_path)
    problems = [
        f"{line}: {each}" for line, was in promised.items() for each in released_session.missed(was, today[line])
    ]
    assert not problems, "\n".join(["a script that worked no longer does:", *problems])
