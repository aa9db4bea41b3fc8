"""The one rule for a loss of keys: the number of users' lasting keys has fallen by more than a share. Pure.

Which keys they are does not matter, so new keys that replace old ones are never a loss. The price is that a deletion goes
unnoticed if as many new keys hide it. A fall is only a suspicion: a deleted namespace and a planned clean-up look alike.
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
"""A count that differs from the last one by less than this share is not stored, so that the stored ones span months."""


class KeyCount(NamedTuple):
    """How many counted keys a backup of this time had."""

    time: datetime
    keys: int


CountsSince = Callable[[datetime], Iterable[KeyCount]]
"""Yields the counts of a cluster's backups after a time. It reads nothing until the first one is needed."""


def has_lost_keys(
    state: Fingerprint, earlier: Fingerprint, max_key_loss: float, between: Iterable[KeyCount] = ()
) -> bool:
    """Whether the number of counted keys has fallen by more than `max_key_loss` from `earlier` to `state`.

    `between` has the counts of later backups, by any host and in any repository; it is read only after such a fall. If no single
    step has lost that share, the cluster has shrunk gradually while this host or this repository was away.
    """
    if (counts := _comparable_counts(state, earlier)) is None or not has_fallen(*counts, max_key_loss):
        return False
    if earlier.counted_keys is None or state.counted_keys is None or not (later := sorted(between)):
        return True
    steps = (earlier.counted_keys, *(count.keys for count in later), state.counted_keys)
    return any(has_fallen(before, after, max_key_loss) for before, after in pairwise(steps))


def has_keys_back(state: Fingerprint, earlier: Fingerprint, max_key_loss: float) -> bool:
    """Whether `state` has the very keys of `earlier`, apart from workloads and the allowed share.

    This is for a loss that is already reported, which new keys must not undo.
    """
    if (missing := missing_keys(state, earlier)) is None or has_lost_keys(state, earlier, max_key_loss):
        return False
    assert earlier.keys is not None
    of_users = earlier.keys.count(KeyKind.USER)
    counted = of_users if earlier.counted_keys is None else sum(earlier.keys.resources_without_pods().values())
    return max_key_loss >= 1 or missing - (of_users - counted) <= max_key_loss * counted


def describe_fall(state: Fingerprint, earlier: Fingerprint) -> str:
    """What has shrunk, such as `users' keys fell from 300 to 20 (configmaps from 280 to 0)`."""
    counts = _comparable_counts(state, earlier)
    assert counts is not None and state.keys is not None
    before, now = _comparable_resources(earlier.keys or KeyTable(), state.keys)
    fallen = [name for name in before if name and now.get(name, 0) < before[name]]
    fallen.sort(key=lambda name: now.get(name, 0) - before[name])
    largest = ", ".join(f"{name} from {before[name]} to {now.get(name, 0)}" for name in fallen[:_NAMED_RESOURCES])
    return f"the number of user keys dropped from {counts[0]} to {counts[1]}" + (f" ({largest})" if largest else "")


def with_count(counts: Sequence[KeyCount], time: datetime, state: Fingerprint) -> tuple[KeyCount, ...]:
    """The `counts` of a host's earlier backups, and that of its new backup `state`."""
    keys = state.counted_keys
    if keys is None or (counts and abs(keys - counts[-1].keys) <= _SMALL_CHANGE * counts[-1].keys):
        return tuple(counts)
    return (*counts, KeyCount(time, keys))[-_MOST_COUNTS:]


def has_fallen(before: int, after: int, max_key_loss: float) -> bool:
    """Whether a number of keys has lost more than the share `max_key_loss`."""
    return before - after > max_key_loss * before


def _comparable_counts(state: Fingerprint, earlier: Fingerprint) -> tuple[int, int] | None:
    """The counts of `earlier` and of `state`; None if one is unknown.

    Both are counted in the same way, or the first backup after an upgrade would look like a loss.
    """
    if state.keys is None:
        return None
    if earlier.keys is None:  # backstay 0.3.0 did not note which keys expire
        return None if earlier.key_count is None else (earlier.key_count, len(state.keys.hashes))
    if earlier.counted_keys is None or state.counted_keys is None:  # up to 0.5.0, workloads were counted too
        return earlier.keys.count(KeyKind.USER), state.keys.count(KeyKind.USER)
    before, now = _comparable_resources(earlier.keys, state.keys)
    return sum(before.values()), sum(now.values())


def _comparable_resources(*tables: KeyTable) -> list[dict[str, int]]:
    """The counts of each table by resource, without what goes with a Pod.

    A table of 0.8.0 or earlier does not tell that. Then all count such objects, except those of a custom resource that is known to
    have no others.
    """
    counts = [table.resources_without_pods() for table in tables]
    if all(table.of_pods is not None for table in tables):
        return counts
    only_of_pods = {name for own in counts for name, count in own.items() if "/" in name and not count}
    return [
        {name: count for name, count in (table.resources or {}).items() if name not in only_of_pods} for table in tables
    ]
