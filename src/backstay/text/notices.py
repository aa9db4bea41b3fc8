"""The two kinds of notices in a plan. A warning could change the answer to "Recover?", so it is always shown.

Every notice is a warning, unless its author marks it as `Routine`. JSON loses that type, so a plan lists such notices twice:
in `notices`, and in `routine_notices`.
"""

from collections.abc import Iterable
from typing import Protocol, TypedDict


class Routine(str):
    """A notice that cannot change the answer. Only -v and --plan show it."""

    __slots__ = ()


class NoticeFields(TypedDict):
    """The two fields of a plan."""

    notices: tuple[str, ...]
    routine_notices: tuple[str, ...]


class WithNotices(Protocol):
    """A plan."""

    @property
    def notices(self) -> tuple[str, ...]:
        """Of both kinds."""

    @property
    def routine_notices(self) -> tuple[str, ...]:
        """A subset of `notices`."""


def notice_fields(notices: Iterable[str]) -> NoticeFields:
    """The fields for a plan with these notices."""
    listed = tuple(notices)
    return {"notices": listed, "routine_notices": tuple(one for one in listed if isinstance(one, Routine))}


def notices_of(plan: WithNotices, prefix: str = "") -> list[str]:
    """The reverse of `notice_fields`. Each notice gets the `prefix`, and keeps its kind."""
    return [Routine(prefix + one) if one in plan.routine_notices else prefix + one for one in plan.notices]


def warnings_of(plan: WithNotices) -> list[str]:
    """The notices that must never be hidden."""
    return [notice for notice in plan.notices if notice not in plan.routine_notices]
