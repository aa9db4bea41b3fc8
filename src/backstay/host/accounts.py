"""Looks up user and group IDs in the system account database, or in `etc/passwd` and `etc/group` under an alternative root."""

import contextlib
import grp
import pwd
from pathlib import Path


def ids_of(root: Path, user: str, group: str = "") -> tuple[int, int] | None:
    """Return the UID of `user` and the GID of `group`, which defaults to the user's primary group. Return None if
    either name is unknown. Numeric IDs are accepted even if they have no account entry.
    """
    found = _user(root, user)
    if found is None:
        return None
    own_group = _group(root, group) if group else found[1]
    return None if own_group is None else (found[0], own_group)


def groups_of(root: Path, user: str) -> frozenset[int]:
    """Return the IDs of the groups that list `user` as a member in `etc/group` under `root`."""
    try:
        rows = [line.split(":") for line in (root / "etc/group").read_text(errors="replace").splitlines()]
    except OSError:
        return frozenset()
    return frozenset(int(row[2]) for row in rows if len(row) > 3 and row[2].isdigit() and user in row[3].split(","))


def _user(root: Path, name: str) -> tuple[int, int] | None:
    if root == Path("/"):
        with contextlib.suppress(KeyError):
            known = pwd.getpwuid(int(name)) if name.isdigit() else pwd.getpwnam(name)
            return known.pw_uid, known.pw_gid
    for row in _rows(root / "etc/passwd", 4):
        if name in (row[0], row[2]):
            return int(row[2]), int(row[3])
    return (int(name), int(name)) if name.isdigit() else None


def _group(root: Path, name: str) -> int | None:
    if name.isdigit():
        return int(name)
    if root == Path("/"):
        with contextlib.suppress(KeyError):
            return grp.getgrnam(name).gr_gid
    return next((int(row[2]) for row in _rows(root / "etc/group", 3) if row[0] == name), None)


def _rows(path: Path, fields: int) -> list[list[str]]:
    """Parse a passwd or group file, returning the rows with valid IDs (such as `etcd:x:998:998:...`)."""
    try:
        rows = [line.split(":") for line in path.read_text(errors="replace").splitlines()]
    except OSError:
        return []
    return [row for row in rows if len(row) >= fields and all(field.isdigit() for field in row[2:fields])]
