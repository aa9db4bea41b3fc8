"""Ensure that only one host takes an extra backup or sends a deletion notice. Hosts coordinate by writing a claim for
the task to the repository. Storage errors are propagated to the caller.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta

from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.repository.notes.note import writer
from backstay.repository.notes.turns import TurnNotes


def claim_extra_backup(copy: RepositoryCopy, after: datetime, now: datetime, max_wait: timedelta) -> str:
    """Try to reserve the next extra (unscheduled) backup for this host, so that other hosts do not take it too. `after`
    is the time of today's last extra backup, or midnight.

    Return an empty string if this host may take the backup, or the name of another host that reserved it less than
    `max_wait` ago.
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
    """Ensure that only one host sends the notification for each deleted namespace, by writing a claim to the
    repository. Return the namespaces that other hosts have already claimed, identified by their create revision.

    The pods of a CronJob share a signing key, so the signature does not show which of them wrote a claim. A host
    instead recognises its own claim by the timestamp, which matches the time in `noticed` to the microsecond.
    """
    with copy.opened() as repository:
        key = copy.state_of(repository).signing_key()
        notes = TurnNotes(repository, copy.cluster)
        notes.prune_notices(now)
        claims = {revision: notes.claim_notice(revision, time, key) for revision, time in noticed.items()}
    return {revision for revision, claim in claims.items() if claim is not None and claim.time != noticed[revision]}
