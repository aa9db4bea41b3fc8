"""Generates golden data for a host that has taken, maintained and copied backups for some time. See
tests/data/repository/README.md.

The script drives the CLI. Run it with the release whose output is to be recorded:

    python -m tests.support.samples.golden_host DIRECTORY
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.support.backups.sample_repository import Cluster, small_history

ROUNDS = 10
MARKING = ("--keep", "1h:1h", "--all-within", "0", "--minimum-points", "3")
ALLOWED = ("--allow", "young-points", "--allow", "many-points", "--allow", "head-unverified")


def go_on(cluster: Cluster, number: int) -> None:
    """Make the writes that follow the backup in round `number`."""
    cluster.put(b"number", b"%d" % number)
    cluster.put(b"number", b"%d again" % number)


def write(directory: Path) -> None:
    """Write the golden files to `directory`, which must be empty."""

    def backstay(*arguments: object) -> Any:
        words = [sys.executable, "-m", "backstay", *map(str, arguments), "-o", "json", "--quiet"]
        environment = {"BACKSTAY_STATE_DIR": str(directory / "state"), "PATH": "/usr/bin:/bin"}
        done = subprocess.run(words, env=environment, capture_output=True, check=False)
        if done.returncode:
            raise SystemExit(f"{arguments}: {done.stderr.decode()}")
        return json.loads(done.stdout)

    place, copy, key = directory / "place", directory / "copy", directory / "operator.key"
    for each in (place, copy):
        each.mkdir()
    backstay("init", place, "--new-identity", key, "--recovery-kit", directory / "kit.txt", "--writer", "host")
    cluster = small_history()
    for number in range(ROUNDS):
        source = cluster.file(directory / "source.db")
        point = backstay("backup", place, "--from", source, "--cluster", "prod")
        source.unlink()
        if number == 1:
            backstay("hold", "add", place, "--at", point["id"], "--reason", "the incident of that day")
            backstay("tag", place, point["id"], "incident")
        if number == 6:
            plan = backstay("retention", "plan", place, *MARKING, *ALLOWED, "-i", key)
            backstay("retention", "apply", place, *MARKING, *ALLOWED, "-i", key, "--plan", plan["hash"])
            backstay("retention", "merge", place, "-i", key)
            backstay("retention", "sweep", place, "--grace", "0", "--allow-many")
            backstay("copy", place, copy)
        go_on(cluster, number)
    plan = backstay("retention", "plan", place, *MARKING, *ALLOWED, "-i", key)
    backstay("retention", "apply", place, *MARKING, *ALLOWED, "-i", key, "--plan", plan["hash"])
    backstay("verify", place, "--level", "rebuilt", "-i", key)
    expected = {"points": [], "expired": [each["id"] for each in backstay("list", place, "--expired")]}
    for each in backstay("list", place, "-i", key):
        target = directory / "restored.db"
        restored = backstay("restore", place, "--at", each["id"], "--to", target, "-i", key)
        target.unlink()
        expected["points"].append({"id": each["id"], "revision": each["revision"], "sha256": restored["sha256"]})
    (directory / "expected.json").write_text(json.dumps(expected, indent=2) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
