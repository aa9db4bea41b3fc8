"""The stored record of a data loss that the operator has acknowledged for all repositories (docs/formats/history.md)."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Acceptance:
    """An acknowledged data loss. `since` is the time of the backup that contains the lost data, and `until` is the time
    when the loss was detected. Both are Unix timestamps.
    """

    cluster: str
    since: float
    until: float
    is_deletion: bool
    counts: tuple[int, ...]
    """The number of user keys before and after the loss, if known."""
