"""Readers for the facts that format 1 stores without a field of their own (docs/formats/format-1.md).

Format 1 encodes these facts in salts, IDs, message text and fields that have another purpose. This module translates them into
the named fields of format 2, which all other code uses. New documents are always written in format 2.
"""

import hashlib
import json
import re
import struct
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from backstay.repository.lineage.public_facts import PublicFacts
lazy from backstay.formats.assessment import NOT_ASSESSED, Answer, Assessment
lazy from backstay.formats.break_kind import BreakKind, decode_hold_reason
lazy from backstay.formats.comparison import Comparison, ComparisonResult

type Values = Mapping[str, Any]
"""The fields of a JSON object."""

# Trust documents

_TRUST_WITH_ROLES = 2
"""The `format` of a trust document with `only_backs_up`. Unlike a document of format 2, it has no `features`."""


def is_trust_with_roles(values: Values) -> bool:
    """Whether a trust document belongs to format 1, although its `format` is 2."""
    return values.get("format") == _TRUST_WITH_ROLES and "features" not in values


# Manifests: the salt of the private part
#
#     off  size  meaning
#     0    6     random
#     6    1     assessment: two bits for each answer, from the lowest: current, readable, complete
#     7    3     the first bytes of SHA-256("assessment" + the 7 bytes before)
#     10   3     comparison: series
#     13   3     number
#     16   1     outcome, from 1
#     17   8     lineage of the other backup; zero if there is none
#     25   4     its sequence
#     29   3     the first bytes of SHA-256("comparison" + the 29 bytes before)

SALT = slice(24, 56)
"""The place of the salt in a sealed object."""
_ASSESSMENT = struct.Struct(">6sB")
_COMPARISON = struct.Struct(">10s3s3sB8sI")
_ANSWERS = (Answer.UNKNOWN, Answer.YES, Answer.NO, Answer.ELSEWHERE)
_OUTCOMES = (
    ComparisonResult.CONTINUES,
    ComparisonResult.BREAK,
    ComparisonResult.REVERTED,
    ComparisonResult.NOT_COMPARED,
    ComparisonResult.REPLACES,
)


def decode_salt(salt: bytes) -> PublicFacts:
    """The facts in a salt. A part with a wrong checksum is random, and has no fact."""
    return PublicFacts(comparison=_decode_comparison(salt), assessment=_decode_assessment(salt))


def _decode_assessment(salt: bytes) -> Assessment:
    if not salt.startswith(_with_checksum(b"assessment", salt[: _ASSESSMENT.size])):
        return NOT_ASSESSED
    _, bits = _ASSESSMENT.unpack_from(salt)
    return Assessment(*(_ANSWERS[bits >> shift & 0b11] for shift in (0, 2, 4)))


def _decode_comparison(salt: bytes) -> Comparison | None:
    if salt != _with_checksum(b"comparison", salt[: _COMPARISON.size]):
        return None
    _, series, counted, outcome, lineage, sequence = _COMPARISON.unpack_from(salt)
    if not 1 <= outcome <= len(_OUTCOMES):
        return None
    number = int.from_bytes(counted, "big")
    other = f"{lineage.hex()}-{sequence}" if any(lineage) else ""
    return Comparison(_OUTCOMES[outcome - 1], other, series.hex() if number else "", number)


def _with_checksum(label: bytes, data: bytes) -> bytes:
    return data + hashlib.sha256(label + data).digest()[:3]


# Entries of the record: fields with another purpose

_TIMES_OF_RECOVERY = {"restored": "previous", "last_discarded": "made"}


def decode_entry(stored: Values) -> Values:
    """Translate an audit log entry into the fields of format 2. The caller validates them."""
    values = dict(stored)
    if keys := re.fullmatch(r"([0-9]{1,18}) keys", str(stored.get("level"))):
        values["keys"] = int(keys[1])
        del values["level"]
    match stored.get("troubles"):
        case [*troubles, {"code": "revision", "cause": str(cause)}] if re.fullmatch(r"[0-9]{1,19}", cause):
            values["revision"] = int(cause)
            values["troubles"] = troubles
            if not troubles:
                del values["troubles"]
    if stored.get("kind") == "recovery":
        for name, place in _TIMES_OF_RECOVERY.items():
            if place in values:
                values[name] = values.pop(place)
    return values


# Holds: the id, and the reason

_RECOVERED = "the cluster was recovered as member "


def _break_hold_id(digits: str) -> str:
    """Return the ID of a hold for a history break: the first eight `digits`, followed by their hash."""
    head = digits[:8]
    return head + hashlib.sha256(f"break{head}".encode()).hexdigest()[:8]


def is_break_hold(hold_id: str) -> bool:
    """Whether the hold with this id is for a break."""
    return hold_id == _break_hold_id(hold_id)


def break_kind(hold_id: str, reason: str) -> BreakKind | None:
    """The kind of break for which a hold was set; None for another hold."""
    return decode_hold_reason(reason) if is_break_hold(hold_id) else None


def repeated_hold_id(original: str, point: str) -> str:
    """The id of the hold that repeats the hold `original` for the backup `point`."""
    digits = hashlib.sha256(f"{original} {point}".encode()).hexdigest()[:16]
    return _break_hold_id(digits) if is_break_hold(original) else digits


def decode_recovery(reason: str) -> str:
    """Return the member ID in the reason with which a recovery released a hold, or an empty string for any other reason."""
    return reason.removeprefix(_RECOVERED) if reason.startswith(_RECOVERED) else ""


# Releases of backups: the reason

ACCEPTED = "accepted in all repositories: "
"""The JSON of an `Acceptance` follows. The lines of a host's `accepted-losses` have the same form."""
_KEYS_BACK = {
    "most_keys_back": "most deleted keys are back after the hold ",
    "all_keys_back": "all deleted keys are back after the hold ",
}


def decode_release(stored: Values) -> Values:
    """Translate a release into the fields of format 2. The caller validates them."""
    reason = str(stored.get("reason"))
    for name, sentence in _KEYS_BACK.items():
        if reason.startswith(sentence):
            return {**stored, "reason": "", name: reason.removeprefix(sentence)}
    if reason.startswith(ACCEPTED + "{"):
        with suppress(ValueError, RecursionError):  # a person has typed this reason
            return {**stored, "reason": "", "accepted": json.loads(reason.removeprefix(ACCEPTED))}
    return stored
