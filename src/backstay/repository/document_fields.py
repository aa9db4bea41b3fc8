"""Reads the fields of a document strictly: each must have the right type and range, and unknown fields are an error.

An unknown field may demand something that this release does not do, so the document cannot be used. New fields come with a
new format number or a feature name.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from backstay import errors
from backstay.crypto.object_encryption import damaged

FORMAT = 1
_TIME = "%Y-%m-%dT%H:%M:%S.%fZ"
_TIME_PATTERN = r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{6}Z"


class Fields:
    """The fields of one JSON object. Read each field with the method for its type, then call `finish`."""

    def __init__(self, values: Mapping[str, Any], where: str) -> None:
        self._values = dict(values)
        self.where = where

    def has(self, name: str) -> bool:
        """Whether the field exists, for fields that were added after the first release of a document."""
        return name in self._values

    def take(self, name: str) -> Any:
        """The value of `name`, of any type."""
        if name not in self._values:
            raise damaged(self.where, f"it has no field `{name}`")
        return self._values.pop(name)

    def text(self, name: str, pattern: str = "", *, longest: int = 1000) -> str:
        """A string. The regular expression `pattern` must match all of it."""
        value = self.take(name)
        if not isinstance(value, str) or len(value) > longest or (pattern and not re.fullmatch(pattern, value)):
            raise self._wrong(name)
        return value

    def number(self, name: str, lowest: int = 0, highest: int = (1 << 63) - 1) -> int:
        """A whole number within bounds."""
        value = self.take(name)
        if type(value) is not int or not lowest <= value <= highest:
            raise self._wrong(name)
        return value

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
        return Fields(value, self.where)

    def optional_object(self, name: str) -> Fields | None:
        """An object or null."""
        if self._values.get(name, self) is None:
            self.take(name)
            return None
        return self.object(name)

    def objects(self, name: str) -> list[Fields]:
        """A list of objects."""
        return [
            Fields(element, self.where) if isinstance(element, dict) else self._refuse(name)
            for element in self.list(name)
        ]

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
        """Raise `REPOSITORY_NEWER` if a field was not taken."""
        if self._values:
            raise errors.REPOSITORY_NEWER.error(
                f"this release of backstay cannot read `{self.where}`",
                where=self.where,
                why=f"the file has the unknown field `{min(self._values)[:60]}`",
            )

    def _refuse(self, name: str) -> Fields:
        raise self._wrong(name)

    def _wrong(self, name: str) -> errors.BackstayError:
        return damaged(self.where, f"its field `{name}` has an invalid value")


def open_document(
    values: Mapping[str, Any], kind: str, where: str, repository: str = "", *, newest: int = FORMAT
) -> Fields:
    """The fields of a document, after checking its kind, its format (at most `newest`) and its repository."""
    fields = Fields(values, where)
    if fields.text("document") != kind:
        raise damaged(where, f"it is not a {kind} document")
    found = fields.number("format")
    if not FORMAT <= found <= newest:
        raise errors.REPOSITORY_NEWER.error(
            f"this release of backstay cannot read `{where}`",
            where=where,
            why=f"the file has format {found}, this release supports formats up to {newest}",
        )
    if repository and fields.text("repository") != repository:
        raise errors.SIGNATURE_WRONG.error(f"`{where}` was copied from another repository", where=where)
    return fields


def head_of(kind: str, repository: str) -> dict[str, Any]:
    """The fields that every document begins with."""
    return {"document": kind, "format": FORMAT, "repository": repository}


def time_text(time: datetime) -> str:
    """A time in the form that documents use."""
    return time.astimezone(UTC).strftime(_TIME)
