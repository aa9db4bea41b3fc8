"""Defines the verification levels of a backup. The checks for each level are documented and implemented in `verify.py`."""

from enum import IntEnum


class Level(IntEnum):
    """A verification level. Each level includes the checks of all lower levels."""

    NONE = 0
    LISTED = 1
    INTACT = 2
    AUTHENTIC = 3
    COHERENT = 4
    REBUILT = 5

    def __str__(self) -> str:
        return self.name.lower()
