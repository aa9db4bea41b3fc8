"""Prevents the last usable backup from expiring while newer backups are missing an encryption key or a required file.
Applies to both repositories and plain snapshot files.
"""

from collections.abc import Mapping

from backstay.formats.assessment import Answer, Assessment

_PASSED = (Answer.YES, Answer.ELSEWHERE)


def last_readable(backups: Mapping[str, Assessment]) -> set[str]:
    """Return the IDs of the backups that must be retained because later backups are unreadable or incomplete. `backups`
    must be ordered oldest first.

    Unchecked backups between the last readable backup and an unreadable one are also retained, because any of them may
    be the last backup that contains the required encryption key.
    """
    staying, has_failed = _last_complete(backups), False
    for name, assessment in reversed(list(backups.items())):
        if assessment.readable is Answer.NO:
            has_failed = True
        elif has_failed:
            staying.add(name)
        if assessment.readable in _PASSED and not assessment.is_stale:
            break
    return staying


def _last_complete(backups: Mapping[str, Assessment]) -> set[str]:
    judged = [name for name, assessment in backups.items() if assessment.complete in (Answer.YES, Answer.NO)]
    complete = [name for name in judged if backups[name].complete is Answer.YES]
    return set(complete[-1:]) - set(judged[-1:])
