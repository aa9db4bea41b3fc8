"""Accepts a loss that `status` shows, in all its places. Holds that a person has made are no part of an event, so they stay."""

from __future__ import annotations

import os
from collections.abc import Sequence
from datetime import datetime

from backstay import errors
from backstay.backups.agent.status import ClusterStatus
from backstay.backups.plain.file_names import HOLD_SUFFIX, RELEASE_SUFFIX
from backstay.backups.retention.mark import require_maintainer
from backstay.errors.suggest import advice, fragment
from backstay.history.events import Event
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.retention.break_holds import KeptBackup, open_breaks
from backstay.repository.retention.holds import release_hold
from backstay.resolve.repositories import Access, opened_repository, opened_store, state_of
from backstay.telemetry import SilentReporter


def choose_event(statuses: Sequence[ClusterStatus], at: datetime | None) -> tuple[ClusterStatus, Event]:
    """The only event with a warning, or the one whose backup was made `at` that time. Raises `USAGE`.

    A person who accepts one loss may not have seen another, so nothing is guessed.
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
    by_id = advice("to end a single hold, give REPO and the id that `backstay hold list REPO` shows")
    raise errors.USAGE.error(
        "several losses wait for your decision" if meant else "no such loss waits for your decision",
        why="\n".join(choices),
        next_step=advice("add the options of one of these; {}", by_id) if choices else by_id,
    )


def give_up(kept: KeptBackup, location: str, access: Access, reason: str, now: datetime) -> None:
    """Let the backup before a loss expire in one place. Raises the errors of the storage, and `SIGNING_KEY_INVALID`."""
    if kept.is_plain:
        with opened_store(location, access) as store:
            if kept.kind is None:
                store.put(kept.name + RELEASE_SUFFIX, f"{reason}\n".encode())
            else:
                store.delete(kept.name + HOLD_SUFFIX)
        return
    with opened_repository(location, access, SilentReporter()) as repository:
        key = state_of(access, repository).maintaining_key()
        require_maintainer(repository, key)
        if kept.kind is None:
            put_release(repository, Release(time=now, points=(kept.name,), reason=reason), key, os.urandom)
        for hold in (hold for hold in open_breaks(repository) if hold.id == kept.hold):
            release_hold(repository, hold, reason, key, now=now, entropy=os.urandom)
