"""While new backups lack a key or a file, the last one that has it must not expire. For repositories and plain files."""

from collections.abc import Mapping

from backstay.formats.assessment import Answer, Assessment

_PASSED = (Answer.YES, Answer.ELSEWHERE)


def last_readable(backups: Mapping[str, Assessment]) -> set[str]:
    """The ids of the `backups`, oldest first, that stay because later ones are unreadable or incomplete.

    Unchecked backups stay too, because any of them may be the last with the key.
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
