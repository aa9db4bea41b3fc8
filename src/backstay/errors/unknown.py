"""A fact is yes, no, or unknown. A probe that timed out, was refused or could not run gives `Unknown`, which proves no cause."""

from dataclasses import dataclass
from typing import NoReturn

from backstay.errors.suggest import NO_COMMAND, Command


@dataclass(frozen=True, slots=True)
class Unknown:
    """`what` could not be found out, and `why`. `look` is a command that only reads, and shows it to a person."""

    what: str
    why: str
    inspect_command: Command = NO_COMMAND
    is_of_peers: bool = False
    """Whether it is a fact of other hosts."""

    def __bool__(self) -> NoReturn:
        raise TypeError(f"{self.what} is unknown and cannot be used as a boolean")


type Maybe[T] = T | Unknown


def known[T](facts: Maybe[tuple[T, ...]]) -> tuple[T, ...]:
    """The `facts`, or none if they are unknown. Use it to look for evidence, never to conclude that there is none."""
    return () if isinstance(facts, Unknown) else facts
