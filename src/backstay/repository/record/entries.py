"""The entries of the record. They have times, names of hosts and repositories, ids and codes, but no key or value of etcd."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime, timedelta
from enum import Enum
from typing import Any

from backstay.repository.document_fields import Fields, time_text
from backstay.runtime.quick_dataclass import dataclass

OK = "ok"
"""The result of anything that has succeeded."""
JOINED, ROLLED_BACK = "joined", "rolled-back"
"""The results of a recovery that has added a member to a running cluster, and of one that was undone."""
WRITTEN_OFF = "written-off"
"""The result of the deletion of a backup that was damaged beyond repair."""
STALE = "snapshot-stale"
"""The result of a backup that exists, but counts for no RPO."""
RETIRED = "retired"
"""The result of the verdict with which the promise to a cluster ends. For a renamed cluster, `subject` is its new name."""
_KEYS = re.compile(r"([0-9]{1,18}) keys")
"""Earlier releases refuse an unknown field, so a backup has its number of keys in the field `level`."""
_REVISION = "revision"
"""For the same reason, a backup has its revision as the `cause` of this code in the field `troubles`."""
_NUMBER = re.compile(r"[0-9]{1,19}")
_LARGEST = 1 << 36
"""The limit of a duration, so that it can be added to any time of today."""


class Kind(Enum):
    """What an entry is about."""

    BACKUP = "backup"
    DRILL = "drill"
    BREAK = "break"
    RECOVERY = "recovery"
    DELETION = "deletion"
    VERDICT = "verdict"


@dataclass(frozen=True, slots=True, kw_only=True)
class Promise:
    """What backstay.toml has promised. `repositories` has the name and the RPO of each; `retention` is for people."""

    rpo: timedelta
    rto: timedelta
    retention: str
    repositories: tuple[tuple[str, timedelta], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedTrouble:
    """A trouble in a verdict. `cause` is the code of the error or finding behind it, if only the host could see that."""

    code: str
    repository: str = ""
    cause: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One event. `result` is `OK`, or says what went wrong. `subject` is the id of a backup or of a recovery.

    `repository` is a name from backstay.toml; it is empty if the entry is about the repository that holds it.
    """

    kind: Kind
    time: datetime
    host: str = ""
    result: str = OK
    repository: str = ""
    subject: str = ""
    milliseconds: int | None = None
    level: str = ""
    """Of a drill: the level of verification that it has reached."""
    previous: datetime | None = None
    """Of a backup: the time of the backup before it in its lineage. It shows whether the record lacks that one.

    Of a recovery: the time of the restored data, if later writes were discarded or may have been.
    """
    keys: int | None = None
    """Of a backup: how many of its keys count for `max_key_loss`."""
    revision: int | None = None
    """Of a backup: etcd's revision. It shows a host without a key or a memory that etcd has gone back."""
    made: datetime | None = None
    """Of a deletion: the time of the deleted backup. Of a recovery: that of the last discarded write, if it is known."""
    promise: Promise | None = None
    troubles: tuple[RecordedTrouble, ...] = ()


def retirement(time: datetime, new_name: str = "") -> Entry:
    """The entry that ends the promise to a cluster."""
    return Entry(kind=Kind.VERDICT, time=time, result=RETIRED, subject=new_name)


def encode_entry(entry: Entry) -> dict[str, Any]:
    """The fields of an entry. Empty ones are left out."""
    revision = () if entry.revision is None else (RecordedTrouble(code=_REVISION, cause=str(entry.revision)),)
    fields = {
        "kind": entry.kind.value,
        "time": time_text(entry.time),
        "host": entry.host,
        "result": entry.result,
        "repository": entry.repository,
        "subject": entry.subject,
        "milliseconds": entry.milliseconds,
        "level": entry.level if entry.keys is None else f"{entry.keys} keys",
        "previous": entry.previous and time_text(entry.previous),
        "made": entry.made and time_text(entry.made),
        "promise": entry.promise and _encode_promise(entry.promise),
        "troubles": [
            _filled({"code": trouble.code, "repository": trouble.repository, "cause": trouble.cause})
            for trouble in (*entry.troubles, *revision)
        ],
    }
    return _filled(fields)


def decode_entry(fields: Fields) -> Entry:
    """Raises `OBJECT_DAMAGED`, and `REPOSITORY_NEWER` for an unknown field."""
    level = _optional_text(fields, "level")
    keys = _KEYS.fullmatch(level)
    troubles = tuple(map(_decode_trouble, fields.objects("troubles"))) if fields.has("troubles") else ()
    revisions = {one: int(one.cause) for one in troubles if one.code == _REVISION and _NUMBER.fullmatch(one.cause)}
    entry = Entry(
        kind=Kind(fields.text("kind", _KINDS)),
        time=fields.time("time"),
        host=_optional_text(fields, "host"),
        result=fields.text("result"),
        repository=_optional_text(fields, "repository"),
        subject=_optional_text(fields, "subject"),
        milliseconds=fields.number("milliseconds", highest=_LARGEST) if fields.has("milliseconds") else None,
        level="" if keys else level,
        keys=int(keys[1]) if keys else None,
        previous=fields.time("previous") if fields.has("previous") else None,
        made=fields.time("made") if fields.has("made") else None,
        promise=_decode_promise(fields.object("promise")) if fields.has("promise") else None,
        revision=next(iter(revisions.values()), None),
        troubles=tuple(one for one in troubles if one not in revisions),
    )
    fields.finish()
    return entry


_KINDS = "|".join(kind.value for kind in Kind)


def _filled(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value not in (None, "", [])}


def _optional_text(fields: Fields, name: str) -> str:
    return fields.text(name) if fields.has(name) else ""


def _encode_promise(promise: Promise) -> dict[str, Any]:
    return {
        "rpo": _encode_span(promise.rpo),
        "rto": _encode_span(promise.rto),
        "retention": promise.retention,
        "repositories": [{"name": name, "rpo": _encode_span(rpo)} for name, rpo in promise.repositories],
    }


def _decode_promise(fields: Fields) -> Promise:
    repositories = []
    for repository in fields.objects("repositories"):
        repositories.append((repository.text("name"), _decode_span(repository, "rpo")))
        repository.finish()
    promise = Promise(
        rpo=_decode_span(fields, "rpo"),
        rto=_decode_span(fields, "rto"),
        retention=fields.text("retention"),
        repositories=tuple(repositories),
    )
    fields.finish()
    return promise


def _encode_span(span: timedelta) -> int:
    return round(span.total_seconds())


def _decode_span(fields: Fields, name: str) -> timedelta:
    return timedelta(seconds=fields.number(name, highest=_LARGEST))


def _decode_trouble(fields: Fields) -> RecordedTrouble:
    trouble = RecordedTrouble(
        code=fields.text("code"), repository=_optional_text(fields, "repository"), cause=_optional_text(fields, "cause")
    )
    fields.finish()
    return trouble
