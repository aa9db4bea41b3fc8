"""Determines the reasons to retain each backup. A backup may be deleted if there is no reason to retain it.

Retention windows are measured from the newest backup instead of the current time, so existing backups do not expire if
the backup job stops. A backup that is dated in the future does not count as the newest. Each cluster is evaluated
separately.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from backstay.policy.retention.points import Point, corrected_times, families, grouped
from backstay.policy.retention.policy import EXTRA_KEPT, Count, Policy
lazy from backstay.policy.retention.last_readable import last_readable

HELD = "held"
PINNED = "in use by a restore"
FUTURE = "dated in the future"
WITHIN = "all backups of this age are kept"
BEFORE_WINDOW = "the newest one before the period in which all are kept"
MINIMUM_POINTS = "one of the newest"
MINIMUM_SPAN = "the newest that is older than the minimum span"
LINEAGE = "the newest of its history"
VERIFIED = "the newest with the best verification"
OLDEST = "the oldest, until backups cover the whole time of the policy"
NOT_COPIED = "no other repository has it"
UNCOMPARED = "no later backup was compared with it"
READABLE = "later backups lack a key or a file"
EXTRA = "an extra backup, which stays for seven days"
LATER = "deleted later: at most a fifth of all backups at once"

_DESCRIPTIONS = {
    WITHIN: "within the period in which all backups are kept",
    BEFORE_WINDOW: "the latest backup before the period in which all backups are kept",
    MINIMUM_POINTS: "one of the most recent backups",
    MINIMUM_SPAN: "the latest backup older than the minimum span",
    LINEAGE: "the latest backup in its lineage",
    VERIFIED: "the latest backup with the highest verification level",
    OLDEST: "the oldest backup, which is kept until the backups span the full retention period",
    NOT_COPIED: "not stored in any other repository",
    UNCOMPARED: "not yet compared with a later backup",
    READABLE: "later backups are missing a key or a file",
    EXTRA: "an extra backup, retained for seven days",
    LATER: "deletion deferred: at most 20% of backups are deleted at once",
}
_PROTECTIONS = {
    HELD: "held",
    UNCOMPARED: "not compared",
    READABLE: "last good",
    EXTRA: "extra",
    PINNED: "in use",
    FUTURE: "future date",
    NOT_COPIED: "only copy",
    LATER: "deferred",
}
_SAFEGUARDS = {
    WITHIN: "recent",
    BEFORE_WINDOW: "last before recent",
    OLDEST: "oldest",
    LINEAGE: "last in lineage",
    VERIFIED: "best verified",
    MINIMUM_SPAN: "minimum span",
}
_MOST_WORDS = 3
_ALSO_FOR_EXTRA = (WITHIN, BEFORE_WINDOW, LINEAGE)
"""The retention reasons that also apply to extra (unscheduled) backups. An extra backup may be needed because part of
the change archive builds on it, or because it is the latest backup in its chain.
"""


@dataclass(frozen=True, slots=True)
class Kept:
    """The IDs of the backups that are protected regardless of the retention rules. A backup is protected if it has a
    hold (`held`), is in use by a restore (`pinned`) or has not yet been checked for data loss against a later backup
    (`uncompared`).

    If backups must be copied to another repository before they can be deleted, `copied` lists the ones that have been
    copied completely. Otherwise, it is None.
    """

    held: Collection[str] = ()
    pinned: Collection[str] = ()
    copied: Collection[str] | None = None
    uncompared: Collection[str] = ()
    extra: Collection[str] = ()
    """The IDs of extra backups, including backups that are identified as extra only by a tag."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of applying a retention policy. `points` lists all backups, oldest first, and `reasons` maps each
    backup ID to the reasons for retaining it. A backup that has no reason may be deleted.
    """

    points: tuple[Point, ...]
    times: Mapping[str, datetime]
    reasons: Mapping[str, tuple[str, ...]]

    @property
    def keep(self) -> tuple[Point, ...]:
        """The backups to retain."""
        return tuple(point for point in self.points if self.reasons[point.id])

    @property
    def drop(self) -> tuple[Point, ...]:
        """The backups that may be deleted."""
        return tuple(point for point in self.points if not self.reasons[point.id])


def fading_points(decision: Decision) -> tuple[Point, ...]:
    """Return the retained backups whose revision history can be discarded. History is kept for recent backups (see
    `Policy.all_within`) and for protected backups, such as those that have a hold or are in use by a restore.
    """
    with_history = {WITHIN, HELD, PINNED, FUTURE, NOT_COPIED, UNCOMPARED, EXTRA}
    return tuple(point for point in decision.keep if not with_history & set(decision.reasons[point.id]))


def short_reasons(reasons: Collection[str], policy: Policy) -> list[str]:
    """Summarise the main reasons why a backup is retained, in a few words each. A secondary reason from `_SAFEGUARDS`,
    such as "recent" or "oldest", is listed only if there is no other.
    """
    words = [word for reason, word in _PROTECTIONS.items() if reason in reasons]
    if MINIMUM_POINTS in reasons:
        words.append("newest" if policy.minimum_points == 1 else f"last {policy.minimum_points}")
    if rules := [rule for rule in policy.rules if rule.reason in reasons]:
        words.append(f"every {max(rules, key=lambda rule: rule.within.length).every}")
    counts = [
        count.word
        for count in sorted(policy.counts, key=lambda count: count.every.length)
        if any(count.reason(place) in reasons for place in range(1, count.number + 1))
    ]
    words += counts[-max(_MOST_WORDS - len(words), 1) :]
    return words or [word for reason, word in _SAFEGUARDS.items() if reason in reasons][:1]


def only_oldest(decision: Decision, count: int) -> Decision:
    """Return a copy of `decision` that deletes only the `count` oldest expired backups and defers the rest."""
    later = {point.id for point in decision.drop[count:]}
    return replace(
        decision, reasons={name: (LATER,) if name in later else found for name, found in decision.reasons.items()}
    )


def decide(points: Iterable[Point], now: datetime, policy: Policy, kept: Kept | None = None) -> Decision:
    """Apply the retention policy to the backups as of `now`."""
    kept = kept or Kept()
    given = tuple(points)
    times = corrected_times(given)
    ordered = tuple(sorted(given, key=lambda point: (times[point.id], point.lineage, point.sequence)))
    reasons: dict[str, list[str]] = {point.id: [] for point in ordered}
    for backup in ordered:
        if backup.id in kept.held:
            reasons[backup.id].append(HELD)
        if backup.id in kept.pinned:
            reasons[backup.id].append(PINNED)
        if times[backup.id] > now:
            reasons[backup.id].append(FUTURE)
    for past in grouped((point for point in ordered if times[point.id] <= now), lambda point: point.cluster).values():
        extra = {point.id for point in past if point.is_extra or point.id in kept.extra}
        _decide_regular([point for point in past if point.id not in extra], times, policy, reasons)
        if extra:
            _decide_extra(past, extra, times, policy, reasons)
    for name in kept.uncompared:
        # A backup is kept until it has been compared with a later one to detect data loss. Omit this reason for recent
        # backups, which are kept anyway and may not have a later backup yet.
        if name in reasons and WITHIN not in reasons[name]:
            reasons[name].append(UNCOMPARED)
    if kept.copied is not None:
        for name in (name for name, found in reasons.items() if not found and name not in kept.copied):
            reasons[name].append(NOT_COPIED)
    return Decision(ordered, times, {name: tuple(dict.fromkeys(found)) for name, found in reasons.items()})


def _decide_regular(
    past: Sequence[Point], times: Mapping[str, datetime], policy: Policy, reasons: Mapping[str, list[str]]
) -> None:
    for name in last_readable({point.id: point.assessment for point in past}):
        reasons[name].append(READABLE)
    originals = [point for point in past if point.may_displace]
    if originals:
        _decide_cluster(originals, times, policy, reasons)
    if len(originals) < len(past):
        together = {point.id: [] if point.may_displace else reasons[point.id] for point in past}
        _decide_cluster(past, times, policy, together)


def _decide_extra(
    past: Sequence[Point],
    extra: Collection[str],
    times: Mapping[str, datetime],
    policy: Policy,
    reasons: Mapping[str, list[str]],
) -> None:
    """Add the reasons for retaining the backups in `extra`, which were taken outside the schedule.

    Tagging a backup as extra never removes an existing reason to retain it. Any client with write access can tag an old
    backup, so an attacker could otherwise use the tag to make the monthly backups expire.
    """
    as_regular: dict[str, list[str]] = {point.id: [] for point in past}
    _decide_regular(past, times, policy, as_regular)
    without_tags: dict[str, list[str]] = {point.id: [] for point in past}
    _decide_regular([point for point in past if not point.is_extra], times, policy, without_tags)
    for point in past:
        if point.id in extra and times[point.id] >= times[past[-1].id] - EXTRA_KEPT:
            reasons[point.id].append(EXTRA)
        if point.is_extra:
            reasons[point.id].extend(reason for reason in as_regular[point.id] if reason in _ALSO_FOR_EXTRA)
        elif not reasons[point.id] or point.id in extra:
            reasons[point.id].extend(without_tags[point.id])


def _decide_cluster(
    past: Sequence[Point], times: Mapping[str, datetime], policy: Policy, reasons: Mapping[str, list[str]]
) -> None:
    anchor = times[past[-1].id]

    def keep(point: Point, reason: str) -> None:
        reasons[point.id].append(reason)

    def keep_newest(among: Sequence[Point], reason: str) -> None:
        if among:
            keep(among[-1], reason)

    for backup in past[-policy.minimum_points :]:
        keep(backup, MINIMUM_POINTS)
    best = max(point.verified for point in past)
    if best >= 0:
        keep_newest([point for point in past if point.verified == best], VERIFIED)
    lineages = grouped(past, lambda point: point.history)
    for own in lineages.values():
        if times[own[-1].id] > anchor - policy.lineage_grace:
            keep(own[-1], LINEAGE)
    positions = {point.id: index for index, point in enumerate(past)}
    for family in families(past):
        own = sorted(
            (point for lineage in family for point in lineages[lineage]), key=lambda point: positions[point.id]
        )
        for backup in own:
            if times[backup.id] >= anchor - policy.all_within:
                keep(backup, WITHIN)
        keep_newest([point for point in own if times[point.id] < anchor - policy.all_within], BEFORE_WINDOW)
        keep_newest([point for point in own if times[point.id] <= anchor - policy.minimum_span], MINIMUM_SPAN)
        if _is_filling([times[point.id] for point in own], anchor, policy):
            keep(own[0], OLDEST)
    # Apply the rules to each chain of backups (lineage) separately. Otherwise, a chain that falsely claims to continue
    # another could make that other chain's backups expire.
    every = [times[point.id] for point in past]
    for own in lineages.values():
        for name, reason in kept_by_rules({point.id: times[point.id] for point in own}, every, policy):
            reasons[name].append(reason)


def kept_by_rules(own: Mapping[str, datetime], every: Sequence[datetime], policy: Policy) -> Iterator[tuple[str, str]]:
    """Yield the name of each backup that a retention rule keeps, together with the reason. Both duration-based and
    count-based rules are applied.

    `own` maps the backups to evaluate to their times, oldest first. `every` contains the times of all eligible backups.
    Retention windows are measured back from the newest of these times, and count-based rules count the periods in which
    they fall.
    """
    anchor = max(every)
    for rule in policy.rules:
        young = {name: time for name, time in own.items() if time > anchor - rule.within.length}
        for name in {rule.every.bucket(time, policy.zone): name for name, time in young.items()}.values():
            yield name, rule.reason
    for count in policy.counts:
        last = {count.every.bucket(time, policy.zone): name for name, time in own.items()}
        for place, bucket in enumerate(_buckets(count, every, policy)[: count.number], 1):
            if bucket in last:
                yield last[bucket], count.reason(place)


def _buckets(count: Count, times: Iterable[datetime], policy: Policy) -> list[int]:
    """Return the calendar periods of a count-based rule that contain a backup, newest first."""
    return sorted({count.every.bucket(time, policy.zone) for time in times}, reverse=True)


def _is_filling(times: Sequence[datetime], anchor: datetime, policy: Policy) -> bool:
    """Check whether the backups at `times` cover less than the policy's full retention period."""
    if times[0] <= anchor - policy.window:
        return False
    longest = max(policy.every_rule, key=lambda rule: rule.within.length, default=None)
    return not isinstance(longest, Count) or len(_buckets(longest, times, policy)) < longest.number


def describe_reason(reason: str) -> str:
    """Return the user-facing text for a retention reason. The reason strings themselves must not change, because they
    appear in JSON output.
    """
    return _DESCRIPTIONS.get(reason, reason)
