"""Read the etcd history snapshots that `kube restore` in version 0.7.0 left on a host, until they expire.

    STATE/kube-restore/etcd-<time>.db.age
    /dev/shm/backstay-<uid>/history.key

The key is stored only in memory, so the snapshots cannot be read after the host reboots.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from backstay.durable.state_directory import KUBE_RESTORE
from backstay.runtime import file_status
lazy from backstay.crypto.identity_files import read_age_identities
lazy from backstay.durable.shared_memory import private_directory
lazy from backstay.snapshot.opened import Unpacking

_KEPT_FOR = timedelta(days=7)
_PATTERN = "etcd-*.db.age"


def with_legacy_key(unpacking: Unpacking, file: Path) -> Unpacking:
    """Return the options for opening `file`. If it is a snapshot that `kube restore` left behind in backstay 0.7.0, the
    options use the legacy key for those snapshots. Otherwise, `unpacking` is returned unchanged.
    """
    return replace(unpacking, identities=_identities) if file.match(f"{KUBE_RESTORE}/{_PATTERN}") else unpacking


def legacy_files(directory: Path) -> list[Path]:
    """Return the legacy history snapshots in `directory`, newest first."""
    with suppress(OSError):
        return sorted(file_status.glob(directory, _PATTERN), reverse=True)
    return []


def remove_expired(directory: Path) -> None:
    """Remove the snapshots that are older than seven days."""
    with suppress(OSError):
        for file in legacy_files(directory):
            if datetime.now(UTC) - modification_time(file) > _KEPT_FOR:
                file.unlink()


def modification_time(file: Path) -> datetime:
    """Return the modification time of a snapshot file. Raises `OSError`."""
    return datetime.fromtimestamp(file.stat().st_mtime, UTC)


def _identities() -> Sequence[Any]:
    """Return this user's private key for the snapshots that backstay 0.7.0 left on the host. The key is stored only in
    memory, so it is lost at a reboot.
    """
    if (directory := private_directory()) is not None:
        file = directory / "history.key"
        with suppress(OSError):
            return read_age_identities([(str(file), file.read_text(encoding="ascii"))])
    return ()
