"""Aggregates objects that have the same problem into one finding, with a count and the first few names.

secrets: 57: kube-system/bootstrap-token-1, shop/database, shop/mail and 54 more
"""

from dataclasses import dataclass, field

_EXAMPLES = 3
_LONGEST = 300
"""The maximum length of an example name, because a malicious object's name could be a megabyte long."""


@dataclass(slots=True)
class Tally:
    """The number of objects affected by a finding, and a few example names."""

    count: int = 0
    examples: list[str] = field(default_factory=list)

    def add(self, name: str) -> None:
        """Count an object, keeping its name if more examples are needed."""
        self.count += 1
        if len(self.examples) < _EXAMPLES:
            self.examples.append(name if len(name) <= _LONGEST else f"{name[:_LONGEST]}...")

    def __str__(self) -> str:
        more = self.count - len(self.examples)
        return ", ".join(self.examples) + (f" and {more} more" if more else "")


class Tallies:
    """The number of affected objects, with example names, for each subject of a finding (such as `secrets`). Subjects
    are kept in insertion order.
    """

    def __init__(self) -> None:
        self.by_subject: dict[str, Tally] = {}

    def add(self, subject: str, name: str) -> None:
        self.by_subject.setdefault(subject, Tally()).add(name)

    def add_all(self, others: Tallies) -> None:
        """Merge the tallies from `others` into this collection."""
        for subject, other in others.by_subject.items():
            tally = self.by_subject.setdefault(subject, Tally())
            tally.examples += other.examples[: _EXAMPLES - len(tally.examples)]
            tally.count += other.count

    def __bool__(self) -> bool:
        return bool(self.by_subject)
