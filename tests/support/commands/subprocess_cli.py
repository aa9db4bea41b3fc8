"""Runs `python -m backstay` in a subprocess."""

import os
import subprocess
import sys
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[3] / "src"


def environment(**more: str) -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("ETCDCTL_", "BACKSTAY_"))}
    return {**kept, "PYTHONPATH": os.pathsep.join([str(SOURCE), *filter(None, [kept.get("PYTHONPATH")])]), **more}


def backstay(*arguments: str, **more: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "backstay", *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=environment(**more), timeout=60, check=False)
