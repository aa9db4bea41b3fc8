"""Format 1 keeps its facts in the places where earlier releases look for them."""

import random
from itertools import product

import pytest

from backstay.formats.assessment import Answer, Assessment
from backstay.formats.comparison import NOT_COMPARED
from backstay.repository import format_1
from backstay.repository.format_1 import Values, decode_salt, encode_salt
from backstay.repository.lineage.public_facts import NO_FACTS, PublicFacts


def test_every_assessment_shares_the_salt_with_a_comparison() -> None:
    for answers in product(Answer, repeat=3):
        facts = PublicFacts(NOT_COMPARED, Assessment(*answers))
        assert decode_salt(encode_salt(facts, bytes(range(32)))) == facts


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
def test_an_entry_of_the_record_is_translated_both_ways(named: Values, stored: Values) -> None:
    assert format_1.encode_entry({**named, "added_later": 1}) == stored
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
def test_a_release_is_translated_both_ways(named: Values, reason: str) -> None:
    stored = {"time": "T", "points": ["P"], "compared_with": "", "reason": reason}
    assert format_1.encode_release({"time": "T", "points": ["P"], "added_later": 1, **named}) == stored
    assert format_1.decode_release(stored) == {**stored, "reason": "", **named}
