"""Build the access and activity sections of the audit report: who could read the backups and when, and what operators
did. This module performs no I/O.

Access and key changes are derived from the trust documents, which are signed with the recovery kit. Other actions come
from the repository's audit log.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import pairwise
from typing import NamedTuple

from backstay.repository.record.entries import OK, Entry, Kind
from backstay.repository.trust.documents import Trust, TrustedRecipient
from backstay.text.plural import counted

ACTION_KINDS = (Kind.DEFRAGMENTATION, Kind.MOVE, Kind.OBJECT_RESTORE, Kind.KEY_RESTORE, Kind.SILENCE)
KEY_CHANGE = "key-change"
RECIPIENT = "recipient"
HOST = "host"
UNENCRYPTED = "unencrypted"
COVERAGE = "Only commands on authorised hosts are audited."


class Reader(NamedTuple):
    """A recipient or host that could read the backups in `repositories` from `since` to `until`. `until` is None if
    access has not ended.

    A recipient can decrypt all backups, whereas a host can decrypt only its own recent backups.
    """

    name: str
    role: str
    key: str
    since: datetime
    until: datetime | None = None
    repositories: tuple[str, ...] = ()


class Action(NamedTuple):
    """A manual or scheduled action in the audit report. `kind` is `KEY_CHANGE` or the kind of the log entry."""

    time: datetime
    kind: str
    text: str
    repositories: tuple[str, ...] = ()
    host: str = ""
    user: str = ""
    number: int | None = None
    result: str = OK

    @property
    def actor(self) -> str:
        """Who performed the action. Key changes are attributed to the recovery kit because trust documents do not
        record the user.
        """
        if self.kind == KEY_CHANGE:
            return "recovery kit"
        return f"{self.user or 'schedule'} on {self.host}"


def readers(histories: Mapping[str, Sequence[Trust]], since: datetime, until: datetime) -> list[Reader]:
    """Return everyone who had access during the period. `histories` maps each repository to its trust documents, oldest first."""
    merged: dict[tuple[object, ...], Reader] = {}
    for name, history in histories.items():
        for reader in _readers_of(history):
            if reader.since <= until and (reader.until is None or reader.until >= since):
                key = (reader.name, reader.role, reader.key, _minute(reader.since), _minute(reader.until))
                known = merged.get(key, reader)
                merged[key] = known._replace(repositories=(*known.repositories, name))
    return sorted(merged.values(), key=lambda reader: (reader.role == HOST, reader.since, reader.name))


def actions(
    histories: Mapping[str, Sequence[Trust]], entries: Iterable[Entry], since: datetime, until: datetime
) -> list[Action]:
    """Return the period's key changes and logged actions, oldest first. An action in several repositories is normally
    listed once.
    """
    changes = (
        (name, Action(after.time, KEY_CHANGE, _change_text(before, after)))
        for name, history in histories.items()
        for before, after in pairwise(history)
    )
    recorded = ((entry.repository, _action_of(entry)) for entry in entries if entry.kind in ACTION_KINDS)
    merged: dict[Action, Action] = {}
    for name, action in (*changes, *recorded):
        if since <= action.time <= until:
            key = action._replace(time=_minute(action.time) or action.time) if action.kind == KEY_CHANGE else action
            if key in merged and name in merged[key].repositories:  # The same change was made twice within a minute.
                key = action
            known = merged.get(key, action)
            merged[key] = known._replace(repositories=(*known.repositories, name))
    return sorted(merged.values(), key=lambda action: action.time)


def _minute(time: datetime | None) -> datetime | None:
    """Truncate `time` to the minute, because a single command updates the repositories at slightly different times."""
    return time and time.replace(second=0, microsecond=0)


def _readers_of(history: Sequence[Trust]) -> Iterator[Reader]:
    present: dict[tuple[str, str], Reader] = {}
    for trust in history:
        listed = {(reader.role, reader.key): reader for reader in _listed(trust)}
        for key in [key for key in present if key not in listed]:
            yield present.pop(key)._replace(until=trust.time)
        present = listed | present
    yield from present.values()


def _listed(trust: Trust) -> Iterator[Reader]:
    if not trust.recipients:
        yield Reader("anyone with access to the storage", UNENCRYPTED, "", trust.time)
    yield from (Reader(recipient.label, RECIPIENT, recipient.id, trust.time) for recipient in trust.recipients)
    yield from (Reader(one.label, HOST, one.key[:16], trust.time) for one in trust.writers if one.revoked is None)


def _change_text(before: Trust, after: Trust) -> str:
    changes = ["the recovery kit was replaced"] if after.root != before.root else []
    changes += _recipient_changes(before.recipients, after.recipients)
    for writer in after.writers:
        earlier = before.writer(writer.key)
        was_admitted = earlier is not None and earlier.revoked is None
        if was_admitted != (writer.revoked is None):
            changes.append(f"host {writer.label} was {'revoked' if was_admitted else 'admitted'}")
        elif earlier is not None and earlier.maintains != writer.maintains:
            changes.append(
                f"host {writer.label} is {'now' if writer.maintains else 'no longer'} allowed to delete backups"
            )
    if after.format != before.format:
        changes.append(f"the repository was upgraded to format {after.format}")
    return "; ".join(changes) or "the hosts' encryption keys were rotated"


def _recipient_changes(before: Sequence[TrustedRecipient], after: Sequence[TrustedRecipient]) -> Iterator[str]:
    removed = [one.label for one in before if all(one.id != other.id for other in after)]
    added = [one.label for one in after if all(one.id != other.id for other in before)]
    for label in added:
        yield f"the key of recipient {label} was replaced" if label in removed else f"recipient {label} was added"
    yield from (f"recipient {label} was removed" for label in removed if label not in added)


def _action_of(entry: Entry) -> Action:
    text = _entry_text(entry)
    if entry.result != OK:
        attempt = "a defragmentation" if entry.kind is Kind.DEFRAGMENTATION else "a restore"
        text = f"{text}, but did not complete ({entry.result})" if entry.count else f"{attempt} failed ({entry.result})"
    return Action(entry.time, entry.kind.value, text, (), entry.host, entry.user, entry.count, entry.result)


def _entry_text(entry: Entry) -> str:
    count = entry.count or 0
    match entry.kind:
        case Kind.DEFRAGMENTATION:
            return f"defragmented {counted(count, 'member')}"
        case Kind.OBJECT_RESTORE:
            return f"restored {counted(count, 'Kubernetes object')}"
        case Kind.KEY_RESTORE:
            return f"restored {counted(count, 'etcd key')}"
        case Kind.MOVE:
            return f"moved the repository from {entry.origin} to {entry.destination}"
        case _ if entry.until is not None:
            return f"silenced alerts until {entry.until:%Y-%m-%d %H:%M} UTC: {entry.reason}"
        case _:
            return "ended the silence"
