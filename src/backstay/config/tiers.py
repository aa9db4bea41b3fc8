"""Builds a `Tier` from a validated `[tiers.NAME]` table and detects conflicting values.

* Schedule: `every`, or `schedule` with `timezone`.
* Retention: `keep` (a duration or rules) and counts such as `keep_last` and `keep_daily`. A backup is kept if any of
  them keeps it.
* Objectives: `rto` and `rpo`. If `schedule` is set and `rpo` is omitted, the RPO is derived from the schedule.
* Defaults: `like` names a built-in tier to use as a starting point.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, timedelta
from typing import Any

from backstay.config import values
from backstay.config.settings import Setting
from backstay.policy.cron_schedule import CronSchedule
from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import CALENDAR, Count, Rule
from backstay.policy.tiers import BUILT_IN, SHORTEST_RPO, Thinning, Tier

COUNTS = ("keep_last", *(f"keep_{word}" for word in CALENDAR))
TIER_SETTINGS = {
    "like": Setting(values.built_in_tier),
    **dict.fromkeys(("every", "rto", "rpo", "archive"), Setting(values.period)),
    "schedule": Setting(values.schedule),
    "timezone": Setting(values.zone),
    "keep": Setting(values.kept),
    **dict.fromkeys(COUNTS, Setting(values.count)),
}
"""The settings allowed in a `[tiers.NAME]` table. They are listed here rather than declared as dataclass fields,
because several settings are combined into a single `Tier` attribute.
"""
_USUAL_RTO = BUILT_IN["development"].rto


class Contradiction(ValueError):
    """Raised when a tier's settings conflict. `key` is the setting to change, and `hint` explains how."""

    def __init__(self, problem: str, key: str, hint: str) -> None:
        super().__init__(problem)
        self.key, self.hint = key, hint


def required_keys(table: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the settings that a tier's table in backstay.toml must contain. Some settings make others optional: for
    example, `like` makes all of them optional.
    """
    if "like" in table:
        return ()
    kept = () if any(key in table for key in COUNTS) else ("keep",)
    return kept if "schedule" in table else ("every", *kept, "rto", "rpo")


def tier_of(name: str, fields: Mapping[str, Any]) -> Tier:
    """Build a tier from validated settings, which must include the required keys. Raise `Contradiction` if they conflict."""
    base, zone = BUILT_IN.get(fields.get("like", "")), fields.get("timezone", UTC)
    inherited = {} if base is None else {"every": base.every, "keep": base.keep, "rto": base.rto, "rpo": base.rpo}
    parts: dict[str, Any] = {"rto": _USUAL_RTO, **inherited, **fields}
    schedule: CronSchedule | None = replace(fields["schedule"], zone=zone) if "schedule" in fields else None
    every, rpo = parts.get("every"), parts.get("rpo")
    if schedule is not None:
        if "every" in fields:
            raise Contradiction("the tier sets both `every` and `schedule`", "every", "remove one of them")
        every, rpo = Period.of(schedule.shortest_pause), Period.of(max(schedule.rpo, SHORTEST_RPO))
    assert every is not None
    assert rpo is not None
    rpo = fields.get("rpo", every if every.length > rpo.length else rpo)
    thinning = _thinning(fields, every)
    keep = parts["keep"] if thinning is None else thinning.reach(every)
    try:
        return Tier(name, every, keep, parts["rto"], rpo, fields.get("archive"), schedule, thinning, zone)
    except ValueError as problem:
        raise Contradiction(str(problem), *_correction(every, keep, rpo, schedule)) from None


def _thinning(fields: Mapping[str, Any], every: Period) -> Thinning | None:
    """Return the tier's rules for thinning out old backups, or None if all backups are kept for a single fixed period."""
    keep, given = fields.get("keep", ()), [key for key in COUNTS if key in fields]
    if not given and (isinstance(keep, Period) or not keep):
        return None
    counts = tuple(Count(word, number) for word in CALENDAR if (number := fields.get(f"keep_{word}")))
    thinning = Thinning((Rule(every, keep),) if isinstance(keep, Period) else keep, counts, fields.get("keep_last", 0))
    if thinning == Thinning():
        raise Contradiction("all counts are 0, so no backups would be kept", given[0], f"write {given[0]} = 7")
    return thinning


def _correction(every: Period, keep: Period, rpo: Period, schedule: CronSchedule | None) -> tuple[str, str]:
    """Return the setting to change when a tier's settings conflict, and a hint on how to change it."""
    if rpo.length < SHORTEST_RPO:
        return "rpo", f'set rpo = "{SHORTEST_RPO // timedelta(minutes=1)}m" or longer'
    if schedule is not None and schedule.longest_pause >= rpo.length:
        return "rpo", f"remove `rpo`; this schedule implies an RPO of {Period.of(schedule.rpo)}"
    if every.length > rpo.length:
        return "every", f'set every = "{rpo}" or shorter, or relax the RPO with rpo = "{every}"'
    if keep.length >= every.length:
        return "archive", f'set archive = "{keep}" or shorter'
    return "keep", f'set keep = "{every}" or longer'
