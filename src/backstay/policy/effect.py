"""Pure functions that describe the effect of a tier: when backups start, how many are taken per day and how many are retained."""

from datetime import datetime, timedelta

from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import DAY, Count, Policy
from backstay.policy.schedule import usual_interval
from backstay.policy.tiers import Tier
from backstay.text.plural import counted
from backstay.text.values import span_text

_SHOWN_STARTS = 3
_HOUR = timedelta(hours=1)
_RATES = {_HOUR: "hourly", DAY: "daily"}
_BURST = 10
"""The threshold in minutes for the warning about schedules that run in bursts. The warning is shown if a schedule runs
every minute and then pauses for longer than this.
"""


def next_starts(tier: Tier, now: datetime) -> list[datetime]:
    """Return the tier's next scheduled start times in its time zone, or an empty list if it has no fixed schedule."""
    starts = [now]
    while tier.schedule is not None and len(starts) <= _SHOWN_STARTS:
        starts.append(tier.schedule.after(starts[-1]).astimezone(tier.schedule.zone))
    return starts[1:]


def backups_a_day(tier: Tier) -> float:
    """Return the average number of backups per day, assuming that none fail."""
    if tier.schedule is not None:
        return tier.schedule.starts_a_day
    return DAY / usual_interval(tier.every.length, tier.rpo.length)


def kept_backups(policy: Policy, a_day: float) -> int:
    """Estimate the number of backups retained in the steady state, given `a_day` backups per day."""
    count, age = policy.all_within / DAY * a_day, policy.all_within
    for rule in sorted(policy.every_rule, key=lambda rule: rule.every.length):
        # Process the most frequent rule first, because it determines how many backups are kept where rules overlap. A
        # count-based rule such as `7 daily` skips periods without a backup, so it reaches further back if backups are
        # infrequent.
        period = max(rule.every.length, DAY / a_day)
        reach = rule.number * period if isinstance(rule, Count) else rule.within.length
        count += max(reach - age, timedelta()) / period
        age = max(age, reach)
    return max(round(count), policy.minimum_points)


def describe_starts(tier: Tier, now: datetime) -> str:
    """Describe the backup frequency and the next start times, for example `300 a day; next: 15:00, 15:01, 15:02 UTC`."""
    a_day = backups_a_day(tier)
    rate = f"{round(a_day)} a day" if a_day >= 1 else f"about one every {span_text(DAY / a_day, units=1)}"
    starts = next_starts(tier, now)
    is_daily = tier.schedule is not None and tier.schedule.is_every_day
    starts, form = (starts[: round(a_day)], "%H:%M") if is_daily else (starts, "%a %Y-%m-%d %H:%M")
    return f"{rate}; next: {', '.join(start.strftime(form) for start in starts)} {starts[0].tzinfo}" if starts else rate


def describe_schedule(tier: Tier, now: datetime) -> str:
    """Describe a tier's schedule, for example `at least hourly (every 53 min)` or `daily at 02:00 UTC`."""
    if (schedule := tier.schedule) is None:
        rate = _RATES.get(tier.every.length, f"every {span_text(tier.every.length)}")
        usual = DAY / backups_a_day(tier)
        return f"at least {rate} (every {span_text(usual, units=1 if usual < _HOUR else 2)})"
    if schedule.is_every_day and schedule.starts_a_day == 1:
        return f"daily at {next_starts(tier, now)[0]:%H:%M} {schedule.zone}"
    return f"{schedule}: {describe_starts(tier, now)}"


def describe_kept(tier: Tier) -> str:
    """Describe which backups a tier retains and approximately how many, including recent backups that are kept
    regardless of its rules.
    """
    policy, a_day = tier.retention, backups_a_day(tier)
    has_more = tier.thinning is not None and a_day > 1
    recent = f", plus all from the last {span_text(policy.all_within)}" if has_more else ""
    return f"{tier.kept}{recent} (about {counted(kept_backups(policy, a_day), 'backup')})"


def describe_changes(kept: Period) -> str:
    """Describe the retention period configured by `keep_changes`."""
    return f"all changes for {span_text(kept.length)}"


def burst_warning(tier: Tier) -> str:
    """Return a warning if the schedule runs every minute and then has a long gap, as `* */5 * * *` does. Otherwise,
    return an empty string.
    """
    schedule, minute = tier.schedule, timedelta(minutes=1)
    if schedule is None or schedule.shortest_pause > minute or schedule.longest_pause <= _BURST * minute:
        return ""
    once = " ".join(["0", *schedule.cron.text.split()[1:]])
    return (
        f"the schedule `{schedule.cron.text}` starts a backup every minute during the specified hours and then pauses "
        f"for up to {span_text(schedule.longest_pause)}. To take only one backup in each of those hours, use `{once}`"
    )
