"""Reports backups that were never compared with a later backup, in both repositories and plain-file destinations."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.findings.backup_contents import BACKUP_UNCOMPARED
from backstay.history.chain import Measures, forgotten_in_a_row, sign_of_loss
from backstay.history.proof import StoredBackup
lazy from backstay.history.holds import KeptBackup, LossFinding

_MOST_FIRST_BACKUPS = 3
"""The number of consecutive backups without a baseline to tolerate. A CronJob's pods share a signing key, and each of
the usual three nodes starts with an empty state directory.
"""


class Gap(NamedTuple):
    """A gap in the chain of backup comparisons.

    `last` is the backup before the gap, `source` identifies it for `--from`, and `release` is the instruction for
    allowing it to expire.
    """

    last: StoredBackup
    source: str
    release: str
    is_plain: bool = False


def uncompared_findings(
    place: str,
    gaps: Iterable[Gap],
    backups: Sequence[StoredBackup],
    measures: Mapping[str, Measures],
    max_key_loss: float,
) -> Iterator[Finding]:
    """Yield a finding for each gap in the chain of comparisons that shows signs of data loss."""
    for gap in gaps:
        if sign := sign_of_loss(gap.last, backups, measures, max_key_loss):
            kept = KeptBackup(
                name=gap.last.id,
                source=gap.source,
                since=gap.last.time,
                until=sign.time,
                counts=sign.counts,
                is_plain=gap.is_plain,
            )
            yield _uncompared_finding(place, kept, gap.release)


def _uncompared_finding(place: str, kept: KeptBackup, release: str) -> Finding:
    finding = BACKUP_UNCOMPARED.at(
        place,
        f"etcd may have lost data since {kept.name} was taken at {kept.since:%Y-%m-%d %H:%M} UTC. backstay cannot "
        "confirm the loss because that backup has not been compared with a later one",
        remedy=advice(
            "compare the backup with etcd by running `sudo backstay recover --plan --identity FILE` on an etcd host; "
            "if no data is missing, {}",
            release,
        ),
    )
    return LossFinding.of(finding, kept)


def forgetful_findings(place: str, backups: Sequence[StoredBackup]) -> tuple[Finding, ...]:
    """Return a finding if the host that took the cluster's latest backups keeps losing its state directory between runs."""
    if (count := forgotten_in_a_row(backups)) <= _MOST_FIRST_BACKUPS:
        return ()
    evidence = (
        f"data loss may go undetected: in the last {count} runs, the backup host had no record of a previous backup "
        "to compare against"
    )
    remedy = (
        "preserve the state directory between runs by putting it on a persistent volume and setting "
        "BACKSTAY_STATE_DIR to its path"
    )
    return (BACKUP_UNCOMPARED.at(place, evidence, remedy=remedy),)
