"""Predicts the earliest time at which each backup can expire. A backup may be retained longer, for example if no new
backups are taken or if it turns out to be the last backup of its week.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime

from backstay.policy.retention.decide import EXTRA, LINEAGE, OLDEST, WITHIN, Decision
from backstay.policy.retention.policy import EXTRA_KEPT, Policy


def kept_until(decision: Decision, policy: Policy) -> Mapping[str, datetime]:
    """Return the earliest expiry time of each backup that a time-limited rule retains, keyed by backup ID."""
    newest = {point.cluster: decision.times[point.id] for point in decision.points}
    ends = {
        point.id: max(
            _ends(decision.times[point.id], newest[point.cluster], decision.reasons[point.id], policy), default=None
        )
        for point in decision.keep
    }
    return {name: end for name, end in ends.items() if end is not None}


def _ends(time: datetime, newest: datetime, reasons: Sequence[str], policy: Policy) -> Iterator[datetime]:
    if EXTRA in reasons:
        yield time + EXTRA_KEPT
    if WITHIN in reasons:
        yield time + policy.all_within
    if LINEAGE in reasons and time < newest:
        yield time + policy.lineage_grace
    if OLDEST in reasons and not policy.counts:
        yield time + policy.window
    # A rule keeps only the last backup of each period. Predict an expiry only if the backup's period has ended, because
    # until then a later backup may be kept instead.
    for rule in policy.rules:
        is_final = rule.every.bucket(time, policy.zone) < rule.every.bucket(newest, policy.zone)
        if is_final and rule.reason in reasons:
            yield time + rule.within.length
    for count in policy.counts:
        own, last = (count.every.bucket(moment, policy.zone) for moment in (time, newest))
        for place in range(2, count.number + 1) if own < last else ():
            if count.reason(place) in reasons:
                yield count.every.start(last + count.number - place + 1, policy.zone)
