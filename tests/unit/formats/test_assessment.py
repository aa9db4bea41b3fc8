"""The assessment in the salt of a manifest."""

import random
from itertools import product

from backstay.formats.assessment import NOT_ASSESSED, Answer, Assessment, decode_assessment, encode_assessment
from backstay.formats.comparison import NOT_COMPARED, decode_comparison, encode_comparison


def test_every_assessment_shares_the_salt_with_a_comparison() -> None:
    for answers in product(Answer, repeat=3):
        salt = encode_comparison(NOT_COMPARED, encode_assessment(Assessment(*answers), bytes(range(32))))
        assert (decode_assessment(salt), decode_comparison(salt)) == (answers, NOT_COMPARED)


def test_the_example_of_the_manual_decodes() -> None:
    assert decode_assessment(bytes.fromhex("000102030405399f7c04")) == (Answer.YES, Answer.NO, Answer.ELSEWHERE)


def test_the_random_salt_of_an_earlier_release_says_nothing() -> None:
    draw = random.Random(0)
    assert {decode_assessment(draw.randbytes(32)) for _ in range(10_000)} == {NOT_ASSESSED}
