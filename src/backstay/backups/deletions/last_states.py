"""Link a mass deletion warning to the matching entry in the deletion log, which records the last restore point before
the deletion. This module performs no I/O.
"""

from collections.abc import Sequence
from dataclasses import replace

from backstay.backups.deletions.log import MANY_KEYS, Deletion, as_time
from backstay.errors.findings import Finding
from backstay.history.events import Event, find_events
from backstay.history.holds import LastState, LossFinding


def records_of(event: Event, deletions: Sequence[Deletion]) -> list[Deletion]:
    """Return the logged deletions that best match the data loss `event` and whose data was saved. The first of them
    identifies the restore point from before the event.
    """
    if not event.backup.is_deletion:
        return []
    since = event.backup.since.timestamp()
    until = event.backup.until.timestamp() + 1  # Add a second because plain-file names have one-second resolution.
    during = [one for one in deletions if one.saved_contents and since <= one.noticed and one.began_by < until]
    during.sort(key=lambda one: one.revision or 0)
    named = [one for one in during if one.is_namespace and one.name in event.namespaces]
    # Prefer a namespace deletion to a drop in the key count, because it shows more reliably when the incident began. A
    # drop can start with an unrelated deletion, and it becomes visible only after the namespace is already Terminating.
    massive = [one for one in during if one.massive_at and one.key != MANY_KEYS]
    falls = [one for one in during if one.key == MANY_KEYS]
    return named or massive or falls[-1:]


def with_last_states(findings: Sequence[Finding], deletions: Sequence[Deletion]) -> tuple[Finding, ...]:
    """Return `findings` with each mass deletion annotated with the last restore point before it, taken from `deletions`."""
    changed: dict[Finding, Finding] = {}
    for event in find_events(findings):
        if records := records_of(event, deletions):
            state = _last_state(records[0], event, deletions)
            changed |= {one: LossFinding.of(one, replace(kept, last_state=state)) for one, kept in event.kept.items()}
    return tuple(changed.get(finding, finding) for finding in findings)


def _last_state(first: Deletion, event: Event, deletions: Sequence[Deletion]) -> LastState:
    assert first.saved is not None
    is_gone_once = not first.exists_again and sum(one.key == first.key for one in deletions) == 1
    return LastState(
        source=first.saved.source,
        at=first.state or str(first.revision),
        is_plain=first.saved.is_file,
        is_found_by_name=is_gone_once and event.namespaces == [first.name] and not first.saved.is_file,
        time=None if first.time is None else as_time(first.began_by),
    )
