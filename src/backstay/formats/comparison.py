"""What a new backup says about the one with which its host has compared it (docs/formats/history.md)."""

import hashlib
from enum import Enum
from typing import NamedTuple

_SERIES_DIGITS = 6


class ComparisonResult(Enum):
    """What the host has found. The texts are stored."""

    CONTINUES = "continues"
    """There is no break after the other backup. This is the proof on which the other backup may expire."""
    BREAK = "break"
    REVERTED = "reverted"
    """The host had made the other backup, and did not remember it."""
    NOT_COMPARED = "not compared"
    REPLACES = "replaces"
    """A repair has stored this backup in place of the other one, which is lost. An unknown sequence is 0."""


class Comparison(NamedTuple):
    """`other` is the id of the other backup, or the name of its file.

    A `series` consists of the backups that were made with one state directory, and `number` counts them. The series is empty if the
    writer has not remembered the backup.
    """

    outcome: ComparisonResult
    other: str = ""
    series: str = ""
    number: int = 0


NOT_COMPARED = Comparison(ComparisonResult.NOT_COMPARED)


def series_of(seed: str) -> str:
    """The id of a new series. Equal seeds give equal ids."""
    return hashlib.sha256(ascii(seed).encode()).hexdigest()[:_SERIES_DIGITS]
