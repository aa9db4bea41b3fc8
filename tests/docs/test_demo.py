"""`make demo` tells its story on one screen or two, whatever the user's variables are."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.soak
def test_the_demo_loses_nothing_in_70_lines_and_ignores_the_users_variables(tmp_path: Path) -> None:
    variables = {
        "BACKSTAY_STATE_DIR": str(tmp_path / "state"),
        "BACKSTAY_CONFIG": str(tmp_path / "missing.toml"),
        "ETCDCTL_ENDPOINTS": "http://127.0.0.1:1",
        "ETCD_NAME": "another",
        "HOME": str(tmp_path),
    }
    command = [sys.executable, "-m", "tools.demo"]
    done = subprocess.run(command, cwd=ROOT, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert len(done.stdout.splitlines()) <= 70
    assert "Lost: nothing" in done.stdout
    assert "Try next" in done.stdout
    assert list(tmp_path.iterdir()) == []
