"""Decodes the information that repository format 1 stores without dedicated fields (docs/formats/format-1.md).

Format 1 embeds this information in salts, IDs, message text and repurposed fields. This module translates it into the
named fields of format 2, which all other code uses. New documents are written in format 2, except for those stored
inside data files.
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
"""In repository format 1, a trust document with the `only_backs_up` field has `format` set to 2. It can be
distinguished from a real format 2 document because it has no `features` field.
"""


def is_trust_with_roles(values: Values) -> bool:
    """Check whether a trust document has `format` set to 2 but is really in format 1. Such a document is recognised by
    its missing `features` field.
    """
    return values.get("format") == _TRUST_WITH_ROLES and "features" not in values


# Manifests: layout of the salt of the encrypted part
#
#     off  size  meaning
#     0    6     random
#     6    1     assessment: two bits per result, starting with the lowest: current, readable, complete
#     7    3     the first bytes of SHA-256("assessment" + the preceding 7 bytes)
#     10   3     comparison: series
#     13   3     comparison: number
#     16   1     comparison: outcome, starting at 1
#     17   8     lineage of the other backup; zero if there is none
#     25   4     sequence number of the other backup
#     29   3     the first bytes of SHA-256("comparison" + the preceding 29 bytes)

SALT = slice(24, 56)
"""The position of the salt in an encrypted object."""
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
    """Decode the results of a backup's checks, which repository format 1 stores in the manifest's salt. Any part with
    an invalid checksum is assumed to be random salt bytes and is ignored.
    """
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


# Audit log entries: repurposed fields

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


# Information that is encoded in the ID and reason text of a retention hold

_RECOVERED = "the cluster was recovered as member "


def _break_hold_id(digits: str) -> str:
    """Return the ID that format 1 gave to a retention hold set because of data loss. The ID consists of the first eight
    characters of `digits` and an eight-digit checksum, which identifies such holds.
    """
    head = digits[:8]
    return head + hashlib.sha256(f"break{head}".encode()).hexdigest()[:8]


def is_break_hold(hold_id: str) -> bool:
    """Check whether `hold_id` identifies a retention hold that was placed because etcd may have lost data (a history break)."""
    return hold_id == _break_hold_id(hold_id)


def break_kind(hold_id: str, reason: str) -> BreakKind | None:
    """Return the kind of data loss (history break) that caused a retention hold, or None if the hold was set for
    another reason.
    """
    return decode_hold_reason(reason) if is_break_hold(hold_id) else None


def repeated_hold_id(original: str, point: str) -> str:
    """Return the ID that repository format 1 used when it copied the retention hold `original` to the backup `point`.
    The ID is used to recognise such copies.
    """
    digits = hashlib.sha256(f"{original} {point}".encode()).hexdigest()[:16]
    return _break_hold_id(digits) if is_break_hold(original) else digits


def decode_recovery(reason: str) -> str:
    """Extract the member ID from the reason text that a recovery writes when it removes a retention hold. Returns "" if
    the text was not written by a recovery.
    """
    return reason.removeprefix(_RECOVERED) if reason.startswith(_RECOVERED) else ""


# Information encoded in the reason text of a release (a note that allows backups to expire)

ACCEPTED = "accepted in all repositories: "
"""The prefix that marks an acknowledged data loss in the reason text of a record that allows backups to expire. An
`Acceptance` in JSON follows the prefix. The lines in a host's `accepted-losses` file have the same format.
"""
_KEYS_BACK = {
    "most_keys_back": "most deleted keys are back after the hold ",
    "all_keys_back": "all deleted keys are back after the hold ",
}


def decode_release(stored: Values) -> Values:
    """Convert a release record from format 1 to the fields of format 2. A release record is a signed note that allows
    backups to expire. The caller validates the fields.
    """
    reason = str(stored.get("reason"))
    for name, sentence in _KEYS_BACK.items():
        if reason.startswith(sentence):
            return {**stored, "reason": "", name: reason.removeprefix(sentence)}
    if reason.startswith(ACCEPTED + "{"):
        # If the rest is not valid JSON, a user typed this reason as free text, so leave it unchanged.
        with suppress(ValueError, RecursionError):
            return {**stored, "reason": "", "accepted": json.loads(reason.removeprefix(ACCEPTED))}
    return stored
