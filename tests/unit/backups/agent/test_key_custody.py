"""When a private key file on the host causes a warning, for every combination of facts."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.backups.agent.key_custody import GRACE_PERIOD, KeyCustody, KeyFile, review

NOW = datetime(2027, 1, 9, tzinfo=UTC)
HOUR = timedelta(hours=1)
KEY = "/etc/backstay/operator.key"
FRESH = KeyFile(path=KEY, due=NOW + HOUR)
OVERDUE = KeyFile(path=KEY, due=NOW - HOUR)
REPORTED = KeyFile(path=KEY, due=NOW - HOUR, is_reported=True)


@pytest.mark.parametrize(
    ("known", "is_present", "has_tested_copy", "expected"),
    [
        ([], False, False, []),
        ([], False, True, []),
        ([], True, False, [KeyFile(path=KEY, due=NOW + GRACE_PERIOD)]),
        ([], True, True, [KeyFile(path=KEY, due=NOW + GRACE_PERIOD)]),
        ([FRESH], False, False, []),
        ([FRESH], False, True, []),
        ([FRESH], True, False, [FRESH]),
        ([FRESH], True, True, [FRESH]),
        ([OVERDUE], False, False, []),
        ([OVERDUE], False, True, []),
        ([OVERDUE], True, False, [REPORTED]),
        ([OVERDUE], True, True, [OVERDUE]),
        ([REPORTED], False, False, [REPORTED]),
        ([REPORTED], False, True, []),
        ([REPORTED], True, False, [REPORTED]),
        ([REPORTED], True, True, [OVERDUE]),
    ],
)
def test_review(known: list[KeyFile], is_present: bool, has_tested_copy: bool, expected: list[KeyFile]) -> None:
    assert review(known, [KEY] if is_present else [], NOW, has_tested_copy=has_tested_copy) == expected


def test_a_clock_that_was_years_ahead_does_not_extend_the_grace_period() -> None:
    known = [KeyFile(path=KEY, due=NOW + timedelta(days=3000))]
    assert [file.due for file in review(known, [KEY], NOW, has_tested_copy=False)] == [NOW + GRACE_PERIOD]


def test_the_stored_form_stays_readable_and_a_corrupt_file_is_ignored(tmp_path: Path) -> None:
    directory = tmp_path / "key-custody"
    directory.mkdir()
    stored = (
        f'{{"path": "{KEY}", "due": "2027-01-08T23:00:00+00:00", "is_reported": true, "recipients": [], "later": 1}}'
    )
    (directory / "file-1").write_text(stored)
    (directory / "file-2").write_text("{")
    (directory / "tested-0123456789abcdef").touch()
    assert KeyCustody(tmp_path).files() == [REPORTED]
    assert KeyCustody(tmp_path).tested() == {"0123456789abcdef"}
