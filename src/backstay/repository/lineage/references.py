"""The runs and slots that a manifest names, and a parser that reads each of them only once.

A manifest names every run of its point, so the manifests of ten thousand backups name thirty thousand runs a million times.
Consecutive manifests repeat the same text for a run. `parse_manifest` looks that text up instead of decoding it again, and all
manifests share one object for it. Most lists also begin like the list before them, and `_Repeated` decodes only the rest.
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
"""How many decoded runs are cached. The manifests of one day name fewer runs."""


@dataclass(frozen=True, slots=True)
class RunReference:
    """A run that a point needs."""

    kind: ObjectClass
    name: str
    size: int

    @property
    def sha256(self) -> str:
        """The hash in its name."""
        return object_names.run_sha256(self.name)


@dataclass(frozen=True, slots=True)
class SlotReference:
    """A slot of the epoch that a commit used."""

    name: str
    size: int
    sha256: str


type Reference = RunReference | SlotReference


def parse_manifest(data: bytes, where: str) -> dict[str, Any]:
    """Parse the JSON of a manifest as `parse_object` does, but with tuples of references as `runs` and `slots`.

    If anything in these lists is unusual, they stay as they are, and `runs_in` and `slots_in` explain what is wrong.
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
    # The search above may have found a list of the same name inside another field. Then parse the whole manifest as usual.
    is_usual = all(name in values and values[name] is None for name in found)
    return values | found if is_usual else parse_object(data, where)


def runs_in(fields: Fields) -> tuple[RunReference, ...]:
    """The field `runs`. Raises `ObjectDamaged`, `RepositoryNewer`."""
    return _read(fields, "runs", _run)


def slots_in(fields: Fields) -> tuple[SlotReference, ...]:
    """The field `slots`. Raises as `runs_in` does."""
    return _read(fields, "slots", _slot)


def _read(fields: Fields, name: str, read: Callable[[Fields], Any]) -> tuple[Any, ...]:
    value = fields.take(name)
    if isinstance(value, tuple):  # `parse_manifest` has decoded the list already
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
    """Decodes lists of runs that mostly begin like the previous list. It remembers that list without its last runs."""

    def __init__(self) -> None:
        self._begin: tuple[bytes, tuple[RunReference, ...]] = (b"", ())

    def runs_of(self, text: bytes) -> tuple[RunReference, ...]:
        known, runs = self._begin  # one step, because another thread may replace it
        if not text.startswith(known):
            known, runs = b"", ()
        found = (*runs, *map(_run_of, text[len(known) :].split(_BETWEEN)))
        begin, *last = text.rsplit(_BETWEEN, _CHANGING)
        if len(last) == _CHANGING:
            self._begin = (begin + _BETWEEN, found[:-_CHANGING])
        return found


_BETWEEN = b"},{"
_CHANGING = 3
"""The runs at the end of a list, which the next backup replaces: notes of the archive, entries and companions."""
_STATES, _HISTORIES = _Repeated(), _Repeated()


def _runs_of(text: bytes) -> tuple[RunReference, ...]:
    """A new state run comes before the history runs, so both parts of the list are decoded on their own."""
    states, found, histories = text.partition(_BETWEEN + _HISTORY)
    return _STATES.runs_of(states) + (_HISTORIES.runs_of(_HISTORY + histories) if found else ())


@lru_cache(_REMEMBERED)
def _run_of(text: bytes) -> RunReference:
    if found := _USUAL_RUN.fullmatch(text):
        return RunReference(_KINDS[found["kind"].decode()], found["name"].decode(), int(found["size"]))
    return _run(Fields(parse_object(b"{%b}" % text, ""), ""))


@lru_cache
def _slots_of(text: bytes) -> tuple[SlotReference, ...]:
    """All manifests of an epoch name the same slots, and share one tuple."""
    return tuple(_slot(Fields(parse_object(b"{%b}" % encoded, ""), "")) for encoded in text.split(b"},{"))


_LISTS: dict[str, Callable[[bytes], tuple[Reference, ...]]] = {"runs": _runs_of, "slots": _slots_of}
