"""Reads the fields of a repository document and validates their types and ranges (docs/formats/repository.md, section
3).

Format 2 ignores unknown fields: anything that a reader must understand is listed in `features`, and unknown features
are rejected. Format 1 rejects unknown fields, because any of them might require behaviour that this release does not
implement.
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
"""The feature flag set in the trust document that replaces the root key and in all later trust documents."""
FEATURES = frozenset((REPLACED_ROOT,))
"""The features that this release supports."""
LONGEST_DURATION = 1 << 36
"""The longest duration allowed, in seconds. It can be added to any present-day time without overflow."""
_HIGHEST = (1 << 63) - 1
_TIME = "%Y-%m-%dT%H:%M:%S.%fZ"
_TIME_PATTERN = r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{6}Z"


class Fields:
    """A validating reader for the fields of a JSON object. Read each field with the method for its type, then call `finish`."""

    def __init__(self, values: Mapping[str, Any], where: str, format: int = FORMAT_1) -> None:
        self._values = dict(values)
        self.where = where
        self.format = format

    def part(self, values: Mapping[str, Any]) -> Fields:
        """Return a reader for the nested object `values` in the same document."""
        return Fields(values, self.where, self.format)

    def take_rest(self) -> Mapping[str, Any]:
        """Consume and return all remaining fields without validating them."""
        rest = self._values
        self._values = {}
        return rest

    def has(self, name: str) -> bool:
        """Check whether a field is present. Use this for fields that were added after a document type was first released."""
        return name in self._values

    def take(self, name: str) -> Any:
        """Consume and return the field `name` without checking its type."""
        if name not in self._values:
            raise damaged(self.where, f"the `{name}` field is missing")
        return self._values.pop(name)

    def text(self, name: str, pattern: str = "", *, longest: int = 1000) -> str:
        """Read a string field, which must fully match the regular expression `pattern` if one is given."""
        value = self.take(name)
        if not isinstance(value, str) or len(value) > longest or (pattern and not re.fullmatch(pattern, value)):
            raise self._wrong(name)
        return value

    def number(self, name: str, lowest: int = 0, highest: int = _HIGHEST) -> int:
        """Read an integer field between `lowest` and `highest` inclusive."""
        value = self.take(name)
        if type(value) is not int or not lowest <= value <= highest:
            raise self._wrong(name)
        return value

    def real(self, name: str) -> float:
        """Read a numeric field as a float."""
        value = self.take(name)
        if type(value) not in (int, float) or abs(value) > _HIGHEST:
            raise self._wrong(name)
        return float(value)

    def duration(self, name: str) -> timedelta:
        """Read a duration stored as a whole number of seconds."""
        return timedelta(seconds=self.number(name, highest=LONGEST_DURATION))

    def choice[T](self, name: str, meanings: Mapping[str, T]) -> T:
        """Read a string field that has a fixed set of allowed values, and return what `meanings` maps it to.

        An unknown string may come from a newer backstay release, so it raises `RepositoryNewer`. If it were reported as
        corruption, a repair would discard the file that the newer release wrote.
        """
        word = self.text(name)
        if word not in meanings:
            raise _newer(self.where, f"the `{name}` field has an unknown value: {word[:60]!r}")
        return meanings[word]

    def flag(self, name: str) -> bool:
        """Read a boolean field."""
        value = self.take(name)
        if not isinstance(value, bool):
            raise self._wrong(name)
        return value

    def time(self, name: str) -> datetime:
        """Read a timestamp in the format that `time_text` writes."""
        try:
            return datetime.fromisoformat(self.text(name, _TIME_PATTERN)).astimezone(UTC)
        except ValueError:
            raise self._wrong(name) from None

    def object(self, name: str) -> Fields:
        """Read a field that contains a JSON object."""
        value = self.take(name)
        if not isinstance(value, dict):
            raise self._wrong(name)
        return self.part(value)

    def optional_object(self, name: str) -> Fields | None:
        """Read a field that contains a JSON object or null."""
        if self._values.get(name, self) is None:
            self.take(name)
            return None
        return self.object(name)

    def objects(self, name: str) -> list[Fields]:
        """Read a field that contains a list of JSON objects."""
        return [self.part(element) if isinstance(element, dict) else self._refuse(name) for element in self.list(name)]

    def list(self, name: str) -> list[Any]:
        """Read a list field without checking the types of its items."""
        value = self.take(name)
        if not isinstance(value, list):
            raise self._wrong(name)
        return value

    def texts(self, name: str, pattern: str = "", *, longest: int = 1000) -> tuple[str, ...]:
        """Read a field that contains a list of strings."""
        values = self.list(name)
        for value in values:
            if not isinstance(value, str) or len(value) > longest or (pattern and not re.fullmatch(pattern, value)):
                raise self._wrong(name)
        return tuple(values)

    def mapping(self, name: str) -> Mapping[str, Any]:
        """Read a field that contains a JSON object with arbitrary keys."""
        value = self.take(name)
        if not isinstance(value, dict):
            raise self._wrong(name)
        return value

    def finish(self) -> None:
        """Raise `RepositoryNewer` if a format 1 document has fields that were not read."""
        if self._values and self.format == FORMAT_1:
            raise _newer(self.where, f"the file contains an unknown field: `{min(self._values)[:60]}`")

    def _refuse(self, name: str) -> Fields:
        raise self._wrong(name)

    def _wrong(self, name: str) -> errors.BackstayError:
        return damaged(self.where, f"the `{name}` field has an invalid value")


def open_document(values: Mapping[str, Any], kind: str, where: str, repository: str = "") -> Fields:
    """Validate a document's kind, format, features and repository ID, and return its remaining fields."""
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
    """Return the header fields for a new document in the newest format."""
    return {"document": kind, "format": NEWEST_FORMAT, "repository": repository, "features": []}


def _newer(where: str, why: str) -> errors.BackstayError:
    return errors.RepositoryNewer(f"this version of backstay cannot read `{where}`", where=where, why=why)


def time_text(time: datetime) -> str:
    """Format `time` as the UTC timestamp used in repository documents."""
    return time.astimezone(UTC).strftime(_TIME)
