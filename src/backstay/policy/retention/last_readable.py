"""While new backups cannot decrypt their own values, the last one that can must not expire. For repositories and plain files."""

from __future__ import annotations

from collections.abc import Mapping

from backstay.formats.assessment import Answer, Assessment


def last_readable(backups: Mapping[str, Assessment]) -> set[str]:
    """The ids of the `backups`, oldest first, that stay because every later one is unreadable or unchecked.

    These are the last readable one, and the last unchecked or stale one after it, which may be better.
    """
    staying: dict[tuple[Answer, bool], str] = {}
    has_failed = False
    for name, assessment in reversed(list(backups.items())):
        if assessment.readable is Answer.NO:
            has_failed = True
        elif has_failed:
            staying.setdefault((assessment.readable, assessment.is_stale), name)
        if assessment.readable is Answer.YES and not assessment.is_stale:
            break
    return set(staying.values())
