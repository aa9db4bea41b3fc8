"""References from manifests to data files and key slots, and a caching parser for them.

A manifest lists every data file of its backup, so 10,000 manifests can contain a million references to 30,000 files.
Consecutive manifests repeat the same text for a file, so `parse_manifest` caches the decoded reference and shares it
between manifests. Most lists also share a prefix with the previous list, so `_Repeated` decodes only the remainder.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from backstay.crypto.object_encryption import ObjectClass, damaged
from backstay.crypto.signatures import parse_object
from backstay.errors import BackstayError
from backstay.repository import object_names
from backstay.repository.document_fields import Fields

_KINDS = {kind.label: kind for kind in ObjectClass if kind is not ObjectClass.MANIFEST}
_USUAL_RUN = re.compile(
    rf'"class":"(?P<kind>{"|".join(_KINDS)})","name":"(?P<name>{object_names.RUN})","size":(?P<size>[1-9][0-9]{{0,17}})'.encode()
)
_HISTORY = b'"class":"%b"' % ObjectClass.HISTORY.label.encode()
_REMEMBERED = 1 << 14
"""The cache size for decoded data file references. It exceeds the number of files referenced by one day's manifests."""


@dataclass(frozen=True, slots=True)
class RunReference:
    """A reference to one of a backup's data files."""

    kind: ObjectClass
    name: str
    size: int

    @property
    def sha256(self) -> str:
        """The SHA-256 contained in the file name."""
        return object_names.run_sha256(self.name)


@dataclass(frozen=True, slots=True)
class SlotReference:
    """A reference to a key slot (a wrapped copy of the encryption key) that a commit used."""

    name: str
    size: int
    sha256: str


type Reference = RunReference | SlotReference


def parse_manifest(data: bytes, where: str) -> dict[str, Any]:
    """Parse a manifest's JSON like `parse_object`, but decode `runs` and `slots` into tuples of references.

    If either list contains anything unexpected, the lists are left undecoded so that `runs_in` and `slots_in` can
    report the error.
    """
    found: dict[str, tuple[Reference, ...]] = {}
    rest = data
    for name, read in _LISTS.items():
        begin = b',"%b":' % name.encode()
        before, _, behind = rest.partition(begin + b"[{")
        listed, end, after = behind.partition(b"}]")
        if end:
            try:
                found[name] = read(listed)
            except BackstayError:
                return parse_object(data, where)
            rest = before + begin + b"null" + after
    values = parse_object(rest, where)
    # The byte search above may have matched a list with the same name inside another field. In that case, fall back to
    # the regular parser.
    is_usual = all(name in values and values[name] is None for name in found)
    return values | found if is_usual else parse_object(data, where)


def runs_in(fields: Fields) -> tuple[RunReference, ...]:
    """Decode the manifest's `runs` field. Raises `ObjectDamaged` or `RepositoryNewer`."""
    return _read(fields, "runs", _run)


def slots_in(fields: Fields) -> tuple[SlotReference, ...]:
    """Decode the manifest's `slots` field. Raises `ObjectDamaged` or `RepositoryNewer`."""
    return _read(fields, "slots", _slot)


def _read(fields: Fields, name: str, read: Callable[[Fields], Any]) -> tuple[Any, ...]:
    value = fields.take(name)
    if isinstance(value, tuple):  # `parse_manifest` has already decoded the list.
        return value
    return tuple(read(element) for element in fields.part({name: value}).objects(name))


def _run(fields: Fields) -> RunReference:
    kind = fields.text("class", "|".join(_KINDS))
    run = RunReference(_KINDS[kind], fields.text("name", object_names.RUN), fields.number("size", 1))
    fields.finish()
    return run


def _slot(fields: Fields) -> SlotReference:
    slot = SlotReference(fields.text("name"), fields.number("size"), fields.text("sha256", object_names.SHA256))
    fields.finish()
    if object_names.slot_kind(slot.name) is None:
        raise damaged(fields.where, "it lists a key file with an invalid name")
    return slot


class _Repeated:
    """A decoder for lists of data files. Most lists start with the same entries as the previous one, so the decoder
    caches all but the last few entries of the previous list.
    """

    def __init__(self) -> None:
        self._begin: tuple[bytes, tuple[RunReference, ...]] = (b"", ())

    def runs_of(self, text: bytes) -> tuple[RunReference, ...]:
        known, runs = self._begin  # Read the tuple in one step because another thread may replace it.
        if not text.startswith(known):
            known, runs = b"", ()
        found = (*runs, *map(_run_of, text[len(known) :].split(_BETWEEN)))
        begin, *last = text.rsplit(_BETWEEN, _CHANGING)
        if len(last) == _CHANGING:
            self._begin = (begin + _BETWEEN, found[:-_CHANGING])
        return found


_BETWEEN = b"},{"
_CHANGING = 3
"""The number of entries at the end of a manifest's file list that can change with each backup. They refer to the change
archive's metadata, etcd's metadata buckets and the control-plane files.
"""
_STATES, _HISTORIES = _Repeated(), _Repeated()


def _runs_of(text: bytes) -> tuple[RunReference, ...]:
    """Decode a manifest's list of data files.

    The decoder is fast only if a list starts with the same entries as the previous one. New data files are inserted in
    the middle, before the revision history files, so the two parts of the list are decoded and cached separately.
    """
    states, found, histories = text.partition(_BETWEEN + _HISTORY)
    return _STATES.runs_of(states) + (_HISTORIES.runs_of(_HISTORY + histories) if found else ())


@lru_cache(_REMEMBERED)
def _run_of(text: bytes) -> RunReference:
    if found := _USUAL_RUN.fullmatch(text):
        return RunReference(_KINDS[found["kind"].decode()], found["name"].decode(), int(found["size"]))
    return _run(Fields(parse_object(b"{%b}" % text, ""), ""))


@lru_cache
def _slots_of(text: bytes) -> tuple[SlotReference, ...]:
    """Decode a list of key slots. The result is cached because all manifests of a key epoch list the same slots."""
    return tuple(_slot(Fields(parse_object(b"{%b}" % encoded, ""), "")) for encoded in text.split(b"},{"))


_LISTS: dict[str, Callable[[bytes], tuple[Reference, ...]]] = {"runs": _runs_of, "slots": _slots_of}
