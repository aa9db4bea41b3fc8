"""Which backups stay because later ones cannot decrypt their values."""

import pytest

from backstay.formats.assessment import Answer, Assessment
from backstay.policy.retention.last_readable import last_readable

KINDS = {
    "y": Assessment(readable=Answer.YES),
    "n": Assessment(readable=Answer.NO),
    "e": Assessment(readable=Answer.ELSEWHERE),
    "c": Assessment(complete=Answer.YES),
    "i": Assessment(complete=Answer.NO),
    "?": Assessment(),
    "s": Assessment(current=Answer.NO, readable=Answer.YES),
}


@pytest.mark.parametrize(
    ("backups", "staying"),
    [
        ("", ""),
        ("yy", ""),
        ("nn", ""),
        ("yynn", "1"),
        ("ynny", ""),
        ("??n", "01"),
        ("?ne", ""),
        ("ccii", "1"),
        ("cic", ""),
        ("y?n", "01"),
        ("yn?", "0"),
        ("ysn", "01"),
    ],
)
def test_the_last_readable_backup_stays_until_a_later_one_is_readable(backups: str, staying: str) -> None:
    assert last_readable({str(place): KINDS[kind] for place, kind in enumerate(backups)}) == set(staying)
