"""Reads the fields of a document: each must have the right type and range (docs/formats/repository.md, 3).

In format 2, an unknown field is ignored. What a reader must understand is named in `features`, and an unknown feature is refused.
In format 1, any unknown field may demand something that this release does not do, so it is refused.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from backstay import errors
from backstay.crypto.object_encryption import damaged
from backstay.text.plural import plural

FORMAT_1 = 1
NEWEST_FORMAT = 2
REPLACED_ROOT = "replaced-root"
"""The feature of the trust documents from the one on that replaces the root key."""
FEATURES = frozenset((REPLACED_ROOT,))
"""The features that this release supports."""
LONGEST_DURATION = 1 << 36
"""In seconds. Such a duration can be added to any time of today."""
_HIGHEST = (1 << 63) - 1
_TIME = "%Y-%m-%dT%H:%M:%S.%fZ"
_TIME_PATTERN = r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{6}Z"


class Fields:
    """The fields of one JSON object. Read each field with the method for its type, then call `finish`."""

    def __init__(self, values: Mapping[str, Any], where: str, format: int = FORMAT_1) -> None:
        self._values = dict(values)
        self.where = where
        self.format = format

    def part(self, values: Mapping[str, Any]) -> Fields:
        """`values` as fields of the same document."""
        return Fields(values, self.where, self.format)

    def take_rest(self) -> Mapping[str, Any]:
        """All fields that were not taken yet, unchecked."""
        rest = self._values
        self._values = {}
        return rest

    def has(self, name: str) -> bool:
        """Whether the field exists, for fields that were added after the first release of a document."""
        return name in self._values

    def take(self, name: str) -> Any:
        """The value of `name`, of any type."""
        if name not in self._values:
            raise damaged(self.where, f"the `{name}` field is missing")
        return self._values.pop(name)

    def text(self, name: str, pattern: str = "", *, longest: int = 1000) -> str:
        """A string. The regular expression `pattern` must match all of it."""
        value = self.take(name)
        if not isinstance(value, str) or len(value) > longest or (pattern and not re.fullmatch(pattern, value)):
            raise self._wrong(name)
        return value

    def number(self, name: str, lowest: int = 0, highest: int = _HIGHEST) -> int:
        """A whole number within bounds."""
        value = self.take(name)
        if type(value) is not int or not lowest <= value <= highest:
            raise self._wrong(name)
        return value

    def real(self, name: str) -> float:
        """A number that may have a fraction."""
        value = self.take(name)
        if type(value) not in (int, float) or abs(value) > _HIGHEST:
            raise self._wrong(name)
        return float(value)

    def duration(self, name: str) -> timedelta:
        """A whole number of seconds."""
        return timedelta(seconds=self.number(name, highest=LONGEST_DURATION))

    def choice[T](self, name: str, meanings: Mapping[str, T]) -> T:
        """The meaning of a word. An unknown word comes from a later release: as damage, a repair would write it off."""
        word = self.text(name)
        if word not in meanings:
            raise _newer(self.where, f"the `{name}` field has an unknown value: {word[:60]!r}")
        return meanings[word]

    def flag(self, name: str) -> bool:
        """A boolean."""
        value = self.take(name)
        if not isinstance(value, bool):
            raise self._wrong(name)
        return value

    def time(self, name: str) -> datetime:
        """A time, as `time_text` writes it."""
        try:
            return datetime.fromisoformat(self.text(name, _TIME_PATTERN)).astimezone(UTC)
        except ValueError:
            raise self._wrong(name) from None

    def object(self, name: str) -> Fields:
        """An object."""
        value = self.take(name)
        if not isinstance(value, dict):
            raise self._wrong(name)
        return self.part(value)

    def optional_object(self, name: str) -> Fields | None:
        """An object or null."""
        if self._values.get(name, self) is None:
            self.take(name)
            return None
        return self.object(name)

    def objects(self, name: str) -> list[Fields]:
        """A list of objects."""
        return [self.part(element) if isinstance(element, dict) else self._refuse(name) for element in self.list(name)]

    def list(self, name: str) -> list[Any]:
        """A list with items of any type."""
        value = self.take(name)
        if not isinstance(value, list):
            raise self._wrong(name)
        return value

    def texts(self, name: str, pattern: str = "", *, longest: int = 1000) -> tuple[str, ...]:
        """A list of strings."""
        values = self.list(name)
        for value in values:
            if not isinstance(value, str) or len(value) > longest or (pattern and not re.fullmatch(pattern, value)):
                raise self._wrong(name)
        return tuple(values)

    def mapping(self, name: str) -> Mapping[str, Any]:
        """An object whose names are not known beforehand."""
        value = self.take(name)
        if not isinstance(value, dict):
            raise self._wrong(name)
        return value

    def finish(self) -> None:
        """In format 1, raise `RepositoryNewer` if a field was not taken."""
        if self._values and self.format == FORMAT_1:
            raise _newer(self.where, f"the file contains an unknown field: `{min(self._values)[:60]}`")

    def _refuse(self, name: str) -> Fields:
        raise self._wrong(name)

    def _wrong(self, name: str) -> errors.BackstayError:
        return damaged(self.where, f"the `{name}` field has an invalid value")


def open_document(values: Mapping[str, Any], kind: str, where: str, repository: str = "") -> Fields:
    """The fields of a document, after checking its kind, its format, its features and its repository."""
    fields = Fields(values, where)
    if fields.text("document") != kind:
        raise damaged(where, f"it is not a {kind} document")
    fields.format = fields.number("format")
    if not FORMAT_1 <= fields.format <= NEWEST_FORMAT:
        raise _newer(
            where, f"the file uses format {fields.format}, but this version only supports formats up to {NEWEST_FORMAT}"
        )
    features = fields.texts("features") if fields.has("features") else ()
    if unknown := [repr(feature[:60]) for feature in features if feature not in FEATURES]:
        raise _newer(where, f"the file requires the {plural(len(unknown), 'feature')} {', '.join(unknown[:10])}")
    if repository and fields.text("repository") != repository:
        raise errors.SignatureWrong(f"`{where}` was copied from another repository", where=where)
    return fields


def head_of(kind: str, repository: str) -> dict[str, Any]:
    """Return the fields that every new document has."""
    return {"document": kind, "format": NEWEST_FORMAT, "repository": repository, "features": []}


def _newer(where: str, why: str) -> errors.BackstayError:
    return errors.RepositoryNewer(f"this version of backstay cannot read `{where}`", where=where, why=why)


def time_text(time: datetime) -> str:
    """A time in the form that documents use."""
    return time.astimezone(UTC).strftime(_TIME)
