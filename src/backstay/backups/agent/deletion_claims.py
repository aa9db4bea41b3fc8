"""The claims with which hosts agree on one extra backup and one notice. The functions raise the errors of the storage."""

from collections.abc import Mapping
from datetime import datetime, timedelta

from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.repository.notes.note import writer
from backstay.repository.notes.turns import TurnNotes


def claim_extra_backup(copy: RepositoryCopy, after: datetime, now: datetime, max_wait: timedelta) -> str:
    """Claim the extra backup that follows the one of the time `after`. Returns the other host that works on it, if any."""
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
    """Claim the notices about namespaces, which are named by their create revisions. Returns those that others have claimed.

    The pods of a CronJob share one key, so a host knows its own claim by the microsecond at which it has `noticed` the deletion.
    """
    with copy.opened() as repository:
        key = copy.state_of(repository).signing_key()
        notes = TurnNotes(repository, copy.cluster)
        notes.prune_notices(now)
        claims = {revision: notes.claim_notice(revision, time, key) for revision, time in noticed.items()}
    return {revision for revision, claim in claims.items() if claim is not None and claim.time != noticed[revision]}
