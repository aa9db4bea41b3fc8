"""The findings about backups that nothing was compared with, for repositories and for plain files."""

from __future__ import annotations

from collections.abc import Sequence

from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import advice
from backstay.history.chain import forgotten_in_a_row
from backstay.history.proof import StoredBackup
from backstay.repository.retention.break_holds import KeptBackup, LossFinding

_MOST_FIRST_BACKUPS = 3
"""The pods of a CronJob share a key, and each of the usual three nodes begins without a memory."""

BACKUP_UNCOMPARED = declare(
    "backup-uncompared",
    Severity.WARNING,
    "The backups have gone on, but none of them was compared with an earlier one, because a host has lost its state directory "
    "or was replaced. At the same time, etcd has lost many keys, has gone back, or has become another cluster. That earlier "
    "backup stays until you release it.",
    "compare it with etcd: `sudo backstay recover --plan --identity FILE`. If nothing is missing, release it with `backstay hold "
    "remove REPO ID --reason TEXT`; beside plain files, create the empty file NAME.released",
)


def uncompared_finding(place: str, kept: KeptBackup, *, release: str) -> Finding:
    """The finding about the `kept` backup in `place`. `release` is the step with which a person releases it."""
    finding = BACKUP_UNCOMPARED.at(
        place,
        f"no later backup was compared with {kept.name} of {kept.since:%Y-%m-%d %H:%M} UTC, and etcd may have lost data",
        remedy=advice(
            "compare it with etcd, on etcd's host: `sudo backstay recover --plan --identity FILE`; if nothing is missing, {}",
            release,
        ),
    )
    return LossFinding.of(finding, kept)


def forgetful_findings(place: str, backups: Sequence[StoredBackup]) -> tuple[Finding, ...]:
    """A finding if the host of the newest `backups` of a cluster loses its state directory again and again."""
    if (count := forgotten_in_a_row(backups)) <= _MOST_FIRST_BACKUPS:
        return ()
    evidence = f"the host remembered no earlier backup in its last {count} runs, so a loss of data may go unnoticed"
    remedy = "keep the state directory between runs: put it on a lasting volume, and name it in BACKSTAY_STATE_DIR"
    return (BACKUP_UNCOMPARED.at(place, evidence, remedy=remedy),)
