"""The finding about a backup that nothing was compared with, for repositories and for plain files."""

from __future__ import annotations

from datetime import datetime

from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import advice

BACKUP_UNCOMPARED = declare(
    "backup-uncompared",
    Severity.WARNING,
    "The backups have gone on, but none of them was compared with an earlier one, because a host has lost its state directory "
    "or was replaced. If etcd lost its data at the same time, only that earlier backup has it. It stays until you release it.",
    "compare it with etcd: `sudo backstay recover --plan --identity FILE`. If nothing is missing, release it with `backstay hold "
    "remove REPO ID --reason TEXT`; beside plain files, create the empty file NAME.released",
)


def uncompared_finding(place: str, backup: str, time: datetime, *, release: str) -> Finding:
    """The finding about `backup` in `place`. `release` is the step with which a person releases it."""
    return BACKUP_UNCOMPARED.at(
        place,
        f"no later backup was compared with {backup} of {time:%Y-%m-%d %H:%M} UTC, so etcd may have lost data since then",
        remedy=advice(
            "compare it with etcd, on etcd's host: `sudo backstay recover --plan --identity FILE`; if nothing is missing, {}",
            release,
        ),
    )
