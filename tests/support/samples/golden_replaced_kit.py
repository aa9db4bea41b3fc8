"""Generates a golden repository whose recovery kit was replaced: `python -m tests.support.samples.golden_replaced_kit
DIRECTORY`.
"""

import shutil
import sys
from pathlib import Path

from backstay.cli.app import run
from tests.support.backups.sample_repository import small_history


def write(directory: Path) -> None:
    place, work = directory / "place", directory / "work"
    old_kit = directory / "old-kit.txt"
    work.mkdir(parents=True)

    def must(*words: object) -> None:
        assert run([str(word) for word in words], {"BACKSTAY_STATE_DIR": str(work / "state")}) == 0

    cluster = small_history()
    must("init", place, "--new-identity", work / "operator.key", "--recovery-kit", old_kit, "--writer", "host")
    must("backup", place, "--from", cluster.file(work / "before.db"))
    must("recipient", "test", place, "--identity", work / "operator.key", "--root-key", old_kit)
    must("recipient", "replace", place, "--root-key", old_kit, "--keys", work / "new", "--yes")
    kit = (work / "new/recovery-kit.txt").rename(directory / "kit.txt")
    (work / "new/operator.key").rename(directory / "operator.key")
    must("recipient", "rotate", place, "--root-key", kit)
    cluster.put(b"after", b"the replacement")
    must("backup", place, "--from", cluster.file(work / "after.db"))
    for file in (kit, old_kit):  # Strip the comments, which contain this directory's path.
        file.write_text("".join(line for line in file.read_text().splitlines(True) if not line.startswith("#")))
    shutil.rmtree(work)
    shutil.rmtree(place / "gc", ignore_errors=True)


if __name__ == "__main__":
    write(Path(sys.argv[1]))
