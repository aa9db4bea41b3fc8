"""Detects a mass loss of keys: a drop of more than `max_key_loss` in the number of non-expiring user keys.

Only the count matters, so replacing old keys with new ones is never a loss. The trade-off is that a deletion goes
undetected if as many new keys are created. A drop is only a suspected loss, because an accidentally deleted namespace
looks the same as a planned clean-up. This module does no I/O.
"""

from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from itertools import pairwise
from typing import NamedTuple

from backstay.history.fingerprint import Fingerprint, KeyKind, KeyTable
lazy from backstay.history.relation import missing_keys

_NAMED_RESOURCES = 3
_MOST_COUNTS = 500
_SMALL_CHANGE = 0.02
"""The minimum relative change in the number of keys for a new count to be stored. Skipping smaller changes lets the
stored counts cover months.
"""


class KeyCount(NamedTuple):
    """A backup's time and its number of keys that count towards `max_key_loss`."""

    time: datetime
    keys: int


CountsSince = Callable[[datetime], Iterable[KeyCount]]
"""A callable that lazily yields the key counts of a cluster's backups after a given time."""


def has_lost_keys(
    state: Fingerprint, earlier: Fingerprint, max_key_loss: float, between: Iterable[KeyCount] = ()
) -> bool:
    """Check whether the key count dropped suddenly by more than `max_key_loss` between `earlier` and `state`.

    The cluster may have shrunk slowly while this host or repository was unavailable, which is not data loss. `between`
    therefore provides the key counts of the intervening backups from any host or repository. If no single step from one
    count to the next exceeds the threshold, the result is False. `between` is read only if the overall count has
    dropped.
    """
    if (counts := _comparable_counts(state, earlier)) is None or not has_fallen(*counts, max_key_loss):
        return False
    if earlier.counted_keys is None or state.counted_keys is None or not (later := sorted(between)):
        return True
    steps = (earlier.counted_keys, *(count.keys for count in later), state.counted_keys)
    return any(has_fallen(before, after, max_key_loss) for before, after in pairwise(steps))


def has_keys_back(state: Fingerprint, earlier: Fingerprint, max_key_loss: float) -> bool:
    """Check whether lost keys have been restored, that is, whether `state` again contains the keys in `earlier`.
    Workload keys are ignored, and up to the fraction `max_key_loss` of the other keys may still be missing.

    Key names are compared rather than counts, so that unrelated new keys cannot clear a reported loss.
    """
    if (missing := missing_keys(state, earlier)) is None or has_lost_keys(state, earlier, max_key_loss):
        return False
    assert earlier.keys is not None and state.keys is not None
    if earlier.keys.folders:
        wanted = set(earlier.keys.counted_hashes())
        return len(wanted.difference(state.keys.hashes)) <= max_key_loss * len(wanted)
    # This table does not identify its workload keys, so assume that they are all among the missing keys.
    of_users = earlier.keys.count(KeyKind.USER)
    counted = of_users if earlier.counted_keys is None else sum(earlier.keys.resources_without_pods().values())
    return max_key_loss >= 1 or missing - (of_users - counted) <= max_key_loss * counted


def describe_fall(state: Fingerprint, earlier: Fingerprint) -> str:
    """Describe a drop in the key count, for example `the number of user keys dropped from 300 to 20 (configmaps from
    280 to 0)`.
    """
    counts = _comparable_counts(state, earlier)
    assert counts is not None and state.keys is not None
    before, now = _comparable_resources(earlier.keys or KeyTable(), state.keys)
    fallen = [name for name in before if name and now.get(name, 0) < before[name]]
    fallen.sort(key=lambda name: now.get(name, 0) - before[name])
    largest = ", ".join(f"{name} from {before[name]} to {now.get(name, 0)}" for name in fallen[:_NAMED_RESOURCES])
    return f"the number of user keys dropped from {counts[0]} to {counts[1]}" + (f" ({largest})" if largest else "")


def with_count(counts: Sequence[KeyCount], time: datetime, state: Fingerprint) -> tuple[KeyCount, ...]:
    """Return `counts` with the key count of the new backup `state` appended, unless that count is unknown or has barely
    changed. Only the latest `_MOST_COUNTS` counts are kept.
    """
    keys = state.counted_keys
    if keys is None or (counts and abs(keys - counts[-1].keys) <= _SMALL_CHANGE * counts[-1].keys):
        return tuple(counts)
    return (*counts, KeyCount(time, keys))[-_MOST_COUNTS:]


def has_fallen(before: int, after: int, max_key_loss: float) -> bool:
    """Check whether the key count dropped by more than the fraction `max_key_loss`."""
    return before - after > max_key_loss * before


def _comparable_counts(state: Fingerprint, earlier: Fingerprint) -> tuple[int, int] | None:
    """Return the number of keys in the earlier and the current data, in that order, or None if either number is
    unknown.

    Older backstay releases counted keys differently. Both numbers must come from the same method, or the first backup
    after an upgrade would appear to have lost keys.
    """
    if state.keys is None:
        return None
    if earlier.keys is None:  # backstay 0.3.0 did not record which keys expire.
        return None if earlier.key_count is None else (earlier.key_count, len(state.keys.hashes))
    # Releases up to 0.5.0 included workloads in the count.
    if earlier.counted_keys is None or state.counted_keys is None:
        return earlier.keys.count(KeyKind.USER), state.keys.count(KeyKind.USER)
    before, now = _comparable_resources(earlier.keys, state.keys)
    return sum(before.values()), sum(now.values())


def _comparable_resources(*tables: KeyTable) -> list[dict[str, int]]:
    """Return each table's key counts per resource, counted in the same way so that they can be compared.

    Objects owned by pods are normally excluded. This is not possible if any table was written by backstay 0.8.0 or
    earlier, which did not record ownership. In that case, only the custom resources whose objects are known to be all
    owned by pods are excluded.
    """
    counts = [table.resources_without_pods() for table in tables]
    if all(table.of_pods is not None for table in tables):
        return counts
    only_of_pods = {name for own in counts for name, count in own.items() if "/" in name and not count}
    return [
        {name: count for name, count in (table.resources or {}).items() if name not in only_of_pods} for table in tables
    ]
