"""Represent information that could not be determined.

A probe that times out, is refused or cannot run returns `Unknown`, which must not be used as evidence for a diagnosis.
"""

from dataclasses import dataclass
from typing import NoReturn

from backstay.errors.suggest import NO_COMMAND, Command


@dataclass(frozen=True, slots=True)
class Unknown:
    """A value that could not be determined. `what` describes the value and `why` gives the reason. `inspect_command` is
    a read-only command that the operator can run to check the value.
    """

    what: str
    why: str
    inspect_command: Command = NO_COMMAND
    is_of_peers: bool = False
    """Whether the missing information concerns other hosts."""

    def __bool__(self) -> NoReturn:
        raise TypeError(f"{self.what} is unknown and cannot be used as a boolean")


type Maybe[T] = T | Unknown


def known[T](facts: Maybe[tuple[T, ...]]) -> tuple[T, ...]:
    """Return `facts`, or an empty tuple if they are unknown.

    Use the result only to search for evidence. An empty result does not show that there is no evidence, because the
    facts may be unknown.
    """
    return () if isinstance(facts, Unknown) else facts
