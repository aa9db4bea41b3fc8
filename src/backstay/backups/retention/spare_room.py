"""The room on a repository's disk that the archive and extra backups must leave to the scheduled backups."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import require_room
from backstay.durable.room import SCRATCH_PER_BYTE
from backstay.policy.archive import room_for_backups
from backstay.policy.retention.policy import EXTRA_KEPT, Policy
from backstay.repository import object_names
from backstay.repository.repository import Repository

_WHAT = "the next scheduled backups, which come first"


def require_spare_room(
    repository: Repository, lineage: str, policy: Policy, scratch: Path | None = None, database_bytes: int = 0
) -> None:
    """Raise `TARGET_FULL` unless the scheduled backups have their room until what is stored now expires.

    `scratch` may be on the same disk. The free room of a bucket is unknown, and is not checked.
    """
    directory = Path(repository.store.location)
    if not directory.is_dir():
        return
    bases = repository.store.list(f"{object_names.RUNS}{lineage}/{ObjectClass.BASE.label}/")
    needed = room_for_backups(policy, [base.size for base in bases], max(policy.all_within, EXTRA_KEPT))
    with suppress(OSError):
        if scratch is not None and os.stat(scratch).st_dev == directory.stat().st_dev:
            needed += SCRATCH_PER_BYTE * database_bytes
    require_room(directory, needed, _WHAT, can_wait=True)
