"""The levels to which a backup can be verified. `verify.py` describes and performs their checks."""

from enum import IntEnum


class Level(IntEnum):
    """A level of verification; each includes the lower ones."""

    NONE = 0
    LISTED = 1
    INTACT = 2
    AUTHENTIC = 3
    COHERENT = 4
    REBUILT = 5

    def __str__(self) -> str:
        return self.name.lower()
