"""The README shows the same steps as `backstay` and `backstay --help`, and they work as typed."""

from __future__ import annotations

import json
import os
import re
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.cli.overview import STEPS
from backstay.repository.points import selection
from tests.docs.guide_runner import Call
from tests.docs.guide_scenes import scene
from tests.support.sample_repository import SetClock

README = (Path(__file__).parents[2] / "README.md").read_text(encoding="utf-8")
BLOCK = README.partition("```sh\n")[2].partition("```")[0]
COMMANDS = re.findall(r"^sudo backstay .*", BLOCK, re.MULTILINE)
ELSEWHERE = ("console", "kube restore", "doctor", "recover")
"""These need a browser, an API server or a kubelet. Their guides run them; here they are only parsed, by `test_guides.py`."""


def test_the_steps_are_those_of_the_help_and_the_demo_is_on_the_first_screen() -> None:
    assert re.findall(r"^# \d\. ([\w ]+)", BLOCK, re.MULTILINE) == list(STEPS)
    paths = [example.path for examples in STEPS.values() for example in examples if example.path != "demo"]
    assert all(line.startswith(f"sudo backstay {path} ") for line, path in zip(COMMANDS, paths, strict=True))
    first_screen = README.partition("\n## ")[0]
    assert len(first_screen.splitlines()) <= 24
    assert ".png)" in first_screen and "backstay demo" in first_screen


def test_the_steps_work_as_typed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    root, tomorrow = tmp_path / "host", SetClock()
    with scene("first-hour", root):
        environment = {"BACKSTAY_HOST_ROOT": str(root), "PATH": os.environ["PATH"]}
        for line in COMMANDS:
            if line.removeprefix("sudo backstay ").startswith(ELSEWHERE):
                continue
            if "--at yesterday" in line:
                capsys.readouterr()
                run(["list", "near", "-o", "json"], environment)
                (backup,) = json.loads(capsys.readouterr().out)
                tomorrow.time = datetime.fromisoformat(backup["time"]) + timedelta(days=1)
                monkeypatch.setattr(selection, "SystemClock", lambda: tomorrow)
            assert run(Call(line, ()).arguments(root), environment) == 0, f"{line}\n{capsys.readouterr()}"
    assert (root / "srv/yesterday.db").is_file()
