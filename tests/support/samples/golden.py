"""Access to the golden files of five etcd releases in `tests/data/etcd`, and to the results that etcd itself reported
for them (see the README.md there).

Only this module knows where the files are and how they are packed. Archives and expectations are identified by their
path without the extension: `3.5.35/killed`, `damaged-dirs/3.5.35-torn-short`, `damaged/00-good`,
`foreign-minimal/minimal`.

    golden.snapshot("3.5.35")                           # the bytes of the snapshot file
    golden.expectation("3.5.35/snapshot")               # what etcd 3.5.35 reported for it
    golden.damaged("05-flip-in-value")                  # the bytes of a corrupt snapshot
    golden.unpack("3.5.35/killed", tmp_path / "data")   # a data directory (the parent of `member/`)
"""

import json
import lzma
import tarfile
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2] / "data" / "etcd"


def _names(pattern: str, ending: str) -> tuple[str, ...]:
    return tuple(sorted(path.relative_to(ROOT).as_posix().removesuffix(ending) for path in ROOT.glob(pattern)))


VERSIONS = ("3.4.23", "3.5.1", "3.5.35", "3.6.16", "3.7.3")
"""The etcd releases with golden files. Each has a snapshot and the data directory of a killed member."""

KILLED = _names("*/killed.tar.xz", ".tar.xz")
"""The golden data directories left by `kill -9`, such as `3.5.35/killed`."""

COMPACTING = _names("*/compacting.tar.xz", ".tar.xz")
"""The golden data directories of members killed during a compaction, such as `3.5.35/compacting`."""

DAMAGED = tuple(name.removeprefix("damaged/") for name in _names("damaged/*.db.xz", ".db.xz"))
"""The names of the corrupt golden snapshots, plus the intact `00-good`. Pass a name to `damaged()`, or `damaged/NAME`
to `expectation()`.
"""

DAMAGED_DIRS = _names("damaged-dirs/*.tar.xz", ".tar.xz")
"""The corrupt golden data directories, such as `damaged-dirs/3.5.35-torn-short`."""

FOREIGN_MINIMAL = "foreign-minimal/minimal"
"""A minimal data directory that was not written by etcd but that every etcd release can start from."""


def snapshot(version: str) -> bytes:
    """Return the golden snapshot saved by etcd `version`, including its checksum trailer."""
    return lzma.decompress((ROOT / version / "snapshot.db.xz").read_bytes())


def damaged(name: str) -> bytes:
    """Return the corrupt snapshot `name`, which must be in `DAMAGED`."""
    return lzma.decompress((ROOT / "damaged" / f"{name}.db.xz").read_bytes())


def expectation(name: str) -> dict[str, Any]:
    """Return the results that etcd reported for the snapshot or data directory `name`. If `name` is a whole group, such
    as `damaged`, return the entire expectations file of that group.
    """
    own = ROOT / f"{name}.expect.json"
    if own.exists():
        found: dict[str, Any] = json.loads(own.read_bytes())
        return found
    folder, _, entry = name.partition("/")
    shared: dict[str, Any] = json.loads((ROOT / folder / "expect.json").read_bytes())
    if not entry or name == FOREIGN_MINIMAL:
        return shared
    # The expect.json of the corrupt snapshots also contains the expected results for the intact snapshot.
    chosen: dict[str, Any] = shared.get("cases", shared)[entry]
    return chosen


def unpack(archive_name: str, target: Path) -> Path:
    """Unpack the golden data directory `archive_name` to `target`, preserving file modes, and return `target`."""
    target.mkdir(mode=0o700, parents=True)
    with tarfile.open(ROOT / f"{archive_name}.tar.xz") as archive:
        archive.extractall(target, filter="tar")
    return target
