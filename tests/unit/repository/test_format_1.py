"""Facts that format 1 stores in salts, unrelated fields and message text are still read."""

import random
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay.formats.assessment import Answer
from backstay.formats.comparison import Comparison, ComparisonResult
from backstay.repository import format_1
from backstay.repository.format_1 import Values, decode_salt
from backstay.repository.lineage.public_facts import NO_FACTS
from backstay.repository.notes.releases import Release, read_releases
from tests.support.backups.sample_repository import SampleRepository

GOLDEN = Path(__file__).parents[2] / "data/history"


def test_the_golden_comparisons_are_read() -> None:
    for outcome, line in zip(ComparisonResult, (GOLDEN / "comparisons.txt").read_text().split(), strict=True):
        assert decode_salt(bytes.fromhex(line)).comparison == Comparison(outcome, "5d1c9f3a77e2b014-42", "0c5be1", 7)
    assert decode_salt(bytes(range(32))) == NO_FACTS
    assert decode_salt(b"") == NO_FACTS


def test_the_golden_release_is_read() -> None:
    repo = SampleRepository()
    repo.store.put(f"releases/{'0' * 16}", (GOLDEN / "release").read_bytes())
    release = Release(datetime(2026, 12, 29, tzinfo=UTC), ("5d1c9f3a77e2b014-42",), reason="cp3 was retired")
    assert list(read_releases(repo.repository())) == [release]


def test_the_example_of_the_manual_decodes() -> None:
    assert decode_salt(bytes.fromhex("000102030405399f7c04")).assessment == (Answer.YES, Answer.NO, Answer.ELSEWHERE)


def test_the_random_salt_of_an_earlier_release_says_nothing() -> None:
    draw = random.Random(0)
    assert {decode_salt(draw.randbytes(32)) for _ in range(10_000)} == {NO_FACTS}


@pytest.mark.parametrize(
    ("named", "stored"),
    [
        ({"keys": 0, "revision": 7}, {"level": "0 keys", "troubles": [{"code": "revision", "cause": "7"}]}),
        (
            {"kind": "recovery", "restored": "A", "last_discarded": "B"},
            {"kind": "recovery", "previous": "A", "made": "B"},
        ),
        ({"kind": "backup", "previous": "A"}, {"kind": "backup", "previous": "A"}),
    ],
)
def test_an_entry_of_the_record_is_translated(named: Values, stored: Values) -> None:
    assert format_1.decode_entry(stored) == named


@pytest.mark.parametrize(
    ("named", "reason"),
    [
        ({"most_keys_back": "ID"}, "most deleted keys are back after the hold ID"),
        ({"all_keys_back": "ID"}, "all deleted keys are back after the hold ID"),
        ({"accepted": {"cluster": "shop"}}, 'accepted in all repositories: {"cluster": "shop"}'),
        ({"reason": "accepted in all repositories: {yes"}, "accepted in all repositories: {yes"),
    ],
)
def test_a_release_is_translated(named: Values, reason: str) -> None:
    stored = {"time": "T", "points": ["P"], "compared_with": "", "reason": reason}
    assert format_1.decode_release(stored) == {**stored, "reason": "", **named}
