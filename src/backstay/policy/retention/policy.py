"""Defines retention policies, which consist of thinning rules and minimums that always apply.

The rule `15m:7d` keeps the last backup of every 15 minutes for seven days. The count `7 daily` keeps the last backup of
each of the last seven days that have a backup, as restic does. Both count time periods instead of backups, so a
thousand backups in one hour do not cause an older backup to expire. A backup is retained if any rule or count retains
it.
"""

import re
from dataclasses import dataclass
from datetime import UTC, timedelta, tzinfo

from backstay.policy.retention.periods import Period

DAY = timedelta(days=1)
GRACE = DAY
"""The grace period during which a backup that is marked for deletion can still be recovered."""
EXTRA_KEPT = 7 * DAY
"""The retention period for extra backups, which is independent of the policy."""
CALENDAR = {"hourly": "h", "daily": "d", "weekly": "w", "monthly": "mo", "yearly": "y"}
"""The period unit for each keyword of a count-based retention rule."""


@dataclass(frozen=True, slots=True)
class Rule:
    """A retention rule that keeps the last backup of each `every` period for the duration `within`."""

    every: Period
    within: Period

    @classmethod
    def parse(cls, text: str) -> Rule:
        """Parse a rule such as `15m:7d` (one backup per 15 minutes for 7 days). Raises `ValueError` if the rule is
        invalid or its periods are swapped.
        """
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
        """The human-readable reason that is shown for backups retained by this rule."""
        return f"every {self.every} for {self.within}"

    def __str__(self) -> str:
        return f"{self.every}:{self.within}"


@dataclass(frozen=True, slots=True)
class Count:
    """A count-based retention rule, such as `7 daily`. It keeps the last backup of each of the most recent `number`
    periods, skipping periods without a backup. `word` is a key of `CALENDAR`.
    """

    word: str
    number: int

    @property
    def every(self) -> Period:
        return Period(1, CALENDAR[self.word])

    @property
    def within(self) -> Period:
        """How far back the rule reaches, assuming that there is a backup in every period. For example, `7 daily`
        reaches back seven days.
        """
        return Period(self.number, CALENDAR[self.word])

    def reason(self, place: int) -> str:
        """Return the reason why this rule retains a backup, such as `daily 2 of 7`. `place` is the position of the
        backup's period, counting from 1 for the most recent.
        """
        return f"{self.word} {place} of {self.number}"

    def __str__(self) -> str:
        return f"{self.number} {self.word}"


def read_rules(text: str) -> tuple[Rule, ...]:
    """Parse one or more retention rules separated by commas or spaces. Raises `ValueError` if a rule is invalid."""
    return tuple(map(Rule.parse, re.split(r"[,\s]+", text.strip()) if text.count(":") > 1 else [text]))


@dataclass(frozen=True, slots=True)
class Policy:
    """A retention policy.

    All backups newer than `all_within` are kept with their revision history, and the newest backup before that period
    is also kept. Older backups lose their history, so they can be restored only as of the time they were taken.

    The other limits guarantee a minimum regardless of the rules. The policy keeps one backup that is at least
    `minimum_span` older than the newest. It also keeps the last backup of each chain of backups (lineage) for at least
    `lineage_grace`.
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
        """The longest retention period in the policy."""
        return max([self.all_within, *(rule.within.length for rule in self.every_rule)])

    @property
    def every_rule(self) -> tuple[Rule | Count, ...]:
        """All of the policy's duration-based and count-based rules."""
        return (*self.rules, *self.counts)


DEFAULT = Policy(tuple(Rule.parse(spec) for spec in ("15m:7d", "1h:30d", "1d:90d", "1mo:1y")))
