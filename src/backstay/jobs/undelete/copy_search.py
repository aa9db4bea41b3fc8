"""Searches all copies of a cluster for the last accident. Each copy may have a gap of its own, which another one fills."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from backstay import errors
from backstay.kube.history.whole_state import StateChoice
from backstay.resolve.sources import Sources


class Copy(NamedTuple):
    """A SOURCE, and the options that open it."""

    source: str
    sources: Sources


class CopyAnswer(NamedTuple):
    """The `choice` of the best copy, and a warning for each copy that might have had a better one."""

    copy: Copy
    choice: StateChoice
    warnings: tuple[str, ...] = ()


def copies_of(source: str, sources: Sources) -> list[Copy]:
    """`source`, and the other copies of its cluster if the user has named none."""
    others = () if sources.copies is None else sources.copies.others
    return [Copy(source, sources), *(Copy(other.name, replace(sources, cluster=other.cluster)) for other in others)]


def search_copies(copies: Sequence[Copy], search: Callable[[Copy], StateChoice]) -> CopyAnswer:
    """The best answer of `copies`, of which the first has the newest state.

    Raises the error of a copy with a newer state than the answering one, unless the answer is exact. A stale copy must not pass
    for the cluster.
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
    """Whether no other copy can have a better state, because this one has every change from its state up to now."""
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
    """Whether no other copy can know a later deletion: this one has every change from its deletion up to its end."""
    has_deletion = choice.accident is not None and bool(choice.accident.deletions)
    return has_deletion and _is_exact(choice) and choice.is_after_last_backup


def _merit(choice: StateChoice) -> tuple[bool, int, bool, int]:
    """A deletion comes before an edit that nobody wants to overwrite. Then the later state counts, and then the fuller history."""
    accident = choice.accident
    if accident is None:
        return False, 0, False, 0
    is_meant = bool(accident.deletions) or accident.has_overwritten
    return is_meant, accident.first.revision, choice.likely.gap is None, len(choice.alternatives)
