"""Both halves of `make demo` run to their end, and show what the commands print."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.soak
@pytest.mark.parametrize(
    ("half", "shown"), [("tools.demo", "Time to recovery"), ("tools.demo_backups", "shop: saved to 3 of 4 places")]
)
def test_the_demo_runs_to_its_end(half: str, shown: str) -> None:
    done = subprocess.run([sys.executable, "-m", half], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert shown in done.stdout
