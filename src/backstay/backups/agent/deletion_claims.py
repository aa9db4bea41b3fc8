"""Coordinate hosts through claims in the repository, so that only one host takes an extra backup or sends a deletion
notice. Storage errors are propagated to the caller.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta

from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.repository.notes.note import writer
from backstay.repository.notes.turns import TurnNotes


def claim_extra_backup(copy: RepositoryCopy, after: datetime, now: datetime, max_wait: timedelta) -> str:
    """Claim the task of taking the next extra backup after the one taken at `after`.

    If another host claimed it less than `max_wait` ago, return that host's name. Otherwise, return an empty string.
    """
    with copy.opened() as repository:
        hosts = len(repository.trust.writers)
        key = copy.state_of(repository).signing_key()
        for number in range(hosts if hosts > 1 else 0):
            earlier = TurnNotes(repository, copy.cluster).claim("extra", after, number, now, key)
            if earlier is None or earlier.host == writer(repository, key.public):
                break
            if abs(now - earlier.time) < max_wait:
                return earlier.host
    return ""


def claim_notices(copy: RepositoryCopy, noticed: Mapping[int, datetime], now: datetime) -> set[int]:
    """Claim the deletion notices for namespaces, which are identified by create revision. Returns the revisions that
    other hosts have already claimed.

    The pods of a CronJob share a signing key, so a host recognises its own claim by the microsecond timestamp in
    `noticed`.
    """
    with copy.opened() as repository:
        key = copy.state_of(repository).signing_key()
        notes = TurnNotes(repository, copy.cluster)
        notes.prune_notices(now)
        claims = {revision: notes.claim_notice(revision, time, key) for revision, time in noticed.items()}
    return {revision for revision, claim in claims.items() if claim is not None and claim.time != noticed[revision]}
