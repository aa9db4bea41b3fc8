"""Searches a cluster's repositories for the most recent incident, because a gap in one repository's history may be
covered by another.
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
    """The best search result across all repositories.

    `warnings` lists the repositories that could not be searched, because they may contain a better result. It is empty
    if the exact restore point was found.
    """

    copy: Copy
    choice: StateChoice
    warnings: tuple[str, ...] = ()


def copies_of(source: str, sources: Sources) -> list[Copy]:
    """Return the repositories to search: `source`, followed by other relevant repositories unless the user specified
    the source explicitly.
    """
    others = () if sources.copies is None else sources.copies.others
    return [Copy(source, sources), *(Copy(other.name, replace(sources, cluster=other.cluster)) for other in others)]


def search_copies(copies: Sequence[Copy], search: Callable[[Copy], StateChoice]) -> CopyAnswer:
    """Search the repositories in `copies` and return the best result. The repository with the newest data must be
    first.

    If the exact restore point was not found and the search failed in a repository with newer data, the result may be
    out of date. The error from that repository is then raised, so that stale data is not presented as current.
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
    """Check whether the result is certain. No other repository can offer a better restore point if this repository
    contains every change from the chosen restore point to the present.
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
    """Check whether the search can stop at this repository. It can if the exact restore point was found for a deletion
    since the last backup, because other repositories are then unlikely to contain a later deletion.
    """
    has_deletion = choice.accident is not None and bool(choice.accident.deletions)
    return has_deletion and _is_exact(choice) and choice.is_after_last_backup


def _merit(choice: StateChoice) -> tuple[bool, int, bool, int]:
    """Return the sort key for ranking search results. In order of importance, a result is better if:

    * It undoes a deletion, or an edit that the user wants to overwrite.
    * Its restore point is later.
    * Its history has no gap.
    * It offers more alternative restore points.
    """
    accident = choice.accident
    if accident is None:
        return False, 0, False, 0
    is_meant = bool(accident.deletions) or accident.has_overwritten
    return is_meant, accident.first.revision, choice.likely.gap is None, len(choice.alternatives)
