"""The file beside a held plain backup, as all releases write it."""

from datetime import UTC, datetime

import pytest

from backstay.formats.break_kind import BreakKind
from backstay.formats.hold_file import HoldFile, decode_hold_file, encode_hold_file

HOLD = HoldFile.of_break(BreakKind.KEYS_LOST, "9 of 10")
REASON = b"after this backup, etcd has lost many of its keys, more than `max_key_loss` allows (9 of 10)\n"
MOSTLY = HOLD._replace(has_most_keys_back=True)


@pytest.mark.parametrize(
    ("content", "hold"),
    [
        (REASON, HOLD),
        (REASON + b"most keys are back\n", MOSTLY),
        (
            REASON + b"all keys are back since 2026-11-27T00:00:00Z\n",
            MOSTLY._replace(all_back_since=datetime(2026, 11, 27, tzinfo=UTC)),
        ),
        (b"for the audit\n", HoldFile("for the audit", None)),
    ],
)
def test_each_state_keeps_its_bytes(content: bytes, hold: HoldFile) -> None:
    assert decode_hold_file(content) == hold
    assert encode_hold_file(hold) == content


def test_a_remark_of_a_person_does_not_say_that_keys_are_back() -> None:
    assert decode_hold_file(REASON + b"ask the database team\n") == HOLD
