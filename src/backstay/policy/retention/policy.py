"""A retention policy: rules that keep some points of a window, and minimums that always hold.

The rule `15m:7d` keeps the last point of every quarter of an hour for seven days. The count `7 daily` keeps the last point of each
of the last seven days that have one, as restic does. Both count time and not points, so a thousand backups in one hour do not
push an old one out. A point is kept if any rule or count keeps it.
"""

import re
from dataclasses import dataclass
from datetime import UTC, timedelta, tzinfo

from backstay.policy.retention.periods import Period

DAY = timedelta(days=1)
GRACE = DAY
"""How long a marked backup can be brought back."""
EXTRA_KEPT = 7 * DAY
"""How long an extra backup stays, whatever the policy is."""
CALENDAR = {"hourly": "h", "daily": "d", "weekly": "w", "monthly": "mo", "yearly": "y"}
"""The words for counts, and their units."""


@dataclass(frozen=True, slots=True)
class Rule:
    """Keep the last point of each period `every`, for the time `within`."""

    every: Period
    within: Period

    @classmethod
    def parse(cls, text: str) -> Rule:
        """The rule in `text`: `15m:7d` is every 15 minutes for 7 days. Raises `ValueError`, also if the two periods are swapped."""
        every, colon, within = text.partition(":")
        if text.isdecimal() and int(text):
            raise ValueError(f"rules specify durations, not backup counts; use 1d:{text}d to keep {text} daily backups")
        if not colon:
            raise ValueError(
                f"{text!r} is not a valid rule; for example, 15m:7d keeps one backup per 15 minutes for 7 days"
            )
        rule = cls(Period.parse(every), Period.parse(within))
        if rule.every.length > rule.within.length:
            raise ValueError(
                f"the durations in {text!r} are in the wrong order; use {rule.within}:{rule.every} to keep one backup "
                f"per {rule.within} for {rule.every}"
            )
        return rule

    @property
    def reason(self) -> str:
        """Why the rule keeps a point, for people."""
        return f"every {self.every} for {self.within}"

    def __str__(self) -> str:
        return f"{self.every}:{self.within}"


@dataclass(frozen=True, slots=True)
class Count:
    """Keep the last point of each of the newest `number` periods that have a point. `word` is a key of `CALENDAR`."""

    word: str
    number: int

    @property
    def every(self) -> Period:
        """The period."""
        return Period(1, CALENDAR[self.word])

    @property
    def within(self) -> Period:
        """How far back the count reaches if every period has a point."""
        return Period(self.number, CALENDAR[self.word])

    def reason(self, place: int) -> str:
        """Why the count keeps the point of a period, for people. The newest period has the `place` 1."""
        return f"{self.word} {place} of {self.number}"

    def __str__(self) -> str:
        return f"{self.number} {self.word}"


def read_rules(text: str) -> tuple[Rule, ...]:
    """One rule, or several with commas or spaces between them. Raises `ValueError`."""
    return tuple(map(Rule.parse, re.split(r"[,\s]+", text.strip()) if text.count(":") > 1 else [text]))


@dataclass(frozen=True, slots=True)
class Policy:
    """Every point younger than `all_within` is kept with its history. The newest point older than `all_within` is kept too.

    Older points that are kept can restore only their own revision. The other fields are minimums. One point stays that is at least
    `minimum_span` older than the newest point. The newest point of every lineage is kept for at least `lineage_grace`.
    """

    rules: tuple[Rule, ...]
    all_within: timedelta = 7 * DAY
    minimum_points: int = 3
    minimum_span: timedelta = DAY
    lineage_grace: timedelta = 30 * DAY
    zone: tzinfo = UTC
    counts: tuple[Count, ...] = ()

    def __post_init__(self) -> None:
        if self.minimum_points < 1:
            raise ValueError("a retention policy must keep at least one backup")
        if min(self.all_within, self.minimum_span, self.lineage_grace) < timedelta(0):
            raise ValueError("the durations in a retention policy must not be negative")

    @property
    def window(self) -> timedelta:
        """The longest time for which the policy keeps any point."""
        return max([self.all_within, *(rule.within.length for rule in self.every_rule)])

    @property
    def every_rule(self) -> tuple[Rule | Count, ...]:
        """The rules and the counts."""
        return (*self.rules, *self.counts)


DEFAULT = Policy(tuple(Rule.parse(spec) for spec in ("15m:7d", "1h:30d", "1d:90d", "1mo:1y")))
