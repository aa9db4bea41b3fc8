"""Each row of the page of deletions names a test that is there."""

import re
from pathlib import Path

from tests.docs.named_tests import require_test

PAGE = Path(__file__).resolve().parents[2] / "docs" / "reference" / "deletions.md"


def test_every_deletion_is_tried_by_a_test() -> None:
    lines = re.findall(r"^\| (?!what is deleted).*", PAGE.read_text(), re.MULTILINE)
    rows = [re.fullmatch(r"\| (.+?) \| .+ \| ([\w/.]+)::(\w+) \|", line) for line in lines]
    assert len(rows) > 10
    for line, row in zip(lines, rows, strict=True):
        assert row is not None, line
        require_test(row[2], row[3], row[1])
