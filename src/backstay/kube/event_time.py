"""Determines when a Kubernetes Event last occurred."""

from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject


def last_observed(event: JsonObject) -> str:
    """Return the time at which `event` last occurred, or "" if it has no timestamp.

    The scheduler only updates `series` when an Event repeats, so `eventTime` is the time of the first occurrence.
    """
    return text(event, "series", "lastObservedTime") or text(event, "lastTimestamp") or text(event, "eventTime")
