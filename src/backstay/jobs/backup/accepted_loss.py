"""Acknowledges a data loss event reported by `status`, in all affected destinations.

Retention holds that were created manually are not part of the event and are kept. Acknowledgements are normally stored
in each affected repository, and also in a local file for unreachable destinations:

    STATE/clusters/<cluster>/accepted-losses
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.agent.status import ClusterStatus
from backstay.backups.plain.file_names import HOLD_SUFFIX, RELEASE_SUFFIX
from backstay.backups.retention.mark import require_maintainer
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk, make_directories, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.errors.suggest import advice, fragment
from backstay.formats.acceptance import Acceptance
from backstay.history.acceptance import acceptance_of, encode_acceptance
from backstay.history.events import Event
from backstay.history.holds import KeptBackup
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.retention.break_holds import open_breaks
from backstay.repository.retention.holds import release_hold
from backstay.resolve.repositories import Access, opened_repository, opened_store, state_of
from backstay.telemetry import SilentReporter


def choose_event(statuses: Sequence[ClusterStatus], at: datetime | None) -> tuple[ClusterStatus, Event]:
    """Select the data loss event to acknowledge. `at` is the time of the last backup before the loss. If it is None,
    select the only unresolved event.

    Raises `Usage` unless exactly one event matches, because an operator who acknowledges one loss may be unaware of
    another.
    """
    events = [(status, event) for status in statuses for event in status.events]
    if at is None:
        meant = [(status, event) for status, event in events if not event.is_over]
    else:
        meant = [(status, event) for status, event in events if event.backup.since.replace(microsecond=0) == at]
    if len(meant) == 1:
        return meant[0]
    choices = [
        f"{fragment('--cluster {} --at {}', status.cluster, event.name)}: {event.sentence(status.now)}"
        for status, event in events
    ]
    by_id = advice("to remove a single hold, specify REPO and the hold ID from `backstay hold list REPO`")
    raise errors.Usage(
        "there are several unacknowledged data loss events"
        if meant
        else "no unacknowledged data loss event matches the specified options",
        why="\n".join(choices),
        next_step=advice("rerun the command with the options shown for one of these events; {}", by_id)
        if choices
        else by_id,
    )


def note_for_other_places(status: ClusterStatus, event: Event) -> Acceptance | None:
    """Return an acknowledgement of the data loss `event` that other destinations can apply too.

    Return None if they could mistake it for an earlier event in `status`. This cannot happen with a mass deletion,
    which is identified by its key counts.
    """
    is_ambiguous = not event.backup.is_deletion and any(one.backup.since < event.backup.since for one in status.events)
    return None if is_ambiguous else acceptance_of(status.cluster, event.backup)


def remember_on_host(access: Access, cluster: str, note: Acceptance) -> None:
    """Save a data loss acknowledgement on this host.

    Errors are ignored. At worst, the operator must acknowledge the loss again for a destination that was unreachable.
    """
    file, disk = _notes_file(access, cluster), LocalDisk()
    with suppress(OSError, errors.BackstayError):
        make_directories(disk, file.parent, 0o700)
        rewrite(disk, file, "\n".join([*noted_on_host(access, cluster), encode_acceptance(note)]).encode(), mode=0o600)


def noted_on_host(access: Access, cluster: str) -> list[str]:
    """Return the data loss acknowledgements saved by `remember_on_host`."""
    with suppress(OSError, ValueError):
        return _notes_file(access, cluster).read_text(encoding="ascii").splitlines()
    return []


def _notes_file(access: Access, cluster: str) -> Path:
    return StateDirectory(access.state_directory).cluster(cluster).accepted_losses


def give_up(
    kept: KeptBackup,
    location: str,
    access: Access,
    reason: str,
    now: datetime,
    *,
    note: Acceptance | None = None,
    keys: Sequence[SigningKey] = (),
) -> None:
    """Allow the last backup before a data loss to expire in one destination. Raises `SigningKeyInvalid` or a storage
    error.

    If the destination is a repository, the operator's acknowledgement of the loss (`note`) is stored there so that
    other hosts see it. `keys` are the signing keys to use if the state directory does not contain one.
    """
    if kept.is_plain:
        with opened_store(location, access) as store:
            if kept.kind is None:
                store.put(kept.name + RELEASE_SUFFIX, f"{reason}\n".encode())
            else:
                store.delete(kept.name + HOLD_SUFFIX)
        return
    with opened_repository(location, access, SilentReporter()) as repository:
        trusted = (key for key in keys if repository.trust.writer(key.public) is not None)
        key = state_of(access, repository, next(trusted, None)).maintaining_key()
        require_maintainer(repository, key)
        if kept.kind is None:
            put_release(repository, Release(time=now, points=(kept.name,), reason=reason), key, os.urandom)
        for hold in (hold for hold in open_breaks(repository) if hold.id == kept.hold):
            release_hold(repository, hold, reason, key, now=now, entropy=os.urandom)
        if note:
            put_release(repository, Release(time=now, points=(kept.name,), accepted=note), key, os.urandom)
