"""Removes incomplete files that killed processes of old releases (up to commit 6084967) have left under the name NAME.part.

Other programs use such names too. So a file is removed only if its content proves that backstay made it: backstay writes the first
two pages of a database last, so these pages are still empty in an incomplete database. The database is either NAME.part itself, or
`member/snap/db.part` in the directory NAME.part. Everything else stays, and `unproven` reports it.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
import time
from pathlib import Path

from backstay.runtime import file_status

_SUFFIX = ".part"
_PAGE_SIZES = (4096, 8192, 16384, 65536)
_THIRD_PAGE = (2).to_bytes(8, "little")
_STILL_SECONDS = 3600.0
"""Those releases did not lock their files. So a file counts as a leftover only if it has not changed for this time."""


def remove_released_leftover(final: Path) -> None:
    """Remove `NAME.part` beside `final` if it is proven to be a leftover."""
    path = final.with_name(final.name + _SUFFIX)
    with contextlib.suppress(OSError):
        if _is_half_a_directory(path):
            shutil.rmtree(path, ignore_errors=True)
        elif _is_half_a_database(path):
            path.unlink()


def unproven(final: Path) -> Path | None:
    """`NAME.part` beside `final`, if it exists. It may be an incomplete file of an older release, or belong to another program."""
    path = final.with_name(final.name + _SUFFIX)
    return path if os.path.lexists(path) else None


def _is_half_a_directory(path: Path) -> bool:
    if not stat.S_ISDIR(os.lstat(path).st_mode):
        return False
    half = Path("member", "snap", "db.part")
    found = {entry.relative_to(path) for entry in file_status.glob(path, "**/*")}
    return found == {half, *half.parents} - {Path()} and _is_half_a_database(path / half)


def _is_half_a_database(path: Path) -> bool:
    status = os.lstat(path)
    if not stat.S_ISREG(status.st_mode) or stat.S_IMODE(status.st_mode) != 0o600 or status.st_uid != os.geteuid():
        return False
    if time.time() - status.st_mtime < _STILL_SECONDS:
        return False
    with path.open("rb") as file:
        head = file.read(2 * _PAGE_SIZES[-1] + len(_THIRD_PAGE))
    return any(
        head[: 2 * size] == bytes(2 * size) and head[2 * size :][: len(_THIRD_PAGE)] in (b"", _THIRD_PAGE)
        for size in _PAGE_SIZES
    )
