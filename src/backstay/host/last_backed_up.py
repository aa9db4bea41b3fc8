"""Which data directory a backup has last read at an address, if no unit, manifest or container of this host explains it.

The saved command lines cannot tell that: the timer's service may not read the settings of a process with more capabilities.
"""

import hashlib
import json
import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from backstay.durable import LocalDisk, durable_file, make_directories
from backstay.durable.state_directory import StateDirectory
from backstay.errors import BackstayError
from backstay.etcd.connection_options import share_an_endpoint
from backstay.runtime import file_status
lazy from backstay.runtime.small_files import read_small

_log = logging.getLogger(__name__)

_SUFFIX = ".last"


class LastBackedUp(NamedTuple):
    """`directory` is None if it is unknown. Backups have read that etcd `since` then, in seconds since 1970."""

    file: Path
    endpoints: tuple[str, ...]
    directory: Path | None
    since: float


def last_backed_up(state: Path, configuration: str, endpoints: Sequence[str]) -> LastBackedUp | None:
    """What the backstay.toml `configuration` has last backed up at one of the `endpoints`. It is "" for a backup without one."""
    found = (last for last in _records(state, configuration) if share_an_endpoint(last.endpoints, endpoints))
    return max(found, key=lambda last: last.since, default=None)


def save_backed_up(state: Path, configuration: str, endpoints: Sequence[str], directory: Path | None) -> None:
    """Raises nothing, because a backup must not fail for it."""
    last = last_backed_up(state, configuration, endpoints)
    if last is not None and last.directory == directory:
        return
    name = hashlib.sha256(json.dumps([configuration, *endpoints]).encode()).hexdigest()[:16]
    path = last.file if last is not None else StateDirectory(state).manual_starts / f"{name}{_SUFFIX}"
    fields = {"configuration": configuration, "endpoints": list(endpoints), "directory": str(directory or "")}
    try:
        make_directories(LocalDisk(), path.parent, 0o700)
        with durable_file(LocalDisk(), path, replaces=True) as file:
            file.write([json.dumps(fields).encode()])
    except (OSError, BackstayError) as problem:
        _log.info("cannot record the etcd data directory in %s: %s", path, problem)


def forget_backed_up(last: LastBackedUp) -> None:
    """An installed etcd has taken over the address."""
    with suppress(OSError):
        last.file.unlink()


def _records(state: Path, configuration: str) -> Iterator[LastBackedUp]:
    try:
        paths = list(file_status.glob(StateDirectory(state).manual_starts, f"*{_SUFFIX}"))
    except OSError:
        return
    for path in paths:
        try:
            fields = json.loads(read_small(path))
            if fields["configuration"] == configuration:
                directory = Path(fields["directory"]) if fields["directory"] else None
                yield LastBackedUp(path, tuple(fields["endpoints"]), directory, path.stat().st_mtime)
        except (OSError, ValueError, LookupError, TypeError) as problem:
            _log.info("cannot use %s: %r", path, problem)
