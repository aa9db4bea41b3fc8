"""Joins many objects with the same problem into one finding: their number and the first few names.

secrets: 57: kube-system/bootstrap-token-1, shop/database, shop/mail and 54 more
"""

from dataclasses import dataclass, field

_EXAMPLES = 3
_LONGEST = 300
"""A hostile object may have a name of a megabyte."""


@dataclass(slots=True)
class Tally:
    """The objects of one finding."""

    count: int = 0
    examples: list[str] = field(default_factory=list)

    def add(self, name: str) -> None:
        """Count one more object."""
        self.count += 1
        if len(self.examples) < _EXAMPLES:
            self.examples.append(name if len(name) <= _LONGEST else f"{name[:_LONGEST]}...")

    def __str__(self) -> str:
        more = self.count - len(self.examples)
        return ", ".join(self.examples) + (f" and {more} more" if more else "")


class Tallies:
    """Tallies by subject, in the order in which the subjects were added."""

    def __init__(self) -> None:
        self.by_subject: dict[str, Tally] = {}

    def add(self, subject: str, name: str) -> None:
        """Count `name` for `subject`."""
        self.by_subject.setdefault(subject, Tally()).add(name)

    def add_all(self, others: Tallies) -> None:
        """Add the counts of `others`."""
        for subject, other in others.by_subject.items():
            tally = self.by_subject.setdefault(subject, Tally())
            tally.examples += other.examples[: _EXAMPLES - len(tally.examples)]
            tally.count += other.count

    def __bool__(self) -> bool:
        return bool(self.by_subject)
