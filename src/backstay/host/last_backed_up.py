"""Records which data directory was last backed up at each address. This is needed to find the data of an etcd that has
no systemd unit, manifest or container on this host.

backstay also saves the command line and settings of such an etcd, but that is not always possible. If etcd has more
Linux capabilities than the backup service, the service may not be permitted to read them.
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
    """A record of the etcd that was last backed up at `endpoints`. `directory` is its data directory, or None if
    unknown. `since` is the Unix time at which backups of this etcd began.
    """

    file: Path
    endpoints: tuple[str, ...]
    directory: Path | None
    since: float


def last_backed_up(state: Path, configuration: str, endpoints: Sequence[str]) -> LastBackedUp | None:
    """Return the record of the etcd that was last backed up at one of `endpoints`, or None if there is none.
    `configuration` identifies the backstay.toml, and is empty if the backup did not use one.
    """
    found = (last for last in _records(state, configuration) if share_an_endpoint(last.endpoints, endpoints))
    return max(found, key=lambda last: last.since, default=None)


def save_backed_up(state: Path, configuration: str, endpoints: Sequence[str], directory: Path | None) -> None:
    """Record the data directory that was backed up at `endpoints`. Errors are only logged, because they must not cause
    the backup to fail.
    """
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
    """Delete the record of which data directory was last backed up at an address. This is used when a manually started
    etcd has been replaced by an installed one at the same address.
    """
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
