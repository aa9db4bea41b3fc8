"""What a new backup says about the one with which its host has compared it (docs/formats/history.md).

Earlier releases refuse a manifest with an unknown field, and a second object could be lost or come too late. So a repository stores
the comparison in the salt of the manifest's private part, which is public and signed:

    off  size  meaning
    0    10    random, or with an `assessment`
    10   3     series
    13   3     number
    16   1     outcome: 1 continues, 2 break, 3 reverted, 4 not compared, 5 replaces
    17   8     lineage of the other backup; zero if there is none
    25   4     its sequence
    29   3     the first bytes of SHA-256("comparison" + the 29 bytes before)

    00010203040506070809 0c5be1 000007 01 5d1c9f3a77e2b014 0000002a 87883a    the 7th of its series continues 5d1c9f3a77e2b014-42
"""

from __future__ import annotations

import hashlib
import struct
from enum import Enum
from typing import NamedTuple

_FIELDS = struct.Struct(">10s3s3sB8sI")
_SERIES_DIGITS = 6
_HIGHEST_NUMBER = (1 << 24) - 1


class Outcome(Enum):
    """What the host has found. The order and the texts are stored."""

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

    outcome: Outcome
    other: str = ""
    series: str = ""
    number: int = 0


NOT_COMPARED = Comparison(Outcome.NOT_COMPARED)
_OUTCOMES = tuple(Outcome)


def series_of(seed: str) -> str:
    """The id of a new series. Equal seeds give equal ids."""
    return hashlib.sha256(ascii(seed).encode()).hexdigest()[:_SERIES_DIGITS]


def encode_comparison(comparison: Comparison, random: bytes) -> bytes:
    """The salt. It begins with the first ten bytes of `random`."""
    lineage, _, sequence = comparison.other.partition("-")
    fields = _FIELDS.pack(
        random,
        bytes.fromhex(comparison.series),
        min(comparison.number, _HIGHEST_NUMBER).to_bytes(3, "big"),
        _OUTCOMES.index(comparison.outcome) + 1,
        bytes.fromhex(lineage),
        int(sequence or 0),
    )
    return fields + _check(fields)


def decode_comparison(salt: bytes) -> Comparison | None:
    """None if the whole salt is random, as in the backups of earlier releases."""
    fields = salt[: _FIELDS.size]
    if salt[_FIELDS.size :] != _check(fields):
        return None
    _, series, counted, outcome, lineage, sequence = _FIELDS.unpack(fields)
    if not 1 <= outcome <= len(_OUTCOMES):
        return None
    number = int.from_bytes(counted, "big")
    other = f"{lineage.hex()}-{sequence}" if any(lineage) else ""
    return Comparison(_OUTCOMES[outcome - 1], other, series.hex() if number else "", number)


def _check(fields: bytes) -> bytes:
    return hashlib.sha256(b"comparison" + fields).digest()[:3]
