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
"""How many backups in a row may be taken without a previous backup to compare against before this is reported.

Three are normal for a CronJob. Its pods share a signing key and so look like one host, but each of the usual three
nodes starts with an empty state directory.
"""


class Gap(NamedTuple):
    """A place in a sequence of backups where the later backups were not checked for data loss against an earlier one.

    `last` is that earlier backup, and `source` is its address or file name. `release` tells the operator how to allow
    the backup to expire.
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
    """Yield a finding for each backup that was never compared with a later backup, if there are signs that etcd lost
    data after it was taken.
    """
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
    """Return a finding if the backup host keeps losing its state directory between runs, so that data loss may go
    undetected. Only the host that took the cluster's latest backups is considered.
    """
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
