"""Searches all of a cluster's repositories for the most recent incident, because a gap in one repository's history may
be covered by another.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from backstay import errors
from backstay.kube.history.whole_state import StateChoice
from backstay.resolve.sources import Sources


class Copy(NamedTuple):
    """A SOURCE argument and the options needed to open it."""

    source: str
    sources: Sources


class CopyAnswer(NamedTuple):
    """The best search result across repositories. Unless the result is exact, it includes a warning for each repository
    that could not be searched and might have had a better one.
    """

    copy: Copy
    choice: StateChoice
    warnings: tuple[str, ...] = ()


def copies_of(source: str, sources: Sources) -> list[Copy]:
    """Return `source` and, if the user did not specify a source, the cluster's other repositories."""
    others = () if sources.copies is None else sources.copies.others
    return [Copy(source, sources), *(Copy(other.name, replace(sources, cluster=other.cluster)) for other in others)]


def search_copies(copies: Sequence[Copy], search: Callable[[Copy], StateChoice]) -> CopyAnswer:
    """Search `copies` and return the best result. The first entry must be the repository with the newest data.

    If a more up-to-date repository could not be searched and the result is not exact, raise that repository's error, so
    that stale data is not presented as current.
    """
    answers: list[CopyAnswer] = []
    failures: dict[str, errors.BackstayError] = {}
    for copy in copies:
        try:
            answers.append(CopyAnswer(copy, search(copy)))
        except errors.BackstayError as problem:
            failures[copy.source] = problem
            continue
        if copy is copies[0] and _is_final(answers[0].choice):
            return answers[0]
    if not answers:
        raise failures[copies[0].source]
    best = max(answers, key=lambda answer: _merit(answer.choice))
    if not _is_exact(best.choice):
        for newer in _newer_than(best.copy, copies):
            if newer.source in failures:
                raise failures[newer.source]
    beginnings = [answer.choice.read_since for answer in answers if answer.choice.read_since is not None]
    choice = replace(best.choice, read_since=min(beginnings, default=None))
    unsearched = (f"{name} could not be searched: {problem.what}" for name, problem in failures.items())
    return CopyAnswer(best.copy, choice, () if _is_exact(choice) else tuple(unsearched))


def is_certain(choice: StateChoice) -> bool:
    """Check whether no other repository can have a better result. This is the case if this repository contains every
    change from the restore point to the present.
    """
    if choice.likely.gap is not None:
        return False
    return choice.accident is None or (choice.is_after_last_backup and choice.reaches_present)


def _newer_than(answering: Copy, copies: Sequence[Copy]) -> Iterator[Copy]:
    yield from copies[: copies.index(answering)]
    known = answering.sources.copies
    ahead = {copy.name for copy in known.locked_ahead} if known is not None else set()
    yield from (copy for copy in copies if copy.source in ahead)


def _is_exact(choice: StateChoice) -> bool:
    return choice.accident is not None and choice.likely.gap is None


def _is_final(choice: StateChoice) -> bool:
    """Check whether this repository contains every change since the deletion that it found. If so, no other repository
    can contain a later deletion.
    """
    has_deletion = choice.accident is not None and bool(choice.accident.deletions)
    return has_deletion and _is_exact(choice) and choice.is_after_last_backup


def _merit(choice: StateChoice) -> tuple[bool, int, bool, int]:
    """Return the sort key for ranking search results.

    A result ranks highest if it would undo a deletion, or an edit that the user wants to overwrite. Among equally
    ranked results, the later restore point is preferred, and then the more complete history.
    """
    accident = choice.accident
    if accident is None:
        return False, 0, False, 0
    is_meant = bool(accident.deletions) or accident.has_overwritten
    return is_meant, accident.first.revision, choice.likely.gap is None, len(choice.alternatives)
