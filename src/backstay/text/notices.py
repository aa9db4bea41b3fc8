"""Defines the two kinds of notices in a recovery plan: warnings and routine notices. Warnings are always shown, because
they could affect the user's decision to proceed.

A notice is a warning unless its type is `Routine`. JSON does not preserve that type, so a serialised plan lists all
notices in `notices` and repeats the routine ones in `routine_notices`.
"""

from collections.abc import Iterable
from typing import Protocol, TypedDict


class Routine(str):
    """An informational notice that does not affect the user's decision. `recover` normally hides it."""

    __slots__ = ()


class NoticeFields(TypedDict):
    """The two fields of a plan that contain its notices to the user: `notices` and `routine_notices`."""

    notices: tuple[str, ...]
    routine_notices: tuple[str, ...]


class WithNotices(Protocol):
    """The interface of a plan that contains notices."""

    @property
    def notices(self) -> tuple[str, ...]:
        """All notices, including both warnings and routine notices."""

    @property
    def routine_notices(self) -> tuple[str, ...]:
        """The subset of `notices` that are informational and not warnings."""


def notice_fields(notices: Iterable[str]) -> NoticeFields:
    """Build a plan's `notices` and `routine_notices` fields from the given notices."""
    listed = tuple(notices)
    return {"notices": listed, "routine_notices": tuple(one for one in listed if isinstance(one, Routine))}


def notices_of(plan: WithNotices, prefix: str = "") -> list[str]:
    """Return a plan's notices, each with `prefix` prepended. Informational notices are converted back to the `Routine`
    type. This is the inverse of `notice_fields`.
    """
    return [Routine(prefix + one) if one in plan.routine_notices else prefix + one for one in plan.notices]


def warnings_of(plan: WithNotices) -> list[str]:
    """Return the plan's warnings, which must always be shown."""
    return [notice for notice in plan.notices if notice not in plan.routine_notices]
