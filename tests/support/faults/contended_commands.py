"""The list of commands to test for concurrent execution, and a helper that runs the test for one command."""

import json
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
NAMES = ("snapshot save", "snapshot restore", "snapshot rotate", "backup", "restore", "copy", "import")


def contended(name: str, pairs: int, kills: int, seed: int, place: Path) -> dict[str, int]:
    """Run `tests.support.faults.contention` in a subprocess, assert that it succeeds and return its outcome counts,
    except `killed`.
    """
    command = [
        sys.executable,
        "-m",
        "tests.support.faults.contention",
        name,
        str(pairs),
        str(kills),
        str(seed),
        str(place / "runs"),
    ]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-20_000:]
    counts: dict[str, int] = json.loads(done.stdout.splitlines()[-1])
    assert counts.pop("killed") == kills
    assert sum(number for what, number in counts.items() if what.startswith("pairs")) == pairs
    return counts
