"""Whether a backup brings its cluster back, as its host has judged it (docs/formats/history.md).

Like the comparison, the result is in the salt of the manifest, so it is signed, readable without a key, and cannot get lost:

    off  size  meaning
    0    6     random
    6    1     two bits for each answer, from the lowest: current, readable, complete
    7    3     the first bytes of SHA-256("assessment" + the 7 bytes before)
"""

from __future__ import annotations

import hashlib
from enum import Enum
from typing import NamedTuple

_RANDOM, _CHECKED, _SIZE = 6, 7, 10


class Answer(Enum):
    """The result of one check. The order and the texts are stored."""

    UNKNOWN = "unknown"
    YES = "yes"
    NO = "no"
    ELSEWHERE = "elsewhere"
    """A restore needs something that is kept outside the backups."""


class Assessment(NamedTuple):
    """Three answers about one backup. All are unknown for the backups of earlier releases."""

    current: Answer = Answer.UNKNOWN
    """Whether it has every write that the cluster had acknowledged when the snapshot began."""
    readable: Answer = Answer.UNKNOWN
    """Whether its own EncryptionConfiguration decrypts every encrypted value."""
    complete: Answer = Answer.UNKNOWN
    """Whether it has the files that the control plane names."""

    @property
    def is_stale(self) -> bool:
        """Whether its data may be older than its time."""
        return self.current is Answer.NO

    def as_json(self) -> dict[str, str]:
        """The answers by their names."""
        return {name: answer.value for name, answer in self._asdict().items()}


NOT_ASSESSED = Assessment()
_ANSWERS = tuple(Answer)


def encode_assessment(assessment: Assessment, salt: bytes) -> bytes:
    """The random `salt` with the assessment in it."""
    if assessment == NOT_ASSESSED:
        return salt
    bits = sum(_ANSWERS.index(answer) << 2 * place for place, answer in enumerate(assessment))
    checked = salt[:_RANDOM] + bytes([bits])
    return checked + _check(checked) + salt[_SIZE:]


def decode_assessment(salt: bytes) -> Assessment:
    """`NOT_ASSESSED` if these bytes of the salt are random."""
    if salt[_CHECKED:_SIZE] != _check(salt[:_CHECKED]):
        return NOT_ASSESSED
    return Assessment(*(_ANSWERS[salt[_RANDOM] >> shift & 0b11] for shift in (0, 2, 4)))


def _check(checked: bytes) -> bytes:
    return hashlib.sha256(b"assessment" + checked).digest()[: _SIZE - _CHECKED]
