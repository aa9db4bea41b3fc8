"""The time of a Kubernetes Event."""

from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject


def last_observed(event: JsonObject) -> str:
    """Return when `event` last occurred, or "" if it has no time.

    The scheduler updates only `series` when an Event repeats, so `eventTime` is the time of its first occurrence.
    """
    return text(event, "series", "lastObservedTime") or text(event, "lastTimestamp") or text(event, "eventTime")
