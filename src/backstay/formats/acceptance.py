"""A loss that a person has accepted for all repositories, as it is stored (docs/formats/history.md)."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Acceptance:
    """The backup that was given up was made at `since`, and the loss was noticed at `until`, in seconds since 1970."""

    cluster: str
    since: float
    until: float
    is_deletion: bool
    counts: tuple[int, ...]
    """The numbers of users' keys before and after the loss, if they are known."""
