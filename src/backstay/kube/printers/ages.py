"""Format ages in kubectl's short form, such as `45s`, `5m30s`, `7d4h` or `3y12d`.

The caller supplies the reference time. For a backup, this can be either the current time or the time of the backup.
"""

from datetime import UTC, datetime

_MINUTE, _HOUR, _DAY, _YEAR = 60, 3600, 86400, 365 * 86400
UNKNOWN = "<unknown>"


def age(timestamp: object, now: datetime) -> str:
    """Format the time elapsed since a Kubernetes timestamp, or return `<unknown>` if the timestamp is invalid."""
    moment = moment_of(timestamp)
    return UNKNOWN if moment is None else duration_text((now - moment).total_seconds())


def until(timestamp: object, now: datetime) -> str:
    """Format the time remaining from `now` until `timestamp`."""
    moment = moment_of(timestamp)
    return UNKNOWN if moment is None else duration_text((moment - now).total_seconds())


def moment_of(timestamp: object) -> datetime | None:
    """Parse an ISO 8601 timestamp, or return None if it is invalid."""
    if not isinstance(timestamp, str):
        return None
    try:
        moment = datetime.fromisoformat(timestamp)
    except ValueError:
        return None
    return moment if moment.tzinfo is not None else moment.replace(tzinfo=UTC)


def duration_text(seconds: float) -> str:
    """Format a duration as kubectl does.

    A negative duration is shown as `<invalid>`, or as `0s` if it is shorter than two seconds, to allow for clock skew.
    """
    whole = int(seconds)
    if whole < -1:
        return "<invalid>"
    if whole < 0:
        return "0s"
    if whole < 2 * _MINUTE:
        return f"{whole}s"
    if whole < 10 * _MINUTE:
        return _two(whole, _MINUTE, "m", 1, "s")
    if whole < 3 * _HOUR:
        return f"{whole // _MINUTE}m"
    if whole < 8 * _HOUR:
        return _two(whole, _HOUR, "h", _MINUTE, "m")
    if whole < 48 * _HOUR:
        return f"{whole // _HOUR}h"
    if whole < 8 * _DAY:
        return _two(whole, _DAY, "d", _HOUR, "h")
    if whole < 2 * _YEAR:
        return f"{whole // _DAY}d"
    if whole < 8 * _YEAR:
        return _two(whole, _YEAR, "y", _DAY, "d")
    return f"{whole // _YEAR}y"


def _two(seconds: int, unit: int, name: str, smaller: int, smaller_name: str) -> str:
    rest = seconds % unit // smaller
    return f"{seconds // unit}{name}" + (f"{rest}{smaller_name}" if rest else "")
